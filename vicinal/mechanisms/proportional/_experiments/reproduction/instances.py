"""Markets with the least efficient equilibria, and random markets.

The worst cases follow from the proof of the bound. One consumer values a unit at 1, the others have the
lowest value at which they still buy, and all suppliers are identical. Such a market is described by its price
p and the amount s per supplier. The curves are chosen to make these the equilibrium.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from vicinal.mechanisms.proportional._evaluation.welfare_guarantee import worst_case_supply_and_price

type Own = dict[str, Any]
RESOURCE_AGENT_ID = "market"


@dataclass(frozen=True, slots=True)
class MarketCase:
    """One market that is run to test a published claim, with its mechanism settings.

    Attributes:
        family: the claim that the case tests.
        market: the name of the market, or of its curve in a figure.
        at: its x coordinate in the figure: a number of consumers, a slope or an exponent.
        private: each agent's private input.
        power: the exponent of the price.
        dynamics, answers: the values of these mechanism keys.
        target: the rounds of a reference simulation, or None if rounds are not compared.
    """

    family: str
    market: str
    at: float
    private: Mapping[str, Own]
    power: float = 1.0
    dynamics: str = "posting"
    answers: str = "strategic"
    target: int | None = None


def market_private_inputs(valuations: list[Own], costs: list[Own]) -> dict[str, Own]:
    """Return the private inputs of a market with these valuations and costs."""
    private_inputs: dict[str, Own] = {RESOURCE_AGENT_ID: {"role": "resource"}}
    private_inputs |= {f"c{k:04d}": {"role": "consumer", "valuation": v} for k, v in enumerate(valuations)}
    private_inputs |= {f"s{k:04d}": {"role": "supplier", "cost": c} for k, c in enumerate(costs)}
    return private_inputs


def market_with_equilibrium(
    suppliers: int, consumers: int, price: float, supply: float, exponent: float = 2.0, power: float = 1.0
) -> dict[str, Own]:
    """Build a market with a prescribed equilibrium, in which each supplier sells ``supply`` at ``price``.

    Supplying an amount s costs ``factor * s**exponent``. The factor is chosen to produce that equilibrium.
    """
    r, c = suppliers, power
    # This is the first consumer's equilibrium amount, divided by the number of suppliers.
    first = (1.0 - price) / (1.0 + (c - 1.0) * price)
    slope = price * (1.0 - c * supply / (r - 1.0 + supply))
    cost = {"form": "power", "factor": slope / (exponent * supply ** (exponent - 1.0)), "exponent": exponent}
    valuations: list[Own] = [{"form": "linear", "slope": 1.0}]
    if consumers > 1:
        other_amount = (supply - first) / (consumers - 1)
        other_slope = price * (1.0 + (c - 1.0) * other_amount) / (1.0 - other_amount)
        valuations += [{"form": "linear", "slope": other_slope}] * (consumers - 1)
    return market_private_inputs(valuations, [cost] * r)


def worst_case_market(suppliers: int, consumers: int) -> dict[str, Own]:
    """Build the worst-case market for this number of suppliers. Its equilibrium welfare comes closest to the
    proved lower bound.
    """
    supply, price = worst_case_supply_and_price(suppliers)
    return market_with_equilibrium(suppliers, consumers, price, supply)


def monopsony_market(suppliers: int, slope: float) -> dict[str, Own]:
    """Build a market with one consumer and suppliers whose cost is ``slope * s**2 / 2``."""
    return market_private_inputs(
        [{"form": "linear", "slope": 1.0}], [{"form": "quadratic", "slope": slope}] * suppliers
    )


def worst_power_cost_market(d: float) -> tuple[float, float, float]:
    """Among large markets whose costs follow a power law, find the one with the least efficient equilibrium.

    Supplying an amount s costs a multiple of s^(1+1/d). Return the market's price, its supply per supplier
    and its ratio of equilibrium to optimal welfare.
    """

    def ratio(p: float, s: float) -> float:
        slope = p / s ** (1.0 / d)
        best = 1.0 - slope * d / (d + 1.0) if slope <= 1.0 else slope**-d / (d + 1.0)
        return float(((1.0 - p) ** 2 + p * s / (d + 1.0)) / best)

    return _minimise_welfare_ratio(ratio, lambda p: 1.0 - p)


def worst_nonlinear_price_market(c: float) -> tuple[float, float, float]:
    """Among large markets with a nonlinear pricing rule, find the one with the least efficient equilibrium.

    The price is (sum of bids / total capacity)^c, and costs are quadratic. Return the market's price, its
    supply per supplier and its ratio of equilibrium to optimal welfare.
    """

    def ratio(p: float, s: float) -> float:
        first, slope = (1.0 - p) / (1.0 + (c - 1.0) * p), p / s
        best = 1.0 - slope / 2.0 if slope <= 1.0 else 0.5 / slope
        return (first + p * (s - first) - p * s / 2.0) / best

    return _minimise_welfare_ratio(ratio, lambda p: (1.0 - p) / (1.0 + (c - 1.0) * p))


def _minimise_welfare_ratio(
    ratio: Callable[[float, float], float], lowest: Callable[[float], float]
) -> tuple[float, float, float]:
    """Find the price p and the supply s that minimise the welfare ratio ``ratio(p, s)``. Return p, s and the
    minimum.

    The search refines a grid over 0 < p < 1 and lowest(p) <= s <= 1.
    """
    (p_low, p_high), (fraction_low, fraction_high) = (1e-3, 1.0 - 1e-3), (1e-6, 1.0)
    best = (math.inf, 0.5, 1.0)
    for _ in range(12):
        for p in np.linspace(p_low, p_high, 41).tolist():
            for fraction in np.linspace(fraction_low, fraction_high, 41).tolist():
                best = min(best, (ratio(p, lowest(p) + fraction * (1.0 - lowest(p))), p, fraction))
        _, p, fraction = best
        width, depth = (p_high - p_low) / 8.0, (fraction_high - fraction_low) / 8.0
        p_low, p_high = max(1e-3, p - width), min(1.0 - 1e-3, p + width)
        fraction_low, fraction_high = max(1e-6, fraction - depth), min(1.0, fraction + depth)
    least, p, fraction = best
    return p, lowest(p) + fraction * (1.0 - lowest(p)), least


def sample_market(seed: int, consumers: int, suppliers: int) -> dict[str, Own]:
    """Sample a market from the scenario ``two-sided-log-15`` with the given numbers of players. Valuations
    are logarithmic, and costs are quadratic or cubic.
    """
    from vicinal.topologies import load_scenario

    sizes = (f"environment.consumers={consumers}", f"environment.suppliers={suppliers}")
    return dict(load_scenario("two-sided-log-15", sizes, seed).private)
