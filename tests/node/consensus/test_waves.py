"""Test ``aggregate_over_tree``, which sums arrays over all agents along a spanning tree."""

import networkx as nx
import numpy as np
import pytest

from tests.node.stepping import feed, trace
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.protocol import Heard, lockstep
from vicinal.node.protocol.errors import AgentError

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
    accepts = next(aggregate_over_tree(TREES["7"], WAVES["7"])).accepts_direct
    assert accepts(np.zeros(5), "8")
    assert not any([accepts(np.zeros(5), "6"), accepts(np.zeros(4), "8"), accepts((0.0,) * 5, "8")])
    assert not accepts(np.zeros(5, np.float32), "8")


def test_the_parent_must_send_the_reply_in_its_round():
    _, rounds = trace(NEIGHBOURS, restarting)
    must_speak = [not says["7"].accepts(None, "6") for says in rounds]
    assert must_speak == [says["6"].body is not None for says in rounds]
    assert all(says["7"].accepts(None, "8") for says in rounds)


def test_a_child_that_sends_no_sums_is_named():
    with pytest.raises(AgentError, match="agent 8"):
        feed(aggregate_over_tree(TREES["7"], WAVES["7"]), Heard({"6": None, "8": None}))


def test_measurements_are_recorded_once_in_a_run_that_skips_idle_rounds():
    def twice(agent):
        for _ in range(2):
            yield from aggregate_over_tree(TREES[agent], WAVES[agent], {"x": 1.0})

    _, rounds = trace(NEIGHBOURS, twice)
    assert [k for k, says in enumerate(rounds) if says["0"].record] == [0, 12]
    assert rounds[0]["0"].steady == 0


def double_the_sum_on_a_path(*terms):
    graph = nx.path_graph("abc"[: len(terms)])
    trees, _ = trace(graph, convergecast)
    waves = {
        i: TreeAggregation([np.array([1.0, x])], finish=lambda sums: [2 * np.nan_to_num(sums[0], posinf=0)])
        for i, x in zip(graph, terms, strict=True)
    }
    replies, _ = trace(graph, lambda i: aggregate_over_tree(trees[i], waves[i]))
    return replies["a"][0][0].tolist()


def test_an_agent_that_is_alone_finishes_its_own_sums():
    assert double_the_sum_on_a_path(3.0) == [2, 6]


@pytest.mark.parametrize("terms", [(np.nan,), (np.nan, 1.0), (1e308, 1e308)])
def test_one_entry_that_is_not_finite_fails_the_sum_before_it_is_finished(terms):
    with pytest.raises(FloatingPointError):
        double_the_sum_on_a_path(*terms)
