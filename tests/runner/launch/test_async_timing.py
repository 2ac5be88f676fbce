"""The end of a run of async agents, at the moment in which a process exits."""

import asyncio
from types import SimpleNamespace

import pytest

from vicinal.runner._launch.async_timing import AsyncRunTimer
from vicinal.runner._launch.launch_state import LaunchState


@pytest.mark.parametrize(("code", "died"), [(0, []), (-9, ["a"])])
def test_a_process_that_exits_in_order_as_the_duration_ends_has_not_died(code, died):
    async def end_run():
        state = LaunchState([["a"], ["b"]], lambda agent, progress: None, lambda text: None)
        state.reports.update(a={}, b={})
        state.outcome.set_result(None)
        loaded = SimpleNamespace(spec=SimpleNamespace(mechanism=SimpleNamespace(duration=0.0)))
        # The first process is gone, but the runner is still reading its last messages.
        await AsyncRunTimer(loaded, state, SimpleNamespace(pids={1: 1234})).end_at_duration()
        state.handle_host_exit(0, code)
        return state

    assert list(asyncio.run(end_run()).roll.died) == died
