"""The false utility function that a misreporting agent acts on.

For an allocation x and the true utility v, it is scale * v(x) + shift * sum(x).
"""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.interface.strategies.strategy import Lie
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility


@dataclass(frozen=True, slots=True)
class ReportedUtility:
    """A ``Utility`` that applies a misreport to an agent's true utility.

    Attributes:
        true: the true utility.
        lie: the scale and shift to apply.
    """

    true: Utility
    lie: Lie

    @property
    def goods(self) -> int:
        """The number of goods."""
        return self.true.goods

    @property
    def separable(self) -> bool:
        """Whether the agent's true utility is a sum of terms that each depend on only one good."""
        return self.true.separable

    @property
    def curvature(self) -> tuple[Vector, Vector]:
        """The curvature bounds of the reported utility: the true bounds times the misreport's ``scale``."""
        lowest, highest = self.true.curvature
        return self.lie.scale * lowest, self.lie.scale * highest

    def value(self, x: Vector) -> float:
        """Return the utility that the agent claims to get from the allocation x."""
        return self.lie.scale * self.true.value(x) + self.lie.shift * math.fsum(x.tolist())

    def gradient(self, x: Vector) -> Vector:
        """Return the marginal utility that the agent claims for each good at the allocation x."""
        return self.lie.scale * self.true.gradient(x) + self.lie.shift

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the allocation that the agent would prefer at this price if its reported utility were true.

        This is the x that maximises scale v(x) + shift.x - p.x - ridge x^2/2, for the true utility v and the
        price p.

        This is the true demand at the price (p - shift)/scale with the ridge divided by the scale.

        Raises:
            ValueError: if both the scale and the ridge are zero, so that demand is unbounded.
        """
        net, scale = price - self.lie.shift, self.lie.scale
        if scale > 0.0:
            return self.true.demand(net / scale, ridge / scale)
        if not np.all(np.asarray(ridge) > 0.0):
            raise ValueError("a utility of scale 0 demands without bound; expected a scale > 0")
        return np.asarray(-net / ridge)
