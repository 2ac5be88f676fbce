"""Methods of searching for the market-clearing price. Each posts a price, observes the resulting excess
demand, and adjusts the price.

Excess demand decreases with the price for all valid curves, so the root stays bracketed without any tuning.
"""

from dataclasses import dataclass, field

# The first price tried, as a fraction of the consumers' largest marginal value. The search keeps multiplying
# the price by this fraction for as long as the price is too high.
LOWEST_PRICE_FRACTION = 1e-3
# Parameters of the price search ``IncrementalPricing``: the first price, the factors that lengthen and
# shorten its step, and the lowest price. Both prices are fractions of the largest marginal value. The lowest
# is so small that even very cheap suppliers offer nothing.
START_PRICE_FRACTION = 0.3
STEP_GROWTH = 1.3
STEP_SHRINKAGE = 0.5
FREE_PRICE_FRACTION = 1e-60


@dataclass(slots=True)
class FalsePositionSearch:
    """A price search by the Illinois variant of false position.

    If one end of the bracket moves twice in a row, the excess demand stored for the other end is halved.

    Attributes:
        highest: a positive price at which demand does not exceed supply.
        price: the currently posted price.
    """

    highest: float
    price: float = field(init=False)
    _low: tuple[float, float] | None = field(init=False, default=None)
    _high: tuple[float, float] | None = field(init=False, default=None)
    _moved: int = field(init=False, default=0)

    def __post_init__(self) -> None:
        self.price = LOWEST_PRICE_FRACTION * self.highest

    def update_price(self, excess: float) -> None:
        """Choose the next price from the excess demand (demand minus supply) at the posted price."""
        previous_price = self.price
        if excess == 0.0:
            return
        self._store_bound(previous_price, excess)
        if self._low is None:
            self.price *= LOWEST_PRICE_FRACTION
        elif self._high is None:
            is_beyond = previous_price >= self.highest
            self.price = previous_price / LOWEST_PRICE_FRACTION if is_beyond else self.highest
        else:
            (low, excess_at_low), (high, excess_at_high) = self._low, self._high
            between = (high * excess_at_low - low * excess_at_high) / (excess_at_low - excess_at_high)
            self.price = min(max(between, low), high)  # keep the price in the bracket despite rounding

    def _store_bound(self, price: float, excess: float) -> None:
        """Store ``price`` as the lower bound on the clearing price if excess demand is positive, and
        otherwise as the upper bound.
        """
        side, is_bracketed = 1 if excess > 0.0 else -1, self._low is not None and self._high is not None
        if side > 0:
            if self._moved == side and self._high is not None:
                self._high = (self._high[0], 0.5 * self._high[1])
            self._low = (price, excess)
        else:
            if self._moved == side and self._low is not None:
                self._low = (self._low[0], 0.5 * self._low[1])
            self._high = (price, excess)
        self._moved = side if is_bracketed else 0


@dataclass(slots=True)
class IncrementalPricing:
    """A search for the clearing price of one network edge. That price can move during the search, because
    demand also depends on the prices of other edges.

    The price rises while demand exceeds supply, and falls otherwise. Steps grow while the direction stays the
    same and are halved when it reverses, so no knowledge of the curves is needed.

    Attributes:
        highest: the largest marginal value; > 0.
        price: the currently posted price.
        step: the current step size, relative to ``highest``.
    """

    highest: float
    price: float = field(init=False)
    step: float = field(init=False, default=0.1)
    _last_direction: int = field(init=False, default=0)

    def __post_init__(self) -> None:
        self.price = START_PRICE_FRACTION * self.highest

    def update_price(self, excess: float) -> None:
        """Choose the next price from the excess demand (demand minus supply) at the posted price."""
        direction = (excess > 0.0) - (excess < 0.0)
        if direction:
            self.step = min(
                0.5,
                self.step * {1: STEP_GROWTH, 0: 1.0, -1: STEP_SHRINKAGE}[direction * self._last_direction],
            )
            # Keep the price positive, because bids at a price of 0 would not reveal demand.
            self.price = max(
                self.price + direction * self.step * self.highest, FREE_PRICE_FRACTION * self.highest
            )
        self._last_direction = direction
