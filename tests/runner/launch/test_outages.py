"""Test that an outage of the broker is named: in a notice for async agents, and in the error of a stall."""

import asyncio
import itertools
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.broker.limited import LimitedBroker
from vicinal import RunFailed, run_async
from vicinal.broker import topics
from vicinal.broker.transport import Address
from vicinal.mechanisms import Say
from vicinal.node._process import report_format
from vicinal.node._process.standalone import StandaloneHost
from vicinal.runner._launch import broker_run, interruptions
from vicinal.runner._launch.interruptions import InterruptionLog
from vicinal.runner._launch.report_collector import ReportCollector
from vicinal.runner._launch.stall_timer import StallTimer
from vicinal.topologies import load_scenario

BROKER_KILL = 'faults.event=[{kind="broker-kill", at=1}]'
WAITING = "agent a waits for b"


@pytest.fixture(autouse=True)
def let_agents_import_the_tests(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))  # a dependency also installs `tests`


def notices_after(reports, *overrides):
    notices = []
    log = InterruptionLog(notices.append)
    log.broker = Address("lab", 1883)
    for agent, incarnation, outages in reports:
        report = {"incarnation": incarnation, "outages": outages}
        log.note_report(agent, report)
        assert "outages" not in report
    log.warn_of_outages(load_scenario("star-9", overrides))
    return notices


@pytest.mark.parametrize(
    ("reports", "text"),
    [
        ([("a", 0, (1, 1.0)), ("a", 0, (1, 4.0))], "agent a lost its connection to {} once, for 4.0 s;"),
        ([("a", 0, (1, 1.0)), ("a", 1, (2, 4.0))], "agent a lost its connection to {} 3 times, for 5.0 s in"),
        (
            [("b", 0, (1, 3.0)), ("a", 0, (2, 1.0))],
            "agents a, b lost their connection to {} up to 2 times, for up to 3.0 s in total;",
        ),
    ],
)
def test_one_notice_sums_the_outages_of_all_incarnations(reports, text):
    (notice,) = notices_after(reports)
    assert notice.startswith(text.format("the broker mqtt://lab:1883"))


@pytest.mark.parametrize(
    ("faults", "count", "is_noticed"),
    [(BROKER_KILL, 1, False), (BROKER_KILL, 2, True), ("faults.loss=0.1", 1, True)],
)
def test_only_outages_that_the_faults_explain_get_no_notice(faults, count, is_noticed):
    assert bool(notices_after([("a", 0, (count, 1.0))], faults)) == is_noticed


@pytest.mark.parametrize("quiet", [False, True])
def test_a_quiet_process_leaves_the_notice_to_the_recorder(quiet, capsys):
    start = {"broker": Address("lab", 1883).place(), "agents": [{"part": {"contract": {}}}]}
    process = StandaloneHost(start, None, stay=True, quiet=quiet)
    process._host = SimpleNamespace(outlets={"a": (SimpleNamespace(telemetry={}), None)})
    process._queue_result({"type": "result", "agent": "a", "result": 1, "outages": (1, 4.0)})
    assert ("agent a lost its connection" in capsys.readouterr().err) != quiet


async def explain(address, *, was_lost=False, moved=None):
    log = InterruptionLog(pytest.fail)
    log.broker = address
    moved = moved or time.monotonic()
    if was_lost:
        log.note_lost_connection()
    return await log.explain_timeout(60, WAITING, moved)


async def test_a_stall_blames_agents_only_while_the_broker_answers():
    async with LimitedBroker(unavailable=1) as broker:
        address = broker.address
        for _ in ("refused", "accepted"):
            assert f"60 s: {WAITING} (synchrony" in await explain(address)
        assert f"the broker {address} was lost in that time" in await explain(address, was_lost=True)
        assert "broker" not in await explain(address, was_lost=True, moved=time.monotonic() + 10)
    text = await explain(address)
    assert f"60 s: the broker cannot be reached: {address}" in text
    assert "synchrony.step_timeout lets a run wait longer" in text
    assert WAITING not in text


async def test_a_broker_that_hangs_is_named_although_no_connection_was_lost(monkeypatch):
    monkeypatch.setattr(interruptions, "ANSWER_TIMEOUT", 0.05)
    writers = []
    async with await asyncio.start_server(lambda _, writer: writers.append(writer), "127.0.0.1", 0) as server:
        text = await explain(Address(*server.sockets[0].getsockname()))
        for writer in writers:
            writer.close()
    assert "the broker cannot be reached" in text


@pytest.mark.parametrize(
    ("changed", "is_valid"), [({}, True), ({"agent": "stranger"}, False), ({"replayed": "1"}, False)]
)
def test_the_recorder_takes_a_valid_replay_report_for_progress(changed, is_valid):
    notices = []
    collector = ReportCollector(load_scenario("star-9").parts("r"), print, notices.append, print)
    collector.moved = 0.0
    report = {"agent": "a01", "replayed": 1, "logged": 9, "notice": "too long", **changed}
    for _ in range(2):
        collector.receive(topics.report("r", "a00"), report_format.encode_report("replaying", report))
    assert (collector.moved > 0, notices == ["too long"], not collector.rejected) == (is_valid,) * 3
    assert ("agent a01 is stuck in the replay" in collector.describe_stall()) == is_valid


async def wait_until_the_end(node):
    await asyncio.Event().wait()


def count_for_ever(config):
    for k in itertools.count():
        yield Say(k)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
async def test_async_agents_that_lose_the_users_broker_get_a_notice():
    disconnected = []

    def disconnect_once(agent, report):
        if report["round"] and not disconnected:
            disconnected.append(broker.disconnect_all())

    mechanism = {"agent": f"{__name__}:wait_until_the_end", "duration": 4}
    scenario = {"topology": {"edges": [["a", "b"]]}, "mechanism": mechanism}
    async with LimitedBroker() as broker:
        result = await run_async(scenario, broker=str(broker.address), watch=disconnect_once, plot=False)
    lost = f"agents a, b lost their connection to the broker {broker.address} once, for "
    assert sum(notice.startswith(lost) for notice in result.notices) == 1


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
async def test_a_run_in_rounds_names_the_broker_that_has_gone(monkeypatch):
    class ScaledTimer(StallTimer):
        def has_expired(self, moved):
            self.seconds = self.seconds if broker._server.is_serving() else 1.0
            return super().has_expired(moved)

    def stop_broker(agent, report):
        if report["round"]:
            broker._server.close()
            broker.disconnect_all()

    monkeypatch.setattr(broker_run, "StallTimer", ScaledTimer)
    async with LimitedBroker() as broker:
        options = {"broker": str(broker.address), "watch": stop_broker, "overrides": {"record.every": 0}}
        with pytest.raises(RunFailed, match=f"the broker cannot be reached: {broker.address}"):
            await run_async([("a", "b")], count_for_ever, **options)
