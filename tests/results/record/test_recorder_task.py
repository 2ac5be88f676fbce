"""Test the task that records a run, with a fake connection and over a real broker."""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pyarrow.parquet as pq
import pytest

from tests.results.record.test_record import config, payload
from vicinal._results.record.measurements.parquet import ChunkWriter, read_record
from vicinal._results.record.recording import recorder, recorder_task
from vicinal._results.record.recording.failed_record import has_failed_record
from vicinal._results.record.recording.recorder_task import RecorderTask
from vicinal.broker import topics
from vicinal.broker.access import agent_grant, recorder_grant
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import BrokerUnreachable, Transport
from vicinal.node._process.host import TELEMETRY_INTERVAL
from vicinal.node._process.timer_loop import MAX_BACKOFF_SECONDS

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

WAIT = 30


class FakeTransport(Transport):
    """A fake broker connection whose messages are delivered by the test."""

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.subscribed: list[str] = []
        self.closed = False
        self.on_subscribe: Any = lambda: None

    async def open(self, timeout: float = 5.0) -> None:
        pass

    async def subscribe(self, topics, timeout: float = 5.0) -> None:
        self.subscribed += topics
        self.on_subscribe()

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> None:
        raise AssertionError("a recorder publishes nothing")

    async def close(self) -> None:
        self.closed = True

    def deliver(self, agent: str, *args: Any, **fields: Any) -> None:
        self.on_message(topics.telemetry("r1", agent), payload(*args, **fields))


class Observed(RecorderTask):
    """A recorder that keeps what it has told its owner."""

    def __init__(self, config: recorder.RecorderConfig) -> None:
        self.warnings: list[str] = []
        self.acknowledgements: list[Any] = []
        self.subscriptions: list[None] = []
        self.news = asyncio.Event()
        super().__init__(
            config,
            self.warnings.append,
            recorded=lambda marks: (self.acknowledgements.append(marks), self.news.set()),
            again=lambda: (self.subscriptions.append(None), self.news.set()),
            over=self.news.set,
        )

    async def until(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(WAIT):
            while not condition():
                self.news.clear()
                await self.news.wait()

    async def end_by_itself(self) -> None:
        await self.until(lambda: not self.recording)
        await self.stop()


@pytest.fixture
def transports(monkeypatch: pytest.MonkeyPatch) -> list[FakeTransport]:
    """The fake connections that the recorder has made."""
    made: list[FakeTransport] = []

    def make(client: str, *how: Any) -> Transport:
        made.append(FakeTransport(*how))
        return made[-1]

    monkeypatch.setattr(recorder_task, "make_transport", make)
    monkeypatch.setattr(recorder_task, "FLUSH_EVERY", 1e9)
    return made


@pytest.fixture
async def one(tmp_path: Path, transports: list[FakeTransport]) -> AsyncIterator[Observed]:
    """A recorder of the agents a and b that has subscribed."""
    observed = Observed(config(tmp_path))
    await observed.start()
    yield observed
    await observed.stop()
    assert all(transport.closed for transport in transports)
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("vicinal-recorder")]


async def test_it_ends_by_itself_when_every_agent_sent_its_last_batch(one, transports, tmp_path):
    (transport,) = transports
    assert transport.subscribed == ["r1/+/telemetry"]
    transport.deliver("a")
    transport.deliver("a", rounds=(5,), first=2, last=True)
    transport.on_message("r1/a/telemetry", b"garbage")
    transport.deliver("b", columns=(), rounds=(), last=True)
    await one.end_by_itself()
    assert (one.acknowledgements, one.warnings) == ([[("a", 0, 0, 4), ("b", 0, 0, 1)]], [])
    assert read_record(tmp_path).series("allocation")[0].tolist() == [3, 4, 5]


async def test_it_drains_before_it_stops(one, transports, tmp_path):
    # This broker delivers one last batch before it acknowledges the second subscription.
    transports[0].on_subscribe = lambda: transports[0].deliver("b", last=True)
    await one.stop()
    assert one.warnings == ["the record is incomplete: the last batch of a did not arrive"]
    assert len(read_record(tmp_path)) == 4


async def test_a_cancelled_stop_keeps_the_rows_that_have_arrived(one, transports, tmp_path):
    transports[0].deliver("a")
    stopping = asyncio.create_task(one.stop())
    transports[0].subscribe = lambda *_: (stopping.cancel(), asyncio.Future())[1]  # a broker that hangs
    with pytest.raises(asyncio.CancelledError):
        await stopping
    assert not one.recording
    assert len(read_record(tmp_path)) == 4


async def test_a_full_buffer_is_written_at_once(one, transports, tmp_path, monkeypatch):
    monkeypatch.setattr(recorder, "CHUNK_ROWS", 4)
    transports[0].deliver("a")
    await one.until(lambda: one.acknowledgements)
    assert len(read_record(tmp_path)) == 4


async def test_the_loop_goes_on_receiving_while_the_disk_is_slow(one, transports, tmp_path, monkeypatch):
    loop, is_writing, may_finish = asyncio.get_running_loop(), asyncio.Event(), threading.Event()
    write = ChunkWriter.write

    def write_slowly(writer, batches):
        loop.call_soon_threadsafe(is_writing.set)
        assert may_finish.wait(WAIT)
        return write(writer, batches)

    monkeypatch.setattr(ChunkWriter, "write", write_slowly)
    monkeypatch.setattr(recorder, "CHUNK_ROWS", 4)
    transports[0].deliver("a", last=True)
    await is_writing.wait()
    transports[0].deliver("b", last=True)
    assert not one.acknowledgements
    may_finish.set()
    await one.end_by_itself()
    assert (one.acknowledgements, one.warnings) == ([[("a", 0, 0, 3)], [("b", 0, 0, 3)]], [])
    assert len(read_record(tmp_path)) == 8


def test_a_row_is_due_on_the_disk_within_a_second():
    assert TELEMETRY_INTERVAL + MAX_BACKOFF_SECONDS + recorder_task.FLUSH_EVERY < 1


async def test_it_reconnects_and_receives_the_missed_rows(one, transports, tmp_path):
    transports[0].deliver("a")
    transports[0].on_lost("closed by the broker")
    await one.until(lambda: len(one.subscriptions) == 2)
    _, second = transports
    assert second.subscribed == ["r1/+/telemetry"]
    second.deliver("a", rounds=(7, 8), first=4, last=True)  # rows 2 and 3 were lost with the connection
    second.deliver("a", rounds=(5, 6), first=2)
    second.deliver("a", rounds=(7, 8), first=4, last=True)
    second.deliver("b", columns=(), rounds=(), last=True)
    await one.end_by_itself()
    assert (len(read_record(tmp_path)), one.warnings) == (12, [])


async def test_rows_are_acknowledged_once_stored_and_again_when_repeated(transports, tmp_path, monkeypatch):
    monkeypatch.setattr(recorder_task, "FLUSH_EVERY", 0.01)
    one = Observed(config(tmp_path))
    await one.start()
    for _ in range(2):
        transports[0].deliver("a")
        await one.until(lambda: one.acknowledgements)
        assert one.acknowledgements.pop() == [("a", 0, 0, 2)]
        assert len(read_record(tmp_path)) == 4
    await one.stop()


async def test_rows_that_will_never_come_make_the_record_incomplete(one, transports):
    transports[0].deliver("a", floor=7, first=7, last=True)
    transports[0].deliver("b", columns=(), rounds=(), last=True)
    await one.end_by_itself()
    (warning,) = one.warnings
    assert "7 rows of a are missing" in warning
    assert has_failed_record(one.warnings)


async def test_a_broker_that_refuses_is_reported(transports, tmp_path, monkeypatch):
    async def refuse(self, timeout):
        raise BrokerUnreachable(f"{self.address}: connection refused")

    monkeypatch.setattr(FakeTransport, "open", refuse)
    one = Observed(config(tmp_path))
    await one.start()
    await one.end_by_itself()
    assert one.warnings == [
        "the recorder failed: mqtt://127.0.0.1:1883: connection refused; the run continues unrecorded"
    ]


async def test_a_full_disk_is_reported_with_path_and_cause(one, transports, monkeypatch):
    def full(*_: Any, **__: Any) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(pq.ParquetWriter, "write_table", full)
    transports[0].deliver("a", last=True)
    transports[0].deliver("b", last=True)
    await one.end_by_itself()
    (warning,) = one.warnings
    assert "part-00000.parquet: No space left on device" in warning
    assert not one.acknowledgements


async def test_a_directory_that_is_not_there_is_reported(transports, tmp_path):
    one = Observed(config(tmp_path / "absent"))
    await one.start()
    await one.end_by_itself()
    (warning,) = one.warnings
    assert "No such file" in warning


# --- over a real broker -----------------------------------------------------------------------------------


@contextlib.asynccontextmanager
async def recording(directory: Path) -> AsyncIterator[tuple[Observed, Transport, EmbeddedBroker]]:
    """Yield a subscribed recorder, agent a's connection and the broker."""
    grant = recorder_grant("r1")
    agent = agent_grant("r1", "a", ["b"], ["b"])
    async with EmbeddedBroker([grant, agent]) as broker:
        own, agents = (replace(broker.address, user=x.user, password=x.password) for x in (grant, agent))
        one = Observed(replace(config(directory), address=own, agents=("a",)))
        connection = make_transport("builtin", agents, "r1-a", lambda topic, payload: None)
        try:
            await one.start()
            await connection.open()
            yield one, connection, broker
        finally:
            await connection.close()
            await one.stop()


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
async def test_it_writes_what_an_agent_publishes_and_ends_with_it(tmp_path: Path):
    async with recording(tmp_path) as (one, agent, _):
        for k in range(50):
            agent.publish("r1/a/telemetry", payload(rounds=(k,), first=k))
        agent.publish("r1/a/telemetry", b"garbage")
        agent.publish("r1/a/telemetry", payload(columns=(), rounds=(), first=50, last=True))
        await one.end_by_itself()
    assert not one.warnings
    assert read_record(tmp_path).series("price")[0].tolist() == list(range(50))


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
async def test_it_listens_again_when_its_broker_was_killed_and_is_back(tmp_path: Path):
    async with recording(tmp_path) as (one, agent, broker):
        agent.publish("r1/a/telemetry", payload())
        await one.until(lambda: one.acknowledgements == [[("a", 0, 0, 2)]])
        os.kill(broker.pid, signal.SIGKILL)
        await broker.wait_ended()
        await broker.restart()
        await one.until(lambda: len(one.subscriptions) == 2)
        again = make_transport("builtin", agent.address, "r1-a-1", lambda topic, payload: None)
        await again.open()
        again.publish("r1/a/telemetry", payload(rounds=(5, 6), first=2, last=True))
        await one.end_by_itself()
        await again.close()
    assert not one.warnings
    assert read_record(tmp_path).series("price")[0].tolist() == [3, 4, 5, 6]


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
async def test_without_a_broker_it_stops_with_its_rows(tmp_path: Path):
    async with recording(tmp_path) as (one, agent, broker):
        agent.publish("r1/a/telemetry", payload())
        await one.until(lambda: one.acknowledgements)
        await broker.stop()
    assert one.warnings == ["the record is incomplete: the last batch of a did not arrive"]
    assert len(read_record(tmp_path)) == 4
