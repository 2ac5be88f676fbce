"""Test that a run which fails before its first round does not also complain about its record."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from vicinal.node._driver.states import JOINING, PLAYING
from vicinal.runner._launch.broker_run import _Launch
from vicinal.runner._launch.launch_state import LaunchState


@pytest.mark.parametrize(("second", "have_begun"), [(JOINING, False), (PLAYING, True)])
async def test_the_record_misses_nothing_while_all_agents_are_joining(second, have_begun):
    state = LaunchState([["a"], ["b"]], lambda agent, progress: None, lambda text: None)
    state.progress.update(a={"state": JOINING}, b={"state": second})
    recorder = AsyncMock()
    await _Launch._stop_recorder(SimpleNamespace(state=state), recorder)
    recorder.stop.assert_awaited_once_with(agents_have_begun=have_begun, killed=set())
