"""Minimise the sum of the other agents' claims on a grid of prices that all agents share.

This suits goods, whose claims are sums of convex functions of one number each. No further market is solved,
and the size of a message does not grow with the number of agents.
"""

from __future__ import annotations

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


def minimise_others_claims(
    tree: ConvergecastResult,
    axes: Sequence[GridAxis],
    central_claim: float,
    claim_change: Callable[[int, Array], Array],
    stake: float,
    tolerance: float,
    least_stake: float,
    unbounded: NoTax,
) -> Generator[Say, Heard, float | NoTax]:
    """Return the smallest sum of the other agents' claims. All agents return in the same round.

    The grids are refined wherever some agent's minimum is still uncertain.

    Args:
        central_claim: this agent's claim at the centre of all axes.
        claim_change: maps an axis and points on it to the changes of that claim, a convex function.
        stake: the money that the outcome is worth to this agent.
        tolerance: the allowed error, relative to the other agents' mean stake. An agent's own stake must not
            count, or a huge input would loosen the accuracy of its own tax.
        least_stake: replaces the other agents' total stake if that is 0.
        unbounded: the result if the sum has no minimum.
    """
    grids, finite = [_Grid(axis) for axis in axes], True

    def sum_new_claims(*extra: float) -> Generator[Say, Heard, list[float]]:
        nonlocal finite
        with np.errstate(all="ignore"):
            claims = np.concatenate([extra, *(claim_change(k, g.new_points) for k, g in enumerate(grids))])
        finite = finite and bool((np.abs(claims) < _LARGEST_CLAIM).all())
        sums = yield from combine_others(tree, claims if finite else np.zeros_like(claims))
        for grid, grid_sums in zip(
            grids, _split(sums[len(extra) :], [g.new_points for g in grids]), strict=True
        ):
            grid.add_sums(grid_sums)
        return list(map(float, sums[: len(extra)]))

    central_sum, stakes = yield from sum_new_claims(central_claim, stake)
    stakes = stakes or least_stake
    allowed = stakes * max(tolerance / (tree.agents - 1) / len(axes), _RESOLUTION)
    for _ in range(_PASSES):
        with np.errstate(all="ignore"):
            bounds = [grid.bound_improvement(_NOISE * stakes) for grid in grids]
            own_uncertainty = np.fmin(np.maximum(np.concatenate(bounds) / allowed, 0.0), 1e100)
        if len(own_uncertainty) > _FLOATS_PER_MESSAGE:
            break
        worst = np.maximum(own_uncertainty, (yield from combine_others(tree, own_uncertainty, np.maximum)))
        for grid, uncertainty in zip(grids, _split(worst, bounds), strict=True):
            grid.split(uncertainty)
        if not any(grid.new_points.size for grid in grids):
            if not finite:
                break
            if any(grid.falls_beyond_grid(allowed) for grid in grids):
                return unbounded
            return central_sum + sum(float(grid.sums.min()) for grid in grids)
        yield from sum_new_claims()
    if not finite:
        return NOT_FINITE
    return NoTax("the search for its tax did not converge; raise stopping.tolerance")


def _split(flat: Array, like: Sequence[Array]) -> list[Array]:
    parts, start = [], 0
    for array in like:
        parts.append(flat[start : start + len(array)])
        start += len(array)
    return parts
