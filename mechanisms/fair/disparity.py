"""How unequal amounts are."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence


def deviation(values: Sequence[float]) -> float:
    """The sample standard deviation: divided by N - 1; 0 of a single value."""
    if len(values) < 2:
        return 0.0
    mean = math.fsum(values) / len(values)
    return math.sqrt(math.fsum((x - mean) ** 2 for x in values) / (len(values) - 1))


def variation(values: Sequence[float]) -> float:
    """The same relative to the mean; raises ValueError as ``gini``."""
    return deviation(values) / _mean(values)


def gini(values: Sequence[float], *, corrected: bool = False) -> float:
    """The mean difference between two, relative to twice the mean: 0 if all are equal.

    Args:
        corrected: of a sample, N/(N - 1) times as much: 1 if one has everything.
    Raises:
        ValueError: unless the mean is positive.
    """
    mean, n = _mean(values), len(values)
    # With x ascending, the sum of |x_i - x_j| over all pairs is twice that of (2k - n + 1) x_k.
    weighted = math.fsum((2 * k - n + 1) * x for k, x in enumerate(sorted(values)))
    index = weighted / (n * n * mean)
    return index * n / (n - 1) if corrected and n > 1 else index


def _mean(values: Sequence[float]) -> float:
    mean = math.fsum(values) / len(values) if values else 0.0
    if not mean > 0.0:
        raise ValueError(f"a mean of {mean:g}; expected a positive mean")
    return mean
