"""Bound the slope of a concave function by its values, so that a judge need not trust the agents' slopes.

An amount is within ``allowance`` of the best one at a price only if that price lies between the two bounds.
"""

from __future__ import annotations

import math
from collections.abc import Callable

# The relative rounding error of a function's value: a few operations in float64.
_VALUE_ROUNDING = 2.0**-48


def bound_slope_above(value: Callable[[float], float], x: float, allowance: float, most: float) -> float:
    """Return a lower bound on the slope at ``x + allowance``; minus infinity next to the end ``most``."""
    if x + 2.0 * allowance > most:
        return -math.inf
    slope, rounding = _measure_chord(value, x + allowance, x + 2.0 * allowance)
    return slope - rounding


def bound_slope_below(
    value: Callable[[float], float], x: float, allowance: float, least: float = 0.0
) -> float:
    """Return an upper bound on the slope at ``x - allowance``; infinity next to the end ``least``."""
    if x - 2.0 * allowance <= least:
        return math.inf
    slope, rounding = _measure_chord(value, x - 2.0 * allowance, x - allowance)
    return slope + rounding


def _measure_chord(value: Callable[[float], float], low: float, high: float) -> tuple[float, float]:
    """Return the mean slope between two amounts, and its rounding error."""
    first, last = value(low), value(high)
    return (last - first) / (high - low), _VALUE_ROUNDING * (abs(first) + abs(last)) / (high - low)
