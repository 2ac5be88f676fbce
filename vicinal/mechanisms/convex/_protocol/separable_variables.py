"""The interior-point variables of a *separable* program, such as a vehicle's.

Each variable has its own cost, bounds and period, and a single equation links them. The Newton system is
then a diagonal matrix with one more row and column. It is solved in linear time, without a factorisation.
"""

from dataclasses import replace
from typing import Any

import numpy as np

from vicinal.mechanisms.convex._protocol.convex_program import Array, ConvexProgram, locate_nonzeros
from vicinal.mechanisms.convex._protocol.interior_variables import RIDGE, PrivateVariables

# With fewer variables, dense matrices are as fast.
_MIN_VARIABLES = 40


def is_long_and_separable(program: ConvexProgram) -> bool:
    """Return whether ``SeparableVariables`` can solve this program, and would save time."""
    if len(program.q) < _MIN_VARIABLES or len(program.b) != 1 or not program.A.any():
        return False
    periods, variables = locate_nonzeros(program.U)
    bounds, _ = locate_nonzeros(program.G)
    is_diagonal = np.array_equal(*locate_nonzeros(program.P))
    return is_diagonal and all(np.bincount(x).max(initial=0) <= 1 for x in (periods, variables, bounds))


class _SingleEntryRows:
    """A matrix with at most one entry in each row. SciPy's sparse arrays would slow an agent's start."""

    __array_ufunc__ = None  # so that NumPy leaves ``vector @ matrix`` to this class

    def __init__(self, matrix: Array) -> None:
        self._width = matrix.shape[1]
        rows, columns = locate_nonzeros(matrix)
        self.columns = np.zeros(len(matrix), np.intp)
        self.columns[rows] = columns
        self.entries = matrix[np.arange(len(matrix)), self.columns]

    def __matmul__(self, right: Array) -> Array:
        return np.asarray((self.entries * right[self.columns].T).T)

    def __rmatmul__(self, left: Array) -> Array:
        return np.bincount(self.columns, self.entries * left, self._width)


class SeparableVariables(PrivateVariables):
    """The variables of a program that ``is_long_and_separable``."""

    def _prepare_system(self) -> None:
        program = self.program
        self._equation = program.A[0]
        use = _SingleEntryRows(program.U)
        self._use_variables = use.columns[self.active]
        self._use_factors = use.entries[self.active]
        matrices: dict[str, Any] = {"P": _SingleEntryRows(program.P), "G": _SingleEntryRows(program.G)}
        matrices["U"] = use
        self.program = replace(program, **matrices)

    def _update_system(self, diagonal: Array) -> None:
        # How far each variable gives way to a price, and how far to the equation's multiplier.
        self._compliance = 1 / diagonal[:-1]
        self._coupling = self._compliance * self._equation
        shares = self._coupling * self._equation
        self._total = shares.sum() + RIDGE
        # Near the optimum, one share may be nearly all of the total. Subtracting it would leave only
        # rounding, so that variable is the pivot, and the other shares are summed without it.
        self._pivot = pivot = shares.argmax()
        self._other_shares = self._total - shares
        shares[pivot] = RIDGE
        self._other_shares[pivot] = shares.sum()

    def solve(self, right: Array) -> Array:
        """Solve the Newton system for a vector, or for each column of a matrix."""
        dual, equal = right[:-1], right[-1]
        # Start from the multiplier that satisfies the pivot's row, and solve for the remainder.
        start = dual[self._pivot] / self._equation[self._pivot]
        remainder = dual - np.multiply.outer(self._equation, start)
        remainder[self._pivot] = 0.0
        change = (self._coupling @ remainder - equal - RIDGE * start) / self._total
        solution = np.empty(right.shape)
        solution[:-1] = (self._compliance * (remainder - np.multiply.outer(self._equation, change)).T).T
        solution[-1] = start + change
        return solution

    def predict(self) -> tuple[Array, Array]:
        """Return Newton's step at the present prices, and twice the slopes of the demand curve."""
        variables, factors = self._use_variables, self._use_factors
        coupling = factors * self._coupling[variables]
        slopes = np.multiply.outer(coupling, -2 / self._total * coupling)
        own_slopes = self._compliance * self._other_shares / self._total
        np.fill_diagonal(slopes, 2 * factors**2 * own_slopes[variables])
        return self.solve(self.right_side(-self.s * self.m, residuals=True)), slopes

    def respond(self, price_change: Array) -> Array:
        """Return how Newton's step changes if the agent's price in each period changes."""
        return self.solve(np.append(-price_change @ self.program.U, 0.0))
