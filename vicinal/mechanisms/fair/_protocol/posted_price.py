"""Peak-load pricing: a supplier that knows only the distribution of types posts one price for all.

This baseline from chapter 5 of Sinha's thesis needs no reports. Demand is 2 max(theta - price, 0) regardless
of the minimum share, so a household may get nothing.
"""

import functools
import itertools
import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._protocol.allocation import SharingProblem


@functools.lru_cache(maxsize=256)
def profit_maximising_price(setting: SharingProblem, prior: tuple[float, ...], agents: int) -> float:
    """Return the price that maximises the supplier's expected profit from ``agents`` households.

    Between consecutive types the profit is quadratic in the price, so the maximum is a vertex or an end
    point.
    """
    candidates = [*setting.types]
    for low, high in itertools.pairwise((0.0, *setting.types)):
        buyers = [(p, theta) for p, theta in zip(prior, setting.types, strict=True) if theta > low]
        square, linear = _profit_coefficients(buyers, setting.cost, agents)
        if square < 0.0 and low < (vertex := -0.5 * linear / square) < high:
            candidates.append(vertex)
    return max(candidates, key=lambda price: (expected_profit(setting, prior, agents, price), -price))


def expected_profit(setting: SharingProblem, prior: Sequence[float], agents: int, price: float) -> float:
    """Return the supplier's expected profit E[price X - cost X^2], where X is the total demand."""
    demands = [setting.demand_at_price(price, k) for k in range(len(prior))]
    mean = math.fsum(p * x for p, x in zip(prior, demands, strict=True))
    square = math.fsum(p * x * x for p, x in zip(prior, demands, strict=True))
    variance = agents * (square - mean * mean)
    return price * agents * mean - setting.cost * (variance + (agents * mean) ** 2)


def _profit_coefficients(
    buyers: Sequence[tuple[float, float]], cost: float, agents: int
) -> tuple[float, float]:
    """Return the coefficients of price^2 and price in the supplier's expected profit. ``buyers`` holds
    (probability, theta) for each type that buys a positive amount.
    """
    buying_probability = math.fsum(p for p, _ in buyers)
    mean = math.fsum(p * theta for p, theta in buyers)
    # Expand the expected profit in powers of the price q. A buyer of type theta demands x = 2 (theta - q).
    # A household buys with probability b (`buying_probability`), and `mean` sums probability * theta over the
    # buying types. So E[x] = 2 (mean - b q) and E[x^2] = 4 (constant - 2 mean q + b q^2).
    square = -2.0 * agents * buying_probability - 4.0 * cost * agents * (
        buying_probability + (agents - 1) * buying_probability * buying_probability
    )
    linear = 2.0 * agents * mean + 8.0 * cost * agents * (mean + (agents - 1) * buying_probability * mean)
    return square, linear
