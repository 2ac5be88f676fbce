"""How the page follows a run in progress, with a stand-in for the broker and a clock that is set by hand."""

import asyncio
import json
from contextlib import aclosing
from types import SimpleNamespace

import pytest

from tests.show.page.followed_runs import (
    STARTED,
    Recorder,
    open_follower,
    read_event_data,
    read_shown,
    write_failure,
)
from tests.show.page.test_follow import batch
from vicinal._results.record.journal.events import RunEventLog
from vicinal._results.record.run_files.directory import mark_run_ended, mark_run_live
from vicinal._show.page import event_stream, run_follower
from vicinal._show.page.event_stream import UpdateBroadcaster, encode_frames
from vicinal._show.page.run_follower import MAX_CONNECTION_LOSSES, READ_EVERY, STABLE_CONNECTION_SECONDS
from vicinal.broker import topics
from vicinal.interface._run_data.record import Record
from vicinal.node._driver.status import JOIN, AgentStatus


class FakeConnection:
    """A connection that the test opens and loses. It uses no socket."""

    def __init__(self):
        self.kept = asyncio.Event()
        self.end = asyncio.get_running_loop().create_future()
        self.closed = asyncio.Event()

    async def keep(self, filters, on_open, *, patient, on_loss):
        self.open = on_open
        self.lose = on_loss
        self.kept.set()
        await self.end

    async def close(self):
        self.closed.set()


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=100.0, monotonic=lambda: clock.now, time_ns=lambda: 0)
    monkeypatch.setattr(run_follower, "time", clock)
    return clock


@pytest.fixture
def follower(tmp_path, monkeypatch):
    monkeypatch.setattr(run_follower, "POLL_SECONDS", 0)
    mark_run_live(tmp_path)
    return open_follower(tmp_path)


@pytest.fixture
async def connection(follower, tmp_path, monkeypatch):
    connection = FakeConnection()
    monkeypatch.setattr(run_follower, "ReconnectingConnection", lambda *arguments: connection)
    monkeypatch.setattr(run_follower, "Address", SimpleNamespace(at=lambda *arguments: None))
    mark_run_live(tmp_path, client="", broker="", observer={"user": "", "password": "", "client_id": ""})
    await follower._poll_directory()
    await connection.kept.wait()
    yield connection
    connection.end.cancel()
    await connection.closed.wait()


@pytest.fixture
async def browser(follower):
    """Yield a function that returns the next update of a browser that knows the run's first status."""
    broadcaster = UpdateBroadcaster(follower)
    stream = broadcaster.events()

    async def read_update():
        broadcaster.queue_changes()
        return read_event_data(await anext(stream))

    await anext(stream)
    status = (await read_update())["run"]
    assert (status["live"], status["connected"], status["states"]) == (True, False, "---")
    yield read_update
    await stream.aclose()


def measure(follower):
    follower.receive(topics.telemetry("run", "b"), batch("run", "b", x=1.5))


async def test_a_browser_learns_that_an_agent_joins_and_is_up_with_its_first_measurement(follower, browser):
    follower.receive(topics.status("run", "b"), AgentStatus(JOIN, 0, 0, "d", "n").pack())
    assert (await browser())["run"]["states"] == "-j-"
    measure(follower)
    update = await browser()
    assert update["run"]["states"] == "-u-"
    # Round 3 has frame 4, because the first frame is the start.
    assert [update[key] for key in ("begin", "end", "round", "began")] == [4, 5, 3, STARTED]


async def test_a_cleared_status_changes_nothing(follower, browser):
    follower.receive(topics.status("run", "b"), b"")
    measure(follower)
    assert "run" not in await browser()
    assert not follower.rejected


async def test_a_browser_learns_of_faults_and_of_the_brokers_connection(
    follower, browser, connection, tmp_path
):
    RunEventLog(tmp_path, pytest.fail).log_event("crash", "", ["c", "hidden"])
    await follower._poll_directory()
    assert [event["agents"] for event in (await browser())["run"]["events"]] == [[2]]
    assert open_follower(tmp_path).events == follower.events
    connection.open()
    assert (await browser())["run"]["connected"]
    connection.lose("")
    assert not (await browser())["run"]["connected"]


@pytest.mark.parametrize("has_failed", [True, False])
async def test_at_the_end_a_browser_reloads_the_whole_record(
    follower, browser, connection, tmp_path, has_failed
):
    measure(follower)
    generation = (await browser())["generation"]
    Recorder(tmp_path).record(5, 2.5)
    RunEventLog(tmp_path, pytest.fail).log_event("down", "")
    (write_failure if has_failed else mark_run_ended)(tmp_path)
    await follower.follow()
    update = await browser()
    assert update["generation"] > generation
    assert read_shown(follower) == {5: 2.5}
    status = update["run"]
    assert (status["live"], status["states"], len(status["events"])) == (False, "---", 1)
    assert status["outcome"] == ({"failed": "a said nothing"} if has_failed else None)
    assert connection.closed.is_set()


async def test_files_are_read_rarely_only_while_the_broker_delivers(follower, connection, clock, tmp_path):
    recorder = Recorder(tmp_path)

    async def is_read(round_):
        recorder.record(round_, 1.0)
        await follower._poll_directory()
        return round_ in read_shown(follower)

    connection.open()
    clock.now += 60
    assert await is_read(0)
    assert not await is_read(1)
    clock.now += READ_EVERY
    assert await is_read(2)
    connection.lose("")
    assert await is_read(3)
    connection.open()  # the broker has not delivered the rounds just before
    assert await is_read(4)
    assert list(read_shown(follower)) == [0, 1, 2, 3, 4]


def test_a_file_that_is_still_being_written_does_not_spoil_a_live_run(follower, tmp_path):
    (tmp_path / "telemetry.parquet").write_text("PAR1")
    assert open_follower(tmp_path).live


def test_a_live_run_is_opened_without_rereading_files_that_may_have_been_merged(
    follower, tmp_path, monkeypatch
):
    def scan(record):
        yield pytest.fail("the files were read again")

    Recorder(tmp_path).record(5, 2.5)
    monkeypatch.setattr(Record, "_scan", scan)
    assert read_shown(open_follower(tmp_path)) == {5: 2.5}


async def test_the_broker_is_given_up_after_enough_quick_losses_in_a_row(connection, clock):
    brief = [0.1] * (MAX_CONNECTION_LOSSES - 1)
    for seconds in [*brief, STABLE_CONNECTION_SECONDS, *brief]:
        assert not connection.end.cancelled()
        connection.open()
        clock.now += seconds
        connection.lose("")
    assert connection.end.cancelled()


async def test_a_follower_that_is_cancelled_closes_its_connection(follower, connection):
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await follower.follow()
    assert connection.closed.is_set()


async def test_an_unexpected_error_of_the_connection_is_raised(follower, connection, tmp_path):
    connection.end.set_exception(ZeroDivisionError())
    await connection.closed.wait()
    write_failure(tmp_path)
    with pytest.raises(ZeroDivisionError):
        await follower.follow()


async def test_a_stream_without_news_is_kept_alive_until_it_is_closed(follower, monkeypatch):
    monkeypatch.setattr(event_stream, "KEEP_ALIVE", 0)
    broadcaster = UpdateBroadcaster(follower)
    async with aclosing(broadcaster.events()) as earlier:
        await anext(earlier)
    measure(follower)  # while no browser listens
    stream = broadcaster.events()
    await anext(stream)
    broadcaster.queue_changes()
    assert "data" not in read_event_data(await anext(stream))
    broadcaster.queue_changes()
    assert (await anext(stream)).startswith("event: alive")
    follower.fail("unread")
    broadcaster.queue_changes()
    broadcaster.close()
    assert await anext(stream, "ended") == "ended"


@pytest.mark.parametrize("name", ["x", "xx", "xxx", "xxxx"])
def test_the_frames_numbers_are_aligned_after_a_header_of_any_length(follower, name):
    follower.receive(topics.telemetry("run", "b"), batch("run", "b", **{name: 1.5}))
    body = encode_frames(follower)
    start = 4 + int.from_bytes(body[:4], "little")
    assert start % 4 == 0
    assert json.loads(body[4:start])["names"] == [name]


async def test_rows_reach_the_page_although_their_files_are_joined(follower, tmp_path, monkeypatch):
    monkeypatch.setattr("vicinal._results.record.measurements.chunks._JOIN_FROM", 3)
    monkeypatch.setattr("vicinal._results.record.measurements.chunks._JOINED_AT_ONCE", 3)
    recorder, read = Recorder(tmp_path), run_follower.record.read_record_files
    recorder.record(0, 0.5)
    recorder.record(1, 1.5)
    with monkeypatch.context() as patch:  # the files are joined between their listing and their reading
        patch.setattr(
            run_follower.record, "read_record_files", lambda files: recorder.record(2, 2.5) or read(files)
        )
        await follower._poll_directory()
    await follower._poll_directory()
    assert read_shown(follower) == {0: 0.5, 1: 1.5, 2: 2.5}
