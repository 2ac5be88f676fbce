"""Lay out the rows of a sweep as a table."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._functions.answer_check import CONVERGENCE_MEASURES
from vicinal.runner._record.measurements.arrow import nullable_column
from vicinal.runner._sweep.options import (
    COUNTS,
    CURVE_COLUMNS,
    CURVE_COUNTS,
    CURVE_ENDING,
    CURVE_LABEL,
    CURVE_MEASUREMENTS,
    CURVE_TOLERANCE,
    DIFFERENCES_KEY,
    EXPECTED_COLUMN,
    GRAPH_NOTICES_KEY,
    INPUTS_KEY,
    LOST_COLUMN,
    METHOD_COLUMN,
    PARTIAL_COUNTS,
    SAMPLE_COLUMN,
    SCALE_COLUMN,
    SENT_METRICS,
    TRUTH_VALUES_KEY,
    VARIABLES_KEY,
    VERSION_KEY,
)
from vicinal.runner._sweep.planning.grid import SweepCell, convert_grid_values
from vicinal.runner._sweep.running.cell import (
    ATTRIBUTES_KEY,
    CONVERGENCE_NOTICES_KEY,
    INCONCLUSIVE_KEY,
    LABELS_KEY,
    METRICS,
    NOTICE_NAMES_KEY,
    NOTICES_KEY,
    PRINTED_VERDICT_KEY,
    READERS_KEY,
    STATUS_COLUMNS,
)
from vicinal.runner._sweep.running.idle_rules import RETURNED_KEY
from vicinal.runner._sweep.running.recorded_columns import (
    COUNT_PREFIXES,
    CURVE_PREFIXES,
    LAST_PREFIXES,
    RETURNED_PREFIX,
    is_curve_column,
)

if TYPE_CHECKING:
    import pyarrow as pa

    from vicinal.runner._sweep.planning.grid import Grid
    from vicinal.runner._sweep.running.cell import MetricsRow

# The keys of a row that hold no number to plot.
_NO_METRICS = (
    EXPECTED_COLUMN,
    METHOD_COLUMN,
    *STATUS_COLUMNS,
    INCONCLUSIVE_KEY,
    PRINTED_VERDICT_KEY,
    RETURNED_KEY,
    ATTRIBUTES_KEY,
    READERS_KEY,
    INPUTS_KEY,
    VARIABLES_KEY,
    DIFFERENCES_KEY,
    VERSION_KEY,
    TRUTH_VALUES_KEY,
    GRAPH_NOTICES_KEY,
    LABELS_KEY,
    CONVERGENCE_NOTICES_KEY,
    NOTICES_KEY,
    NOTICE_NAMES_KEY,
    "advisory notices",  # in rows of versions up to 0.20
)


def label_rows(
    done: Mapping[SweepCell, MetricsRow],
    cells: Sequence[SweepCell],
    grid: Grid,
    arrays: Mapping[str, Any] | None = None,
) -> Iterator[MetricsRow]:
    """Yield the parameters, seed and metrics of each finished run, in the order of ``cells``."""
    values = convert_grid_values(grid, arrays)
    for number, cell in enumerate(cells):
        if (row := done.get(cell)) is not None:
            yield {"cell": number, **{k: values[k][v] for k, v in cell.values}, "seed": cell.seed, **row}


def build_table(rows: Sequence[MetricsRow], grid: Grid) -> pa.Table:
    """Return the table of the rows from ``label_rows``.

    The columns are the parameters, the seed, ``METRICS``, the mechanism's own metrics, ``STATUS_COLUMNS``
    and, if some run was asked for its curves, their columns. ``PARTIAL_COUNTS`` come last. A row that lacks a
    column gets null.
    """
    import pyarrow as pa

    schema = _list_columns(rows, grid)
    return pa.table({name: nullable_column([row.get(name) for row in rows], kind) for name, kind in schema})


def _list_columns(rows: Sequence[MetricsRow], grid: Grid) -> list[tuple[str, pa.DataType]]:
    """Return the names and types of the columns of ``sweep.parquet``, in their order."""
    import pyarrow as pa

    kinds = {int: pa.int64(), float: pa.float64(), str: pa.string()}
    values = convert_grid_values(grid)
    schema = [("cell", pa.int64())]
    schema += [(key, kinds[type(next(iter(values[key].values())))]) for key in grid]
    schema += [("seed", pa.int64())]
    schema += [(m, pa.int64() if m in COUNTS else pa.float64()) for m in METRICS]
    extra_columns = dict.fromkeys(key for row in rows for key in row if key not in dict(schema))
    if EXPECTED_COLUMN in extra_columns:
        extra_columns |= dict.fromkeys(CONVERGENCE_MEASURES)  # rows of earlier versions lack some
    types = dict.fromkeys((*SENT_METRICS, *PARTIAL_COUNTS, LOST_COLUMN, SAMPLE_COLUMN), pa.int64())
    types |= dict.fromkeys(_list_truth_columns(rows), pa.bool_())
    schema += [
        (name, types.get(name, pa.float64()))
        for name in extra_columns
        if name not in _NO_METRICS and not is_curve_column(name)
    ]
    if EXPECTED_COLUMN in extra_columns:
        schema.append((EXPECTED_COLUMN, pa.bool_()))
    schema += [(name, pa.bool_() if name == "kept" else pa.string()) for name in STATUS_COLUMNS]
    schema += _list_curve_columns(extra_columns)
    _move_newer_columns_last(schema, extra_columns)
    if METHOD_COLUMN in extra_columns:
        schema.append((METHOD_COLUMN, pa.string()))
    return schema


def _list_truth_columns(rows: Sequence[MetricsRow]) -> list[str]:
    """Return the names for which the user's ``metrics`` has given only truth values."""
    names = {name for row in rows for name in row.get(TRUTH_VALUES_KEY, ())}
    return [name for name in names if all(isinstance(row.get(name), bool | None) for row in rows)]


def _list_curve_columns(extra_columns: Mapping[str, object]) -> list[tuple[str, pa.DataType]]:
    import pyarrow as pa

    schema: list[tuple[str, pa.DataType]] = []
    if extra_columns.keys() & CURVE_COLUMNS:
        schema += [(name, pa.list_(pa.int64())) for name in CURVE_COUNTS]
        schema += [(name, pa.list_(pa.float64())) for name in CURVE_MEASUREMENTS]
        schema += [
            (CURVE_LABEL, pa.string()),
            (CURVE_TOLERANCE, pa.float64()),
            (CURVE_ENDING, pa.string()),
        ]
    schema += [
        (name, pa.list_(pa.int64() if name.startswith(COUNT_PREFIXES) else pa.float64()))
        for name in sorted(extra_columns, key=lambda name: name.startswith(LAST_PREFIXES))
        if name.startswith(CURVE_PREFIXES)
    ]
    return schema


def _move_newer_columns_last(
    schema: list[tuple[str, pa.DataType]], extra_columns: Mapping[str, object]
) -> None:
    if EXPECTED_COLUMN not in extra_columns:
        # Consensus has gained this column, and programs may rely on the positions of the others.
        schema.sort(key=lambda column: column[0] == "rounds_to_tolerance")
    schema.sort(key=lambda column: column[0].startswith(RETURNED_PREFIX))
    requested = SENT_METRICS.keys() if "sent.bytes" in extra_columns else ()
    schema.sort(key=lambda column: column[0] in PARTIAL_COUNTS and column[0] not in requested)
    if EXPECTED_COLUMN in extra_columns:
        schema.sort(key=lambda column: column[0] == SCALE_COLUMN)
