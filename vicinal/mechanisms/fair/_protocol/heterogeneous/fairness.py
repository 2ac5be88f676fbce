"""A user's convex function f in the objective v - eps f(v), equation (5.4) of Sinha's thesis."""

import math
from collections.abc import Callable, Sequence

import numpy as np

from vicinal.node._user_code.source_files import format_user_error_location

# This step, relative to a value, balances the errors of rounding and of curvature in a central difference.
_RELATIVE_STEP = 2.0**-17
# Near 0 such a step would be lost in the rounding of a function like exp(v) - 1. So it is at least this
# fraction of the largest value.
_LEAST_STEP = 2.0**-24
_SMALLEST_VALUE = 1e-40  # f is not evaluated nearer to 0, where v log v is undefined
_CONVEXITY_SAMPLES = 129
_ROUNDING = 1e-10  # allowed in the test of convexity, relative to the largest f(v)


class InvalidFairnessFunction(ValueError):
    """The function f is not convex, or is undefined at a value that a share can have."""


class FairnessFunction:
    """The function f, with a slope that comes from its values alone.

    Args:
        values: a sample of what shares are worth, which spans their range.
    Attributes:
        least_step: the shortest step in value over which a difference of f still has digits.
    Raises:
        InvalidFairnessFunction: if f is not convex in that range.
    """

    def __init__(self, function: Callable[[float], float], values: Sequence[float]) -> None:
        self._function = function
        self.least_step = _LEAST_STEP * (max(map(abs, values)) or 1.0)
        self._require_convex(min(values), max(values))

    def slope(self, value: float) -> float:
        """Return the slope of a short secant. Unlike a formula of higher order, it also rises at a kink."""
        size = max(abs(value), _SMALLEST_VALUE)
        step = max(_RELATIVE_STEP * size, self.least_step)
        near, far = (math.copysign(x, value) for x in (max(size - step, 0.5 * size), size + step))
        return (self._evaluate(far) - self._evaluate(near)) / (far - near)

    def _evaluate(self, value: float) -> float:
        try:
            result = float(self._function(value or _SMALLEST_VALUE))
        except Exception as error:  # the user's code may raise anything
            raise InvalidFairnessFunction(
                f"f({value:g}) raised {type(error).__name__}: {error}{format_user_error_location(error)}"
            ) from error
        if not math.isfinite(result):
            raise InvalidFairnessFunction(f"f({value:g}) is {result}")
        return result

    def _require_convex(self, low: float, high: float) -> None:
        values = np.linspace(low, high, _CONVEXITY_SAMPLES).tolist()
        results = np.array([self._evaluate(value) for value in values])
        bends = np.diff(results, 2)
        if bends.min() < -_ROUNDING * np.abs(results).max():
            raise InvalidFairnessFunction(f"f is not convex at v = {values[bends.argmin() + 1]:g}")
