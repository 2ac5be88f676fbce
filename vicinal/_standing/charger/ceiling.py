"""The highest current that an obedient charger may have offered at each time, by the agent's clock."""

import itertools
from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal._standing.charger.profiles import MIN_AMPERES, limits_between
from vicinal._standing.charger.record import UNKNOWN_AMPERES

if TYPE_CHECKING:
    from vicinal._standing.charger.profiles import Periods, Wiring
    from vicinal._standing.charger.record import ChargerRecord

# A charger whose clock is ahead may raise its limit this many seconds early, but at most the guard time.
EARLY_SECONDS = 2.0
# The meter may show this multiple of the limit, because the voltage can be above the nominal one.
_VOLTAGE_TOLERANCE = 1.1
# It may show this many kW in addition, for the charger's own consumption.
_STANDBY_KILOWATTS = 0.2
# The limits are kept for this many seconds, because a clock-aligned value can describe the past hour.
_HISTORY_SECONDS = 3900
# Older steps are forgotten even if no register has been compared with them.
_MAX_STEPS = 300


def add_tolerance(kilowatts: float) -> float:
    """Return the most that a meter may show at this limit."""
    return kilowatts * _VOLTAGE_TOLERANCE + _STANDBY_KILOWATTS


class CurrentCeiling:
    """The limits of all profiles that a charger has held, as one step function. It is kept in the charger's
    record, so it also covers a time in which the agent was down.

    Attributes:
        guard: the seconds for which a limit may still be used after it has fallen.
    """

    def __init__(self, record: ChargerRecord, wiring: Wiring, guard: float) -> None:
        self._record = record
        self._wiring = wiring
        self.guard = guard
        self._before = record.ceiling
        self._sent = record.ceiling

    def note_sent(self, periods: Periods, now: float) -> None:
        """Record that a profile is on its way. Until it is answered, the charger may follow either one."""
        self._before, self._sent = old, new = self._record.ceiling, periods
        times = sorted({now, *(time for time, _ in (*old, *new) if time > now)})
        self._replace_from(now, [(t, max(limits_between(x, t, t)[0] for x in (old, new))) for t in times])

    def note_answer(self, accepted: bool, now: float) -> None:
        """Record the charger's answer to the profile that was sent last."""
        self._replace_from(now, self._sent if accepted else self._before)

    def _replace_from(self, now: float, periods: Sequence[tuple[float, float]]) -> None:
        record = self._record
        needed = min(now, record.register_time or now) - self.guard - _HISTORY_SECONDS
        past = [step for step in record.ceiling if step[0] < now]
        past = past[max(0, sum(time < needed for time, _ in past) - 1) :]
        if len(past) > _MAX_STEPS:
            past = [(0.0, UNKNOWN_AMPERES), *past[-_MAX_STEPS:]]
        future = [(now, limits_between(periods, now, now)[0]), *(step for step in periods if step[0] > now)]
        record.ceiling = tuple(next(run) for _, run in itertools.groupby(past + future, lambda step: step[1]))

    def remembers(self, time: float) -> bool:
        """Return whether the limits that may have been used from this Unix time on are still kept."""
        return self._record.ceiling[0][0] <= time - self.guard

    def list_amperes(self, start: float, end: float) -> list[float]:
        """Return the limits between two Unix times."""
        return limits_between(self._record.ceiling, start, end)

    def has_offered(self, start: float, end: float) -> bool:
        """Return whether a car is known to have been offered power throughout this time."""
        return all(MIN_AMPERES <= amperes < UNKNOWN_AMPERES for amperes in self.list_amperes(start, end))

    def highest_power(self, start: float, end: float, early: float = EARLY_SECONDS) -> float:
        """Return the highest limit in kW that the charger may have used between two Unix times."""
        amperes = self.list_amperes(start - self.guard, end + min(self.guard, early))
        return self._wiring.to_kilowatts(max(amperes))

    def allowed_energy(self, start: float, end: float) -> float:
        """Return the most kWh that the meter may count between two Unix times, with all tolerances."""
        early = min(self.guard, max(EARLY_SECONDS, self.guard / 2))
        changes = {time + shift for time, _ in self._record.ceiling for shift in (self.guard, -early)}
        times = [start, *sorted(time for time in changes if start < time < end), max(start, end)]
        return sum(
            add_tolerance(self.highest_power((a + b) / 2, (a + b) / 2, early)) * (b - a) / 3600
            for a, b in itertools.pairwise(times)
        )
