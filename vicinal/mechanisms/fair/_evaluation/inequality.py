"""Measures of inequality."""

import math
from collections.abc import Sequence


def sample_standard_deviation(values: Sequence[float]) -> float:
    """Return the sample standard deviation (with Bessel's correction), or 0 for a single value."""
    if len(values) < 2:
        return 0.0
    mean = math.fsum(values) / len(values)
    return math.sqrt(math.fsum((x - mean) ** 2 for x in values) / (len(values) - 1))


def coefficient_of_variation(values: Sequence[float]) -> float:
    """Return the coefficient of variation. Raise ValueError unless the mean is positive."""
    return sample_standard_deviation(values) / _mean(values)


def gini_index(values: Sequence[float], *, corrected: bool = False) -> float:
    """Return the Gini index: the mean absolute difference divided by twice the mean.

    Args:
        corrected: whether to multiply by N/(N - 1), so that the index is 1 if one agent has everything.

    Raises:
        ValueError: unless the mean is positive.
    """
    mean, n = _mean(values), len(values)
    # Avoid a loop over all pairs of values. In the sum of their absolute differences, the value at index k of
    # the n sorted values has the coefficient 2 (2k - n + 1).
    weighted = math.fsum((2 * k - n + 1) * x for k, x in enumerate(sorted(values)))
    index = weighted / (n * n * mean)
    return index * n / (n - 1) if corrected and n > 1 else index


def _mean(values: Sequence[float]) -> float:
    mean = math.fsum(values) / len(values) if values else 0.0
    if not mean > 0.0:
        raise ValueError(f"a mean of {mean:g}; expected a positive mean")
    return mean
