"""Solve normalised convex programs with the Clarabel solver. A result does not depend on which programs
were solved before.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import clarabel
import numpy as np
from scipy import sparse

from vicinal.mechanisms.convex._protocol.convex_program import (
    Array,
    ConvexProgram,
    largest_entry,
    locate_nonzeros,
)

_TOLERANCE = 1e-11
# The least duality gap that a float64 can show in a cost of the order 1: about five of its steps.
_FINEST_GAP = 1e-15


class ClarabelResult(NamedTuple):
    """The result of one solver call: the last iterate, the solver's status, and each row's multiplier."""

    z: Array
    status: str
    multipliers: Array

    @property
    def solved(self) -> bool:
        """Whether the solver reports ``z`` as optimal, possibly with reduced accuracy."""
        return self.status in ("Solved", "AlmostSolved")


def list_cones(program: ConvexProgram) -> list[Any]:
    """Return Clarabel's cone objects for the program's equality, inequality and cone constraints."""
    cones = [clarabel.ZeroConeT(len(program.b)), clarabel.NonnegativeConeT(program.linear_row_count)]
    return cones + [
        clarabel.SecondOrderConeT(size) if kind == "second-order" else clarabel.ExponentialConeT()
        for kind, size in program.cones
    ]


def prepare_conic_solver(
    square: Any, rows: Any, right: Array, cones: list[Any], *, finest: bool = False
) -> Callable[[Array], ClarabelResult]:
    """Set up Clarabel, and return a function that solves the conic program for a given linear cost vector.
    ``square`` is the upper triangle of the quadratic cost matrix.

    With ``finest``, the solver goes on until only rounding is left of its duality gap. If it stalls before
    that, its answer counts as solved only if it meets the usual tolerance.
    """
    if not square.shape[0]:
        return lambda linear: ClarabelResult(linear, "Solved", np.zeros(len(right)))
    square, rows = _compress_columns(square), _compress_columns(rows)

    def set_up(linear: Array) -> Any:
        settings = clarabel.DefaultSettings()
        settings.verbose = settings.presolve_enable = False
        settings.tol_gap_abs = settings.tol_gap_rel = settings.tol_feas = _TOLERANCE
        if finest:
            settings.tol_gap_abs = settings.tol_gap_rel = _FINEST_GAP
            settings.reduced_tol_gap_abs = settings.reduced_tol_gap_rel = _TOLERANCE
            settings.reduced_tol_feas = _TOLERANCE
        settings.direct_solve_method = "qdldl"  # this method is single-threaded, so results are reproducible
        return clarabel.DefaultSolver(square, linear, rows, right, cones, settings)

    reusable = set_up(np.zeros(square.shape[0]))

    def solve(linear: Array) -> ClarabelResult:
        reusable.update(q=linear)
        result = _read_solution(reusable.solve())
        if result.solved:
            return result
        # A solver is scaled for the costs that it was set up with, and can take a large later one for
        # unbounded.
        return _read_solution(set_up(linear).solve())

    return solve


def _compress_columns(matrix: Any) -> Any:
    """Return a dense or sparse matrix in Clarabel's format. For a small program, SciPy's own conversion of a
    dense one takes longer than the solve.
    """
    if sparse.issparse(matrix):
        return sparse.csc_matrix(matrix)
    columns, rows = locate_nonzeros(matrix.T)
    starts = columns.searchsorted(np.arange(matrix.shape[1] + 1))
    return sparse.csc_array((matrix[rows, columns], rows, starts), matrix.shape)


def _read_solution(solution: Any) -> ClarabelResult:
    return ClarabelResult(np.array(solution.x), str(solution.status), np.array(solution.z))


def prepare_quadratic_solver(
    program: ConvexProgram, square: Array, *, finest: bool = False
) -> Callable[[Array], ClarabelResult]:
    """Return a solver for quadratic objectives under the program's constraints.

    The solver takes a linear cost vector q, and finds the z that minimises z' square z / 2 + q.z.
    """
    rows, right = np.vstack([program.A, program.G]), np.concatenate([program.b, program.h])
    return prepare_conic_solver(np.triu(square), rows, right, list_cones(program), finest=finest)


def solve_best_response(program: ConvexProgram, price: Array) -> ClarabelResult:
    """Return the schedule that minimises the agent's own cost plus its payment for resources at ``price``,
    with its multipliers in money.
    """
    linear = program.q + price @ program.U
    money = largest_entry(np.abs(linear), np.abs(program.P)) or 1.0
    best = prepare_quadratic_solver(program, program.P / money)(linear / money)
    return best._replace(multipliers=money * best.multipliers)
