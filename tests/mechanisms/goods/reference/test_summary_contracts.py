"""Tests of the summary mechanism's allocation and tax rules against independently written formulas. They use
the parameters that the agents derive themselves.
"""

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.goods.reference import contracts, game
from tests.mechanisms.goods.reference.literal_summary import AnchoredPrivate, Summary, Weighted
from tests.mechanisms.goods.reference.model import Quadratics, Tree, binary_tree, random_tree, rotated, thesis
from tests.mechanisms.goods.reference.test_summary import (
    VARIANTS,
    C,
    limit,
    log_cosh,
    make,
    norm_weights,
    ranges,
    solution,
)
from vicinal.mechanisms.summary._protocol.contracts import (
    AnchoredContract,
    AnchoredPublicContract,
    EchoContract,
)
from vicinal.mechanisms.summary._protocol.tree_position import exchange_layouts
from vicinal.mechanisms.summary._protocol.variants import LARGEST_CURVATURES
from vicinal.mechanisms.summary._protocol.weights import (
    build_curvature_bounds,
    compute_parameters,
)
from vicinal.mechanisms.testing import Common, Contraction, Shares, check_mechanism
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol import lockstep

GRAPHS = {
    "random": random_tree(9, 1),
    "path": nx.path_graph(6),
    "star": nx.star_graph(6),
    "binary": binary_tree(15),
    "grid": nx.convert_node_labels_to_integers(nx.grid_2d_graph(3, 4), ordering="sorted"),
    "dense": nx.gnp_random_graph(10, 0.5, seed=1),
}


def rules(kind):
    return {"variant": kind.split()[0]}


def curvature_range(v, kind, i):
    """Return bounds on agent i's curvature (the eigenvalues of -Hess v) for public goods, or on its inverse
    curvature for private goods.
    """
    low, high = contracts.SingleAgentUtility(v, i).curvature
    return (low, high) if kind == "anchored public" else (1 / high, 1 / low)


def hears_of(graph):
    return {contracts.name(i): [contracts.name(j) for j in sorted(graph[i])] for i in sorted(graph)}


def run_setup_phase(graph, v, kind):
    """Run the mechanism's setup phase, in which the agents build a spanning tree.

    Return, for each agent, its view of the tree, its position in it, and the curvature bounds that it
    contributed.
    """

    def life(i):
        me = contracts.name(i)
        own = build_curvature_bounds(
            *curvature_range(v, kind, i), contracts.SingleAgentUtility(v, i).separable
        )
        tree = yield from convergecast(me, own.sums, own.maxima, own.middles, LARGEST_CURVATURES)
        place = yield from exchange_layouts(me, tree)
        return tree, place, own

    return lockstep.run({contracts.name(i): life(i) for i in sorted(graph)}, hears_of(graph)).results


def pair(graph, v, kind):
    """Build the reference implementation and vicinal's implementation of the summary mechanism on the same
    spanning tree.

    Return the reference, vicinal's allocation and tax rule (contract) for each agent, and each agent's
    parameters.
    """
    found = run_setup_phase(graph, v, kind)
    names = sorted(found)
    n, public = len(names), kind == "anchored public"
    spanning = nx.Graph()
    spanning.add_nodes_from(range(n))
    for i, me in enumerate(names):
        spanning.add_edges_from((i, names.index(child)) for child in found[me][0].children)
    tree = Tree(spanning, [names.index(found[me][1].echo) for me in names])
    literal = make(kind, tree, v)
    cls = {
        "plain": EchoContract,
        "anchored private": AnchoredContract,
        "anchored public": AnchoredPublicContract,
    }
    agreed = {me: compute_parameters(found[me][0], found[me][2], rules(kind), public) for me in names}
    share = literal.c / n
    mine = {
        me: cls[kind](found[me][1], contracts.SingleAgentUtility(v, i), agreed[me], share)
        for i, me in enumerate(names)
    }
    return literal, mine, agreed


UTILITIES = {
    "quadratic": lambda n, kind: thesis(n, 3),
    "bent": lambda n, kind: log_cosh(n, 3, 3.0, kind),
}


@pytest.fixture(params=[(k, g, u) for k in VARIANTS for g in GRAPHS for u in UTILITIES], ids="-".join)
def instance(request):
    kind, graph, utilities = request.param
    network = GRAPHS[graph]
    return (kind, hears_of(network), *pair(network, UTILITIES[utilities](len(network), kind), kind))


@pytest.mark.extended(but=["plain-random-quadratic"])
def test_contracts_match_the_reference_implementation(instance):
    _, in_neighbours, literal, mine, _ = instance
    for seed in range(2):
        contracts.compare(literal, mine, in_neighbours, literal.random(np.random.default_rng(seed), 20.0))


def test_weights_price_scale_and_bound_are_those_of_the_literal_choice(instance):
    kind, _, literal, _, agreed = instance
    w = literal.w if isinstance(literal, Weighted) else np.full(literal.size, 1 / literal.size)
    low, high = ranges(literal.v, kind)
    L = max(limit(literal, i, end[i]) for i in range(literal.size) for end in (low, high))
    for i, (_, mine) in enumerate(sorted(agreed.items())):
        np.testing.assert_allclose(mine.weight, w[i], rtol=1e-13)
        np.testing.assert_allclose(mine.rest, 1 - w[i], rtol=1e-13)
        np.testing.assert_allclose(mine.delta, literal.delta, rtol=1e-13)
        # Agents bound the contraction factor using only network-wide aggregates. Their bound may therefore
        # exceed the exact value L, but must never be below it.
        assert mine.limit >= L - 1e-14
        assert mine.limit < 1 or L >= 1


def residual_of(mine, in_neighbours, said):
    result = 0.0
    for me, contract in mine.items():
        view = contract.view({j: said[j] for j in in_neighbours[me]})
        result = max(result, contract.residual(contract.best_response(view), said[me], view))
    return result


def unit(literal):
    """Return the factor that converts a message norm from the reference implementation's scale to vicinal's.

    For the plain variant the reference has weights 1, while vicinal has 1/N and rescales y by N/(N-1).
    """
    n = literal.size
    return 1.0 if isinstance(literal, Weighted) else n**2 / (n - 1)


def test_all_residuals_together_are_the_weighted_norm_of_response_minus_message(instance):
    """Test that the agents' convergence measures (residuals) together cover every entry of every message.

    Combined, they must equal the weighted norm of the difference between all best responses and all messages.
    """
    _, in_neighbours, literal, mine, _ = instance
    weights = norm_weights(literal, 1.0)
    for seed in range(3):
        m = literal.random(np.random.default_rng(seed), 10.0)
        off = [
            (np.abs(a - b)[:, 0] / w).max()
            for a, b, w in zip(literal.best_response(m), m, weights, strict=True)
        ]
        got = residual_of(mine, in_neighbours, contracts.messages(literal, m))
        assert got == pytest.approx(unit(literal) * max(off), rel=1e-11)


@pytest.mark.extended(but=["plain-random-quadratic"])
def test_residual_bounds_the_allocation_error(instance):
    """Test that the allocation is nearly optimal whenever the messages are close to their best responses.

    The allocation error must be at most ``amplification`` times that distance (the residual). The test uses
    30 random message profiles and, for quadratic utilities, the profile with the largest error per residual.
    """
    _, in_neighbours, literal, mine, agreed = instance
    x, _, nash = solution(literal)
    factor = next(iter(agreed.values())).amplification
    rng = np.random.default_rng(5)
    for k in range(30):
        step, shape = 10 ** rng.uniform(-4, 1), rng.choice([-1.0, 1.0], 3)
        m = tuple(
            part + step * (shape[j] if k % 3 == 0 else rng.normal(size=part.shape))
            for j, part in enumerate(nash)
        )
        off = np.abs(literal.allocation(m) - x).max()
        assert off <= factor * residual_of(mine, in_neighbours, contracts.messages(literal, m)) * (1 + 1e-9)
    if isinstance(literal.v, Quadratics):
        # Compute the worst ratio of allocation error to residual (best response minus message). Let X and J
        # be the Jacobians of the allocation and the best response. A message error e gives the allocation
        # error X e and the residual (J - I) e. The worst ratio is thus the largest weighted row sum of X (J -
        # I)^-1.
        size = game.flat(literal.zero()).size
        rest = literal.allocation(literal.zero())
        X = np.array([(literal.allocation(game.unflat(literal, e)) - rest)[:, 0] for e in np.eye(size)]).T
        weights = np.concatenate(norm_weights(literal, 1.0)) / unit(literal)
        worst = (np.abs(X @ np.linalg.inv(game.jacobian(literal) - np.eye(size))) * weights).sum(axis=1).max()
        assert worst <= factor * (1 + 1e-9)
        assert worst > factor / 5  # the bound on the allocation error is tight within a factor of 5


@pytest.mark.parametrize("kind", VARIANTS[1:])
def test_two_goods_that_do_not_separate(kind):
    for graph in (GRAPHS["random"], GRAPHS["dense"]):
        v = rotated(len(graph), 2, 0.5, 2.0, 1)
        literal, mine, _ = pair(graph, v, kind)
        contracts.compare(literal, mine, hears_of(graph), literal.random(np.random.default_rng(1), 20.0))


def test_the_comparison_tells_variants_apart():
    graph = GRAPHS["random"]
    v = thesis(len(graph), 3)
    literal, _, _ = pair(graph, v, "anchored private")
    _, other, _ = pair(graph, v, "plain")
    with pytest.raises(AssertionError, match=r"best response|x_|p_|t_"):
        contracts.compare(literal, other, hears_of(graph), literal.random(np.random.default_rng(0), 20.0))
    assert isinstance(literal, AnchoredPrivate)
    assert not isinstance(Summary(literal.tree, v, 1.0, C[1]), Weighted)


def conformance_arguments(graph, v, kind):
    """Return the arguments for testing the summary mechanism with ``check_mechanism``.

    They include the contraction bound that the agents compute, and the norm in which it holds.
    """
    literal, _, agreed = pair(graph, v, kind)
    L = next(iter(agreed.values())).limit
    claim = None
    if 0 < L < 1:
        D = literal.tree.diameter
        kappa = L ** (-1 / D)
        y, n, q = norm_weights(literal, kappa)
        profile = tuple(part[:, None] for part in (y, n, q))
        weights = {i: rows[:, 0] for i, rows in contracts.messages(literal, profile).items()}
        claim = Contraction(L ** (1 / D), weights)
    goods = v.s.shape[1]
    return {
        "build": lambda in_neighbours, utilities: pair(graph, v, kind)[1],
        "in_neighbours": {i: tuple(near) for i, near in hears_of(graph).items()},
        "utilities": {contracts.name(i): contracts.SingleAgentUtility(v, i) for i in range(len(graph))},
        "problem": Common(goods) if kind == "anchored public" else Shares(literal.c.tolist()),
        "contraction": claim,
    }


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("name", "utilities"), [("random", "quadratic"), ("grid", "bent")])
@pytest.mark.parametrize("kind", VARIANTS)
def test_every_variant_passes_all_checks(kind, name, utilities):
    graph = GRAPHS[name]
    check_mechanism(
        **conformance_arguments(graph, UTILITIES[utilities](len(graph), kind), kind)
    ).raise_if_broken()


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", VARIANTS[1:])
def test_two_non_separable_goods_pass_all_checks(kind):
    graph = GRAPHS["path"]
    arguments = conformance_arguments(graph, rotated(len(graph), 2, 0.5, 2.0, 1), kind)
    check_mechanism(**arguments | {"contraction": None}).raise_if_broken()
