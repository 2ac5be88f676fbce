"""Turn what a protocol function passes as ``Say.record`` into the named numbers that the recorder stores."""

from __future__ import annotations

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


def flatten_measurements(record: Mapping[str, Any], omitted: dict[str, str]) -> Mapping[str, float]:
    """Return the measurements with each array ``x`` as its entries ``x.0``, ``x.1``, ... in row-major order.

    None stands for a value that was not measured. Anything else that cannot be recorded is entered in
    ``omitted``, as name -> what it was.
    """
    if all(isinstance(value, float | int) for value in record.values()):
        return record
    flat: dict[str, float] = {}
    for name, value in record.items():
        if value is None:
            continue
        entries = _list_entries(value)
        if entries is None:
            omitted[name] = f"a value of type {type(value).__name__}"
        elif entries.size > MAX_RECORDED_ENTRIES:
            omitted[name] = f"{entries.size:,} entries, more than {MAX_RECORDED_ENTRIES:,}"
        elif entries.size == 1:
            flat[name] = float(entries[0])
        else:
            flat.update({f"{name}.{k}": entry for k, entry in enumerate(entries.astype(float).tolist())})
    return flat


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
