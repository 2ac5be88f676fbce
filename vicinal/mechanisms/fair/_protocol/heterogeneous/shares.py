"""Fair shares for arbitrary concave valuations, by bisection on the price."""

import math
from collections.abc import Callable, Sequence

# Valuations are not evaluated below this share, because their slope may be infinite at 0.
MIN_EVALUATED_SHARE = 1e-40
_HUGE = 1e100
_PRECISION = 2.0**-48


def _bisect(below: Callable[[float], bool], low: float, high: float) -> tuple[float, float]:
    """Narrow [low, high] around the point at which ``below`` becomes false. The precision is relative to
    that point, however wide the interval is.
    """
    while high - (floor := max(low, MIN_EVALUATED_SHARE)) > _PRECISION * high:
        middle = math.sqrt(floor) * math.sqrt(high) if high > 4.0 * floor else 0.5 * (floor + high)
        low, high = (middle, high) if below(middle) else (low, middle)
    return low, high


def share_upper_bound(
    marginal: Callable[[float], float], minimum: float, cost: float, capacity: float
) -> float:
    """Return an upper bound on the share that an agent would get if it were alone."""
    share = max(minimum, MIN_EVALUATED_SHARE)
    while share < min(capacity, _HUGE) and marginal(share) > 2.0 * cost * share:
        share *= 2.0
    return min(share, capacity)


def find_demand(marginal: Callable[[float], float], price: float, low: float, high: float) -> float:
    """Return an agent's demand: the smallest x in [low, high] with ``marginal(x) <= price``, else
    ``high``.
    """
    if marginal(max(low, MIN_EVALUATED_SHARE)) <= price:
        return low
    return _bisect(lambda x: marginal(x) > price, low, high)[1]


def market_clearing_demands(
    demands: Sequence[Callable[[float], float]], dearest: float, cost: float, capacity: float
) -> list[float]:
    """Return each agent's demand at the market-clearing price.

    If demands are discontinuous at that price, divide the remaining supply in proportion to the size of each
    agent's jump in demand.
    """

    def supply(price: float) -> float:
        return min(capacity, 0.5 * price / cost) if cost else capacity

    low, high = _bisect(lambda price: math.fsum(d(price) for d in demands) > supply(price), 0.0, dearest)
    upper_demands, lower_demands = [d(low) for d in demands], [d(high) for d in demands]
    jump = math.fsum(upper_demands) - math.fsum(lower_demands)
    fraction = min(max((supply(high) - math.fsum(lower_demands)) / jump, 0.0), 1.0) if jump > 0.0 else 0.0
    return [a + fraction * (b - a) for a, b in zip(lower_demands, upper_demands, strict=True)]
