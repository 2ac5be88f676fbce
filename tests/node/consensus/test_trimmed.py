"""Test that trimmed averaging stays within the range of the honest agents' inputs, and that graphs that
cannot tolerate the Byzantine agents are refused.
"""

import itertools
import random

import networkx as nx
import numpy as np
import pytest

from tests.node.instances import in_neighbours, named
from vicinal.node.consensus._analysis.closed_sets import (
    bitmask_indices,
    find_disjoint_closed_sets,
    guess_disjoint_closed_sets,
)
from vicinal.node.consensus._analysis.robustness import find_non_robust_cut
from vicinal.node.consensus.trimmed import NotRobust, drop_extreme_values, trimmed, verify_minimum_degree
from vicinal.node.protocol import Heard, lockstep


def run_with_byzantine_agents(graph, x, f, liars, rounds, seed):
    """Run trimmed averaging, and return the honest agents' estimates after each round. The Byzantine agents
    in ``liars`` send each neighbour a random value.
    """
    rng = random.Random(seed)
    honest = {i: trimmed(x[i], f) for i in graph if i not in liars}
    says = {i: next(g) for i, g in honest.items()}
    history = []
    for k in range(rounds):
        said = {
            i: {
                j: rng.choice([1e308, -1e308, 0.5, float(k), x[i], says[i].body])
                if j in liars
                else says[j].body
                for j in sorted(graph.successors(i))
            }
            for i in says
        }
        says = {i: honest[i].send(Heard(said[i])) for i in says}
        history.append([say.body for say in says.values()])
    return history


@pytest.mark.parametrize("seed", range(6))
def test_honest_agents_agree_within_their_range_despite_f_byzantine_agents(seed):
    graph, f = named(nx.circulant_graph(14, [1, 2, 3, 4, 5])), 2
    rng = np.random.default_rng(seed)
    x = dict(zip(sorted(graph), rng.uniform(0, 1, 14).tolist(), strict=True))
    liars = set(rng.choice(sorted(graph), f, replace=False).tolist())
    assert find_non_robust_cut(in_neighbours(graph), 2 * f + 1) == (None, True)
    inside = [v for i, v in x.items() if i not in liars]
    history = run_with_byzantine_agents(graph, x, f, liars, 200, seed)
    assert all(min(inside) <= v <= max(inside) for values in history for v in values)
    assert max(history[-1]) - min(history[-1]) < 1e-9


def test_more_byzantine_agents_than_declared_break_the_range():
    """Test that two Byzantine agents push estimates outside the range of the honest inputs if the protocol
    tolerates only one. This shows that the other tests can fail.
    """
    graph = named(nx.complete_graph(7))
    x = dict.fromkeys(graph, 0.5)
    history = run_with_byzantine_agents(graph, x, 1, {"n00", "n01"}, 20, 0)
    assert max(abs(v - 0.5) for values in history for v in values) > 1e3


def test_trim_drops_at_most_f_on_either_side_of_the_own_value():
    assert drop_extreme_values(3.0, [9.0, 1.0, 4.0, 2.0, 3.0], 1) == [2.0, 3.0, 4.0]
    assert drop_extreme_values(0.0, [9.0, 1.0, 4.0], 2) == [1.0]
    assert drop_extreme_values(10.0, [9.0, 1.0], 5) == []
    assert drop_extreme_values(1.0, [2.0, 0.0], 0) == [0.0, 2.0]
    assert drop_extreme_values(1.0, [1.0, 1.0, 1.0], 1) == [1.0, 1.0, 1.0]


def is_not_robust_by_brute_force(listens, r):
    """Return whether the graph fails to be r-robust, by brute force.

    Call a set of agents closed if each member has fewer than ``r`` in-neighbours outside it. The graph fails
    if it has two disjoint closed sets.
    """
    agents = sorted(listens)
    sets = [set(c) for k in range(1, len(agents)) for c in itertools.combinations(agents, k)]
    closed = [s for s in sets if all(len(set(listens[i]) - s) < r for i in s)]
    return any(not a & b for a, b in itertools.combinations(closed, 2))


@pytest.mark.parametrize("seed", range(40))
def test_the_exact_check_agrees_with_the_definition(seed):
    rng = random.Random(seed)
    graph = nx.gnp_random_graph(
        rng.randint(3, 7), rng.choice([0.4, 0.7, 0.9]), seed=seed, directed=seed % 2 == 1
    )
    listens = {str(i): [str(j) for j in graph[i]] for i in graph}
    for r in (1, 2, 3):
        cut, proven = find_non_robust_cut(listens, r)
        assert proven
        assert (cut is not None) == is_not_robust_by_brute_force(listens, r)
        if cut is not None:
            check_cut(listens, r, cut)


def check_cut(listens, r, cut):
    first, second = map(set, cut)
    assert first
    assert second
    assert not first & second
    for side in (first, second):
        assert all(len(set(listens[i]) - side) < r for i in side)


@pytest.mark.parametrize(
    ("graph", "r"),
    [
        (nx.cycle_graph(40), 3),
        (nx.full_rary_tree(2, 31), 2),
        (nx.barbell_graph(15, 0), 3),
        (nx.grid_2d_graph(6, 6), 3),
    ],
)
def test_cuts_of_large_graphs_are_found_and_are_cuts(graph, r):
    listens = in_neighbours(named(graph))
    cut, proven = find_non_robust_cut(listens, r)
    assert proven
    check_cut(listens, r, cut)


def test_a_large_graph_of_high_degree_is_proven_robust():
    assert find_non_robust_cut(in_neighbours(named(nx.complete_graph(30))), 5) == (None, True)
    assert find_non_robust_cut(in_neighbours(named(nx.circulant_graph(30, [1, 2, 3, 4]))), 3) == (None, True)


def two_communities(n, r, seed):
    """Build a graph with two dense communities, whose agents each have fewer than ``r`` neighbours outside
    their own community.

    A sixth of the agents belong to neither community and have no such limit.
    """
    rng = random.Random(seed)
    ids = rng.sample(range(n), n)
    apart = n - n // 6
    half = rng.randint(apart // 3, apart // 2)
    side = {k: 0 if at < half else 1 if at < apart else 2 for at, k in enumerate(ids)}
    outside = dict.fromkeys(range(n), 0)
    graph = nx.empty_graph(n)
    for i, j in rng.sample(list(itertools.combinations(range(n), 2)), n * (n - 1) // 2):
        if side[i] == side[j]:
            if rng.random() < 0.75:
                graph.add_edge(i, j)
        elif all(side[k] == 2 or outside[k] < r - 1 for k in (i, j)):
            graph.add_edge(i, j)
            outside[i] += 1
            outside[j] += 1
    return graph


@pytest.mark.parametrize("n", [20, 24, 30, 40, 60])
@pytest.mark.parametrize("r", [3, 5])
def test_a_cut_between_two_communities_is_found(n, r):
    listens = in_neighbours(named(two_communities(n, r, seed=n + r)))
    cut, proven = find_non_robust_cut(listens, r)
    assert proven
    check_cut(listens, r, cut)


@pytest.mark.parametrize("seed", range(12))
def test_the_search_for_large_graphs_agrees_with_all_subsets_of_small_ones(seed):
    rng = random.Random(seed)
    n = rng.randint(6, 14)
    graph = nx.gnp_random_graph(n, rng.choice([0.4, 0.6, 0.8]), seed=seed, directed=seed % 3 == 0)
    near = [sum(1 << j for j in graph[k]) for k in range(n)]
    listens = {f"{k:02d}": [f"{j:02d}" for j in graph[k]] for k in graph}
    for r in (1, 2, 3, 4):
        cut, _ = find_non_robust_cut(listens, r)
        found, proven = find_disjoint_closed_sets(near, r)
        assert proven
        assert (found is None) == (cut is None)
        for sides in (found, guess_disjoint_closed_sets(near, r)):
            if sides is not None:
                check_cut(listens, r, [[f"{k:02d}" for k in bitmask_indices(side)] for side in sides])


def test_abandoned_search_proves_nothing():
    graph = nx.random_regular_graph(12, 40, seed=1)
    near = [sum(1 << j for j in graph[k]) for k in graph]
    assert find_disjoint_closed_sets(near, 5, effort=40 * 100) == (None, False)
    assert find_disjoint_closed_sets(near, 3, effort=40 * 100) == (None, True)


def test_too_small_a_degree_is_refused_by_everybody_in_the_same_round():
    graph = nx.complete_graph(8)
    graph.add_edges_from([(8, 0), (8, 1)])
    graph = named(graph)

    def tell(i):
        try:
            yield from verify_minimum_degree(i, in_neighbours(graph)[i], 1, 2)
        except NotRobust as error:
            return str(error)
        return None

    found = lockstep.run({i: tell(i) for i in graph}, in_neighbours(graph))
    assert found.rounds == 2
    assert all("agent n08 has only 2 neighbours: the cut {n08}" in text for text in found.results.values())


def test_enough_neighbours_everywhere_are_accepted():
    graph = named(nx.complete_graph(6))
    lockstep.run(
        {i: verify_minimum_degree(i, in_neighbours(graph)[i], 2, 1) for i in graph}, in_neighbours(graph)
    )
