"""The interface through which mechanisms evaluate an agent's utility function."""

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


class Utility(Protocol):
    """An agent's utility function, which gives the value of an allocation of goods. It must be twice
    differentiable and strictly concave.

    Formulas write v for the function and K for the number of goods.
    """

    @property
    def goods(self) -> int:
        """The number of goods, at least 1."""

    @property
    def separable(self) -> bool:
        """Whether the utility is a sum of functions of one good each."""

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """Positive bounds (lowest, highest) on the eigenvalues of the utility's negated Hessian. Each has one
        entry per good.

        If v is separable, each good has its own bounds. Otherwise they are equal for all goods.
        """

    def value(self, x: Vector) -> float:
        """Return the utility, in money, of an allocation x that holds one quantity per good."""
        ...

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility of each good at the allocation x, in money per unit."""
        ...

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the quantity of each good that the agent prefers at this price. ``ridge`` adds an optional
        quadratic penalty on those quantities.

        The result is the x that maximises v(x) - price.x - sum_k ridge_k x_k^2 / 2 for the utility v. It has
        shape (K,) and is not clipped to any range.

        With ridge = 0 it is (grad v)^{-1}(price).

        Args:
            price: shape (K,), any sign.
            ridge: >= 0, a number or one per good.
        """
        ...
