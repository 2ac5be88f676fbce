"""Test that an async agent gets a row for each tick, although it sleeps. All time is virtual."""

import asyncio
import signal
import threading
from dataclasses import replace

import numpy as np
import pytest

from tests.node.process.memory_broker import RunningHost, configs_of
from tests.node.process.virtual_time import UNIX_START, in_virtual_time
from vicinal.node._process.async_agents.hosted_agent import HostedAsyncAgent
from vicinal.node._process.host import TELEMETRY_INTERVAL, Host
from vicinal.node.protocol._rules.async_rules import ASYNC_DRIVER

BEGAN = 0.5


@pytest.fixture(autouse=True)
def restore_signal_handler():
    before = signal.getsignal(signal.SIGVTALRM)
    yield
    signal.signal(signal.SIGVTALRM, before)


async def start(function, *, tick=0.1, duration=1.0, **changes):
    rules = {"mechanism": "async", "function": f"{__name__}:{function.__name__}", "rules": {}, **ASYNC_DRIVER}
    rules |= {"duration": duration, "tick": tick, "seed": 0}
    configs = configs_of(rules=rules, private={"value": {}})
    running = RunningHost("a", {"a": replace(configs["a"], **changes)}, began=None, recorded=True)
    await asyncio.sleep(BEGAN)
    running.host.begin_at(UNIX_START + BEGAN)
    return running


def list_rows(broker):
    return [
        (int(number), float(value))
        for batch in broker.batches_of("a")
        for number, (value,) in zip(batch.rounds, batch.values, strict=True)
    ]


async def rise_once(node):
    node.record(level=1)
    await asyncio.sleep(0.33)
    node.record(level=2)
    await asyncio.Event().wait()


async def rise_in_a_thread(node):
    node.record(level=1)
    await asyncio.sleep(0.33)
    thread = threading.Thread(target=node.record, kwargs={"level": 2})
    thread.start()
    thread.join()
    await asyncio.Event().wait()


async def return_between_ticks(node):
    node.record(level=1)
    await asyncio.sleep(0.23)
    node.record(level=2)
    await asyncio.sleep(0.2)
    node.record(level=3)


@pytest.mark.parametrize("agent", [rise_once, rise_in_a_thread])
@pytest.mark.parametrize(("duration", "last"), [(1.0, 10), (0.7, 7), (1.05, 11)])
@in_virtual_time
async def test_each_tick_has_the_value_that_held_then(broker, agent, duration, last):
    await start(agent, duration=duration)
    await asyncio.sleep(2)
    assert list_rows(broker) == [(k, 1 if k <= 3 else 2) for k in range(1, last + 1)]
    times = np.concatenate([batch.times for batch in broker.batches_of("a")]) - UNIX_START - BEGAN
    assert times == pytest.approx([*(0.1 * k for k in range(1, last)), duration], abs=1e-5)


@in_virtual_time
async def test_an_agent_that_returns_between_ticks_keeps_its_last_rows(broker):
    await start(return_between_ticks)
    await asyncio.sleep(2)
    assert list_rows(broker) == [(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)]


@in_virtual_time
async def test_a_result_does_not_wait_for_the_telemetry(broker):
    running = await start(return_between_ticks)
    await asyncio.sleep(0.5)
    assert "a" in running.results()


@in_virtual_time
async def test_only_the_ticks_that_are_due_get_a_row(broker):
    await start(rise_once, record_every=4)
    await asyncio.sleep(2)
    assert list_rows(broker) == [(1, 1), (4, 2), (8, 2)]


@pytest.mark.parametrize("every", [0, 1])
@in_virtual_time
async def test_progress_shows_the_latest_value(broker, every):
    running = await start(rise_once, duration=9.0, record_every=every)
    await asyncio.sleep(1)
    assert running.told("progress")[-1]["agents"]["a"]["record"] == {"level": 2}


@in_virtual_time
async def test_a_tick_too_fine_to_follow_gives_a_row_for_each_millisecond(broker):
    await start(rise_once, tick=1e-5)
    await asyncio.sleep(2)
    rows = list_rows(broker)
    assert 950 < len(rows) < 1050
    assert rows == sorted(set(rows))
    assert rows[-1] == (100_000, 2)


@in_virtual_time
async def test_an_idle_host_wakes_only_to_publish(broker, monkeypatch):
    await start(rise_once, tick=0.005, duration=9.0)
    await asyncio.sleep(1)
    woken_at = set()

    def spy(cls, name):
        method = getattr(cls, name)

        def note(*arguments, **options):
            woken_at.add(asyncio.get_running_loop().time())
            return method(*arguments, **options)

        monkeypatch.setattr(cls, name, note)

    spy(Host, "_serve_agents")
    spy(HostedAsyncAgent, "tick")
    await asyncio.sleep(2)
    assert len(woken_at) == pytest.approx(2 / TELEMETRY_INTERVAL, abs=1)
    numbers = [number for number, _ in list_rows(broker)]
    assert numbers[-1] >= (3 - TELEMETRY_INTERVAL) / 0.005
    assert numbers == list(range(numbers[0], numbers[-1] + 1))
