"""The welfare guarantee: the fraction of optimal welfare that an equilibrium always reaches, and the markets
to which this applies.
"""

import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional._protocol.curves import LinearCurve, PowerCost, QuadraticCost
from vicinal.mechanisms.proportional._protocol.market import Supplier
from vicinal.mechanisms.proportional._protocol.schema import market_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.proportional._evaluation.equilibrium import MarketPlayers
    from vicinal.mechanisms.proportional._protocol.curves import ValueCurve

# The number of sample points for testing that a user-defined marginal cost is convex.
SAMPLE_POINTS = 65
# The relative rounding error that this test allows.
SLOPE_ROUNDING = 1e-9


def worst_welfare_ratio(suppliers: int) -> float:
    """Return the worst-case ratio of equilibrium welfare to optimal welfare over all markets with this many
    suppliers.

    This is the minimum of program (51) in Kuleshov and Vetta.
    """
    k, (s, _) = suppliers - 1.0, worst_case_supply_and_price(suppliers)
    return s**2 * (k**2 + 4 * k * s + 2 * s**2) / (k * (k + 2 * s))


def worst_case_supply_and_price(suppliers: int) -> tuple[float, float]:
    """Return each supplier's output and the price in the market whose equilibrium is least efficient."""
    k = suppliers - 1.0

    def derivative(s: float) -> float:
        return 16 * s**4 + k * s**2 * (49 * s - 24) + 10 * k**2 * s * (3 * s - 2) + k**3 * (5 * s - 4)

    s, high = 0.0, 1.0
    while s < (middle := 0.5 * (s + high)) < high:
        s, high = (middle, high) if derivative(middle) < 0.0 else (s, middle)
    a, c = s - s / (2 * (1 + s / k)), 1 / (2 * s * (1 + s / k))
    return s, (1 - math.sqrt(1 - c * (2 - a - c))) / c


def why_guarantee_does_not_apply(game: Game, players: MarketPlayers) -> str | None:
    """Return the reason why the welfare guarantee does not cover this market, or None for a covered
    market.
    """
    if market_rules(game)["answers"] != "strategic":
        return "players are price takers, who reach the optimum"
    if players.market.power != 1.0:
        return f"power = {players.market.power:g}; it is proved for 1"
    suppliers = {i: player for i, player in players.sides.items() if isinstance(player, Supplier)}
    if len({supplier.capacity for supplier in suppliers.values()}) > 1:
        return "suppliers' capacities differ; it is proved for equal ones"
    for i, supplier in suppliers.items():
        if reason := find_marginal_cost_violation(supplier.curve, supplier.capacity):
            return f"the cost of supplier {i} {reason}"
    return None


def find_marginal_cost_violation(cost: ValueCurve, capacity: float) -> str | None:
    """Check that a supplier's marginal cost starts at 0 and is convex, as the welfare guarantee requires.
    Return a description of the violation, or None.
    """
    if cost.slope(capacity) == 0.0:
        return "is zero, not increasing"
    if isinstance(cost, QuadraticCost):
        return None
    if isinstance(cost, LinearCurve) or (isinstance(cost, PowerCost) and cost.exponent == 1.0):
        return f"has the positive slope {cost.slope(0.0):g} at 0"
    if isinstance(cost, PowerCost):
        return None if cost.exponent >= 2.0 else f"has a concave slope: its exponent is {cost.exponent:g}"
    if cost.slope(0.0) != 0.0:
        return f"has the positive slope {cost.slope(0.0):g} at 0"
    slopes = [cost.slope(capacity * k / (SAMPLE_POINTS - 1)) for k in range(SAMPLE_POINTS)]
    for k in range(1, SAMPLE_POINTS - 1):
        if slopes[k + 1] - 2 * slopes[k] + slopes[k - 1] < -SLOPE_ROUNDING * slopes[-1]:
            return f"has a concave slope around {capacity * k / (SAMPLE_POINTS - 1):g}"
    return None
