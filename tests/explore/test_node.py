"""Test what an agent can do with its node, and how its mistakes are reported."""

import asyncio
import dataclasses
import enum
import math
import subprocess
import sys

import networkx as nx
import numpy as np
import pytest
from pydantic import BaseModel

import vicinal
from vicinal import Failure, Simulation

PAIR = [("a", "b")]


def test_a_node_has_exactly_the_documented_members():
    async def agent(node):
        return {name for name in dir(node) if not name.startswith("_")}

    members = "id neighbours in_neighbours private rules send broadcast receive parse time random store state"
    members += " record operation in_edges out_edges attributes"
    members += " call reply neighbors saved channel"
    assert Simulation(PAIR, agent).run().results["a"] == set(members.split())


@pytest.mark.parametrize("name", ["neighbours", "neighbors", "in_neighbours"])
def test_the_neighbours_cannot_be_assigned(name):
    async def agent(node):
        setattr(node, name, ("c",))

    with pytest.raises(Failure, match="neighbours are fixed; list later members from the start"):
        Simulation(PAIR, agent).run()


def test_what_an_agent_has_saved_survives_a_crash():
    async def agent(node):
        assert node.store.get("count", 0) >= answered.get(node.id, 0)
        while True:
            count = node.store["count"] = node.store.get("count", 0) + 1
            await node.saved()
            answered[node.id] = count
            await asyncio.sleep(1)

    answered = {}
    simulation = Simulation(PAIR, agent, duration=5, variables={"answered": "shared"})
    simulation.advance(1.5)
    simulation.kill("a")
    simulation.run()
    assert answered["a"] > 2


@pytest.mark.extended("starts another program")
def test_importing_the_node_loads_no_heavy_library():
    code = "import sys; from vicinal.agents import Node; print({'pydantic', 'networkx'} & set(sys.modules))"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True).stdout == "set()\n"


def test_messages_follow_directed_edges():
    async def agent(node):
        node.broadcast(None)
        return node.neighbours, node.in_neighbours, (await node.receive()).sender

    end = Simulation([(0, 1), (1, 2), (2, 0)], agent, directed=True).run()
    assert end.results[0] == ((1,), (2,), 2)
    assert end.delivered == 3
    assert end.now < 0.04


def test_agents_share_neither_inputs_nor_bodies():
    async def agent(node):
        node.rules["seen"].append(node.id)
        node.private["own"].append(node.id)
        if node.id == 0:
            return node.broadcast({"path": [0], "array": np.array([0.1, 1e-300])})
        body = (await node.receive()).body
        assert body.pop("array").tolist() == [0.1, 1e-300]
        assert body["path"] == [0]
        return node.rules["seen"] + node.private["own"]

    rules, private = {"seen": []}, dict.fromkeys(range(3), {"own": []})  # noqa: RUF024
    end = Simulation(nx.star_graph(2), agent, rules=rules, private=private).run()
    assert end.results == {0: None, 1: [1, 1], 2: [2, 2]}
    assert rules == {"seen": []}


def test_parse_converts_models_and_drops_invalid_bodies():
    class Ping(BaseModel):
        number: int

    async def agent(node):
        node.parse = Ping.model_validate
        node.broadcast({"number": "many"})
        await asyncio.sleep(1)
        node.broadcast(Ping(number=7))
        return (await node.receive()).body.number

    end = Simulation(PAIR, agent).run()
    assert (end.results, end.dropped) == ({"a": 7, "b": 7}, {"body": 2})


class Role(enum.Enum):
    LEADER = "leader"


class Point(BaseModel):
    x: int


@dataclasses.dataclass
class Vote:
    term: object
    voters: frozenset = frozenset("ba")


@pytest.mark.parametrize(
    ("value", "arrives", "ends_as"),
    [
        (np.int64(1), np.int64(1), 1),
        (np.arange(2), np.arange(2), np.arange(2)),
        ({2, 1}, {1, 2}, {1, 2}),
        ({"at": [Point(x=1)]}, {"at": [Point(x=1)]}, {"at": [Point(x=1)]}),
    ],
)
def test_messages_and_the_store_convert_alike_and_so_do_results_and_states(value, arrives, ends_as):
    async def agent(node):
        node.state["value"] = node.store["value"] = value
        node.broadcast((value, b"raw", np.array([0.1])))
        body, raw, array = (await node.receive()).body
        assert repr(body) == repr(node.store["value"]) == repr(arrives)
        assert (raw, array.dtype, array[0]) == (b"raw", float, 0.1)
        return value

    end = Simulation(PAIR, agent).run()
    assert repr(end.results["a"]) == repr(end.states["a"]["value"]) == repr(ends_as)


def test_each_message_goes_to_one_reader_and_cancellation_loses_none():
    async def agent(node):
        got = node.state["got"] = []

        async def read_and_cancel_the_other(number):
            got.append((await node.receive()).body)
            readers[1 - number].cancel()  # that reader has been woken too

        for number in range(20):
            node.broadcast(number)
        while True:
            readers = [asyncio.create_task(read_and_cancel_the_other(number)) for number in (0, 1)]
            await asyncio.wait(readers, timeout=0.001)
            for reader in readers:
                reader.cancel()

    assert sorted(Simulation(PAIR, agent, duration=0.1).run().states["a"]["got"]) == list(range(20))


def test_own_classes_in_results_need_no_declaration():
    async def agent(node):
        return Vote(Role.LEADER)

    assert Simulation(PAIR, agent).run().results["a"] == Vote(Role.LEADER)


def test_the_store_returns_copies_and_frees_deleted_space():
    async def agent(node):
        node.store["table"] = {"x": [1]}
        assert node.store["table"] is not node.store["table"]
        for key in "abc":
            node.store[key] = bytes(900_000)
            node.store[key] = b"1" * 900_000
            del node.store[key]
        return dict(node.store)

    assert Simulation(PAIR, agent).run().results["a"] == {"table": {"x": [1]}}


@pytest.mark.parametrize(
    ("mistake", "check", "text"),
    [
        (
            lambda node: node.send("c", 1),
            "ValueError",
            "agent a cannot send to 'c', which is not a neighbour",
        ),
        (lambda node: node.send("b", [math.nan]), "ValueError", "not finite"),
        (lambda node: node.send("b", bytes(1 << 20)), "ValueError", "exceeds the limit of 1048576"),
        (lambda node: node.broadcast({print}), "TypeError", "got a value of type builtin"),
        (lambda node: node.store.update(x=math.nan), "ValueError", "store['x']: a number is not finite"),
        (lambda node: node.store.update(x={print}), "TypeError", "store['x']: got a value of type builtin"),
        (lambda node: node.store.update(x=np.float32("nan")), "ValueError", "not finite"),
        (
            lambda node: node.store.update(x=bytes(600_000), y=bytes(600_000)),
            "ValueError",
            "limit is 1048576",
        ),
        (lambda node: node.record(role="1.5"), "TypeError", "role is '1.5'; expected a number"),
        (lambda node: node.record(x=math.nan), "ValueError", "x is nan"),
        (lambda node: node.record(**{"": 1}), "ValueError", "the name ''; expected 1 to 64 printable"),
        (lambda node: node.record(**{f"x{k}": k for k in range(8193)}), "ValueError", "x8192 exceeds"),
        (lambda node: setattr(node, "store", {}), "AttributeError", "would not survive a crash"),
        (lambda node: node.send(["b"], 1), "ValueError", "cannot send to ['b']"),
    ],
)
def test_a_mistake_names_the_agent_and_the_line(mistake, check, text):
    async def agent(node):
        if node.id == "a":
            mistake(node)

    with pytest.raises(Failure) as caught:
        Simulation([("a", "b"), ("b", "c")], agent).run()
    assert caught.value.check == check
    assert caught.value.reason.startswith("agent a raised")
    assert text in caught.value.reason
    assert f"{__file__}, line {mistake.__code__.co_firstlineno})" in caught.value.reason


@pytest.mark.parametrize("value", [np.longdouble(1), object()], ids=type)
@pytest.mark.parametrize("what", ["node.state", "the return value"])
def test_a_result_or_state_that_cannot_travel_is_reported(value, what):
    async def agent(node):
        return node.state.update(x=value) if what == "node.state" else value

    with pytest.raises(
        vicinal.RunFailed, match=rf"agent [ab].*{what}: got a value of type {type(value).__name__}"
    ):
        vicinal.run(PAIR, agent, virtual=True, out=False)


@pytest.mark.parametrize(("body", "count", "kept"), [(0, 1500, 1024), (bytes(1_000_000), 10, 8)], ids=[1, 2])
def test_a_flood_is_reported_and_displaces_no_other_sender(body, count, kept, monkeypatch):
    monkeypatch.setattr("vicinal.node._async.port.MAX_INBOX_MESSAGES", 1024)

    async def agent(node):
        if node.id == "a":
            for _ in range(count):
                node.send("b", body)
            return
        await asyncio.sleep(1)
        if node.id == "c":
            return node.send("b", 0)
        await asyncio.sleep(1)
        async for message in node:
            node.state[message.sender] = node.state.get(message.sender, 0) + 1

    with pytest.warns(RuntimeWarning, match="agent a floods agent b") as warned:
        end = Simulation([("a", "b"), ("b", "c")], agent).run()
    assert len(warned) == 1
    assert (end.states["b"], end.dropped) == ({"a": kept, "c": 1}, {"inbox-full": count - kept})
