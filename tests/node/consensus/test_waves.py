"""Test ``aggregate_over_tree``, which sums arrays over all agents along a spanning tree."""

import networkx as nx
import numpy as np
import pytest

from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol import lockstep

GRAPH = nx.relabel_nodes(nx.lollipop_graph(4, 5), str)
NEIGHBOURS = {i: list(GRAPH[i]) for i in GRAPH}
TREES = lockstep.run({i: convergecast(i) for i in GRAPH}, NEIGHBOURS).results
WAVES = {
    i: TreeAggregation([np.full((2, 2), float(i))], [float(i)], lambda sums: [sums[0].sum(0)], [(2,)])
    for i in GRAPH
}


def restarting(agent):
    """Run one agent's part of a sum over the spanning tree, recreating its protocol from a snapshot in every
    round.
    """
    snapshot = None
    while True:
        protocol = aggregate_over_tree(TREES[agent], WAVES[agent], resume=snapshot)
        try:
            snapshot = protocol.send((yield next(protocol))).snapshot
        except StopIteration as stop:
            return stop.value


@pytest.mark.parametrize("protocol", [lambda i: aggregate_over_tree(TREES[i], WAVES[i]), restarting])
def test_all_agents_get_the_reply(protocol):
    run = lockstep.run({i: protocol(i) for i in GRAPH}, NEIGHBOURS)
    assert run.rounds == 12
    assert [(sums[0].tolist(), maxima) for sums, maxima in run.results.values()] == [([72, 72], [8])] * 9


@pytest.mark.parametrize("value", [np.nan, 1e308])
def test_overflow_reaches_all_agents_in_the_same_round(value):
    def protocol(agent):
        with pytest.raises(FloatingPointError):
            yield from aggregate_over_tree(
                TREES[agent], TreeAggregation([np.array([value if agent in "78" else 1.0])])
            )

    assert lockstep.run({i: protocol(i) for i in GRAPH}, NEIGHBOURS).rounds == 12


def test_sums_must_fit_and_come_from_a_child():
    accepts = next(aggregate_over_tree(TREES["7"], WAVES["7"])).accepts_told
    assert accepts(np.zeros(5), "8")
    assert not any([accepts(np.zeros(5), "6"), accepts(np.zeros(4), "8"), accepts((0.0,) * 5, "8")])
