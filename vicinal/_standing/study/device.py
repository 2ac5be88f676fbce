"""A simulated device, such as a charger, that follows the schedules of usage limits sent by its agent."""

import math
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal._standing.member.schedule import Schedule
    from vicinal.broker.virtual import VirtualNetwork


class VirtualDevice:
    """A device that follows the newest schedule of usage limits from its agent, even while the agent is down.

    Args:
        broker: the virtual network, for its timers.
        clock: returns the device's own Unix time.
        on_change: is called after each change of the limit.
    Attributes:
        schedule: the schedule with the highest revision so far, or None.
        limit: the limit in force; empty before the first schedule, while the device is off.
    """

    def __init__(
        self, broker: VirtualNetwork, clock: Callable[[], float], on_change: Callable[[], None]
    ) -> None:
        self._broker = broker
        self._clock = clock
        self._on_change = on_change
        self.schedule: Schedule | None = None
        self.limit: Vector = ()
        self._timer = 0

    def adopt_schedule(self, schedule: Schedule) -> str:
        """Adopt a schedule if it is newer than the current one. Return the id of the schedule now in
        force, which serves as the acknowledgement.
        """
        if self.schedule is None or schedule.revision > self.schedule.revision:
            self.schedule = schedule
            self.apply_current_limit()
        return self.schedule.id

    def apply_current_limit(self) -> None:
        """Apply the usage limit that the schedule sets for the current time, and reset the timer for the
        next change. Call this after changing the device's clock.
        """
        self._timer += 1
        self._follow(self._timer, self._clock())

    def _follow(self, timer: int, now: float) -> None:
        if timer != self._timer or (schedule := self.schedule) is None:
            return
        if (limit := schedule.limit_at(now)) != self.limit:
            self.limit = limit
            self._on_change()
        if (change := schedule.next_change(now)) < math.inf:
            self._broker.call_later(max(0.0, change - self._clock()), partial(self._follow, timer, change))
