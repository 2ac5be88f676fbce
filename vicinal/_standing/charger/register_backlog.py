"""Estimate how far a register that is refreshed slowly lags behind the energy that the car has drawn.

Any register may be a minute behind the limits. A slower one shows an excess only when it is refreshed, and
hides up to 0.1 kWh. Until its first refresh it is doubted like a dead one, and an outage in that time can
make its catching up look like an excess. Afterwards it may be five minutes behind, also across an outage,
whose unused limits it then hides until its next refresh.

A register in steps of 0.1 kWh also stands still at a low power, and can then hide about 0.25 kWh in an
outage. A slow register that counts whole kWh looks like a prompt one, so its catching up can be reported as
an excess.
"""

from typing import TYPE_CHECKING

from vicinal._standing.charger.meter_steps import COARSEST_KWH, REFRESH_SECONDS, SLOW_REFRESH_SECONDS
from vicinal._standing.charger.readings import CHARGING_KILOWATTS

if TYPE_CHECKING:
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.meter_steps import PowerStep, RegisterStep
    from vicinal._standing.charger.record import ChargerRecord

# A reading may arrive this many seconds late.
_DELAY_SECONDS = 3.0
# A slow register may catch up with this multiple of the reported power, which is only sampled.
_CATCH_UP_FACTOR = 1.05


class Backlog:
    """What a register has not counted since it last moved, and whether it is slow or prompt.

    Attributes:
        seconds: the time for which the live power has meanwhile shown a car charging.
        was_repeated: whether the register has meanwhile been reported with the same value.
    """

    def __init__(self, record: ChargerRecord, ceiling: CurrentCeiling) -> None:
        self._record = record
        self._ceiling = ceiling
        self._has_just_moved = False
        self._is_prompt = False
        self._clear()

    def _clear(self) -> None:
        self.seconds = 0.0
        self.was_repeated = False
        self._kwh = 0.0
        self._withheld_kwh = 0.0

    @property
    def owed_kwh(self) -> float:
        """The energy that the register may catch up with."""
        return self._kwh if self._may_be_behind else 0.0

    @property
    def _may_be_behind(self) -> bool:
        """Whether the register may catch up with its backlog.

        One in whole kWh may not, unless it has proved slow: its resolution already allows for minutes.
        """
        return self._record.register_is_slow or self._record.resolution_kwh < COARSEST_KWH

    def add_power(self, step: PowerStep) -> None:
        """Add the energy that the live power has shown."""
        if step.high > CHARGING_KILOWATTS:  # hours of standby power would add up to a large allowance
            self._kwh += _CATCH_UP_FACTOR * step.high * step.seconds / 3600
        if step.low > CHARGING_KILOWATTS:
            self.seconds += step.seconds

    def withhold(self, kwh: float) -> None:
        """Set aside unused allowed energy for a register that may not catch up yet, up to its backlog.

        A register that begins at a round value seems to count in whole kWh until it first moves.
        """
        self._withheld_kwh = min(self._withheld_kwh + kwh, self._kwh - self.owed_kwh)

    def find_withheld_kwh(self, step: RegisterStep) -> float:
        """Return the energy that ``withhold`` has set aside if the register may now catch up, or else 0.

        A step after an outage gets nothing, because the energy could hide an excess in that outage.
        """
        is_owed = step.is_seen_growing and self._may_be_behind
        return self._withheld_kwh if is_owed else 0.0

    def learn_pace(self, step: RegisterStep) -> None:
        """Note whether the register is slow or prompt."""
        self._record.register_is_slow |= step.is_seen_growing and self._has_caught_up(step.kwh)
        self._is_prompt |= step.is_seen_growing and self._has_just_moved
        self._has_just_moved = step.is_seen_growing

    def _has_caught_up(self, kwh: float) -> bool:
        """Return whether the register stood still for long, and has now moved by several steps at once."""
        stood_still = self.was_repeated and self.seconds > REFRESH_SECONDS + _DELAY_SECONDS
        return stood_still and kwh > 1.5 * self._record.resolution_kwh

    def settle(self, step: RegisterStep) -> None:
        """Reset the backlog if the register has moved."""
        if step.kwh or step.jump:
            self._clear()
        elif self.seconds:
            self.was_repeated = True

    def allow_for_gap(self, now: float, power: float, unused_kwh: float) -> None:
        """Let a slow register catch up with the end of an outage, in which no power was seen.

        A register that has moved at two readings in a row needs nothing. One whose pace is not known gets no
        more than the present ``power`` would give, and only until it moves. None gets more than the limits
        have left unused.
        """
        if self._record.register_is_slow:
            max_kwh = self._ceiling.allowed_energy(now - SLOW_REFRESH_SECONDS, now)
        elif self._is_prompt or power <= CHARGING_KILOWATTS:
            max_kwh = 0.0
        else:
            max_kwh = power * SLOW_REFRESH_SECONDS / 3600
        self._kwh = max(self._kwh, min(unused_kwh, max_kwh))
