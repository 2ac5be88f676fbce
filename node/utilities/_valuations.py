"""The families of valuations that all mechanisms share: strictly concave functions v(x) of one amount x >= 0.

In contrast to a ``Utility``, the curvature may fall towards zero as x grows, and demand is
clipped to a range: chapters 1 and 2 allow every increasing strictly concave v with finite slope at 0.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Protocol

from vicinal.node.protocol._rules.utility_tables import MOST, without_range


class Valuation(Protocol):
    """The value v(x), in money, that an agent assigns to an allocation x >= 0.

    It is twice differentiable and strictly concave. Its slope at 0 may be infinite.
    """

    @property
    def increasing(self) -> bool:
        """Whether a larger allocation always has a strictly higher value."""

    def value(self, x: float) -> float:
        """Return the value v(x) in money, with v(0) = 0."""
        ...

    def slope(self, x: float) -> float:
        """Return the marginal value v'(x), in money per unit."""
        ...

    def curvature(self, x: float) -> float:
        """Return the curvature -v''(x) > 0. It is nonincreasing in x for every valuation in this module."""
        ...

    def wanted(self, price: float) -> float:
        """Return the allocation at which the marginal value equals ``price``, ignoring any bounds. Return
        infinity if the marginal value always exceeds the price.
        """
        ...


def demand_at_price(valuation: Valuation, price: float, low: float, high: float) -> float:
    """Return the demand at price P: the x in [low, high] that maximises v(x) - P x."""
    return min(max(valuation.wanted(price), low), high)


def least_curvature(valuation: Valuation, high: float) -> float:
    """Return the least curvature at 32 amounts up to ``high``. That of a user's function may rise."""
    return min(valuation.curvature(high * k / 32) for k in range(1, 33))


def proximal_demand(
    valuation: Valuation, price: float, near: float, spread: float, low: float, high: float
) -> float:
    """Return the agent's demand at ``price`` if it also pays a quadratic penalty for moving away from the
    demand ``near``. This is one step of a proximal method.

    This is the x in [low, high] that maximises v(x) - price * x - (x - near)^2 / (2 spread).
    """

    def net_slope(x: float) -> float:
        return valuation.slope(x) - price - (x - near) / spread

    if net_slope(low) <= 0.0:
        return low
    if net_slope(high) >= 0.0:
        return high
    x = near
    for _ in range(200):  # Newton's method, with bisection if a step leaves the bracket
        slope = net_slope(x)
        low, high = (x, high) if slope > 0.0 else (low, x)
        next_x = x + slope / (valuation.curvature(x) + 1.0 / spread)
        if not low < next_x < high:
            next_x = 0.5 * (low + high)
        if abs(next_x - x) <= 1e-16 * abs(x) or next_x in (low, high):
            break
        x = next_x
    return x


def _require_positive(**numbers: float) -> None:
    for name, number in numbers.items():
        if not 0.0 < number < math.inf:
            raise ValueError(f"expected {name} > 0 and finite, got {number}")


@dataclass(frozen=True, slots=True)
class _ScaledValuation:
    """Base class for valuations with two positive parameters: w multiplies the value, and s sets the scale of
    the allocation.
    """

    w: float
    s: float = 1.0
    increasing = True

    def __post_init__(self) -> None:
        _require_positive(w=self.w, s=self.s)


@dataclass(frozen=True, slots=True)
class LogValuation(_ScaledValuation):
    """The logarithmic valuation v(x) = w log(1 + x/s); w, s > 0."""

    formula: ClassVar[str] = "w log(1 + x/s), or w log x for s = 0"

    @staticmethod
    def without_shift(w: float) -> Valuation:
        return IsoelasticValuation(w, 1.0)

    def value(self, x: float) -> float:
        """Return the value of the allocation ``x``."""
        return self.w * math.log1p(x / self.s)

    def slope(self, x: float) -> float:
        """Return the marginal value at the allocation ``x``."""
        return self.w / (self.s + x)

    def curvature(self, x: float) -> float:
        """Return minus the valuation's second derivative at ``x``."""
        return self.w / (self.s + x) ** 2

    def wanted(self, price: float) -> float:
        """Return the allocation at which the marginal value equals ``price``, ignoring any bounds."""
        return self.w / price - self.s if price > 0.0 else math.inf


@dataclass(frozen=True, slots=True)
class ExponentialValuation(_ScaledValuation):
    """The saturating valuation v(x) = w (1 - exp(-x/s)); w, s > 0."""

    formula: ClassVar[str] = "w (1 - exp(-x/s))"

    def value(self, x: float) -> float:
        """Return the value of the allocation ``x``."""
        return -self.w * math.expm1(-x / self.s)

    def slope(self, x: float) -> float:
        """Return the marginal value at the allocation ``x``."""
        return self.w / self.s * math.exp(-x / self.s)

    def curvature(self, x: float) -> float:
        """Return minus the valuation's second derivative at ``x``."""
        return self.w / self.s**2 * math.exp(-x / self.s)

    def wanted(self, price: float) -> float:
        """Return the allocation at which the marginal value equals ``price``, ignoring any bounds."""
        return -self.s * math.log(price * self.s / self.w) if price > 0.0 else math.inf


@dataclass(frozen=True, slots=True)
class SquareRootValuation(_ScaledValuation):
    """The square-root valuation v(x) = w (sqrt(x + s) - sqrt(s)); w, s > 0."""

    formula: ClassVar[str] = "w (sqrt(x + s) - sqrt(s))"

    @staticmethod
    def without_shift(w: float) -> Valuation:
        _require_positive(w=w)
        return IsoelasticValuation(0.5 * w, 0.5)

    def value(self, x: float) -> float:
        """Return the value of the allocation ``x``, in a form that avoids subtracting nearly equal roots."""
        return self.w * x / (math.sqrt(x + self.s) + math.sqrt(self.s))

    def slope(self, x: float) -> float:
        """Return the marginal value at the allocation ``x``."""
        return 0.5 * self.w / math.sqrt(x + self.s)

    def curvature(self, x: float) -> float:
        """Return minus the valuation's second derivative at ``x``."""
        return float(0.25 * self.w * (x + self.s) ** -1.5)

    def wanted(self, price: float) -> float:
        """Return the allocation at which the marginal value equals ``price``, ignoring any bounds."""
        return (0.5 * self.w / price) ** 2 - self.s if price > 0.0 else math.inf


@dataclass(frozen=True, slots=True)
class AlphaFairValuation:
    """The valuation v(x) = w ((x + s)^(1-alpha) - s^(1-alpha)) / (1 - alpha); w log(1 + x/s) for alpha = 1.

    The alpha-fair utility of network congestion control, shifted by s > 0 so that its slope at 0 is finite.
    """

    w: float
    alpha: float
    s: float = 1.0
    increasing = True
    formula: ClassVar[str] = (
        "w ((x + s)^(1-alpha) - s^(1-alpha)) / (1 - alpha), without the constant for s = 0"
    )

    def __post_init__(self) -> None:
        _require_positive(w=self.w, alpha=self.alpha, s=self.s)

    @staticmethod
    def without_shift(w: float, alpha: float) -> Valuation:
        return IsoelasticValuation(w, alpha)

    def value(self, x: float) -> float:
        """Return the value of the allocation ``x``, in a form that stays accurate for ``alpha`` near 1."""
        log, power = math.log1p(x / self.s), 1.0 - self.alpha
        gained = math.expm1(power * log) / power if power else log
        return float(self.w * self.s**power * gained)

    def slope(self, x: float) -> float:
        """Return the marginal value at the allocation ``x``."""
        return float(self.w * (x + self.s) ** -self.alpha)

    def curvature(self, x: float) -> float:
        """Return minus the valuation's second derivative at ``x``."""
        return float(self.alpha * self.w * (x + self.s) ** (-self.alpha - 1.0))

    def wanted(self, price: float) -> float:
        """Return the allocation at which the marginal value equals ``price``, ignoring any bounds."""
        if not price > 0.0:
            return math.inf
        exponent = math.log(self.w / price) / self.alpha
        return math.exp(exponent) - self.s if exponent < 700.0 else math.inf


@dataclass(frozen=True, slots=True)
class QuadraticValuation:
    """The valuation v(x) = theta x^2 + sigma x with theta < 0.

    It decreases for large x, so unicast and multicast accept it only if it rises up to the capacity.
    """

    theta: float
    sigma: float
    increasing = False
    formula: ClassVar[str] = "theta x^2 + sigma x"

    def __post_init__(self) -> None:
        if not -math.inf < self.theta < 0.0:
            raise ValueError(f"expected theta < 0 (a strictly concave utility) and finite, got {self.theta}")
        if not math.isfinite(self.sigma):
            raise ValueError(f"expected a finite sigma, got {self.sigma}")

    def value(self, x: float) -> float:
        """Return the value of the allocation ``x``."""
        return (self.theta * x + self.sigma) * x

    def slope(self, x: float) -> float:
        """Return the marginal value at the allocation ``x``."""
        return 2.0 * self.theta * x + self.sigma

    def curvature(self, x: float) -> float:
        """Return minus the valuation's second derivative, which is constant."""
        return -2.0 * self.theta

    def wanted(self, price: float) -> float:
        """Return the allocation at which the marginal value equals ``price``, ignoring any bounds."""
        return (price - self.sigma) / (2.0 * self.theta)


@dataclass(frozen=True, slots=True)
class IsoelasticValuation:
    """The valuation v(x) = w x^(1-alpha) / (1 - alpha), or w log x for alpha = 1. It replaces the log,
    square-root and alpha-fair valuations when their shift s is 0.

    The slope at 0 is infinite, and v(0) is minus infinity for alpha >= 1.
    """

    w: float
    alpha: float
    increasing = True

    def __post_init__(self) -> None:
        _require_positive(w=self.w, alpha=self.alpha)

    def value(self, x: float) -> float:
        power = 1.0 - self.alpha
        if x <= 0.0:
            return 0.0 if power > 0.0 else -math.inf
        return self.w * (_power_or_infinity(x, power) / power if power else math.log(x))

    def slope(self, x: float) -> float:
        return self.w * _power_or_infinity(x, -self.alpha) if x > 0.0 else math.inf

    def curvature(self, x: float) -> float:
        return self.alpha * self.slope(x) / x if x > 0.0 else math.inf

    def wanted(self, price: float) -> float:
        return _power_or_infinity(self.w / price, 1.0 / self.alpha) if price > 0.0 else math.inf


def _power_or_infinity(base: float, exponent: float) -> float:
    """Return ``base ** exponent`` for a positive base, or infinity if that overflows."""
    return math.pow(base, exponent) if exponent * math.log(base) < 700.0 else math.inf


@dataclass(frozen=True, slots=True)
class ZeroValuation:
    """The valuation v(x) = 0 of an agent whose weight w is 0. The agent demands nothing, even at price 0."""

    # Declare this constant valuation increasing, although it is not strictly so. That is safe, because the
    # agent demands 0 and so gets 0 however demands are scaled.
    increasing = True

    def value(self, x: float) -> float:
        return 0.0

    def slope(self, x: float) -> float:
        return 0.0

    def curvature(self, x: float) -> float:
        return 0.0

    def wanted(self, price: float) -> float:
        return 0.0


def value_gain(v: Valuation, start: float, end: float) -> tuple[float, float]:
    """Return the value gained when the allocation changes from ``start`` to ``end``. Also return a magnitude
    to which the rounding error of that gain is proportional.

    A saturating utility is a large constant minus a small term, so subtracting two values loses the digits
    that a proof of accuracy needs.
    """
    low, high = sorted((start, end))
    shifted = low + getattr(v, "s", 0.0)
    if isinstance(v, ExponentialValuation):
        gain = -v.slope(low) * v.s * math.expm1((low - high) / v.s)
    elif isinstance(v, LogValuation | AlphaFairValuation | IsoelasticValuation) and shifted > 0.0:
        log, power = math.log1p((high - low) / shifted), 1.0 - getattr(v, "alpha", 1.0)
        gain = v.slope(low) * shifted * (math.expm1(power * log) / power if power else log)
    else:
        return v.value(end) - v.value(start), abs(v.value(end))
    return math.copysign(gain, end - start), gain + v.slope(high) * high


# The class and the parameter names of each valuation family. Scenarios take their families from this table.
# A class declares its ``formula``. If s = 0 has a meaning, its ``without_shift`` returns that valuation for
# the other parameters; a family without that method refuses s = 0.
VALUATION_FAMILIES: dict[str, tuple[type[Any], tuple[str, ...]]] = {
    "log": (LogValuation, ("w", "s")),
    "exponential": (ExponentialValuation, ("w", "s")),
    "square-root": (SquareRootValuation, ("w", "s")),
    "alpha-fair": (AlphaFairValuation, ("w", "alpha", "s")),
    "quadratic": (QuadraticValuation, ("theta", "sigma")),
}


def build_valuation(spec: Mapping[str, Any]) -> Valuation:
    """Build a valuation from its description in an agent's private input.

    Args:
        spec: ``family`` and its parameters, one number each (``VALUATION_FAMILIES``).
    Raises:
        ValueError: for an unknown family, and parameters that are missing, unknown or out of range.
    """
    family = spec.get("family")
    if family in ("function", "custom") and MOST in spec:
        from vicinal.node.utilities._function import FunctionValuation

        return FunctionValuation(spec)
    if family not in VALUATION_FAMILIES:
        raise ValueError(f"unknown utility {family!r}; expected one of {', '.join(VALUATION_FAMILIES)}")
    kind, keys = VALUATION_FAMILIES[family]
    arguments = without_range(spec, "family")
    if set(arguments) != set(keys):
        raise ValueError(
            f"utility {family!r} with {', '.join(sorted(arguments)) or 'nothing'}; expected {', '.join(keys)}"
        )
    if arguments.get("alpha") == 0.0:
        raise ValueError(
            "alpha = 0 is a linear utility, whose demand no price determines; expected alpha > 0: "
            "alpha = 0.01 comes close to the largest weighted throughput"
        )
    if arguments.get("w") == 0.0:
        build_valuation({**spec, "w": 1.0})  # check the other parameters
        return ZeroValuation()
    build = kind
    if arguments.get("s") == 0.0 and hasattr(kind, "without_shift"):
        build = kind.without_shift
        del arguments["s"]
    valuation: Valuation = build(**{key: float(value) for key, value in arguments.items()})
    return valuation
