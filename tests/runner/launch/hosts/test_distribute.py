"""Test how agents are divided among the host processes that run them."""

import random

import networkx as nx
import pytest

from vicinal.runner._launch.hosts.placement import _list_depth_first, assign_agents_to_hosts


def crossing(graph, shares):
    host = {agent: k for k, share in enumerate(shares) for agent in share}
    return sum(host[i] != host[j] for i, j in graph.edges)


@pytest.mark.parametrize(
    ("graph", "count", "most"), [(nx.balanced_tree(2, 9), 2, 1), (nx.path_graph(10), 5, 4)]
)
def test_few_edges_cross_hosts_of_even_size(graph, count, most):
    names = {k: f"a{k:04}" for k in graph}
    graph = nx.relabel_nodes(graph, names).to_directed()
    agents = sorted(graph)
    shares = assign_agents_to_hosts(agents, count, graph)
    assert sorted(agent for share in shares for agent in share) == agents
    assert max(map(len, shares)) - min(map(len, shares)) <= 1
    assert crossing(graph, shares) <= 2 * most


def test_without_a_graph_or_with_a_host_each_agents_keep_their_order():
    agents = ["a", "b", "c"]
    assert assign_agents_to_hosts(agents, 2) == [["a", "b"], ["c"]]
    assert assign_agents_to_hosts(agents, 3, nx.DiGraph([("a", "c"), ("c", "b")])) == [["a"], ["b"], ["c"]]


@pytest.mark.parametrize("seed", range(5))
def test_the_depth_first_order_is_that_of_networkx(seed):
    graph = nx.relabel_nodes(nx.gnm_random_graph(30, 35, seed=seed), str)
    expected = list(nx.dfs_preorder_nodes(graph, sort_neighbors=sorted))
    assert _list_depth_first({agent: sorted(graph[agent]) for agent in graph}) == expected


def test_breadth_first_order_slices_a_grid_whose_names_say_nothing():
    names = [f"a{k:03}" for k in random.Random(0).sample(range(200), 200)]
    graph = nx.grid_2d_graph(5, 40)
    graph = nx.relabel_nodes(graph, dict(zip(graph, names, strict=True))).to_directed()
    sliced = assign_agents_to_hosts(sorted(graph), 2, graph, breadth_first=True)
    # A diagonal cuts at most two edges in each of the five rows, and each edge has two directions.
    assert crossing(graph, sliced) <= 20 < crossing(graph, assign_agents_to_hosts(sorted(graph), 2, graph))
