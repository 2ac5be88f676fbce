"""Grids of beliefs, with piecewise linear interpolation.

A belief over K types is a point of a simplex. The grid holds the distributions whose probabilities are
multiples of 1/n, including the vertices, where the type is known. Interpolation is linear on Freudenthal's
triangulation for each agent, and multilinear across agents.
"""

import functools
import itertools
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, Index, multiply_in_order


@dataclass(frozen=True, slots=True, eq=False)
class SimplexGrid:
    """A grid of probability distributions over one player's types.

    Attributes:
        steps: the number of intervals, n. With two types the grid may have extra points.
        points: (points, types) the distributions. With two types they are sorted by the first probability.
        place: a map from a lattice point's integer code to its index in ``points``.
    """

    steps: int
    points: Array
    place: Index

    def interpolation_weights(self, belief: Array) -> tuple[list[Index], list[Array]]:
        """Return the grid points that surround each belief, and their interpolation weights. A belief over n
        types is interpolated from n points.

        Args:
            belief: (types, batch).
        """
        types, batch_size = belief.shape
        if types == 1:
            return [np.zeros(batch_size, np.int64)], [np.ones(batch_size)]
        if types == 2:
            ticks = self.points[:, 0]
            low = np.minimum(np.searchsorted(ticks, belief[0], side="right") - 1, len(ticks) - 2)
            fraction = (belief[0] - ticks[low]) / (ticks[low + 1] - ticks[low])
            return [low, low + 1], [1.0 - fraction, fraction]
        # Convert each belief to cumulative probabilities, which form an ascending sequence. In these
        # coordinates the grid is simple to triangulate for interpolation.
        high = [self.steps * belief[0]]
        for k in range(1, types - 1):
            high.append(high[-1] + self.steps * belief[k])
        sums = np.minimum(np.maximum(np.array(high), 0.0), float(self.steps))
        low = np.minimum(np.floor(sums), self.steps - 1.0)
        fractions = sums - low
        radix = (self.steps + 1) ** np.arange(types - 1)
        code = np.zeros(batch_size, np.int64)
        for k in range(types - 1):
            code += low[k].astype(np.int64) * int(radix[k])
        # Find the grid points that surround the belief. Start with all its cumulative probabilities rounded
        # down, then round them up one at a time, largest fractional part first. In a tie take the later one
        # first, so that the sequence stays ascending.
        order = types - 2 - np.argsort(-fractions[::-1], axis=0, kind="stable")
        falling = np.take_along_axis(fractions, order, axis=0)
        indices = [self.place[code]]
        weights = [1.0 - falling[0]]
        above = code
        for k in range(types - 1):
            above = above + radix[order[k]]
            indices.append(self.place[above])
            weights.append(falling[k] - falling[k + 1] if k + 1 < types - 1 else falling[k])
        return indices, weights


@functools.lru_cache(maxsize=64)
def build_simplex_grid(types: int, steps: int, more: tuple[float, ...] = ()) -> SimplexGrid:
    """Return the grid of distributions over ``types`` types, in multiples of 1/steps.

    With two types, ``more`` lists extra probabilities of the first type.
    """
    if types == 2:
        first = sorted({*(k / steps for k in range(steps + 1)), *more})
        return SimplexGrid(steps, np.array([(p, 1.0 - p) for p in first]), np.zeros(0, np.int64))
    radix = (steps + 1) ** np.arange(types - 1)
    # Encode each grid point's coordinates as one integer, and build a table from that integer to the point's
    # index. Integers that encode no point map to index 0, which is harmless because their interpolation
    # weight is always 0.
    index_by_code = np.zeros((steps + 1) ** (types - 1), np.int64)
    points: list[list[float]] = []
    for sums in itertools.combinations_with_replacement(range(steps + 1), types - 1):
        index_by_code[int((np.array(sums, int) * radix).sum())] = len(points)
        whole = (0, *sums, steps)
        points.append([(b - a) / steps for a, b in itertools.pairwise(whole)])
    return SimplexGrid(steps, np.array(points), index_by_code)


@dataclass(frozen=True, slots=True, eq=False)
class BeliefGrid:
    """The Cartesian product of the agents' belief grids.

    Attributes:
        axes: one grid per agent.
        strides: the stride of each axis in the flat list of points.
    """

    axes: tuple[SimplexGrid, ...]
    strides: tuple[int, ...]

    @property
    def shape(self) -> tuple[int, ...]:
        """The number of grid points for each agent."""
        return tuple(len(axis.points) for axis in self.axes)

    @property
    def size(self) -> int:
        """The total number of grid points."""
        return int(np.prod(self.shape))

    def table_bytes(self, actions: Sequence[int]) -> int:
        """Return the size in bytes of one stage's strategies and payoffs on this grid, given each agent's
        number of actions.
        """
        types = [axis.points.shape[1] for axis in self.axes]
        probabilities = sum(k * a for k, a in zip(types, actions, strict=True))
        return 8 * self.size * int(sum(types) + probabilities)

    def beliefs(self) -> list[Array]:
        """Return the belief about each player at every grid point, as one array (types, points) per
        player.
        """
        coordinates = np.unravel_index(np.arange(self.size), self.shape)
        return [
            np.ascontiguousarray(axis.points[k].T) for axis, k in zip(self.axes, coordinates, strict=True)
        ]

    def interpolate(self, table: Array, around: Sequence[tuple[list[Index], list[Array]]]) -> Array:
        """Interpolate the values in ``table`` from the grid points to other beliefs, giving one row per
        belief.

        Args:
            table: (points, values) the values at the grid points.
            around: the result of ``SimplexGrid.interpolation_weights`` for each agent.
        """
        total: Array | None = None
        for corner in itertools.product(*(range(len(indices)) for indices, _ in around)):
            index = sum(around[j][0][v] * self.strides[j] for j, v in enumerate(corner))
            weight = multiply_in_order(around[j][1][v] for j, v in enumerate(corner))
            term = table[index] * weight[:, None]
            total = term if total is None else total + term
        assert total is not None
        return total


@functools.lru_cache(maxsize=32)
def build_belief_grid(
    types: tuple[int, ...], steps: int, more: tuple[tuple[float, ...], ...] = ()
) -> BeliefGrid:
    """Return the joint belief grid, given each agent's number of types and extra points (``more``)."""
    axes = tuple(build_simplex_grid(k, steps, more[j] if more else ()) for j, k in enumerate(types))
    sizes = [len(axis.points) for axis in axes]
    strides = tuple(int(np.prod(sizes[j + 1 :])) for j in range(len(sizes)))
    return BeliefGrid(axes, strides)
