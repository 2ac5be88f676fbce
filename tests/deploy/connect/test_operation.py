"""A node tells how it is doing, no wait outlives it, and a clock or a bad link does not mislead it."""

import asyncio
import contextlib
import gc
import json
import logging
import random
import time
import weakref

import pytest

import vicinal
from tests.deploy.connect.plant import WAIT, Cable, Plant, exchange, until
from vicinal._base.system.elapsed_time import read_elapsed_seconds
from vicinal.broker import codec
from vicinal.node._process import displacement
from vicinal.node._process.async_agents.connected import agent, claim, clock

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]
HOUR = 3600
RIVAL_CLAIM = codec.pack((False, 0, 0))  # of a node that has been at work since 1970


async def start_waits(node):
    waits = [asyncio.create_task(node.receive()), asyncio.create_task(node.call("b", "state"))]
    await asyncio.sleep(0)
    return waits


async def claim_id(plant):
    async with plant.open_client() as client:
        client.publish("plant/a/status", RIVAL_CLAIM)


async def test_a_normal_end_cancels_the_waits_and_refuses_later_ones(nats, caplog):
    async with nats.join("a") as node:
        waits = await start_waits(node)
    await asyncio.wait(waits, timeout=WAIT)
    assert [wait.cancelled() for wait in waits] == [True, True]
    for wait in (node.saved, lambda: node.call("a", "myself")):
        with pytest.raises(vicinal.UserError, match="has disconnected"):
            await wait()
    assert caplog.records == []


async def test_an_error_reaches_the_waits_although_the_task_that_entered_has_ended(nats, caplog):
    stack = contextlib.AsyncExitStack()
    node = await asyncio.create_task(stack.enter_async_context(nats.join("a")))
    waits = await start_waits(node)
    await claim_id(nats)
    for wait in waits:
        with pytest.raises(vicinal.UserError, match="already connected"):
            await asyncio.wait_for(wait, WAIT)
    assert [(x.levelname, "already connected" in x.message) for x in caplog.records] == [("ERROR", True)]
    assert not node.status()["connected"]
    with pytest.raises(vicinal.UserError, match="already connected"):
        await stack.aclose()


async def test_an_error_of_the_node_does_not_cut_the_clean_up_of_its_tasks_short(nats):
    async def serve():
        try:
            await node.receive()
        finally:
            await asyncio.sleep(0.01)
            cleaned.set()

    cleaned = asyncio.Event()
    with pytest.raises(vicinal.UserError, match="already connected"):  # noqa: PT012
        async with nats.join("a") as node, asyncio.TaskGroup() as tasks:
            tasks.create_task(serve())
            rival = asyncio.create_task(claim_id(nats))
            await node.receive()
    await rival
    assert cleaned.is_set()


async def test_a_waiting_task_does_not_cut_the_clean_up_of_a_failed_block_short(nats, monkeypatch):
    monkeypatch.setattr(agent, "CLEANUP_SECONDS", WAIT)
    cleaned = asyncio.Event()
    with pytest.raises(vicinal.UserError, match="already connected"):  # noqa: PT012
        async with nats.join("a") as node, asyncio.TaskGroup() as tasks:
            tasks.create_task(node.receive())
            rival = asyncio.create_task(claim_id(nats))
            try:
                await asyncio.Future()
            finally:
                with pytest.raises(vicinal.UserError, match="already connected"):
                    await node.call("b", "goodbye")
                await asyncio.sleep(0.2)
                cleaned.set()
    await rival
    assert cleaned.is_set()


async def test_an_error_reaches_a_wait_on_which_the_clean_up_depends(nats, monkeypatch):
    monkeypatch.setattr(agent, "CLEANUP_SECONDS", 0.01)
    with pytest.raises(vicinal.UserError, match="already connected"):  # noqa: PT012
        async with nats.join("a") as node:
            waits = await start_waits(node)
            rival = asyncio.create_task(claim_id(nats))
            try:
                await asyncio.Future()
            finally:
                await asyncio.wait(waits)
    await rival
    assert [type(wait.exception()) for wait in waits] == [vicinal.UserError] * 2


async def test_a_failed_node_disconnects_inside_a_task_group(nats):
    with pytest.RaisesGroup(vicinal.UserError):
        async with asyncio.TaskGroup() as tasks, nats.join("a") as node:
            tasks.create_task(node.receive())
            rival = asyncio.create_task(claim_id(nats))
            await asyncio.Future()
    await rival
    assert "vicinal plant/a" not in [task.get_name() for task in asyncio.all_tasks()]


async def test_a_task_that_waits_again_after_every_error_lets_others_run(nats):
    async with nats.join("a") as node:
        pass
    for wait in (node.receive, node.saved, lambda: node.call("b", 1), lambda: node.call("a", 1)):
        other = asyncio.Event()
        asyncio.get_running_loop().call_soon(other.set)
        with pytest.raises(vicinal.UserError, match="has disconnected"):
            await wait()
        assert other.is_set()


@pytest.mark.extended("collects garbage")
async def test_a_node_that_is_entered_by_hand_stays_connected(nats):
    block = nats.join("a")
    find_block = weakref.ref(block)
    a = await block.__aenter__()
    del block
    gc.collect()
    async with nats.join("b") as b:
        await exchange(b, a, "still here")
    await find_block().__aexit__(None, None, None)  # a program would end instead


async def test_the_status_counts_messages_by_neighbour_and_reason(nats, caplog):
    async with nats.join("a", ["b", 7]) as a, nats.join("b") as b, nats.open_client() as client:
        client.publish("plant/b/to/a", b"garbage")
        await until(lambda: a.status()["dropped"])
        (malformed,) = a.status()["dropped"]
        a.parse = int
        b.send("a", "no number")
        b.broadcast("3")
        assert await a.receive() == ("b", 3)
        a.broadcast(1)
        assert "node.parse dropped" in caplog.text
        assert json.loads(json.dumps(a.status())) == {
            "connected": True,
            "sent": 1,
            "received": {"b": 2, "7": 0},
            "dropped": {malformed: 1, "body": 1},
            "clock_difference": pytest.approx(0, abs=1),
        }


async def test_an_outage_shows_in_the_status_and_both_its_ends_are_warnings(nats, caplog):
    async with Cable(nats.broker.address.port) as cable, nats.join("a", port=cable.port) as node:
        cable.cut()
        while node.status()["connected"]:  # noqa: ASYNC110 (the outage is short)
            await asyncio.sleep(0)
        node.send("b", "lost")
        await until(lambda: node.status()["connected"])
        assert node.status()["dropped"] == {"disconnected": 1}
    assert [record.levelno for record in caplog.records] == [logging.WARNING] * 2
    assert "connected to mqtt://" in caplog.messages[1]


@pytest.mark.parametrize("step", [HOUR, -HOUR])
async def test_a_clock_that_is_set_changes_no_time_but_is_reported(nats, step, monkeypatch, caplog):
    monkeypatch.setattr(clock, "_COMPARISON_SECONDS", 0.01)
    true_time = time.time
    async with nats.join("a") as node:
        monkeypatch.setattr(time, "time", lambda: true_time() + step)
        assert node.time() == pytest.approx(true_time(), abs=WAIT)
        assert node.status()["clock_difference"] == pytest.approx(step, abs=1)
        await until(lambda: caplog.messages)
    (warning,) = caplog.messages
    assert f"3,600 s {'ahead of' if step > 0 else 'behind'} node.time()" in warning


async def test_a_suspension_counts_as_time(nats, monkeypatch):
    async with nats.join("a") as node:
        before = node.time()
        monkeypatch.setattr(clock, "read_elapsed_seconds", lambda: read_elapsed_seconds() + HOUR)
        assert node.time() - before >= HOUR


async def test_a_store_that_saw_a_wrong_clock_is_right_again_after_the_advised_stop(
    nats, tmp_path, monkeypatch, caplog
):
    async def start_at(offset):
        monkeypatch.setattr(time, "time", lambda: true_time() + offset)
        async with nats.join("a", store=tmp_path / "state") as node:
            node.store["starts"] = node.store.get("starts", 0) + 1
            return node.status()["clock_difference"]

    true_time = time.time
    await start_at(HOUR)
    assert await start_at(0) == pytest.approx(-HOUR, abs=WAIT)
    (warning,) = caplog.messages
    assert "keep the node stopped for so long" in warning
    assert await start_at(HOUR) == pytest.approx(0, abs=1)
    assert caplog.messages == [warning]


@pytest.mark.extended("large messages")
async def test_a_burst_arrives_whole(plant, library):
    async with plant.join("a", client=library) as a, plant.join("b", client=library) as b:
        for number in range(200):
            a.send("b", (number, bytes(100_000)))
        async with asyncio.timeout(WAIT):
            assert [(await b.receive()).body[0] for _ in range(200)] == list(range(200))
        assert a.status()["dropped"] == b.status()["dropped"] == {}


@pytest.mark.extended("large messages")
async def test_the_first_message_that_finds_no_room_is_logged(nats, library, monkeypatch, caplog):
    monkeypatch.setattr(agent, "MAX_BYTES_PER_INSTANT", 0)  # which leaves a buffer of 8 MiB
    async with nats.join("a", client=library) as a:
        for _ in range(10):
            a.send("b", bytes(1_000_000))
        await a.saved()
        assert a.status()["dropped"] == {"send-buffer-full": 2}
    (warning,) = caplog.messages
    assert "dropped a message (send-buffer-full)" in warning


@pytest.mark.extended("waits for reconnections")
async def test_a_node_at_work_outlasts_a_second_process_even_if_both_look_for_a_rival(monkeypatch):
    async def start_second():
        with pytest.raises(vicinal.UserError, match="another process displaces this one"):
            async with plant.join("a"):
                await asyncio.Future()

    monkeypatch.setattr(claim, "_LOSSES_BEFORE_SUSPICION", 1)
    async with Plant("mosquitto") as plant, plant.join("a") as a, plant.join("b") as b:
        monkeypatch.setattr(claim, "_OBJECTION_SECONDS", WAIT)  # the second stays a newcomer
        await start_second()
        await exchange(a, b, "still here")


class FlappingCable(Cable):
    """A relay that resets each connection after a time of its own."""

    def __init__(self, target, draw_seconds):
        super().__init__(target)
        self._draw_seconds = draw_seconds

    async def _relay(self, reader, writer):
        timer = asyncio.get_running_loop().call_later(self._draw_seconds(), writer.transport.abort)
        await super()._relay(reader, writer)
        timer.cancel()


@pytest.mark.extended("waits for reconnections")
@pytest.mark.parametrize("lifetime", ["fixed", "random"])
async def test_a_flapping_link_is_not_taken_for_a_second_process(plant, lifetime, monkeypatch):
    """The Mosquitto allows one connection for each login, so there a rival would be possible."""

    async def count_search(*arguments):
        searches.append(await displacement.has_rival(*arguments))
        return searches[-1]

    searches, generator = [], random.Random(0)
    monkeypatch.setattr("vicinal.node._process.connection.has_rival", count_search)
    monkeypatch.setattr("vicinal.node._process.connection.RETRY_DELAY_RANGE", (0.01, 0.01))
    monkeypatch.setattr(claim, "_LOSSES_BEFORE_SUSPICION", 1)
    draw_seconds = (lambda: 0.15) if lifetime == "fixed" else (lambda: generator.expovariate(1 / 0.15))
    async with (
        FlappingCable(plant.broker.address.port, draw_seconds) as cable,
        plant.join("a", port=cable.port),
    ):
        await until(lambda: len(searches) >= 10)
    assert not any(searches)
