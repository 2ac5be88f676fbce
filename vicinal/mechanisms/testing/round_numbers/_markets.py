"""Small test problems with known answers for a market of suppliers and consumers."""

from typing import Any

from vicinal.mechanisms.testing.round_numbers._sampler import CaseSampler, bisect_decreasing
from vicinal.mechanisms.testing.unit_invariance import Case


def build_market_case(sampler: CaseSampler) -> Case:
    """Build a market with two suppliers, whose answer is its Nash equilibrium. In the variant ``corner``, one
    supplier is too expensive to sell anything. In ``zeros``, both are.

    A lone supplier has no equilibrium with trade, so ``two agents`` means two suppliers and one consumer.
    """
    if sampler.shape == "two agents":
        sampler.agents.append("a3")
    suppliers, consumers = sampler.agents[:2], sampler.agents[2:]
    weight, slope = sampler.draw_integer_per_agent(1, 8), sampler.draw_integer_per_agent(1, 8)
    expensive = {"corner": suppliers[:1], "zeros": suppliers}.get(sampler.shape, [])
    slope |= dict.fromkeys(expensive, max(weight[i] for i in consumers))

    def traded_amount(agent: str, price: float) -> float:
        """Return the amount that an agent trades at this price, if it anticipates its own effect on the
        price.
        """
        if agent in consumers:
            return bisect_decreasing(lambda x: weight[agent] / (1 + x) * (1 - x / 2) - price, 0, 2)
        return bisect_decreasing(
            lambda x: price / (1 + x) - slope[agent] * (1 if agent in expensive else x), 0, 1
        )

    def scenario(amount: float, money: float) -> dict[str, Any]:
        players: dict[str, dict[str, Any]] = {
            i: {"valuation": {"form": "log", "weight": weight[i] * money, "scale": amount}} for i in consumers
        }
        for i in suppliers:
            form, degree = ("linear", 1) if i in expensive else ("quadratic", 2)
            cost = {"form": form, "slope": slope[i] * money / amount**degree}
            players[i] = {"cost": cost, "capacity": amount}
        environment: dict[str, Any] = {"kind": "two-sided-market", "players": players}
        if sampler.mechanism == "proportional-network":
            environment |= {"kind": "two-sided-network", "edges": {"road": ["here", "there"]}}
            for i, player in players.items():
                player.update({"edge": "road"} if i in suppliers else {"source": "here", "sink": "there"})
        return sampler.build_scenario(environment, hub=sampler.mechanism != "proportional-gossip")

    price = bisect_decreasing(
        lambda p: sum(traded_amount(i, p) * (1 if i in consumers else -1) for i in weight), 0, 10
    )
    return Case(sampler.name, scenario, {i: traded_amount(i, price) for i in weight})
