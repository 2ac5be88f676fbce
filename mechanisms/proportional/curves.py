"""The private valuation curves of consumers and cost curves of suppliers."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Protocol

from vicinal.node.protocol._user_code import locate
from vicinal.node.protocol.imports import resolve

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.proportional.schema import CurveParameters


class Curve(Protocol):
    """A valuation or cost function. A custom class must implement the methods ``value`` and ``slope``."""

    def value(self, x: float) -> float:
        """Return the value or cost of an amount x >= 0."""
        ...

    def slope(self, x: float) -> float:
        """Return the derivative at x, one-sided at the ends of the domain."""
        ...


@dataclass(frozen=True, slots=True)
class Linear:
    """The valuation or cost ``slope * x``."""

    keys: ClassVar[Mapping[str, str]] = {"slope": "money per unit"}
    rate: float

    def value(self, x: float) -> float:
        """Return the value or cost of the amount x."""
        return self.rate * x

    def slope(self, x: float) -> float:
        """Return the derivative, which is constant."""
        return self.rate


@dataclass(frozen=True, slots=True)
class Log:
    """The valuation ``weight * log(1 + x / scale)``."""

    keys: ClassVar[Mapping[str, str]] = {"weight": "money", "scale": "units"}
    weight: float
    scale: float

    def value(self, x: float) -> float:
        """Return the value of the amount x."""
        return self.weight * math.log1p(x / self.scale)

    def slope(self, x: float) -> float:
        """Return the marginal value at x."""
        return self.weight / (self.scale + x)


@dataclass(frozen=True, slots=True)
class Quadratic:
    """The cost ``slope * x**2 / 2``."""

    keys: ClassVar[Mapping[str, str]] = {"slope": "money per unit squared"}
    rate: float

    def value(self, x: float) -> float:
        """Return the cost of the amount x."""
        return 0.5 * self.rate * x * x

    def slope(self, x: float) -> float:
        """Return the marginal cost at x."""
        return self.rate * x


@dataclass(frozen=True, slots=True)
class Power:
    """The cost ``factor * x**exponent``, with exponent >= 1."""

    keys: ClassVar[Mapping[str, str]] = {"factor": "money", "exponent": ">= 1"}
    factor: float
    exponent: float

    def value(self, x: float) -> float:
        """Return the cost of the amount x."""
        return float(self.factor * x**self.exponent)

    def slope(self, x: float) -> float:
        """Return the marginal cost at x."""
        return float(self.factor * self.exponent * x ** (self.exponent - 1.0))


FORMS: Mapping[str, type[Any]] = {"linear": Linear, "log": Log, "quadratic": Quadratic, "power": Power}
VALUATIONS, COSTS = ("linear", "log"), ("quadratic", "power", "linear")


def build(own: CurveParameters) -> Curve:
    """Build a valuation or cost function from the dict ``own``. Its key ``form`` is a built-in name or
    ``module:Class``, and its other keys are the parameters.

    Raises:
        ValueError: if the form is unknown or its constructor fails.
    """
    given: dict[str, Any] = {key: value for key, value in own.items() if key != "form"}
    name = own["form"]
    if name in FORMS:
        return FORMS[name](*(float(given[key]) for key in FORMS[name].keys))  # type: ignore[no-any-return]
    made: Any = resolve(name)
    try:
        found: Curve = made(**given)
    except Exception as error:  # a custom class may raise any exception; report it as the cause
        raise ValueError(f"{name}: {type(error).__name__}: {error}{locate(error)}") from error
    for method in ("value", "slope"):
        if not callable(getattr(found, method, None)):
            raise ValueError(f"{name}: has no method {method}; expected value(x) and slope(x)")
    return found
