"""Follow a charger's energy register, and pass each step to the checks of the limits and of the meter."""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._standing.charger.meter_steps import COARSEST_KWH, SLOW_REFRESH_SECONDS, PowerStep, RegisterStep
from vicinal._standing.charger.readings import CHARGING_KILOWATTS, longest_silence
from vicinal._standing.charger.register_backlog import Backlog
from vicinal._standing.charger.register_doubts import PowerComparison, Standstill
from vicinal._standing.charger.register_limits import LimitComparison

if TYPE_CHECKING:
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.readings import MeterReading
    from vicinal._standing.charger.record import ChargerRecord

# No AC charger reaches this power in kW. A register that grows faster, by more than the coarsest resolution
# of a meter, has been replaced or has sent a wrong value.
_IMPLAUSIBLE_KILOWATTS = 100.0


@dataclass(frozen=True, slots=True)
class RegisterChange:
    """The energy since the previous reading, and what was wrong with it.

    Attributes:
        counted: the kWh by which the register has grown. They go into the ledger.
        delivered: the kWh that the car got: ``counted``, or what the power showed if the register is doubted.
            They go into the plan.
        excess: describes energy beyond the limits.
        doubt: says why ``counted`` may be wrong.
    """

    counted: float = 0.0
    delivered: float = 0.0
    excess: str | None = None
    doubt: str | None = None


class RegisterCheck:
    """The state of one register. All times are those of the agent's clock.

    Attributes:
        value: the latest accepted value in kWh, or None.
        arrived: the Unix time at which it arrived.
    """

    def __init__(self, record: ChargerRecord, ceiling: CurrentCeiling) -> None:
        self._record = record
        self.value = record.register_kwh
        self.arrived = record.register_time
        self._restored_at = self.arrived
        self._taken = -math.inf
        self._outlier: tuple[float, float] | None = None  # (kWh, arrival)
        self._may_restart = False
        self._missing_since = math.inf
        self._power = 0.0
        self._power_at = -math.inf
        self._backlog = Backlog(record, ceiling)
        self._limits = LimitComparison(record, ceiling)
        self._comparison = PowerComparison(record)
        self._standstill = Standstill(ceiling)

    @property
    def surplus(self) -> float:
        """The kWh that the register has lately counted beyond the limits; see ``LimitComparison``."""
        return self._limits.surplus

    @property
    def watched_until(self) -> float:
        """The Unix time of the latest live reading. The charger took any that it has stored after it."""
        return max(self._power_at, self._restored_at)

    def note_status(self, status: str, now: float) -> None:
        """Take note of the charger's status, about once a second while it is connected."""
        self._standstill.note_status(status)
        self._limits.note_status(status, now)

    def add_reading(self, reading: MeterReading, now: float, sample: float, *, live: bool) -> RegisterChange:
        """Judge a meter value.

        Args:
            sample: the seconds between readings.
            live: whether the reading describes the present, as opposed to one that was delivered late.
        """
        is_unbroken = live and now - min(self._power_at, self.arrived) <= longest_silence(sample)
        by_power = self._add_power(reading.power, now, sample) if live else 0.0
        if reading.register is None:
            return self._note_missing_register(reading, by_power, now, sample)
        self._missing_since = math.inf
        was_faulty = bool(self._record.register_fault)

        start = self.arrived
        counted, jump = self._advance(reading.register, reading.time, now)
        step = RegisterStep(counted, start, self.arrived, self.arrived == now, is_unbroken, jump)
        self._backlog.learn_pace(step)
        self._limits.surplus -= self._backlog.find_withheld_kwh(step)
        self._comparison.add_register(step, self._backlog.seconds, sample)
        self._standstill.add_reading(step, reading.power, now)
        excess = self._limits.find_excess(step, sample)
        self._backlog.settle(step)
        # Values that were stored offline arrive in a burst, so only a live one dates the register.
        if live and step.is_accepted:
            self._renew_allowance(step, age=abs(now - reading.time) + 1 + sample)
        return self._describe_change(step, by_power, excess, was_faulty=was_faulty)

    def _add_power(self, power: float | None, now: float, sample: float) -> float:
        """Return the kWh since the previous reading according to the power, or 0 after a gap."""
        if power is None:
            return 0.0
        low, high = sorted((self._power, power))
        step = PowerStep(low, high, now - self._power_at)
        self._power = power
        self._power_at = now
        if step.seconds > longest_silence(sample):
            return 0.0
        self._comparison.add_power(step)
        self._backlog.add_power(step)
        return step.kwh

    def _note_missing_register(
        self, reading: MeterReading, by_power: float, now: float, sample: float
    ) -> RegisterChange:
        if (reading.power or 0.0) > CHARGING_KILOWATTS:
            self._missing_since = min(self._missing_since, now)
        missing = now - self._missing_since > longest_silence(sample)
        doubt = "the charger reported power, but no energy register" if missing else None
        return RegisterChange(delivered=by_power if self._record.register_fault else 0.0, doubt=doubt)

    def _renew_allowance(self, step: RegisterStep, age: float) -> None:
        """Keep only as much of the unused limits as the register may still catch up with."""
        if not step.is_unbroken:
            self._backlog.allow_for_gap(step.end, self._power, self._limits.unused_kwh)
        self._limits.forget_unused(step, self._backlog, age)

    def _describe_change(
        self, step: RegisterStep, by_power: float, excess: str | None, *, was_faulty: bool
    ) -> RegisterChange:
        fault = self._record.register_fault
        # While the register was doubted, the plan followed the power. Catching up must not count again.
        delivered = by_power if was_faulty or fault else step.kwh
        doubt = step.jump or self._standstill.doubt or (fault if step.kwh or by_power else None)
        return RegisterChange(step.kwh, delivered, excess, doubt)

    def add_transaction_value(
        self, reading: MeterReading, now: float, sample: float, *, starts: bool
    ) -> RegisterChange:
        """Judge the register at the start or end of a transaction. It may be on another scale than the meter
        values, because some chargers count each transaction from 0 in only one of the two.
        """
        self._may_restart |= starts
        if reading.register is None:
            return RegisterChange()
        if self.value is None or self._can_have_grown(reading.register - self.value, now):
            return self.add_reading(reading, now, sample, live=False)
        rounded = -self._record.resolution_kwh <= reading.register - self.value < 0
        paused = self._power <= CHARGING_KILOWATTS and now - self._power_at <= longest_silence(sample)
        if starts or rounded or paused or reading.time < self._taken:
            return RegisterChange()
        doubt = f"a transaction ended at {reading.register:.8g} kWh, but the register was at {self.value:.8g}"
        return RegisterChange(doubt=doubt)

    def _advance(self, value: float, taken: float, now: float) -> tuple[float, str | None]:
        """Return the register's increase, and any doubt. A jump is accepted only if the next value confirms
        it, so a single wrong value loses nothing.
        """
        last = value if self.value is None else self.value
        doubt = None
        if value < last and taken <= self._taken:  # an old reading that was delivered late
            return 0.0, None
        if not self._can_have_grown(value - last, now):
            outlier = self._outlier
            self._outlier = (value, now)
            if outlier is None or not _is_plausible(value - outlier[0], now - outlier[1]):
                return 0.0, outlier and f"the register jumps about, from {last:.8g} to {value:.8g} kWh"
            if self._may_restart and outlier[0] < min(last, COARSEST_KWH):
                last = 0.0
            else:
                doubt = f"the register jumped from {last:.8g} to {outlier[0]:.8g} kWh"
                last = outlier[0]
        self.value = value
        self.arrived = now
        self._taken = taken
        self._outlier = None
        if not round(value, 6).is_integer():  # so it does not count in whole kWh
            self._record.resolution_kwh = min(self._record.resolution_kwh, 0.1)
        if value > last:
            self._may_restart = False
            self._record.resolution_kwh = min(self._record.resolution_kwh, max(round(value - last, 6), 0.001))
        return value - last, doubt

    def _can_have_grown(self, increase: float, now: float) -> bool:
        """Return whether charging explains this increase since the last accepted value."""
        is_slow = self._record.register_is_slow
        # The backlog is not stored, so it is unknown at the first value after the agent's start.
        behind = SLOW_REFRESH_SECONDS if is_slow and self.arrived == self._restored_at else 0.0
        owed = self._backlog.owed_kwh if is_slow or self._backlog.was_repeated else 0.0
        return _is_plausible(increase, abs(now - self.arrived) + behind, owed)


def _is_plausible(increase: float, seconds: float, owed_kwh: float = 0.0) -> bool:
    return 0 <= increase <= owed_kwh + COARSEST_KWH + _IMPLAUSIBLE_KILOWATTS * abs(seconds) / 3600
