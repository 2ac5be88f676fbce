"""Scheduling of faults by round instead of by time, so that they hit mid-run on any machine."""

import asyncio
from typing import TYPE_CHECKING, Any

from vicinal.runner._launch.faults.fault_injector import FaultInjector
from vicinal.runner._launch.launch_state import LaunchState

if TYPE_CHECKING:
    import pytest

# This setting delays each message by at least 10 ms, so that a run cannot get ahead of the test. The proxy
# that adds the delay runs in the test process, so the run also waits whenever that process stalls.
SLOWLY = "faults.delay=[0.01,0.02]"
LOOK_EVERY = 0.01  # seconds


def strike_in_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make faults occur at given rounds instead of at given times. A fault with ``at = 20`` occurs once any
    agent has reached round 20, even if the computation has restarted since.

    Progress is reported five times per second, so with ``SLOWLY`` a fault may be up to twenty rounds late.
    The run must be long enough for that.
    """
    furthest = 0
    take_in = LaunchState.handle_host_message

    def heard(self: LaunchState, host: int, message: dict[str, Any]) -> None:
        nonlocal furthest
        take_in(self, host, message)
        furthest = max([furthest, *(info["round"] for info in self.progress.values())])

    async def until(chaos: FaultInjector, at: float) -> None:
        await asyncio.sleep(LOOK_EVERY)  # let the previous fault take effect
        while at > furthest:  # noqa: ASYNC110  # there is no event to wait on
            await asyncio.sleep(LOOK_EVERY)

    monkeypatch.setattr(LaunchState, "handle_host_message", heard)
    monkeypatch.setattr(FaultInjector, "_sleep_until", until)
