"""The interface through which mechanisms evaluate a utility."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


class Utility(Protocol):
    """A valuation v of K goods: twice differentiable and strictly concave."""

    @property
    def goods(self) -> int:
        """K, the number of goods, at least 1."""

    @property
    def separable(self) -> bool:
        """Whether the utility is a sum of functions of one good each."""

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """Positive bounds (lowest, highest) on the eigenvalues of the utility's negated Hessian. Each has
        shape (K,), one entry per good.

        If v is separable, each good has its own bounds. Otherwise they are equal for all goods.
        """

    def value(self, x: Vector) -> float:
        """Return the utility, in money, of an allocation x of shape (K,)."""
        ...

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility of each good at the allocation x, in money per unit. The
        shape is (K,).
        """
        ...

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the demand at this price: the allocation x that maximises v(x) - price.x - sum_k ridge_k
        x_k^2 / 2 for the utility v. It has shape (K,) and is not clipped to any range.

        With ridge = 0 it is (grad v)^{-1}(price).

        Args:
            price: shape (K,), any sign.
            ridge: >= 0, a number or one per good.
        """
        ...
