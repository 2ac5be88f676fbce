"""Give an async agent's record a row for each tick, without waking the agent for it."""

import asyncio
import math
import threading
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from vicinal.node._process.async_agents.reports import sample_number

if TYPE_CHECKING:
    from vicinal.node._driver.telemetry import TelemetryBuffer

# Rows that are written together lie at least this far apart, and are no more than so many. With a finer tick
# or a longer hold-up, they are spread evenly, or else writing them could take longer than they cover.
_MIN_SPACING_SECONDS = 0.001
_MAX_ROWS_AT_ONCE = 1024
# The share of a tick within which it counts as falling on the end of the run.
_END_MARGIN = 1e-6


class TickSampler:
    """The samples of one agent. Sample k has the measurements that held k ticks after the start of the run.

    Measurements stay the same between two calls of ``node.record``. So it is enough to call ``catch_up``
    before each change, and before the host publishes.

    Args:
        telemetry: takes the rows.
        clock: returns the seconds of the run.
        tick, duration: the seconds between two samples, and those of the run.
        is_recorded: whether the agent has rows. Otherwise only its progress reports need the latest sample.
        hurry: tells the host that a long estimate waits to be published.
    """

    def __init__(
        self,
        telemetry: TelemetryBuffer,
        clock: Callable[[], float],
        tick: float,
        duration: float,
        *,
        is_recorded: bool,
        hurry: Callable[[], None],
    ) -> None:
        self._telemetry = telemetry
        self._clock = clock
        self._tick = tick
        self._before_end = duration - _END_MARGIN * tick  # a tick at the end is left to `add_last`
        self._max_rows = _MAX_ROWS_AT_ONCE if is_recorded else 1
        self._hurry = hurry
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self._sampled = -1  # the number of the latest sample

    def catch_up(self, measurements: Mapping[str, float]) -> None:
        """Record these measurements for the ticks since the last call. A thread of the agent may call it."""
        newest = sample_number(min(self._clock(), self._before_end), self._tick)
        if newest <= self._sampled:
            return
        if threading.get_ident() == self._thread:
            self._sample_until(newest, measurements)
        else:
            self._loop.call_soon_threadsafe(self._sample_until, newest, dict(measurements))

    def add_last(self, measurements: Mapping[str, float]) -> None:
        """Record the measurements with which the agent ends, under the next tick."""
        self.catch_up(measurements)
        self._sampled += 1
        if measurements:
            self._telemetry.add_round(self._sampled, measurements, time.time())

    def _sample_until(self, newest: int, measurements: Mapping[str, float]) -> None:
        missed = newest - self._sampled
        if missed > 0 and measurements:
            stride = math.ceil(max(_MIN_SPACING_SECONDS / self._tick, missed / self._max_rows))
            numbers = range(newest, self._sampled, -stride)[::-1]
            began = time.time() - self._clock()
            self._telemetry.add_rounds([(k, began + k * self._tick) for k in numbers], measurements)
            if self._telemetry.has_new_vector:
                self._hurry()
        self._sampled = max(self._sampled, newest)
