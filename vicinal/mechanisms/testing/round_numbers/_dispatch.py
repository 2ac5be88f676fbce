"""Small test problems with known answers, in which power generators meet a demand at least cost."""

from typing import Any

from vicinal.mechanisms.testing.round_numbers._sampler import CaseSampler, bisect_decreasing
from vicinal.mechanisms.testing.unit_invariance import Case


def build_dispatch_case(sampler: CaseSampler) -> Case:
    """Build a problem in which power generators with quadratic costs must meet a fixed demand."""
    linear, quadratic = sampler.draw_integer_per_agent(1, 3), sampler.draw_integer_per_agent(1, 2)
    high, demand = dict.fromkeys(sampler.agents, 12.0), sampler.draw_integer(6, 9)
    high["a1"] = {"corner": 0.25, "zeros": 0.0}.get(sampler.shape, high["a1"])

    def supply(price: float) -> dict[str, float]:
        return {i: min(max((price - linear[i]) / (2 * quadratic[i]), 0.0), high[i]) for i in high}

    def scenario(amount: float, money: float) -> dict[str, Any]:
        agents = {
            i: {
                "device": "generator",
                "high": high[i] * amount,
                "linear": linear[i] * money / amount,
                "quadratic": quadratic[i] * money / amount**2,
            }
            for i in high
        }
        return sampler.build_scenario(
            {"kind": "convex", "agents": agents, "limits": {"balance": {"equal": -demand * amount}}}
        )

    price = bisect_decreasing(lambda price: demand - sum(supply(price).values()), 0.0, 100.0)
    return Case(sampler.name, scenario, {i: -output for i, output in supply(price).items()})
