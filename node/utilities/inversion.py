"""Compute numerically which allocation an agent demands at a given price.

The demand x solves grad v(x) - ridge x = price. The utility v is strictly concave with known curvature
bounds, and ``ridge`` weights a quadratic penalty on x.

    x = argmax v(x) - price.x - sum_k ridge_k x_k^2 / 2

The solution satisfies |grad v(x) - ridge x - price| <= 1e-12 (1 + |price|). If double precision cannot
achieve that, the best x is returned provided that rounding explains its residual; otherwise ``NotInverted``
is raised. The solvers keep no state, so a replay gives the same bits.
"""

import math
from collections.abc import Callable
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities.errors import NotInverted

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Matrix, Vector

    Gradient = Callable[[Vector], Vector]
    Hessian = Callable[[Vector], Matrix]

TOLERANCE = 1e-12
EPS = float(np.finfo(np.float64).eps)
# The rounding error to tolerate in a utility's gradient, relative to the gradient's largest term. Computing
# the gradient and the solver's residual takes a few floating-point operations. Each can add an error of half
# a unit in the last place.
RELATIVE_ROUNDING_ERROR = 16 * EPS
# The maximum number of solver iterations. The solver bisects in at least one of every three iterations. It
# needs at most 60 bisections if the upper curvature bound is 10^6 times the lower one.
MAX_ITERATIONS = 200
# The finite-difference step at an allocation x, relative to max(1, |x|). It is the square root of the machine
# epsilon, which balances rounding and truncation errors. With it, the solver succeeded on all 3,600 random
# cases with condition numbers below 10^6. With a step 16 times as long, it failed on four.
FINITE_DIFFERENCE_STEP = 2.0**-26


def demand_tolerance(price: Vector) -> Vector:
    """Return the tolerance for computing demand at this price: the allowed error in each good's first-order
    condition.
    """
    return TOLERANCE * (1.0 + np.abs(price))


@np.errstate(over="ignore", invalid="ignore")
def solve_separable_demand(
    gradient: Gradient,
    price: Vector,
    ridge: Vector,
    curvature: tuple[Vector, Vector],
    start: Vector,
    accuracy: Vector,
    noise: float = 0.0,
) -> Vector:
    """Compute an agent's demand at this price, for a utility that is a sum over single goods.

    This solves gradient_k(x_k) - ridge_k x_k = price_k for all goods k at once.

    This is a bracketed secant method. If r is the initial residual, the root lies between x + r/(highest +
    ridge) and x + r/(lowest + ridge). Bisection replaces a step that leaves the bracket, and every third step
    unless the residual has halved. Goods that have converged are left unchanged.

    Args:
        gradient: a function of x, shape (K,), whose component k depends only on x_k.
        price, ridge: shape (K,), with ridge >= 0.
        curvature: positive bounds (lowest, highest) on the gradient's negative slope, shape (K,).
        start: the initial guess, shape (K,).
        accuracy: the residual at which to stop, shape (K,). With 0 the solver goes as far as it can.
        noise: the residual allowed for the gradient's inaccuracy, in addition to rounding.

    Raises:
        NotInverted: if the final residual exceeds both ``accuracy`` and rounding plus ``noise``.
    """
    low, high = curvature[0] + ridge, curvature[1] + ridge
    x = start
    g = gradient(x)
    r = g - ridge * x - price
    visited = [(x, g, r)]
    # The lower curvature bound limits how far the solution can be from the starting point. Search slightly
    # beyond that distance, to allow for rounding.
    far = x + r / low * (1.0 + FINITE_DIFFERENCE_STEP)
    below, above = np.minimum(x, far), np.maximum(x, far)
    slope, earlier = np.sqrt(low * high), r
    for step in range(1, MAX_ITERATIONS + 1):
        done = np.abs(r) <= accuracy
        if done.all():
            return x
        new = x + r / slope
        moves = (below < new) & (new < above)
        if step % 3 == 0:
            moves &= np.abs(r) <= 0.5 * np.abs(earlier)
            earlier = r
        if not moves.all():
            new = np.where(moves, new, below + 0.5 * (above - below))
            moves = (below < new) & (new < above)
        if done.any() or not moves.all():
            moves &= ~done
            if not moves.any():
                break  # for every unsolved good, the bracket around the root has shrunk to adjacent floats
            new = np.where(moves, new, x)
        g = gradient(new)
        r_new = g - ridge * new - price
        secant = (r - r_new) / np.where(moves, new - x, 1.0)
        slope = np.where(moves, np.minimum(np.maximum(secant, low), high), slope)
        x, r = new, r_new
        visited.append((x, g, r))
        below, above = np.where(r > 0, x, below), np.where(r < 0, x, above)
    # The solver did not reach its tolerance. For each good, take the best quantity tried, and accept it if
    # its residual is small enough to be a rounding error.
    points, gradients, residuals = (np.array(rows) for rows in zip(*visited, strict=True))
    chosen = np.argmin(np.abs(residuals), axis=0), np.arange(price.size)
    x, g = points[chosen], gradients[chosen]
    rounding = (
        RELATIVE_ROUNDING_ERROR * np.abs(g)
        + RELATIVE_ROUNDING_ERROR * np.abs(price)
        + RELATIVE_ROUNDING_ERROR * high * np.abs(x)
    )
    return _require_small_residual(
        price, x, np.abs(residuals[chosen]), np.maximum(accuracy, rounding + noise)
    )


def _require_small_residual(price: Vector, x: Vector, residual: Vector, allowed: Vector) -> Vector:
    """Return the solution x if its residual is finite and at most ``allowed``, and raise an error otherwise.

    Raises:
        NotInverted: otherwise.
    """
    if not ((residual <= allowed) & np.isfinite(residual)).all():
        raise NotInverted(price, x, residual, allowed)
    return x


@np.errstate(over="ignore", invalid="ignore")
def solve_coupled_demand(
    gradient: Gradient,
    price: Vector,
    ridge: Vector,
    curvature: tuple[float, float],
    start: Vector,
    accuracy: Vector,
    noise: float = 0.0,
    hessian: Hessian | None = None,
) -> Vector:
    """Compute an agent's demand at this price, for a utility in which the goods are interdependent.

    This solves gradient(x) - ridge x = price.

    This is a damped Newton method on the concave objective F(x) = v(x) - price.x - ridge.x^2/2. Armijo's
    condition is tested with slopes only, because differences of values drown in rounding near the solution.
    Let s(t) be the slope of F at the fraction t of the Newton step d, and let F have curvatures in [low,
    high]. Up to its maximum along d, F gains at least s(0)^2 / (2 high |d|^2). Beyond it, F loses at most
    s(t)^2 / (2 low |d|^2). So s(t) >= -1/2 sqrt(low/high) s(0) keeps three quarters of the gain. Otherwise t
    is reduced to the root of the line through s(0) and s(t).

    The arguments not listed here are as for ``solve_separable_demand``.

    Args:
        hessian: returns Hess v(x), shape (K, K). Finite differences replace it if it is None or a step fails
            to halve the residual. It affects only the speed, not the accuracy.
        curvature: positive bounds on the eigenvalues of -Hess v.

    Raises:
        NotInverted: if the required accuracy is not reached.
    """
    lowest, highest = curvature
    low, high = lowest + float(ridge.min()), highest + float(ridge.max())
    overshoot = -0.5 * math.sqrt(low / high)

    def residual(x: Vector) -> tuple[Vector, Vector]:
        g = gradient(x)
        r = g - ridge * x - price
        size = np.abs(x)
        rounding = (
            RELATIVE_ROUNDING_ERROR * np.abs(g)
            + RELATIVE_ROUNDING_ERROR * np.abs(price)
            + RELATIVE_ROUNDING_ERROR * ridge * size
        )
        return r, rounding + RELATIVE_ROUNDING_ERROR * highest * size.sum() + noise

    x = start
    r, allowed = residual(x)
    best = x
    best_residual = np.abs(r)
    best_allowed = allowed
    without_progress = 0
    for _ in range(MAX_ITERATIONS):
        if (np.abs(r) <= accuracy).all():
            return x
        h = (
            hessian(x)
            if hessian is not None
            else finite_difference_hessian(gradient, x, r + ridge * x + price)
        )
        if not np.isfinite(h).all():
            break  # overflow: the solution is not representable
        d = np.linalg.solve(clip_eigenvalues(-h, lowest, highest) + np.diag(ridge), r)
        slope, t = float(r @ d), 1.0
        for _ in range(MAX_ITERATIONS):
            new = x + t * d
            r_new, allowed = residual(new)
            reached = float(r_new @ d)
            if not reached < overshoot * slope:
                break
            t *= slope / (slope - reached)
        if hessian is not None and np.abs(r_new).max() > 0.5 * np.abs(r).max():
            hessian = None  # the given Hessian may be wrong, so switch to finite differences
        x, r = new, r_new
        if np.abs(r).max() < best_residual.max():
            best = x
            best_residual = np.abs(r)
            best_allowed = allowed
            without_progress = 0
        else:
            without_progress += 1
        # Stop after three steps without improvement, but only if the residual is already as small as rounding
        # errors. Far from the solution, even a good step may increase the largest residual.
        if without_progress >= 3 and (best_residual <= np.maximum(accuracy, best_allowed)).all():
            break
    return _require_small_residual(price, best, best_residual, np.maximum(accuracy, best_allowed))


def finite_difference_hessian(
    gradient: Gradient, x: Vector, g: Vector, step: float = FINITE_DIFFERENCE_STEP
) -> Matrix:
    """Estimate the utility's Hessian at x from forward differences of the gradient. The result is symmetric,
    with one row and one column per good.

    Args:
        g: the gradient at x.
        step: relative to max(1, |x_k|).
    """
    h = np.empty((x.size, x.size))
    for k in range(x.size):
        ahead = x.copy()
        ahead[k] += step * max(1.0, abs(x[k]))
        h[k] = (gradient(ahead) - g) / (ahead[k] - x[k])
    return 0.5 * (h + h.T)


def clip_eigenvalues(a: Matrix, lowest: float, highest: float) -> Matrix:
    """Return the symmetric matrix ``a`` with its eigenvalues clipped to [lowest, highest]."""
    values, vectors = np.linalg.eigh(a)
    return np.asarray((vectors * np.clip(values, lowest, highest)) @ vectors.T)
