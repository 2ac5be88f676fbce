"""APEX deviation strategies, which misreport preferences or alter bids."""

from typing import TYPE_CHECKING, ClassVar

from vicinal.interface.strategies.strategy import Strategy, require_fraction_size, require_positive_size
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow


class ApexStrategy(Strategy):
    """Base class for APEX deviations. Methods that are not overridden behave honestly."""

    def report(self, row: FixedPointRow) -> FixedPointRow:
        """Return the utilities to report, given the true ones. Utilities are integers from 0 to ``UNIT``."""
        return row

    def price(self, bid: float, round_: int) -> float:
        """Return the bid to submit, given the bid that an honest agent would make."""
        return bid


class Sharpen(ApexStrategy):
    """Report the agent's utilities raised to the power ``size``.
    The size must be positive, and size 1 is honest. Larger sizes emphasise the favourite, and smaller ones
    flatten the preferences.
    """

    honest = 1.0
    sizes = (0.25, 0.5, 0.8, 1.0, 1.25, 2.0, 4.0, 16.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_positive_size(size), seed)

    def report(self, row: FixedPointRow) -> FixedPointRow:
        """Raise each utility to the power ``size``."""
        return tuple(round((u / UNIT) ** self.size * UNIT) for u in row)


class Overbid(ApexStrategy):
    """Multiply the honest bid by ``size``.
    The size must be positive, and size 1 is honest. With a larger size the tokens run out early.
    """

    honest = 1.0
    sizes = (0.25, 0.5, 0.8, 1.0, 1.25, 2.0, 4.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_positive_size(size), seed)

    def price(self, bid: float, round_: int) -> float:
        """Multiply the bid by ``size``."""
        return self.size * bid


class Reverse(ApexStrategy):
    """Report a mixture of the true preferences and their opposite, which has the weight ``size``.
    The size ranges from 0 to 1, and size 0 is honest.
    """

    honest = 0.0
    sizes: ClassVar[tuple[float, ...]] = (0.0, 0.1, 0.25, 0.5, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_fraction_size(size), seed)

    def report(self, row: FixedPointRow) -> FixedPointRow:
        """Move each utility u towards its opposite, 1 - u, by the fraction ``size``."""
        return tuple(round((1.0 - self.size) * u + self.size * (UNIT - u)) for u in row)


STRATEGIES = {"sharpen": Sharpen, "overbid": Overbid, "reverse": Reverse}
