"""Compare the vectorised building blocks of consensus with the protocols of single agents."""

import math

import networkx as nx
import numpy as np
import pytest

from tests.node.consensus.bitmasks import decode_agent_bitmask
from tests.node.consensus.small_graph import GRAPH, configure
from tests.node.instances import in_neighbours, random_graph
from tests.node.stepping import feed, join_blocks, trace, trace_block
from vicinal.interface.registry import block_of
from vicinal.node.consensus._runs.synchronous_run import run_consensus
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree
from vicinal.node.consensus._vectorised import size_discovery
from vicinal.node.consensus._vectorised.averaging import VectorisedRatioConsensus
from vicinal.node.consensus._vectorised.stopping_rules import (
    VectorisedCounters,
    VectorisedTreeCounters,
    VectorisedWindows,
)
from vicinal.node.consensus._vectorised.tree_aggregation import LocalAggregationTree
from vicinal.node.consensus._vectorised.tree_election import elect_spanning_tree
from vicinal.node.consensus.counters import counters, tree_counters
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.consensus.windows import windows
from vicinal.node.protocol import Heard, Say, lockstep
from vicinal.node.protocol.errors import ProtocolMisaligned
from vicinal.node.protocol.segments import IncomingEdges


def format_bits(say):
    body = say.body
    if say.kind == "survey":
        ids, largest = body
        if type(largest) is tuple:
            bits, largest = largest
            ids = decode_agent_bitmask(ids, bits)
        body = sorted(ids), largest
    return repr((say.kind, body, say.to, say.record))


def format_rounds(rounds):
    return [{i: format_bits(say) for i, say in says.items()} for says in rounds]


@pytest.mark.parametrize(
    ("primitive", "rho", "stopping"),
    [
        ("ratio", None, {"rule": "windows"}),
        ("ratio", None, {"rule": "counters", "relative": True, "detect_stall": True}),
        ("flow", None, {"rule": "windows", "relative": True, "detect_stall": True}),
        ("flow", None, {"rule": "counters"}),
        ("flow", None, {"max_rounds": 1}),
        ("metropolis", 0.8, {"rule": "windows"}),
        ("metropolis", None, {"rule": "counters"}),
    ],
)
def test_two_vectorised_groups_send_record_and_return_what_single_agents_do(primitive, rho, stopping):
    private = {"c": {"value": [-0.0]}}
    configs = configure(primitive, {"tolerance": 0.5, **stopping}, private, mechanism="consensus", rho=rho)
    expected, expected_rounds = trace(GRAPH, lambda i: run_consensus(configs[i]))
    blocks = [block_of({i: configs[i] for i in group}) for group in ("ad", "bc")]
    results, rounds = trace_block(join_blocks(GRAPH, blocks))
    assert type(rounds[0]["a"].body[1]) is tuple, "only vectorised agents send bitmasks"
    assert format_rounds(rounds) == format_rounds(expected_rounds)
    assert results == expected


def test_ratio_consensus_agrees_when_running_sums_stand_still_or_fall():
    running_sums = [
        ((1.0, 0.5), (2.0, 0.5)),
        ((-9.0, 1.0), (2.0, 0.5)),  # one stands still
        ((-9.0, 1.0), (2.0, 0.5)),  # both stand still
        ((-8.0, 1.0), (2.0, 0.5)),  # a share without weight
        ((-8.0, 1.5), (2.0, 0.5)),  # a share without value
        ((-8.0, -5.0), (3.0, 1.0)),  # the agent's weight becomes negative
        ((-7.0, -4.9), (4.0, 1.1)),  # and stays so
        ((-6.0, 0.0), (5.0, 2.0)),
        ((-5.0, -0.1), (6.0, 3.0)),  # one falls, but the weight stays positive
    ]
    single = ratio(6.0, "ac")
    next(single)
    vectorised = VectorisedRatioConsensus(IncomingEdges({"b": "ac"}), np.array([6.0]))
    assert not vectorised.accepts(None, "a")
    for from_a, from_c in running_sums:
        say = single.send(Heard({"a": from_a, "c": from_c}))
        vectorised.prepare_messages()
        with np.errstate(all="ignore"):
            vectorised.process_round([from_a, from_c], {})
        assert vectorised.estimate[0] == say.record["estimate"]
        assert vectorised.residual[0] == say.record.get("residual", math.inf)
        assert vectorised.reported_estimates[0] == say.report


@pytest.mark.parametrize("late", GRAPH)
@pytest.mark.parametrize("rule", ["counters", "tree counters", "windows"])
def test_both_forms_of_a_stopping_rule_wait_for_the_last_agent_and_stop_in_the_same_round(rule, late):
    trees, _ = trace(GRAPH, convergecast)
    edges = IncomingEdges({i: GRAPH[i] for i in "abc"})
    if rule == "counters":
        singles = {i: counters(2) for i in GRAPH}
        group = VectorisedCounters(edges, 2)
    elif rule == "tree counters":
        singles = {i: tree_counters(tree.parent, tree.children, 2) for i, tree in trees.items()}
        group = VectorisedTreeCounters({i: trees[i] for i in "abc"})
    else:
        singles = {i: windows(2, 0.0) for i in GRAPH}
        group = VectorisedWindows(edges, 2, 0.0)
    # Counters hear of convergence from round 5 on. Windows compare the estimates of rounds 1, 3, 5 and 7.
    settled = 1.0 if rule == "windows" else True
    unsettled = [math.inf] * 2 + [2.0] * 2 + [0.5] * 2 if rule == "windows" else [False] * 5
    says = {i: next(protocol) for i, protocol in singles.items()}
    for round_, report in enumerate((unsettled + [settled] * 5)[:10]):
        reports = dict.fromkeys(GRAPH, settled) | {late: report}
        assert [group.message_of(k) for k in range(3)] == [says[i].body for i in "abc"]
        stops = group.process_round(np.array([reports[i] for i in "abc"]), {"d": says["d"].body}, round_)
        says = {
            i: singles[i].send(Heard({j: says[j].body for j in GRAPH[i]}, report=reports[i])) for i in GRAPH
        }
        assert {stops, *(say.report is not None for say in says.values())} == {round_ == 9}


@pytest.mark.parametrize("seed", range(5))
def test_both_elections_find_the_same_tree_and_know_what_lies_beyond_each_edge(seed):
    graph = in_neighbours(random_graph(9, seed, directed=False))
    values = dict(zip(graph, np.random.default_rng(seed).normal(size=9).tolist(), strict=True))
    top = sorted(values.values(), reverse=True)[:3]
    singles, rounds = trace(graph, lambda i: convergecast(i, [values[i]], largest=[values[i]], most=3))
    tree = nx.Graph((i, single.parent) for i, single in singles.items() if single.parent)
    size = nx.eccentricity(tree, "n00"), nx.diameter(tree)
    for i, single in singles.items():
        assert (single.depth, single.diameter, single.first) == (*size, min(tree["n00"]))
        assert list(single.behind) == sorted(tree[i])
        for j, summary in single.behind.items():
            beyond = [values[k] for k in nx.node_connected_component(nx.restricted_view(tree, [i], []), j)]
            assert (summary.total, summary.agents) == ((math.fsum(beyond),), len(beyond))
            assert [x for x in summary.largest[0] if x in top] == [x for x in top if x in beyond]

    election = lockstep.run_block(elect_spanning_tree(IncomingEdges(graph)), lambda round_, messages: None)
    elected = election.results
    assert (elected.depth, elected.diameter, election.rounds) == (*size, len(rounds))
    assert elected.sum_beyond_edges(np.array(list(values.values()))).tolist() == [
        summary.total[0] for single in singles.values() for summary in single.behind.values()
    ]


def test_an_election_fails_if_an_agent_is_isolated():
    with pytest.raises(ProtocolMisaligned):
        list(elect_spanning_tree(IncomingEdges({"a": "c", "b": "", "c": "a"})))


def test_a_local_tree_sends_what_single_agents_send():
    graph = {"a": "bc", "b": "ad", "c": "a", "d": "be", "e": "d"}
    trees, _ = trace(graph, convergecast)
    waves = {i: TreeAggregation([np.array([k]), np.array([1, -k])], [k % 3]) for k, i in enumerate(graph)}
    records = {"b": {"x": 1.0}, "e": {"x": 2.0}}
    _, expected = trace(graph, lambda i: aggregate_over_tree(trees[i], waves[i], records.get(i)))
    sent = []
    block = LocalAggregationTree(trees).aggregate(waves, records)
    sums, maxima = lockstep.run_block(block, lambda round_, messages: sent.append(messages)).results
    assert ([array.tolist() for array in sums], maxima) == ([[10], [5, -10]], [2])
    assert format_rounds(messages.says for messages in sent) == format_rounds(expected)
    assert [messages.private for messages in sent] == [["e"], ["d"], ["b", "c"], [], [], []]


def test_discovery_accepts_the_largest_number_of_agents_and_no_more(monkeypatch):
    def hear_of(*ids):
        discovery = size_discovery.discover_size_and_diameter(IncomingEdges({"a": "b"}))
        return feed(discovery, {"b": Say((ids, (b"\x01", 0)))})[-1].says["a"].body[0]

    monkeypatch.setattr(size_discovery, "MAX_AGENTS", 3)
    assert hear_of("b", "c") == ("a", "b", "c")
    with pytest.raises(ValueError, match="neighbour b"):
        hear_of("b", "c", "d")


def test_vectorised_windows_decide_at_the_end_of_the_second_window():
    rule = VectorisedWindows(IncomingEdges({"a": "b", "b": "a"}), 3, 0.0)
    assert [rule.process_round(np.ones(2), {}, round_) for round_ in range(6)] == [False] * 5 + [True]
