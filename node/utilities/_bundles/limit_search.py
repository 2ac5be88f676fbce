"""Newton's search for shares of several goods whose capacities need not be used up."""

from collections.abc import Generator
from contextlib import suppress
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities._bundles.newton import DivisionSearch
from vicinal.node.utilities._exact_fit import measure_room
from vicinal.node.utilities._fitted_slope import EPSILON

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities._bundles.differences import Values

# The fraction of a step's curvature that the next one keeps at least. The number is arbitrary.
_KEPT_CURVATURE = 0.1
# The final steps may circle around a price that is 0 but for rounding. Otherwise, two or three suffice.
_MAX_FINAL_STEPS = 6
# A price moves no share noticeably if the capacity is worth less than this fraction of all utilities at it.
_NEGLIGIBLE_WORTH = 1e-8


def _add_steps(
    own_steps: Generator[Matrix, Matrix], unused_steps: Generator[Matrix, Matrix]
) -> Generator[Matrix, Matrix]:
    """Run an agent's steps, and add the terms of the unused share to each sum that it receives."""
    own, unused = next(own_steps), next(unused_steps)
    with suppress(StopIteration):
        while True:
            total = (yield own) + unused
            with suppress(StopIteration):  # both searches end after the same sum
                unused = unused_steps.send(total)
            own = own_steps.send(total)


class LimitSearch(DivisionSearch):
    """The search for shares that add up to at most the capacities. A good that is left over has the price 0.

    What is unused counts as one more share, with the utility 0. That share depends only on the sums, so every
    agent works it out alike, and adds it to each sum that it receives. Nobody is paid for it.

    Args:
        wanted: about what the agent would take if the goods were free, and at most halfway to its ceilings.
    Attributes:
        used: the sum of all shares, once the search has ended.
    """

    may_level_off = True

    def __init__(self, values: Values, low: Vector, high: Vector, capacities: Vector, wanted: Vector) -> None:
        super().__init__(values, low, high, capacities)
        self.used = capacities
        self._span = 2.0 * (wanted - low)
        self._surcharge = np.zeros(low.size)
        self._last_unit = np.zeros(low.size)
        self._last_curvature = np.zeros((low.size, low.size))
        nothing = np.zeros(low.size)
        self._unused = DivisionSearch(lambda x: np.zeros(len(x)), nothing, nothing + np.inf, capacities)
        self._max_final_steps = self._unused._max_final_steps = _MAX_FINAL_STEPS

    def run(self) -> Generator[Matrix, Matrix]:
        yield from _add_steps(super().run(), self._unused.run())
        if self.stalled:
            return
        # Of a price and an unused amount, one is 0 but for rounding: the relatively smaller one.
        worth = self.price * self._capacities / self._money
        is_free = worth < self._unused.x / self._capacities
        if (is_pressed := is_free & (np.abs(worth) > _NEGLIGIBLE_WORTH)).any():
            yield from self._release(is_pressed)
        # Subtracting the unused amount from a huge capacity would lose the digits of the shares.
        self.used, ceilings = yield np.array([self.x, np.minimum(self._high, 2.0 * self._capacities)])
        self.price = np.where(is_free | (measure_room(self._capacities, [ceilings]) >= 0.0), 0.0, self.price)

    def _release(self, goods: NDArray[np.bool_]) -> Generator[Matrix, Matrix]:
        """Repeat the last steps with the price 0 for goods of which very little is left over. That little has
        been taken for nothing, or its barrier has kept a price.
        """
        self._unused.x = np.where(goods, 0.0, self._unused.x)
        for search in (self, self._unused):
            search._is_free, search.price = goods, np.where(goods, 0.0, search.price)
        yield from _add_steps(self._finish(), self._unused._finish())

    def _differentiate(self) -> tuple[Vector, Matrix, float]:
        """Let the curvature fall only gradually. An agent that has just passed the amount at which its
        utility turns flat would otherwise leap far back.
        """
        slope, curvature, noise = super()._differentiate()
        ratio = self._unit / np.where(self._last_unit > 0.0, self._last_unit, np.inf)
        least = _KEPT_CURVATURE * self._last_curvature * np.outer(ratio, ratio)
        shortfalls, axes = np.linalg.eigh(least - curvature)
        self._last_unit = self._unit
        self._last_curvature = curvature + (axes * np.maximum(shortfalls, 0.0)) @ axes.T
        # A utility that levels off at 0 shows no rounding there, so the barrier would get too light.
        return slope, self._last_curvature, max(noise, EPSILON * self._money)

    def _step(self, is_final: bool) -> Generator[Matrix, Matrix, float]:
        # The barrier at the floor would drive an indifferent agent far into a huge capacity. This surcharge
        # balances it at twice the wanted amount, and vanishes with it.
        distance = np.where(self._span > 0.0, self.x - self._low + self._span, np.inf)
        self._surcharge = (0.0 if is_final else 2.0 * self._weight) / distance
        return (yield from super()._step(is_final))

    def _find_move(self, slope: Vector, push: Vector, curvature: Matrix) -> Generator[Matrix, Matrix, Vector]:
        return (yield from super()._find_move(slope, push - self._unit * self._surcharge, curvature))

    def _cost(self, change: Vector) -> float:
        return float((self.price + self._surcharge) @ change)
