"""Test what a host reports about replays and lost connections. All time is virtual."""

import asyncio
import signal
from types import SimpleNamespace

import pytest

from tests.node.process.memory_broker import RunningHost, configs_of
from tests.node.process.test_async_agents import async_configs, count_tenths
from tests.node.process.virtual_time import UNIX_START, in_virtual_time
from vicinal.broker.transport import BrokerUnreachable, NotPermitted
from vicinal.node._process import replay_progress
from vicinal.node._process.host import Host
from vicinal.node.protocol.errors import AgentError


@pytest.fixture(autouse=True)
def restore_signal_handler():
    before = signal.getsignal(signal.SIGVTALRM)
    yield
    signal.signal(signal.SIGVTALRM, before)


def let_steps_take(seconds, monkeypatch):
    """Let this much time pass between any two readings of the replay's clock."""
    times = (seconds * k for k in range(1000))
    monkeypatch.setattr(replay_progress, "time", SimpleNamespace(monotonic=times.__next__))


@pytest.mark.parametrize("tick", [None, 0.1])
@in_virtual_time
async def test_a_restarted_agent_reports_each_step_of_its_replay(tick, tmp_path, monkeypatch):
    configs = configs_of(["ab"], {"rounds": 4}, tick=tick)
    first = RunningHost("ab", configs, stores={"b": str(tmp_path)}, sync=False)
    start = {**first.host._start, "agents": [{"part": configs["b"].as_dict()}], "life": 1}
    await asyncio.sleep(5)
    assert first.results().keys() == {"a", "b"}
    let_steps_take(1.0, monkeypatch)
    reports = []
    Host(start, print, reports.append)
    # The first report precedes the step that computes the first message.
    assert [(x["agent"], x["replayed"], x["logged"]) for x in reports] == [
        ("b", k, 4) for k in (0, 0, 1, 2, 3, 4)
    ]


@pytest.mark.parametrize(("on_down", "noticed"), [("wait", []), ("continue", [9, 11])])
def test_quick_steps_share_a_report_which_says_if_the_grace_is_over(on_down, noticed, monkeypatch):
    let_steps_take(0.125, monkeypatch)
    reports = []
    reporter = replay_progress.ReplayReporter(reports.append, 1)
    for k in range(12):
        reporter.report_if_due(configs_of(on_down=on_down, grace=1.0)["a"], k, 11)
    assert [x["replayed"] for x in reports if x["notice"]] == noticed  # step 9 is the first after 1 s
    assert [x["replayed"] for x in reports][:5] == [0, 2, 4, 6, 8]


@in_virtual_time
async def test_an_async_agent_reports_the_outages_before_its_end(broker):
    running = RunningHost("a", async_configs(count_tenths, 20.0), began=UNIX_START)
    await asyncio.sleep(2)
    assert "outages" not in running.progress("a")
    broker.delays = [3.95]  # after the pause of 0.05 s before the first attempt
    broker.disconnect()
    await asyncio.sleep(16)
    assert running.progress("a")["outages"] == (1, pytest.approx(4, abs=1e-3))
    broker.refusals = [BrokerUnreachable()] * 100
    broker.disconnect()
    await asyncio.sleep(10)
    # Only 2 s of the second outage precede the agent's end.
    assert running.results()["a"]["outages"] == (2, pytest.approx(6, abs=0.1))
    assert running.progress("a")["outages"] == running.results()["a"]["outages"]
    assert len(running.told("disconnected")) == 2


@in_virtual_time
async def test_a_refused_subscription_names_only_its_agent(broker):
    running = RunningHost("abc", shared=None)
    broker.refusals = [NotPermitted("too many")]
    with pytest.raises(AgentError, match=r"^agent a: too many$"):
        await running.task
    assert broker.clients == []
