"""Test each way of finding a cut that shows a graph not to be r-robust."""

import networkx as nx
import pytest

from tests.node.instances import in_neighbours, named
from vicinal.node.consensus._analysis import closed_sets, robustness


def join_by_matchings(community, matchings):
    """Return two copies of a graph, in which each agent has this many neighbours in the other copy."""
    size = len(community)
    graph = nx.disjoint_union(community, community)
    graph.add_edges_from(
        (k, size + (7 * k + shift) % size) for k in range(size) for shift in range(matchings)
    )
    return graph


def guess_cut(graph, r):
    masks = closed_sets.guess_disjoint_closed_sets([sum(1 << j for j in graph[k]) for k in sorted(graph)], r)
    return masks and sorted(list(closed_sets.bitmask_indices(mask)) for mask in masks)


@pytest.mark.parametrize("size", [5, 10])
def test_two_cliques_with_a_matching_are_one_neighbour_short_of_robustness(size):
    graph = in_neighbours(named(join_by_matchings(nx.complete_graph(size), 1)))
    agents = tuple(graph)
    assert robustness.find_non_robust_cut(graph, 2) == ((agents[:size], agents[size:]), True)
    assert robustness.find_non_robust_cut(graph, 1) == (None, True)


def test_the_two_sets_of_a_cut_need_not_cover_the_graph():
    graph = {"a": "bc", "b": "", "c": ""}
    assert robustness.find_non_robust_cut(graph, 1) == ((("b",), ("c",)), True)


def test_eigenvectors_separate_communities_where_the_exhaustive_search_gives_up(monkeypatch):
    monkeypatch.setattr(closed_sets, "EIGENVECTOR_COUNT", 1)
    monkeypatch.setattr(robustness, "find_disjoint_closed_sets", lambda *arguments: (None, False))
    communities = join_by_matchings(nx.random_regular_graph(10, 20, seed=1), 3)
    graph = in_neighbours(named(nx.relabel_nodes(communities, lambda k: (k % 20, k))))  # the ids alternate
    agents = tuple(graph)
    assert robustness.find_non_robust_cut(graph, 4) == ((agents[::2], agents[1::2]), True)


@pytest.mark.parametrize("limit", ["EIGENVECTOR_COUNT", "MAX_SPECTRAL_AGENTS"])
def test_balls_around_the_agents_find_a_cut_without_eigenvectors(monkeypatch, limit):
    monkeypatch.setattr(closed_sets, limit, 0)
    assert guess_cut(nx.barbell_graph(5, 0), 2) == [[0, 1, 2, 3, 4], [5, 6, 7, 8, 9]]
    assert guess_cut(nx.disjoint_union(*[nx.cycle_graph(6)] * 2), 1) == [[*range(6)], [*range(6, 12)]]
    assert guess_cut(nx.lollipop_graph(4, 1), 2) == [[0, 1, 2, 3], [4]]
    assert guess_cut(nx.complete_graph(7), 2) is None


def test_the_last_agent_counts_as_a_neighbour_like_any_other():
    for size in (9, 10, 11):
        star = {f"leaf{k}": ["z"] for k in range(size - 1)} | {"z": []}
        assert robustness.find_non_robust_cut(star, 1) == (None, True)


def test_high_degrees_prove_robustness_without_a_search(monkeypatch):
    monkeypatch.setattr(robustness, "find_disjoint_closed_sets", lambda *arguments: (None, False))
    graph = in_neighbours(named(join_by_matchings(nx.complete_graph(11), 2)))
    assert robustness.find_non_robust_cut(graph, 2) == (None, True)
