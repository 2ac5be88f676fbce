"""Fit the values that a user's agents returned into the typed columns of a data frame."""

import json
from collections.abc import Iterable, Mapping
from types import ModuleType
from typing import Any

from vicinal._caller.request.notices import log_notice

_MAX_EXACT_INTEGER = 2**53  # float64 holds every integer up to this one


def has_large_integers(cells: Iterable[object]) -> bool:
    """Return whether some cell is an integer that a float would round."""
    return any(type(cell) is int and abs(cell) > _MAX_EXACT_INTEGER and not _is_float(cell) for cell in cells)


def _is_float(number: int) -> bool:
    return abs(number) < 2**1023 and float(number) == number  # the bound keeps float() from overflowing


def build_frame(library: ModuleType, columns: Mapping[str, list[Any]]) -> Any:
    """Return a frame of pandas, polars or pyarrow, in which no integer is rounded without a notice.

    pandas keeps mixed columns as objects. In the other libraries, such a column becomes floats or text.
    """
    if library.__name__ == "pandas":
        return library.DataFrame({name: _to_pandas(library, cells) for name, cells in columns.items()})
    typed = {name: to_typed_column(library, name, cells) for name, cells in columns.items()}
    return library.table(typed) if library.__name__ == "pyarrow" else library.DataFrame(typed)


def _to_pandas(pandas: ModuleType, cells: list[Any]) -> Any:
    becomes_float = any(type(cell) is not int for cell in cells)
    return pandas.Series(cells, dtype=object) if becomes_float and has_large_integers(cells) else cells


def to_typed_column(library: ModuleType, name: str, cells: list[Any]) -> Any:
    """Return a column of polars or pyarrow. It becomes text, with a notice, if no type holds all cells."""
    convert = library.array if library.__name__ == "pyarrow" else library.Series
    kinds = {type(cell) for cell in cells if cell is not None}
    is_float = kinds == {int, float}
    try:
        column = convert([None if cell is None else float(cell) for cell in cells] if is_float else cells)
    except TypeError, ValueError, OverflowError:
        log_notice(
            f"to_frame(): no type of {library.__name__} holds all values of the column {name!r}, "
            "so it is text"
        )
        return convert([x if x is None or isinstance(x, str) else json.dumps(x, default=str) for x in cells])
    if is_float and has_large_integers(cells):
        log_notice(
            f"to_frame(): the column {name!r} has floats, so its integers are rounded; pandas keeps them"
        )
    return column
