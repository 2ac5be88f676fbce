"""Quadratic utilities that are linear in at least one good, such as a constant marginal cost."""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities.quadratic import Quadratic

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


class PartlyLinearUtility(Quadratic):
    """A quadratic utility whose quadratic coefficient theta may be 0 for some goods, making it linear in
    them.
    """

    def __post_init__(self) -> None:
        # The base class rejects a quadratic coefficient (theta) of zero. To reuse its other parameter checks,
        # construct it with each zero replaced by -1.
        Quadratic(np.where(self.theta == 0.0, -1.0, self.theta), self.sigma)

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the smallest quantity of each good that is optimal for the agent at this price.

        If the objective is linear in a good, that quantity is +inf when the price is below the marginal value
        sigma, and -inf otherwise.
        """
        slope = 2.0 * self.theta - ridge
        unlimited = np.where(price < self.sigma, np.inf, -np.inf)
        return np.asarray(np.divide(price - self.sigma, slope, out=unlimited, where=slope != 0.0))
