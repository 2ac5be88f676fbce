"""Small test problems with known answers, in which agents share one divisible good."""

import itertools
import math
from collections.abc import Mapping, Sequence
from typing import Any

from vicinal.mechanisms.testing.round_numbers._sampler import CaseSampler, bisect_decreasing
from vicinal.mechanisms.testing.unit_invariance import Case


def _build_quadratic_utilities(
    curvature: Mapping[str, float], slope: Mapping[str, float], amount: float, money: float
) -> dict[str, Any]:
    agents = {
        i: {"theta": -curvature[i] / 2 * money / amount**2, "sigma": slope[i] * money / amount} for i in slope
    }
    return {"utilities": {"family": "quadratic", "agents": agents}}


def build_private_good_case(sampler: CaseSampler) -> Case:
    """Build a problem of dividing one private good. In the variant ``corner``, every agent gets its minimum
    or maximum amount. In ``zeros``, one agent demands nothing.
    """
    curvature = sampler.draw_integer_per_agent(1, 3)
    slope = sampler.draw_integer_per_agent(4, 10)
    capacity = sampler.draw_integer(1, 8)
    bounds = {}
    if sampler.shape == "corner":
        slope |= {"a1": 30.0, "a3": 25.0}
        bounds = {"floor": 0.0, "ceiling": capacity / 2}
    elif sampler.shape == "zeros":
        slope["a2"], bounds = 0.0, {"floor": 0.0}

    def demand(price: float) -> dict[str, float]:
        low, high = bounds.get("floor", -math.inf), bounds.get("ceiling", math.inf)
        return {i: min(max((slope[i] - price) / curvature[i], low), high) for i in slope}

    def scenario(amount: float, money: float) -> dict[str, Any]:
        environment: dict[str, Any] = {"capacities": [capacity * amount], "floor": "none"}
        environment |= {key: x * amount for key, x in bounds.items()}
        return sampler.build_scenario(environment) | _build_quadratic_utilities(
            curvature, slope, amount, money
        )

    price = bisect_decreasing(lambda price: sum(demand(price).values()) - capacity, -100, 100)
    return Case(sampler.name, scenario, demand(price))


def build_public_good_case(sampler: CaseSampler) -> Case:
    """Build a problem of choosing the level of a public good. In the variant ``corner``, the agents'
    preferences cancel out. In ``zeros``, all agents prefer level 0.
    """
    curvature, slope = sampler.draw_integer_per_agent(1, 3), sampler.draw_integer_per_agent(0, 10)
    if sampler.shape == "corner":
        slope["a1"] -= sum(slope.values())
    elif sampler.shape == "zeros":
        slope = dict.fromkeys(slope, 0.0)

    def scenario(amount: float, money: float) -> dict[str, Any]:
        return sampler.build_scenario({"kind": "public-goods"}) | _build_quadratic_utilities(
            curvature, slope, amount, money
        )

    return Case(sampler.name, scenario, dict.fromkeys(slope, sum(slope.values()) / sum(curvature.values())))


def build_two_type_case(sampler: CaseSampler) -> Case:
    """Build a problem in which each agent has either a low or a high valuation (its type). In the variant
    ``corner``, the high types take the whole good. In ``zeros``, the low types get nothing.
    """
    low = sampler.draw_integer(2, 5)
    types = [low, 10 * low if sampler.shape == "zeros" else low + sampler.draw_integer(1, 4)]
    theta = {i: types[int(k)] for i, k in sampler.draw_integer_per_agent(0, 1).items()}
    if sampler.shape in ("corner", "zeros"):
        theta |= {"a1": types[0], "a2": types[1]}
    if sampler.shape == "corner" and sampler.mechanism != "peak-price":
        return _build_linear_two_type_case(sampler, types, theta)
    cost = sampler.draw_integer(1, 5) / 10
    eps = 0.05 / types[1] ** 2 if sampler.mechanism.startswith("fair") else 0.0

    def demand(price: float, t: float) -> float:
        return bisect_decreasing(
            lambda x: (1 - 2 * eps * (t * x - x * x / 4)) * (t - x / 2) - price, 0, 2 * t
        )

    def scenario(amount: float, money: float) -> dict[str, Any]:
        environment = {
            "kind": "types",
            "valuation": "grid",
            "cost": cost,
            **_scale_types(types, theta, amount),
        }
        settings: dict[str, Any] = {"eps": eps / money} if eps else {}
        return sampler.build_scenario(environment, **settings)

    if sampler.mechanism == "peak-price":
        price = _find_monopoly_price(types, len(theta), cost)
    else:
        price = bisect_decreasing(
            lambda p: 2 * cost * sum(demand(p, t) for t in theta.values()) - p, 0, types[1]
        )
    # Each change of units multiplies amounts by some factor f, and money by f^2. No other combination gives
    # the same problem, because the valuation's quadratic term has a fixed coefficient.
    units = ((1e9, 1e18), (1e-6, 1e-12))
    return Case(sampler.name, scenario, {i: demand(price, t) for i, t in theta.items()}, units)


def _scale_types(types: Sequence[float], theta: Mapping[str, float], factor: float) -> dict[str, Any]:
    return {"types": [t * factor for t in types], "values": {i: t * factor for i, t in theta.items()}}


def _build_linear_two_type_case(
    sampler: CaseSampler, types: Sequence[float], theta: Mapping[str, float]
) -> Case:
    capacity, winners = sampler.draw_integer(1, 10), [i for i in theta if theta[i] == types[1]]

    def scenario(amount: float, money: float) -> dict[str, Any]:
        environment = {"kind": "types", "valuation": "linear", "capacity": capacity * amount}
        return sampler.build_scenario(environment | _scale_types(types, theta, money / amount))

    return Case(sampler.name, scenario, {i: capacity / len(winners) * (i in winners) for i in theta})


def _find_monopoly_price(types: Sequence[float], agents: int, cost: float) -> float:
    """Return the price that maximises the seller's profit. The profit is summed over all combinations of
    the agents' types (valuations).

    Profit is concave between consecutive type values, so each such interval is searched separately.
    """

    def profit(price: float) -> float:
        profiles = itertools.product(types, repeat=agents)
        totals = (sum(2 * max(t - price, 0) for t in profile) for profile in profiles)
        return sum(price * total - cost * total**2 for total in totals)

    pieces = itertools.pairwise((0.0, *types))
    return max(
        (bisect_decreasing(lambda p: profit(p + 1e-7) - profit(p), *piece) for piece in pieces), key=profit
    )
