"""Conversion of a result to a pandas, polars or Arrow table."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Literal

from vicinal.interface.nearest import did_you_mean
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from vicinal.runner.judge.result import Result

Library = Literal["pandas", "polars", "pyarrow"]
LIBRARIES: tuple[Library, ...] = ("pandas", "polars", "pyarrow")  # pyarrow is always installed


def framed(result: Result, library: Library | None, of: Literal["agent", "link"]) -> Any:
    """See ``Result.to_frame``."""
    if library is not None and library not in LIBRARIES:
        near = did_you_mean(str(library), LIBRARIES)
        raise UserError(f"to_frame({library!r}): expected one of {', '.join(LIBRARIES)}{near}")
    for name in LIBRARIES if library is None else (library,):
        try:
            module = importlib.import_module(name)
        except ImportError:
            continue
        columns = columns_of(result, of)
        return module.table(columns) if name == "pyarrow" else module.DataFrame(columns)
    raise UserError(f"to_frame({library!r}): {library} is not installed; pip install {library}")


def columns_of(result: Result, of: Literal["agent", "link"] = "agent") -> dict[str, list[Any]]:
    """Return the table as column name -> values, in the graph's node order, with None for gaps."""
    columns: dict[str, dict[str, float]] = {}
    for quantity in result.quantities:
        if quantity.of != of:
            continue
        for name, amounts in (
            (quantity.name, quantity.values),
            (f"{quantity.name}_target", quantity.targets),
        ):
            several = max(map(len, amounts.values()), default=0) > 1
            for row, numbers in amounts.items():
                for k, number in enumerate(numbers):
                    columns.setdefault(f"{name}.{k}" if several else name, {})[row] = number
    there = {row for column in columns.values() for row in column}
    nodes = result.nodes if of == "agent" else {}
    rows = [*(row for row in nodes if row in there), *sorted(there - nodes.keys())]
    return {
        of: [nodes.get(row, row) for row in rows],
        **{name: [column.get(row) for row in rows] for name, column in columns.items()},
    }
