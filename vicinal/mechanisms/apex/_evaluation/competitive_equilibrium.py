"""Measure the distance of a random assignment from a competitive equilibrium.

In that equilibrium (Hylland and Zeckhauser), every agent spends its income, by default 1, on probabilities of
items at common prices.
"""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment, vcg_prices_for_rows

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.optimal_assignment import IntegerArray
    from vicinal.node.protocol.numbers import Matrix, Vector

# The search for equilibrium prices multiplies all item prices by factors from 1 down towards 0, in steps of
# this size.
PRICE_SCALE_STEP = 0.005


def vcg_prices(weights: Matrix, places: IntegerArray | None = None) -> Vector:
    """Return the lowest item prices at which every agent demands its item in the optimal assignment.
    ``places`` is as in ``solve_assignment``.
    """
    # Use the finest integer scale at which sums are still exact in float64.
    scale = math.ldexp(1.0, 51 - (len(weights) + 1).bit_length()) / (float(weights.max()) or 1.0)
    assignment = solve_assignment(np.round(weights * scale).astype(np.int64), None, places)
    # An item's price is the loss that its owner causes the other agents.
    row_prices = vcg_prices_for_rows(assignment.loss, np.zeros_like(assignment.loss))
    column = assignment.column
    prices = np.empty(weights.shape[1])
    prices[column] = row_prices[np.arange(len(column)), column] / scale
    return prices


def best_affordable_utilities(utilities: Matrix, prices: Vector, income: float = 1.0) -> Vector:
    """Return, for each agent, the expected utility of the best lottery over items that it can afford.

    The best purchase is either one item, or a mixture of two that costs exactly the income.
    """
    cheap = prices <= income
    if not cheap.any():
        return np.full(len(utilities), -np.inf)
    below, above = np.flatnonzero(cheap), np.flatnonzero(~cheap)
    best: Vector = utilities[:, below].max(axis=1)
    for k in above:
        fraction = (income - prices[below]) / (prices[k] - prices[below])
        mixed = utilities[:, below] + fraction * (utilities[:, k, None] - utilities[:, below])
        best = np.maximum(best, mixed.max(axis=1))
    return best


@dataclass(frozen=True, slots=True)
class EquilibriumDistance:
    """The distance of a random assignment from a competitive equilibrium.

    Attributes:
        delta: the largest gap between an agent's best affordable utility and its actual one (0 to 1).
        scale: the factor applied to the prices.
    """

    delta: float
    scale: float


def distance_from_equilibrium(
    utilities: Matrix, chances: Matrix, prices: Vector, incomes: Vector | None = None
) -> EquilibriumDistance:
    """Return how far the random assignment ``chances`` is from a competitive equilibrium.

    The distance is the most that an agent could gain by buying another lottery. The prices are scaled by a
    factor of at most 1, chosen to minimise the distance while every agent can afford its own lottery.
    """
    incomes = np.ones(len(utilities)) if incomes is None else incomes
    realised_utility = (utilities * chances).sum(axis=1)
    cost = float((chances @ prices / incomes).max())
    groups = {float(income): incomes == income for income in np.unique(incomes)}
    closest = EquilibriumDistance(np.inf, np.nan)
    for k in range(round(1 / PRICE_SCALE_STEP), 0, -1):
        scale = k * PRICE_SCALE_STEP
        if scale * cost <= 1.0:
            best = np.empty(len(utilities))
            for income, group in groups.items():
                best[group] = best_affordable_utilities(utilities[group], scale * prices, income)
            delta = float((best - realised_utility).max())
            if delta < closest.delta:
                closest = EquilibriumDistance(delta, scale)
    return closest
