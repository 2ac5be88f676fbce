"""The columns that the user's function ``metrics`` computes from the result of each run."""

import math
import sys
from collections.abc import Callable, Collection, Container, Mapping
from dataclasses import dataclass
from numbers import Integral, Real
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._studies.sweep.options import TRUTH_VALUES_KEY
from vicinal.errors import UserError
from vicinal.node._user_code.source_files import format_user_error_location

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface._run_data.record import Vector


class TakenMetricName(UserError):
    """The function ``metrics`` has returned the name of another column."""


@dataclass(frozen=True, slots=True)
class OwnCurve:
    """The numbers that ``metrics`` has returned for a run's rounds.

    Attributes:
        places: the round of each, or its second with async agents, if the function has said.
        index_name: that of a pandas Series, which may say what the places are.
    """

    values: Vector
    places: Vector | None
    index_name: object


def compute_own_metrics(
    function: Callable[[Result], object], grid_keys: Collection[str], result: Result, taken: Container[str]
) -> dict[str, object]:
    """Return the function's numbers by column, and an ``OwnCurve`` for each list. Raise ``UserError`` if it
    fails, or names a ``taken`` column.
    """
    try:
        numbers = function(result._for_user)
    except Exception as error:
        raise UserError(
            f"metrics: the function raised {type(error).__name__}: {error}{format_user_error_location(error)}"
        ) from error
    if not isinstance(numbers, Mapping):
        raise UserError(f"metrics: returned {numbers!r:.100}; expected a dict from names to numbers")
    for name in numbers:
        if not isinstance(name, str) or "." in name:
            raise UserError(f"metrics: returned the key {name!r:.100}; expected a name without a dot")
        if name in taken or name in (*grid_keys, "cell", "seed"):
            raise TakenMetricName(f"metrics: the table has a column {name!r} already; choose another name")
    entries: dict[str, object] = {name: _to_cell(name, value) for name, value in numbers.items()}
    return entries | {TRUTH_VALUES_KEY: [name for name, value in entries.items() if type(value) is bool]}


def _to_cell(name: str, value: object) -> float | OwnCurve | None:
    if value is None:
        return None
    if isinstance(value, bool | np.bool_):
        return bool(value)
    if not isinstance(value, Real):
        return _to_curve(name, value)
    if isinstance(value, Integral) and (abs(int(value)) > sys.float_info.max or float(value) != int(value)):
        raise UserError(
            f"metrics: {name} is an integer of {int(value).bit_length()} bits, which a column of floats "
            "would round; return float(...) of it, or its logarithm"
        )
    return None if math.isnan(value) else float(value)


def _to_curve(name: str, value: Any) -> OwnCurve:
    """Read a list or an array, or a dict or pandas Series whose keys are the rounds."""
    expected = "a number, a truth value, None, or a list with a number for each round"
    refusal = UserError(f"metrics: {name} is {value!r:.100}; expected {expected}")
    pairs = dict(value.items()) if hasattr(value, "items") else None
    index_name = getattr(getattr(value, "index", None), "name", None)
    try:
        values = np.asarray(value if pairs is None else list(pairs.values()))
        places = None if pairs is None else np.array(list(pairs), dtype=float)
        if values.dtype.kind not in "biufO" or values.ndim != 1 or (places is not None and places.ndim != 1):
            raise refusal
        return OwnCurve(values.astype(float), places, index_name)
    except TypeError, ValueError:
        raise refusal from None
