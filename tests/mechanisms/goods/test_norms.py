"""Tests of the contraction bounds for public goods and for non-separable utilities.

The references are numerically computed Jacobians and exact arithmetic.
"""

import math
from fractions import Fraction

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.node.instances import ETA, GRAPHS, Forms, forms, in_neighbours, random_graph, routes, thesis, tree
from vicinal.mechanisms.goods._protocol import private_contraction, public_contraction
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods
from vicinal.node.utilities import build

LAWS = settings(deadline=None, max_examples=40, derandomize=True)
graphs = st.builds(random_graph, n=st.integers(3, 12), seed=st.integers(0, 10_000), directed=st.booleans())
ranges = st.tuples(st.floats(0.04, 25.0), st.floats(0.04, 25.0)).map(sorted)
XI = 0.95
CONDITIONS = {"private": private_contraction, "public": public_contraction}


def jacobian_row_sum(routes, eps, delta, h):
    """Return L_i(h), the absolute row sum of the Jacobian of a best-response demand, where h = -v''."""
    return public_contraction.row_bound(routes, eps, delta, h, h)


class Joint:
    """The joint best response of all agents, as a function of an array of their messages with shape (agents,
    agents + 1, goods).
    """

    def __init__(self, kind, graph, utilities, xi, delta):
        self.agents = tuple(sorted(graph))
        self.n, self.goods = utilities.sigma.shape
        self.in_neighbours, self.routes = in_neighbours(graph), routes(graph)
        make = {
            "private": lambda i, u: PrivateGoods(
                self.routes[i], self.in_neighbours[i], u, [5.0] * self.goods, xi, delta
            ),
            "public": lambda i, u: PublicGoods(
                self.routes[i], self.in_neighbours[i], u, self.goods, xi, delta
            ),
        }[kind]
        self.contracts = {i: make(i, build(utilities.spec(i))) for i in self.agents}
        self.shape = (self.n, self.n + 1, self.goods)

    def __call__(self, profile):
        messages = dict(zip(self.agents, profile, strict=True))
        return np.array(
            [
                self.contracts[i].best_response(
                    self.contracts[i].view({j: messages[j] for j in self.in_neighbours[i]})
                )
                for i in self.agents
            ]
        )

    def jacobian(self):
        """Return the Jacobian of the joint best response. The first three axes index the responses and the
        last three the messages, each by (agent, message row, good).
        """
        origin = self(np.zeros(self.shape))
        size = origin.size
        columns = [self(column.reshape(self.shape)) - origin for column in np.eye(size)]
        return np.array(columns).reshape(*self.shape, *self.shape).transpose(3, 4, 5, 0, 1, 2)

    def blocks(self):
        """Split the Jacobian into blocks of size goods x goods, and return the matrix of the blocks'
        Euclidean operator norms.
        """
        rows = self.n * (self.n + 1)
        jacobian = self.jacobian().reshape(rows, self.goods, rows, self.goods).transpose(0, 2, 1, 3)
        return np.linalg.norm(jacobian, ord=2, axis=(2, 3))


def literal_row(route, xi, delta, h):
    """Return how strongly an agent's best demand reacts to the other agents' messages, in exact arithmetic.

    This is the Jacobian row sum L_i(h) of docs/design/goods-theory.md, where h is the curvature
    of the agent's utility.
    """
    n, g = len(route.agents), route.echo
    s = sum(1 / xi ** max(1, route.distance[r] - 1) for r in route.agents if r != route.me)
    own = xi ** (1 - g) * abs(delta * (n - 1) / (n * xi) - delta * xi)
    return (own + abs(delta / n - h / n**2) * s) / (delta * xi**2 + h / n**2)


# Public goods, maximum norm ------------------------------------------------------------------------------


@pytest.mark.extended(but=["tree-1"])
@pytest.mark.parametrize("goods", [1, 2])
@pytest.mark.parametrize("name", GRAPHS)
def test_rows_of_the_public_jacobian_sum_to_the_formula(name, goods):
    graph = GRAPHS[name]
    utilities = thesis(graph, seed=1, goods=goods)
    delta = public_contraction.tuned_delta(len(graph), float(-2 * utilities.theta.min()))
    beta = Joint("public", graph, utilities, XI, delta)
    sums = np.abs(beta.jacobian()).sum(axis=(3, 4, 5))
    for k, i in enumerate(beta.agents):
        for good in range(goods):
            h = float(-2 * utilities.theta[k, good])
            row = jacobian_row_sum(beta.routes[i], 1 - XI, delta, h)
            # Each Jacobian entry is the difference of two best responses of magnitude 100. The tolerances
            # below therefore allow a rounding error of 1e-14 per entry.
            assert sums[k, 0, good] == pytest.approx(row, rel=0, abs=1e-10)
            for r in range(beta.n):
                expected = XI * (row if r == k else 1.0)
                assert sums[k, 1 + r, good] == pytest.approx(expected, rel=0, abs=1e-10)


@pytest.mark.extended("tries many random examples")
@LAWS
@given(graph=graphs, eps=st.floats(1e-6, 0.4), h=st.floats(0.04, 25.0), delta=st.floats(0.01, 50.0))
def test_public_rows_are_the_exact_ones(graph, eps, h, delta):
    for route in routes(graph).values():
        exact = literal_row(route, 1 - Fraction(eps), Fraction(delta), Fraction(h))
        assert jacobian_row_sum(route, eps, delta, h) == pytest.approx(float(exact), rel=1e-11)


@LAWS
@given(graph=graphs, eps=st.floats(1e-6, 0.4), h=ranges, share=st.floats(0, 1), delta=st.floats(0.01, 50.0))
def test_public_bounds_hold_over_the_whole_range_of_curvature(graph, eps, h, share, delta):
    low, high = h
    inside = min(high, low + share * (high - low))
    for route in routes(graph).values():
        row = jacobian_row_sum(route, eps, delta, inside)
        bound = public_contraction.row_bound(route, eps, delta, low, high)
        block = public_contraction.row_bound(route, eps, delta, low, high, block=True)
        assert row <= bound * (1 + 1e-12)
        assert bound <= block * (1 + 1e-12)
        if len(route.agents) * delta >= high:
            # In the block norm (Euclidean over goods), the contraction bound has two terms. If the price
            # scale delta is large, both terms are largest for the utility with the least curvature. The bound
            # must then equal the Jacobian's row sum for that utility.
            lowest = jacobian_row_sum(route, eps, delta, low)
            assert block == pytest.approx(lowest, rel=1e-12)


# Private and public goods, block norm (Euclidean over goods) ---------------------------------------------


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("goods", [2, 3])
@pytest.mark.parametrize("name", ["er", "directed", "one-way ring with chords"])
@pytest.mark.parametrize("kind", CONDITIONS)
def test_rows_of_block_norms_sum_to_the_formula(kind, name, goods):
    """Test that the contraction bound of best response is tight in the block norm (Euclidean over goods).

    All agents' Hessians have the same smallest and largest eigenvalues, and random eigenvectors.
    """
    graph = GRAPHS[name]
    n, low, high = len(graph), 0.6, 2.4
    utilities = forms(graph, 3, goods, low, high)
    condition = CONDITIONS[kind]
    span = condition.curvature_range((np.array([low]), np.array([high])))
    # Test a small and a large price scale delta, because the contraction bound uses a different formula for
    # each. For N agents and public goods, the switch is at delta = highest curvature / N. For private goods
    # it is at delta = (N-1) * highest inverse curvature.
    for delta in (
        (0.8 * high / n, 1.3 * high / n) if kind == "public" else (0.6 * n * span[1], 1.1 * n * span[1])
    ):
        beta = Joint(kind, graph, utilities, XI, delta)
        sums = beta.blocks().sum(axis=1).reshape(n, n + 1)
        for k, i in enumerate(beta.agents):
            row = condition.row_bound(beta.routes[i], 1 - XI, delta, *span, block=True)
            assert sums[k, 0] == pytest.approx(row, rel=0, abs=1e-9)
            for r in range(n):
                assert sums[k, 1 + r] == pytest.approx(XI * (row if r == k else 1.0), rel=0, abs=1e-9)


def test_scalar_row_sums_can_exceed_1_where_the_block_norm_is_below_1():
    """Test that the maximum norm can fail to prove convergence for non-separable utilities (thesis erratum
    E9).

    Best response is not a contraction in that norm here, but it is one in the block norm (Euclidean over
    goods). This is why vicinal has the block norm.
    """
    graph = GRAPHS["er"]
    n = len(graph)
    utilities = forms(graph, 3, 3, 0.5, 2.0)
    delta, eps = private_contraction.tuned_delta(n, 2.0), 1e-3
    beta = Joint("private", graph, utilities, 1 - eps, delta)
    block = max(
        private_contraction.row_bound(route, eps, delta, 0.5, 2.0, block=True)
        for route in beta.routes.values()
    )
    single = np.abs(beta.jacobian()).sum(axis=(3, 4, 5)).max()
    assert block < 1 < single
    rows = beta.n * (beta.n + 1) * beta.goods
    radius = np.abs(np.linalg.eigvals(beta.jacobian().reshape(rows, rows))).max()
    assert radius < block


def test_the_spec_s_instance_satisfies_4_1_and_has_row_sums_above_1():
    """Test the counterexample of thesis erratum E9. Its utilities satisfy the curvature condition (4.1), but
    the best response's Jacobian has row sums above 1 at each price scale tried.
    """
    graph = random_graph(4, 0, directed=False)
    n = len(graph)
    inverse = -np.array([[1.0, 0.9], [0.9, 1.0]])  # the inverse of the utility's Hessian
    diagonal, rest = inverse[0, 0], abs(inverse[0, 1])
    assert -25 < diagonal + rest < 0  # thesis condition (4.1a)
    assert diagonal < -1 / 25  # thesis condition (4.1b)
    hessian = np.linalg.inv(inverse)
    hessian = (hessian + hessian.T) / 2
    utilities = Forms(tuple(sorted(graph)), np.array([hessian] * n), np.ones((n, 2)))
    for delta, expected in ((3.0, 1.53), (10.0, 1.16), (100.0, 1.016)):
        xi = 1 - 1e-9  # the expected row sums are limits as the damping xi tends to 1
        sums = np.abs(Joint("private", graph, utilities, xi, delta).jacobian()).sum(axis=(3, 4, 5))
        assert sums[:, 0].max() == pytest.approx(expected, abs=0.006)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", CONDITIONS)
@pytest.mark.parametrize("separable", [True, False])
def test_one_round_never_stretches_a_distance_by_more_than_the_bound(kind, separable):
    """Test that one round of best responses multiplies the distance between two message profiles by at most
    the contraction bound, in that bound's norm. The profiles are random and of very different sizes.
    """
    graph = GRAPHS["directed"]
    n, goods = len(graph), 2
    low, high = 0.5, 2.0
    utilities = forms(graph, 5, goods, low, high)
    if separable:
        utilities = thesis(graph, 5, goods, eta=3.9)
    condition = CONDITIONS[kind]
    curvature = [build(utilities.spec(i)).curvature for i in sorted(graph)]
    spans = [condition.curvature_range(c) for c in curvature]
    delta = condition.tuned_delta(n, max(span[1] for span in spans))
    network = routes(graph)
    block = not separable
    eps = min(
        condition.best_eps(network[i], delta, *s, block) for i, s in zip(sorted(graph), spans, strict=True)
    )
    bound = max(
        1 - eps,
        *(
            condition.row_bound(network[i], eps, delta, *s, block)
            for i, s in zip(sorted(graph), spans, strict=True)
        ),
    )
    assert bound < 1
    beta = Joint(kind, graph, utilities, 1 - eps, delta)

    def size(profile):
        rows = np.linalg.norm(profile, axis=2) if block else np.abs(profile)
        return float(rows.max())

    rng = np.random.default_rng(6)
    worst = 0.0
    for k in range(200):
        one = rng.normal(0, 10 ** rng.uniform(-1, 3), beta.shape)
        step = rng.normal(size=beta.shape) if k % 2 else rng.choice([-1.0, 1.0], beta.shape)
        other = one + step * 10 ** rng.uniform(-2, 3)
        before, after = size(one - other), size(beta(one) - beta(other))
        # Allow for rounding errors in the best responses, which grow with the size of the messages.
        assert after <= bound * before + 1e-12 * (size(one) + size(other) + 1e3)
        worst = max(worst, after / before)
    assert worst > 0.5  # the contraction bound is tight within a factor of 2


# The choice of parameters -------------------------------------------------------------------------------


@pytest.mark.extended("tries many random examples")
@LAWS
@given(graph=graphs, h=ranges, block=st.booleans())
def test_tuned_parameters_contract_on_every_graph_in_either_norm(graph, h, block):
    low, high = h
    delta = public_contraction.tuned_delta(len(graph), high)
    network = routes(graph).values()
    eps = min(public_contraction.best_eps(route, delta, low, high, block) for route in network)
    assert 0 < eps < 1
    xi = 1 - Fraction(eps)
    if block:
        rows = [public_contraction.row_bound(route, eps, delta, low, high, True) for route in network]
    else:
        rows = [literal_row(route, xi, Fraction(delta), Fraction(end)) for route in network for end in h]
    assert max(rows) < 1
    bound = max(1 - eps, float(max(rows)))
    assert bound == pytest.approx(1 - eps, rel=0, abs=1e-9 * eps + 1e-15)


@LAWS
@given(graph=graphs, high=st.floats(0.04, 25.0), factor=st.floats(0.05, 0.99))
def test_no_public_guarantee_below_where_contraction_begins(graph, high, factor):
    n = len(graph)
    delta = factor * (n - 2) * high / (2 * n * (n - 1))
    for route in routes(graph).values():
        assert public_contraction.best_eps(route, delta, high, high) == 0.0


@pytest.mark.extended("tries many random examples")
@LAWS
@given(graph=graphs, low=st.floats(0.04, 5.0), ratio=st.floats(1.0, 40.0))
def test_private_block_norm_needs_a_condition_number_below_n_minus_1(graph, low, ratio):
    n, high = len(graph), low * ratio
    delta = private_contraction.tuned_delta(n, high)
    for route in routes(graph).values():
        eps = private_contraction.best_eps(route, delta, low, high, block=True)
        if ratio < 0.99 * (n - 1):
            assert eps > 0
            assert private_contraction.row_bound(route, eps, delta, low, high, block=True) < 1
        elif ratio > 1.01 * (n - 1):
            assert eps == 0.0


@LAWS
@given(graph=graphs, a=ranges, eps=st.floats(1e-6, 0.4), factor=st.floats(1.0, 5.0))
def test_private_block_row_is_the_spec_s_for_a_large_delta(graph, a, eps, factor):
    low, high = a
    n = len(graph)
    delta = factor * (n - 1) * high
    for route in routes(graph).values():
        s = private_contraction.decoding_weight_sum(route, eps)
        expected = s * (1 / (n - 1) - low / delta) + (1 - eps) ** -route.echo * high / delta
        got = private_contraction.row_bound(route, eps, delta, low, high, block=True)
        assert got == pytest.approx(expected, rel=1e-10)


def procedure(graph, eta):
    """Return (eps, delta) as the convergence proof for public goods chooses them. The damping is 1 - eps and
    delta is the price scale. The arithmetic is exact except for square roots.
    """
    n, network = len(graph), routes(graph)
    eps = Fraction(0.99 * (1 - math.sqrt((n - 1) / n)))
    while True:
        xi = 1 - eps
        ratios = []
        for route in network.values():
            s = sum(1 / xi ** max(1, route.distance[r] - 1) for r in route.agents if r != route.me)
            below = s + n * xi ** (1 - route.echo) * (xi - Fraction(n - 1, n) / xi) - n * xi**2
            ratios.append((1 + s) / below)
        if Fraction(eta) ** 2 < min(ratios) * xi:
            return float(eps), math.sqrt(min(ratios)) / n
        eps /= 2


def proved(graph, eta):
    network, n = routes(graph).values(), len(graph)
    eps = public_contraction.proof_eps(n, max(public_contraction.proof_halvings(r, eta) for r in network))
    ratio = min(public_contraction.proof_ratio(r, eps) for r in network)
    return eps, public_contraction.proof_delta(n, ratio)


def test_proof_gives_table_1_for_the_full_binary_tree():
    eps, delta = proved(tree(31), ETA)
    assert f"{eps:.3e}" == "2.515e-04"
    assert f"{delta:.5f}" == "0.95053"
    assert f"{delta:.4f}" == "0.9505"  # the digits printed in the thesis


@pytest.mark.extended("tries many random examples")
@settings(deadline=None, max_examples=25, derandomize=True)
@given(
    graph=st.builds(random_graph, n=st.integers(3, 9), seed=st.integers(0, 999), directed=st.booleans()),
    eta=st.floats(1.001, 60.0),
)
def test_proof_is_the_procedure_of_the_spec_and_contracts(graph, eta):
    eps, delta = proved(graph, eta)
    expected_eps, expected_delta = procedure(graph, eta)
    assert eps == expected_eps
    assert delta == pytest.approx(expected_delta, rel=1e-9)
    rows = [
        literal_row(route, 1 - Fraction(eps), Fraction(delta), Fraction(end))
        for route in routes(graph).values()
        for end in (1 / eta, eta)
    ]
    assert max(rows) < 1


def test_proof_denominators_are_accurate_despite_cancellation():
    """Test that ``proof_ratio``, a quantity from the convergence proof, loses no accuracy to cancellation.

    At eps = 1e-12, the terms of its denominator are as large as the number of agents but sum to about 1e-12.
    """
    route = routes(tree(31))["n30"]
    n, xi = 31, 1 - Fraction(1e-12)
    s = sum(1 / xi ** max(1, route.distance[r] - 1) for r in route.agents if r != route.me)
    below = s + n * (xi - Fraction(n - 1, n) / xi) - n * xi**2
    exact = float((1 + s) / below)
    assert public_contraction.proof_ratio(route, 1e-12) == pytest.approx(exact, rel=1e-9)
