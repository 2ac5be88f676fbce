"""The commissioning test, which shows whether a charger follows a profile without further messages.

A new charger is held at 0 A until it has passed. The agent first clears the transaction profiles of any
earlier controller, but never an installer's ``ChargePointMaxProfile``. It then sends all stages as one
profile.

With a ``min_power`` above 6 A, the test offers that current, and ends with a further stage at 6 A, in which
the car may pause. The test never exceeds the member's limit: under a lower one, it tries 6 A.

The result is kept in ``charger.json`` in the state folder. The test is repeated if the charger, its firmware,
``--phases`` or ``--volts`` change, or if the network's turns need more periods.
"""

import math

from vicinal._standing.charger.profiles import BACKDATE_SECONDS, MIN_AMPERES, Periods, limits_between
from vicinal._standing.charger.readings import CHARGING_KILOWATTS

_STAGES = ("charge", "pause", "resume", "stop")
# A test above 6 A also steps down to 6 A, so that a charger cannot pass by merely switching on and off.
_STAGES_ABOVE_MINIMUM = ("charge", "pause", "resume", "slow down", "stop")


def count_offering_stages(amperes: float) -> int:
    """Return the number of stages for which a test at this current needs a limit, including its pause."""
    return len(_list_stages(amperes)) - 1


def _list_stages(amperes: float) -> tuple[str, ...]:
    return _STAGES_ABOVE_MINIMUM if amperes > MIN_AMPERES else _STAGES


class CommissioningTest:
    """One attempt at the test: a single profile that offers a current, 0, that current again and then 0
    permanently. The attempt succeeds if the meter shows all stages.

    Args:
        now: the Unix time.
        stage_seconds: the length of a stage.
        period_count: the number of periods that the charger must be able to hold.
        amperes: the current, which is at least 6 A.
    """

    def __init__(self, now: float, stage_seconds: int, period_count: int, amperes: float) -> None:
        self.period_count = period_count
        self._start = math.floor(now)
        self._stage_seconds = stage_seconds
        self._stages = _list_stages(amperes)
        offers = {"charge": amperes, "pause": 0.0, "resume": amperes, "slow down": MIN_AMPERES, "stop": 0.0}
        self._offers = [
            (self._start + k * stage_seconds, offers[name]) for k, name in enumerate(self._stages)
        ]
        # Fill the profile with periods in the past, of which the last is the first stage. A charger that
        # silently drops what it cannot hold then loses the later stages.
        later = self._offers[1:]
        first = self._start - BACKDATE_SECONDS
        padding = [(first - age, amperes) for age in reversed(range(period_count - len(later)))]
        self.periods: Periods = (*padding, *later)
        self.end = self._start + len(self._stages) * stage_seconds
        self._observed_stages: set[str] = set()

    @property
    def missing_stage(self) -> str | None:
        """What the meter has not yet shown the car to do, or None if the test has succeeded."""
        return next((name for name in self._stages if name not in self._observed_stages), None)

    def fits(self, allowed: Periods, now: float) -> bool:
        """Return whether the rest of the test stays within the member's limits."""
        return all(
            min(limits_between(allowed, max(start, now), start + self._stage_seconds)) >= amperes
            for start, amperes in self._offers
            if start + self._stage_seconds > now
        )

    def observe(self, time: float, power: float) -> None:
        """Take note of the power in kW at a Unix time."""
        stage = self._find_stage(time)
        expected = ("charge", "resume") if power > CHARGING_KILOWATTS else ("pause", "stop")
        if stage in expected:
            self._observed_stages.add(stage)

    def observe_minimum(self, time: float) -> None:
        """Take note that the charger kept a limit of 6 A at a Unix time. The car need not charge at it."""
        if self._find_stage(time) == "slow down":
            self._observed_stages.add("slow down")

    def _find_stage(self, time: float) -> str | None:
        number = int((time - self._start) // self._stage_seconds)
        return self._stages[number] if 0 <= number < len(self._stages) else None
