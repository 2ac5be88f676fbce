"""How a resource agent finds the price: safeguarded false position on what is wanted less what is offered.

That difference falls in the price, whatever the players' curves, so the root stays between two prices that
are known, and nothing has to be tuned.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field

# The first price that is tried, as a part of the highest that anybody would pay for a first unit. Where that
# is still too high, as many times less is tried.
LOWEST = 1e-3
# Where many prices move: the first one, likewise; how much longer or shorter steps become; and what counts as
# nothing, at which even suppliers with very flat costs offer nothing.
START, LONGER, SHORTER, FREE = 0.3, 1.3, 0.5, 1e-60


@dataclass(slots=True)
class FalsePosition:
    """Posts prices: the Illinois rule, which halves the older difference when one end moves twice running.

    Attributes:
        highest: a price at which nobody wants more than is offered; > 0.
        price: the one that is posted now.
        step: how far it is from the one before, relative; infinite before there are two ends.
    """

    highest: float
    price: float = field(init=False)
    step: float = field(init=False, default=math.inf)
    _low: tuple[float, float] | None = field(init=False, default=None)
    _high: tuple[float, float] | None = field(init=False, default=None)
    _moved: int = field(init=False, default=0)

    def __post_init__(self) -> None:
        self.price = LOWEST * self.highest

    def hear(self, excess: float) -> None:
        """Post the next price.

        Args:
            excess: amounts wanted less amounts offered, at the price that was posted.
        """
        before = self.price
        if excess == 0.0:
            self.step = 0.0
            return
        self._keep(before, excess)
        if self._low is None:
            self.price *= LOWEST
        elif self._high is None:
            self.price = max(self.highest, before / LOWEST) if before >= self.highest else self.highest
        else:
            (low, wanted), (high, offered) = self._low, self._high
            between = (high * wanted - low * offered) / (wanted - offered)
            self.price = min(max(between, low), high)  # rounding must not carry it out
            self.step = abs(self.price / before - 1.0)

    def _keep(self, price: float, excess: float) -> None:
        """The price becomes an end of the bracket."""
        side, whole = 1 if excess > 0.0 else -1, self._low is not None and self._high is not None
        if side > 0:
            if self._moved == side and self._high is not None:
                self._high = (self._high[0], 0.5 * self._high[1])
            self._low = (price, excess)
        else:
            if self._moved == side and self._low is not None:
                self._low = (self._low[0], 0.5 * self._low[1])
            self._high = (price, excess)
        self._moved = side if whole else 0


@dataclass(slots=True)
class IncrementalPricing:
    """Posts prices where other prices move, too, and the difference is not of this one alone.

    The price goes up while more is wanted than offered, and down otherwise. A step is longer than the last
    one in the same direction, and half of it after a turn: so nothing has to be known of the players' curves.

    Attributes:
        highest: what anybody would pay for a first unit; > 0.
        price: the one that is posted now.
        step: how far the next one may be away, relative to ``highest``.
    """

    highest: float
    price: float = field(init=False)
    step: float = field(init=False, default=0.1)
    _went: int = field(init=False, default=0)

    def __post_init__(self) -> None:
        self.price = START * self.highest

    def hear(self, excess: float) -> None:
        """Post the next price.

        Args:
            excess: amounts wanted less amounts offered, at the price that was posted.
        """
        way = (excess > 0.0) - (excess < 0.0)
        if way:
            self.step = min(0.5, self.step * {1: LONGER, 0: 1.0, -1: SHORTER}[way * self._went])
            # Never 0: bids at a price of 0 would not tell what is wanted.
            self.price = max(self.price + way * self.step * self.highest, FREE * self.highest)
        self._went = way
