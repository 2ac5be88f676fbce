"""A utility function that is a sum over goods, and is most curved at a target quantity of each good.

    v(x) = sum_k sigma x - low x^2/2 - (high - low) w^2 log cosh((x - m) / w)
    v'   = sigma - low x - (high - low) w tanh((x - m) / w)
    -v'' = low + (high - low) / cosh((x - m) / w)^2          in (low, high], = high at x = m

The centre m is the demand at the price sigma - low m, and w is the width of the region of high
curvature. For low = high it is a quadratic.
"""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities.errors import NotInverted
from vicinal.node.utilities.inversion import RELATIVE_ROUNDING_ERROR, demand_tolerance

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

# The limit on Newton steps. Convergence is monotone and quadratic; at most a dozen steps have been observed.
_MAX_NEWTON_STEPS = 100


@dataclass(frozen=True, slots=True)
class LogCosh:
    """A utility function that is a quadratic minus a log-cosh term, so that its curvature peaks at
    ``centre``.

    The module docstring gives the formula. All attributes have one entry per good.

    Attributes:
        low, high: bounds of -v'', 0 < low <= high.
        sigma: marginal value where the other two terms vanish.
        centre: m.
        width: w > 0.
    """

    low: Vector
    high: Vector
    sigma: Vector
    centre: Vector
    width: Vector

    def __post_init__(self) -> None:
        parameters = {name: getattr(self, name) for name in ("low", "high", "sigma", "centre", "width")}
        shapes = {name: value.shape for name, value in parameters.items()}
        if len(set(shapes.values())) > 1 or self.low.ndim != 1 or not self.low.size:
            raise ValueError(f"the parameters have shapes {shapes}; expected all (K,)")
        for name, value in parameters.items():
            if not np.isfinite(value).all():
                raise ValueError(f"{name} must be finite, got {value}")
        if not ((self.low > 0) & (self.low <= self.high)).all():
            raise ValueError(f"low = {self.low}, high = {self.high}; expected 0 < low <= high")
        if not (self.width > 0).all():
            raise ValueError(f"width must be positive, got {self.width}")

    @property
    def goods(self) -> int:
        """The number of goods."""
        return self.low.size

    @property
    def separable(self) -> bool:
        """Always true, because the utility is a sum over goods."""
        return True

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """The tight bounds (low, high) on the utility's curvature, which is its negated second derivative.
        The curvature peaks at the allocation ``centre`` and approaches ``low`` far from it.
        """
        return self.low, self.high

    def value(self, x: Vector) -> float:
        """Return the utility of the allocation x, summed exactly over goods. The log-cosh term is evaluated
        without overflow for large arguments and without cancellation for small ones.
        """
        u = np.abs((x - self.centre) / self.width)
        near_centre = np.log1p(
            2.0 * np.square(np.sinh(0.5 * np.minimum(u, 1.0)))
        )  # cosh u = 1 + 2 sinh(u/2)^2
        log_cosh = np.where(u < 1.0, near_centre, u + np.log1p(np.exp(-2.0 * u)) - math.log(2.0))
        peak_term = (self.high - self.low) * np.square(self.width) * log_cosh
        return math.fsum(((self.sigma - 0.5 * self.low * x) * x - peak_term).tolist())

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility of each good at the allocation x.

        It equals sigma - low x - (high - low) width tanh((x - centre) / width).
        """
        peak_term = (self.high - self.low) * self.width * np.tanh((x - self.centre) / self.width)
        return np.asarray(self.sigma - self.low * x - peak_term)

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the allocation that the agent prefers at this price.

        For every good, this is the x that solves v'(x) - ridge x = price. The residual is at most 1e-12 (1 +
        |price|), or the rounding error if that is larger.

        Raises:
            NotInverted: if it cannot be found, because a number overflows.
        """
        ridges: Vector = np.broadcast_to(np.asarray(ridge, dtype=np.float64), price.shape)
        # Solve each good separately. There are usually few goods, and Python floats are then twenty times as
        # fast as arrays.
        x = np.array(
            [
                _solve_single_demand(*numbers)
                for numbers in zip(
                    price.tolist(),
                    ridges.tolist(),
                    self.low.tolist(),
                    self.high.tolist(),
                    self.sigma.tolist(),
                    self.centre.tolist(),
                    self.width.tolist(),
                    strict=True,
                )
            ]
        )
        residual = np.abs(self.gradient(x) - ridges * x - price)
        allowed = demand_tolerance(price)
        if not (residual <= allowed).all():
            sizes = (self.low + ridges) * np.abs(x) + self.high * (np.abs(x) + np.abs(self.centre))
            allowed = np.maximum(
                allowed, RELATIVE_ROUNDING_ERROR * (np.abs(price) + np.abs(self.sigma) + sizes)
            )
            if not (residual <= allowed).all():
                raise NotInverted(price, x, residual, allowed)
        return x


def _solve_single_demand(
    price: float, ridge: float, low: float, high: float, sigma: float, centre: float, width: float
) -> float:
    """Return the demand for one good.

    With u = (x - m)/w the equation is alpha u + tanh u = beta. It is odd in u, so assume beta >= 0. For u >=
    0 the left side is at most (1 + alpha) u and alpha u + 1, which gives a lower bound on u. The left side is
    concave and increasing, so Newton's method rises from there without overshooting.
    """
    slope, gap = low + ridge, high - low
    if gap == 0.0:
        return (sigma - price) / slope
    alpha, beta = slope / gap, (sigma - price - slope * centre) / (gap * width)
    target = abs(beta)
    u = max(target / (1.0 + alpha), (target - 1.0) / alpha)
    for _ in range(_MAX_NEWTON_STEPS):
        t = math.tanh(u)
        rise = (target - alpha * u - t) / (alpha + 1.0 - t * t)
        if not u + rise > u:
            break
        u += rise
    x = centre + width * math.copysign(u, beta)
    # The demand x was computed as an offset from `centre`, which loses digits if |centre| is much larger than
    # |x|. One more Newton step recovers them.
    t = math.tanh((x - centre) / width)
    return x + (sigma - price - slope * x - gap * width * t) / (slope + gap * (1.0 - t * t))
