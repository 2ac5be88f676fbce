"""The search for a market-clearing price, and the detection of stalled progress. Together they ensure that
every run either converges or reports a stall.
"""

import math

from vicinal.mechanisms.proportional._protocol.price_posting import (
    FREE_PRICE_FRACTION,
    LOWEST_PRICE_FRACTION,
    FalsePositionSearch,
)

# The number of prices to try by the false position method before switching to bisection. False position is
# slow where excess demand has kinks or jumps.
_FALSE_POSITION_STEPS = 24
# The search treats its lower and upper bounds on the clearing price as equal once their relative difference
# is this small.
_CLOSED_BRACKET_WIDTH = 2.0**-46
# The search gives up after trying this many prices. Bisection reaches full precision long before that.
_MAX_STEPS = 100
# Stall detection counts a round as progress only if the error drops below this fraction of the lowest error
# so far.
_PROGRESS_RATIO = 0.99


class ClearingPriceSearch:
    """A search for the market-clearing price by false position, with bisection as a fallback. The price stays
    fixed once it clears the market.

    Excess demand jumps where the price equals the slope of a price taker's linear curve. The bracket then
    closes on the jump, and players mix their amounts at both ends in the proportion that clears the market.

    Args:
        highest: the largest marginal value of any consumer.
        accuracy: the excess demand that is acceptable once the price has converged.
        noise: the excess demand that cannot be distinguished from zero.
        tolerance: the relative step at which the price has converged.

    Attributes:
        price: the posted price.
        lower, weight: the lower end of a closed bracket and its weight in the mix; both 0 before.
        step: the latest relative change of the price.
        stalled: why no price clears the market; empty while the search can go on.
    """

    def __init__(self, highest: float, accuracy: float, noise: float, tolerance: float) -> None:
        self._fast = FalsePositionSearch(highest)
        self._accuracy = accuracy
        self._noise = noise
        self._tolerance = tolerance
        # The bounds on the clearing price, each as (price, excess demand). The key True holds the lower
        # bound, where excess demand is positive, and False holds the upper bound.
        self._ends: dict[bool, tuple[float, float]] = {}
        self._steps = 0
        self.price = self._fast.price
        self.lower = 0.0
        self.weight = 0.0
        self.step = math.inf
        self.converged, self.stalled = False, ""

    def update_price(self, excess: float) -> None:
        """Choose the next price to post, given the excess demand at the current price."""
        acceptable = abs(excess) <= self._accuracy
        if abs(excess) <= self._noise or (acceptable and (self.converged or self.weight)):
            self.converged, self.step = True, 0.0
            return
        self.converged, self._steps = False, self._steps + 1
        fraction = self.price / self._fast.highest
        in_range = fraction < 1.0 / LOWEST_PRICE_FRACTION if excess > 0.0 else fraction > FREE_PRICE_FRACTION
        if self.weight or self._steps > _MAX_STEPS or not in_range:
            self.stalled = f"no price clears the market: excess demand is {excess:.3g} at {self.price:.6g}"
            return
        self._ends[excess > 0.0] = (self.price, excess)
        if len(self._ends) < 2 or self._steps < _FALSE_POSITION_STEPS:
            self._fast.update_price(excess)
            next_price = self._fast.price
        else:
            (low, excess_at_low), (high, excess_at_high) = self._ends[True], self._ends[False]
            if high - low <= _CLOSED_BRACKET_WIDTH * high:
                self.price = high
                self.lower = low
                self.weight = excess_at_high / (excess_at_high - excess_at_low)
                return
            next_price = math.sqrt(low) * math.sqrt(high)
        self.step = abs(next_price / self.price - 1.0)
        self.converged = acceptable and self.step <= self._tolerance
        if not self.converged:
            self.price = next_price


class PeakErrorStallDetector:
    """A detector that reports a stall when an iteration's error stops decreasing.

    It takes the largest error in each span of ``window`` rounds, and reports a stall if that peak has not
    fallen for ``patience`` spans.
    """

    def __init__(self, window: int, patience: int) -> None:
        self._window, self.patience = window, window * patience
        self._best = math.inf
        self._peak = 0.0
        self._round = 0
        self._improved = 0

    def detect_stall(self, measure: float) -> bool:
        """Record ``measure``, this round's error, and return whether the error has stopped decreasing."""
        self._round, self._peak = self._round + 1, max(self._peak, measure)
        if self._round % self._window == 0:
            if 0.0 < self._peak < _PROGRESS_RATIO * self._best:
                self._best, self._improved = self._peak, self._round
            self._peak = 0.0
        return self._round - self._improved >= self.patience
