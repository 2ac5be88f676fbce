"""Optimal assignments and their VCG prices, in integers so that all agents get identical results.

One solve per round serves all agents. Shortest paths from the optimal assignment give the value lost when a
row and a column are removed, and all charges and price menus follow from that table. A column can take
several rows, so the work grows with the items and not with their places.
"""

import functools
import operator
from dataclasses import dataclass
from itertools import pairwise

import numpy as np
from numpy.typing import NDArray

type IntegerArray = NDArray[np.int64]

# The limit on the total weight of an assignment. Larger integers are not exact in the solver's float64.
MAX_EXACT_WEIGHT = 1 << 53
# The price given to an item or partner that `environment.forbidden` rules out. It exceeds the token budget of
# even the longest run, so no agent can afford that choice.
_UNAFFORDABLE_PRICE = 1 << 62
# The cost of a move out of an empty column. Adding a path's length to it does not overflow.
_NO_MOVE = 1 << 61
# Up to this many rows, or with fewer than two rows per column, the compiled solver for square matrices is
# faster than a search over the columns.
_FEW_ROWS = 64


@dataclass(frozen=True, slots=True)
class Assignment:
    """An optimal assignment of n rows to m columns.

    Attributes:
        column: (n,) the column of each row, in the lexicographically first optimal assignment, with rows
            and columns in the order of ``precedence``.
        loss: (n, m) the decrease of the optimum when row i and one place of column j are removed. It is
            non-negative if the weights are.
        prices: (m,) prices at which every row likes its own column best.
    """

    column: IntegerArray
    loss: IntegerArray
    prices: IntegerArray


def solve_assignment(
    weights: IntegerArray,
    allowed: NDArray[np.bool_] | None = None,
    places: IntegerArray | None = None,
    start: IntegerArray | None = None,
    precedence: tuple[IntegerArray, IntegerArray] | None = None,
) -> Assignment:
    """Find the assignment of agents (rows) to items or partners (columns) with the largest total weight.

    Args:
        allowed: (n, m) the pairs that may be used, which must contain an assignment; None allows all.
        places: (m,) the number of rows that each column takes, at least 1 and n in all; None means one each.
        start: the ``prices`` of a similar problem. They save time, and do not affect the result.
        precedence: all rows and all columns, in the order that breaks ties; None means ascending.

    Raises:
        ArithmeticError: if the weights are too large, or the solver's answer is not optimal.
    """
    n, m = weights.shape
    high = int(weights.max())
    if (high - int(weights.min())) * (n + 1) >= MAX_EXACT_WEIGHT:
        raise ArithmeticError(f"weights up to {high} in {n} rows; their sums do not fit into 53 bits")
    if allowed is not None:
        # Give forbidden pairs a weight so low that no optimal assignment uses one.
        weights = np.where(allowed, weights, int(weights.min()) - int(np.ptp(weights, axis=1).sum()) - 1)
    places = np.ones(m, np.int64) if places is None else places
    if n <= _FEW_ROWS or n < 2 * m:
        import lap  # imported lazily because voting does not need it

        # The solver treats 1e6 as infinite. Scale the weights down by a power of two, which is exact.
        copies = np.arange(m).repeat(places)
        costs = np.ldexp((high - weights).astype(np.float64), -high.bit_length())
        column = copies[lap.lapjv(costs.take(copies, axis=1))[1]]
    else:
        column = _fill_places(weights, places, (weights if start is None else weights - start).argmax(axis=1))
    # moves[i, b] is how much the total weight falls if row i takes column b instead of its own, and
    # paths[a, b] is the least that it falls if a chain of such moves frees a place in a and fills one in b.
    assigned_weights = weights[np.arange(n), column][:, None]
    moves = assigned_weights - weights
    # Identical columns, such as the dummies of a matching, are one node of the search.
    differs = np.r_[True, (weights[:, 1:] != weights[:, :-1]).any(axis=0)]
    starts, node = np.flatnonzero(differs), np.cumsum(differs) - 1
    paths = np.minimum.reduceat(moves[:, starts][column.argsort()], (places.cumsum() - places)[starts])
    for k in range(len(starts)):
        np.minimum(paths, paths[:, k, None] + paths[k], out=paths)
    paths = paths[node][:, node]
    if (paths.diagonal() < 0).any():
        raise ArithmeticError("the solver's assignment can be improved; expected an optimal one")
    back = paths.T[column]
    # Find ties between optimal assignments. free[i, j] is true if agent i can take item j, and the displaced
    # agents can be reassigned, without lowering the total weight.
    free = moves + back == 0
    if int(free.sum()) > n:
        rows, columns = precedence or (np.arange(n), np.arange(m))
        first = _first_optimal_assignment(columns.argsort()[column[rows]], free[rows][:, columns])
        column = columns[first][rows.argsort()]
    return Assignment(column, assigned_weights + back, (paths.min(axis=1) - paths.min(axis=0)) // 2)


def _fill_places(weights: IntegerArray, places: IntegerArray, column: IntegerArray) -> IntegerArray:
    """Move rows out of overfull columns along shortest paths, until each column has its number of rows.

    ``column`` must be optimal among the assignments with as many rows in each column. Every step keeps it so.
    """
    m = len(places)
    excess, columns = np.bincount(column, minlength=m) - places, np.arange(m)
    cheapest = np.empty((m, m), np.int64)  # the least loss from moving a row from one column to another
    members: dict[int, tuple[IntegerArray, IntegerArray]] = {}
    path = columns.tolist()
    while excess.any():
        for a in path:
            rows = (column == a).nonzero()[0]
            row_weights = weights[rows]
            members[a] = rows, row_weights[:, a, None] - row_weights
            cheapest[a] = members[a][1].min(axis=0, initial=_NO_MOVE)
        distance, predecessor = np.where(excess > 0, 0, _NO_MOVE), np.full(m, -1)
        while True:  # Bellman-Ford
            through = cheapest.T + distance
            best = through.argmin(axis=1)
            reached = through[columns, best]
            if not np.count_nonzero(shorter := reached < distance):
                break
            distance, predecessor = np.minimum(reached, distance), np.where(shorter, best, predecessor)
        path = [int(np.where(excess < 0, distance, _NO_MOVE).argmin())]
        while predecessor[path[-1]] >= 0:
            path.append(int(predecessor[path[-1]]))
        movers = [members[a][0][members[a][1][:, b] == cheapest[a, b]] for b, a in pairwise(path)]
        count = min(excess[path[-1]], -excess[path[0]], *map(len, movers))
        for b, rows in zip(path, movers, strict=False):
            column[rows[:count]] = b
        excess[path[-1]] -= count
        excess[path[0]] += count
    return column


def _first_optimal_assignment(column: IntegerArray, free: NDArray[np.bool_]) -> IntegerArray:
    """Break ties between optimal assignments of agents (rows) to items (columns). Return the
    lexicographically first assignment that uses only the pairs marked in ``free``.

    All such assignments are optimal. Each row in turn takes the lowest column possible without moving earlier
    rows. The displaced rows move along a chain that ends at the vacated column.
    """
    # Represent each set of columns as an integer with one bit per column.
    tied = np.flatnonzero(free.sum(axis=1) > 1).tolist()
    masks = [int.from_bytes(bits.tobytes(), "little") for bits in np.packbits(free[tied], 1, "little")]
    assigned, movable = column.tolist(), (1 << free.shape[1]) - 1
    # For each column, the rows in it that may still move, grouped by the columns that they can take.
    holders: list[dict[int, set[int]]] = [{} for _ in range(free.shape[1])]

    def leave(row: int, options: int) -> None:
        holders[assigned[row]][options].remove(row)
        if not holders[assigned[row]][options]:
            del holders[assigned[row]][options]

    for i, options in zip(tied, masks, strict=True):
        holders[assigned[i]].setdefault(options, set()).add(i)
    for i, options in zip(tied, masks, strict=True):
        leave(i, options)
        chain = _find_chain_to_lowest_column(assigned[i], options, holders, movable)
        for a, b in pairwise(chain):
            mover_options = next(mask for mask in holders[a] if mask >> b & 1)
            leave(mover := next(iter(holders[a][mover_options])), mover_options)
            assigned[mover] = b
            holders[b].setdefault(mover_options, set()).add(mover)
        assigned[i] = chain[0]
        if not holders[assigned[i]]:
            movable &= ~(1 << assigned[i])
    return np.array(assigned, np.int64)


def _find_chain_to_lowest_column(
    vacated: int, options: int, holders: list[dict[int, set[int]]], unseen: int
) -> list[int]:
    """Return the lowest of ``options`` that a row in the column ``vacated`` can take, followed by the columns
    to which one displaced row after another moves. The last one is ``vacated``.

    Only the columns in ``unseen`` are used.
    """
    while lower := options & unseen & ((1 << vacated) - 1):
        unseen ^= lower & -lower
        path = [(lower & -lower).bit_length() - 1]
        while path:
            reachable = functools.reduce(operator.or_, holders[path[-1]], 0)
            if reachable >> vacated & 1:
                return [*path, vacated]
            if reachable := reachable & unseen:
                path.append(reachable.bit_length() - 1)
                unseen ^= 1 << path[-1]
            else:
                path.pop()
    return [vacated]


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
        others: (n, m) the weights contributed by the columns; 0 if columns have no preferences.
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
