"""Test that ``tree_sum`` on a directed graph gives the right sum, or says that it needs an undirected one."""

import itertools

import networkx as nx
import pytest

import vicinal
from vicinal.errors import RunFailed
from vicinal.node.consensus.spanning_tree import convergecast, tree_sum

PATH = [(0, 1), (1, 0), (1, 2), (2, 1)]


def count(config):
    total = (yield from tree_sum(config.agent, [1.0])).total[0]
    if config.rules["acts"]:
        yield from config.world.act()
    return total


def echo(actions):
    return actions


def run(edges, world=None, mode="lockstep"):
    options = {"rules": {"acts": bool(world)}, "world": world, "plot": False, mode: True}
    return vicinal.run(nx.DiGraph(edges), count, **options).values


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
@pytest.mark.parametrize("world", [None, echo])
@pytest.mark.parametrize("edges", [[(0, 1), (1, 2), (2, 0)], [(2, 1), (1, 0)], [*PATH, (0, 2)]])
def test_a_one_way_edge_that_spoils_the_sum_is_refused(edges, world, mode):
    with pytest.raises(RunFailed, match="an undirected graph"):
        run(edges, world, mode)


def test_a_one_way_edge_outside_the_tree_does_no_harm():
    assert run([*PATH, (2, 0)]) == {0: 3, 1: 3, 2: 3}


def test_a_monitor_that_adds_nothing_may_only_listen():
    def add(config):
        return (yield from tree_sum(config.agent, [config.private])).total[0]

    inputs = {0: 1.0, 1: 2.0, 2: 4.0, 9: 0.0}
    result = vicinal.run(nx.DiGraph([*PATH, (0, 9)]), add, private=inputs, lockstep=True, plot=False)
    assert result.values == dict.fromkeys(inputs, 7.0)


def test_a_monitor_may_only_listen_unless_it_has_one_of_the_largest_values():
    def rank(config):
        return (yield from convergecast(config.agent, largest=[config.private], most=2)).largest

    def run_with(own):
        inputs = {0: 1.0, 1: 2.0, 2: 4.0, 9: own}
        return vicinal.run(nx.DiGraph([*PATH, (0, 9)]), rank, private=inputs, lockstep=True, plot=False)

    assert run_with(0.0).values[9] == ((4.0, 2.0),)
    with pytest.raises(RunFailed, match="an undirected graph"):
        run_with(3.0)


@pytest.mark.extended("tries every graph")
def test_no_connected_graph_of_three_gives_a_wrong_sum_or_other_advice():
    pairs = list(itertools.permutations(range(3), 2))
    for is_present in itertools.product([False, True], repeat=len(pairs)):
        edges = list(itertools.compress(pairs, is_present))
        if len(nx.Graph(edges).edges) >= 2:
            try:
                outcome = str(list(run(edges).values()))
            except RunFailed as error:
                outcome = str(error)
            assert outcome == "[3.0, 3.0, 3.0]" or "an undirected graph" in outcome, edges
