"""Optimal assignments and their VCG prices, in integers so that all agents get identical results.

One solve per round serves all agents. Shortest paths from the optimal assignment give the value lost when a
row and a column are removed, and all charges and price menus follow from that table.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

Integers = NDArray[np.int64]

# The solver uses float64, so a sum of one weight per row must stay below this limit to be exact.
EXACT = 1 << 53
# The price of an item or partner that the forbidden pairs rule out for an agent. It exceeds the token budget
# of the longest run.
_UNAFFORDABLE = 1 << 62


@dataclass(frozen=True, slots=True)
class Assignment:
    """An optimal assignment for a square matrix of weights.

    Attributes:
        column: (n,) the column of each row, in the lexicographically first optimal assignment.
        loss: (n, n) the decrease of the optimum when row i and column j are removed. It is non-negative if
            the weights are.
    """

    column: Integers
    loss: Integers


def assign(weights: Integers, allowed: NDArray[np.bool_] | None = None) -> Assignment:
    """Find the assignment of rows to columns with the largest total weight.

    Args:
        allowed: (n, n) the pairs that may be used, which must contain an assignment; None allows all.

    Raises:
        ArithmeticError: if the weights are too large, or the solver's answer is not optimal.
    """
    import lap  # imported lazily because voting does not need it

    n = len(weights)
    high = int(weights.max())
    if (high - int(weights.min())) * (n + 1) >= EXACT:
        raise ArithmeticError(f"weights up to {high} in {n} rows; their sums do not fit into 53 bits")
    if allowed is not None:
        # Give forbidden pairs a weight so low that using one loses more than all other rows can gain.
        weights = np.where(allowed, weights, int(weights.min()) - int(np.ptp(weights, axis=1).sum()) - 1)
    # The solver treats 1e6 as infinite. Scale the weights down by a power of two, which is exact.
    _, found, _ = lap.lapjv(np.ldexp((high - weights).astype(np.float64), -high.bit_length()))
    column = np.asarray(found, np.int64)
    row = np.empty(n, np.int64)
    row[column] = np.arange(n)
    # moves[a, b] is the weight lost when the row assigned to column a takes column b instead.
    owned = weights[row]
    moves = owned[np.arange(n), np.arange(n)][:, None] - owned
    # Moving a row between equal columns, such as the copies of one item, costs nothing. Merge such columns
    # into one node for the shortest-path search.
    differs = np.r_[True, (weights[:, 1:] != weights[:, :-1]).any(axis=0)]
    starts, node = np.flatnonzero(differs), np.cumsum(differs) - 1
    paths = np.minimum.reduceat(moves[:, starts], starts)
    for k in range(len(starts)):
        np.minimum(paths, paths[:, k, None] + paths[k], out=paths)
    paths = paths[node][:, node]
    if (paths.diagonal() < 0).any():
        raise ArithmeticError("the solver's assignment can be improved; expected an optimal one")
    loss = weights[np.arange(n), column][:, None] + paths[:, column].T
    # free[i, j] is true if some optimal assignment gives column j to row i. That is the case if moving row i
    # there, and moving the rows that it displaces, loses no weight.
    free = moves[column] + paths[:, column].T == 0
    if int(free.sum()) > n:
        column = _first(column, free)
    return Assignment(column, loss)


def _first(column: Integers, free: NDArray[np.bool_]) -> Integers:
    """Break ties between optimal assignments: return the lexicographically first one that uses only the (row,
    column) pairs marked in ``free``.

    All such assignments are optimal. Each row in turn takes the lowest column possible without moving earlier
    rows. The displaced rows move along a chain that ends at the vacated column.
    """
    # Sets of columns are integers with one bit per column.
    options = [int.from_bytes(bits.tobytes(), "little") for bits in np.packbits(free, 1, bitorder="little")]
    place, owner = column.tolist(), np.argsort(column).tolist()
    movable = (1 << len(place)) - 1
    for i in range(len(place)):
        chain = _chain(place[i], owner, options, movable)
        for mover, target in zip([owner[j] for j in chain], chain[-1:] + chain[:-1], strict=True):
            place[mover], owner[target] = target, mover
        movable ^= 1 << place[i]
    return np.array(place, np.int64)


def _chain(vacated: int, owner: list[int], options: list[int], unseen: int) -> list[int]:
    """Find a cycle of columns along which rows can move, so that the row now in column ``vacated`` gets the
    lowest column index possible. Return an empty list if that row cannot move lower.

    The owner of each column moves to the preceding one. Only the columns in ``unseen`` are used.
    """
    while lower := options[owner[vacated]] & unseen & ((1 << vacated) - 1):
        unseen ^= lower & -lower
        path = [vacated, (lower & -lower).bit_length() - 1]
        while len(path) > 1:
            reachable = options[owner[path[-1]]] & unseen
            if reachable >> vacated & 1:
                return path[::-1]
            if reachable:
                path.append(reachable.bit_length() - 1)
                unseen ^= 1 << path[-1]
            else:
                path.pop()
    return []


def _permitted_menus(loss: Integers, others: Integers, allowed: NDArray[np.bool_], axis: int) -> Integers:
    """Return the VCG prices (n, n) paid by rows (axis 1) or by columns (axis 0) when only the ``allowed``
    pairs can be assigned. All other pairs get an unaffordable price.
    """
    without = others - loss
    best = without.max(axis=axis, keepdims=True, where=allowed, initial=-_UNAFFORDABLE)
    return np.where(allowed, best - without, _UNAFFORDABLE)


def row_menus(loss: Integers, others: Integers) -> Integers:
    """Return the matrix of VCG prices: entry [i, j] is what the agent in row i would pay for column j. The
    price does not depend on that agent's own weights.

    Args:
        loss: ``Assignment.loss`` for the full weights.
        others: (n, n) the weights contributed by the columns; 0 if columns have no preferences.
    """
    without = others - loss
    menus: Integers = without.max(axis=1, keepdims=True) - without
    return menus


def column_menus(loss: Integers, others: Integers) -> Integers:
    """Return the matrix of VCG prices: entry [i, j] is what the agent in column j would pay for the partner
    in row i. See ``row_menus`` for the arguments.
    """
    without = others - loss
    menus: Integers = without.max(axis=0) - without
    return menus
