"""Strategies by which agents deviate from a mechanism. Each has one parameter, ``size``, which sets how far
the agent deviates.
"""

from collections.abc import Mapping
from typing import Any

from vicinal.interface.strategies.bundled import (
    Constant,
    Exaggerate,
    FreeRide,
    PriceTake,
    Randomise,
    Scale,
    Shift,
)
from vicinal.interface.strategies.strategy import Lie, Strategy, StrategyContext
from vicinal.node._user_code.imports import import_object

__all__ = ["STRATEGIES", "Lie", "Strategy", "StrategyContext", "build", "strategy_class"]

STRATEGIES: Mapping[str, type[Strategy]] = {
    "scale": Scale,
    "shift": Shift,
    "exaggerate": Exaggerate,
    "constant": Constant,
    "free-ride": FreeRide,
    "price-take": PriceTake,
    "randomise": Randomise,
}


def strategy_class(name: str) -> type[Strategy]:
    """Return the strategy class for a key of ``STRATEGIES`` or a ``module:Class`` path.

    Raises:
        ValueError: if the name is unknown, cannot be imported or is not a strategy.
    """
    if name in STRATEGIES:
        return STRATEGIES[name]
    if ":" not in name:
        raise ValueError(f"unknown strategy {name!r}; expected {', '.join(STRATEGIES)} or module:Class")
    imported: Any = import_object(name)
    if not (isinstance(imported, type) and issubclass(imported, Strategy)):
        raise ValueError(f"{name!r}: expected a class derived from vicinal.mechanisms.Strategy")
    return imported


def build(spec: Mapping[str, Any]) -> Strategy:
    """Create a strategy from its description in an agent's configuration.

    Args:
        spec: ``name``, ``size`` and ``seed``.
    Raises:
        ValueError: as ``strategy_class``, and for a size out of range.
    """
    return strategy_class(spec["name"])(spec["size"], spec["seed"])
