"""Test that the complete protocol of the ``summary`` mechanism reaches the centrally computed optimum."""

import copy
import math
from dataclasses import asdict, replace
from itertools import pairwise

import networkx as nx
import numpy as np
import pytest

from benchmarks.lossy import Lossy
from tests.harness.network import Network
from tests.mechanisms.summary.formulas import spanning_tree
from tests.mechanisms.summary.test_contracts import random_tree
from tests.node.instances import erdos_renyi, in_neighbours, named, random_graph, ring, step, tree
from tests.twins import assert_goes_on_from_snapshots
from vicinal.broker import codec
from vicinal.mechanisms.game.outcome import AllocationResult
from vicinal.mechanisms.goods._evaluation.optimum import PrivateGoodsProblem, PublicGoodsProblem
from vicinal.mechanisms.goods._protocol.private_contraction import NoConvergenceGuarantee
from vicinal.mechanisms.summary._protocol.agent import run_summary_agent, run_summary_agent_async
from vicinal.mechanisms.summary._protocol.tree_position import exchange_layouts
from vicinal.node.protocol import Heard
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.node.protocol.lockstep import run
from vicinal.node.utilities import build

VARIANTS = ("anchored", "plain", "public")


def rules(variant="anchored", goods=1, tolerance=1e-6, scale=None, **more):
    public = variant == "public"
    shared = {"features": goods} if public else {"capacities": [12.0, -3.0, 5.0][:goods]}
    stopping = {"rule": "counters", "tolerance": tolerance, "scale": 1.0 if public and not scale else scale}
    if "max_rounds" in more:
        stopping["max_rounds"] = more.pop("max_rounds")
    return {
        "mechanism": "summary",
        **shared,
        "eta": 25.0,
        "variant": "anchored" if public else variant,
        "parameters": "tuned",
        "learning": "cournot",
        "stopping": stopping,
        **more,
    }


def quadratic(rng, goods):
    return {
        "family": "quadratic",
        "theta": rng.uniform(-1.5, -0.2, goods).tolist(),
        "sigma": rng.uniform(5, 20, goods).tolist(),
    }


def log_cosh(rng, goods):
    low = rng.uniform(0.3, 1.0, goods)
    return {
        "family": "log-cosh",
        "low": low.tolist(),
        "high": (low * rng.uniform(1, 3, goods)).tolist(),
        "sigma": rng.uniform(-5, 10, goods).tolist(),
        "centre": rng.uniform(-3, 3, goods).tolist(),
        "width": rng.uniform(0.3, 2, goods).tolist(),
    }


def form(rng, goods):
    q, _ = np.linalg.qr(rng.normal(size=(goods, goods)))
    h = q @ np.diag(rng.uniform(0.5, 2.0, goods)) @ q.T
    return {
        "family": "quadratic-form",
        "hessian": (-(h + h.T) / 2).tolist(),
        "sigma": rng.uniform(-5, 10, goods).tolist(),
    }


def parts(graph, contract, family=quadratic, seed=0, record_every=0):
    rng = np.random.default_rng(seed)
    goods = contract["features"] if "features" in contract else len(contract["capacities"])
    return {
        i: AgentConfig(i, "test", near, near, family(rng, goods), contract, record_every)
        for i, near in in_neighbours(graph).items()
    }


def played(all_parts, order=None):
    agents = sorted(all_parts) if order is None else order
    return run(
        {i: run_summary_agent(all_parts[i]) for i in agents},
        {i: p.in_neighbours for i, p in all_parts.items()},
    )


def optimum(all_parts):
    contract = next(iter(all_parts.values())).rules
    utilities = {i: build(config.private) for i, config in all_parts.items()}
    if "features" in contract:
        return PublicGoodsProblem(contract["features"], utilities).optimum()
    return PrivateGoodsProblem(contract["capacities"], utilities).optimum()


def check(graph, contract, family=quadratic, seed=0):
    """Run the agents and assert that all converge to the optimum within the tolerance, and that they agree on
    the parameters and the number of rounds.
    """
    all_parts = parts(graph, contract, family, seed)
    got, best, stopping = played(all_parts), optimum(all_parts), contract["stopping"]
    scale = stopping["scale"] or max(map(abs, contract["capacities"])) / len(graph)
    for i, result in got.results.items():
        off = float(np.abs(np.array(result.allocation) - best.allocation[i]).max())
        assert off <= stopping["tolerance"] * scale
        assert result.satisfied
        assert result.guaranteed
    one = next(iter(got.results.values()))
    for key in ("agents", "diameter", "parameters", "bound", "norm", "play_rounds"):
        assert all(getattr(r, key) == getattr(one, key) for r in got.results.values())
    assert one.agents == len(graph)
    assert one.diameter == nx.diameter(spanning_tree(graph))
    assert 0 <= one.bound < 1
    return got


GRAPHS = {"tree": tree(15), "er": erdos_renyi(12, 0.3, 0), "ring": ring(9), "random": random_tree(14, 3)}


@pytest.mark.extended(but=["anchored-tree"])
@pytest.mark.parametrize("graph", GRAPHS)
@pytest.mark.parametrize("variant", VARIANTS)
def test_every_variant_meets_its_tolerance(variant, graph):
    for seed, tolerance in ((0, 1e-3), (1, 1e-6)):
        check(GRAPHS[graph], rules(variant, tolerance=tolerance), seed=seed)


@pytest.mark.extended(but=["anchored-quadratic"])
@pytest.mark.parametrize("family", [quadratic, log_cosh, form])
@pytest.mark.parametrize("variant", VARIANTS)
def test_several_goods_and_other_utilities_meet_the_tolerance(variant, family):
    check(GRAPHS["tree"], rules(variant, goods=2), family, 2)


def test_goods_of_separable_quadratics_are_exact_after_diameter_plus_one_rounds_each():
    got = check(GRAPHS["er"], rules(goods=3, tolerance=1e-9), seed=1)
    one = got.results["n00"]
    assert one.bound == 0.0
    assert [name for name in one.parameters if name.startswith("delta")] == ["delta.0", "delta.1", "delta.2"]
    depth = nx.eccentricity(spanning_tree(GRAPHS["er"]), "n00")
    # Messages reach the equilibrium after diameter + 1 rounds. Detecting that takes one more round, and
    # stopping all agents takes twice the tree's depth.
    assert one.play_rounds == one.diameter + 3 + 2 * depth


def test_one_utility_that_is_not_separable_makes_all_agents_treat_goods_together():
    graph, contract = GRAPHS["tree"], rules(goods=2)
    mixed = parts(graph, contract, quadratic, 1)
    mixed["n03"] = parts(graph, contract, form, 1)["n03"]
    got = played(mixed)
    assert 0 < got.results["n00"].bound < 1
    parameters = got.results["n00"].parameters
    assert parameters["delta.0"] == parameters["delta.1"]
    best = optimum(mixed)
    for i, result in got.results.items():
        np.testing.assert_allclose(result.allocation, best.allocation[i], rtol=0, atol=1e-6 * 12 / 15)


@pytest.mark.extended(but=["anchored"])
@pytest.mark.parametrize("variant", VARIANTS)
def test_prices_are_the_optimums_and_taxes_sum_to_zero(variant):
    all_parts = parts(GRAPHS["tree"], rules(variant, tolerance=1e-10), seed=3)
    got, best = played(all_parts).results, optimum(all_parts)
    for i, result in got.items():
        assert result.price == pytest.approx(best.prices[i].tolist(), rel=0, abs=1e-7)
    taxes = [r.tax for r in got.values()]
    assert abs(math.fsum(taxes)) <= 1e-8 * math.fsum(map(abs, taxes))


def test_parameters_from_eta_alone_do_not_depend_on_anybodys_utility():
    contract = rules(parameters="eta", tolerance=1e-3, eta=4.0)
    one, other = (check(GRAPHS["er"], contract, seed=seed).results["n00"] for seed in (1, 2))
    assert one.parameters == other.parameters
    assert one.parameters["delta"] == pytest.approx(12 * (4 + 1 / 4) / 2)
    assert one.parameters["largest_weight"] == pytest.approx(1 / 12)
    assert one.parameters["L"] == pytest.approx((4 - 1 / 4) / (4 + 1 / 4))


def test_contraction_of_the_run_is_at_most_what_is_certified():
    """Test that a run with non-quadratic (log-cosh) utilities converges at least as fast as guaranteed.

    The largest residual must never grow. On a tree of diameter D, it must shrink by the agreed contraction
    bound L every D rounds.
    """
    graph = GRAPHS["random"]
    all_parts = parts(graph, rules(tolerance=1e-9), log_cosh, 4)
    residuals = []

    def observe(k, says):
        if all(say.record and "residual" in say.record for say in says.values()):
            residuals.append(max(say.record["residual"] for say in says.values()))

    ended = run({i: run_summary_agent(p) for i, p in all_parts.items()}, in_neighbours(graph), observe)
    one = ended.results["n00"]
    worst = max(b / a for a, b in zip(residuals, residuals[one.diameter :], strict=False) if a > 1e-8)
    assert worst <= one.parameters["L"] * (1 + 1e-6)
    assert all(b <= a * (1 + 1e-9) for a, b in pairwise(residuals) if a > 1e-8)


@pytest.mark.extended("takes over a quarter of a second")
def test_all_agents_leave_in_the_same_round_and_order_of_stepping_changes_no_bit():
    graph = GRAPHS["er"]
    all_parts = parts(graph, rules(), log_cosh, 1)
    agents = sorted(graph)
    one = played(all_parts)
    for seed in range(2):
        order = [agents[k] for k in np.random.default_rng(seed).permutation(len(agents))]
        log = step({i: run_summary_agent(all_parts[i]) for i in agents}, in_neighbours(graph), order)
        assert set(log.left.values()) == {one.rounds}
        assert {i: repr(r) for i, r in log.results.items()} == {i: repr(r) for i, r in one.results.items()}


@pytest.mark.extended("takes over a second")
def test_work_and_message_size_per_agent_do_not_grow_with_the_network():
    """An agent with three neighbours sends about equally long messages on trees of 15 and 511 agents."""
    longest = {}
    for n in (15, 511):
        graph = named(nx.full_rary_tree(2, n))
        all_parts = parts(graph, rules(), seed=1)
        size = [0]

        def observe(k, says, size=size):
            say = says["n03"]
            size[0] = max(size[0], len(codec.pack((say.body, dict(say.to)))))

        run({i: run_summary_agent(p) for i, p in all_parts.items()}, in_neighbours(graph), observe)
        longest[n] = size[0]
    assert longest[511] <= longest[15] + 40  # sums over more agents take a few more bytes


def test_result_is_plain_data():
    got = played(parts(GRAPHS["tree"], rules())).results["n00"]
    assert AllocationResult(**asdict(got)) == got
    assert all(type(v) in (tuple, dict, str, int, float, bool, type(None)) for v in asdict(got).values())


def test_max_rounds_stops_all_agents_unconverged():
    got = played(parts(GRAPHS["tree"], rules(max_rounds=4)))
    assert {(r.play_rounds, r.satisfied) for r in got.results.values()} == {(4, False)}


@pytest.mark.parametrize("variant", ["anchored", "plain"])
def test_resuming_from_any_snapshot_repeats_its_message_and_result(variant):
    graph = GRAPHS["tree"]
    all_parts, listens = parts(graph, rules(variant, tolerance=1e-2), log_cosh, 1), in_neighbours(graph)
    expected = played(all_parts)
    protocols = {i: run_summary_agent(p) for i, p in all_parts.items()}
    says = {i: next(g) for i, g in protocols.items()}
    results, resumed = {}, 0
    for k in range(expected.rounds):
        for i in says:
            if k % 3 == 0 and says[i].snapshot is not None and protocols[i].gi_yieldfrom is None:
                protocols[i] = run_summary_agent(
                    all_parts[i], codec.unpack(codec.pack(copy.deepcopy(says[i].snapshot)))
                )
                again = next(protocols[i])
                assert codec.pack(again.body) == codec.pack(says[i].body)
                assert (again.kind, again.report) == (says[i].kind, says[i].report)
                says[i] = again
                resumed += 1
        later = {}
        for i in says:
            try:
                later[i] = protocols[i].send(Heard({j: says[j].body for j in listens[i]}))
            except StopIteration as stop:
                results[i] = stop.value
        says = later
    assert results == expected.results
    assert resumed > 5 * len(graph)


def test_every_round_has_a_validator_that_accepts_the_sent_messages():
    graph = GRAPHS["er"]
    all_parts, listens = parts(graph, rules(goods=2), seed=1), in_neighbours(graph)
    protocols = {i: run_summary_agent(p) for i, p in all_parts.items()}
    says, kinds = {i: next(g) for i, g in protocols.items()}, set()
    while says:
        for i, say in says.items():
            kinds.add(say.kind)
            for j in listens[i]:
                heard = codec.unpack(codec.pack(says[j].body))
                assert say.accepts(heard, j)
            for wrong in (None, "nonsense", (), (None, None), (None,) * 5, ((), ()), (("a",), ("b",))):
                assert not say.accepts(wrong, listens[i][0])
        later = {}
        for i in says:
            try:
                later[i] = protocols[i].send(Heard({j: says[j].body for j in listens[i]}))
            except StopIteration:
                continue
        says = later
    assert kinds == {"tree", "roles", "play+tree-counters"}


def test_roles_that_contradict_the_tree_are_not_accepted():
    graph = GRAPHS["er"]
    from vicinal.node.consensus.spanning_tree import tree_sum

    trees = run({i: tree_sum(i, (1.0,)) for i in graph}, in_neighbours(graph)).results
    says = {i: next(exchange_layouts(i, trees[i])) for i in graph}
    for i, say in says.items():
        for j in graph[i]:
            near, carried = says[j].body
            assert say.accepts((near, carried), j)
            if i in near:
                assert not say.accepts((tuple(k for k in near if k != i), ()), j)
            else:
                assert not say.accepts((tuple(sorted((*near, i))), carried), j)
            if near:
                assert not say.accepts((near[::-1] + near[-1:], carried), j)
            assert not say.accepts((near, ("zz",)), j)
            if trees[i].parent == j:
                assert not say.accepts((near, tuple(k for k in carried if k != i)), j)


# Asynchronous mode --------------------------------------------------------------------------------------


@pytest.mark.extended("takes over a second")
@pytest.mark.parametrize(
    ("graph", "variant", "family"),
    [("tree", "anchored", log_cosh), ("er", "public", quadratic), ("random", "plain", quadratic)],
)
def test_asynchronous_allocation_meets_the_tolerance_and_all_stop_together(graph, variant, family):
    """Test that asynchronous play is accurate and that all agents stop together despite faults. The network
    loses 30 % of messages and delays the rest by up to 20 ticks, and one agent is ten times slower.
    """
    given = parts(GRAPHS[graph], rules(variant, tolerance=1e-6), family, 1)
    best, slow = optimum(given), sorted(given)[3]
    ticking = {i: replace(part, tick=2.0 if i == slow else 0.2) for i, part in given.items()}

    def lossy(rng, *_):
        return () if rng.random() < 0.3 else (rng.uniform(0.0, 4.0),)

    net = Network(ticking, run_summary_agent_async, 1, durable=False, fate=lossy)
    results = net.run()
    contract = rules(variant)
    scale = 1.0 if variant == "public" else max(map(abs, contract["capacities"])) / len(given)
    for i, result in results.items():
        off = float(np.abs(np.array(result.allocation) - best.allocation[i]).max())
        assert off <= 1e-6 * scale
        assert result.satisfied
    assert len({r.stopped for r in results.values()}) == 1
    assert set(net.rejected) <= {"duplicate", "overtaken"}


@pytest.mark.extended("takes over a quarter of a second")
def test_resuming_an_asynchronous_run_from_a_snapshot_repeats_its_messages():
    graph = GRAPHS["tree"]
    given, listens = parts(graph, rules(tolerance=1e-3), log_cosh, 1), in_neighbours(graph)

    def fresh():
        return Lossy({i: run_summary_agent_async(p) for i, p in given.items()}, listens, 0.2, 5, delay=2)

    def again(i, snapshot):
        return run_summary_agent_async(given[i], snapshot)

    assert assert_goes_on_from_snapshots(fresh, again, every=40) > 10


@pytest.mark.extended(but=["anchored-k-period"])
@pytest.mark.parametrize(
    "dynamics", ["exponential", {"dynamics": "k-period", "k": 3}], ids=["exponential", "k-period"]
)
@pytest.mark.parametrize("variant", ["anchored", "plain", "public"])
def test_dynamics_with_memory_meet_the_tolerance(variant, dynamics):
    check(GRAPHS["er"], rules(variant, tolerance=1e-4, learning=dynamics), log_cosh, 2)


# Refusals -----------------------------------------------------------------------------------------------


def refused(contract, text, error=ValueError, graph=GRAPHS["tree"], **more):
    with pytest.raises(error, match=text):
        played(parts(graph, contract, **more))


def test_unguaranteed_price_scale_is_refused_by_all_unless_allowed():
    contract = rules("plain", parameters="explicit", delta=1.0)
    refused(contract, "certificate L is", NoConvergenceGuarantee)
    got = played(
        parts(
            GRAPHS["tree"],
            {**contract, "unguaranteed": True, "stopping": {**contract["stopping"], "max_rounds": 30}},
        )
    ).results
    assert {(r.guaranteed, r.satisfied, r.play_rounds) for r in got.values()} == {(False, False, 30)}
    assert got["n00"].bound > 1


def test_explicit_price_scale_is_certified_where_it_can_be():
    got = check(GRAPHS["tree"], rules(parameters="explicit", delta=20.0, tolerance=1e-4))
    assert got.results["n00"].parameters["delta"] == 20.0
    assert 0 < got.results["n00"].parameters["L"] < 1


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"learning": "clairvoyance"}, "clairvoyance"),
        ({"eta": 1.2}, "eta"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_bad_rules_are_named(change, text):
    refused({**rules(), **change}, text)


def test_a_directed_graph_is_refused():
    graph = random_graph(6, 1, directed=True)
    i = next(i for i in sorted(graph) if set(graph.successors(i)) != set(graph.predecessors(i)))
    part = AgentConfig(
        i,
        "test",
        tuple(sorted(graph.successors(i))),
        tuple(sorted(graph.predecessors(i))),
        quadratic(np.random.default_rng(0), 1),
        rules(),
    )
    with pytest.raises(ValueError, match="both directions"):
        next(run_summary_agent(part))
