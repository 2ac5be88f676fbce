"""Test the driver of async agents in a real event loop, without a broker or processes."""

import asyncio
import signal
import time
from dataclasses import replace

import anyio
import pytest

from tests.explore import hosted_examples
from tests.harness.network import parts_of
from vicinal._results.record.measurements.batch import decode_batch
from vicinal.broker import codec, topics
from vicinal.node._async import limits
from vicinal.node._driver.states import GONE, JOINING, PLAYING
from vicinal.node._driver.store import DiskStore
from vicinal.node._process.async_agents import start_wave
from vicinal.node._process.async_agents.clock import RunClock
from vicinal.node._process.async_agents.hosted_agent import HostedAsyncAgent
from vicinal.node._process.ticker import tick_agents_forever
from vicinal.node._values.nodes import tell_nodes
from vicinal.node.protocol.errors import AgentError

pytestmark = pytest.mark.asyncio


@pytest.fixture(autouse=True)
def restore_signal_handler():
    before = signal.getsignal(signal.SIGVTALRM)
    yield
    signal.signal(signal.SIGVTALRM, before)


class Process:
    """Agent a of the edge a - b, with a stand-in for its host."""

    def __init__(self, function, rules=None, *, duration=30.0, agent="a", on_publish=None, **start):
        contract = {"function": f"{function.__module__}:{function.__name__}", "rules": rules or {}}
        contract |= {"duration": duration, "tick": 0.01, "seed": 0}
        configs = tell_nodes(parts_of([("a", "b")]), {"a": "a", "b": "b"}, {})
        part = replace(configs[agent], rules=contract, private={"value": {}})
        self.clock, self.errors, self.sent, self.status = RunClock(start, "launch"), [], [], None
        self.on_publish = on_publish or (lambda: None)
        self.agent = HostedAsyncAgent(part, start, self.clock, self.publish, self.errors.append, print)
        self.agent.handle_reconnection()

    def publish(self, topic, payload, retain=False):
        if topics.Topic.parse(topic).channel == topics.STATUS:
            self.status = payload
        else:
            self.on_publish()
            self.sent.append(codec.decode(payload).body)

    async def run(self, until=lambda: False):
        ticking = asyncio.create_task(tick_agents_forever([self.agent], time.monotonic))
        async with asyncio.timeout(30):
            while not (self.errors or self.agent.state is GONE or until()):
                await asyncio.sleep(0.005)
                self.agent.tick(time.monotonic())  # as the host does before it publishes telemetry
        ticking.cancel()
        return self


async def send_then_store(node):
    node.send("b", "promise")
    node.store["promised"] = True
    try:
        await asyncio.sleep(node.rules.get("sleep", 0))
    finally:
        node.send("b", "finally")
        node.store["finally"] = True
    return node.time()


def started(tmp_path):
    return {"began": time.time(), "stores": {"a": str(tmp_path / "a")}}


async def test_a_steps_store_is_on_disk_before_its_messages_leave(tmp_path):
    on_disk = []
    process = Process(
        send_then_store,
        on_publish=lambda: on_disk.append((tmp_path / "a" / "values").read_bytes()),
        **started(tmp_path),
    )
    await process.run()
    assert process.sent == ["promise", "finally"]
    assert b"promised" in on_disk[0]
    assert b"finally" in on_disk[1]


async def test_no_message_leaves_if_the_store_cannot_be_written(tmp_path, monkeypatch):
    def fail(self, values):
        raise OSError("disk full")

    monkeypatch.setattr(DiskStore, "save_values", fail)
    process = await Process(send_then_store, **started(tmp_path)).run()
    assert [str(error) for error in process.errors] == ["agent a: its store cannot be written: disk full"]
    assert process.sent == []


async def test_a_damaged_store_is_not_mistaken_for_an_empty_one(tmp_path):
    await Process(send_then_store, **started(tmp_path)).run()
    (tmp_path / "a" / "values").write_bytes(b"damaged")
    with pytest.raises(AgentError, match=r"agent a: its store cannot be read: .*damaged"):
        Process(send_then_store, **started(tmp_path))


async def test_finally_blocks_have_no_effect_at_the_end_of_the_run(tmp_path):
    process = await Process(send_then_store, {"sleep": 99}, duration=0.5, **started(tmp_path)).run()
    await asyncio.sleep(0)
    assert process.sent == ["promise"]
    assert b"finally" not in (tmp_path / "a" / "values").read_bytes()
    assert process.agent.final_report("a")["result"]["returned"] is False


async def cancel_group(node):
    async with anyio.create_task_group() as group:
        group.start_soon(asyncio.sleep, 60)
        group.cancel_scope.cancel()
    return "done"


async def test_an_agent_can_cancel_a_task_group_of_anyio(tmp_path):
    process = await Process(cancel_group, **started(tmp_path)).run()
    assert (process.errors, process.agent.final_report("a")["result"]["value"]) == ([], "done")


async def cancel_itself(node):
    asyncio.current_task().cancel()
    await node.receive()


async def test_an_agent_that_its_own_code_cancels_fails(tmp_path):
    process = await Process(cancel_itself, **started(tmp_path)).run()
    assert "agent a raised CancelledError" in str(process.errors[0])


async def wait_for_goodbye(node):
    try:
        await node.receive()
    finally:
        await node.receive()


async def test_an_agent_that_has_ended_waits_for_no_message(tmp_path):
    process = Process(wait_for_goodbye, **started(tmp_path))
    await process.run(until=lambda: process.agent._port.inbox.readers)
    (task,) = process.agent._tasks._pending
    process.agent.leave_permanently()
    await asyncio.wait([task], timeout=30)
    assert task.cancelled()


async def test_an_agent_that_has_returned_does_not_run_again(tmp_path):
    first = await Process(send_then_store, **started(tmp_path)).run()
    second = await Process(send_then_store, life=1, **started(tmp_path)).run()
    assert second.sent == []
    assert second.agent.final_report("a")["result"] == first.agent.final_report("a")["result"]


async def test_time_goes_on_after_a_restart_without_a_runner(tmp_path):
    start = {"began_file": str(tmp_path / "began")}
    RunClock(start, "launch").begin_at(time.time() - 20)
    assert RunClock(start, "another launch").began is None
    process = await Process(send_then_store, life=1, **start).run()
    assert 20 < process.agent.final_report("a")["result"]["value"] < 30


async def test_without_a_runner_an_agent_waits_for_its_neighbour_and_adopts_its_start():
    process, other = Process(send_then_store), Process(send_then_store, agent="b")
    process.agent.tick(time.monotonic())
    assert process.agent.state is JOINING
    other.clock.begin_at(time.time() - 3)
    other.agent.handle_reconnection()
    process.agent.receive_status("b", b"nonsense")
    process.agent.receive_status("b", other.status)
    await process.run()
    assert process.clock.began == other.clock.began
    assert sum(process.agent.message_counters("a")["rejected"].values()) == 1


async def test_an_agent_stops_waiting_for_an_absent_neighbour():
    process = Process(send_then_store)
    process.agent.tick(time.monotonic() + start_wave.JOINING_SECONDS)
    assert process.agent.state is PLAYING
    await process.run()


@pytest.mark.parametrize(
    ("how", "text"),
    [
        ("raise", "OSError at .* s: agent a raised OSError: broken"),
        ("exit", "agent a raised SystemExit: 3"),
        ("dropped task", "agent a in a background task raised KeyError"),
        ("held task", "agent a in a background task raised KeyError"),
        ("callback", "agent a in a .* raised ZeroDivisionError"),
        ("sleep(0)", "spin at .* s: agent a took 1,000 steps"),
        ("busy", "spin at .* s: agent a computed for 0.2 CPU seconds"),
        ("endless flood", "spin at .* s: agent a flooded agent b with 1,001 messages"),
    ],
)
async def test_a_misbehaving_agent_is_named_with_its_line(monkeypatch, how, text):
    monkeypatch.setattr(limits, "MAX_CALLBACKS_PER_INSTANT", 1000)
    monkeypatch.setattr(limits, "MAX_MESSAGES_PER_INSTANT", 1000)
    monkeypatch.setattr(limits, "MAX_STEP_CPU_SECONDS", 0.2)
    process = await Process(hosted_examples.misbehave, {"how": how}, began=time.time()).run()
    with pytest.raises(AgentError, match=text + r".*hosted_examples\.py, line \d+"):
        raise process.errors[0]
    assert process.sent == ["hello"]
    assert process.agent.telemetry["a"].latest == {"before": 1.0}


async def record_twice(node):
    node.record(loss=2)
    await asyncio.sleep(0)
    node.record(loss=1)
    assert not node.rules["fails"]


@pytest.mark.parametrize("fails", [False, True])
async def test_the_last_measurements_are_recorded_although_their_tick_has_a_sample(monkeypatch, fails):
    monkeypatch.setattr(RunClock, "__call__", lambda self: 0.075)  # `node.record` takes sample 7
    process = await Process(record_twice, {"fails": fails}, began=time.time()).run()
    payloads = process.agent.telemetry["a"].take_due_payloads(0.0)
    last = decode_batch(payloads[-1], "a")
    assert (last.rounds[-1], last.values[-1, 0]) == (8, 1)


async def test_the_earliest_start_counts_also_after_a_restart(tmp_path):
    start = {"began_file": str(tmp_path / "began")}
    clock = RunClock(start, "launch")
    for began in (200.0, 100.0, 300.0):
        clock.begin_at(began)
    assert clock.began == RunClock(start, "launch").began == 100.0
