"""What a good is worth to a consumer, and what it costs a supplier: curves of one amount, private."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Protocol

from vicinal.node.protocol.imports import resolve

if TYPE_CHECKING:
    from collections.abc import Mapping


class Curve(Protocol):
    """A valuation or a cost. A class of the user's own has these two methods."""

    def value(self, x: float) -> float:
        """Money for an amount x >= 0."""
        ...

    def slope(self, x: float) -> float:
        """Its derivative; at 0 and at the ends the one from inside."""
        ...


@dataclass(frozen=True, slots=True)
class Linear:
    """slope x. A valuation or a cost."""

    keys: ClassVar[Mapping[str, str]] = {"slope": "money per unit"}
    rate: float

    def value(self, x: float) -> float:
        """Money."""
        return self.rate * x

    def slope(self, x: float) -> float:
        """The same everywhere."""
        return self.rate


@dataclass(frozen=True, slots=True)
class Log:
    """weight log(1 + x/scale). A valuation."""

    keys: ClassVar[Mapping[str, str]] = {"weight": "money", "scale": "units"}
    weight: float
    scale: float

    def value(self, x: float) -> float:
        """Money."""
        return self.weight * math.log1p(x / self.scale)

    def slope(self, x: float) -> float:
        """weight/(scale + x)."""
        return self.weight / (self.scale + x)


@dataclass(frozen=True, slots=True)
class Quadratic:
    """slope x^2/2. A cost."""

    keys: ClassVar[Mapping[str, str]] = {"slope": "money per unit squared"}
    rate: float

    def value(self, x: float) -> float:
        """Money."""
        return 0.5 * self.rate * x * x

    def slope(self, x: float) -> float:
        """slope x."""
        return self.rate * x


@dataclass(frozen=True, slots=True)
class Power:
    """factor x^exponent, exponent >= 1. A cost."""

    keys: ClassVar[Mapping[str, str]] = {"factor": "money", "exponent": ">= 1"}
    factor: float
    exponent: float

    def value(self, x: float) -> float:
        """Money."""
        return float(self.factor * x**self.exponent)

    def slope(self, x: float) -> float:
        """factor exponent x^(exponent - 1)."""
        return float(self.factor * self.exponent * x ** (self.exponent - 1.0))


FORMS: Mapping[str, type[Any]] = {"linear": Linear, "log": Log, "quadratic": Quadratic, "power": Power}
VALUATIONS, COSTS = ("linear", "log"), ("quadratic", "power", "linear")


def build(own: Mapping[str, Any]) -> Curve:
    """The curve that a player is told of: ``form`` and its numbers, or ``module:Class`` and its arguments.

    Raises:
        ValueError: if there is no such form, or it cannot be made.
    """
    given = {key: value for key, value in own.items() if key != "form"}
    name = own["form"]
    if name in FORMS:
        return FORMS[name](*(float(given[key]) for key in FORMS[name].keys))  # type: ignore[no-any-return]
    made: Any = resolve(name)
    try:
        found: Curve = made(**given)
    except Exception as error:  # of the user's class: whatever it raises is the reason
        raise ValueError(f"{name}: {type(error).__name__}: {error}") from error
    for method in ("value", "slope"):
        if not callable(getattr(found, method, None)):
            raise ValueError(f"{name}: has no method {method}; expected value(x) and slope(x)")
    return found
