"""Script the neighbours of agent b, and test when it gives up an edge, restores one or adopts a result."""

from dataclasses import replace

import pytest

from tests.node.consensus.small_graph import configure
from tests.node.stepping import feed, result_after
from vicinal.node.consensus._primitives.result import ConsensusAgentResult
from vicinal.node.consensus._runs.asynchronous_run import run_asynchronous_consensus
from vicinal.node.consensus._runs.edge_bypass import (
    SILENT_TICKS_LIMIT,
    EdgeMonitor,
    run_bypassing_silent_edges,
)
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.shapes import REAL

CONFIG = configure("ratio", {})["b"]
ALL_EDGES = (0, ())
WITHOUT_C = (1, (("b", "c"),))


def envelope(view=ALL_EDGES, body=1.0, *, tick=0, probes=(), result=None):
    return tick, view, probes, result, body


def monitor_with(view):
    return EdgeMonitor(CONFIG, (0, view, (), ()))


def hear(monitor, senders, ticks=1, probes=()):
    for _ in range(ticks):
        monitor.update(dict.fromkeys(senders, envelope(monitor.view, tick=monitor.tick, probes=probes)))


def start_listener(received, accepts_direct=REAL):
    def listen(config, resume):
        while True:
            received.append((yield Say(0.0, accepts=REAL, accepts_direct=accepts_direct)))

    return run_bypassing_silent_edges(listen, CONFIG, None)


@pytest.mark.parametrize("changes", [0, 2])
def test_a_repeated_message_counts_as_silence_after_a_time_that_grows_with_each_view(changes):
    monitor = monitor_with((changes, ()))
    for _ in range(2 + SILENT_TICKS_LIMIT * (1 + changes)):
        assert not monitor.is_silent("c")
        monitor.update({"c": envelope(tick=7)})
    assert monitor.is_silent("c")


def test_an_edge_is_bypassed_once_the_reply_to_a_probe_arrives_by_another_edge_in_use():
    monitor = monitor_with(WITHOUT_C)
    hear(monitor, "d", 2 * SILENT_TICKS_LIMIT + 1)
    assert list(monitor.probes) == [("b", "a", False)]
    reply = (("b", "a", True),)
    for sender, view in [("a", WITHOUT_C), ("c", WITHOUT_C), ("d", ALL_EDGES)]:
        restored = EdgeMonitor(CONFIG, monitor.pack())
        restored.update({sender: envelope(view, probes=reply)})
        assert (restored.view, restored.probes) == (WITHOUT_C, monitor.probes)
    hear(monitor, "d", probes=reply)
    assert monitor.view == (2, (("a", "b"), ("b", "c")))
    assert (monitor.usable_neighbours(), monitor.probes) == (("d",), {})


def test_an_agent_forwards_all_probes_and_replies_to_those_that_seek_it():
    monitor = monitor_with(ALL_EDGES)
    probes = (("c", "b", False), ("d", "c", False))
    hear(monitor, "d", probes=probes)
    assert set(monitor.probes) == {*probes, ("c", "b", True)}


@pytest.mark.parametrize("works_again", [True, False])
def test_a_bypassed_edge_is_restored_if_it_works_and_some_probe_stays_unanswered(works_again):
    view = (1, (("b", "c"), ("x", "y")))
    monitor = monitor_with(view)
    senders = "acd" if works_again else "ad"
    hear(monitor, senders, 2 * SILENT_TICKS_LIMIT + 1, probes=(("d", "c", False),))
    assert monitor.view == view
    hear(monitor, senders, probes=(("c", "d", False),))
    assert monitor.view == ((2, (("x", "y"),)) if works_again else view)


def test_a_body_is_validated_only_if_the_agent_would_use_it():
    accepts = feed(start_listener([]), Heard({"d": envelope(WITHOUT_C)}))[-1].accepts
    assert accepts(envelope(WITHOUT_C), "d")
    assert not accepts(envelope(WITHOUT_C, "text"), "d")
    assert not accepts(envelope(WITHOUT_C, tick=-1), "d")
    assert accepts(envelope(WITHOUT_C, "text"), "c")
    assert accepts(envelope(ALL_EDGES, "text"), "d")
    assert accepts(envelope(WITHOUT_C, None), "d")


@pytest.mark.parametrize(
    ("body", "direct", "accepts_direct", "is_used"),
    [
        (1.0, {}, REAL, True),
        (1.0, {"d": 2.0}, REAL, True),
        (1.0, {"d": "text"}, None, True),
        (1.0, {"d": "text"}, REAL, False),
        ("text", {"d": 2.0}, REAL, False),
    ],
)
def test_a_message_that_arrived_before_its_view_is_used_only_if_valid(body, direct, accepts_direct, is_used):
    received = []
    heard = Heard({"d": envelope(WITHOUT_C, body)}, direct)
    feed(start_listener(received, accepts_direct), heard, heard)
    assert received == [Heard({}), Heard({"d": body}, direct) if is_used else Heard({})]


def finished(view=ALL_EDGES, body=1.0, stopped=30):
    return envelope(view, body, result=((2.5,), 4, 2, False, True, stopped, None))


@pytest.mark.parametrize(
    ("messages", "ticks", "bypassed"),
    [
        pytest.param({"d": finished()}, SILENT_TICKS_LIMIT + 2, (), id="it stopped and is silent"),
        pytest.param({"d": finished(WITHOUT_C, None)}, 1, WITHOUT_C[1], id="it adopted the result itself"),
        pytest.param({"a": envelope(WITHOUT_C), "d": finished()}, 1, (), id="it had an older view"),
    ],
)
def test_an_agent_that_cannot_finish_adopts_the_result_of_a_neighbour(messages, ticks, bypassed):
    result = result_after(start_listener([]), *[Heard(messages)] * ticks, Heard({}))
    assert (result.value, result.stopped, result.rounds) == ((2.5,), 30, ticks)
    assert getattr(result, "bypassed", ()) == bypassed


def test_the_result_of_a_neighbour_that_only_reached_its_round_limit_is_not_adopted():
    heard = Heard({"d": finished(stopped=None)})
    assert feed(start_listener([]), *[heard] * (SILENT_TICKS_LIMIT + 5))[-1].body[3:] == (None, 0.0)


def test_an_agent_that_finishes_announces_its_own_result_with_a_new_tick():
    def finish(config, resume):
        yield Say(0.0)
        return ConsensusAgentResult("ratio", (7.0,), 4, 2, 1, exact=False, satisfied=True)

    first, last = feed(run_bypassing_silent_edges(finish, CONFIG, None), Heard({"d": finished(body=None)}))
    assert last.body[0] > first.body[0]
    assert last.body[3][0] == (7.0,)


def test_edges_are_bypassed_only_on_request_and_in_undirected_graphs():
    def first_body(config):
        return next(run_asynchronous_consensus(config)).body

    plain = first_body(configure("set", {})["b"])
    config = configure("set", {}, bypass=True)["b"]
    assert first_body(config) == envelope(body=plain)
    assert first_body(replace(config, private={**config.private, "directed": True})) == plain
