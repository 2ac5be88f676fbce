"""Run-time verification that a gradient respects the curvature bounds that its utility declares.

Between two points x and y, grad v(y) - grad v(x) = H (y - x) with H the mean of the Hessian along the way
(mean value theorem). If the eigenvalues of -Hess v lie within [lowest, highest] everywhere, so do those of
-H, whatever the distance. So

    -(grad v(y) - grad v(x)).(y - x) / |y - x|^2 >= lowest,    |grad v(y) - grad v(x)| / |y - x| <= highest,

and the same holds per good if v is separable. These inequalities are exact, so the check allows only for the
error of the two gradients: rounding plus a quarter of the inversion tolerance each, divided by the distance.
Smaller violations, and those that average out between evaluated points, go undetected.
"""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities.errors import CurvatureLeft
from vicinal.node.utilities.inversion import RELATIVE_ROUNDING_ERROR, TOLERANCE, finite_difference_hessian

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities.inversion import Gradient

# The finite-difference step for measuring a utility's curvature at an allocation x, relative to max(1, |x|).
# The step is small enough to measure the curvature near x, and large enough to keep the measurement error to
# about 4e-9 * (1 + |gradient|).
PROBE_DISTANCE = 2.0**-13


class GradientChecker:
    """A gradient wrapper that checks the curvature between each evaluated point and the previous one.

    Args:
        gradient: the gradient function, from shape (K,) to shape (K,).
        curvature: the declared (lowest, highest), shape (K,) each.
        separable: whether the bounds apply to each good separately.
    """

    def __init__(self, gradient: Gradient, curvature: tuple[Vector, Vector], separable: bool) -> None:
        self._gradient = gradient
        self._curvature = curvature
        self._separable = separable
        self._last: tuple[Vector, Vector] | None = None

    def gradient(self, x: Vector) -> Vector:
        """Return the gradient at x. Check that its change since the previously evaluated point respects the
        utility's declared curvature bounds.

        Raises:
            CurvatureLeft: if the curvature between the two is outside the declared bounds.
        """
        g = self._gradient(x)
        if self._last is not None:
            self._check_curvature_between(*self._last, x, g)
        self._last = x, g
        return g

    def probe_around(self, x: Vector) -> Vector:
        """Return the gradient at x, after probing the curvature in all directions around x.

        Raises:
            CurvatureLeft: if it is outside the declared bounds.
        """
        g = self.gradient(x)
        if self._separable:
            self.gradient(x + PROBE_DISTANCE * np.maximum(1.0, np.abs(x)))
            return g
        values, vectors = np.linalg.eigh(-finite_difference_hessian(self.gradient, x, g, PROBE_DISTANCE))
        lowest, highest = float(self._curvature[0].min()), float(self._curvature[1].max())
        # The Hessian is estimated from finite differences in several directions, so an eigenvalue outside the
        # declared curvature bounds does not prove that they are violated. To confirm a violation, measure the
        # curvature directly along that eigenvalue's eigenvector.
        for value, direction in ((values[0], vectors[:, 0]), (values[-1], vectors[:, -1])):
            if not lowest <= value <= highest:
                self._last = x, g
                self.gradient(x + PROBE_DISTANCE * max(1.0, float(np.abs(x).max())) * direction)
        return g

    def _check_curvature_between(self, x: Vector, g: Vector, y: Vector, g_y: Vector) -> None:
        lowest, highest = self._curvature
        step, drop = y - x, g - g_y
        if not step.any():
            return
        noise = 0.25 * TOLERANCE * (2.0 + np.abs(g) + np.abs(g_y)) + RELATIVE_ROUNDING_ERROR * (
            np.abs(g) + np.abs(g_y) + highest * (np.abs(x).sum() + np.abs(y).sum())
        )
        if self._separable:
            moved = step != 0
            length = np.where(moved, step, 1.0)
            curvature, slacks = drop / length, noise / np.abs(length)
            wrong = moved & ((curvature < lowest - slacks) | (curvature > highest + slacks))
            if wrong.any():
                k = int(np.argmax(wrong))
                raise CurvatureLeft(k, y, x, float(curvature[k]), (float(lowest[k]), float(highest[k])))
            return
        distance = float(np.linalg.norm(step))
        slack = float(np.linalg.norm(noise)) / distance
        along, stretch = float(drop @ step) / distance**2, float(np.linalg.norm(drop)) / distance
        low, high = float(lowest.min()), float(highest.max())
        if along < low - slack or stretch > high + slack:
            measured = along if along < low - slack else stretch
            raise CurvatureLeft(int(np.argmax(np.abs(step))), y, x, measured, (low, high))
