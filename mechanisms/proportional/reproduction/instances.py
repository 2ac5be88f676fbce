"""The markets in which equilibria waste most, and random ones.

Worst cases follow from the proof of the bound: one consumer values a unit at 1, all others as much less as
they can and still buy, and suppliers are alike. Two numbers describe such a market, the price p and what
each supplier supplies, s; the rest is chosen so that they are the equilibrium.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.proportional.guarantee import worst_market

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

Own = dict[str, Any]
RESOURCE = "market"


@dataclass(frozen=True, slots=True)
class MarketCase:
    """One market, and how it is played.

    Attributes:
        family: which claim it is for.
        market: its name, or the curve of a figure that it belongs to.
        at: where it stands there: how many consumers, which slope, which exponent.
        own: what every agent is told.
        power: of the smooth family.
        dynamics, answers: of the players.
        target: what a reference simulation takes, in rounds; None: rounds are not compared.
    """

    family: str
    market: str
    at: float
    own: Mapping[str, Own]
    power: float = 1.0
    dynamics: str = "posting"
    answers: str = "strategic"
    target: int | None = None


def market(valuations: list[Own], costs: list[Own]) -> dict[str, Own]:
    """Everybody's part."""
    own: dict[str, Own] = {RESOURCE: {"role": "resource"}}
    own |= {f"c{k:04d}": {"role": "consumer", "valuation": v} for k, v in enumerate(valuations)}
    own |= {f"s{k:04d}": {"role": "supplier", "cost": c} for k, c in enumerate(costs)}
    return own


def crowded(
    suppliers: int, consumers: int, price: float, supply: float, exponent: float = 2.0, power: float = 1.0
) -> dict[str, Own]:
    """The market whose equilibrium has this price and this supply, with costs factor s^exponent."""
    r, c = suppliers, power
    first = (1.0 - price) / (1.0 + (c - 1.0) * price)  # what the first consumer gets, by R
    slope = price * (1.0 - c * supply / (r - 1.0 + supply))
    cost = {"form": "power", "factor": slope / (exponent * supply ** (exponent - 1.0)), "exponent": exponent}
    valuations: list[Own] = [{"form": "linear", "slope": 1.0}]
    if consumers > 1:
        rest = (supply - first) / (consumers - 1)
        worth = price * (1.0 + (c - 1.0) * rest) / (1.0 - rest)
        valuations += [{"form": "linear", "slope": worth}] * (consumers - 1)
    return market(valuations, [cost] * r)


def worst(suppliers: int, consumers: int) -> dict[str, Own]:
    """The market that comes nearest to the worst ratio of so many suppliers."""
    supply, price = worst_market(suppliers)
    return crowded(suppliers, consumers, price, supply)


def monopsony(suppliers: int, slope: float) -> dict[str, Own]:
    """One consumer, and suppliers with C(s) = slope s^2/2."""
    return market([{"form": "linear", "slope": 1.0}], [{"form": "quadratic", "slope": slope}] * suppliers)


def monomial(d: float) -> tuple[float, float, float]:
    """Costs c s^(1+1/d) where both sides are large: price, supply and ratio of the worst market."""

    def ratio(p: float, s: float) -> float:
        slope = p / s ** (1.0 / d)
        best = 1.0 - slope * d / (d + 1.0) if slope <= 1.0 else slope**-d / (d + 1.0)
        return float(((1.0 - p) ** 2 + p * s / (d + 1.0)) / best)

    return _least(ratio, lambda p: 1.0 - p)


def smooth(c: float) -> tuple[float, float, float]:
    """The smooth family, quadratic costs, both sides large: price, supply and ratio of the worst market."""

    def ratio(p: float, s: float) -> float:
        first, slope = (1.0 - p) / (1.0 + (c - 1.0) * p), p / s
        best = 1.0 - slope / 2.0 if slope <= 1.0 else 0.5 / slope
        return (first + p * (s - first) - p * s / 2.0) / best

    return _least(ratio, lambda p: (1.0 - p) / (1.0 + (c - 1.0) * p))


def _least(
    ratio: Callable[[float, float], float], lowest: Callable[[float], float]
) -> tuple[float, float, float]:
    """Minimise over 0 < p < 1 and lowest(p) <= s <= 1: on a grid that closes in."""
    (p_low, p_high), (part_low, part_high) = (1e-3, 1.0 - 1e-3), (1e-6, 1.0)
    best = (math.inf, 0.5, 1.0)
    for _ in range(12):
        for p in np.linspace(p_low, p_high, 41).tolist():
            for part in np.linspace(part_low, part_high, 41).tolist():
                best = min(best, (ratio(p, lowest(p) + part * (1.0 - lowest(p))), p, part))
        _, p, part = best
        width, depth = (p_high - p_low) / 8.0, (part_high - part_low) / 8.0
        p_low, p_high = max(1e-3, p - width), min(1.0 - 1e-3, p + width)
        part_low, part_high = max(1e-6, part - depth), min(1.0, part + depth)
    least, p, part = best
    return p, lowest(p) + part * (1.0 - lowest(p)), least


def drawn(seed: int, consumers: int, suppliers: int) -> dict[str, Own]:
    """Logarithmic valuations, quadratic or cubic costs, as ``two-sided-log-15`` draws them."""
    from vicinal.topologies import load_scenario

    sizes = (f"environment.consumers={consumers}", f"environment.suppliers={suppliers}")
    return dict(load_scenario("two-sided-log-15", sizes, seed).utilities)
