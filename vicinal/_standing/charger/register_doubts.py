"""Compare a charger's energy register with its reported power and status, to find a faulty meter.

A register that stands still is doubted after about 0.4 kWh of reported power. If the power is 0 W too, it is
doubted after three minutes with the status ``Charging`` and a limit of at least 6 A. A charger that keeps
that status at 0 W for a full car looks the same.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._standing.charger.meter_steps import REFRESH_SECONDS, SLOW_REFRESH_SECONDS
from vicinal._standing.charger.readings import CHARGING_KILOWATTS

if TYPE_CHECKING:
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.meter_steps import PowerStep, RegisterStep
    from vicinal._standing.charger.record import ChargerRecord

# The register may differ from the reported power by this many kWh, in addition to its resolution.
_NOISE_KWH = 0.005
# The register may differ from the reported power by this fraction.
_POWER_TOLERANCE = 0.25
# A new comparison of the two begins after this many kWh.
_COMPARED_KWH = 1.0
# A meter that reports the power of one phase is off by a factor of 3. A register that outruns the power by
# more than this factor has a wrong unit, and says nothing about the limits.
_WRONG_UNIT_FACTOR = 4.0
# That holds only if it also grows faster than this many kW, which is more than 63 A give.
_WRONG_UNIT_KILOWATTS = 50.0
# A car may take a while to start. After this many seconds of charging at 0 W, the meter is doubted.
_STANDSTILL_SECONDS = 180.0


@dataclass(slots=True)
class _Sums:
    """The kWh of a series of readings: by the register, and at least and at most by the power."""

    counted: float = 0.0
    min_kwh: float = 0.0
    max_kwh: float = 0.0
    peak_power: float = 0.0

    def carry_over_gap(self, counted: float) -> _Sums:
        """Return a new series after a gap in which the register counted these kWh. The power in the gap is
        unknown, so only what the register still owes is kept.
        """
        owed = max(0.0, self.min_kwh - (self.counted + counted) / (1 - _POWER_TOLERANCE))
        return _Sums(min_kwh=owed, max_kwh=owed)


class PowerComparison:
    """Sets and clears ``register_fault`` and ``register_too_fast`` in a charger's record."""

    def __init__(self, record: ChargerRecord) -> None:
        self._record = record
        self._sums = _Sums()

    def add_power(self, step: PowerStep) -> None:
        """Add the energy that the live power has shown."""
        sums = self._sums
        sums.min_kwh += step.low * step.seconds / 3600
        sums.max_kwh += step.high * step.seconds / 3600
        sums.peak_power = max(sums.peak_power, step.high)

    def add_register(self, step: RegisterStep, still_seconds: float, sample: float) -> None:
        """Add the energy that the register has counted, and compare the two.

        Args:
            still_seconds: the time for which the register stood still while a car was charging.
        """
        if step.jump:
            self._sums = _Sums()
        elif step.kwh and not step.is_unbroken:
            self._sums = self._sums.carry_over_gap(step.kwh)
        elif step.is_unbroken and step.is_accepted:
            self._sums.counted += step.kwh
            self._check_unit(step.kwh, max(step.end - step.start, still_seconds))
            self._check_sums(step.kwh, sample)

    def _check_unit(self, counted: float, seconds: float) -> None:
        record, sums = self._record, self._sums
        if counted and sums.max_kwh and sums.peak_power > CHARGING_KILOWATTS:
            impossible = record.register_too_fast or 3600 * counted > _WRONG_UNIT_KILOWATTS * seconds
            record.register_too_fast = impossible and sums.counted > _WRONG_UNIT_FACTOR * sums.max_kwh

    def _check_sums(self, counted: float, sample: float) -> None:
        record, sums = self._record, self._sums
        agrees = self._sums_agree(counted, sample)
        if not agrees:
            record.register_fault = record.register_fault or (
                f"the register counted {sums.counted:.3g} kWh while the reported power "
                f"amounted to {(sums.min_kwh + sums.max_kwh) / 2:.3g} kWh"
            )
        if counted and sums.max_kwh >= _COMPARED_KWH:
            record.register_fault = None if agrees else record.register_fault
            self._sums = _Sums()

    def _sums_agree(self, counted: float, sample: float) -> bool:
        record, sums = self._record, self._sums
        noise = record.resolution_kwh + _NOISE_KWH
        refresh = SLOW_REFRESH_SECONDS if record.register_is_slow else REFRESH_SECONDS
        behind = sums.peak_power * refresh / 3600
        lag = 2 * sample * sums.peak_power / 3600 if counted else behind
        low = (1 - _POWER_TOLERANCE) * sums.min_kwh - lag
        high = (1 + _POWER_TOLERANCE) * sums.max_kwh + behind
        unseen = 0.0 if sums.peak_power else _COMPARED_KWH
        return low - noise <= sums.counted <= high + noise + unseen


class Standstill:
    """The time in which a meter has shown nothing, although the car was said to charge."""

    def __init__(self, ceiling: CurrentCeiling) -> None:
        self._ceiling = ceiling
        self._is_charging = False
        self._seconds = 0.0

    @property
    def doubt(self) -> str | None:
        """Describes a standstill that has lasted too long."""
        if self._seconds < _STANDSTILL_SECONDS:
            return None
        return "the charger says that it is charging, but its meter stands still at 0 W"

    def note_status(self, status: str) -> None:
        """Take note of the charger's status. A pause that the limit imposes does not end a standstill."""
        self._is_charging = status == "Charging"
        if status not in ("Charging", "SuspendedEVSE"):
            self._seconds = 0.0

    def add_reading(self, step: RegisterStep, power: float | None, now: float) -> None:
        """Extend or end the standstill."""
        if step.kwh or power != 0:
            self._seconds = 0.0
        elif step.is_unbroken and self._is_charging and self._ceiling.has_offered(step.start, now):
            self._seconds += step.end - step.start
