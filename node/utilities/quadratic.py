"""Quadratic utility functions, for independent or interdependent goods.

The thesis' simulations use independent goods.
"""

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Matrix, Vector

# A Hessian's asymmetry up to this fraction of its largest entry is treated as rounding.
ASYMMETRY_TOLERANCE = 16 * float(np.finfo(np.float64).eps)


@dataclass(frozen=True, slots=True)
class Quadratic:
    """A utility function that is a sum of one quadratic per good.

    With x_k units of good k, it is v(x) = sum_k theta_k x_k^2 + sigma_k x_k (thesis section 5.2).

    Attributes:
        theta: shape (K,) for K goods, < 0; half the second derivative.
        sigma: shape (K,); marginal value of the first unit.
    """

    theta: Vector
    sigma: Vector

    def __post_init__(self) -> None:
        if self.theta.shape != self.sigma.shape or self.theta.ndim != 1 or not self.theta.size:
            raise ValueError(
                f"theta has shape {self.theta.shape}, sigma {self.sigma.shape}; expected both (K,)"
            )
        if not (np.isfinite(self.theta).all() and np.isfinite(self.sigma).all()):
            raise ValueError(f"theta and sigma must be finite, got {self.theta} and {self.sigma}")
        if (self.theta >= 0).any():
            raise ValueError(f"theta must be negative (a strictly concave utility), got {self.theta}")

    @property
    def goods(self) -> int:
        """The number of goods."""
        return self.theta.size

    @property
    def separable(self) -> bool:
        """Always true, because the utility is a sum over goods."""
        return True

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """The lower and upper bound on the utility's negated second derivative. Both equal -2 times the
        quadratic coefficient ``theta``.
        """
        return -2.0 * self.theta, -2.0 * self.theta

    def value(self, x: Vector) -> float:
        """Return the utility of the allocation x. The sum over goods is rounded only once."""
        return math.fsum(((self.theta * x + self.sigma) * x).tolist())

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility of each good at the allocation x."""
        return 2.0 * self.theta * x + self.sigma

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the allocation that the agent prefers at this price; see ``Utility.demand``."""
        return (price - self.sigma) / (2.0 * self.theta - ridge)


@dataclass(frozen=True, slots=True)
class QuadraticForm:
    """A quadratic utility function in which the value of one good may depend on the quantities of the others.

    It is v(x) = x'Hx/2 + sigma'x, with the Hessian matrix H.

    Attributes:
        hessian: H, shape (K, K) for K goods, negative definite. Asymmetry due to rounding is averaged out.
        sigma: the marginal values at x = 0, shape (K,).
    """

    hessian: Matrix
    sigma: Vector
    _eigenvalues: Vector = field(init=False, repr=False, compare=False)
    # A cache of the last matrix inverse that `demand` computed. The inverse changes only with the argument
    # `ridge` (the weight of a quadratic penalty), which is constant in a mechanism with fixed parameters.
    _factor: list[tuple[bytes, Matrix, Matrix]] = field(
        init=False, repr=False, compare=False, default_factory=list
    )

    def __post_init__(self) -> None:
        k = self.sigma.size
        if self.sigma.ndim != 1 or not k or self.hessian.shape != (k, k):
            raise ValueError(
                f"the Hessian has shape {self.hessian.shape}, sigma {self.sigma.shape}; expected (K, K), (K,)"
            )
        if not (np.isfinite(self.hessian).all() and np.isfinite(self.sigma).all()):
            raise ValueError(f"the Hessian and sigma must be finite, got {self.hessian} and {self.sigma}")
        asymmetry = float(np.abs(self.hessian - self.hessian.T).max())
        if asymmetry > ASYMMETRY_TOLERANCE * float(np.abs(self.hessian).max()):
            raise ValueError(f"the Hessian must be symmetric, got {self.hessian.tolist()}")
        if asymmetry:
            object.__setattr__(self, "hessian", 0.5 * (self.hessian + self.hessian.T))
        eigenvalues = np.linalg.eigvalsh(-self.hessian)
        if not eigenvalues[0] > 0:
            raise ValueError(
                f"the Hessian must be negative definite (a strictly concave utility), got the eigenvalues "
                f"{(-eigenvalues).tolist()}"
            )
        object.__setattr__(self, "_eigenvalues", eigenvalues)

    @property
    def goods(self) -> int:
        """The number of goods."""
        return self.sigma.size

    @property
    def separable(self) -> bool:
        """Whether the utility is a sum over single goods, which is the case if its Hessian is diagonal."""
        return not np.any(self.hessian - np.diag(np.diag(self.hessian)))

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """The lower and upper curvature bound of each good. If the Hessian H is diagonal, both equal the
        good's entry of -H. Otherwise they are the smallest and largest eigenvalue of -H.
        """
        if self.separable:
            diagonal = -np.diag(self.hessian)
            return diagonal, diagonal
        return np.full(self.goods, self._eigenvalues[0]), np.full(self.goods, self._eigenvalues[-1])

    def value(self, x: Vector) -> float:
        """Return the utility of the allocation x. The sum of its terms is rounded only once."""
        return math.fsum(
            [*(0.5 * self.hessian * np.outer(x, x)).ravel().tolist(), *(self.sigma * x).tolist()]
        )

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility of each good at the allocation x."""
        return np.asarray(_matrix_vector_product(self.hessian, x) + self.sigma)

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the allocation that the agent prefers at this price.

        It is (H - diag(ridge))^{-1} (price - sigma), with the Hessian H. One step of iterative refinement
        reduces the residual to rounding error.
        """
        key = np.asarray(ridge, dtype=np.float64).tobytes()
        if not self._factor or self._factor[0][0] != key:
            matrix = self.hessian - np.diag(np.broadcast_to(ridge, self.sigma.shape))
            self._factor[:] = [(key, matrix, np.asarray(np.linalg.inv(matrix)))]
        _, matrix, inverse = self._factor[0]
        right_side = price - self.sigma
        x = _matrix_vector_product(inverse, right_side)
        return np.asarray(x + _matrix_vector_product(inverse, right_side - _matrix_vector_product(matrix, x)))


def _matrix_vector_product(matrix: Matrix, x: Vector) -> Vector:
    """Multiply a matrix by a vector without BLAS, so that the order of summation is fixed."""
    return np.asarray((matrix * x).sum(axis=1))
