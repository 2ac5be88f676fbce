"""Test operations, histories and partitions on graphs whose nodes are strings, integers or tuples."""

import asyncio
import contextlib
import itertools
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal import Failure, Simulation, explore
from vicinal.agents import Register, linearizable

# The primary, its backup, and two clients.
NODES = {
    "integers": [3, 10, 0, 2],
    "tuples": [(0, 0), (0, 1), ("client", 1), (1, (2, 3))],
    "strings": ["primary", "backup", "Client 1", "bob"],
}
HISTORY = {"eventually": [linearizable(Register())]}
pytestmark = pytest.mark.parametrize("nodes", NODES.values(), ids=NODES)


async def register(node):
    """The primary does not wait for its copy to arrive, so only reads from the primary are right."""
    primary, backup = node.rules["servers"]
    if node.id in (primary, backup):
        async for message in node:
            kind, number, value = message.body
            if kind != "read" and number > node.store.get(message.sender, -1):
                node.store.update({message.sender: number, "value": value})
                if node.id == primary:
                    node.store["writes"] = node.store.get("writes", 0) + 1
                    node.send(backup, ("copy", node.store["writes"], value))
            if kind != "copy":
                node.reply(message, node.store.get("value") if kind == "read" else None)
    for number in itertools.count(node.store.get("next", 0)):
        node.store["next"] = number + 1
        await asyncio.sleep(0.1)
        value = f"{node.id} {number}"
        server, request = (node.rules["read_from"], ("read",)) if number % 2 else (primary, ("write", value))
        with contextlib.suppress(TimeoutError), node.operation(*request) as operation:
            async with asyncio.timeout(0.1):
                operation.result = await node.call(server, (request[0], number, value))


def build_arguments(nodes, *, reads_backup=False):
    rules = {"servers": nodes[:2], "read_from": nodes[reads_backup]}
    return {"graph": nx.complete_graph(nodes), "agent": register, "rules": rules, "duration": 1, **HISTORY}


def list_served_clients(net, since):
    return {op.agent for op in net.history if op.called > since and op.returned is not None}


@pytest.mark.extended(but=["integers"])
def test_a_search_cuts_clients_off_and_passes_a_right_register(nodes):
    tried = explore(**build_arguments(nodes), steps=3000, progress=False)
    assert tried.faults["partition"]
    assert tried.operations


@pytest.mark.extended("takes over a quarter of a second")
def test_a_search_with_spared_clients_and_a_minority_finds_a_stale_read_that_replays(nodes):
    arguments = build_arguments(nodes, reads_backup=True)
    with pytest.raises(Failure, match="no order explains") as found:
        explore(**arguments, spare=nodes[2:], minority=nodes[:3], shrink=False, steps=3000, progress=False)
    with pytest.raises(Failure) as replayed:
        Simulation(**arguments, seed=found.value.seed, faults=found.value.faults).run()
    assert replayed.value.digest == found.value.digest


def test_a_partition_in_a_table_causes_a_stale_read_that_names_its_client(nodes):
    primary, backup, writer, reader = nodes
    partition = {"kind": "partition", "at": 0.3, "groups": [[backup, reader]], "lasts": 1}
    arguments = build_arguments(nodes) | {"faults": {"event": [partition]}}
    assert list_served_clients(Simulation(**arguments).run(), since=0.3) == {writer}

    cut = {"kind": "cut", "at": 0, "links": [[primary, backup]], "lasts": 1}
    with pytest.raises(Failure) as caught:
        Simulation(**build_arguments(nodes, reads_backup=True), faults={"event": [cut]}).run()
    assert any(f"{client} read() -> None  <- impossible" in caught.value.reason for client in nodes[2:])
    assert "failure read() ends with None, which is impossible" in caught.value.diagram


def test_a_partition_by_hand_leaves_the_operations_of_its_client_open(nodes):
    with Simulation(**build_arguments(nodes)) as simulation:
        simulation.advance(0.3)
        simulation.partition(nodes[3:])
        net = simulation.run()
    assert list_served_clients(net, since=0) == set(nodes[2:])
    assert list_served_clients(net, since=0.3) == {nodes[2]}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    "virtual", [True, pytest.param(False, marks=[pytest.mark.broker, pytest.mark.processes])]
)
def test_a_stored_run_checks_the_history_under_a_partition(nodes, virtual, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    partition = {"kind": "partition", "at": 0.5, "groups": [nodes[3:]], "lasts": 0.2}
    overrides = {"mechanism.history": True, "record.plot": False}
    arguments = build_arguments(nodes) | {"faults": {"event": [partition]}, "overrides": overrides}
    result = vicinal.run(arguments.pop("graph"), **arguments, virtual=virtual)
    assert {check.verdict for check in result.checks} == {"pass"}
