"""Decide which profile a charger must hold, and check with its meter that it obeys. This does no I/O."""

import math
from typing import TYPE_CHECKING

from vicinal._standing.charger.aligned import AlignedInterval
from vicinal._standing.charger.ceiling import EARLY_SECONDS, add_tolerance
from vicinal._standing.charger.commissioning import CommissioningTest, count_offering_stages
from vicinal._standing.charger.profiles import (
    BACKDATE_SECONDS,
    MIN_AMPERES,
    Periods,
    Wiring,
    shorten,
)
from vicinal._standing.charger.readings import CHARGING_KILOWATTS, longest_silence

if TYPE_CHECKING:
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.readings import MeterReading
    from vicinal._standing.charger.register import RegisterChange

# A reading is late, or the charger's clock is wrong, if its time is more seconds than this from its arrival.
_FRESH_SECONDS = 5.0
# A charger that rejects the test's profile is tried with the next of these sizes. The last one holds the
# decided limits and the return to the fallback share. Further periods only hold turns.
_PERIOD_COUNTS = (24, 16, 6)
_NOT_DRAWING = ("SuspendedEVSE", "SuspendedEV", "Finishing", "Available")
_NO_ACKNOWLEDGEMENT = "no schedule is acknowledged"


class ChargerSupervisor:
    """The state of the trust in one charger.

    Until the charger has passed the commissioning test, it gets a single period of 0 A, apart from the test
    itself. That needs no support for schedules, and lies within every limit. A charger that later exceeds
    its limit must pass the test again.

    Attributes:
        needed_periods: the number of periods that the member's schedules can have.
        announced_periods: the number of periods that the charger says that it can hold.
        tested_periods: the number of periods with which it has passed the test, or 0.
        sample_seconds: the time between its meter readings.
        min_power: the kW below which the owner's car does not charge.
        connectors: the number of connectors that it says that it has.
        excess: describes how it exceeded its limit, until it is seen to have paused.
        must_stop: whether the excess has outlasted the time that it had to follow a limit of 0 A.
        clock_error: the seconds by which its clock is ahead, if that is too much for the guard time, or 0.
        drew_at: the Unix time of the latest reading that showed a car charging.
    """

    def __init__(self, wiring: Wiring, tested_periods: int, ceiling: CurrentCeiling) -> None:
        self._wiring = wiring
        self.tested_periods = tested_periods
        self._ceiling = ceiling
        self.needed_periods = _PERIOD_COUNTS[-1]
        self.announced_periods = math.inf
        self.sample_seconds = self.connectors = 0
        self.min_power = 0.0
        self.excess: str | None = None
        self.must_stop = self._unchecked = False
        self.clock_error = 0.0
        self._excess_at = 0.0
        self.drew_at = self._checked_at = -math.inf
        self._steady_lag = (0.0, 0.0)  # the lateness of the readings, and the Unix time since which it holds
        self._aligned = AlignedInterval()
        self._failure: str | None = None
        self._test: CommissioningTest | None = None
        self._retest_reason = self._meter_fault = ""

    @property
    def refusal(self) -> str | None:
        """Why the charger cannot keep the capacity guarantee, or None."""
        if self.connectors > 1:
            return f"it has {self.connectors} connectors, and each would get the whole limit"
        if self.announced_periods < _PERIOD_COUNTS[-1]:
            return (
                f"it holds {self.announced_periods} periods (ChargingScheduleMaxPeriods), "
                f"but a schedule needs {_PERIOD_COUNTS[-1]}"
            )
        return self._failure

    @property
    def commissioned(self) -> bool:
        """Whether the charger may follow the member's schedules."""
        return self.refusal is None and self.tested_periods >= self._period_count

    @property
    def trusted(self) -> bool:
        """Whether a profile that the charger has accepted counts as an acknowledgement."""
        return not (self.refusal or self.excess or self.clock_error or self._unchecked)

    @property
    def problem(self) -> str | None:
        """What keeps the charger from following the member's schedules, or None."""
        if self.refusal:
            return (
                f"refused, because it cannot keep to its limits while the agent is down: {self.refusal}. "
                f"It is told to stay at 0 A, and {_NO_ACKNOWLEDGEMENT}"
            )
        if self.excess:
            return f"{self.excess}; {_NO_ACKNOWLEDGEMENT} until it stops"
        if self.clock_error:
            return (
                f"{'' if self.commissioned else 'not commissioned: '}the charger's clock is wrong by "
                f"{self.clock_error:+,.0f} s. It is told to stay at 0 A, and {_NO_ACKNOWLEDGEMENT}"
            )
        if self._unchecked:
            cause = self._meter_fault or "the meter is silent"
            return f"it is charging, but its power cannot be checked: {cause}; {_NO_ACKNOWLEDGEMENT}"
        if self.commissioned:
            return None
        amperes = self._test_amperes
        return (
            f"not commissioned{self._retest_reason}. It stays at 0 A except for the test, which needs a car "
            f"that charges and a limit of {self._wiring.to_kilowatts(amperes):.3g} kW "
            f"for {count_offering_stages(amperes) * self.reaction_seconds} s"
        )

    @property
    def reaction_seconds(self) -> int:
        """The time within which the meter must show a new limit. It is the length of a stage of the test."""
        guard = self._ceiling.guard
        return math.ceil(guard + min(guard, EARLY_SECONDS)) + 3 * self.sample_seconds

    @property
    def _period_count(self) -> int:
        return int(min(self.needed_periods, self.announced_periods))

    @property
    def _test_amperes(self) -> float:
        """The lowest current at which the owner's car charges."""
        return max(MIN_AMPERES, self._wiring.to_amperes(self.min_power))

    @property
    def _clock_tolerance(self) -> float:
        """The seconds by which the charger's clock may be wrong."""
        return max(_FRESH_SECONDS, self._ceiling.guard / 2)

    def choose_profile(self, allowed: Periods, now: float, *, can_test: bool) -> Periods:
        """Return the periods that the charger must hold. They never exceed ``allowed``, the member's limits.

        Args:
            can_test: whether a car is plugged in, and the charger has been set up.
        """
        if self.commissioned and not self.clock_error:
            return shorten(allowed, self.tested_periods)
        if self._test is not None and now >= self._test.end:
            cause = self._meter_fault or _describe_missing_stage(self._test.missing_stage)
            self._test = None
            self._retest_reason = f": in the last test, {cause}"
        if self._test is not None and not self._test.fits(allowed, now):
            self._retest_reason = ": the last test was aborted, because the limit fell"
        self._test = self._test or self._plan_test(allowed, now)
        if can_test and self.trusted and self._test.fits(allowed, now):
            return self._test.periods
        self._test = None
        # A profile that begins in the charger's future would not limit it at all.
        return ((max(0, math.floor(now + min(self.clock_error, 0)) - BACKDATE_SECONDS), 0.0),)

    def _plan_test(self, allowed: Periods, now: float) -> CommissioningTest:
        """Return a test at the car's lowest current. Under a lower limit, the car may still charge at 6 A."""
        test = CommissioningTest(now, self.reaction_seconds, self._period_count, self._test_amperes)
        if test.fits(allowed, now):
            return test
        return CommissioningTest(now, self.reaction_seconds, self._period_count, MIN_AMPERES)

    def note_rejection(self) -> None:
        """Record that the charger has rejected the profile that was sent last."""
        if self._test is not None:
            count = self._test.period_count
            self._test = None
            if fewer := [size for size in _PERIOD_COUNTS if size < count]:
                self.announced_periods = fewer[0]
            else:
                self._failure = f"it rejected a profile with {count} periods"

    def check_status(self, status: str | None, since: float, now: float) -> None:
        """Judge the status that the charger has had from the Unix time ``since`` on. Some chargers send no
        meter values while they pause, so the status counts unless a reading contradicts it.
        """
        silence = now - max(self._checked_at, since)
        self._unchecked = (
            self.commissioned and status == "Charging" and silence > longest_silence(self.sample_seconds)
        )
        if status == "Finishing" and self._test is not None:
            self._retest_reason = ": the transaction ended during the last test; a pause must not end it"
        if status == "Available" and since >= self.drew_at:
            self.excess = None
            self.must_stop = False
            self.clock_error = 0.0
        elif status in _NOT_DRAWING and self.drew_at <= since < now - self.sample_seconds:
            self._observe(now, 0.0, self._ceiling.highest_power(now, now), counts=status == "SuspendedEVSE")

    def check_time(self, reading: MeterReading, now: float) -> bool:
        """Return whether a reading that has just arrived describes the present. Readings that are steadily
        late or early do, and show a wrong clock. Those that were stored while offline arrive in a burst.
        """
        lag = now - reading.time
        if reading.aligned and self._check_aligned_time(reading.time, now):
            return False
        if abs(lag - self._steady_lag[0]) > EARLY_SECONDS:
            self._steady_lag = lag, now
        if abs(lag) > _FRESH_SECONDS and now - self._steady_lag[1] < _FRESH_SECONDS:
            return False
        wrong = abs(lag) > self._clock_tolerance
        if not wrong or abs(lag + self.clock_error) > _FRESH_SECONDS:
            self.clock_error = -lag if wrong else 0.0
        return True

    def _check_aligned_time(self, time: float, now: float) -> bool:
        """Return whether a clock-aligned value is late only because it bears the start of its interval.

        Any other delay is judged like that of other readings, and so is each one until the interval is known.
        """
        self._aligned.add(time, now)
        lag = now - time
        interval = self._aligned.seconds
        if lag <= self._clock_tolerance or interval is None:
            return False
        if abs(lag - interval) > self._clock_tolerance:
            return False
        # A clock that is behind by just one interval looks the same, so such a finding stands.
        if abs(lag + self.clock_error) > _FRESH_SECONDS:
            self.clock_error = 0.0
        return True

    def check_reading(self, reading: MeterReading, change: RegisterChange, now: float, *, live: bool) -> None:
        """Compare a reading that has just arrived with the limit, and advance the commissioning test."""
        fresh = abs(now - reading.time) <= _FRESH_SECONDS
        if reading.power is None:
            self._meter_fault = "the meter reported neither power nor the current of each phase"
        else:
            self._meter_fault = "" if fresh else "its readings were late, or the charger's clock is wrong"
        if live and reading.power is not None:
            self._checked_at = now
            self._unchecked = False
            self.drew_at = now if reading.power > CHARGING_KILOWATTS else self.drew_at
            ahead = reading.time - now + 1 if self.commissioned and not self.clock_error else 0.0
            start = min(reading.time, now) if fresh else now
            limit = self._ceiling.highest_power(start, now, max(EARLY_SECONDS, ahead))
            if reading.power > add_tolerance(limit):
                advice = " (are --phases and --volts right?)" if limit else ""
                self.note_excess(f"drew {reading.power:.3g} kW at a limit of {limit:.3g} kW", now, advice)
            elif not (change.excess or (self.excess and change.counted)):
                self._observe(reading.time, reading.power, limit, counts=fresh)

    def check_stored_reading(self, reading: MeterReading, since: float, now: float, *, is_new: bool) -> None:
        """Compare a reading that was delivered late with the limits of a gap that began at ``since``.

        Args:
            is_new: whether its register shows that it was taken in the gap, whatever its time says.
        """
        may_cover_interval = reading.aligned and not self._aligned.dated_at_end
        if may_cover_interval and reading.time <= now and self._ceiling.remembers(reading.time):
            # Its power may be the mean of its interval, or a sample from either end.
            end = self._aligned.find_end(reading.time, now)
            limit = max(self._ceiling.highest_power(reading.time, end), self._ceiling.highest_power(now, now))
        elif since - _FRESH_SECONDS <= reading.time <= now:
            # It may also be a reading of the present, from a clock that has fallen behind during the gap.
            limit = max(self._ceiling.highest_power(t, t, _FRESH_SECONDS) for t in (reading.time, now))
        else:
            limit = self._ceiling.highest_power(since, now) if is_new else math.inf
        if reading.power is not None and reading.power > add_tolerance(limit):
            text = f"drew {reading.power:.3g} kW at a limit of at most {limit:.3g} kW"
            self.note_excess(f"{text}, according to a reading that arrived late", now)

    def note_excess(self, text: str, now: float, advice: str = "") -> None:
        """Record that the charger has exceeded its limit. ``text`` begins with a verb."""
        if self._test is not None:
            self._failure = f"in the test it {text}{advice}"
        if self.excess is None:
            self.excess = f"it {text}"
            self._retest_reason = f": it {text}"
            self._excess_at = now
        self.must_stop = now - self._excess_at >= self.reaction_seconds
        self.tested_periods = 0
        self._test = None
        self.drew_at = now

    def _observe(self, time: float, power: float, limit: float, *, counts: bool) -> None:
        """Note a power that is within the limit. ``counts`` says whether it is evidence for the test."""
        if limit == 0:
            self.excess = None
            self.must_stop = False
        if self._test is not None and limit <= self._wiring.to_kilowatts(MIN_AMPERES):
            self._test.observe_minimum(time)
        if self._test is not None and counts:
            self._test.observe(time, power)
            # End only after the guard time, so that a charger that stops too late has been noticed.
            if self._test.missing_stage is None and limit == 0:
                self.tested_periods = self._test.period_count
                self._test = None
                self._retest_reason = ""


def _describe_missing_stage(stage: str | None) -> str:
    text = f"the meter did not show the car {stage}"
    return f"{text}. If the car needs more current, raise min_power" if stage == "charge" else text
