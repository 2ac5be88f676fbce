"""Convert between a sweep's table, whose columns have one type each, and a user's data frame."""

import importlib
from typing import TYPE_CHECKING, Any

from vicinal._show.data_frame import arrow_to_frame
from vicinal._studies.sweep.options import AGENT_KEY
from vicinal._studies.sweep.planning.grid_values import distinguish_equal_labels, find_column_type, read_value

if TYPE_CHECKING:
    import pyarrow as pa

    from vicinal._studies.sweep.prepared_sweep import PreparedSweep


def to_frame(table: pa.Table, sweep: PreparedSweep, library: str) -> Any:
    """Return a sweep's table as a frame. One of pandas holds the grid's values as they were given."""
    frame = arrow_to_frame(table, library)
    if library != "pandas":
        return frame
    pandas = importlib.import_module(library)
    cells = [dict(sweep.cells[number].values) for number in frame["cell"]]
    for key in sweep.grid.keys() - {AGENT_KEY}:
        given = {text: read_value(text, sweep.arrays) for text in sweep.grid[key]}
        if find_column_type(given.values()) is None or any(value is None for value in given.values()):
            frame[key] = pandas.Series([given[cell[key]] for cell in cells], dtype=object)
    return frame


def from_frame(runs: Any) -> pa.Table:
    """Return a frame from ``sweep`` as a table. Values of the grid that no column holds become labels."""
    if hasattr(runs, "to_arrow"):
        return runs.to_arrow()
    if hasattr(runs, "iloc") and {"cell", "seed"} <= set(names := list(runs.columns)):
        keys = names[names.index("cell") + 1 : names.index("seed")]
        columns = {key: runs[key].tolist() for key in keys if runs[key].dtype == object}
        runs = runs.assign(**{key: _label(x) for key, x in columns.items() if find_column_type(x) is None})
    import pyarrow as pa

    return pa.table(runs)


def _label(values: list[object]) -> list[str | None]:
    distinct = {repr(value): str(value) for value in values}
    labels = dict(zip(distinct, distinguish_equal_labels(list(distinct.values())), strict=True))
    return [labels[repr(value)] for value in values]
