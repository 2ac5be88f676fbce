"""The clock of a connected node."""

import asyncio
import time
from collections.abc import Callable
from typing import NoReturn

from vicinal._base.system.elapsed_time import read_elapsed_seconds

# The clocks are compared at this interval, and may differ by this much without a warning. Both are arbitrary.
_COMPARISON_SECONDS = 3.0
_TOLERATED_SECONDS = 1.0


class UnixClock:
    """The Unix time at the start, plus the time that has elapsed since.

    It does not follow the system's clock, because no simulation tries a clock that jumps.

    Args:
        warn: called with a text whenever the system's clock has departed from this one.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._origin = time.time() - read_elapsed_seconds()
        self._warn = warn
        self._reported_difference = 0.0

    def __call__(self) -> float:
        return self._origin + read_elapsed_seconds()

    def measure_difference(self) -> float:
        """Return the seconds by which the system's clock is ahead of this one."""
        return time.time() - self()

    def resume_from(self, saved_time: float) -> None:
        """Go on from the time of the store's last write, if the system's clock is behind that."""
        lead = saved_time - self()
        self._origin += max(lead, 0.0)
        if lead > _TOLERATED_SECONDS:
            self._reported_difference = -lead
            self._warn(
                f"its store was written {lead:,.0f} s after the time that the system's clock shows, and "
                "node.time() goes on from there. If that clock is right now, keep the node stopped for so "
                "long, or give it a new store"
            )

    async def watch_system_clock(self) -> NoReturn:
        """Warn each time that the system's clock is set, unless it then agrees with this one."""
        while True:
            await asyncio.sleep(_COMPARISON_SECONDS)
            difference = self.measure_difference()
            if abs(difference - self._reported_difference) <= _TOLERATED_SECONDS:
                continue
            self._reported_difference = difference
            if abs(difference) > _TOLERATED_SECONDS:
                self._warn(
                    f"the system's clock has been set, and is {abs(difference):,.0f} s "
                    f"{'ahead of' if difference > 0 else 'behind'} node.time(), which goes on counting "
                    "elapsed time. Start the node only after the clock is set"
                )
