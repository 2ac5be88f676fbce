"""Nodes in separate processes keep what ``explore`` has found, while they and their broker are killed."""

import asyncio
import contextlib
import time

import pytest

from tests.deploy.connect.plant import ROOT, until
from vicinal.agents import KeyValue, Operation, check_linearizable, live_average

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("real processes with kills")]
EXAMPLES = ROOT / "docs/examples/agents"

SENSOR = """
import asyncio, sys, vicinal
from vicinal.agents import live_average

async def main(url, name, reading):
    options = {"neighbours": list("abc"), "private": float(reading), "rules": {"period": 0.05}}
    async with vicinal.connect(url, network="plant", id=name, **options) as node:
        await live_average(node)

asyncio.run(main(*sys.argv[1:]))
"""

DESK = """
import asyncio, sys, vicinal

async def main(url):
    async with vicinal.connect(url, network="plant", id="a", neighbours=["b"], store="state") as node:
        assert node.store.get("last") == node.store.get("copy"), "a step is torn"
        async for message in node:
            number = node.store.get("last", 0) + 1
            node.reply(message, number)
            node.store.update(last=number, padding=bytes(300_000), copy=number)

asyncio.run(main(sys.argv[1]))
"""

RAFT_SERVER = """
import asyncio, sys, vicinal

sys.path.append(sys.argv[1])
from raft import raft

async def main(url, name):
    members = ["a", "b", "c", "client1", "client2"]
    async with vicinal.connect(url, network="plant", id=name, neighbours=members, store="state") as node:
        await raft(node)

asyncio.run(main(*sys.argv[2:]))
"""


async def test_the_average_follows_readings_and_members_through_kills(plant, programs):
    def start(name, reading):
        return programs.python("-c", SENSOR, plant.url(name), name, reading)

    def await_mean(mean):
        return until(lambda: node.state.get("estimate") == pytest.approx(mean))

    await start("a", 0)
    c = await start("c", 9)
    async with plant.join("b", "abc", private=0, rules={"period": 0.05}) as node:
        averaging = asyncio.create_task(live_average(node))
        await await_mean(3)
        await plant.kill_broker()
        node.private = 6
        await await_mean(6)
        await plant.broker.restart()
        await await_mean(5)
        await c.kill()
        await await_mean(3)
        await start("c", 30)
        await await_mean(12)
        averaging.cancel()


async def test_a_process_that_is_killed_while_it_writes_hands_out_no_ticket_twice(plant, programs):
    tickets = []

    async def queue():
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.2):
                    tickets.append(await node.call("a", "next"))

    async with plant.join("b") as node:
        queueing = asyncio.create_task(queue())
        for count in range(5, 25, 5):
            desk = await programs.python("-c", DESK, plant.url("a"))
            await until(lambda: len(tickets) >= count or desk.lines)  # noqa: B023
            await desk.kill()
            assert desk.lines == []
        queueing.cancel()
    assert tickets == sorted(set(tickets))


def record_operations(node, history):
    """Let ``node.operation`` add to a history. All clients are in this process, and so share its clock."""

    @contextlib.contextmanager
    def operation(name, *arguments):
        history.append(marked := Operation(node.id, name, arguments, time.monotonic()))
        yield marked
        marked.returned = time.monotonic()

    node.operation = operation


async def test_the_manuals_raft_stays_linearizable(plant, programs, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(EXAMPLES)
    from raft import raft

    def start(name):
        return programs.python("-c", RAFT_SERVER, EXAMPLES, plant.url(name), name)

    async def run_client(name, user):
        options = {"store": tmp_path / "state", "rules": {"client_pause": 0.02}}
        async with plant.join(name, "abc", user=user, **options) as node:
            record_operations(node, history)
            await raft(node)

    async def await_progress():
        goal = len(history) + 12
        await until(lambda: len(history) >= goal or any(client.done() for client in clients))

    history = []
    servers = {name: await start(name) for name in "abc"}
    async with asyncio.TaskGroup() as tasks:
        clients = [tasks.create_task(run_client(f"client{k}", user)) for k, user in enumerate("de", 1)]
        await await_progress()
        for victims in ["a", "broker", "b", "c", "abc"]:
            if victims == "broker":
                await plant.kill_broker()
                await plant.broker.restart()
            elif len(victims) == 1:
                await servers[victims].kill()
                await await_progress()
                servers[victims] = await start(victims)
            else:
                await asyncio.gather(*(server.kill() for server in servers.values()))
                servers = {name: await start(name) for name in victims}
            await await_progress()
        for client in clients:
            client.cancel()
    assert [server.process.returncode for server in servers.values()] == [None] * 3
    check_linearizable(history, KeyValue(initial=""))
    last_read = next(op for op in reversed(history) if op.name == "read" and op.result)
    last_read.result = ""  # what servers without their stores would answer
    with pytest.raises(AssertionError):
        check_linearizable(history, KeyValue(initial=""))
