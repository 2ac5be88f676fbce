"""Quadratic utilities that are linear in at least one good, such as a constant marginal cost."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities.quadratic import Quadratic

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


class PartlyLinear(Quadratic):
    """A ``Quadratic`` whose theta may be 0."""

    def __post_init__(self) -> None:
        Quadratic(np.where(self.theta == 0.0, -1.0, self.theta), self.sigma)  # validates everything else

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the smallest optimal demand. For a linear good it is +inf below sigma and -inf otherwise."""
        slope = 2.0 * self.theta - ridge
        unlimited = np.where(price < self.sigma, np.inf, -np.inf)
        return np.asarray(np.divide(price - self.sigma, slope, out=unlimited, where=slope != 0.0))
