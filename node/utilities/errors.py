"""Errors raised while a utility function is evaluated. The code that runs the agent adds the agent's id
and the round to the error message.
"""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.errors import VicinalError

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector


class UtilityError(VicinalError):
    """A utility violates its interface because of its code or its parameters."""


class NotFinite(UtilityError):
    """A value or a gradient is NaN, infinite, or of the wrong shape."""


class CurvatureLeft(UtilityError):
    """The curvature of a utility is outside its declared bounds.

    Attributes:
        good: the index of the good whose amount changed most between the last two evaluated points.
        x: the last evaluated point, shape (K,).
        seen: the curvature -v'' measured between those two points.
        declared: the declared (lowest, highest).
    """

    def __init__(
        self, good: int, x: Vector, other: Vector, seen: float, declared: tuple[float, float]
    ) -> None:
        self.good, self.x, self.seen, self.declared = good, x, seen, declared
        super().__init__(
            f"good {good}: "
            f"the curvature -v'' is {seen:.9g} between x = {format_vector(other)} and {format_vector(x)}; "
            f"expected within the declared bounds [{declared[0]:.9g}, {declared[1]:.9g}]"
        )


class NotInverted(UtilityError):
    """An agent's demand at a given price could not be computed to the required accuracy.

    The demand is the x that solves grad v(x) - ridge x = price for the utility v.

    Attributes:
        price: the price, shape (K,).
        residual: the remaining |grad v(x) - ridge x - price| of the least accurate good.
    """

    def __init__(self, price: Vector, x: Vector, residual: Vector, allowed: Vector) -> None:
        # Name the good whose residual is largest relative to its tolerance. A NaN residual counts as the
        # largest.
        k = int(np.argmax(np.nan_to_num(np.abs(residual) / allowed, nan=np.inf)))
        self.price, self.residual = price, float(abs(residual[k]))
        super().__init__(
            f"good {k}: grad v(x) = price cannot be solved: "
            f"at price {format_vector(price)} the best x found, "
            f"{format_vector(x)}, leaves {self.residual:.3g}; "
            f"expected at most {float(allowed[k]):.3g}, from a "
            "gradient that is continuous, as steep as declared, and computed to about twelve digits"
        )


def format_vector(x: Vector) -> str:
    """Format a vector for an error message, without brackets if it has one entry."""
    texts = [f"{value:.9g}" for value in x.tolist()]
    return texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]"
