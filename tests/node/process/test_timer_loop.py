"""Test when a host's timer loop wakes up and reports progress. All time is virtual."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.node.process.virtual_time import START, elapsed, in_virtual_time
from vicinal.node._process.timer_loop import (
    MAX_AGENTS_PER_REPORT,
    MAX_BACKOFF_SECONDS,
    MIN_SLEEP_SECONDS,
    PROGRESS_INTERVAL,
    TIMER_INTERVAL,
    ProgressReporter,
    TimerPacer,
)


def driver(due_in, precise=False):
    return SimpleNamespace(deadline=START + due_in, needs_precise_timer=precise, is_asynchronous=False)


@pytest.mark.parametrize(
    ("drivers", "idle", "message_at", "wakes_at"),
    [
        pytest.param([driver(0.02)], False, 9, TIMER_INTERVAL, id="busy"),
        pytest.param([driver(0.03, True), driver(0.02, True)], False, 9, 0.02, id="retransmission"),
        pytest.param([driver(-1, True)], True, 9, MIN_SLEEP_SECONDS, id="overdue"),
        pytest.param([driver(3), driver(2)], True, 9, 2, id="deadline"),
        pytest.param([driver(7)], True, 9, 5, id="telemetry"),
        pytest.param([driver(7)], True, 1, 1 + TIMER_INTERVAL, id="message"),
    ],
)
@in_virtual_time
async def test_the_loop_sleeps_until_there_is_work(drivers, idle, message_at, wakes_at):
    activity = asyncio.Event()
    asyncio.get_running_loop().call_later(message_at, activity.set)
    await TimerPacer(drivers, 1, activity).sleep(idle=idle, next_telemetry=START + 5)
    assert elapsed() == wakes_at


@in_virtual_time
async def test_the_loop_slows_down_only_while_it_wakes_up_late():
    pacer = TimerPacer([driver(9)], 1, asyncio.Event())
    durations = []
    for lag in (1, 0, 0):
        asyncio.get_running_loop().lag = lag
        before = elapsed()
        await pacer.sleep(idle=False, next_telemetry=START)
        durations.append(elapsed() - before)
    assert durations[1:] == pytest.approx([TIMER_INTERVAL + MAX_BACKOFF_SECONDS, TIMER_INTERVAL])


def hosted(agents, has_suspects=False):
    return SimpleNamespace(
        agents=agents, driver=SimpleNamespace(has_suspects=has_suspects), progress_report=str
    )


@pytest.mark.parametrize(("has_suspects", "steps"), [(False, [0, 2, 5]), (True, [0, 2, 4, 6])])
def test_progress_is_reported_at_intervals_while_there_is_news(has_suspects, steps):
    sent = []
    reporter = ProgressReporter([hosted("a"), hosted("b", has_suspects)], lambda message: sent.append(step))
    for step in range(8):
        now = START + step * PROGRESS_INTERVAL
        reporter.report_if_due(now, was_active=step in (1, 5), backoff=PROGRESS_INTERVAL / 2)
    assert sent == steps


def test_many_agents_are_reported_in_turns():
    agents = range(2 * MAX_AGENTS_PER_REPORT)
    sent = []
    reporter = ProgressReporter([hosted(agents)], sent.append)
    for step in range(8):
        reporter.report_if_due(START + step, was_active=step == 4, backoff=0.0)
    assert len(sent) == 4
    assert [name for message in sent for name in message["agents"]] == [*agents, *agents]
