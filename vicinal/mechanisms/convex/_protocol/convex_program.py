"""An agent's convex program in matrix form, and its scaling."""

import math
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

Array = NDArray[Any]


def largest_entry(*values: Array | float) -> float:
    """Return the largest entry of all arguments, or 0 if no entry is positive."""
    largest: Any = 0.0
    for value in values:
        largest = np.maximum.reduce(value, None, initial=largest)
    return float(largest)


def broadcast_to_vector(value: ArrayLike, length: int) -> Array:
    """Return a number or a list as a vector of this length."""
    return np.full(length, value, dtype=np.float64)


def locate_nonzeros(matrix: Array) -> tuple[Array, Array]:
    """Return the rows and columns of a matrix's nonzero entries, several times as fast as ``np.nonzero``."""
    return np.divmod(np.flatnonzero(matrix != 0), max(matrix.shape[1], 1))


@dataclass(frozen=True)
class ConvexProgram:
    """One agent's convex program in matrix form, over its vector of decision variables z.

    It minimises z'Pz/2 + q.z + r subject to A z = b and G z <= h. The resource use per period is U z + u.

    The last rows of h - G z lie in ``cones`` instead: ("second-order", size) or ("exponential", 3).
    """

    P: Array
    q: Array
    r: float
    A: Array
    b: Array
    G: Array
    h: Array
    U: Array
    u: Array
    cones: tuple[tuple[str, int], ...] = ()

    def cost(self, z: Array) -> float:
        """Return the cost of the schedule z."""
        return float(z @ self.P @ z / 2 + self.q @ z + self.r)

    def use(self, z: Array) -> Array:
        """Return the agent's resource use in each period under the schedule z."""
        return np.asarray(self.U @ z + self.u)

    def scale_cost(self, factor: float) -> ConvexProgram:
        """Return the program with its cost multiplied by ``factor``."""
        return replace(self, P=factor * self.P, q=factor * self.q, r=factor * self.r)

    @property
    def linear_row_count(self) -> int:
        """The number of linear inequality constraints. The remaining rows of ``G`` belong to cone
        constraints.
        """
        return len(self.h) - sum(size for _, size in self.cones)

    @property
    def use_scale(self) -> float:
        """The order of magnitude of the agent's resource use. It is meaningful only after ``normalise``."""
        return largest_entry(np.abs(self.U).sum(1) + np.abs(self.u))

    @property
    def cost_scale(self) -> float:
        """The order of magnitude of the agent's cost. It is meaningful only after ``normalise``."""
        return float(np.abs(self.q).sum() + np.abs(self.P).sum())

    @property
    def smallest_right_side(self) -> float:
        """The smallest nonzero right-hand side of the normalised constraints, in units of resource use."""
        constants = np.abs(np.concatenate([self.b, self.h]))
        return self.use_scale * float(constants[constants > 0].min(initial=1.0))

    def normalise(self, cap: Array | float = np.inf) -> tuple[ConvexProgram, Array]:
        """Rescale the constraints and variables to order 1. Return the new program and each variable's unit.

        The units are a least-squares fit to the logarithms of the constraints, and are at most ``cap``.
        """
        sizes = np.array([1] * (len(self.b) + self.linear_row_count) + [size for _, size in self.cones], int)
        entries = np.empty((sizes.sum(), len(self.q) + 1))
        np.concatenate([self.A, self.G], out=entries[:, :-1])
        entries[:, -1] = np.concatenate([self.b, self.h])
        if self.cones:  # all constraint rows of one cone must be scaled by the same factor
            entries = np.maximum.reduceat(np.abs(entries), sizes.cumsum() - sizes)
        d, row = _fit_units(entries, cap)
        row = np.repeat(np.where(row > 0, row, 1.0), sizes)
        equal = row[: len(self.b)]
        below = row[len(self.b) :]
        scaled = replace(
            self,
            P=self.P * d * d[:, None],
            q=self.q * d,
            U=self.U * d,
            A=self.A * d / equal[:, None],
            b=self.b / equal,
            G=self.G * d / below[:, None],
            h=self.h / below,
        )
        return scaled, d


def _fit_units(constraints: Array, cap: Array | float) -> tuple[Array, Array]:
    """Return the unit of each variable, and each constraint's largest term in these units. The last column of
    the ``constraints`` has their constants.
    """
    n = constraints.shape[1] - 1
    rows, columns = locate_nonzeros(constraints)
    entries = np.abs(constraints[rows, columns])
    unit, is_fitted = np.ones(n + 1), np.ones(len(entries), bool)
    # Fit the scale factors twice. The second fit ignores any coefficient that is tiny compared with the
    # others in the same constraint.
    for is_first in (True, False):
        fitted = rows[is_fitted], columns[is_fitted]
        if is_first or not is_fitted.all():
            mean, normal = _build_normal_matrix(*fitted, constraints.shape)
        logs = np.zeros(constraints.shape)
        logs[fitted] = np.log((entries * unit[columns])[is_fitted])
        change = np.linalg.solve(normal[:n, :n], (mean.T @ logs.sum(1) - logs.sum(0))[:n])
        changed_unit = unit[:n] * np.exp(change)
        unit[:n] = np.minimum(changed_unit, cap)
        terms, largest = entries * unit[columns], np.zeros(len(constraints))
        np.maximum.at(largest, rows, terms)
        is_fitted = terms > 1e-4 * largest[rows]
    return unit[:n], largest


def _build_normal_matrix(rows: Array, columns: Array, shape: tuple[int, ...]) -> tuple[Array, Array]:
    """Return the weights that average each row over these entries, and the normal matrix of their fit."""
    pattern, mean = np.zeros(shape), np.zeros(shape)
    pattern[rows, columns] = 1.0
    mean[rows, columns] = 1 / np.bincount(rows)[rows]
    return mean, np.diag(np.bincount(columns, minlength=shape[1]) + 1e-10) - pattern.T @ mean


def measure_violation(program: ConvexProgram, z: Array) -> float:
    """Return the largest violation of a normalised program's constraints."""
    slack, start = program.h - program.G @ z, program.linear_row_count
    worst = largest_entry(np.abs(program.A @ z - program.b), -slack[:start])
    for kind, size in program.cones:
        point, start = slack[start : start + size], start + size
        if kind == "second-order":
            worst = max(worst, float(np.linalg.norm(point[1:]) - point[0]))
        # The exponential cone requires y exp(x / y) <= w. The violation is the decrease of x or the increase
        # of w that would satisfy it, whichever is smaller.
        else:
            x = point[0]
            y = max(point[1], 1e-100)
            w = max(point[2], 1e-100)
            missing = min(x - y * math.log(w / y), y * math.exp(min(x / y, 300.0)) - w)
            worst = max(worst, largest_entry(-point[1:], missing))
    return worst
