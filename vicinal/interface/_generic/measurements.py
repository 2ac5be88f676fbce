"""Turn what a protocol function passes as ``Say.record`` into the named numbers that the recorder stores."""

from __future__ import annotations

import functools
import math
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.protocol._measurement_names import MAX_RECORDED_ENTRIES

if TYPE_CHECKING:
    from collections.abc import Mapping

# The measurement that is compared with the expected answer in every round.
ESTIMATE = "estimate"
# Measurements from before the first round have this prefix. They are stored in round 0, where they would
# otherwise be overwritten by the measurements after that round.
INITIAL_PREFIX = "initial."
_PLAIN_NUMBERS = (float, int)
_FLOAT64 = np.dtype(float)


def flatten_measurements(record: Mapping[str, Any], omitted: dict[str, str]) -> Mapping[str, float]:
    """Return the measurements with each array ``x`` as its entries ``x.0``, ``x.1``, ... in row-major order.

    None stands for a value that was not measured. Anything else that cannot be recorded is entered in
    ``omitted``, as name -> what it was.
    """
    for value in record.values():  # `all` with a generator would take longer than the rest of this function
        if not isinstance(value, _PLAIN_NUMBERS):
            break
    else:
        return record
    flat: dict[str, float] = {}
    for name, value in record.items():
        if value is None:
            continue
        if type(value) is np.ndarray and value.dtype is _FLOAT64 and 1 < value.size <= MAX_RECORDED_ENTRIES:
            # This is the usual case. It needs none of the conversions below.
            flat.update(zip(_name_entries(name, value.size), value.ravel().tolist(), strict=True))
            continue
        entries = _list_entries(value)
        if entries is None:
            omitted[name] = f"a value of type {type(value).__name__}"
        elif entries.size > MAX_RECORDED_ENTRIES:
            omitted[name] = f"{entries.size:,} entries, more than {MAX_RECORDED_ENTRIES:,}"
        elif entries.size == 1:
            flat[name] = float(entries[0])
        else:
            flat.update(zip(_name_entries(name, entries.size), entries.astype(float).tolist(), strict=True))
    return flat


@functools.lru_cache(maxsize=256)
def _name_entries(name: str, count: int) -> tuple[str, ...]:
    return tuple(f"{name}.{k}" for k in range(count))


def _list_entries(value: Any) -> Any:
    """Return the numbers in a value as a flat array, or None if it holds anything else."""
    if _is_number(value):
        return np.array([float(value)])
    try:
        array = np.asarray(value)
    except ValueError:  # rows of different lengths
        return None
    return array.ravel() if array.dtype.kind in "biuf" else None


def _is_number(value: Any) -> bool:
    """Return whether a value is a scalar that ``math`` accepts, which is all that the recorder asks.

    A Fraction is one, and so is a tensor that tracks its gradient. Text is not, although ``float`` reads it.
    """
    if getattr(value, "shape", ()):
        return False
    try:
        math.isfinite(value)
    except (TypeError, ValueError):
        return False
    return True


def add_initial_names(record: Mapping[str, float]) -> dict[str, float]:
    """Return the measurements of the first message, each also under its name for initial values."""
    return {**record, **{INITIAL_PREFIX + name: value for name, value in record.items()}}
