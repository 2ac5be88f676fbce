"""Test that async agents and their conditions see the graph's own nodes and arrows."""

import asyncio
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.runner.node_protocols import greet, spell_out
from vicinal import Failure, Simulation, explore, search

NODES = [10, (0, 1), "Bus 2"]
RING = nx.cycle_graph(NODES, nx.DiGraph)
INPUTS = {"private": {10: (1, 2), (0, 1): np.array([0.5]), "Bus 2": {3: 4}}, "rules": {(0, 1): (5,)}}
STATES = {
    10: {"Bus 2": {"Bus 2": {3: 4}}},
    (0, 1): {10: {10: (1, 2)}},
    "Bus 2": {(0, 1): {(0, 1): np.array([0.5])}},
}
RESULTS = {node: (tuple(RING.predecessors(node)), [node], INPUTS["rules"]) for node in RING}
PROCESSES = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]


@pytest.fixture(autouse=True)
def _importable_protocols(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))


def has_greeted(net):
    assert spell_out((net.states, net.results)) == spell_out((STATES, RESULTS))
    operations = {op.agent: (op.args, op.result) for op in net.history}
    assert operations == {node: (({node: 1},), node) for node in NODES}


def test_a_simulation_keeps_nodes_arrows_keys_tuples_and_arrays():
    has_greeted(Simulation(RING, greet, eventually=[has_greeted], **INPUTS).run())
    assert search(RING, greet, seeds=range(2), eventually=[has_greeted], **INPUTS) == 2


@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"virtual": True}, id="virtual"),
        pytest.param({"hosts": 1}, id="one-process", marks=PROCESSES),
        pytest.param({"hosts": 2}, id="two-processes", marks=PROCESSES),
    ],
)
def test_a_run_of_async_agents_keeps_them_too(options):
    overrides = {"mechanism.history": True}
    result = vicinal.run(RING, greet, eventually=[has_greeted], overrides=overrides, **INPUTS, **options)
    assert result.checks[0].verdict == "pass"
    for shown in (result, vicinal.open_run(result.run_dir)):
        assert spell_out((shown.states, shown.values)) == spell_out((STATES, RESULTS))


async def count_starts(node):
    starts = node.store.get((node.id, "table"), {"starts": {node.id: 0}})["starts"][node.id] + 1
    node.store[node.id, "table"] = {"starts": {node.id: starts}}
    node.state["starts"] = starts
    await asyncio.sleep(60)


def test_conditions_follow_crashes_in_the_graphs_order():
    seen = []
    faults = {"drift": 0.1, "event": [{"kind": "crash", "at": 1, "agents": [10, (0, 1)], "down": 1}]}
    always = [lambda net: seen.append(list(net.states)) or net.time(10) != net.now]
    with Simulation(RING, count_starts, faults=faults, always=always) as sim:
        sim.advance(1.5)
        assert list(sim.states) == ["Bus 2"]
        sim.advance(1)
        assert list(sim.states.items()) == [
            (10, {"starts": 2}),
            ((0, 1), {"starts": 2}),
            ("Bus 2", {"starts": 1}),
        ]
    assert seen[-1] == NODES


def test_a_hold_names_nodes_and_sees_the_keys():
    with Simulation(RING, greet, **INPUTS) as sim:
        held = sim.hold(10, (0, 1), match=lambda body: 10 in body[1])
        sim.advance(1)
        assert held.messages[0][:3] == (10, (0, 1), ("hello", {10: (1, 2)}))
        assert "vicinal:" not in sim.diagram()


async def claim(node):
    node.state["leader"] = node.id in (0, 11)
    await asyncio.sleep(1)


def has_one_leader(net):
    return sum(state["leader"] for state in net.states.values()) <= 1


def test_explore_finds_a_bug_that_needs_the_nodes_and_repeats_it():
    with pytest.raises(
        Failure, match=r"To reproduce: vicinal.Simulation\(nx.Graph\(\{0: \[11\], 11: \[0\]\}\), claim"
    ):
        explore(nx.Graph([(0, 11)]), claim, duration=1, always=[has_one_leader])


async def send_to_text(node):
    node.send("11", None)


def test_an_id_is_no_receiver():
    with pytest.raises(Failure, match=r"cannot send to '11', which is not a neighbour"):
        Simulation([(0, 11)], send_to_text).run()


def answer(reader, writer):
    writer.write(b"hi")
    writer.close()


async def call_server(node):
    if node.id == (0, 0):
        await asyncio.start_server(answer, "0.0.0.0", 80)
        await asyncio.sleep(2)
        return None
    await asyncio.sleep(0.1)
    reader, writer = await asyncio.open_connection(str(node.neighbours[0]), 80)
    text = await reader.read()
    writer.close()
    return text.decode()


def test_a_node_is_a_host_under_intercept():
    final = Simulation([((0, 0), (0, 1))], call_server, intercept=True).run()
    assert final.results[0, 1] == "hi"


def test_another_kind_of_node_is_refused_by_name():
    with pytest.raises(ValueError, match=r"the graph has the node frozenset\(\{1\}\)"):
        Simulation([(frozenset({1}), 2)], greet)
