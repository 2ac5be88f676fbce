"""Test that all agents agree on the same mechanism parameters and choose the right norm, and test settings in
which convergence is not proved.
"""

from fractions import Fraction

import numpy as np
import pytest

from tests.mechanisms.goods.test_norms import literal_row
from tests.node.instances import ETA, GRAPHS, forms, in_neighbours, random_graph, routes, step, thesis, tree
from vicinal.mechanisms.goods._protocol import private_contraction, public_contraction
from vicinal.mechanisms.goods._protocol.parameters import agree_on_parameters, compute_parameters_centrally
from vicinal.mechanisms.goods._protocol.private_contraction import (
    BLOCK_NORM,
    MAXIMUM_NORM,
    NoConvergenceGuarantee,
)
from vicinal.node.protocol.lockstep import run
from vicinal.node.utilities import build

MODES = ("tuned", "eta", "proof", "explicit")


def utilities_of(instance):
    return {i: build(instance.spec(i)) for i in instance.agents}


def agreeing(graph, rules, utilities):
    network = routes(graph)
    return {i: agree_on_parameters(network[i], rules, utilities[i]) for i in network}


def certificates(graph, rules, utilities):
    return run(agreeing(graph, rules, utilities), in_neighbours(graph)).results


def rules_of(mechanism, parameters="tuned", **more):
    return {"mechanism": mechanism, "parameters": parameters, "eta": ETA, **more}


def seen(graph, rules, utilities):
    network = routes(graph)
    return compute_parameters_centrally([(network[i], utilities[i]) for i in sorted(graph)], rules)


@pytest.mark.parametrize("name", GRAPHS)
@pytest.mark.parametrize("mode", MODES)
def test_everybody_agrees_on_the_true_bound_of_a_public_good(name, mode):
    graph = GRAPHS[name]
    instance, n = thesis(graph, 0), len(graph)
    rules = rules_of("public-goods", mode)
    if mode == "explicit":
        rules |= {"xi": 0.9999, "delta": 0.6 * ETA / n}
    got = certificates(graph, rules, utilities_of(instance))
    first = next(iter(got.values()))
    assert all(c == first for c in got.values())
    assert first.norm == MAXIMUM_NORM
    assert first.guaranteed
    assert 0 < first.bound < 1
    own = {i: Fraction(float(-2 * instance.theta[k, 0])) for k, i in enumerate(instance.agents)}
    rows = [
        float(literal_row(route, Fraction(first.xi), Fraction(first.delta), own[i]))
        for i, route in routes(graph).items()
    ]
    # The agents agreed on a bound for the contraction factor of best response. Check it against the
    # Jacobian's row sums, computed from their actual utilities.
    assert max(first.xi, *rows) <= first.bound * (1 + 1e-12)
    if mode == "tuned":
        assert first.delta == public_contraction.tuned_delta(n, float(max(own.values())))
    if mode == "eta":
        assert first.delta == public_contraction.tuned_delta(n, ETA)
    if mode == "explicit":
        assert (first.xi, first.delta) == (rules["xi"], rules["delta"])


@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("goods", [1, 2])
def test_agreed_parameters_can_be_predicted_bit_for_bit(mechanism, mode, goods):
    graph = GRAPHS["directed"]
    utilities = utilities_of(thesis(graph, 3, goods))
    delta = 0.55 * len(graph) * ETA if mechanism == "private-goods" else 0.6 * ETA / len(graph)
    rules = rules_of(mechanism, mode, **({"xi": 0.99999, "delta": delta} if mode == "explicit" else {}))
    got = certificates(graph, rules, utilities)
    # Comparing reprs compares the floats bit for bit.
    assert {repr(certificate) for certificate in got.values()} == {repr(seen(graph, rules, utilities))}


@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])
def test_one_utility_whose_goods_interact_makes_the_norm_the_block_norm_for_all(mechanism):
    graph = GRAPHS["er"]
    separable, mixed = utilities_of(thesis(graph, 1, 2, eta=2.0)), utilities_of(forms(graph, 1, 2, 0.7, 1.4))
    one = {**separable, "n03": mixed["n03"]}
    for utilities, norm in ((separable, MAXIMUM_NORM), (one, BLOCK_NORM), (mixed, BLOCK_NORM)):
        got = certificates(graph, rules_of(mechanism), utilities)
        assert {c.norm for c in got.values()} == {norm}
        assert len({repr(c) for c in got.values()}) == 1
        assert all(c.guaranteed for c in got.values())


def test_single_good_is_separable_without_an_extra_exchange():
    graph = tree(7)
    rounds = [
        run(
            agreeing(graph, rules_of("private-goods"), utilities_of(thesis(graph, 1, goods))),
            in_neighbours(graph),
        )
        for goods in (1, 2)
    ]
    diameter = routes(graph)["n00"].diameter
    assert [r.rounds for r in rounds] == [3 * diameter, 4 * diameter]


def test_all_refuse_in_the_same_round_if_one_condition_number_is_too_large_for_the_block_norm():
    graph = GRAPHS["er"]
    n = len(graph)
    utilities = utilities_of(forms(graph, 1, 2, 0.7, 1.4))
    utilities["n03"] = utilities_of(forms(graph, 1, 2, 0.1, 0.1 * n))["n03"]
    rules = rules_of("private-goods")
    log = step(agreeing(graph, rules, utilities), in_neighbours(graph), sorted(graph))
    assert not log.results
    assert sorted(log.failed) == sorted(graph)
    assert len({k for k, _ in log.failed.values()}) == 1
    assert {type(error) for _, error in log.failed.values()} == {NoConvergenceGuarantee}
    (text,) = {str(error) for _, error in log.failed.values()}
    assert BLOCK_NORM in text
    assert "mechanism.unguaranteed" in text


def test_unguaranteed_lets_the_agents_run_and_marks_the_result_unproved():
    graph = GRAPHS["er"]
    n = len(graph)
    utilities = utilities_of(forms(graph, 1, 2, 0.1, 0.1 * n))
    rules = rules_of("private-goods", unguaranteed=True)
    first, *others = certificates(graph, rules, utilities).values()
    assert all(c == first for c in others)
    assert not first.guaranteed
    assert first.bound >= 1
    assert first.norm == BLOCK_NORM
    # Here best response is not a contraction for any xi, the factor that damps relayed demands. The agents
    # must fall back to the xi that would be best for separable utilities.
    network = routes(graph)
    spans = {i: private_contraction.curvature_range(utilities[i].curvature) for i in network}
    eps = min(private_contraction.best_eps(network[i], first.delta, *spans[i]) for i in network)
    assert first.xi == 1 - eps


def test_unguaranteed_keeps_an_existing_guarantee():
    graph = tree(7)
    utilities = utilities_of(thesis(graph, 1))
    plain = certificates(graph, rules_of("public-goods"), utilities)
    assert certificates(graph, rules_of("public-goods", unguaranteed=True), utilities) == plain


@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods"])
def test_explicit_parameters_without_a_guarantee_name_the_bound(mechanism):
    graph = tree(7)
    utilities = utilities_of(thesis(graph, 0))
    rules = rules_of(mechanism, "explicit", xi=0.9, delta=0.01)
    with pytest.raises(
        NoConvergenceGuarantee, match=r"xi = 0\.9, delta = 0\.01: the contraction bound is \d"
    ) as caught:
        seen(graph, rules, utilities)
    allowed = seen(graph, {**rules, "unguaranteed": True}, utilities)
    assert f"{allowed.bound:.9g}" in str(caught.value)
    assert (allowed.xi, allowed.delta) == (0.9, 0.01)
    with pytest.raises(NoConvergenceGuarantee):
        certificates(graph, rules, utilities)


@pytest.mark.parametrize("xi", [1e-200, 1e-17, 1e-30])
def test_undecodable_xi_is_refused(xi):
    graph = tree(7)
    rules = rules_of("private-goods", "explicit", xi=xi, delta=100.0, unguaranteed=True)
    with pytest.raises(ValueError, match=rf"xi = {xi}.* expected a xi nearer to 1"):
        seen(graph, rules, utilities_of(thesis(graph, 0)))


def test_proof_procedure_terminates_for_any_eta():
    """Test that the search for convergent parameters ends even if eta, the bound on the utilities' curvature,
    is huge.

    The search halves 1 - xi until the damping factor xi rounds to 1. All agents must then raise NoGuarantee
    in the same round.
    """
    graph = tree(7)
    rules = {"mechanism": "public-goods", "parameters": "proof", "eta": 1e10}
    log = step(agreeing(graph, rules, utilities_of(thesis(graph, 0))), in_neighbours(graph), sorted(graph))
    assert {type(error) for _, error in log.failed.values()} == {NoConvergenceGuarantee}
    assert len({k for k, _ in log.failed.values()}) == 1


@pytest.mark.parametrize("mechanism", ["lottery", None])
def test_unknown_mechanism_is_named(mechanism):
    graph = tree(7)
    with pytest.raises(ValueError, match=f"unknown mechanism {mechanism!r}"):
        seen(graph, rules_of(mechanism), utilities_of(thesis(graph, 0)))


def test_curvature_of_a_public_utility_outside_the_public_range_is_named():
    graph = random_graph(5, 1, directed=True)
    rules = {"mechanism": "public-goods", "parameters": "tuned", "eta": 1.5}
    with pytest.raises(ValueError, match=r"agent n00: -v'' in \[.*expected inside \(1/eta, eta\)"):
        seen(graph, rules, utilities_of(thesis(graph, 0)))


def test_decoding_weights_of_the_certificate_are_the_largest():
    graph = GRAPHS["directed"]
    utilities = utilities_of(thesis(graph, 0))
    certificate = seen(graph, rules_of("public-goods"), utilities)
    weights = [
        private_contraction.decoding_weight_sum(route, 1 - certificate.xi) for route in routes(graph).values()
    ]
    assert certificate.weight_sum == pytest.approx(float(np.max(weights)), rel=1e-12)
