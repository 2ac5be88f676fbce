"""A price for all, set by a supplier that knows how likely each type is: peak-load pricing.

The baseline of the thesis' chapter 5 in which nobody reports anything. Households may go without: at a given
price demand is 2 max(theta - price, 0), whatever they are said to need at least.
"""

from __future__ import annotations

import functools
import itertools
import math
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.mechanisms.fair.allocation import SharingProblem


@functools.lru_cache(maxsize=256)
def posted_price(setting: SharingProblem, prior: tuple[float, ...], agents: int) -> float:
    """The price that maximises the expected profit, revenue less cost, of a supplier of so many households.

    Between two types' theta the profit is a parabola in the price: its top is there, or at an end.
    """
    candidates = [*setting.types]
    for low, high in itertools.pairwise((0.0, *setting.types)):
        buyers = [(p, theta) for p, theta in zip(prior, setting.types, strict=True) if theta > low]
        square, line = _parabola(buyers, setting.cost, agents)
        if square < 0.0 and low < (top := -0.5 * line / square) < high:
            candidates.append(top)
    return max(candidates, key=lambda price: (expected_profit(setting, prior, agents, price), -price))


def expected_profit(setting: SharingProblem, prior: Sequence[float], agents: int, price: float) -> float:
    """E[price X - cost X^2], X being what all households take."""
    wanted = [setting.wanted(price, k) for k in range(len(prior))]
    mean = math.fsum(p * x for p, x in zip(prior, wanted, strict=True))
    square = math.fsum(p * x * x for p, x in zip(prior, wanted, strict=True))
    spread = agents * (square - mean * mean)
    return price * agents * mean - setting.cost * (spread + (agents * mean) ** 2)


def _parabola(buyers: Sequence[tuple[float, float]], cost: float, agents: int) -> tuple[float, float]:
    """The coefficients of price^2 and of price in the expected profit, where these types buy."""
    some = math.fsum(p for p, _ in buyers)
    mean = math.fsum(p * theta for p, theta in buyers)
    # x = 2 (theta - q): E[x] = 2 (mean - some q), E[x^2] = 4 (... - 2 mean q + some q^2).
    square = -2.0 * agents * some - 4.0 * cost * agents * (some + (agents - 1) * some * some)
    line = 2.0 * agents * mean + 8.0 * cost * agents * (mean + (agents - 1) * some * mean)
    return square, line
