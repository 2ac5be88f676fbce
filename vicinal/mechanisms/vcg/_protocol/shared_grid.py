"""Minimise the sum of the other agents' claims on a grid of prices that all agents share.

This suits goods, whose claims are sums of convex functions of one number each. No further market is solved,
and the size of a message does not grow with the number of agents.
"""

from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.broker.codec import SIZE_LIMIT
from vicinal.mechanisms.vcg._protocol.other_agents import combine_others
from vicinal.mechanisms.vcg._protocol.settlement import NoTax

if TYPE_CHECKING:
    from vicinal.node.consensus._tree_aggregation import Array
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Heard, Say

# The first points of a grid, in typical steps from its centre: 4^-6 to 4^10 on both sides. They are denser
# within one step, where nearly all minima lie.
_DISTANCES = [
    *(part * 2.0**k for k in range(-12, 0) for part in (1, 1.25, 1.5, 1.75)),
    *(4.0**k for k in range(11)),
]
_FIRST_OFFSETS = np.array(sorted([0.0, *_DISTANCES, *(-distance for distance in _DISTANCES)]))
# Each pass splits the most uncertain intervals into a fixed number of parts in all. If few intervals are
# uncertain, each gets more parts, which saves passes.
_INTERVALS_PER_PASS = 32
_PARTS_PER_PASS = 256
_PARTS_PER_INTERVAL = 32
_PASSES = 40
_FLOATS_PER_MESSAGE = SIZE_LIMIT // 8 - 1024
# Claims of a larger magnitude count as not finite, so that no sum overflows.
_LARGEST_CLAIM = 1e290
# The rounding error of a sum, relative to the other agents' total stake.
_NOISE = 1e-15
# The finest accuracy of a tax, relative to the same stake.
_RESOLUTION = 1e-12
# Stakes grow with the distance from a good's zero, and with the largest agent, while a tax need not. If they
# exceed the taxes by this factor, and a tax seems off by more than this share, the agents search again. It is
# half of what the judge allows, because the error is only estimated.
_IRRELEVANT_FACTOR = 1e3
_OWN_SIZE_TOLERANCE = 5e-4
# No accuracy relative to a tax of 0 can be proved, so only this many passes of that search aim for it.
_FINE_PASSES = 10
NOT_FINITE = NoTax("its utility must be finite up to a million typical amounts and prices from the outcome")


@dataclass(frozen=True)
class GridAxis:
    """The range of one good's price, or of one feature's level. It is the same at all agents."""

    centre: float
    step: float
    low: float
    high: float


class _Grid:
    """The shared points on one axis, and the sum of the other agents' claims at each."""

    def __init__(self, axis: GridAxis) -> None:
        self._ends = [end for end in (axis.low, axis.high) if np.isfinite(end)]
        first = np.clip(axis.centre + axis.step * _FIRST_OFFSETS, axis.low, axis.high)
        self.new_points = np.unique(np.append(first, self._ends))
        self.points, self.sums = np.zeros(0), np.zeros(0)

    def add_sums(self, sums: Array) -> None:
        self.points, order = np.unique(np.concatenate([self.points, self.new_points]), return_index=True)
        self.sums = np.concatenate([self.sums, sums])[order]

    def bound_improvement(self, noise: float) -> Array:
        """Return, for each interval, how far the sum may fall below its smallest known value in it. A convex
        function lies above the extensions of its secants.

        The sums may be off by ``noise``, so the secant of a very short interval proves little.
        """
        sums, width = self.sums, np.diff(self.points)
        least_slope, most_slope = (np.diff(sums) - noise) / width, (np.diff(sums) + noise) / width
        from_left = sums[:-1] + np.minimum(np.concatenate([[-np.inf], least_slope[:-1]]), 0.0) * width
        from_right = sums[1:] - np.maximum(np.concatenate([most_slope[1:], [np.inf]]), 0.0) * width
        return np.asarray(sums.min() - np.maximum(from_left, from_right))

    def estimate_improvement(self) -> float:
        """Return how far the parabola through the smallest known sum and its neighbours falls below it."""
        if len(self.points) < 3:
            return 0.0
        best = int(self.sums.argmin())
        middle = min(max(best, 1), len(self.points) - 2)
        x, y = self.points[middle - 1 : middle + 2] - self.points[best], self.sums[middle - 1 : middle + 2]
        left, right = np.diff(y) / np.diff(x)
        bend = (right - left) / (x[2] - x[0])
        vertex = (x[0] + x[1] - left / bend) / 2
        return float(bend * vertex * vertex) if bend > 0.0 and x[0] < vertex < x[2] else 0.0

    def split(self, uncertainty: Array) -> None:
        """Choose new points in the intervals whose ``uncertainty`` exceeds 1."""
        width = np.diff(self.points)
        open_ = np.flatnonzero((uncertainty > 1.0) & (width > 1e-14 * np.abs(self.points[1:])))
        worst = open_[np.argsort(-uncertainty[open_], kind="stable")[:_INTERVALS_PER_PASS]]
        parts = min(_PARTS_PER_PASS // max(len(worst), 1), _PARTS_PER_INTERVAL)
        self.new_points = (
            self.points[worst, None] + width[worst, None] * (np.arange(1, parts) / parts)
        ).ravel()

    def falls_beyond_grid(self, slack: float) -> bool:
        """Return whether the sum still falls by more than ``slack`` at an end that is not a bound."""
        return any(
            self.points[end] not in self._ends and self.sums[inner] - self.sums[end] > slack
            for end, inner in ((0, 1), (-1, -2))
        )


@dataclass(frozen=True)
class Claim:
    """An agent's claim as a function of the prices, or of the levels of a public good.

    Attributes:
        central: its value at the centre of all axes.
        change_along: maps an axis and points on it to the changes of that value, a convex function.
    """

    central: float
    change_along: Callable[[int, Array], Array]


class _Search:
    """One agent's grids, which all agents refine together wherever some minimum is still uncertain.

    Attributes:
        finite: whether this agent's claims have all been finite.
        stakes: the other agents' total stake.
    """

    def __init__(self, tree: ConvergecastResult, axes: Sequence[GridAxis], claim: Claim) -> None:
        self._tree, self._claim = tree, claim
        self.grids = [_Grid(axis) for axis in axes]
        self.finite = True
        self.stakes = self._central_sum = 0.0

    @property
    def minimum(self) -> float:
        """The smallest sum of the other agents' claims so far."""
        return self._central_sum + sum(float(grid.sums.min()) for grid in self.grids)

    @property
    def has_new_points(self) -> bool:
        """Whether some agent needs another pass."""
        return any(grid.new_points.size for grid in self.grids)

    def start(self, stake: float, least_stake: float) -> Generator[Say, Heard]:
        """Sum the stakes, and the claims at the first points."""
        self._central_sum, stakes = yield from self.sum_new_claims(self._claim.central, stake)
        self.stakes = stakes or least_stake

    def sum_new_claims(self, *extra: float) -> Generator[Say, Heard, list[float]]:
        """Sum the other agents' claims at the new points. Return the sums of their ``extra`` numbers."""
        points = [grid.new_points for grid in self.grids]
        with np.errstate(all="ignore"):
            claims = np.concatenate([extra, *(self._claim.change_along(k, x) for k, x in enumerate(points))])
        self.finite = self.finite and bool((np.abs(claims) < _LARGEST_CLAIM).all())
        sums = yield from combine_others(self._tree, claims if self.finite else np.zeros_like(claims))
        for grid, grid_sums in zip(self.grids, _split(sums[len(extra) :], points), strict=True):
            grid.add_sums(grid_sums)
        return list(map(float, sums[: len(extra)]))

    def has_room(self) -> bool:
        """Return whether a message can hold a number for each interval."""
        return sum(len(grid.points) - 1 for grid in self.grids) <= _FLOATS_PER_MESSAGE

    def choose_new_points(self, allowed: float, *extra: float) -> Generator[Say, Heard, list[float]]:
        """Split the intervals in which some agent's sum may fall by more than it has ``allowed``. Return the
        maxima of all agents' ``extra`` numbers.
        """
        with np.errstate(all="ignore"):
            bounds = [grid.bound_improvement(_NOISE * self.stakes) for grid in self.grids]
            relative = np.concatenate(bounds) / allowed
            relative = np.maximum(relative, 0.0)
            own = np.append(extra, np.fmin(relative, 1e100))
        worst = np.maximum(own, (yield from combine_others(self._tree, own, np.maximum)))
        for grid, uncertainty in zip(self.grids, _split(worst[len(extra) :], bounds), strict=True):
            grid.split(uncertainty)
        return list(map(float, worst[: len(extra)]))

    def compare_with_own_size(self, stake: float, tolerance: float) -> tuple[float, float]:
        """Return the size of this agent's tax, and how large the largest tax must be for its error to be
        negligible. Beside much larger agents, the tax must be that large itself.
        """
        with np.errstate(all="ignore"):
            error = sum(grid.estimate_improvement() for grid in self.grids)
        size, scale = abs(self.minimum - error), self.stakes / (self._tree.agents - 1)
        needed = min(error / max(_OWN_SIZE_TOLERANCE, tolerance), scale / _IRRELEVANT_FACTOR)
        if error <= _NOISE * self.stakes:
            return size, 0.0
        if needed > size and scale > _IRRELEVANT_FACTOR * stake:
            return size, _LARGEST_CLAIM
        return size, needed


def minimise_others_claims(
    tree: ConvergecastResult,
    axes: Sequence[GridAxis],
    claim: Claim,
    fine_claim: Claim | None,
    stake: float,
    tolerance: float,
    least_stake: float,
    unbounded: NoTax,
) -> Generator[Say, Heard, float | NoTax]:
    """Return the smallest sum of the other agents' claims. All agents return in the same round.

    Args:
        fine_claim: the claim for a second search, which follows if the stakes dwarf the taxes and hide their
            errors. If it is None, which it must then be at all agents, there is no such search.
        stake: the money that the outcome is worth to this agent.
        tolerance: the allowed error, relative to the other agents' mean stake. An agent's own stake must not
            count, or a huge input would loosen the accuracy of its own tax.
        least_stake: replaces the other agents' total stake if that is 0.
        unbounded: the result if the sum has no minimum.
    """
    search = _Search(tree, axes, claim)
    yield from search.start(stake, least_stake)
    allowed = search.stakes * max(tolerance / (tree.agents - 1) / len(axes), _RESOLUTION)
    for _ in range(_PASSES):
        if not search.has_room():
            break
        sizes = search.compare_with_own_size(stake, tolerance) if fine_claim else ()
        maxima = yield from search.choose_new_points(allowed, *sizes)
        if search.has_new_points:
            yield from search.sum_new_claims()
            continue
        is_unbounded = any(grid.falls_beyond_grid(allowed) for grid in search.grids)
        if fine_claim:
            largest_tax, needed = maxima
            if needed > largest_tax:
                search = _Search(tree, axes, fine_claim)
                yield from search.start(stake, least_stake)
                yield from _refine_to_own_size(search, tolerance / len(axes), allowed)
        if not search.finite:
            break
        return unbounded if is_unbounded else search.minimum
    if not search.finite:
        return NOT_FINITE
    return NoTax("the search for its tax did not converge; raise stopping.tolerance")


def _refine_to_own_size(search: _Search, tolerance: float, coarsest: float) -> Generator[Say, Heard]:
    """Refine the grids until each tax is within ``tolerance`` of its own size, and within ``coarsest``."""
    for done in range(_PASSES):
        if not search.has_room():
            return
        allowed = min(tolerance * abs(search.minimum), coarsest) if done < _FINE_PASSES else coarsest
        yield from search.choose_new_points(max(allowed, _RESOLUTION * coarsest))
        if not search.has_new_points:
            return
        yield from search.sum_new_claims()


def _split(flat: Array, like: Sequence[Array]) -> list[Array]:
    parts, start = [], 0
    for array in like:
        parts.append(flat[start : start + len(array)])
        start += len(array)
    return parts
