"""What a charger's meter has shown between two readings.

A *reading* is one report of the meter. It may give the present power, and the *register*: the meter's running
total of energy. A reading or its power is *live* if it describes the present, unlike one that the charger has
stored while offline and delivers late. A *step* is the change from one reading to the next. A *jump* is a
change of the register that charging cannot explain, as after a reset of the meter.
"""

from dataclasses import dataclass

# The coarsest resolution of a register in kWh.
COARSEST_KWH = 1.0
# Some registers are refreshed less often than they are reported. They may be this many seconds behind.
REFRESH_SECONDS = 60.0
# A register that has proved slower may be this many seconds behind before it is doubted, or after an outage.
SLOW_REFRESH_SECONDS = 300.0


@dataclass(frozen=True, slots=True)
class PowerStep:
    """The lower and the higher of two consecutive live powers in kW, and the seconds between them."""

    low: float
    high: float
    seconds: float

    @property
    def kwh(self) -> float:
        """The energy at the mean of the two powers."""
        return (self.low + self.high) / 2 * self.seconds / 3600


@dataclass(frozen=True, slots=True)
class RegisterStep:
    """The change of a register from one reading to the next.

    Attributes:
        kwh: its increase.
        start, end: the Unix times at which the latest accepted value had arrived, before and after this
            reading.
        is_accepted: whether the value is believed. An old value and an unconfirmed jump are not.
        is_unbroken: whether the agent has watched the meter without a gap: the reading is live, and closely
            follows both a live power and an accepted value.
        jump: describes a jump of the register, which makes ``kwh`` uncertain.
    """

    kwh: float
    start: float
    end: float
    is_accepted: bool
    is_unbroken: bool
    jump: str | None

    @property
    def is_seen_growing(self) -> bool:
        """Whether the register has grown plausibly while the agent was watching."""
        return self.kwh > 0 and self.is_unbroken and not self.jump
