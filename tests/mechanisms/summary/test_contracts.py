"""Compare the allocation and tax rules of the ``summary`` mechanism with independently written formulas.
The tests cover both single agents and whole networks.
"""

import math

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.mechanisms.summary.formulas import Literal, Message, spanning_tree
from tests.node.instances import in_neighbours, named, random_graph
from vicinal.mechanisms.goods._evaluation.optimum import PrivateGoodsProblem, PublicGoodsProblem
from vicinal.mechanisms.summary._protocol.contracts import (
    AnchoredContract,
    AnchoredPublicContract,
    EchoContract,
)
from vicinal.mechanisms.summary._protocol.tree_position import exchange_layouts
from vicinal.mechanisms.summary._protocol.variants import LARGEST_CURVATURES
from vicinal.mechanisms.summary._protocol.weights import build_curvature_bounds, compute_parameters
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol import lockstep
from vicinal.node.utilities import LogCosh, Quadratic, QuadraticForm

VARIANTS = ("plain", "anchored", "public")
LAWS = settings(deadline=None, max_examples=25, derandomize=True)


def random_tree(n, seed):
    """Return a uniformly random labelled tree."""
    if n == 2:
        return named(nx.path_graph(2))
    sequence = np.random.default_rng(seed).integers(0, n, n - 2).tolist()
    return named(nx.from_prufer_sequence(sequence))


def quadratics(graph, seed, goods=1, low=0.1, high=10.0):
    rng = np.random.default_rng(seed)
    return {
        i: Quadratic(-rng.uniform(low, high, goods) / 2, rng.uniform(-10, 20, goods)) for i in sorted(graph)
    }


def log_coshes(graph, seed, goods=1, ratio=4.0):
    rng = np.random.default_rng(seed)
    made = {}
    for i in sorted(graph):
        low = rng.uniform(0.2, 2.0, goods)
        high = low * rng.uniform(1.0, ratio, goods)
        made[i] = LogCosh(
            low, high, rng.uniform(-5, 10, goods), rng.uniform(-3, 3, goods), rng.uniform(0.2, 3, goods)
        )
    return made


def forms(graph, seed, goods=2, condition=4.0):
    rng = np.random.default_rng(seed)
    made = {}
    for i in sorted(graph):
        q, _ = np.linalg.qr(rng.normal(size=(goods, goods)))
        h = q @ np.diag(rng.uniform(0.5, 0.5 * condition, goods)) @ q.T
        made[i] = QuadraticForm(-(h + h.T) / 2, rng.uniform(-5, 10, goods))
    return made


class Network:
    """A test network with every agent's contract (allocation and tax rule), built by vicinal's set-up
    protocols. It also holds an independent implementation for comparison.
    """

    def __init__(self, graph, utilities, variant, capacities=(5.0,), **rules):
        self.graph, self.utilities, self.variant = graph, utilities, variant
        self.agents, self.public = sorted(graph), variant == "public"
        goods = next(iter(utilities.values())).goods
        self.c = np.resize(np.asarray(capacities, float), goods)
        rules = {"variant": "anchored" if self.public else variant, **rules}
        own = {}
        for i, utility in utilities.items():
            low, high = utility.curvature
            bounds = (low, high) if self.public else (1 / high, 1 / low)
            own[i] = build_curvature_bounds(*bounds, utility.separable)

        def prepare(i):
            one = own[i]
            tree = yield from convergecast(i, one.sums, one.maxima, one.middles, LARGEST_CURVATURES)
            return tree, (yield from exchange_layouts(i, tree))

        self.trees, self.places = {}, {}
        for i, (tree, place) in lockstep.run(
            {i: prepare(i) for i in graph}, in_neighbours(graph)
        ).results.items():
            self.trees[i], self.places[i] = tree, place
        self.terms = {i: compute_parameters(self.trees[i], own[i], rules, self.public) for i in self.agents}
        kind = (
            AnchoredPublicContract
            if self.public
            else AnchoredContract
            if variant == "anchored"
            else EchoContract
        )
        share = np.zeros(goods) if self.public else self.c / len(self.agents)
        self.contracts = {i: kind(self.places[i], utilities[i], self.terms[i], share) for i in self.agents}
        some = self.terms[self.agents[0]]
        self.delta, self.limit, self.amplification = some.delta, some.limit, some.amplification
        self.tree = spanning_tree(graph)
        self.diameter = nx.diameter(self.tree, usebounds=True)
        self.literal = Literal(
            self.tree,
            {i: u.value for i, u in utilities.items()},
            {i: self.terms[i].weight for i in self.agents},
            self.delta,
            self.c,
            variant,
        )

    def beta(self, m):
        return {i: c.best_response(self.view(i, m)) for i, c in self.contracts.items()}

    def view(self, i, m):
        return self.contracts[i].view({j: m[j] for j in self.graph.successors(i)})

    def opening(self):
        return {i: c.opening() for i, c in self.contracts.items()}

    def random(self, seed, size=10.0):
        rng = np.random.default_rng(seed)
        return {i: size * rng.normal(size=c.shape) for i, c in self.contracts.items()}

    def optimum(self):
        if self.public:
            return PublicGoodsProblem(self.c.size, self.utilities).optimum()
        return PrivateGoodsProblem(self.c, self.utilities).optimum()

    def nash(self):
        optimum = self.optimum()
        found = self.literal.nash(optimum.allocation, optimum.prices)
        return {i: self.literal.array(i, found[i]) for i in self.agents}

    def allocations(self, m):
        return {i: c.outcome(m[i], self.view(i, m)).allocation for i, c in self.contracts.items()}


def largest(m, other):
    return max(float(np.abs(m[i] - other[i]).max()) for i in m)


GRAPHS = {
    "tree": random_tree(9, 1),
    "path": named(nx.path_graph(6)),
    "star": named(nx.star_graph(6)),
    "er": random_graph(8, 3, directed=False),
}


@pytest.mark.parametrize("goods", [1, 2])
@pytest.mark.parametrize("graph", GRAPHS)
@pytest.mark.parametrize("variant", VARIANTS)
def test_outcome_is_that_of_the_formulas_for_any_messages(variant, graph, goods):
    net = Network(GRAPHS[graph], quadratics(GRAPHS[graph], 1, goods), variant)
    for seed in range(3):
        m = net.random(seed)
        said = net.literal.read(m)
        for i, contract in net.contracts.items():
            got = contract.outcome(m[i], net.view(i, m))
            np.testing.assert_allclose(
                got.allocation, net.literal.allocation(i, said), rtol=1e-12, atol=1e-12
            )
            np.testing.assert_allclose(got.price, net.literal.price(i, said), rtol=1e-12, atol=1e-12)
            assert got.tax == pytest.approx(net.literal.tax(i, said), rel=1e-12, abs=1e-12)


def own_utility(net, i, m):
    """Return agent i's payoff as a function of its flattened message. The other agents send their messages in
    the profile m.
    """
    shape, others = net.contracts[i].shape, net.literal.read(m)

    def utility(own):
        return net.literal.utility(i, {**others, i: net.literal.message(i, own.reshape(shape))})

    return utility


@pytest.mark.extended(but=["quadratics-plain"])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("family", [quadratics, log_coshes, forms])
def test_best_response_is_where_the_gradient_vanishes_and_the_hessian_is_negative_definite(variant, family):
    graph = GRAPHS["tree"]
    net = Network(graph, family(graph, 2), variant)
    m = net.random(7, 3.0)
    for i, contract in net.contracts.items():
        at = contract.best_response(net.view(i, m)).ravel()
        utility, unit = own_utility(net, i, m), np.eye(at.size)
        # Central differences have no truncation error for quadratic utilities, so the step can be larger.
        step = 1e-4 if family is log_coshes else 1e-2
        gradient = [(utility(at + step * e) - utility(at - step * e)) / (2 * step) for e in unit]
        np.testing.assert_allclose(gradient, 0.0, atol=1e-6 if family is log_coshes else 1e-8)
        hessian = [
            [
                utility(at + step * (e + f))
                - utility(at + step * (e - f))
                - utility(at - step * (e - f))
                + utility(at - step * (e + f))
                for f in unit
            ]
            for e in unit
        ]
        assert np.linalg.eigvalsh(np.array(hessian) / (4 * step**2)).max() < -1e-4


@pytest.mark.extended(but=["log_coshes-plain"])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("family", [quadratics, log_coshes])
def test_no_deviation_of_six_hundred_pays_at_equilibrium_or_against_any_messages(variant, family):
    graph = GRAPHS["er"]
    net = Network(graph, family(graph, 3), variant)
    rng = np.random.default_rng(0)
    for m in (net.nash(), net.random(5, 5.0)):
        for i, contract in net.contracts.items():
            best = contract.best_response(net.view(i, m))
            utility = own_utility(net, i, m)
            most = utility(best.ravel())
            slack = 1e-12 * max(1.0, abs(most))
            for k in range(600 // len(net.agents) + 1):
                deviation = rng.normal(size=best.shape)
                if k % 2:  # every second trial changes only one entry of the message
                    deviation *= rng.permutation(np.eye(best.size)[0]).reshape(best.shape)
                deviation *= 10.0 ** rng.uniform(-3, math.log10(30)) / np.abs(deviation).max()
                assert utility((best + deviation).ravel()) <= most + slack


@pytest.mark.extended(but=["quadratics-plain"])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("family", [quadratics, log_coshes, forms])
def test_equilibrium_in_closed_form_is_a_fixed_point_efficient_and_balanced(variant, family):
    graph = GRAPHS["tree"]
    net = Network(graph, family(graph, 4), variant)
    m, optimum = net.nash(), net.optimum()
    size = max(float(np.abs(rows).max()) for rows in m.values())
    assert largest(net.beta(m), m) <= 1e-12 * size
    outcomes = {i: c.outcome(m[i], net.view(i, m)) for i, c in net.contracts.items()}
    for i, outcome in outcomes.items():
        np.testing.assert_allclose(outcome.allocation, optimum.allocation[i], rtol=0, atol=1e-12 * size)
        np.testing.assert_allclose(outcome.price, optimum.prices[i], rtol=0, atol=1e-11 * size)
    taxes = [outcome.tax for outcome in outcomes.values()]
    assert abs(math.fsum(taxes)) <= 1e-12 * max(1.0, math.fsum(map(abs, taxes)))
    if not net.public:
        total = sum(outcome.allocation for outcome in outcomes.values())
        np.testing.assert_allclose(total, net.c, rtol=0, atol=1e-12 * size)


@pytest.mark.parametrize("variant", VARIANTS)
def test_best_response_depends_on_tree_neighbours_messages_alone(variant):
    graph = GRAPHS["er"]
    net = Network(graph, quadratics(graph, 5), variant)
    m, other = net.random(1), net.random(2)
    for i, contract in net.contracts.items():
        near = set(net.tree[i])
        mixed = {j: m[j] if j in near else other[j] for j in graph.successors(i)}
        got = contract.best_response(contract.view(mixed))
        assert got.tobytes() == contract.best_response(net.view(i, m)).tobytes()


def test_messages_have_the_rows_of_the_spec_and_fewer_than_four_on_average():
    for n in (2, 3, 10, 40):
        graph = random_tree(n, n)
        net = Network(graph, quadratics(graph, 1), "anchored")
        rows = [contract.shape[0] for contract in net.contracts.values()]
        assert rows == [1 + len(net.literal.neighbours[i]) + len(net.literal.carried[i]) for i in net.agents]
        assert sum(rows) == 2 * n + 2 * (n - 1)


def test_a_message_is_accepted_only_in_the_shape_of_its_sender():
    graph = GRAPHS["er"]
    net = Network(graph, quadratics(graph, 5), "anchored")
    shapes = {i: c.shape for i, c in net.contracts.items()}
    assert len(set(shapes.values())) > 1
    for i, contract in net.contracts.items():
        for j in net.agents:
            for k in net.agents:
                listened = j in graph[i]
                assert contract.accepts(np.zeros(shapes[k]), j) == (listened and shapes[k] == shapes[j])
        j = next(iter(graph[i]))
        for wrong in (None, "x", [[0.0]], np.zeros(shapes[j], np.float32), np.zeros((*shapes[j], 1))):
            assert not contract.accepts(wrong, j)


# A worked example ---------------------------------------------------------------------------------------


def test_worked_example_on_a_path_of_three():
    graph = named(nx.path_graph(3))
    net = Network(
        graph,
        {f"n0{k}": Quadratic(np.array([-0.5 / (k + 1)]), np.array([10.0])) for k in range(3)},
        "anchored",
        (3.0,),
    )
    assert net.delta.tolist() == [6.0]
    assert [net.terms[i].weight[0] for i in net.agents] == [1 / 6, 2 / 6, 3 / 6]
    assert net.limit == 0.0
    optimum = net.optimum()
    np.testing.assert_allclose(optimum.multiplier, [9.5])
    np.testing.assert_allclose([optimum.allocation[i][0] for i in net.agents], [0.5, 1.0, 1.5])

    m = net.beta(net.opening())
    np.testing.assert_allclose([m[i][0, 0] for i in net.agents], [9, 19, 29])
    m = net.beta(m)
    assert net.literal.message("n00", m["n00"]).n["n01"][0] == pytest.approx(19)
    for _ in range(2):
        allocation = net.allocations(m)
        np.testing.assert_allclose([allocation[i][0] for i in net.agents], [0.5, 1.0, 1.5], atol=1e-12)
        m = net.beta(m)
        assert net.literal.message("n00", m["n00"]).n["n01"][0] == pytest.approx(48)


# The weighted maximum norm and the contraction bound ----------------------------------------------------


def jacobian(net, at=None):
    """Return the Jacobian of the joint best response for one good, by finite differences. The result is a
    dict of dicts, both keyed by (agent, message row).
    """
    base = net.opening() if at is None else at
    image = net.beta(base)
    step = 1.0 if at is None else 1e-5
    rows = {(i, r): {} for i in net.agents for r in range(len(base[i]))}
    for j in net.agents:
        for s in range(len(base[j])):
            moved = {**base, j: base[j].copy()}
            moved[j][s, 0] += step
            for i, value in net.beta(moved).items():
                for r in np.flatnonzero(value[:, 0] != image[i][:, 0]):
                    rows[i, int(r)][j, s] = float(value[r, 0] - image[i][r, 0]) / step
    return rows


def row_norms(net, kappa, at=None):
    weights = {}
    for i in net.agents:
        y, n, q = net.literal.norm_weights(i, kappa)
        column = [y, *(n[j] for j in net.literal.neighbours[i]), *(q[j] for j in net.literal.carried[i])]
        weights |= {(i, r): weight for r, weight in enumerate(column)}
    return {
        row: sum(abs(entry) * weights[column] for column, entry in entries.items()) / weights[row]
        for row, entries in jacobian(net, at).items()
    }


@pytest.mark.extended(but=["1.0-plain"])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("kappa", [1.0, 1.05, 1.5])
def test_rows_of_the_jacobian_are_the_kappa_expressions(variant, kappa):
    graph = random_tree(8, 4)
    utilities = quadratics(graph, 6, high=3.0)
    # Use a non-default price scale delta. With the default, an agent's best demand would not depend on the
    # others' messages, so the derivatives under test would be zero.
    net = Network(graph, utilities, variant, delta=7.0)
    got = row_norms(net, kappa)
    delta, n = 7.0, len(net.agents)
    d = dict(nx.all_pairs_shortest_path_length(net.tree))
    for i in net.agents:
        w = {r: float(net.terms[r].weight[0]) for r in net.agents}
        k = float(-2 * utilities[i].theta[0])
        k = k if net.public else 1 / k
        if variant == "plain":
            far = sum(kappa ** (d[i][r] - 1) for r in net.agents if r != i)
            expected = abs(1 / (n - 1) - k / delta) * far + kappa * k / delta
        else:
            far = sum(w[r] * kappa ** (d[i][r] - 1) for r in net.agents if r != i)
            expected = abs(w[i] - k / delta) * far / (w[i] * (1 - w[i] + k / delta))
        assert got[i, 0] == pytest.approx(expected, rel=1e-10)
        for row in range(1, net.contracts[i].shape[0]):
            assert got[i, row] == pytest.approx(1 / kappa, rel=1e-12)


@pytest.mark.extended(but=["0-plain"])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("seed", range(4))
def test_no_row_of_the_jacobian_exceeds_the_certified_factor(variant, seed):
    graph = random_tree(7, seed)
    net = Network(graph, log_coshes(graph, seed), variant)
    assert 0 < net.limit < 1
    kappa = net.limit ** (-1 / net.diameter)
    for at in (net.nash(), net.random(seed, 4.0)):
        assert max(row_norms(net, kappa, at).values()) <= (1 + 1e-6) / kappa
        assert max(row_norms(net, 1.0, at).values()) <= 1 + 1e-6


@pytest.mark.extended("takes over a second")
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("family", [log_coshes, forms])
def test_distances_of_random_profiles_never_shrink_less_than_certified(variant, family):
    """Test the contraction bound of best response on random pairs of message profiles.

    Distances use the contract's norm at kappa = 1, which is the block norm for non-separable goods.
    """
    graph = random_tree(10, 3)
    net = Network(graph, family(graph, 1, 2), variant)
    assert net.limit < 1
    for seed in range(60):
        m = net.random(seed, 10.0 ** (seed % 4 - 2))
        other = {i: rows + net.random(seed + 1000, 10.0 ** (seed % 5 - 3))[i] for i, rows in m.items()}
        before, after = distance(net, m, other), distance(net, net.beta(m), net.beta(other))
        assert after <= before * (1 + 1e-9)
        for _ in range(net.diameter - 1):
            m, other = net.beta(m), net.beta(other)
        assert distance(net, net.beta(m), net.beta(other)) <= before * net.limit * (1 + 1e-9)


def distance(net, m, other):
    """Return the distance between two message profiles in the summary mechanism's weighted maximum norm.

    The norm's per-hop factor kappa is 1, so a neighbour's copy of an agent's demand has that agent's weight.
    """
    difference = {i: rows - other[i] for i, rows in m.items()}
    echoes = {
        i: difference[j][net.places[i].layouts[j].q(i)][None]
        for i in net.agents
        for j in [net.places[i].echo]
    }
    return max(
        max(contract.size(difference[i]), contract.size(echoes[i])) for i, contract in net.contracts.items()
    )


@pytest.mark.extended(but=["forms-plain"])
@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("family", [quadratics, log_coshes, forms])
def test_residuals_bound_the_error_of_the_allocation_and_never_grow(variant, family):
    graph = random_tree(12, 5)
    net = Network(graph, family(graph, 2, 2), variant)
    optimum = net.optimum()
    nash = net.nash()
    rng = np.random.default_rng(1)
    for size in (1e-3, 1.0, 100.0):
        noise = net.random(int(rng.integers(1000)), size)
        # Perturb only some entries of the equilibrium messages. If all were always perturbed, the error would
        # stay far below the bound under test, and the test would be weak.
        keep = {i: rng.random(rows.shape) < rng.choice([0.1, 1.0]) for i, rows in nash.items()}
        m = {i: rows + noise[i] * keep[i] for i, rows in nash.items()}
        before = math.inf
        for _ in range(6):
            reply = net.beta(m)
            residual = max(
                contract.residual(reply[i], m[i], net.view(i, m)) for i, contract in net.contracts.items()
            )
            allocation = net.allocations(m)
            off = max(float(np.abs(allocation[i] - optimum.allocation[i]).max()) for i in net.agents)
            assert off <= net.amplification * residual * (1 + 1e-9) + 1e-9
            assert residual <= before * (1 + 1e-9) + 1e-12
            before, m = residual, reply


@pytest.mark.extended("tries many random examples")
@LAWS
@given(seed=st.integers(0, 10_000), n=st.integers(3, 12), variant=st.sampled_from(VARIANTS))
def test_weights_sum_to_one_and_the_norm_adds_up_along_the_tree(seed, n, variant):
    graph = random_graph(n, seed, directed=False)
    net = Network(graph, quadratics(graph, seed, low=0.05, high=20.0), variant)
    w = {i: net.terms[i].norm[0][0] for i in net.agents}
    scale = net.terms[net.agents[0]].stretch
    assert scale * math.fsum(w.values()) == pytest.approx(1, rel=1e-12)
    assert len({(net.delta[0], net.terms[i].limit, net.terms[i].amplification) for i in net.agents}) == 1
    for i in net.agents:
        assert net.terms[i].weight[0] + net.terms[i].rest[0] == pytest.approx(1, rel=1e-12)
        behind = net.terms[i].norm[1]
        assert list(behind) == net.literal.neighbours[i]
        for j, total in behind.items():
            assert total[0] == pytest.approx(math.fsum(w[r] for r in net.literal.behind(i, j)), rel=1e-9)


def test_literal_messages_make_the_round_trip():
    graph = GRAPHS["er"]
    net = Network(graph, quadratics(graph, 1), "anchored")
    m = net.random(0)
    assert all(
        net.literal.array(i, one).tobytes() == m[i].tobytes() for i, one in net.literal.read(m).items()
    )
    assert isinstance(net.literal.read(m)["n00"], Message)
