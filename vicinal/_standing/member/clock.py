"""Track which decision is due according to the wall clock, and detect jumps of that clock."""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig

# Timers for the end of an interval fire this many seconds late, so that rounding cannot make them early.
_TIMER_MARGIN_SECONDS = 1e-5


class IntervalClock:
    """A clock that divides time into numbered intervals. The network decides once per interval, and the
    clock tracks which decision is under way.

    Args:
        wall: returns Unix time.
        monotonic: returns monotonic seconds.
    Attributes:
        number: the current decision number; None before the first call of ``advance``.
        began: the monotonic time of the last call of ``advance``.
        repeated: whether the clock was set back to a number that the member was at moments ago.
    """

    def __init__(self, wall: Callable[[], float], monotonic: Callable[[], float]) -> None:
        self.wall, self.monotonic = wall, monotonic
        self.number: int | None = None
        self.began = self.created = monotonic()
        self.repeated = False
        self._offset = 0.0
        self._visited: dict[int, float] = {}

    def seconds_remaining(self, config: NetworkConfig) -> float:
        """Return the seconds until the current decision must be complete."""
        if self.number is None:
            return -math.inf
        return self.number * config.interval - self.wall() + _TIMER_MARGIN_SECONDS

    def advance(self, number: int, config: NetworkConfig) -> str | None:
        """Move to another decision number. Return the reason to skip that decision, or None.

        A member takes part only in decisions that it has followed from the start. Otherwise it, or its
        previous process, may already have sent different messages under the same number.
        """
        now, previous = self.monotonic(), self.number
        jump = self.wall() - now - self._offset
        self._visited = {k: at for k, at in self._visited.items() if now - at < 3 * config.interval}
        self.repeated = number in self._visited
        self._visited[number] = now
        self.number = number
        self.began = now
        self._offset = self._offset + jump
        if previous is None:
            return "the agent started while this decision was being made"
        if abs(jump) > config.guard:
            return f"the clock jumped {'forward' if jump > 0 else 'back'} by {abs(jump):.6g} s"
        if self.repeated or number < previous:
            return "the clock was set back"
        return "the agent was suspended for more than an interval" if number > previous + 1 else None
