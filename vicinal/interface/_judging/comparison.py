"""Relative errors for checking the results of all mechanisms, independent of units and defined at zero."""

import math
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import ArrayLike


def relative_error(error: float, *scales: float) -> float:
    """Return ``|error|`` as a fraction of the largest of ``scales``.

    Include a scale that comes from the problem and does not vanish with the outcome, such as a capacity.
    Never pass a constant: it would carry a unit.

    Returns:
        0 if the error is 0, even if all scales are 0. Infinity if a nonzero error has no scale, or if any
        argument is not finite, so that the value fails every tolerance.
    """
    if not all(map(math.isfinite, (error, *scales))):
        return math.inf
    if error == 0.0:
        return 0.0
    scale = max(map(abs, scales), default=0.0)
    return float(abs(error) / scale) if scale > 0.0 else math.inf


def relative_difference(actual: ArrayLike, expected: ArrayLike, *scales: float) -> float:
    """Return the largest difference between two arrays, divided by the largest magnitude in ``expected`` and
    ``scales``.

    ``actual`` does not contribute to the scale, so a wrong value cannot widen its own tolerance. The result
    is infinite if the shapes differ.
    """
    values, reference = np.asarray(actual, dtype=np.float64), np.asarray(expected, dtype=np.float64)
    if values.shape != reference.shape or not (np.isfinite(values).all() and np.isfinite(reference).all()):
        return math.inf
    return relative_error(
        float(np.abs(values - reference).max(initial=0.0)), float(np.abs(reference).max(initial=0.0)), *scales
    )
