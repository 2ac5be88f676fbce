"""A valuation of shares with a floor and a ceiling: consumption is not negative, a battery is in between."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities.utility import Utility


@dataclass(frozen=True, slots=True)
class BoundedUtility:
    """v(x) for x between two bounds, good by good; outside nothing is wanted.

    Attributes:
        inner: v, separable over goods: only then is a demand the unbounded one, cut off.
        low, high: shape (K,), low <= high; -inf and inf for none.
    Raises:
        ValueError: if v is not separable, or bounds do not fit.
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
                f"a floor of {self.low.size} and a ceiling of {self.high.size} numbers, expected {self.goods}"
            )
        if not (self.low <= self.high).all():
            raise ValueError(f"the floor {self.low.tolist()} is not below the ceiling {self.high.tolist()}")

    @property
    def goods(self) -> int:
        """K."""
        return self.inner.goods

    @property
    def separable(self) -> bool:
        """It is."""
        return True

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """That of v between the bounds. At one of them demand does not answer to prices at all."""
        return self.inner.curvature

    def value(self, x: Vector) -> float:
        """v(x), for x a hair outside as well."""
        return self.inner.value(x)

    def gradient(self, x: Vector) -> Vector:
        """grad v(x), without what a bound adds to it."""
        return self.inner.gradient(x)

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """The x between the bounds that maximises v(x) - price.x - sum_k ridge_k x_k^2 / 2."""
        return np.clip(self.inner.demand(price, ridge), self.low, self.high)

    def allows(self, x: Vector) -> bool:
        """Whether x is between the bounds, but for rounding."""
        ends = np.abs([self.low, self.high])
        hair = 1e-12 * (np.where(np.isfinite(ends), ends, 0.0).max(axis=0) + np.abs(x))
        return bool(((x >= self.low - hair) & (x <= self.high + hair)).all())

    def bound(self, x: Vector) -> NDArray[np.bool_]:
        """Which numbers of a demand are at a bound."""
        return (x <= self.low) | (x >= self.high)
