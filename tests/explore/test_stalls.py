"""Pauses with ``turns``, and the option ``stall`` of ``explore`` that draws them."""

import asyncio
import contextlib
import socket
import sys

import pytest

import vicinal
from vicinal import Failure, Simulation, explore

PAIR = [("a", "b")]


def stall(turns, lasts=1.0, at=0.0):
    return {"kind": "pause", "at": at, "agents": ["a"], "lasts": lasts, "turns": turns}


async def leak_slot(node):
    """Its frequent timer means that a stall until the next timer would never reach the timeout."""

    def tick():
        asyncio.get_running_loop().call_later(0.1, tick)

    tick()
    slot = asyncio.Lock()
    while True:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                await slot.acquire()
                await asyncio.sleep(0)
                await asyncio.sleep(0)  # a timeout here keeps the slot
                try:
                    await asyncio.sleep(0.2)
                finally:
                    slot.release()
        node.state["leaked"] = node.id == "a" and slot.locked()


def has_no_leak(net):
    return not any(state.get("leaked") for state in net.states.values())


@pytest.mark.extended(only=["True"])
@pytest.mark.parametrize("intercept", [False, True])
def test_a_race_with_a_timeout_shrinks_to_one_stall_and_replays(intercept):
    options = {"duration": 2, "always": [has_no_leak], "intercept": intercept}
    with pytest.raises(
        Failure, match=r"stall for .*slow callback \(before leak_slot goes on at line"
    ) as found:
        explore(PAIR, leak_slot, **options)
    (event,) = found.value.faults["event"]
    assert event["turns"]
    with pytest.raises(Failure) as again:
        Simulation(PAIR, leak_slot, seed=found.value.seed, faults=found.value.faults, **options).run()
    assert again.value.digest == found.value.digest


@pytest.mark.extended(only=["options0-False"])
@pytest.mark.parametrize(
    ("options", "is_on"),
    [
        ({"stall": False}, False),
        ({"without": ["pause"]}, False),
        ({"spare": ["a"]}, True),
        ({"quiet": 1.5}, True),
    ],
)
def test_stalls_keep_to_the_options(options, is_on):
    tried = explore(PAIR, leak_slot, duration=2, steps=8000, always=[has_no_leak], hold=False, **options)
    assert ("stall" in tried.faults) == is_on
    assert tried.options_off == (("hold",) if is_on else ("hold", "stall"))


async def log_race(slow_turn, take_time):
    """Return the order of some work, input and a timer. The last two become due during ``slow_turn``."""
    loop = asyncio.get_running_loop()
    log = []

    def work(name, turn=1):
        log.append(f"{name} {turn}")
        if (name, turn) == ("first", slow_turn):
            client.send(b"x")
            take_time()
        if turn < 4:
            loop.call_soon(work, name, turn + 1)

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as client:
        listener.setblocking(False)
        client.setblocking(False)
        await loop.sock_connect(client, listener.getsockname())
        with (await loop.sock_accept(listener))[0] as server:
            loop.add_reader(server, lambda: work(server.recv(1).decode()))
            await asyncio.sleep(0.01)
            loop.call_later(50, work, "timer")
            loop.call_soon(work, "first")
            loop.call_soon(work, "second")
            for _ in range(12):
                await asyncio.sleep(0)
            loop.remove_reader(server)
    return log


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux delivers on loopback at once")
@pytest.mark.parametrize("slow_turn", [1, 2, 3, 4])
def test_callbacks_run_in_the_order_of_the_standard_loop(slow_turn):
    def advance_real_loop():
        loop = asyncio.get_running_loop()
        clock = loop.time
        loop.time = lambda: clock() + 100

    async def agent(node):
        return await log_race(slow_turn, lambda: None)

    faults = {"event": [stall(2 + slow_turn, lasts=100, at=0.005)]}  # waking from the sleep takes two turns
    net = Simulation({"a": []}, agent, intercept=True, faults=faults, duration=200).run()
    assert len(net.results["a"]) == 16
    assert net.results["a"] == asyncio.run(log_race(slow_turn, advance_real_loop))


def test_pending_stalls_do_not_replace_each_other():
    async def agent(node):
        times = []
        for _ in range(4):
            await asyncio.sleep(0)
            times.append(round(node.time()))
        return times

    faults = {"event": [stall(3, lasts=5), stall(2)]}
    assert Simulation(PAIR, agent, faults=faults).run().results == {"a": [0, 1, 6, 6], "b": [0] * 4}


@pytest.mark.parametrize("turns", range(1, 7))
def test_a_crash_during_a_stall_does_not_blame_an_exception_that_is_on_its_way(turns):
    async def fail():
        raise KeyError

    async def agent(node):
        with contextlib.suppress(KeyError):
            await asyncio.gather(asyncio.shield(fail()))
        await asyncio.sleep(1)
        return "caught"

    faults = {"event": [stall(turns), {"kind": "crash", "at": 0.5, "agents": ["a"]}]}
    assert Simulation(PAIR, agent, faults=faults).run().results["a"] == "caught"


def test_processes_refuse_a_stall():
    with pytest.raises(vicinal.UserError, match=r"faults.event\[0\].turns: processes cannot stall"):
        vicinal.run(PAIR, leak_slot, faults={"event": [stall(1)]})
