"""Test that the independent formulas for private and public goods (``literal_table``) have the documented
equilibria and contraction bounds, and confirm the errata of the thesis.
"""

import functools
import math
from dataclasses import replace
from fractions import Fraction

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.goods.reference import game
from tests.mechanisms.goods.reference.literal_table import Private, Public, Table
from tests.mechanisms.goods.reference.model import (
    ETA,
    Array,
    Net,
    Quadratics,
    binary_tree,
    diagonal,
    erdos_renyi,
    private_optimum,
    public_optimum,
    rotated,
    strong_digraph,
    thesis,
)

C = {1: np.array([5.0]), 2: np.array([5.0, -3.0])}
XI = 0.9
GRAPHS = {
    "tree": binary_tree(7),
    "ring": nx.cycle_graph(5),
    "complete": nx.complete_graph(4),
    "one-way ring": nx.DiGraph([(i, (i + 1) % 6) for i in range(6)]),
    "directed": strong_digraph(8, 0.1, 0),
}
CASES = [(kind, name, goods) for kind in ("private", "public") for name in GRAPHS for goods in (1, 2)]


def instance(
    kind: str, name: str, goods: int, seed: int = 3
) -> tuple[Table, tuple[Array, ...], Array, Array]:
    """Return a mechanism that converges, its equilibrium messages, and the optimal allocation and prices. The
    last two have shape (agents, goods).
    """
    net = Net(GRAPHS[name])
    n, v = net.size, thesis(net.size, seed, goods)
    if kind == "private":
        delta = 1.02 * n * float((1 / v.curvature[0]).max()) / 2
        private = Private(net, v, XI, delta, c=C[goods])
        x, multiplier = private_optimum(v, private.c)
        return private, private.nash(x, multiplier), x, np.tile(multiplier, (n, 1))
    public = Public(net, v, XI, 1.02 * float(v.curvature[1].max()) / (2 * n))
    x, mu = public_optimum(v)
    return public, public.nash(x, mu), np.tile(x, (n, 1)), mu


@pytest.fixture(scope="module", params=CASES, ids=[f"{k}-{g}-K{n}" for k, g, n in CASES])
def case(request):
    return instance(*request.param)


def test_some_graphs_have_echoes_longer_than_one():
    assert Net(GRAPHS["one-way ring"]).g.max() == 5
    assert Net(GRAPHS["directed"]).g.max() >= 3


@pytest.mark.extended(but=["private-tree-K1"])
def test_gradient_of_the_own_utility_vanishes_at_the_best_response(case):
    mechanism = case[0]
    m = mechanism.random(np.random.default_rng(1), 20.0)
    reply = mechanism.best_response(m)
    for i in (0, mechanism.net.size - 1):
        own = game.message(mechanism, reply, i)
        slope = game.gradient(mechanism, m, i, own, 8.0)
        # Scale the tolerance with the payoff, which is near 1e5. The finite difference of a quadratic payoff
        # is exact except for that payoff's rounding error.
        scale = max(1.0, abs(game.utility_of(mechanism, m, i, own)))
        assert np.abs(slope).max() <= 1e-12 * scale


@pytest.mark.extended(but=["private-tree-K1"])
def test_hessian_of_the_own_utility_is_negative_definite(case):
    mechanism = case[0]
    m = mechanism.zero()
    assert np.linalg.eigvalsh(game.hessian(mechanism, m, 1, game.message(mechanism, m, 1))).max() < -1e-3


def test_nash_message_is_a_fixed_point_and_gives_the_optimum(case):
    mechanism, nash, x, price = case
    size = game.largest(nash)
    for got, expected in zip(mechanism.best_response(nash), nash, strict=True):
        np.testing.assert_allclose(got, expected, rtol=0, atol=1e-13 * size)
    np.testing.assert_allclose(mechanism.allocation(nash), x, rtol=0, atol=1e-13 * size)
    np.testing.assert_allclose(mechanism.price(nash), price, rtol=0, atol=1e-13 * size * np.abs(price).max())


def test_nash_taxes_are_price_times_trade_and_sum_to_zero(case):
    mechanism, nash, x, price = case
    traded = x - mechanism.c / mechanism.net.size if isinstance(mechanism, Private) else x
    tax = mechanism.tax(nash)
    scale = np.abs(price * traded).sum() + 1e-3 * game.largest(nash)
    np.testing.assert_allclose(tax, (price * traded).sum(axis=1), rtol=0, atol=1e-12 * scale)
    assert abs(math.fsum(tax)) <= 1e-12 * scale


def test_off_the_equilibrium_taxes_do_not_balance(case):
    """A negative control: budget balance holds at the equilibrium but not at random profiles."""
    mechanism = case[0]
    assert abs(math.fsum(mechanism.tax(mechanism.random(np.random.default_rng(2), 3.0)))) > 0.1


@pytest.mark.extended(but=["private-tree-K1"])
def test_nobody_gains_by_deviating_from_the_nash_message(case):
    mechanism, nash, _, _ = case
    rng = np.random.default_rng(4)
    own = game.message(mechanism, nash, 1)
    at_rest = game.utility(mechanism, nash, 1)
    for k in range(150):
        step = rng.normal(size=own.shape) * 10 ** rng.uniform(-3, math.log10(30))
        if k % 3 == 0:
            step[1:] = 0
        elif k % 3 == 1:
            step[0] = 0
        assert game.utility_of(mechanism, nash, 1, own + step) < at_rest + 1e-12 * max(1.0, abs(at_rest))


# Errata --------------------------------------------------------------------------------------------------


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", ["private", "public"])
def test_e1_exponent_one_is_wrong_where_the_echo_is_longer(kind):
    mechanism, nash, x, _ = instance(kind, "directed", 1)
    mechanism = replace(mechanism, xi=0.99)
    nash = mechanism.nash_of(nash[0])
    printed = replace(mechanism, printed=True)
    off = [
        max(np.abs(a - b).max() for a, b in zip(one.best_response(nash), nash, strict=True))
        for one in (mechanism, printed)
    ]
    assert off[0] <= 1e-13 * game.largest(nash)
    assert off[1] > 1e-3
    # Sinha's thesis misprints exponents of the damping factor. With those exponents, best responses converge
    # to an inefficient allocation.
    ends = []
    for one in (mechanism, printed):
        m = one.zero()
        for _ in range(1500):
            m = one.best_response(m)
        ends.append(np.abs(one.allocation(m) - x).max())
    assert ends[0] <= 1e-11
    assert ends[1] > 1e-4


@pytest.mark.parametrize("kind", ["private", "public"])
def test_e1_makes_no_difference_on_undirected_graphs(kind):
    mechanism, nash, _, _ = instance(kind, "tree", 2)
    for got, expected in zip(
        replace(mechanism, printed=True).best_response(nash), mechanism.best_response(nash), strict=True
    ):
        assert got.tobytes() == expected.tobytes()


def test_e2_last_sum_over_neighbours_taxes_the_equilibrium():
    mechanism, (Y, Q), _, _ = instance("private", "tree", 1)
    net, xi = mechanism.net, mechanism.xi
    printed = [
        sum(float(np.square(Q[i, r] - xi * Q[net.hop[i, r], r]).sum()) for r in net.near[i])
        for i in range(net.size)
    ]
    corrected = [mechanism.squares(i, Y, Q) for i in range(net.size)]
    assert min(printed) > 1e-3
    assert max(corrected) <= 1e-30 * game.largest((Y, Q)) ** 2


def test_e3_without_the_equal_share_the_response_is_off_by_it():
    mechanism, nash, _, _ = instance("private", "directed", 1)
    printed = replace(mechanism, without_share=True)
    off = printed.best_response(nash)[0] - nash[0]
    np.testing.assert_allclose(off, C[1][0] / mechanism.net.size, rtol=1e-11)


def test_e4_nash_demand_without_the_equal_share_is_no_fixed_point():
    mechanism, nash, x, price = instance("private", "directed", 1)
    n = mechanism.net.size
    printed = mechanism.nash_of((n - 1) / n * x + mechanism.delta * price / n)
    off = [
        max(np.abs(a - b).max() for a, b in zip(mechanism.best_response(m), m, strict=True))
        for m in (nash, printed)
    ]
    assert off[0] <= 1e-13 * game.largest(nash)
    assert off[1] > 0.05


@pytest.mark.parametrize(("delta", "row"), [(3, 1.53), (10, 1.16), (100, 1.016)])
def test_e9_printed_curvature_condition_does_not_bound_the_rows_for_two_goods(delta, row):
    # Give all four agents a utility whose negated Hessian has the inverse [[1, 0.9], [0.9, 1]]. Set the
    # mechanism's damping factor so close to 1 that it has no effect.
    H = -np.linalg.inv(np.array([[1.0, 0.9], [0.9, 1.0]]))
    v = Quadratics(np.tile(H, (4, 1, 1)), np.full((4, 2), 10.0))
    mechanism = Private(Net(nx.complete_graph(4)), v, 1 - 1e-9, float(delta), c=np.zeros(2))
    jacobian = game.jacobian(mechanism)
    assert np.abs(jacobian).sum(axis=1).max() == pytest.approx(row, abs=0.005 if row > 1.1 else 0.0005)
    assert np.abs(np.linalg.eigvals(jacobian)).max() < 1


@pytest.mark.parametrize("delta", [2.0, 5.0, 20.0])
def test_e10_two_agents_have_a_row_sum_above_one_at_every_delta(delta):
    v = diagonal(np.full((2, 1), -0.5), np.full((2, 1), 10.0))  # both agents have the curvature 1
    mechanism = Private(Net(nx.path_graph(2)), v, XI, delta, c=np.zeros(1))
    jacobian = game.jacobian(mechanism)
    assert np.abs(jacobian).sum(axis=1).max() == pytest.approx(1 / XI, rel=1e-12)
    assert np.abs(np.linalg.eigvals(jacobian)).max() < 1


# Contraction ---------------------------------------------------------------------------------------------


def row_y(net: Net, i: int, kind: str, xi: float, delta: float, curvature: float) -> float:
    """Return how sensitive agent i's best-response demand is to the other agents' messages.

    The measure is the demand's row sum in the Jacobian, called L_i in
    docs/design/goods-theory.md.
    """
    n, g = net.size, net.g[i]
    S = sum(xi ** -net.e[i, r] for r in range(n) if r != i)
    if kind == "private":
        return float(S * abs(1 / (n - 1) - curvature / delta) + xi**-g * curvature / delta)
    h = curvature
    own = xi ** (1 - g) * abs(delta * (n - 1) / (n * xi) - delta * xi)
    return float((own + abs(delta / n - h / n**2) * S) / (delta * xi**2 + h / n**2))


@pytest.mark.parametrize("kind", ["private", "public"])
@pytest.mark.parametrize("name", GRAPHS)
def test_rows_of_the_jacobian_sum_to_the_formulas(kind, name):
    mechanism, _, _, _ = instance(kind, name, 1)
    net, n = mechanism.net, mechanism.net.size
    h = mechanism.v.curvature[0]
    sums = np.abs(game.jacobian(mechanism)).sum(axis=1)
    for i in range(n):
        expected = row_y(net, i, kind, XI, mechanism.delta, 1 / h[i] if kind == "private" else h[i])
        assert sums[i] == pytest.approx(expected, rel=1e-10)
    proxies = sums[n:].reshape(n, n)
    off = ~np.eye(n, dtype=bool)
    np.testing.assert_allclose(proxies[off], XI, rtol=1e-12)
    np.testing.assert_allclose(proxies.diagonal(), XI * sums[:n], rtol=1e-10)


def block_rows(jacobian: Array, goods: int) -> Array:
    """Return the row sums of a Jacobian, treating each goods x goods block as one entry. Each block
    contributes its spectral norm.
    """
    size = len(jacobian) // goods
    blocks = jacobian.reshape(size, goods, size, goods).transpose(0, 2, 1, 3)
    return np.linalg.norm(blocks, ord=2, axis=(2, 3)).sum(axis=1)


@pytest.mark.parametrize("seed", range(3))
def test_block_norm_bounds_two_goods_where_single_rows_do_not(seed):
    """Test that best responses for two interacting goods contract in a block norm, which treats both goods
    as one vector, but not in the ordinary maximum norm.

    The Jacobian's row sums of block norms must match the formulas. Its row sums over single entries exceed 1,
    although its spectral radius does not.
    """
    # The contraction bound requires the curvature ratio high / low (here 3.5) to be below n - 1.
    n, low, high = 5, 0.8, 2.8
    net, v = Net(strong_digraph(n, 0.3, seed)), rotated(n, 2, low, high, seed)
    eps = 1e-4

    # The contraction bound for private goods assumes that the price parameter delta is at least (number of
    # agents - 1) / lowest curvature.
    delta = 1.05 * (n - 1) / low
    private = game.jacobian(Private(net, v, 1 - eps, delta, c=np.zeros(2)))
    rows = block_rows(private, 2)
    for i in range(n):
        S = sum((1 - eps) ** -net.e[i, r] for r in range(n) if r != i)
        expected = S * (1 / (n - 1) - 1 / high / delta) + (1 - eps) ** -net.g[i] / low / delta
        assert rows[i] == pytest.approx(expected, rel=1e-11)
    assert rows.max() < 1

    # The contraction bound for public goods assumes that the price parameter delta is at least highest
    # curvature / number of agents.
    delta = 1.05 * high / n
    public = game.jacobian(Public(net, v, 1 - eps, delta))
    rows = block_rows(public, 2)
    for i in range(n):
        assert rows[i] == pytest.approx(row_y(net, i, "public", 1 - eps, delta, low), rel=1e-10)
    assert rows.max() < 1

    assert np.abs(private).sum(axis=1).max() > 1.02
    assert all(np.abs(np.linalg.eigvals(jacobian)).max() < 0.95 for jacobian in (private, public))


@pytest.mark.parametrize("name", ["tree", "directed"])
def test_private_play_does_not_depend_on_xi_in_the_variables_q_over_xi_to_the_d(name):
    mechanism, _, _, _ = instance("private", name, 1)
    power = np.where(np.eye(mechanism.net.size, dtype=bool), 1, mechanism.net.d)[:, :, None]
    trajectories = []
    for xi in (0.9, 0.99, 0.9998):
        one = replace(mechanism, xi=xi)
        m, seen = one.zero(), []
        for _ in range(40):
            m = one.best_response(m)
            seen.append(np.concatenate([m[0].ravel(), (m[1] / xi**power).ravel()]))
        trajectories.append(np.array(seen))
    size = np.abs(trajectories[0]).max()
    for other in trajectories[1:]:
        np.testing.assert_allclose(other, trajectories[0], rtol=0, atol=1e-13 * size)


def proof(net: Net, kind: str) -> tuple[float, float]:
    """Return the mechanism parameters that the convergence proof in Sinha's thesis chooses.

    The result is (eps, delta), computed with exact fractions. The damping factor is xi = 1 - eps, and delta
    is the price scale.
    """
    n, eta = net.size, Fraction(ETA)
    eps = Fraction(0.75) if kind == "private" else Fraction(0.99 * (1 - math.sqrt((n - 1) / n)))
    while True:
        xi, ratios = 1 - eps, []
        for i in range(n):
            S = sum(xi ** -int(net.e[i, r]) for r in range(n) if r != i)
            echo = int(net.g[i])
            if kind == "private":
                ratios.append(abs(xi**-echo - S) / abs(n - 1 - S))
            else:
                bottom = S + n * xi ** (1 - echo) * (xi - Fraction(n - 1, n) / xi) - n * xi**2
                ratios.append((1 + S) / bottom)
        R = min(ratios)
        if eta**2 < R * xi:
            return float(eps), (n - 1) * math.sqrt(R) if kind == "private" else math.sqrt(R) / n
        eps /= 2


def test_the_procedure_of_the_proof_gives_the_printed_parameters_of_the_tree():
    net = Net(binary_tree(31))
    eps, delta = proof(net, "private")
    assert f"{eps:.3e} {delta:.2f}" == "1.831e-04 1005.59"
    eps, delta = proof(net, "public")
    assert f"{eps:.3e} {delta:.5f}" == "2.515e-04 0.95053"


@pytest.mark.parametrize("seed", range(2))
def test_on_random_graphs_of_the_same_kind_it_gives_the_printed_xi(seed):
    """Test that the parameters chosen by the convergence proof reproduce Table 1 of Sinha's thesis on random
    graphs.

    The damping factor xi matches. The price scale delta matches only roughly, because the thesis does not
    publish its graph.
    """
    net = Net(erdos_renyi(31, 0.3, seed))
    private, public = proof(net, "private"), proof(net, "public")
    assert f"{private[0]:.3e} {public[0]:.0e}" == "7.324e-04 1e-03"
    assert private[1] == pytest.approx(932.3, rel=0.15)
    assert public[1] == pytest.approx(0.8744, rel=0.15)


@pytest.mark.parametrize("kind", ["private", "public"])
def test_the_proofs_parameters_contract(kind):
    net = Net(binary_tree(31))
    eps, delta = proof(net, kind)
    rows = [row_y(net, i, kind, 1 - eps, delta, end) for i in range(31) for end in (1 / ETA, ETA)]
    assert max(rows) < 1
    assert 1 - eps < 1


# Reference round counts, for capacity 0 and utilities sampled by ``thesis`` --------------------------------


@functools.cache
def table_parameters(kind: str, graph: str, seed: int) -> tuple[Net, float, float]:
    net = Net(binary_tree(31) if graph == "tree" else erdos_renyi(31, 0.3, seed))
    return net, *proof(net, kind)


def table_instance(kind: str, graph: str, seed: int) -> tuple[Table, tuple[Array, ...], float]:
    net, eps, delta = table_parameters(kind, graph, seed if graph == "er" else 0)
    v = thesis(31, seed)
    if kind == "private":
        mechanism = Private(net, v, 1 - eps, delta, c=np.zeros(1))
        return mechanism, mechanism.nash(*private_optimum(v, mechanism.c)), 1e-3
    public = Public(net, v, 1 - eps, delta)
    return public, public.nash(*public_optimum(v)), 1e-5


@pytest.mark.extended(but=["er-1-54"])
@pytest.mark.parametrize(
    ("graph", "memory", "median"),
    [
        ("tree", 1, 150),
        ("tree", "exponential", 230),
        ("tree", 10, 825),
        ("er", 1, 54),
        ("er", "exponential", 87),
        ("er", 10, 298),
    ],
)
def test_public_goods_take_the_tabled_rounds(graph, memory, median):
    taken = []
    for seed in range(5):
        mechanism, nash, tolerance = table_instance("public", graph, seed)
        taken.append(game.rounds(mechanism, nash, tolerance, 3000, memory))
    assert np.median(taken) == median


# Of the five reference seeds, test only the one with the median round count. Running all five would take over
# 15 seconds.
@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("graph", "memory", "median"), [("tree", 1, 10269), ("er", 1, 3650), ("er", "exponential", 5481)]
)
def test_private_goods_take_the_tabled_rounds(graph, memory, median):
    mechanism, nash, tolerance = table_instance("private", graph, 1)
    assert game.rounds(mechanism, nash, tolerance, 20_000, memory) == median


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", ["private", "public"])
def test_under_fictitious_play_the_error_decreases(kind):
    mechanism, nash, _ = table_instance(kind, "er", 0)
    m, total, errors = mechanism.zero(), mechanism.zero(), []
    for k in range(1, 1001):
        total = tuple(a + b for a, b in zip(total, m, strict=True))
        m = mechanism.best_response(tuple(part / k for part in total))
        if k in (10, 100, 1000):
            errors.append(game.distance(m, nash))
    assert errors[2] < errors[1] < errors[0]
