"""Utilities with a lower and an upper bound on the agent's allocation, such as the charging limits of a
battery.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.node.utilities.errors import CurvatureLeft

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities.utility import Utility

_BEYOND_BOUNDS = (
    "These must also hold beyond the floor and the ceiling: continue the utility there with a constant "
    "curvature. For one good, a plain function needs no bounds (docs/guides/utilities.md)"
)


@dataclass(frozen=True, slots=True)
class BoundedUtility:
    """A utility whose demand for each good is restricted to an interval.

    Attributes:
        inner: the unrestricted utility v. It must be separable, or clipping its demand would not be optimal.
        low, high: the bounds, one per good, with low <= high. A missing bound is infinite.

    Raises:
        ValueError: if v is not separable or the bounds are invalid.
    """

    inner: Utility
    low: Vector
    high: Vector

    def __post_init__(self) -> None:
        if not self.inner.separable:
            raise ValueError(
                "a floor or ceiling with goods that depend on each other; expected separable ones"
            )
        if self.low.shape != (self.goods,) or self.high.shape != (self.goods,):
            raise ValueError(
                f"a floor of {self.low.size} and a ceiling of {format_count(self.high.size, 'number')}, "
                f"expected {self.goods}"
            )
        if not (self.low <= self.high).all():
            raise ValueError(f"the floor {self.low.tolist()} is not below the ceiling {self.high.tolist()}")

    @property
    def goods(self) -> int:
        """The number of goods."""
        return self.inner.goods

    @property
    def separable(self) -> bool:
        """Always true, because bounds require a separable utility."""
        return True

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """The curvature bounds of the wrapped utility function. The agent's minimum and maximum allocation
        do not affect them.

        They do not reflect that demand stops responding to the price at a floor or ceiling.
        """
        return self.inner.curvature

    def value(self, x: Vector) -> float:
        """Return the utility of the allocation x, even if x is slightly outside the bounds."""
        return self.inner.value(x)

    def gradient(self, x: Vector) -> Vector:
        """Return the gradient of the unrestricted utility at x. It includes no Lagrange multipliers for the
        bounds.
        """
        return self.inner.gradient(x)

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the allocation that the agent prefers at this price, among those within its bounds.

        This is the x that maximises v(x) - price.x - sum_k ridge_k x_k^2 / 2 for the utility v.
        """
        try:
            unbounded = self.inner.demand(price, ridge)
        except CurvatureLeft as error:
            if not self.allows(error.x):
                error.args = (f"{error}. {_BEYOND_BOUNDS}",)
            raise
        return np.clip(unbounded, self.low, self.high)

    def allows(self, x: Vector) -> bool:
        """Return whether the allocation x is within the agent's bounds, up to rounding."""
        ends = np.abs([self.low, self.high])
        slack = 1e-12 * (np.where(np.isfinite(ends), ends, 0.0).max(axis=0) + np.abs(x))
        return bool(((x >= self.low - slack) & (x <= self.high + slack)).all())

    def bound(self, x: Vector) -> NDArray[np.bool_]:
        """Return a mask of the goods for which the allocation x is at or beyond a bound."""
        return (x <= self.low) | (x >= self.high)
