"""Conformance checks for custom utility functions."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, cast

import numpy as np

from vicinal.mechanisms.testing.instance import are_bit_identical
from vicinal.mechanisms.testing.report import Finding, Report, WorstCase
from vicinal.node.utilities import UtilityError
from vicinal.node.utilities.custom import Custom

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility
    from vicinal.node.utilities.custom import UserUtility

# The tolerance for checking that a utility's gradient integrates to its value. It exceeds the errors of
# integration (1e-12 per interval) and evaluation (1e-16), so that utilities with a discontinuous third
# derivative also pass.
_INTEGRAL_TOLERANCE = 1e-8
# The relative accuracy to which a utility's ``demand`` must solve its first-order condition.
_DEMAND_TOLERANCE = 1e-12
# The tolerance for finite-difference curvatures, relative to the highest declared curvature.
_CURVATURE_TOLERANCE = 1e-7


@dataclass(frozen=True)
class UtilityTestRegion:
    """The region of allocations in which a utility is tested.

    Attributes:
        utility: the utility under test.
        around: the centre of the region, shape (K,).
        size: the scale of the region. Points lie up to about three times this far from the centre.
        seed: the random seed.
    """

    utility: Utility
    around: Vector
    size: float
    seed: int

    def sample_points(self, count: int, salt: int) -> Vector:
        """Sample allocations from the region, shape (count, K)."""
        rng = np.random.default_rng([self.seed, 7, salt])
        reach = self.size * 10 ** rng.uniform(-2, 0.5, (count, 1))
        return self.around + reach * rng.uniform(-1, 1, (count, self.utility.goods))

    def sample_pairs(self, count: int, salt: int) -> list[tuple[Vector, Vector]]:
        """Sample pairs of allocations at various distances, some of which differ in only one good."""
        rng = np.random.default_rng([self.seed, 8, salt])
        result = []
        for k, x in enumerate(self.sample_points(count, salt)):
            step = rng.normal(size=x.shape) * self.size * 10 ** rng.uniform(-3, 0)
            if k % 2 and x.size > 1:
                good = k if x.size % 2 else k // 2  # odd k alone would miss half of an even number
                step *= np.eye(x.size)[good % x.size]
            result.append((x, x + step))
        return result


def check_utility_well_formed(domain: UtilityTestRegion) -> Finding:
    """Check the types and shapes of a utility's attributes, values and gradients.

    K must be at least 1. ``curvature`` must be two positive arrays of shape (K,), the lower bound first.
    """
    worst, u = WorstCase(), domain.utility
    if not (isinstance(u.goods, int) and u.goods >= 1):
        worst.count(f"goods is {u.goods!r}, expected an int of at least 1")
        return worst.finding("well formed", 0)
    if not isinstance(u.separable, bool):
        worst.count(f"separable is {u.separable!r}, expected a bool")
    low, high = u.curvature
    for name, bound in (("lowest", low), ("highest", high)):
        if not _is_vector(bound, u.goods) or not (bound > 0).all():
            worst.count(f"the {name} curvature is {bound!r}, expected {u.goods} positive numbers")
    if not worst.number and not (low <= high).all():
        worst.count(f"the lowest curvature {low} is above the highest {high}")
    for x in domain.sample_points(5, 0):
        if not isinstance(u.value(x), float) or not np.isfinite(u.value(x)):
            worst.count(f"value is {u.value(x)!r} at {x}, expected a finite float")
        if not _is_vector(u.gradient(x), u.goods):
            worst.count(f"gradient is {u.gradient(x)!r}, expected {u.goods} finite numbers")
    return worst.finding("well formed", 0)


def _is_vector(value: object, goods: int) -> bool:
    return (
        isinstance(value, np.ndarray)
        and value.dtype == np.float64
        and value.shape == (goods,)
        and bool(np.isfinite(value).all())
    )


def check_utility_deterministic(domain: UtilityTestRegion) -> Finding:
    """Check that repeated calls give identical results and do not modify their arguments."""
    worst = WorstCase()
    u = domain.utility
    points = domain.sample_points(6, 1)

    def evaluate_methods(x: Vector) -> Vector:
        try:
            demand = u.demand(x)
        except UtilityError:  # ignored here, because the separate check of ``demand`` reports it
            demand = x
        return np.concatenate([[u.value(x)], u.gradient(x), demand])

    first = [evaluate_methods(x.copy()) for x in points]
    for x, before in zip(points, first, strict=True):
        argument = x.copy()
        if not are_bit_identical(before, evaluate_methods(argument)):
            worst.count(f"a second call at {x} gives different results")
        if not are_bit_identical(argument, x):
            worst.count(f"the argument {x} was changed to {argument}")
    return worst.finding("deterministic", 0)


def check_gradient_matches_value(domain: UtilityTestRegion) -> Finding:
    """Check that ``gradient`` is the derivative of ``value``, by integrating it along line segments."""
    worst, u = WorstCase(), domain.utility
    for x, y in domain.sample_pairs(20, 2):
        step = y - x

        def slope(t: float, x: Vector = x, step: Vector = step) -> float:
            return float(u.gradient(x + t * step) @ step)

        integral, size = _integrate_adaptively(slope)
        rise = u.value(y) - u.value(x)
        worst.see(
            abs(integral - rise) / max(1.0, abs(u.value(x)), abs(u.value(y)), size),
            f"from {x} to {y} the value rises by {rise:.6g}, and the gradient integrates to {integral:.6g}",
        )
    return worst.finding("gradient", _INTEGRAL_TOLERANCE)


def _integrate_adaptively(function: Callable[[float], float]) -> tuple[float, float]:
    """Integrate a function and its absolute value over [0, 1] by adaptive Gauss-Legendre quadrature."""
    nodes, weights = np.polynomial.legendre.leggauss(12)

    def integrate_interval(a: float, b: float) -> tuple[float, float]:
        values = np.array([function(a + (b - a) * (node + 1) / 2) for node in nodes])
        return (b - a) / 2 * float(weights @ values), (b - a) / 2 * float(weights @ np.abs(values))

    total = 0.0
    size = 0.0
    open_ = [(0.0, 1.0, *integrate_interval(0.0, 1.0))]
    while open_:
        a, b, whole, magnitude = open_.pop()
        middle = 0.5 * (a + b)
        left, right = integrate_interval(a, middle), integrate_interval(middle, b)
        if abs(left[0] + right[0] - whole) <= 1e-12 * (1.0 + magnitude) or b - a < 2.0**-14:
            total = total + left[0] + right[0]
            size = size + left[1] + right[1]
        else:
            open_ += [(a, middle, *left), (middle, b, *right)]
    return total, size


def check_curvature_bounds(domain: UtilityTestRegion) -> Finding:
    """Check by finite differences that the utility's curvature is within its declared bounds. A separable
    utility is checked for each good, and any other utility along sampled directions.
    """
    worst, u = WorstCase(), domain.utility
    low, high = u.curvature
    for x, y in domain.sample_pairs(200, 3):
        d, fall = y - x, u.gradient(x) - u.gradient(y)
        # Curvature is estimated as the difference of two gradients divided by the step length. Estimate the
        # rounding error of that difference, so that the check can allow for it.
        noise = 1e-14 * (float(np.abs(u.gradient(x)).max()) + float(high.max() * np.abs(x).max()))
        if u.separable:
            moved = np.abs(d) > 1e-6 * domain.size
            slopes, steps = fall[moved] / d[moved], np.abs(d[moved])
            outside = np.maximum(low[moved] - slopes, slopes - high[moved]) - noise / steps
        else:
            length = float(np.linalg.norm(d))
            slopes = np.array([fall @ d / length**2])
            outside = np.maximum(low.min() - slopes, slopes - high.max()) - noise / length
        for excess, slope in zip(outside, slopes, strict=True):
            worst.see(float(excess / high.max()), f"curvature {slope:.6g} near {x}, declared [{low}, {high}]")
    return worst.finding("curvature", _CURVATURE_TOLERANCE)


def check_strictly_concave(domain: UtilityTestRegion) -> Finding:
    """Check that the utility is strictly concave.

    Midpoints must lie above the chord by at least half the margin that the lowest curvature implies.
    """
    worst, u = WorstCase(), domain.utility
    for x, y in domain.sample_pairs(100, 4):
        middle, chord = u.value(0.5 * (x + y)), 0.5 * (u.value(x) + u.value(y))
        scale = max(1.0, abs(u.value(x)), abs(u.value(y)))
        chord += float(u.curvature[0].min() * np.square(x - y).sum()) / 16
        worst.see(
            (chord - middle) / scale, f"half way from {x} to {y} the value is {middle:.6g}, below {chord:.6g}"
        )
    return worst.finding("concave", 1e-12)


def check_separability_claim(domain: UtilityTestRegion) -> Finding:
    """Check that, if a utility is declared separable, the marginal value of each good is independent of the
    other goods.
    """
    worst, u = WorstCase(), domain.utility
    if not u.separable or u.goods == 1:
        return Finding("separable", None, 0, "not claimed" if not u.separable else "there is one good")
    for x in domain.sample_points(20, 5):
        for k in range(u.goods):
            other = domain.sample_points(1, 6)[0]
            other[k] = x[k]
            slope, other_slope = float(u.gradient(x)[k]), float(u.gradient(other)[k])
            worst.see(
                abs(slope - other_slope) / max(1.0, abs(slope)),
                f"the marginal value of good {k} moves from {slope:.6g} to {other_slope:.6g} "
                "with the other goods",
            )
    return worst.finding("separable", 1e-13)


def check_demand_optimal(domain: UtilityTestRegion) -> Finding:
    """Check that the utility's ``demand`` method returns the best allocation at various prices.

    The result must solve grad v(x) - ridge x = price to 1e-12, for various quadratic penalty weights
    ``ridge``.
    """
    worst, u = WorstCase(), domain.utility
    high = float(u.curvature[1].max())
    rng = np.random.default_rng([domain.seed, 9])
    for k, x in enumerate(domain.sample_points(60, 7)):
        ridge = (0.0, 10 ** rng.uniform(-3, 3), 10 ** rng.uniform(-3, 3, u.goods))[k % 3]
        price = u.gradient(x) - ridge * x
        try:
            demand = u.demand(price, ridge)
        except UtilityError as error:
            worst.see(float("inf"), f"at price {price} and ridge {ridge}: {error}")
            continue
        if not _is_vector(demand, u.goods):
            worst.see(
                float("inf"), f"at price {price} the demand is {demand!r}, expected {u.goods} finite numbers"
            )
            continue
        residual = u.gradient(demand) - ridge * demand - price
        size = (
            1.0
            + np.abs(price).max()
            + np.abs(u.gradient(demand)).max()
            + (high + np.max(ridge)) * np.abs(demand).max()
        )
        worst.see(
            float(np.abs(residual).max() / size),
            f"at price {price} and ridge {ridge} the demand is {demand}, where the marginal value "
            f"is off by {residual}",
        )
    return worst.finding("demand", _DEMAND_TOLERANCE)


UTILITY_CHECKS: Mapping[str, Callable[[UtilityTestRegion], Finding]] = {
    "well formed": check_utility_well_formed,
    "deterministic": check_utility_deterministic,
    "gradient": check_gradient_matches_value,
    "curvature": check_curvature_bounds,
    "concave": check_strictly_concave,
    "separable": check_separability_claim,
    "demand": check_demand_optimal,
}


def check_utility(
    utility: Utility | UserUtility,
    *,
    goods: int | None = None,
    around: Vector | None = None,
    size: float = 10.0,
    without: Collection[str] = (),
    seed: int = 0,
) -> Report:
    """Run the conformance checks on a utility.

    Args:
        utility: a ``Utility``, or an instance of a custom class with ``value``, ``gradient`` and
            ``curvature``, as used in scenario files.
        goods: the number of goods K; required for a custom class.
        around: the centre of the tested allocations, shape (K,); by default 0.
        size: the scale of the tested region in units of the good. Points lie up to about three times as far.
        without: the checks to skip.
        seed: the random seed. The same arguments always give the same report.
    Returns:
        A report with one finding per check. If "well formed" fails, the other checks are skipped.
    Raises:
        ValueError: for an unknown name in ``without``, or a class that lacks a required member.
    """
    name = type(utility).__name__
    checked = cast("Utility", utility) if goods is None else Custom(utility, goods, name)
    middle = np.zeros(checked.goods) if around is None else np.asarray(around, dtype=np.float64)
    region = UtilityTestRegion(checked, middle, size, seed)
    checks = {check_name: partial(check, region) for check_name, check in UTILITY_CHECKS.items()}
    return Report.of(f"{name}, K = {checked.goods}, seed {seed}", checks, without)
