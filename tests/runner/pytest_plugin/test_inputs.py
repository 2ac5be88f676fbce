"""Test that vicinal's pytest fixtures accept the same graphs, functions and return values as
``vicinal.run``.
"""

import networkx as nx
import numpy as np
import pytest

from vicinal.node.protocol import Say

RING = nx.cycle_graph(4)


def add_neighbours(config):
    heard = yield Say(config.private, kind="value")
    return sum(heard.messages.values())


def return_plain_values(config):
    yield Say(kind="empty")
    return [1.5, np.arange(2.0), None, ("text", 2)][int(config.agent)]


@pytest.mark.parametrize(
    "convert",
    [nx.Graph, nx.MultiGraph, nx.edges, nx.to_dict_of_lists, nx.to_numpy_array, lambda g: iter(g.edges)],
)
def test_every_form_of_a_graph_gives_results_by_node(virtual_network, convert):
    net = virtual_network(convert(RING), add_neighbours, private={i: 10**i for i in RING})
    net.kill(2, down=0.1)
    assert net.run() == net.lockstep().results == {0: 1010, 1: 101, 2: 1010, 3: 101}


@pytest.mark.parametrize("nodes", [["n1", "n2", "n3", "n4"], [(0, 1), "a b", "a_b", "Köln"]])
def test_nodes_need_not_be_agent_ids(virtual_network, nodes):
    private = {node: 10**k for k, node in enumerate(nodes)}
    results = virtual_network(nx.cycle_graph(nodes), add_neighbours, private=private).run()
    assert [results[node] for node in nodes] == [1010, 101, 1010, 101]


@pytest.mark.parametrize(("convert", "directed"), [(nx.DiGraph, False), (list, True)])
def test_directions_are_kept(virtual_network, convert, directed):
    graph = convert([(0, 1), (1, 2), (2, 0)])
    net = virtual_network(graph, add_neighbours, directed=directed, private={0: 1, 1: 10, 2: 100})
    assert net.run() == {0: 10, 1: 100, 2: 1}


def test_invalid_graphs_and_unknown_agents_are_refused(virtual_network):
    with pytest.raises(ValueError, match="both named '1'"):
        virtual_network([(1, "1")], add_neighbours)
    with pytest.raises(ValueError, match="agent 7 is not in the graph"):
        virtual_network(RING, add_neighbours).kill(7)


def test_array_results_are_compared_with_lockstep(virtual_network):
    net = virtual_network(RING, return_plain_values)
    results = net.run()
    net.assert_equals_lockstep()
    results[1][0] = 1e-300
    with pytest.raises(AssertionError, match="1 returned"):
        net.assert_equals_lockstep()


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_processes_take_a_function_that_returns_plain_values(process_network):
    reports = await process_network(RING, return_plain_values)
    assert [reports[node]["result"] for node in RING] == [1.5, [0.0, 1.0], None, ["text", 2]]


@pytest.mark.extended("repeats the copying of a script's function, through the fixture")
@pytest.mark.processes
async def test_processes_take_a_local_function(process_network):
    factor = 3

    def scale(config):
        heard = yield Say(config.private)
        return factor * sum(heard.messages.values())

    reports = await process_network([(0, 1)], scale, private={0: 1, 1: 2})
    assert [reports[node]["result"] for node in (0, 1)] == [6, 3]
