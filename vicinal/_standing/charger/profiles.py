"""Convert a schedule of power limits to an OCPP charging profile."""

import itertools
import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

# (Unix time, amperes from then on) in order of time. The first current also applies before its time.
Periods = tuple[tuple[int, float], ...]

# The smallest current that a charger can offer to a car.
MIN_AMPERES = 6.0
# A profile starts this many seconds in the past, so that it also applies if the charger's clock is behind.
BACKDATE_SECONDS = 60
# A profile replaces any other with its id, so this avoids the small ids that an installer is likely to use.
_PROFILE_ID = 118


@dataclass(frozen=True, slots=True)
class Wiring:
    """A charger's number of phases, and the voltage of each."""

    phases: int
    volts: float

    def to_amperes(self, kilowatts: float) -> float:
        """Return the current for a power limit, rounded down to 0.1 A, or 0 if it is below the minimum."""
        tenths = math.floor(round(kilowatts * 10_000 / (self.phases * self.volts), 6))
        return tenths / 10 if tenths >= 10 * MIN_AMPERES else 0.0

    def to_kilowatts(self, amperes: float) -> float:
        """Return the power at this current on every phase."""
        return amperes * self.phases * self.volts / 1000


def convert_steps(steps: Sequence[tuple[float, float]], wiring: Wiring, now: float) -> Periods:
    """Convert (Unix time, kW) steps to the periods that apply from ``now`` on. OCPP counts in whole seconds,
    so a limit falls up to a second early and rises up to a second late.
    """
    changes = {whole(start) for start, _ in steps for whole in (math.floor, math.ceil)}
    periods = [(math.floor(now) - BACKDATE_SECONDS, wiring.to_amperes(_lowest(steps, now, now // 1 + 1)))]
    for second in sorted(second for second in changes if second > now):
        if (amperes := wiring.to_amperes(_lowest(steps, second, second + 1))) != periods[-1][1]:
            periods.append((second, amperes))
    return tuple(periods)


def _lowest(steps: Sequence[tuple[float, float]], start: float, end: float) -> float:
    return min(limits_between(steps, start, end))


def limits_between(steps: Sequence[tuple[float, float]], start: float, end: float) -> list[float]:
    """Return the limit at the time ``start``, followed by those that begin later but before ``end``."""
    first = next((limit for time, limit in reversed(steps) if time <= start), steps[0][1])
    return [first, *(limit for time, limit in steps if start < time < end)]


def agree_from(first: Periods, second: Periods, now: float) -> bool:
    """Return whether two profiles set the same limits from ``now`` on."""
    times = {now, *(time for time, _ in (*first, *second) if time > now)}
    return all(limits_between(first, time, time) == limits_between(second, time, time) for time in times)


def stays_within(periods: Periods, limits: Periods, now: float) -> bool:
    """Return whether a profile never exceeds another one from ``now`` on."""
    times = {now, *(time for time, _ in (*periods, *limits) if time > now)}
    return all(limits_between(periods, time, time) <= limits_between(limits, time, time) for time in times)


def flatten_until(periods: Periods, end: int) -> Periods:
    """Return the profile with all limits before ``end`` lowered to the lowest of them."""
    start = periods[0][0]
    steps = [(start, _lowest(periods, start, end)), (end, _lowest(periods, end, end))]
    steps += [step for step in periods if step[0] > end]
    return tuple(next(run) for _, run in itertools.groupby(steps, lambda step: step[1]))


def shorten(periods: Periods, count: int) -> Periods:
    """Return at most ``count`` periods. The last one gets the lowest limit of those that it replaces."""
    if len(periods) <= count:
        return periods
    rest = periods[count - 1 :]
    return (*periods[: count - 1], (rest[0][0], min(amperes for _, amperes in rest)))


def format_timestamp(time: float) -> str:
    """Format a Unix time for OCPP, in whole seconds."""
    return datetime.fromtimestamp(math.floor(time), UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def build_profile(periods: Periods, wiring: Wiring, *, in_watts: bool, number: int) -> dict[str, object]:
    """Return the profile for ``SetChargingProfile``. It has no end, and replaces the previous one with
    this ``number``. It uses stack level 0, because some chargers have no other.
    """
    start = periods[0][0]
    entries = [
        {
            "start_period": time - start,
            "limit": math.floor(round(1000 * wiring.to_kilowatts(amperes), 6)) if in_watts else amperes,
            "number_phases": wiring.phases,
        }
        for time, amperes in periods
    ]
    return {
        "charging_profile_id": _PROFILE_ID + number,
        "stack_level": 0,
        "charging_profile_purpose": "TxDefaultProfile",
        "charging_profile_kind": "Absolute",
        "charging_schedule": {
            "start_schedule": format_timestamp(start),
            "charging_rate_unit": "W" if in_watts else "A",
            "charging_schedule_period": entries,
        },
    }
