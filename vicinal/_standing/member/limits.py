"""A member's limit on resource use in each time interval. The schedules for its device are built from
these limits.
"""

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._standing.member.holding import Holding, Turn
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal._standing.member.schedule import Steps

# A device's schedule covers this many intervals: k - 2 to k + 1, where k is the current one. A device whose
# clock is behind needs interval k - 1. Interval k - 2 is needed because its usage limit remains an upper
# bound during the first seconds of interval k - 1 (the guard time).
KEPT_INTERVALS = 4
# The schedule of a member that takes turns lists them for this many seconds, and then ends at zero. To bound
# its size, it ends earlier if it would list more than MAX_SCHEDULED_TURNS of the member's future turns.
_TURN_HORIZON_SECONDS = 86_400
MAX_SCHEDULED_TURNS = 48


def elementwise_minimum(*vectors: Vector) -> Vector:
    """Return the elementwise minimum."""
    return tuple(map(min, zip(*vectors, strict=True)))


def elementwise_maximum(*vectors: Vector) -> Vector:
    """Return the elementwise maximum."""
    return tuple(map(max, zip(*vectors, strict=True)))


@dataclass(slots=True)
class UsageLimits:
    """The usage limits set by a member's latest decisions, and its fallback share, which is the limit in
    all other intervals.

    Only newer entries displace old ones. If entries expired with time, a jump of the member's clock would
    remove a limit that its device must still follow.

    Attributes:
        fallbacks: (first decision number, holding) for the latest changes, in ascending order.
        decided: decision number -> limit, in the order in which the decisions were made.
        blocked: the intervals whose limit is zero because a lost ledger may have held a vote on them.
        recalled: the limits of older decisions whose intervals recur because the clock was set back.
    """

    fallbacks: list[tuple[int, Holding]]
    decided: dict[int, Vector] = field(default_factory=dict)
    blocked: list[int] = field(default_factory=list)
    recalled: dict[int, Vector] = field(default_factory=dict)

    def holding_at(self, number: int) -> Holding:
        """Return the holding that is in force in an interval."""
        return next(
            (holding for first, holding in reversed(self.fallbacks) if first <= number), self.fallbacks[0][1]
        )

    def fallback_at(self, number: int) -> Vector:
        """Return what the member may use in an interval without a decision."""
        return self.holding_at(number).amount_in(number)

    def limit_in_interval(self, number: int) -> Vector:
        """Return the member's usage limit in an interval."""
        limit = self.decided.get(number) or self.recalled.get(number) or self.fallback_at(number)
        return (0.0,) * len(limit) if number in self.blocked else limit

    def set_limit(self, number: int, limit: Vector) -> None:
        """Record the usage limit that a decision imposes."""
        self.decided[number] = limit
        if len(self.decided) > KEPT_INTERVALS:
            del self.decided[next(iter(self.decided))]
            self.blocked.clear()

    def set_fallback(self, first: int, holding: Holding) -> None:
        """Set the fallback share for all intervals from number ``first`` on."""
        earlier = [change for change in self.fallbacks if change[0] < first]
        unchanged = earlier and earlier[-1][1] == holding
        self.fallbacks = earlier if unchanged else [*earlier[-KEPT_INTERVALS:], (first, holding)]

    def cap_fallback(self, first: int, holding: Holding) -> None:
        """Lower the fallback share to at most ``holding`` from interval ``first`` on."""
        self.set_fallback(first, self.holding_at(first).capped_by(self.fallbacks[-1][1]).capped_by(holding))

    def build_schedule_steps(self, interval: float, guard: float, current: int) -> Steps:
        """Return a schedule in which limits fall at the start of an interval and rise ``guard`` s later.
        ``current`` is the number of the decision under way.
        """
        explicit = {*self.decided, *self.blocked, *self.recalled}
        numbers = explicit | {number + 1 for number in explicit} | {first for first, _ in self.fallbacks[1:]}
        listed = {
            holding.turn: _select_scheduled_intervals(holding.turn, interval, current)
            for _, holding in self.fallbacks
            if holding.turn
        }
        for turn, span in listed.items():
            numbers |= {span.start, span.stop, *turn.list_changes(span)}

        def scheduled_limit(number: int) -> Vector:
            holding = self.holding_at(number)
            unlisted = holding.turn and number not in listed[holding.turn] and number not in explicit
            return holding.zero().amount if unlisted else self.limit_in_interval(number)

        oldest = self.fallbacks[0][1]
        steps = [(0.0, (oldest.zero() if oldest.turn else oldest).amount)]
        for number in sorted(numbers):
            start, limit = float(number * interval), scheduled_limit(number)
            for step in (
                (start, elementwise_minimum(scheduled_limit(number - 1), limit)),
                (start + guard, limit),
            ):
                if step[0] <= 0:
                    steps[0] = (0.0, step[1])
                elif step[1] != steps[-1][1]:
                    steps.append(step)
        return tuple(steps)


def count_future_steps(turn: Turn | None, interval: float) -> int:
    """Return how many steps a device must be able to hold to follow a schedule from the present on."""
    cycles = math.ceil(_TURN_HORIZON_SECONDS / (interval * turn.size * turn.length)) if turn else 0
    # The present interval, the next one and the return to the fallback share take two steps each, as does
    # every turn.
    return 6 + 2 * min(cycles, MAX_SCHEDULED_TURNS)


def _select_scheduled_intervals(turn: Turn, interval: float, current: int) -> range:
    """Return the intervals for which a schedule lists a member's turns. The range covers whole turns, so that
    it moves, and the device needs a new schedule, only once in a turn.
    """
    ahead = min(math.ceil(_TURN_HORIZON_SECONDS / interval), MAX_SCHEDULED_TURNS * turn.size * turn.length)
    first, last = (current - KEPT_INTERVALS) // turn.length, (current + ahead - 1) // turn.length
    return range(first * turn.length, (last + 1) * turn.length)
