"""The virtual clock and event queue that all agents of a simulation share."""

import heapq
import itertools
import math
import sys
from collections.abc import Callable
from typing import Any

from vicinal._explore.errors import is_verdict

__tracebackhide__ = is_verdict

# The time, a serial number that orders ties, the action or None once cancelled, and the action's arguments.
type ScheduledEvent = list[Any]
_CANCELLED_BEFORE_PURGE = 1000


class VirtualClock:
    """A clock that jumps from event to event.

    Unlike those of ``VirtualNetwork``, its events can be cancelled. Agents cancel most of their timeouts,
    which would otherwise fill the memory until they expire.
    """

    def __init__(self) -> None:
        self.now = 0.0
        self._queue: list[ScheduledEvent] = []
        self._serial = itertools.count()
        self._cancelled = 0
        self._looks = 0  # the events of `call_every`
        self._end = 0.0  # that of the latest `run`

    def time(self) -> float:
        """Return the virtual time in seconds."""
        return self.now

    def call_at(self, when: float, action: Callable[..., object], *args: object) -> ScheduledEvent:
        """Schedule an action, for now if ``when`` has passed. Ties run in the order of scheduling."""
        event = [when if when > self.now else self.now, next(self._serial), action, args]
        heapq.heappush(self._queue, event)
        return event

    def call_first_at(self, when: float, action: Callable[..., object], *args: object) -> None:
        """Schedule an action that precedes those of ``call_at`` at the same time, which must not be past."""
        heapq.heappush(self._queue, [when, next(self._serial) - sys.maxsize, action, args])

    def call_every(self, seconds: float, action: Callable[[int], float | None]) -> None:
        """Call ``action(k)`` at the times ``k * seconds``, for k >= 1. It must only look at the run.

        Between two events, only the first and the last of these calls are made. The action may return the
        next k that it needs even so.
        """
        self._looks += 1
        self.call_at(seconds, self._look, seconds, action, 1)

    def _look(self, seconds: float, action: Callable[[int], float | None], number: int) -> None:
        needed = action(number)
        quiet_until = min(self.find_next_event_time(), self._end)
        number += 1
        if number * seconds < quiet_until:
            last = int(quiet_until / seconds)
            # The last call must precede the event, so that ties are ordered as if none had been left out.
            if last * seconds >= quiet_until:
                last -= 1
            number = max(number, int(min(last, needed or last)))
        self.call_at(number * seconds, self._look, seconds, action, number)

    def is_idle(self) -> bool:
        """Return whether no event is left, apart from the calls of ``call_every``."""
        return len(self._queue) <= self._cancelled + self._looks

    def has_events_ahead(self) -> bool:
        """Return whether any event would still happen. One at an infinite time would not."""
        return any(when < math.inf and action not in (None, self._look) for when, _, action, _ in self._queue)

    def find_next_event_time(self) -> float:
        """Return a time before which nothing happens, apart from the calls of ``call_every``."""
        return self._find_event_time_below(0)

    def _find_event_time_below(self, index: int) -> float:
        """Search the part of the heap that has this root."""
        if index >= len(self._queue):
            return math.inf
        when: float = self._queue[index][0]
        if self._queue[index][2] != self._look:
            return when
        return min(self._find_event_time_below(2 * index + 1), self._find_event_time_below(2 * index + 2))

    def cancel(self, event: ScheduledEvent) -> None:
        """Cancel an event that has not happened yet."""
        event[2] = event[3] = None
        self._cancelled += 1
        if self._cancelled > _CANCELLED_BEFORE_PURGE and 2 * self._cancelled > len(self._queue):
            self._queue[:] = [other for other in self._queue if other[2] is not None]
            heapq.heapify(self._queue)
            self._cancelled = 0

    def run(self, end: float, done: Callable[[], object]) -> bool:
        """Run the events before the time ``end``. Stop early and return True as soon as ``done()`` holds."""
        queue = self._queue
        self._end = end
        while not done():
            if not queue or queue[0][0] >= end:
                self.now = max(self.now, float(end))
                return False
            when, _, action, args = heapq.heappop(queue)
            if action is None:
                self._cancelled -= 1
            else:
                self.now = when
                action(*args)
        return True

    def list_pending(self, action: Callable[..., object]) -> list[tuple[Any, ...]]:
        """Return the arguments of the scheduled calls of an action, in order of time."""
        return [event[3] for event in sorted(event for event in self._queue if event[2] == action)]

    def clear(self) -> None:
        """Drop all events."""
        self._queue.clear()
