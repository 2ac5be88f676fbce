"""Capacities of private goods when the network splits into components."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._protocol.schema import goods_results
from vicinal.node.utilities._exact_fit import measure_room

if TYPE_CHECKING:
    from vicinal.interface.game import Game, Results


def capacity_use(game: Game, results: Results) -> dict[str, tuple[float, float]]:
    """Return, for each good, the total allocated to the agents in ``results`` and the good's capacity."""
    rules = goods_rules(game.rules)
    use = {}
    for k, capacity in enumerate(rules.get("capacities", ())):
        total = math.fsum(result["allocation"][k] for result in goods_results(results).values())
        # A negative capacity is a quantity of a good that the agents must supply. Flip its sign, so that
        # supplying too much counts as exceeding the capacity.
        demand = capacity < 0 and not rules.get("at_most")
        use[f"good {k}"] = (-total, -capacity) if demand else (total, capacity)
    return use


def may_supply(game: Game, agent: str) -> bool:
    """Return whether an agent's share may lower a total of ``capacity_use``."""
    floor = game.private[agent].get("floor", -math.inf)
    return bool(np.min(floor) < 0 or min(goods_rules(game.rules).get("capacities", [0])) < 0)


def why_indivisible(game: Game) -> str | None:
    """Return why the capacities cannot be divided among the components of a split network, or None.

    Each agent's floor and ceiling must admit an equal share, which makes every component feasible.
    """
    rules = goods_rules(game.rules)
    if "capacities" not in rules:
        return "a public good has no capacity"
    bounds = {"floor": 1} if rules.get("at_most") else {"floor": 1, "ceiling": -1}
    for k, capacity in enumerate(rules["capacities"]):
        share = capacity / len(game.private)
        for agent, private_input in game.private.items():
            for key, sign in bounds.items():
                if key in private_input and sign * measure_room(share, [private_input[key][k]]) < 0.0:
                    return (
                        f"the {key} {private_input[key][k]:g} of agent {agent} excludes its equal share "
                        f"{share:g} of good {k}, so its component may have no feasible allocation"
                    )
    return None
