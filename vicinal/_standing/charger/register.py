"""Follow a charger's energy register, and compare it with the limits and with the reported power."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._standing.charger.readings import CHARGING_KILOWATTS, longest_silence

if TYPE_CHECKING:
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.readings import MeterReading
    from vicinal._standing.charger.record import ChargerRecord

# No AC charger reaches this power in kW. A register that grows faster, by more than the coarsest resolution
# of a meter in kWh, has been replaced or has sent a wrong value.
_IMPLAUSIBLE_KILOWATTS, _COARSEST_KWH = 100.0, 1.0
# Some registers are refreshed less often than they are reported. They may be this many seconds behind.
_REFRESH_SECONDS = 60.0
# A reading may arrive this many seconds late.
_DELAY_SECONDS = 3.0
# A register that has proved slower may be this many seconds behind before it is doubted, or after an outage.
_SLOW_REFRESH_SECONDS = 300.0
# A slow register may catch up with this multiple of the reported power, which is only sampled.
_CATCH_UP_FACTOR = 1.05
# The register may differ from the reported power by this many kWh, in addition to its resolution.
_NOISE_KWH = 0.005
# The register may differ from the reported power by this fraction. They are compared anew after each kWh.
_POWER_TOLERANCE, _COMPARED_KWH = 0.25, 1.0
# A meter that reports the power of one phase is off by a factor of 3. A register that outruns the power by
# more than this factor, and at more kW than 63 A give, has a wrong unit and says nothing about the limits.
_WRONG_UNIT_FACTOR, _WRONG_UNIT_KILOWATTS = 4.0, 50.0
# A car may take a while to start. After this many seconds of charging at 0 W, the meter is doubted.
_STANDSTILL_SECONDS = 180.0
# The status is followed every second. After a longer wait than this, the connection may have been lost.
_STATUS_SECONDS = 3.0


@dataclass(frozen=True, slots=True)
class RegisterChange:
    """What one reading has shown.

    Attributes:
        counted: the kWh by which the register has grown.
        delivered: the best estimate of the kWh that the car got.
        excess: describes energy beyond the limits.
        doubt: says why ``counted`` may be wrong.
    """

    counted: float = 0.0
    delivered: float = 0.0
    excess: str | None = None
    doubt: str | None = None


@dataclass(slots=True)
class _Comparison:
    """The kWh of a series of readings: by the register, and at least and at most by the power."""

    counted: float = 0.0
    least: float = 0.0
    most: float = 0.0
    peak_power: float = 0.0

    def carry_over_gap(self, counted: float) -> _Comparison:
        """Return a new series after a gap in which the register counted these kWh. The power in the gap is
        unknown, so only what the register still owes is kept.
        """
        owed = max(0.0, self.least - (self.counted + counted) / (1 - _POWER_TOLERANCE))
        return _Comparison(least=owed, most=owed)


@dataclass(slots=True)
class _Backlog:
    """What the register has not counted since it last moved.

    Attributes:
        kwh: the energy that it may still catch up with.
        seconds: the time for which the live power has shown a car charging.
        was_repeated: whether the register has meanwhile been reported with the same value.
        withheld_kwh: the part of ``kwh`` that the limits allowed, but that was not granted because the
            register seemed to count in whole kWh. One that begins at a round value seems so until it moves.
    """

    kwh: float = 0.0
    seconds: float = 0.0
    was_repeated: bool = False
    withheld_kwh: float = 0.0


class RegisterCheck:
    """The state of one register. All times are those of the agent's clock.

    Attributes:
        value: the latest accepted value in kWh, or None.
        arrived: the Unix time at which it arrived.
        surplus: the kWh that it has lately counted beyond the limits. Negative values allow for energy that
            has been drawn, but may not have been reported yet.
    """

    def __init__(self, record: ChargerRecord, ceiling: CurrentCeiling) -> None:
        self._record = record
        self._ceiling = ceiling
        self.value = record.register_kwh
        self.arrived = record.register_time
        self.surplus = record.surplus_kwh
        self._taken = -math.inf
        self._within_at = self.arrived
        self._outlier: tuple[float, float] | None = None  # (kWh, arrival)
        self._power = 0.0
        self._power_at = -math.inf
        self._missing_since = math.inf
        self._may_restart = False
        self._comparison = _Comparison()
        self._backlog = _Backlog()
        self._has_just_moved = False
        self._is_prompt = False
        self._restored_at = self.arrived
        self._charging = False
        self._standstill = 0.0
        self._status_at = -math.inf
        # What the limits have allowed since the last live reading, while the status showed a pause.
        self._declined_kwh = 0.0

    @property
    def watched_until(self) -> float:
        """The Unix time of the latest live reading. The charger took any that it has stored after it."""
        return max(self._power_at, self._restored_at)

    def note_status(self, status: str, now: float) -> None:
        """Take note of the charger's status, about once a second while it is connected.

        A pause that the limit imposes does not end a standstill.
        """
        was_charging = self._charging
        self._charging = status == "Charging"
        if not self._charging and status != "SuspendedEVSE":
            self._standstill = 0.0
        if not (was_charging or self._charging) and 0 < now - self._status_at <= _STATUS_SECONDS:
            self._declined_kwh += self._ceiling.allowed_energy(self._status_at, now)
        self._status_at = now

    def add_reading(self, reading: MeterReading, now: float, sample: float, *, live: bool) -> RegisterChange:
        """Judge a meter value.

        Args:
            sample: the seconds between readings.
            live: whether the reading describes the present, as opposed to one that was delivered late.
        """
        unbroken = live and now - min(self._power_at, self.arrived) <= longest_silence(sample)
        by_power = self._integrate_power(reading.power, now, sample) if live else 0.0
        if reading.register is None:
            return self._note_missing_register(reading, by_power, now, sample)
        self._missing_since = math.inf
        since = self.arrived
        counted, doubt = self._advance(reading.register, reading.time, now)
        accepted = self.arrived == now
        was_faulty = bool(self._record.register_fault)
        self._learn_pace(counted if unbroken and not doubt else 0.0)
        if doubt:
            self._comparison = _Comparison()
            self._backlog = _Backlog()
        elif counted and not unbroken:
            self._comparison = self._comparison.carry_over_gap(counted)
        elif unbroken and accepted:
            self._compare_with_power(counted, max(now - since, self._backlog.seconds), sample)
        if counted or reading.power != 0:
            self._standstill = 0.0
        elif unbroken:
            self._extend_standstill(since, now)
        if counted and self._record.resolution_kwh < _COARSEST_KWH:
            self.surplus -= self._backlog.withheld_kwh
        excess = self._compare_with_limits(counted, since, sample)
        if counted:
            self._backlog = _Backlog()
        elif self._backlog.seconds:
            self._backlog.was_repeated = True
        # Values that were stored offline arrive in a burst, so only a live one dates the register.
        if live and accepted:
            if not unbroken:
                self._allow_for_gap(now)
            self._forget_unused_limits(reading, counted, now, sample)
            self._declined_kwh = 0.0
        # While the register was doubted, the plan followed the power. Catching up must not count again.
        delivered = by_power if was_faulty or self._record.register_fault else counted
        return RegisterChange(counted, delivered, excess, doubt or self._find_doubt(counted, by_power))

    def _note_missing_register(
        self, reading: MeterReading, by_power: float, now: float, sample: float
    ) -> RegisterChange:
        if (reading.power or 0.0) > CHARGING_KILOWATTS:
            self._missing_since = min(self._missing_since, now)
        missing = now - self._missing_since > longest_silence(sample)
        doubt = "the charger reported power, but no energy register" if missing else None
        return RegisterChange(delivered=by_power if self._record.register_fault else 0.0, doubt=doubt)

    def _extend_standstill(self, since: float, now: float) -> None:
        """Count the time in which a meter showed nothing, although the car was said to charge."""
        if self._charging and self._ceiling.has_offered(since, now):
            self._standstill += self.arrived - since

    def _find_doubt(self, counted: float, by_power: float) -> str | None:
        """Return why the register's value may be wrong, although it follows plausibly from the last."""
        if self._standstill >= _STANDSTILL_SECONDS:
            return "the charger says that it is charging, but its meter stands still at 0 W"
        return self._record.register_fault if counted or by_power else None

    def _learn_pace(self, counted: float) -> None:
        """Note whether the register is slow or prompt. ``counted`` is 0 unless the agent saw it grow."""
        self._record.register_is_slow |= self._has_caught_up(counted)
        self._is_prompt |= self._has_just_moved and counted > 0
        self._has_just_moved = counted > 0

    def _has_caught_up(self, counted: float) -> bool:
        """Return whether the register stood still for long, and has now moved by several steps at once."""
        stood_still = self._backlog.was_repeated and self._backlog.seconds > _REFRESH_SECONDS + _DELAY_SECONDS
        return stood_still and counted > 1.5 * self._record.resolution_kwh

    def _allow_for_gap(self, now: float) -> None:
        """Let a slow register catch up with the end of an outage, in which no power was seen.

        A register that has moved at two readings in a row needs nothing. One whose pace is not known gets no
        more than the present power would give, and only until it moves.
        """
        if self._record.register_is_slow:
            most = self._ceiling.allowed_energy(now - _SLOW_REFRESH_SECONDS, now)
        elif self._is_prompt or self._power <= CHARGING_KILOWATTS:
            most = 0.0
        else:
            most = self._power * _SLOW_REFRESH_SECONDS / 3600
        unused = -self.surplus - self._declined_kwh
        self._backlog.kwh = max(self._backlog.kwh, min(unused, most))

    def _forget_unused_limits(self, reading: MeterReading, counted: float, now: float, sample: float) -> None:
        """Allow only for energy that may not have been reported yet, so that limits which the car left
        unused do not hide a later excess.
        """
        if self.surplus <= 0 and self._backlog.seconds <= _REFRESH_SECONDS:
            self._within_at = now
        in_transit = self._ceiling.allowed_energy(now - abs(now - reading.time) - 1 - sample, now)
        unreported = in_transit + self._owed_kwh
        if not counted:
            unreported = max(unreported, self._ceiling.allowed_energy(now - _REFRESH_SECONDS, now))
        forgotten = max(0.0, -unreported - self.surplus)
        backlog = self._backlog
        backlog.withheld_kwh = min(backlog.withheld_kwh + forgotten, backlog.kwh - self._owed_kwh)
        self.surplus = max(self.surplus, -unreported)

    @property
    def _owed_kwh(self) -> float:
        """The energy that the register may catch up with. One in whole kWh stands still for minutes in any
        case, and its resolution allows for that.
        """
        may_be_behind = self._record.register_is_slow or self._record.resolution_kwh < _COARSEST_KWH
        return self._backlog.kwh if may_be_behind else 0.0

    def _can_have_grown(self, increase: float, now: float) -> bool:
        """Return whether charging explains this increase since the last accepted value."""
        is_slow = self._record.register_is_slow
        # The backlog is not stored, so it is unknown at the first value after the agent's start.
        behind = _SLOW_REFRESH_SECONDS if is_slow and self.arrived == self._restored_at else 0.0
        owed = self._owed_kwh if is_slow or self._backlog.was_repeated else 0.0
        return _is_plausible(increase, abs(now - self.arrived) + behind, owed)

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
            if self._may_restart and outlier[0] < min(last, _COARSEST_KWH):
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

    def _integrate_power(self, power: float | None, now: float, sample: float) -> float:
        """Return the kWh since the previous reading according to the power, or 0 after a gap."""
        if power is None:
            return 0.0
        low, high = sorted((self._power, power))
        seconds = now - self._power_at
        self._power = power
        self._power_at = now
        if seconds > longest_silence(sample):
            return 0.0
        self._comparison.least += low * seconds / 3600
        self._comparison.most += high * seconds / 3600
        self._comparison.peak_power = max(self._comparison.peak_power, high)
        if high > CHARGING_KILOWATTS:  # hours of standby power would add up to a large allowance
            self._backlog.kwh += _CATCH_UP_FACTOR * high * seconds / 3600
        if low > CHARGING_KILOWATTS:
            self._backlog.seconds += seconds
        return (low + high) / 2 * seconds / 3600

    def _compare_with_power(self, counted: float, seconds: float, sample: float) -> None:
        record = self._record
        sums = self._comparison
        sums.counted += counted
        if counted and sums.most and sums.peak_power > CHARGING_KILOWATTS:
            impossible = record.register_too_fast or 3600 * counted > _WRONG_UNIT_KILOWATTS * seconds
            record.register_too_fast = impossible and sums.counted > _WRONG_UNIT_FACTOR * sums.most
        noise = record.resolution_kwh + _NOISE_KWH
        refresh = _SLOW_REFRESH_SECONDS if record.register_is_slow else _REFRESH_SECONDS
        behind = sums.peak_power * refresh / 3600
        lag = 2 * sample * sums.peak_power / 3600 if counted else behind
        low = (1 - _POWER_TOLERANCE) * sums.least - lag
        high = (1 + _POWER_TOLERANCE) * sums.most + behind
        unseen = 0.0 if sums.peak_power else _COMPARED_KWH
        agrees = low - noise <= sums.counted <= high + noise + unseen
        if not agrees:
            record.register_fault = record.register_fault or (
                f"the register counted {sums.counted:.3g} kWh while the reported power "
                f"amounted to {(sums.least + sums.most) / 2:.3g} kWh"
            )
        if counted and sums.most >= _COMPARED_KWH:
            record.register_fault = None if agrees else record.register_fault
            self._comparison = _Comparison()

    def _compare_with_limits(self, counted: float, since: float, sample: float) -> str | None:
        if self.arrived < since:  # the agent's clock was set back
            return None
        self._within_at = self._within_at or self.arrived
        self.surplus += counted - self._ceiling.allowed_energy(since or self.arrived, self.arrived)
        if self._record.register_too_fast:
            self.surplus = min(self.surplus, 0.0)
        if self.surplus <= self._record.resolution_kwh:
            return None
        surplus = self.surplus
        self.surplus = 0.0
        return (
            f"drew at least {surplus:.3g} kWh more than its limits allowed within "
            f"{max(self.arrived - self._within_at, sample):,.0f} s, according to its energy register"
        )


def _is_plausible(increase: float, seconds: float, owed_kwh: float = 0.0) -> bool:
    return 0 <= increase <= owed_kwh + _COARSEST_KWH + _IMPLAUSIBLE_KILOWATTS * abs(seconds) / 3600
