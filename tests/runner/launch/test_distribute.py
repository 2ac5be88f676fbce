"""Test how agents are divided among the host processes that run them."""

from __future__ import annotations

import networkx as nx
import pytest

from vicinal.runner._launch.host_processes import assign_agents_to_hosts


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
