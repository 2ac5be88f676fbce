"""Compute a Newton step that keeps prices non-negative, by solving a quadratic program with an active-set
method.

It uses Python floats in a fixed order so that all agents get the same bits. Linear algebra libraries can
differ in the last bit between machines.
"""

import math
from collections.abc import Sequence

# For up to this many iterations, the solver may set several prices to 0 at once, which is usually enough. It
# then switches to handling one price per iteration, which is guaranteed to terminate.
MAX_ACTIVE_SET_GUESSES = 50


def minimise_quadratic_dual(
    hessian: Sequence[Sequence[float]],
    excess: Sequence[float],
    start: Sequence[float],
    signed: Sequence[bool] | None,
) -> tuple[list[float], float]:
    """Return the prices that minimise a quadratic model of the dual function, and the model's decrease.

    The model is -excess . d + d . H d / 2, where d is the price change from ``start``.

    Prices that would become negative are fixed at 0, and released again if that lowers the objective.

    Args:
        hessian: the positive definite matrix H.
        excess, start: vectors of the same length.
        signed: marks the prices of equalities, which may be negative; by default none. All other prices are
            >= 0, also in ``start``.
    """
    n = len(start)
    bound = [True] * n if signed is None else [not s for s in signed]
    free = [not bound[k] or start[k] > 0.0 or excess[k] > 0.0 for k in range(n)]
    for _ in range(MAX_ACTIVE_SET_GUESSES):
        d = _newton_step_on_free_set(hessian, excess, start, free)
        below = [k for k in range(n) if free[k] and bound[k] and start[k] + d[k] < 0.0]
        if below:
            for k in below:
                free[k] = False
            continue
        releasable = [k for k in range(n) if not free[k] and _model_slope(hessian, excess, d, k) < 0.0]
        if not releasable:
            break
        free[releasable[0]] = True
    else:
        d = _minimise_lawson_hanson(hessian, excess, start, bound)
    decrease = math.fsum(
        d[k] * (excess[k] - 0.5 * math.fsum(hessian[k][m] * d[m] for m in range(n))) for k in range(n)
    )
    return [max(0.0, start[k] + d[k]) if bound[k] else start[k] + d[k] for k in range(n)], decrease


def _minimise_lawson_hanson(
    hessian: Sequence[Sequence[float]],
    excess: Sequence[float],
    start: Sequence[float],
    bound: Sequence[bool],
) -> list[float]:
    """Minimise a quadratic approximation of the dual function, and return the price change. Each iteration
    pins one price to 0 or releases one (the active-set method of Lawson and Hanson).

    Every iterate is feasible and lowers the objective, so no active set repeats.
    """
    n = len(start)
    free = [not bound[k] or start[k] > 0.0 for k in range(n)]
    d = [0.0] * n
    for _ in range(3 * n + 3):
        while True:
            target_step = _newton_step_on_free_set(hessian, excess, start, free)
            blocking = [k for k in range(n) if free[k] and bound[k] and start[k] + target_step[k] < 0.0]
            if not blocking:
                d = target_step
                break
            step_length = min((start[k] + d[k]) / (d[k] - target_step[k]) for k in blocking)
            d = [d[k] + step_length * (target_step[k] - d[k]) for k in range(n)]
            for k in blocking:
                # Fix at 0 the price that reached 0 first, and any other price within rounding error of 0.
                if start[k] + d[k] <= 1e-15 * max(1.0, start[k]):
                    d[k], free[k] = -start[k], False
        slopes = {k: _model_slope(hessian, excess, d, k) for k in range(n) if not free[k]}
        steepest = min(slopes, key=lambda k: slopes[k], default=None)
        if steepest is None or slopes[steepest] >= 0.0:
            break
        free[steepest] = True
    return d


def _newton_step_on_free_set(
    hessian: Sequence[Sequence[float]], excess: Sequence[float], start: Sequence[float], free: Sequence[bool]
) -> list[float]:
    """Return the Newton step, assuming that the prices not marked ``free`` end at 0. The prices marked
    ``free`` may take any value.
    """
    n = len(start)
    d = [0.0 if free[k] else -start[k] for k in range(n)]
    inside = [k for k in range(n) if free[k]]
    right = [excess[k] - math.fsum(hessian[k][m] * d[m] for m in range(n)) for k in inside]
    for k, step in zip(
        inside, solve_by_cholesky([[hessian[k][m] for m in inside] for k in inside], right), strict=True
    ):
        d[k] = step
    return d


def _model_slope(
    hessian: Sequence[Sequence[float]], excess: Sequence[float], d: Sequence[float], k: int
) -> float:
    return math.fsum((*(hessian[k][m] * d[m] for m in range(len(d))), -excess[k]))


def solve_by_cholesky(matrix: list[list[float]], right: list[float]) -> list[float]:
    """Solve matrix @ x = right for a symmetric positive definite matrix, by Cholesky factorisation."""
    n = len(right)
    lower = [[0.0] * n for _ in range(n)]
    for i in range(n):
        row = lower[i]
        for j in range(i + 1):
            rest = matrix[i][j] - sum(map(float.__mul__, row[:j], lower[j][:j]))
            row[j] = math.sqrt(max(rest, 1e-300)) if i == j else rest / lower[j][j]
    y: list[float] = []
    for i in range(n):
        y.append((right[i] - sum(map(float.__mul__, lower[i][:i], y))) / lower[i][i])
    x = [0.0] * n
    for i in reversed(range(n)):
        x[i] = (y[i] - sum(lower[k][i] * x[k] for k in range(i + 1, n))) / lower[i][i]
    return x


def solve_by_full_pivoting(matrix: list[list[float]], right: list[float]) -> list[float]:
    """Return a solution of matrix @ x = right, by Gaussian elimination with complete pivoting.

    Dependent equations are ignored, and undetermined unknowns are 0. Both arguments are overwritten.
    """
    n = len(right)
    order, largest = list(range(n)), max((abs(v) for row in matrix for v in row), default=0.0)
    rank = 0
    while rank < n:
        sizes = [max(map(abs, row[rank:])) for row in matrix[rank:]]
        size = max(sizes)
        if size <= 1e-12 * largest:
            break
        i = rank + sizes.index(size)
        j = rank + list(map(abs, matrix[i][rank:])).index(size)
        matrix[rank], matrix[i] = matrix[i], matrix[rank]
        right[rank], right[i] = right[i], right[rank]
        order[rank], order[j] = order[j], order[rank]
        for row in matrix:
            row[rank], row[j] = row[j], row[rank]
        pivot = matrix[rank]
        for k in range(rank + 1, n):
            if matrix[k][rank] != 0.0:
                factor = matrix[k][rank] / pivot[rank]
                tail = zip(matrix[k][rank:], pivot[rank:], strict=True)
                matrix[k][rank:] = [a - factor * b for a, b in tail]
                right[k] -= factor * right[rank]
        rank += 1
    x = [0.0] * n
    for k in reversed(range(rank)):
        known = math.fsum(matrix[k][j] * x[order[j]] for j in range(k + 1, rank))
        x[order[k]] = (right[k] - known) / matrix[k][k]
    return x
