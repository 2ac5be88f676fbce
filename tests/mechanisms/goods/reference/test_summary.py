"""Tests that the reference formulas of the summary mechanism have the properties stated in
docs/design/goods-theory.md.
"""

import math
from dataclasses import replace

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.goods.reference import game
from tests.mechanisms.goods.reference.literal_summary import (
    AnchoredPrivate,
    AnchoredPublic,
    Summary,
    Weighted,
    water_filling,
)
from tests.mechanisms.goods.reference.model import (
    ETA,
    Array,
    LogCosh,
    Quadratics,
    Tree,
    Utilities,
    binary_tree,
    breadth_first_tree,
    diagonal,
    erdos_renyi,
    private_optimum,
    public_optimum,
    random_tree,
    rotated,
    thesis,
)

C = {1: np.array([5.0]), 2: np.array([5.0, -3.0])}
VARIANTS = ("plain", "anchored private", "anchored public")
TREES = {"random": random_tree(9, 1), "path": nx.path_graph(6), "star": nx.star_graph(6)}


def log_cosh(
    n: int, seed: int, ratio: float, kind: str, shares: tuple[float, ...] = (), goods: int = 1
) -> LogCosh:
    """Sample log-cosh utilities in which each agent's highest curvature is between 1.2 and ``ratio`` times
    its lowest.

    The ranges are those of the inverse curvature -1/v'' for private goods, and of the curvature -v'' for
    public goods.

    ``shares`` gives the first agents' fractions of the sum of all midpoints.
    """
    rng = np.random.default_rng([seed, 5])
    mid = uneven(rng.uniform(0.8, 4.0, n), shares)
    spread = rng.uniform(1.2, ratio, n)
    low, high = 2 * mid / (1 + spread), 2 * mid * spread / (1 + spread)
    if kind != "anchored public":
        low, high = 1 / high, 1 / low
    s = rng.uniform(-3, 3, (n, goods))
    return LogCosh(np.repeat(low[:, None], goods, 1), np.repeat(high[:, None], goods, 1), s)


def uneven(a: Array, shares: tuple[float, ...]) -> Array:
    """Return a copy of ``a`` in which the first entries have given shares of the total. For example,
    ``shares=(0.9,)`` makes the first entry 90 % of the new sum.
    """
    a, k = a.copy(), len(shares)
    if k:
        a[:k] = np.array(shares) / (1 - sum(shares)) * a[k:].sum()
    return a


def ranges(v: Utilities, kind: str) -> tuple[Array, Array]:
    """Return the lowest and highest curvature of each agent's utility. For private goods, return the range of
    1 / curvature instead.
    """
    low, high = v.curvature
    return (low, high) if kind == "anchored public" else (1 / high, 1 / low)


def make(kind: str, tree: Tree, v: Utilities) -> Summary:
    """Build a reference mechanism with the default parameters from docs/design/goods-theory.md."""
    low, high = ranges(v, kind)
    middle, n, c = (low + high) / 2, tree.size, C[v.s.shape[1]]
    if kind == "plain":
        return Summary(tree, v, 1.02 * n * float(high.max()) / 2, c)
    delta = float(middle.sum())
    if kind == "anchored private":
        return AnchoredPrivate(tree, v, delta, c, middle / delta)
    return AnchoredPublic(tree, v, delta, 0 * c, middle / delta)


def solution(mechanism: Summary) -> tuple[Array, Array, tuple[Array, Array, Array]]:
    """Return the optimal allocation, the equilibrium prices and the equilibrium messages. The first two have
    shape (agents, goods).
    """
    n, v = mechanism.size, mechanism.v
    if isinstance(mechanism, AnchoredPublic):
        x, mu = public_optimum(v)
        return np.tile(x, (n, 1)), mu, mechanism.nash(x, mu)
    x, multiplier = private_optimum(v, mechanism.c)
    return x, np.tile(multiplier, (n, 1)), mechanism.nash(x, multiplier)


def relative_rounds(mechanism: Summary, limit: int = 3000, tolerance: float = 1e-6) -> int:
    nash = solution(mechanism)[2]
    return game.rounds(mechanism, nash, tolerance * game.distance(nash, mechanism.zero()), limit)


CASES = [(k, t, g) for k in VARIANTS for t in TREES for g in (1, 2)]


@pytest.fixture(scope="module", params=CASES, ids=[f"{k}-{t}-K{g}" for k, t, g in CASES])
def mechanism(request):
    kind, name, goods = request.param
    tree = Tree(TREES[name])
    return make(kind, tree, thesis(tree.size, 3, goods))


# The worked example -------------------------------------------------------------------------------------


def test_the_worked_example():
    a = np.array([1.0, 2.0, 3.0])
    v = diagonal((-1 / (2 * a))[:, None], np.full((3, 1), 10.0))
    tree = Tree(nx.path_graph(3))
    mechanism = AnchoredPrivate(tree, v, 6.0, np.array([3.0]), a / 6)
    x, multiplier = private_optimum(v, mechanism.c)
    np.testing.assert_allclose(multiplier, [9.5], rtol=1e-15)
    np.testing.assert_allclose(x[:, 0], [0.5, 1.0, 1.5], rtol=1e-14)
    m, seen = mechanism.zero(), []
    assert v.demand(np.full((3, 1), -1 / 5.0), 1 / 5.0)[0, 0] == pytest.approx(8.5, rel=1e-15)
    for _ in range(5):
        m = mechanism.best_response(m)
        seen.append((m, mechanism.allocation(m)[:, 0]))
    edge = tree.at[0, 1]
    np.testing.assert_allclose(seen[0][0][0][:, 0], [9, 19, 29], rtol=1e-15)
    assert seen[1][0][1][edge, 0] == pytest.approx(19, rel=1e-15)
    assert seen[2][0][1][edge, 0] == pytest.approx(48, rel=1e-15)
    assert np.abs(seen[0][1] - x[:, 0]).max() > 1
    for _, allocation in seen[1:]:
        np.testing.assert_allclose(allocation, x[:, 0], rtol=1e-13)
    np.testing.assert_allclose(mechanism.nash(x, multiplier)[0], [[9], [19], [29]], rtol=1e-14)


# Best response and equilibrium --------------------------------------------------------------------------


def test_messages_have_below_four_numbers_an_agent_on_average(mechanism):
    n = mechanism.size
    said = [len(mechanism.said_by(i)) for i in range(n)]
    assert said == [1 + len(mechanism.tree.near[i]) + (mechanism.tree.phi == i).sum() for i in range(n)]
    assert sum(said) / n == pytest.approx(2 + 2 * (n - 1) / n)


def test_gradient_of_the_own_utility_vanishes_at_the_best_response(mechanism):
    m = mechanism.random(np.random.default_rng(1), 20.0)
    reply = mechanism.best_response(m)
    for i in (0, mechanism.size - 1):
        own = game.message(mechanism, reply, i)
        slope = game.gradient(mechanism, m, i, own, 8.0)
        # Central differences of a quadratic payoff are exact up to rounding.
        assert np.abs(slope).max() <= 1e-12 * max(1.0, abs(game.utility_of(mechanism, m, i, own)))


@pytest.mark.parametrize("kind", VARIANTS)
def test_gradient_vanishes_for_a_utility_that_is_not_quadratic(kind):
    tree = Tree(TREES["random"])
    mechanism = make(kind, tree, log_cosh(tree.size, 1, 4.0, kind))
    m = mechanism.random(np.random.default_rng(1), 5.0)
    reply = mechanism.best_response(m)
    for i in range(tree.size):
        # The tolerance covers both errors of the finite difference: truncation (step^2 times the third
        # derivative), and the payoff's rounding error divided by the step.
        slope = game.gradient(mechanism, m, i, game.message(mechanism, reply, i), 1e-4)
        assert np.abs(slope).max() <= 3e-7


@pytest.mark.extended(but=["plain-random-K1"])
def test_hessian_of_the_own_utility_is_negative_definite(mechanism):
    m = mechanism.zero()
    for i in (0, mechanism.size - 1):
        assert np.linalg.eigvalsh(game.hessian(mechanism, m, i, game.message(mechanism, m, i))).max() < -1e-4


@pytest.mark.parametrize("shape", ["quadratic", "log cosh"])
@pytest.mark.parametrize("kind", VARIANTS)
def test_nash_message_is_a_fixed_point_and_gives_the_optimum_and_balanced_taxes(kind, shape):
    for name, graph in TREES.items():
        tree = Tree(graph)
        v = thesis(tree.size, 3, 2) if shape == "quadratic" else log_cosh(tree.size, 3, 4.0, kind, goods=2)
        mechanism = make(kind, tree, v)
        x, price, nash = solution(mechanism)
        size = game.largest(nash)
        for got, expected in zip(mechanism.best_response(nash), nash, strict=True):
            np.testing.assert_allclose(got, expected, rtol=0, atol=2e-13 * size, err_msg=name)
        np.testing.assert_allclose(mechanism.allocation(nash), x, rtol=0, atol=1e-13 * size)
        np.testing.assert_allclose(mechanism.price(nash), price, rtol=0, atol=1e-12 * np.abs(price).max())
        public = isinstance(mechanism, AnchoredPublic)
        traded = x if public else x - mechanism.c / mechanism.size
        tax = mechanism.tax(nash)
        scale = np.abs(price * traded).sum() + 1e-3 * size
        np.testing.assert_allclose(tax, (price * traded).sum(axis=1), rtol=0, atol=1e-12 * scale)
        assert abs(math.fsum(tax)) <= 1e-12 * scale


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", VARIANTS)
def test_nobody_gains_by_deviating_from_the_nash_message(kind):
    tree = Tree(TREES["random"])
    mechanism = make(kind, tree, log_cosh(tree.size, 4, 4.0, kind))
    nash, rng = solution(mechanism)[2], np.random.default_rng(4)
    i = int(np.argmax([len(near) for near in tree.near]))
    own, at_rest = game.message(mechanism, nash, i), game.utility(mechanism, nash, i)
    parts = [slice(0, 1), slice(1, 1 + len(tree.near[i])), slice(1 + len(tree.near[i]), None), slice(None)]
    for k in range(600):
        step = np.zeros(own.shape)
        step[parts[k % 4]] = rng.normal(size=own.shape)[parts[k % 4]] * 10 ** rng.uniform(-3, math.log10(30))
        assert game.utility_of(mechanism, nash, i, own + step) < at_rest + 1e-12 * max(1.0, abs(at_rest))


@pytest.mark.parametrize("kind", VARIANTS)
def test_off_the_equilibrium_taxes_do_not_balance(kind):
    tree = Tree(TREES["random"])
    mechanism = make(kind, tree, thesis(tree.size, 3))
    assert abs(math.fsum(mechanism.tax(mechanism.random(np.random.default_rng(2), 3.0)))) > 0.1


@pytest.mark.parametrize("kind", VARIANTS[1:])
def test_weights_and_price_scale_change_neither_allocation_nor_taxes_of_the_equilibrium(kind):
    tree = Tree(TREES["random"])
    first = make(kind, tree, thesis(tree.size, 3))
    assert isinstance(first, Weighted)
    w = water_filling(np.random.default_rng(3).uniform(1, 5, tree.size), 0.45)
    second = replace(first, w=w, delta=3.7 * first.delta)
    got = [(m.allocation(n), m.tax(n)) for m in (first, second) for n in [solution(m)[2]]]
    for one, other in zip(*got, strict=True):
        np.testing.assert_allclose(one, other, rtol=0, atol=1e-11 * max(1.0, np.abs(one).max()))


@pytest.mark.parametrize("kind", VARIANTS)
def test_the_chosen_neighbour_may_be_any(kind):
    graph = TREES["random"]
    for pick in (0, -1):
        tree = Tree(graph, [sorted(graph[i])[pick] for i in range(len(graph))])
        mechanism = make(kind, tree, thesis(tree.size, 3))
        nash = solution(mechanism)[2]
        reply = mechanism.best_response(nash)
        assert max(np.abs(a - b).max() for a, b in zip(reply, nash, strict=True)) <= 1e-13 * game.largest(
            nash
        )


def test_equal_weights_give_back_the_plain_mechanism():
    """Test that the contract with weights reduces to the "plain" one if all weights are equal.

    For N agents, the demands and the price scale delta both differ by the factor (N-1)/N.
    """
    tree = Tree(TREES["random"])
    n, v = tree.size, thesis(tree.size, 3)
    weighted = Weighted(tree, v, 40.0, C[1], np.full(n, 1 / n))
    plain = Summary(tree, v, 40.0 * (n - 1) / n, C[1])
    one, other = weighted.zero(), plain.zero()
    for _ in range(20):
        one, other = weighted.best_response(one), plain.best_response(other)
        for a, b in zip(one, other, strict=True):
            np.testing.assert_allclose((n - 1) / n * a, b, rtol=0, atol=1e-12 * (1 + np.abs(b).max()))
        np.testing.assert_allclose(weighted.allocation(one), plain.allocation(other), atol=1e-10, rtol=1e-10)


# Contraction --------------------------------------------------------------------------------------------


def norm_weights(mechanism: Summary, kappa: float) -> tuple[Array, Array, Array]:
    """Return the weights of the maximum norm in which best responses are a contraction.

    There is one array for each part of the messages: demands, sums of demands over subtrees, and copies of
    neighbours' demands.
    """
    n = mechanism.size
    w = mechanism.w if isinstance(mechanism, Weighted) else np.ones(n)
    tree = mechanism.tree
    behind = [
        sum(w[r] * kappa ** tree.d[i, r] for r in rest)
        for (i, _), rest in zip(tree.edges, tree.behind, strict=True)
    ]
    return w, np.array(behind), kappa * w


def y_row(mechanism: Summary, i: int, k: float, kappa: float) -> float:
    """Return how sensitive agent i's best-response demand is to the other agents' messages.

    The measure is the demand's weighted row sum in the Jacobian. For the agent's utility v, ``k`` is the
    inverse curvature -1/v'' with private goods, and the curvature -v'' with public goods.
    """
    n, delta = mechanism.size, mechanism.delta
    others = [r for r in range(n) if r != i]
    if not isinstance(mechanism, Weighted):
        reach = sum(kappa ** (mechanism.tree.d[i, r] - 1) for r in others)
        return abs(1 / (n - 1) - k / delta) * reach + kappa * k / delta
    w = mechanism.w
    reach = sum(w[r] * kappa ** (mechanism.tree.d[i, r] - 1) for r in others)
    if isinstance(mechanism, AnchoredPrivate):
        return float(abs(w[i] - k / delta) * reach / (w[i] * (1 - w[i] + k / delta)))
    return float((abs(w[i] - k / delta) * reach + kappa * w[i] * k / delta) / (w[i] * (1 - w[i])))


def limit(mechanism: Summary, i: int, k: float) -> float:
    """Return a bound on the contraction factor of agent i's best-response demand.

    The bound is the limit of the Jacobian row sum ``y_row`` as kappa tends to 1. Kappa is the factor by which
    the norm's weights grow per hop.
    """
    n, delta = mechanism.size, mechanism.delta
    if not isinstance(mechanism, Weighted):
        return max(1 - (n - 2) * k / delta, n * k / delta - 1)
    w = mechanism.w[i]
    G = k / (w * delta)
    if isinstance(mechanism, AnchoredPrivate):
        return float(abs(1 - G) * (1 - w) / (1 - w + w * G))
    return float(abs(1 - G) + G * w / (1 - w))


@pytest.mark.parametrize("kind", VARIANTS)
@pytest.mark.parametrize("name", TREES)
def test_weighted_rows_of_the_jacobian_are_the_stated_expressions(kind, name):
    tree = Tree(TREES[name])
    mechanism = make(kind, tree, thesis(tree.size, 3))
    # Move the price parameter delta away from its optimal value. At that value, the "anchored" variants'
    # best-response demands have zero derivatives, which would make this test trivial.
    if isinstance(mechanism, Weighted):
        mechanism = replace(mechanism, delta=1.3 * mechanism.delta)
    k = ranges(mechanism.v, kind)[0]
    kappa = 1.05
    weights = np.concatenate(norm_weights(mechanism, kappa))
    rows = (np.abs(game.jacobian(mechanism)) * weights).sum(axis=1) / weights
    n = mechanism.size
    for i in range(n):
        assert rows[i] == pytest.approx(y_row(mechanism, i, k[i], kappa), rel=1e-10)
        assert y_row(mechanism, i, k[i], 1 + 1e-9) == pytest.approx(limit(mechanism, i, k[i]), abs=1e-6)
    np.testing.assert_allclose(rows[n:], 1 / kappa, rtol=1e-12)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", VARIANTS)
def test_no_step_stretches_the_weighted_norm_beyond_the_certified_factor(kind):
    tree = Tree(TREES["random"])
    v = log_cosh(tree.size, 6, 3.0, kind)
    mechanism = make(kind, tree, v)
    ends = ranges(v, kind)

    def number(kappa: float) -> float:
        rows = [y_row(mechanism, i, end[i], kappa) for i in range(tree.size) for end in ends]
        return max(1 / kappa, *rows)

    kappa = min(1 + np.geomspace(1e-4, 0.5, 60), key=number)
    bound, weights = number(kappa), norm_weights(mechanism, kappa)
    assert bound < 1
    rng, worst = np.random.default_rng(8), 0.0

    def norm(one, other):
        return max((np.abs(a - b)[:, 0] / w).max() for a, b, w in zip(one, other, weights, strict=True))

    for k in range(800):
        one = mechanism.random(rng, 10 ** rng.uniform(-1, 2))
        step = 10 ** rng.uniform(-2, 2)
        signs = [
            rng.choice([-1.0, 1.0], part.shape) * w[:, None] if k % 2 else rng.normal(size=part.shape)
            for part, w in zip(one, weights, strict=True)
        ]
        # Sometimes move all message entries in the same direction, which is the worst case for the
        # contraction bound.
        if k % 4 == 1:
            signs = [np.abs(part) for part in signs]
        other = tuple(part + step * sign for part, sign in zip(one, signs, strict=True))
        before, after = norm(one, other), norm(mechanism.best_response(one), mechanism.best_response(other))
        worst = max(worst, after / before)
    assert worst <= bound * (1 + 1e-9)
    assert worst > 0.5 * bound  # the contraction bound is tight within a factor of 2


@pytest.mark.parametrize(("name", "radius"), [("binary", 2.7), ("path", 2.0), ("star", 3.6)])
def test_plain_with_delta_one_diverges(name, radius):
    graph = {"binary": binary_tree(31), "path": nx.path_graph(31), "star": nx.star_graph(30)}[name]
    mechanism = Summary(Tree(graph), thesis(31, 0), 1.0, C[1])
    assert game.spectral_radius(mechanism) == pytest.approx(radius, abs=0.055)


@pytest.mark.parametrize("name", TREES)
def test_plain_is_certified_exactly_above_n_a_over_two(name):
    tree = Tree(TREES[name])
    a = 1 / thesis(tree.size, 3).curvature[0]
    threshold = tree.size * float(a.max()) / 2
    for factor, below in ((1.001, True), (0.999, False)):
        mechanism = Summary(tree, thesis(tree.size, 3), factor * threshold, C[1])
        assert bool(max(limit(mechanism, i, a[i]) for i in range(tree.size)) < 1) is below
    mechanism = Summary(tree, thesis(tree.size, 3), 1.02 * threshold, C[1])
    assert game.spectral_radius(mechanism) < 1


@pytest.mark.parametrize("seed", range(4))
def test_spectral_radius_of_weighted_play_is_that_of_the_echo(seed):
    tree, v = Tree(random_tree(20, seed)), thesis(20, seed)
    a = 1 / v.curvature[0]
    w = a / a.sum()
    assert w.max() < 0.5
    mechanism = Weighted(tree, v, float(a.sum()), C[1], w)
    assert game.spectral_radius(mechanism) == pytest.approx(math.sqrt(w.max() / (1 - w.max())), rel=1e-9)


def test_water_filling_caps_and_shares_the_rest_in_proportion():
    w = water_filling(np.array([10.0, 1.0, 2.0, 1.0]), 0.45)
    np.testing.assert_allclose(w, [0.45, 0.1375, 0.275, 0.1375], rtol=1e-15)
    w = water_filling(np.array([60.0, 38.0, 1.0, 1.0]), 0.45)
    np.testing.assert_allclose(w, [0.45, 0.45, 0.05, 0.05], rtol=1e-14)


@pytest.mark.parametrize("seed", range(20))
def test_anchored_bound_is_the_own_condition_number(seed):
    """Test that the "anchored" variant converges fast if each agent's utility has a nearly constant
    curvature. The contraction bound L shrinks as the lowest and highest curvature get closer.

    For w = mid/delta, L <= max (k_hi - k_lo)/(k_hi + k_lo). Also, L < 1 if and only if G < 2(1-w)/(1-2w) or w
    >= 1/2.
    """
    rng = np.random.default_rng(seed)
    tree = Tree(random_tree(8, seed))
    v = log_cosh(8, seed, 10.0, "anchored private", (0.9,) if seed % 2 else ())
    mechanism = make("anchored private", tree, v)
    low, high = ranges(v, "anchored private")
    L = max(limit(mechanism, i, end[i]) for i in range(8) for end in (low, high))
    assert ((high - low) / (high + low)).max() * (1 + 1e-12) >= L
    w, G = rng.uniform(0.01, 0.99), 10 ** rng.uniform(-2, 2)
    below = abs(1 - G) * (1 - w) / (1 - w + w * G) < 1
    assert below == (w >= 0.5 or 2 * (1 - w) / (1 - 2 * w) > G)


def test_knowing_eta_only_anchored_contracts():
    tree, v = Tree(TREES["random"]), thesis(9, 3)
    n = tree.size
    delta, w = n * (ETA + 1 / ETA) / 2, np.full(n, 1 / n)
    for mechanism in (
        AnchoredPrivate(tree, v, delta, C[1], w),
        AnchoredPublic(tree, v, delta, 0 * C[1], w),
    ):
        assert max(limit(mechanism, 0, end) for end in (1 / ETA, ETA)) < 1
        assert game.spectral_radius(mechanism) < 1


# Rounds of play -----------------------------------------------------------------------------------------


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("n", "r1", "r2", "r4"), [(31, 1765, 620, 103), (127, 4350, 1560, 109)])
def test_plain_takes_the_tabled_rounds(n, r1, r2, r4):
    tree, v = Tree(binary_tree(n)), thesis(n, 0)
    a = 1 / v.curvature[0]
    deltas = (1.02 * n * ETA / 2, 1.02 * n * a.max() / 2, 1.5 * a.sum())
    taken = [relative_rounds(Summary(tree, v, float(delta), C[1]), 6000) for delta in deltas]
    # The first two expected round counts were rounded up to multiples of five, so round the measured ones
    # too.
    assert [5 * math.ceil(taken[0] / 5), 5 * math.ceil(taken[1] / 5), taken[2]] == [r1, r2, r4]


ANCHORED_TREES = {
    "tree 31": binary_tree(31),
    "random 60": random_tree(60, 0),
    "ternary 121": nx.balanced_tree(3, 4),
    "path 100": nx.path_graph(100),
    "star 30": nx.star_graph(29),
    "pair": nx.path_graph(2),
    "er 200": breadth_first_tree(erdos_renyi(200, 0.03, 0)),
    "tree 1023": binary_tree(1023),
}


@pytest.mark.extended(only=["anchored private-tree 1023-0.95", "anchored public-tree 1023-0.95"])
@pytest.mark.parametrize(
    ("name", "share"),
    [
        (name, share)
        for name in ANCHORED_TREES
        for share in (0.0, 0.6, 0.95)
        if name != "tree 1023" or share == 0.95
    ],
)
@pytest.mark.parametrize("kind", VARIANTS[1:])
def test_anchored_is_exact_after_diameter_plus_one_rounds(name, kind, share):
    tree, rng = Tree(ANCHORED_TREES[name]), np.random.default_rng(2)
    k = uneven(rng.uniform(0.2, 5.0, tree.size), (share,) if share else ())
    theta = -k / 2 if kind == "anchored public" else -1 / (2 * k)
    mechanism = make(kind, tree, diagonal(theta[:, None], rng.uniform(10, 20, (tree.size, 1))))
    x, _, nash = solution(mechanism)
    m, D = mechanism.zero(), tree.diameter
    size, off = game.distance(nash, m), []
    for _ in range(D + 1):
        m = mechanism.best_response(m)
        off.append(
            (np.abs(m[0] - nash[0]).max(), np.abs(mechanism.allocation(m) - x).max(), game.distance(m, nash))
        )
    y, allocation, whole = np.array(off).T
    # Allow for rounding in sums over all agents, whose terms can be as large as the largest message entry.
    rounding = 1e-13 * game.largest(nash)
    assert y[0] <= 10 * rounding
    assert allocation[D - 1] <= 10 * rounding
    assert whole[D] <= 1e-12 * size
    if D > 1:
        # After only D rounds, where D is the tree's diameter, the messages are not yet at the equilibrium.
        assert whole[D - 1] > 1e-9 * size
        assert allocation[D - 2] > 1e-9 * np.abs(x).max()


@pytest.mark.parametrize("kind", VARIANTS[1:])
def test_anchored_with_wrong_curvatures_takes_as_many_rounds_as_tabled(kind):
    """Test that convergence takes the expected number of rounds when agents misjudge their utilities'
    curvatures by factors of 0.7 to 1.4.
    """
    for graph, low, high in (
        (nx.balanced_tree(3, 4), 23, 41),
        (nx.path_graph(40), 79, 141),
        (nx.star_graph(29), 6, 11),
    ):
        tree = Tree(graph)
        v = thesis(tree.size, 0)
        k = ranges(v, kind)[0]
        estimate = k * np.random.default_rng([0, 1]).uniform(0.7, 1.4, tree.size)
        c = 0 * C[1] if kind == "anchored public" else C[1]
        variant = AnchoredPublic if kind == "anchored public" else AnchoredPrivate
        mechanism = variant(tree, v, float(estimate.sum()), c, estimate / estimate.sum())
        # Allow 10 %, because the expected ranges of round counts were measured on other random samples.
        assert 0.9 * low <= relative_rounds(mechanism) <= 1.1 * high


@pytest.mark.parametrize("kind", VARIANTS[1:])
@pytest.mark.parametrize("seed", range(3))
def test_anchored_play_of_utilities_that_are_not_quadratic(kind, seed):
    tree = Tree(random_tree(60, seed))
    mechanism = make(kind, tree, log_cosh(60, seed, 4.0, kind, (0.88,)))
    low, high = ranges(mechanism.v, kind)
    L = max(limit(mechanism, i, end[i]) for i in range(60) for end in (low, high))
    assert pytest.approx(0.59, abs=0.02) == L
    assert relative_rounds(mechanism) <= 110


@pytest.mark.extended("takes over a quarter of a second")
def test_plain_play_of_utilities_that_are_not_quadratic():
    """Test that repeated best responses with log-cosh utilities come within 1e-6 of the optimum in 130
    rounds.

    The reference count is 96 rounds.
    """
    tree = Tree(binary_tree(255))
    mechanism = make("plain", tree, log_cosh(255, 0, 6.0, "plain"))
    x, m = solution(mechanism)[0], mechanism.zero()
    for _ in range(130):
        m = mechanism.best_response(m)
    assert np.linalg.norm(mechanism.allocation(m) - x) <= 1e-6 * np.linalg.norm(x)


@pytest.mark.parametrize("kind", VARIANTS[1:])
@pytest.mark.parametrize("seed", range(2))
def test_anchored_play_of_two_goods_that_do_not_separate(kind, seed):
    """Test that the anchored variants converge for two non-separable goods with condition number 4.

    The reference counts are 50-82 rounds on trees with diameters of 12-18.
    """
    tree = Tree(random_tree(30, seed))
    mechanism = make(kind, tree, rotated(30, 2, 0.5, 2.0, seed))
    x, m = solution(mechanism)[0], mechanism.zero()
    off = []
    for _ in range(90):
        m = mechanism.best_response(m)
        off.append(np.linalg.norm(mechanism.allocation(m) - x) / np.linalg.norm(x))
    assert off[-1] <= 1e-6
    assert min(off[: tree.diameter]) > 1e-6


def test_two_agents_suffice_for_the_anchored_variant_only():
    tree, v = Tree(nx.path_graph(2)), thesis(2, 1)
    a = 1 / v.curvature[0]
    assert max(limit(Summary(tree, v, 2 * float(a.max()), C[1]), i, a[i]) for i in range(2)) >= 1
    assert relative_rounds(AnchoredPrivate(tree, v, float(a.sum()), C[1], a / a.sum())) == 2


def test_quadratic_utilities_are_not_assumed_anywhere_in_the_solver():
    """Test that ``private_optimum`` and ``public_optimum`` satisfy the first-order conditions for log-cosh
    utilities.
    """
    for kind in ("anchored private", "anchored public"):
        v = log_cosh(12, 2, 4.0, kind, goods=2)
        x, price = private_optimum(v, C[2])
        np.testing.assert_allclose(x.sum(axis=0), C[2], atol=1e-13 * np.abs(x).sum())
        np.testing.assert_allclose(
            v.gradient(x), np.tile(price, (12, 1)), atol=1e-12 * (1 + np.abs(price).max())
        )
        x, mu = public_optimum(v)
        np.testing.assert_allclose(mu.sum(axis=0), 0, atol=1e-12 * np.abs(mu).sum())
    assert isinstance(thesis(3, 0), Quadratics)
