"""Fair shares for arbitrary concave valuations, by bisection on the price."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_HALVINGS = 48


def find_demand(marginal: Callable[[float], float], price: float, low: float, high: float) -> float:
    """Return an agent's demand: the smallest x in [low, high] with ``marginal(x) <= price``, else
    ``high``.
    """
    if marginal(low) <= price:
        return low
    for _ in range(_HALVINGS):
        middle = 0.5 * (low + high)
        low, high = (middle, high) if marginal(middle) > price else (low, middle)
    return high


def clear(
    demands: Sequence[Callable[[float], float]], dearest: float, cost: float, capacity: float
) -> list[float]:
    """Return each agent's demand at the market-clearing price.

    If demands are discontinuous at that price, divide the remaining supply in proportion to the size of each
    agent's jump in demand.
    """

    def supply(price: float) -> float:
        return min(capacity, 0.5 * price / cost) if cost else capacity

    low, high = 0.0, dearest
    for _ in range(_HALVINGS):
        price = 0.5 * (low + high)
        low, high = (price, high) if math.fsum(d(price) for d in demands) > supply(price) else (low, price)
    most, least = [d(low) for d in demands], [d(high) for d in demands]
    jump = math.fsum(most) - math.fsum(least)
    part = min(max((supply(high) - math.fsum(least)) / jump, 0.0), 1.0) if jump > 0.0 else 0.0
    return [a + part * (b - a) for a, b in zip(least, most, strict=True)]
