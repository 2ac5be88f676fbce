"""Compare the fields of agents' results with values that ``vicinal check`` has recomputed."""

from __future__ import annotations

import math
import reprlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.mechanisms._comparison import relative
from vicinal.mechanisms.laws import Law, measured

if TYPE_CHECKING:
    from collections.abc import Iterable

    from vicinal.mechanisms.family import Results

REPORTED = "reported-results"
_ROUNDING = 1e-9


class ExpectedField(NamedTuple):
    """The recomputed value of one field. Floats are compared relative to their size and ``scale``."""

    agent: str
    field: str
    value: Any
    scale: float = 0.0


def compare_fields(results: Results, fields: Iterable[ExpectedField], flaw: str | None = None) -> Law:
    """Return a law that fails, naming agent and field, if a result differs from its recomputed value."""
    wrong = [
        f"{agent} reports {field} = {reprlib.repr(results[agent].get(field))}, expected {reprlib.repr(value)}"
        for agent, field, value, scale in fields
        if _difference(results[agent].get(field), value, scale) > _ROUNDING
    ]
    reason = f"fields of agents' results that differ from their recomputed value by more than {_ROUNDING:g}"
    flaws = [flaw, *wrong] if flaw else wrong
    return measured(REPORTED, float(len(flaws)), 0.0, f"{reason}, relative", "; ".join(flaws[:3]) or None)


def _difference(actual: Any, expected: Any, scale: float) -> float:
    if isinstance(expected, Mapping):
        if not isinstance(actual, Mapping) or actual.keys() != expected.keys():
            return math.inf
        return max((_difference(actual[key], x, scale) for key, x in expected.items()), default=0.0)
    if isinstance(expected, list | tuple):
        if not isinstance(actual, list | tuple) or len(actual) != len(expected):
            return math.inf
        return max((_difference(a, x, scale) for a, x in zip(actual, expected, strict=True)), default=0.0)
    if isinstance(expected, float) and isinstance(actual, int | float):
        return relative(actual - expected, expected, scale)
    return 0.0 if actual == expected else math.inf
