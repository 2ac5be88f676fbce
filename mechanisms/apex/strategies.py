"""APEX deviation strategies, which misreport preferences or alter bids."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from vicinal.interface.strategies.strategy import Strategy, positive
from vicinal.mechanisms.apex.units import UNIT

if TYPE_CHECKING:
    from vicinal.mechanisms.apex.units import Row


class ApexStrategy(Strategy):
    """Base class for APEX deviations. Methods that are not overridden behave honestly."""

    def report(self, row: Row) -> Row:
        """Return the utilities to report, given the true ones. Both range from 0 to UNIT."""
        return row

    def price(self, bid: float, round_: int) -> float:
        """Return the bid to submit, given the bid that the rule prescribes."""
        return bid


class Sharpen(ApexStrategy):
    """Report utilities raised to the power ``size`` (> 0; honest at 1). Larger sizes emphasise the favourite,
    and smaller ones flatten the preferences.
    """

    honest = 1.0
    sizes = (0.25, 0.5, 0.8, 1.0, 1.25, 2.0, 4.0, 16.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(positive(size), seed)

    def report(self, row: Row) -> Row:
        """Raise each utility to the power ``size``."""
        return tuple(round((u / UNIT) ** self.size * UNIT) for u in row)


class Overbid(ApexStrategy):
    """Multiply the prescribed bid by ``size`` (> 0; honest at 1). Above 1 the tokens run out early."""

    honest = 1.0
    sizes = (0.25, 0.5, 0.8, 1.0, 1.25, 2.0, 4.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(positive(size), seed)

    def price(self, bid: float, round_: int) -> float:
        """Multiply the bid by ``size``."""
        return self.size * bid


class Reverse(ApexStrategy):
    """Mix the true preferences with their opposite, which has weight ``size`` (0 to 1; honest at 0)."""

    honest = 0.0
    sizes: ClassVar[tuple[float, ...]] = (0.0, 0.1, 0.25, 0.5, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not 0.0 <= size <= 1.0:
            raise ValueError(f"size {size:g}: expected a number from 0 to 1")
        super().__init__(size, seed)

    def report(self, row: Row) -> Row:
        """Replace each utility u by (1 - size) u + size (1 - u)."""
        return tuple(round((1.0 - self.size) * u + self.size * (UNIT - u)) for u in row)


STRATEGIES = {"sharpen": Sharpen, "overbid": Overbid, "reverse": Reverse}
