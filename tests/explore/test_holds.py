"""Test held messages in stories and tables, and how the diagram of a failure shows disturbed messages."""

import asyncio
import re

import pytest

from benchmarks.etcd_bugs import STORIES
from tests.harness.network import Network, parts_of, to_directed_graph
from vicinal import Failure, Simulation, UserError, run
from vicinal.topologies import ScenarioError, load_scenario

PAIR = [("a", "b")]
HOLD = {"kind": "hold", "at": 0.15, "links": [["a", "b"]], "lasts": 1}


async def count(node):
    """Let a send ("odd", 1), ("even", 2) and so on, ten times a second, and let b store what arrives."""
    if node.id == "b":
        async for _, (_, number) in node:
            node.state["heard"] = node.store["heard"] = (*node.store.get("heard", ()), number)
    while (number := node.store.get("number", 0) + 1) <= node.rules.get("last", 6):
        await asyncio.sleep(0.1)
        node.store["number"] = number
        node.send("b", ("odd" if number % 2 else "even", number))
    await node.receive()


@pytest.mark.parametrize(
    ("keys", "fifo", "heard"),
    [
        ({}, False, (1, 3, 4, 5, 6, 2)),
        ({"word": "odd"}, False, (1, 2, 4, 5, 6, 3)),
        ({"word": "odd", "duplicate": True}, False, (1, 2, 3, 4, 5, 6, 3)),
        ({"word": "odd"}, True, (1, 2, 3, 4, 5, 6)),
    ],
)
def test_an_event_holds_the_next_matching_message_until_it_ends(keys, fifo, heard):
    with Simulation(PAIR, count, faults={"event": [HOLD | keys]}, fifo=fifo) as sim:
        sim.advance(1.15)
        assert sim.states["b"]["heard"] == heard[: 2 if fifo else -1]
        sim.advance(0.021)
        assert sim.states["b"]["heard"] == heard


def test_a_held_message_survives_crashes_and_passes_a_partition():
    with Simulation(PAIR, count) as sim:
        held = sim.hold("a", match=lambda body: body[1] > 4, count=2)
        sim.advance(1)
        assert [message[:3] for message in held.messages] == [("a", "b", ("odd", 5)), ("a", "b", ("even", 6))]
        sim.kill("a", down=0.1)
        sim.kill("b", down=0.1)
        sim.partition(["a"])
        sim.advance(0.2)
        held.release()
        sim.advance(0.1)
        assert sorted(sim.states["b"]["heard"]) == [1, 2, 3, 4, 5, 6]
        assert re.search(r"Note over a: 0\.5\d+ hold \('odd', 5\) to b", sim.diagram())
        with pytest.raises(RuntimeError, match="already released"):
            held.release()


@pytest.mark.vicinal_unchecked
def test_a_hold_that_catches_nothing_is_not_silent(caplog):
    with Simulation(PAIR, count) as sim:
        held = sim.hold(match="Odd")
        sim.advance(1)
        with pytest.raises(RuntimeError, match="has caught no message"):
            held.release()
    assert "not checked: no message was held" in caplog.text


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"count": 0}, "count: got 0"),
        ({"sender": "c"}, "'c' is not in the graph"),
        ({"sender": "a", "receiver": "a"}, "no link carries messages from 'a' to 'a'"),
        ({"match": 3}, "match: got 3"),
        ({"duplicate": True}, "duplicate: .*fifo"),
    ],
)
def test_invalid_holds_are_refused(arguments, text):
    with Simulation(PAIR, count, fifo=True) as sim, pytest.raises((ValueError, TypeError), match=text):
        sim.hold(**arguments)


@pytest.mark.parametrize(
    ("keys", "text"),
    [({"count": 0}, "count"), ({"links": [["a", "c"]]}, "no agent"), ({"duplicate": True}, "fifo")],
)
def test_invalid_events_are_refused(keys, text):
    with pytest.raises(ValueError, match=rf"faults\.event\[0\].*{text}"):
        Simulation(PAIR, count, faults={"event": [HOLD | keys]}, fifo=True)


def test_only_a_simulation_of_async_agents_takes_a_hold():
    def protocol(config):
        yield

    refusal = r"faults\.event\[0\]\.kind.*only simulated async agents"
    with pytest.raises(UserError, match=r"faults\.event\[0\]\.kind: processes cannot hold messages"):
        run(PAIR, count, faults={"event": [HOLD]})
    with pytest.raises(ValueError, match=refusal):
        Network(parts_of(to_directed_graph(PAIR, False)[0]), protocol, 0, {"event": [HOLD]})
    with pytest.raises(ScenarioError, match=refusal):
        load_scenario("ring-12", overrides={"faults.event": [HOLD | {"links": [["a00", "a01"]]}]})


@pytest.mark.extended(but=["read-before-noop"])
@pytest.mark.parametrize("bug", STORIES)
def test_a_story_fails_with_its_bug_and_passes_without(bug):
    with pytest.raises(Failure, match=r"^(linearizable|a_leader_exists)"):
        STORIES[bug](bug, seed=3)
    STORIES[bug](None, seed=3)


def draw_failure(faults, last):
    with pytest.raises(Failure) as caught:
        Simulation(
            PAIR, count, faults=faults, rules={"last": last}, duration=150, eventually=[lambda net: False]
        ).run()
    return caught.value.diagram


def test_the_diagram_shows_disturbed_messages_long_before_the_failure():
    cut = {"kind": "cut", "at": 0.45, "links": [["a", "b"]], "lasts": 0.1}
    diagram = draw_failure({"event": [HOLD, cut], "delay": [0.05, 0.05], "until": 0.15}, last=1400)
    assert re.search(r"a->>b: 0\.1\d+ \('odd', 1\) \(sent at 0\.1", diagram)
    assert re.search(r"a->>b: 1\.1\d+ \('even', 2\) \(sent at 0\.2", diagram)
    assert re.search(r"a-xb: 0\.5\d+ \('odd', 5\)", diagram)


@pytest.mark.extended(but=["41"])
@pytest.mark.parametrize("last", [41, 1400])  # a shorter run is shown whole
def test_different_lost_messages_are_similar_and_not_repeats(last):
    cut = {"kind": "cut", "at": 0, "links": [["a", "b"]], "lasts": 3.05}
    diagram = draw_failure({"event": [cut]}, last=last + 1)
    assert re.search(r"a-xb: 0\.1\d+ \('odd', 1\) \(and 14 similar", diagram)
    assert "times" not in diagram
