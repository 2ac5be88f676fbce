"""The derivatives and the rounding error of a function of several amounts, from its values alone."""

import itertools
from collections.abc import Callable
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities._fitted_slope import EPSILON
from vicinal.node.utilities.errors import NotFinite, format_vector

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Matrix, Vector

    # Returns a function's value for each row, or NaN where it is undefined.
    Values = Callable[[Matrix], Vector]

# Central differences of order 8. The error is estimated by those of order 6.
_OFFSETS = np.array([1, 2, 3, 4, -1, -2, -3, -4])
_FIRST = np.array([672, -168, 32, -3, -672, 168, -32, 3]) / 840
_SECOND = np.array([8064, -1008, 128, -9] * 2) / 5040
_ERROR = _FIRST - np.array([45, -9, 1, 0, -45, 9, -1, 0]) / 60
# The first step gives the slope of a logarithm to 12 digits. The others are for sharper bends.
_STEPS = (2.0**-6, 2.0**-8, 2.0**-10, 2.0**-12)
# Where a utility levels off, its curvature may jump, and only a very short step gives the slope.
_FINE_STEPS = tuple(2.0**-power for power in range(6, 27, 2))
# The differences reach up to this multiple of an amount.
REACH = 1.07


def differentiate(
    values: Values, x: Vector, unit: Vector, noise: float, *, may_level_off: bool = False
) -> tuple[Vector, Matrix]:
    """Return the gradient and the negated Hessian at x, for changes by multiples of ``unit``, in money.

    Raises:
        NotFinite: if the function is undefined next to x.
    """
    (centre,) = values(x[None])
    # A step will do once rounding can explain its error. A wide margin would blur a jump of the curvature.
    steps, rounding = (_FINE_STEPS, 10.0 * noise) if may_level_off else (_STEPS, 100.0 * noise)

    def differentiate_along(direction: Vector) -> tuple[float, float]:
        for step in steps:
            rises = values(x + (step * _OFFSETS)[:, None] * direction) - centre
            first = float(_FIRST @ rises) / step
            second = float(_SECOND @ rises) / step**2
            if abs(_ERROR @ rises) <= 1e-9 * step * (abs(first) + abs(second)) + rounding:
                break
        return first, -second

    axes = np.diag(unit)
    slope, diagonal = np.transpose([differentiate_along(axis) for axis in axes])
    curvature = np.diag(diagonal)
    for j, k in itertools.combinations(range(x.size), 2):
        _, joint = differentiate_along(axes[j] + axes[k])
        curvature[j, k] = curvature[k, j] = 0.5 * (joint - diagonal[j] - diagonal[k])
    if not np.isfinite(curvature).all():
        raise NotFinite(f"is undefined next to x = {format_vector(x)}; expected a smooth function there")
    if may_level_off:  # short steps magnify rounding, but a concave function's mixed curvatures are bounded
        bound = np.sqrt(np.abs(np.outer(diagonal, diagonal)))
        curvature = np.clip(curvature, -bound, bound)
    return slope, curvature


def measure_noise(values: Values, x: Vector, low: Vector) -> float:
    """Return the rounding error of the values just below x, whose terms may cancel."""
    # At this spacing, the fourth differences of a smooth function are only rounding. A kink spoils four.
    near = values(x - (1.37e-5 * np.arange(16))[:, None] * (x - low))
    differences = np.sort(np.abs(np.diff(near, 4)))
    return float(max(0.0, EPSILON * abs(near[0]), differences[-5] / 4.0))
