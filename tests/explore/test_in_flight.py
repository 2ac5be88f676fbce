"""Tests of what a simulation says about messages that were sent, whether or not they have arrived."""

import asyncio
import json

import networkx as nx
import pytest

import vicinal
from vicinal._results.record.run_files.message_diagram import read_diagram

OPTIONS = {"duration": 1, "faults": {"latency": 0.3}}


async def ask(node):
    if node.id == 0:
        node.send(1, "early")
        await asyncio.sleep(0.2)
        for number in range(node.rules["count"]):
            node.send(1, ("late", number))
    async for _, body in node:
        node.state["got"] = body


def gets_nothing(net):
    return "got" not in net.states.get(1, {})


@pytest.mark.parametrize(("count", "shown"), [(0, 0), (1, 1), (15, 12)])
def test_a_failure_shows_the_oldest_messages_that_are_still_on_their_way(count, shown):
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation([(0, 1)], ask, rules={"count": count}, always=[gets_nothing], **OPTIONS).run()
    diagram = caught.value.diagram
    pending = [line for line in diagram.splitlines() if line.startswith("  0--)1: ")]
    assert [line.split(" ", 4)[4].partition(", sent")[0] for line in pending] == [
        f"('late', {number}) (still on its way" for number in range(shown)
    ]
    assert ("omitted 3 later messages on their way" in diagram) == (count > shown)


@pytest.mark.parametrize(
    ("checked", "count", "number", "kinds"),
    [
        ("eventually", 0, 1, ["delivered"]),
        ("eventually", 1, 2, ["delivered", "pending"]),
        ("always", 1, 3, ["delivered", "failure", "pending"]),
    ],
)
def test_a_stored_diagram_has_the_oldest_format_with_all_its_kinds(checked, count, number, kinds, tmp_path):
    options = {**OPTIONS, "duration": 0.45, "rules": {"count": count}, checked: [gets_nothing]}
    with pytest.raises(vicinal.Failure):
        vicinal.run([(0, 1)], ask, virtual=True, out=tmp_path / "run", **options)
    assert json.loads((tmp_path / "run" / "diagram.json").read_text())["format"] == number
    assert [event[1] for event in read_diagram(tmp_path / "run")] == ["rates", *kinds]


async def greet(node):
    node.broadcast("hello")
    node.send(node.neighbours[0], "and you")
    node.send(node.id, "a note")
    await asyncio.sleep(9)


def test_sent_messages_of_async_agents_count_each_receiver_and_each_life():
    # The star's broadcasts have 3 + 3 receivers, and each of its four agents sends one more message. The
    # centre sends its four again after its restart. A leaf that leaves still counts.
    events = [
        {"kind": "crash", "at": 0.2, "agents": [0], "down": 0.1},
        {"kind": "leave", "at": 0.5, "agents": [3]},
    ]
    faults = {"loss": 0.5, "event": events}
    result = vicinal.run(nx.star_graph(3), greet, duration=1, virtual=True, faults=faults, plot=False)
    assert result.sent_messages == vicinal.open_run(result.run_dir).sent_messages == 14
    assert result.messages < 14


@pytest.mark.processes
@pytest.mark.extended("real processes; the core counts in virtual time")
def test_processes_count_sent_messages_as_a_simulation_does():
    crash = {"kind": "crash", "at": 1, "agents": [0], "down": 0.1}
    result = vicinal.run(nx.path_graph(3), greet, duration=4, faults={"event": [crash]}, plot=False)
    assert (result.restarts, result.sent_messages) == (1, 4 + 3 + 2)
