"""Bound the slope of a concave function by its values, so that a judge need not trust the agents' slopes.

An amount is within ``allowance`` of the best one at a price only if that price lies between the two bounds.
"""

import math
from collections.abc import Callable

# The relative rounding error of a function's value, with room for terms that cancel.
_VALUE_ROUNDING = 2.0**-47


def bound_slope(value: Callable[[float], float], near: float, far: float) -> float:
    """Return a bound on the slope at ``near``: a lower one if ``far`` is larger, and else an upper one."""
    first, second = value(near), value(far)
    return (second - first - _VALUE_ROUNDING * (abs(first) + abs(second))) / (far - near)


def bound_slope_above(value: Callable[[float], float], x: float, allowance: float, most: float) -> float:
    """Return a lower bound on the slope at ``x + allowance``; minus infinity next to the end ``most``."""
    if x + 2.0 * allowance > most:
        return -math.inf
    return bound_slope(value, x + allowance, x + 2.0 * allowance)


def bound_slope_below(
    value: Callable[[float], float], x: float, allowance: float, least: float = 0.0
) -> float:
    """Return an upper bound on the slope at ``x - allowance``; infinity next to the end ``least``."""
    if x - 2.0 * allowance <= least:
        return math.inf
    return bound_slope(value, x - allowance, x - 2.0 * allowance)
