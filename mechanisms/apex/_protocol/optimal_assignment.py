"""Optimal assignments and their VCG prices, in integers so that all agents get identical results.

One solve per round serves all agents. Shortest paths from the optimal assignment give the value lost when a
row and a column are removed, and all charges and price menus follow from that table.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

IntegerArray = NDArray[np.int64]

# The limit on the total weight of an assignment. Larger integers are not exact in the solver's float64.
MAX_EXACT_WEIGHT = 1 << 53
# The price given to an item or partner that `environment.forbidden` rules out. It exceeds the token budget of
# even the longest run, so no agent can afford that choice.
_UNAFFORDABLE_PRICE = 1 << 62


@dataclass(frozen=True, slots=True)
class Assignment:
    """An optimal assignment for a square matrix of weights.

    Attributes:
        column: (n,) the column of each row, in the lexicographically first optimal assignment.
        loss: (n, n) the decrease of the optimum when row i and column j are removed. It is non-negative if
            the weights are.
    """

    column: IntegerArray
    loss: IntegerArray


def solve_assignment(weights: IntegerArray, allowed: NDArray[np.bool_] | None = None) -> Assignment:
    """Find the assignment of agents (rows) to items or partners (columns) with the largest total weight.

    Args:
        allowed: (n, n) the pairs that may be used, which must contain an assignment; None allows all.

    Raises:
        ArithmeticError: if the weights are too large, or the solver's answer is not optimal.
    """
    import lap  # imported lazily because voting does not need it

    n = len(weights)
    high = int(weights.max())
    if (high - int(weights.min())) * (n + 1) >= MAX_EXACT_WEIGHT:
        raise ArithmeticError(f"weights up to {high} in {n} rows; their sums do not fit into 53 bits")
    if allowed is not None:
        # Give forbidden pairs a weight so low that no optimal assignment uses one.
        weights = np.where(allowed, weights, int(weights.min()) - int(np.ptp(weights, axis=1).sum()) - 1)
    # The solver treats 1e6 as infinite. Scale the weights down by a power of two, which is exact.
    _, found, _ = lap.lapjv(np.ldexp((high - weights).astype(np.float64), -high.bit_length()))
    column = np.asarray(found, np.int64)
    row = np.empty(n, np.int64)
    row[column] = np.arange(n)
    # moves[a, b] is how much the assignment's total weight falls if the holder of item a takes item b
    # instead.
    owned = weights[row]
    moves = owned[np.arange(n), np.arange(n)][:, None] - owned
    # Merge identical columns, such as the copies of one item, into one node for the shortest-path search.
    # Moving an agent between them costs nothing.
    differs = np.r_[True, (weights[:, 1:] != weights[:, :-1]).any(axis=0)]
    starts, node = np.flatnonzero(differs), np.cumsum(differs) - 1
    paths = np.minimum.reduceat(moves[:, starts], starts)
    for k in range(len(starts)):
        np.minimum(paths, paths[:, k, None] + paths[k], out=paths)
    paths = paths[node][:, node]
    if (paths.diagonal() < 0).any():
        raise ArithmeticError("the solver's assignment can be improved; expected an optimal one")
    loss = weights[np.arange(n), column][:, None] + paths[:, column].T
    # Find ties between optimal assignments. free[i, j] is true if agent i can take item j, and the displaced
    # agents can be reassigned, without lowering the total weight.
    free = moves[column] + paths[:, column].T == 0
    if int(free.sum()) > n:
        column = _first_optimal_assignment(column, free)
    return Assignment(column, loss)


def _first_optimal_assignment(column: IntegerArray, free: NDArray[np.bool_]) -> IntegerArray:
    """Break ties between optimal assignments of agents (rows) to items (columns). Return the
    lexicographically first assignment that uses only the pairs marked in ``free``.

    All such assignments are optimal. Each row in turn takes the lowest column possible without moving earlier
    rows. The displaced rows move along a chain that ends at the vacated column.
    """
    # Represent each set of items (matrix columns) as an integer with one bit per item.
    options = [int.from_bytes(bits.tobytes(), "little") for bits in np.packbits(free, 1, bitorder="little")]
    place, owner = column.tolist(), np.argsort(column).tolist()
    movable = (1 << len(place)) - 1
    for i in range(len(place)):
        chain = _move_to_lowest_item(place[i], owner, options, movable)
        for mover, target in zip([owner[j] for j in chain], chain[-1:] + chain[:-1], strict=True):
            place[mover], owner[target] = target, mover
        movable ^= 1 << place[i]
    return np.array(place, np.int64)


def _move_to_lowest_item(vacated: int, owner: list[int], options: list[int], unseen: int) -> list[int]:
    """Break a tie between assignments by moving one agent to the lowest-numbered item that it can get.

    That agent holds item ``vacated``, and swaps items (matrix columns) with other agents in a cycle. Return
    the items in the cycle, or an empty list if the agent cannot get a lower one.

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


def vcg_prices_of_allowed_pairs(
    loss: IntegerArray, others: IntegerArray, allowed: NDArray[np.bool_], axis: int
) -> IntegerArray:
    """Return each agent's VCG price for each item or partner, when only the ``allowed`` pairs can be
    assigned. All other pairs get an unaffordable price.

    The paying agents are the matrix rows if ``axis`` is 1, and the columns if it is 0.
    """
    without = others - loss
    best = without.max(axis=axis, keepdims=True, where=allowed, initial=-_UNAFFORDABLE_PRICE)
    return np.where(allowed, best - without, _UNAFFORDABLE_PRICE)


def vcg_prices_for_rows(loss: IntegerArray, others: IntegerArray) -> IntegerArray:
    """Return the matrix of VCG prices: entry [i, j] is what agent i would pay for item or partner j. The
    price does not depend on that agent's own weights.

    Args:
        loss: ``Assignment.loss`` for the full weights.
        others: (n, n) the weights contributed by the columns; 0 if columns have no preferences.
    """
    without = others - loss
    menus: IntegerArray = without.max(axis=1, keepdims=True) - without
    return menus


def vcg_prices_for_columns(loss: IntegerArray, others: IntegerArray) -> IntegerArray:
    """Return the VCG prices for the second side of a matching: entry [i, j] is what agent j of that side
    would pay for partner i. See ``vcg_prices_for_rows`` for the arguments.
    """
    without = others - loss
    menus: IntegerArray = without.max(axis=0) - without
    return menus
