"""Compare a charger's energy register with the energy that its limits allowed.

If no reading shows the power, only the register can show an excess. It hides one of its steps, plus the
energy that the limit allows between two readings and in a few seconds more.

Across an outage the register gives only a total. That also hides whatever the car left unused of the limits,
and of the 10 % by which it may exceed them. At 11 kW, this is 0.02 kWh a minute for a car that draws its
whole limit. So 10 s at 3.5 kW too much after a power cut can go unnoticed.
"""

import math
from typing import TYPE_CHECKING

from vicinal._standing.charger.meter_steps import REFRESH_SECONDS

if TYPE_CHECKING:
    from vicinal._standing.charger.ceiling import CurrentCeiling
    from vicinal._standing.charger.meter_steps import RegisterStep
    from vicinal._standing.charger.record import ChargerRecord
    from vicinal._standing.charger.register_backlog import Backlog

# The status is followed every second. After a longer wait than this, the connection may have been lost.
_STATUS_SECONDS = 3.0


class LimitComparison:
    """The balance of a register's energy and the allowed energy.

    Attributes:
        surplus: the kWh that the register has lately counted beyond the limits. Negative values allow for
            energy that has been drawn, but may not have been reported yet.
    """

    def __init__(self, record: ChargerRecord, ceiling: CurrentCeiling) -> None:
        self._record = record
        self._ceiling = ceiling
        self.surplus = record.surplus_kwh
        self._within_at = record.register_time
        self._paused_at = -math.inf
        # What the limits have allowed since the last live reading, while the status showed a pause.
        self._declined_kwh = 0.0

    @property
    def unused_kwh(self) -> float:
        """The allowed energy that the register has not counted, and that the car may have drawn."""
        return -self.surplus - self._declined_kwh

    def note_status(self, status: str, now: float) -> None:
        """Count the limits that pass while the status shows that no car is charging."""
        if status == "Charging":
            self._paused_at = -math.inf
            return
        if 0 < now - self._paused_at <= _STATUS_SECONDS:
            self._declined_kwh += self._ceiling.allowed_energy(self._paused_at, now)
        self._paused_at = now

    def find_excess(self, step: RegisterStep, sample: float) -> str | None:
        """Add a step to the balance, and describe any energy beyond the limits."""
        if step.end < step.start:  # the agent's clock was set back
            return None
        self._within_at = self._within_at or step.end
        self.surplus += step.kwh - self._ceiling.allowed_energy(step.start or step.end, step.end)
        if self._record.register_too_fast:
            self.surplus = min(self.surplus, 0.0)
        if self.surplus <= self._record.resolution_kwh:
            return None
        surplus = self.surplus
        self.surplus = 0.0
        return (
            f"drew at least {surplus:.3g} kWh more than its limits allowed within "
            f"{max(step.end - self._within_at, sample):,.0f} s, according to its energy register"
        )

    def forget_unused(self, step: RegisterStep, backlog: Backlog, age: float) -> None:
        """Allow only for energy that may not have been reported yet, so that limits which the car left
        unused do not hide a later excess.

        Args:
            age: the seconds that may have passed since the register had the reported value.
        """
        now = step.end
        if self.surplus <= 0 and backlog.seconds <= REFRESH_SECONDS:
            self._within_at = now
        unreported = self._ceiling.allowed_energy(now - age, now) + backlog.owed_kwh
        if not step.kwh:
            unreported = max(unreported, self._ceiling.allowed_energy(now - REFRESH_SECONDS, now))
        backlog.withhold(max(0.0, -unreported - self.surplus))
        self.surplus = max(self.surplus, -unreported)
        self._declined_kwh = 0.0
