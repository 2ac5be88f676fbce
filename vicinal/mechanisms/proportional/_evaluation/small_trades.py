"""Hold each trade of a market against its own size, which may be far below the smallest capacity."""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.interface._judging.coarse_answers import Tolerance, advise_tolerance, describe_coarse_answer
from vicinal.mechanisms.proportional._evaluation.conditions import SINGLE_EDGE
from vicinal.mechanisms.proportional._evaluation.planner import smallest_capacity
from vicinal.mechanisms.proportional._protocol.bidding import MAX_SCALE_PER_TRADE, MIN_TOLERANCE
from vicinal.mechanisms.proportional._protocol.curves import build_curve, resolve_small_amounts
from vicinal.mechanisms.proportional._protocol.schema import market_inputs, market_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game

# The smallest tolerance that every market accepts.
_FINEST_TOLERANCE = 1e-10
# A trade below this fraction of the scale counts as zero, because that tolerance cannot give it three digits.
_ZERO_TRADE = 1e-7
# A first unit gains nothing if its value exceeds its cost by at most this factor, a fitted slope's error.
_TIE_MARGIN = 1.0 + 1e-6


def describe_coarse_trades(
    game: Game,
    traders: Mapping[str, Sequence[str]],
    amounts: Mapping[str, float],
    promised: Mapping[str, float],
) -> dict[str, str]:
    """Return a sentence for each coarse trade of one connected component, by the trade's name.

    Args:
        traders: the name of a trade for the user -> the players whose amounts it consists of.
        amounts, promised: each player's amount in the outcome, and at the equilibrium.
    """
    smallest = smallest_capacity(game)
    largest_trade = max(promised.values(), default=0.0)
    scale = min(smallest, MAX_SCALE_PER_TRADE * largest_trade)
    if scale < smallest and not _has_gains_from_first_unit(game):
        return {}
    stopping = market_rules(game)["stopping"]
    sentences = {}
    for name, players in traders.items():
        found, sizes = [amounts[i] for i in players], [promised[i] for i in players]
        if scale < smallest:
            cure = f"set the suppliers' capacities nearer to the trade, such as {100.0 * largest_trade:.0e}"
            if "max_rounds" in stopping:  # a second, finer search begins only if that leaves ample room
                cure = f"raise stopping.max_rounds = {stopping['max_rounds']}, or {cure}"
        else:
            needed = min(1e-4 * max(sizes) / scale, 1e-2 * stopping["tolerance"])
            cure = advise_tolerance(max(needed, _FINEST_TOLERANCE), current=stopping["tolerance"])
        # The tolerance is met within a thousand times the trade's own size.
        allowance = stopping["tolerance"] * min(smallest, MAX_SCALE_PER_TRADE * max(sizes))
        tolerance = Tolerance(stopping["tolerance"], allowance)
        if sentence := describe_coarse_answer(
            name, found, sizes, tolerance, cure=cure, rounding=_ZERO_TRADE * scale
        ):
            sentences[name] = sentence
    return sentences


def _has_gains_from_first_unit(game: Game) -> bool:
    """Return whether anybody trades at the equilibrium. If not, a computed trade is only rounding error."""
    inputs = market_inputs(game).values()
    costs: dict[str, float] = {}
    for own in inputs:
        if "cost" in own:
            edge = own.get("edge", SINGLE_EDGE)
            costs[edge] = min(costs.get(edge, math.inf), build_curve(own["cost"]).slope(0.0))
    finest_scale = MIN_TOLERANCE * smallest_capacity(game)
    for own in inputs:
        if "valuation" in own:
            value = resolve_small_amounts(build_curve(own["valuation"]), finest_scale).slope(0.0)
            for route in own.get("routes", [[SINGLE_EDGE]]):
                if value > _TIE_MARGIN * sum(costs.get(edge, math.inf) for edge in route):
                    return True
    return False
