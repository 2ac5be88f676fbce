"""Assignments, and what anybody's place in them costs the others: integers, so all replicas have the same
bits.

One solve a round is enough for all agents. From an optimal assignment, shortest paths along which others
would move say what is lost when a row and a column go; all charges and all menus follow from that table.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

Integers = NDArray[np.int64]

# Solvers count in doubles: sums of as many weights as there are rows must be exact in them.
EXACT = 1 << 53


@dataclass(frozen=True, slots=True)
class Assignment:
    """An optimal assignment of a square matrix of weights.

    Attributes:
        column: (n,) of each row; of all optimal assignments the one that comes first in the dictionary.
        loss: (n, n) by how much the optimum shrinks without row i and column j; 0 or more for weights that
            are.
    """

    column: Integers
    loss: Integers


def assign(weights: Integers) -> Assignment:
    """The largest sum with one entry in every row and column.

    Raises:
        ArithmeticError: if the solver's answer is none.
    """
    import lap  # late: who only votes does without

    n = len(weights)
    high = int(weights.max())
    if (high - int(weights.min())) * (n + 1) >= EXACT:
        raise ArithmeticError(f"weights up to {high} in {n} rows; their sums do not fit into 53 bits")
    # The solver takes a million for infinite. A power of two changes no bit of a weight but its place.
    _, found, _ = lap.lapjv(np.ldexp((high - weights).astype(np.float64), -high.bit_length()))
    column = np.asarray(found, np.int64)
    row = np.empty(n, np.int64)
    row[column] = np.arange(n)
    # From column a to column b: what is lost when the owner of a takes b.
    owned = weights[row]
    moves = owned[np.arange(n), np.arange(n)][:, None] - owned
    paths = moves.copy()
    for k in range(n):
        np.minimum(paths, paths[:, k, None] + paths[k], out=paths)
    if (paths.diagonal() < 0).any():
        raise ArithmeticError("the solver's assignment can be improved; expected an optimal one")
    loss = weights[np.arange(n), column][:, None] + paths[:, column].T
    # Row i may have column j in some optimum if moving there, and everybody else on, costs nothing.
    free = moves[column] + paths[:, column].T == 0
    if int(free.sum()) > n:
        column = _first(column, free)
    return Assignment(column, loss)


def _first(column: Integers, free: NDArray[np.bool_]) -> Integers:
    """The first assignment in the dictionary among those that use only ``free`` places, all of them optimal.

    Row after row takes the lowest column that it can have while rows above keep theirs: whoever has it moves
    on, along a shortest chain that ends at the column left behind.
    """
    column, n = column.copy(), len(column)
    row = np.empty(n, np.int64)
    row[column] = np.arange(n)
    for i in range(n):
        for j in np.flatnonzero(free[i, : column[i]]):
            chain = _chain(i, int(j), column, row, free)
            if chain is not None:
                for mover, place in chain:
                    column[mover], row[place] = place, mover
                break
    return column


def _chain(
    i: int, j: int, column: Integers, row: Integers, free: NDArray[np.bool_]
) -> list[tuple[int, int]] | None:
    """(row, its new column) of all that move when row i takes column j; None if a row above i would have
    to."""
    left, start = int(column[i]), int(row[j])
    if start < i:
        return None
    came, frontier = {start: (i, j)}, [start]
    while frontier:
        later: list[int] = []
        for k in frontier:
            if free[k, left]:
                chain, mover = [(k, left)], k
                while mover != i:
                    mover, place = came[mover]
                    chain.append((mover, place))
                return chain
            for other in np.flatnonzero(free[k]).tolist():
                owner = int(row[other])
                if owner > i and owner not in came:
                    came[owner] = (k, other)
                    later.append(owner)
        frontier = later
    return None


def row_menus(loss: Integers, others: Integers) -> Integers:
    """(n, n): what row i pays for column j if its own wishes were not counted.

    Args:
        loss: of the optimum with its wishes.
        others: (n, n) the part of the weights that is not its own: 0 where columns have no wishes.
    """
    without = others - loss
    menus: Integers = without.max(axis=1, keepdims=True) - without
    return menus


def column_menus(loss: Integers, others: Integers) -> Integers:
    """The same for columns: (n, n), what column j pays for row i at [i, j]."""
    without = others - loss
    menus: Integers = without.max(axis=0) - without
    return menus
