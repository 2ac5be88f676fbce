"""The end of a run of async agents, at the moment in which a process exits."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from vicinal.node._driver.traffic import MessageCounters
from vicinal.node._process.async_agents.reports import build_async_counters
from vicinal.runner._launch.async_timing import AsyncRunTimer
from vicinal.runner._launch.launch_state import LaunchState


@pytest.mark.parametrize(("code", "died"), [(0, []), (-9, ["a"])])
def test_a_process_that_exits_in_order_as_the_duration_ends_has_not_died(code, died):
    async def end_run():
        state = LaunchState([["a"], ["b"]], lambda agent, progress: None, lambda text: None)
        state.reports.update(a={}, b={})
        state.outcome.set_result(None)
        loaded = SimpleNamespace(rules={"duration": 0.0})
        # The first process is gone, but the runner is still reading its last messages.
        await AsyncRunTimer(loaded, state, SimpleNamespace(pids={1: 1234})).end_at_duration()
        state.handle_host_exit(0, code)
        return state

    assert list(asyncio.run(end_run()).roll.died) == died


def test_a_restart_after_the_outcome_costs_no_final_report():
    counters = build_async_counters(0, MessageCounters(), Counter())
    progress = {"state": "playing", "round": 0, "free": False, "not_durable": None, "epoch": 1, **counters}

    def result(agent, epoch):
        report = {"agent": agent, "epoch": epoch, "result": {}, "rounds": 1, "absent": {}, "neighbours": []}
        return {"type": "result", **report, **counters}

    async def restart_late():
        state = LaunchState([["a"], ["b"]], lambda agent, progress: None, lambda text: None)
        state.handle_host_message(0, result("a", 0))
        state.handle_host_message(1, result("b", 0))
        assert state.outcome.done()
        state.handle_host_message(0, {"type": "progress", "agents": {"a": progress}})
        state.handle_host_message(1, result("b", 1))
        return {agent: report["epoch"] for agent, report in state.reports.items()}

    assert asyncio.run(restart_late()) == {"a": 0, "b": 0}
