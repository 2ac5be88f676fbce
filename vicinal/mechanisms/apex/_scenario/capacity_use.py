"""Measure the use of item capacities when the network splits into components."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.apex._protocol.schema import typed_inputs, typed_results

if TYPE_CHECKING:
    from vicinal.interface.game import Game, Results

INDIVISIBLE_REASON = "items cannot be divided among components"


def measure_capacity_use(game: Game, results: Results) -> dict[str, tuple[float, float]]:
    """Return a dict from each item to (expected number of recipients, capacity). Only the agents in
    ``results`` count as recipients.
    """
    first_input = next(iter(typed_inputs(game.private).values()))
    names = first_input["names"]
    capacities = first_input.get("capacities", [1] * len(names))
    return {
        f"item {name}": (
            math.fsum(result["allocation"][k] for result in typed_results(results).values()),
            capacities[k],
        )
        for k, name in enumerate(names)
    }
