"""Test that correct utilities pass ``check_utility``, and that each deliberately faulty utility (mutant)
fails the expected check.
"""

import numpy as np
import pytest

from vicinal.mechanisms.testing import check_utility, samples
from vicinal.node.utilities import Quadratic


class NonQuadraticUtility:
    """A correct non-quadratic utility whose curvature varies between ``low`` and ``high``.

    An amount x of each good is worth s x - low x^2/2 - (high - low) log cosh x.
    """

    separable = True

    def __init__(self, low=(0.5, 1.0), high=(2.0, 4.0), s=(3.0, -2.0)):
        self.low, self.high, self.s = np.array(low), np.array(high), np.array(s)

    @property
    def goods(self):
        return self.s.size

    @property
    def curvature(self):
        return self.low, self.high

    def value(self, x):
        log_cosh = np.logaddexp(x, -x) - np.log(2)
        return float((self.s * x - self.low * x**2 / 2 - (self.high - self.low) * log_cosh).sum())

    def gradient(self, x):
        return self.s - self.low * x - (self.high - self.low) * np.tanh(x)

    def demand(self, price, ridge=0.0):
        slope, bend, target = self.low + ridge, self.high - self.low, self.s - price
        left, right = (target - bend) / slope, (target + bend) / slope
        for _ in range(64):
            x = 0.5 * (left + right)
            off = slope * x + bend * np.tanh(x) - target
            left, right = np.where(off <= 0, x, left), np.where(off >= 0, x, right)
        return 0.5 * (left + right)


class CoupledQuadratic:
    """A quadratic utility in which a matrix couples the goods, so that it is not separable."""

    separable = False
    M = np.array([[2.0, 0.9], [0.9, 1.0]])
    s = np.array([3.0, -2.0])
    goods = 2

    @property
    def curvature(self):
        low, high = np.linalg.eigvalsh(self.M)
        return np.full(2, low), np.full(2, high)

    def value(self, x):
        return float(self.s @ x - x @ self.M @ x / 2)

    def gradient(self, x):
        return self.s - self.M @ x

    def demand(self, price, ridge=0.0):
        return np.linalg.solve(self.M + np.diag(np.broadcast_to(ridge, 2)), self.s - price)


@pytest.mark.extended(but=["1000.0-form 2"])
@pytest.mark.parametrize(
    "utility",
    [
        Quadratic(np.array([-1.0]), np.array([10.0])),
        Quadratic(np.array([-12.0, -0.03, -1.0]), np.array([10.0, 0.0, -5.0])),
        NonQuadraticUtility(),
        NonQuadraticUtility((0.01,), (20.0,), (1.0,)),
        CoupledQuadratic(),
        *(
            draw(["a"], goods, seed=4)["a"]
            for draw in (samples.sample_log_cosh_utilities, samples.sample_coupled_quadratics)
            for goods in (2, 3)
        ),
    ],
    ids=["one good", "three goods", "bent", "very bent", "woven", "cosh 2", "cosh 3", "form 2", "form 3"],
)
@pytest.mark.parametrize("size", [0.1, 10.0, 1000.0])
def test_correct_utilities_pass_all_checks(utility, size):
    report = check_utility(utility, size=size)
    report.raise_if_broken()
    assert set(report.unchecked) <= {"separable"}


class NoGoods(NonQuadraticUtility):
    goods = 0


class CurvatureIsANumber(NonQuadraticUtility):
    curvature = (0.5, 4.0)


class BoundsSwapped(NonQuadraticUtility):
    @property
    def curvature(self):
        return self.high, self.low


class ValueIsAnArray(NonQuadraticUtility):
    def value(self, x):
        return np.array([super().value(x)])


class Dice(NonQuadraticUtility):
    rng = np.random.default_rng()

    def demand(self, price, ridge=0.0):
        return super().demand(price, ridge) * (1 + 1e-15 * self.rng.random())


class WritesIntoItsArgument(NonQuadraticUtility):
    def value(self, x):
        result = super().value(x)
        x[0] += 1.0
        return result


class GradientOfAnother(NonQuadraticUtility):
    """A mutant whose value has an extra linear term that its gradient lacks."""

    def value(self, x):
        return super().value(x) + 0.01 * float(x.sum())


class TooNarrow(NonQuadraticUtility):
    """A mutant that declares a maximum curvature below the true value of 4 at x = 0."""

    @property
    def curvature(self):
        return self.low, np.array([2.0, 3.9])


class TooHigh(NonQuadraticUtility):
    """A mutant that declares a minimum curvature above the true value."""

    @property
    def curvature(self):
        return np.array([0.5, 1.1]), self.high


class Convex(NonQuadraticUtility):
    """A faulty utility that negates both the value and the gradient, so they are consistent but convex."""

    def value(self, x):
        return -super().value(x)

    def gradient(self, x):
        return -super().gradient(x)

    def demand(self, price, ridge=0.0):
        # This demand is correct if the quadratic penalty weight ``ridge`` is 0, but may be wrong otherwise.
        return super().demand(-price, -np.asarray(ridge))


class Clipped(NonQuadraticUtility):
    def demand(self, price, ridge=0.0):
        return np.maximum(super().demand(price, ridge), 0.0)


class InexactDemand(NonQuadraticUtility):
    """A mutant whose demand is accurate only to 1e-6."""

    def demand(self, price, ridge=0.0):
        return np.round(super().demand(price, ridge), 6)


class IgnoresTheRidge(NonQuadraticUtility):
    def demand(self, price, ridge=0.0):
        return super().demand(price)


class SaysThatItSeparates(CoupledQuadratic):
    separable = True

    @property
    def curvature(self):
        return np.diag(self.M), np.diag(self.M)


BROKEN = {
    NoGoods: {"well formed"},
    BoundsSwapped: {"well formed"},
    ValueIsAnArray: {"well formed"},
    CurvatureIsANumber: {"well formed"},
    Dice: {"deterministic"},
    WritesIntoItsArgument: {"deterministic"},
    GradientOfAnother: {"gradient"},
    TooNarrow: {"curvature"},
    TooHigh: {"curvature"},
    Clipped: {"demand"},
    InexactDemand: {"demand"},
    IgnoresTheRidge: {"demand"},
    Convex: {"curvature", "concave"},
    SaysThatItSeparates: {"separable", "curvature"},
}


@pytest.mark.extended(but=["NoGoods", "BoundsSwapped", "ValueIsAnArray", "CurvatureIsANumber", "Dice"])
@pytest.mark.parametrize("utility", BROKEN, ids=lambda utility: utility.__name__)
def test_each_mutant_fails_its_check(utility):
    broken = set(check_utility(utility()).broken)
    if utility is Convex:
        broken.discard("demand")
    assert broken == BROKEN[utility]


class Comfort:
    """A custom utility class of the kind that scenario files can name; see docs/guides/utilities.md."""

    separable = True

    def __init__(self, highest=2.3):
        self.curvature = (0.3, highest)

    def value(self, x):
        return float(np.sum(-0.15 * x**2 - 0.5 * (np.sqrt(1 + 4 * x**2) - 1)))

    def gradient(self, x):
        return -0.3 * x - 2 * x / np.sqrt(1 + 4 * x**2)


@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("goods", [1, 2])
def test_scenario_utility_class_is_checked_with_its_derived_demand(goods):
    check_utility(Comfort(), goods=goods).raise_if_broken()
    report = check_utility(Comfort(2.2), goods=goods, size=1.0)
    assert set(report.broken) == {"curvature", "demand"}
    assert "CurvatureLeft" in report["demand"].reason or "curvature" in report["demand"].reason
    with pytest.raises(ValueError, match="gradient"):
        check_utility(object(), goods=goods)


def test_malformed_utility_skips_the_remaining_checks():
    report = check_utility(BoundsSwapped())
    assert len(report.unchecked) == 6


def test_properties_are_checked_on_the_requested_range():
    """Test that ``check_utility`` examines only the requested region. A utility that is correct only for
    allocations of at least 50 must pass in such a region.
    """

    class OnlyLarge(NonQuadraticUtility):
        def gradient(self, x):
            return super().gradient(x) * np.where(x < 50, 2.0, 1.0)

    assert "gradient" in check_utility(OnlyLarge()).broken
    check_utility(OnlyLarge(), around=np.array([100.0, 100.0]), size=5.0).raise_if_broken()


def test_unclaimed_property_is_not_checked():
    check_utility(Clipped(), without=["demand"]).raise_if_broken()
    with pytest.raises(ValueError, match="honesty"):
        check_utility(Clipped(), without=["honesty"])
