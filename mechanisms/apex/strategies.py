"""What an agent may do instead of saying what it wants and bidding by the rule."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from vicinal.interface.strategies.strategy import Strategy, positive
from vicinal.mechanisms.apex.units import UNIT

if TYPE_CHECKING:
    from vicinal.mechanisms.apex.units import Row


class ApexStrategy(Strategy):
    """False utilities, or other bids; honest where it says nothing."""

    def report(self, row: Row) -> Row:
        """The utilities that it plays with, 0 to 1 in units, given its own."""
        return row

    def price(self, bid: float, round_: int) -> float:
        """What it bids, given what the rule says."""
        return bid


class Sharpen(ApexStrategy):
    """Misreport: utilities to the power of ``size``; > 0, honest at 1. Above 1 only the favourite counts,
    below it everything is as good."""

    honest = 1.0
    sizes = (0.25, 0.5, 0.8, 1.0, 1.25, 2.0, 4.0, 16.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(positive(size), seed)

    def report(self, row: Row) -> Row:
        """u^size"""
        return tuple(round((u / UNIT) ** self.size * UNIT) for u in row)


class Overbid(ApexStrategy):
    """Bid ``size`` times what the rule says; > 0, honest at 1. Above 1 tokens are gone before the end."""

    honest = 1.0
    sizes = (0.25, 0.5, 0.8, 1.0, 1.25, 2.0, 4.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(positive(size), seed)

    def price(self, bid: float, round_: int) -> float:
        """size times the bid."""
        return self.size * bid


class Reverse(ApexStrategy):
    """Misreport: the part ``size`` of the way to the opposite of what it wants; 0 to 1, honest at 0."""

    honest = 0.0
    sizes: ClassVar[tuple[float, ...]] = (0.0, 0.1, 0.25, 0.5, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not 0.0 <= size <= 1.0:
            raise ValueError(f"size {size:g}: expected a number from 0 to 1")
        super().__init__(size, seed)

    def report(self, row: Row) -> Row:
        """(1 - size) u + size (1 - u)"""
        return tuple(round((1.0 - self.size) * u + self.size * (UNIT - u)) for u in row)


STRATEGIES = {"sharpen": Sharpen, "overbid": Overbid, "reverse": Reverse}
