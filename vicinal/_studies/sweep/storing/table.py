"""Lay out the rows of a sweep as a table."""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._functions.answer_check import CONVERGENCE_MEASURES
from vicinal._results.record.measurements.arrow import nullable_column
from vicinal._studies.sweep.options import (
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
    SENT_METRICS,
    TRUTH_VALUES_KEY,
)
from vicinal._studies.sweep.planning.grid_values import convert_grid_values, find_column_type
from vicinal._studies.sweep.running.cell import (
    ATTRIBUTES_KEY,
    CONVERGENCE_NOTICES_KEY,
    INCONCLUSIVE_KEY,
    METRICS,
    NOTICE_NAMES_KEY,
    NOTICES_KEY,
    PRINTED_VERDICT_KEY,
    STATUS_COLUMNS,
    VERDICT_CASE_KEY,
)
from vicinal._studies.sweep.running.idle_rules import RETURNED_KEY
from vicinal._studies.sweep.running.recorded_columns import COUNT_PREFIXES, CURVE_PREFIXES, is_curve_column

if TYPE_CHECKING:
    import pyarrow as pa

    from vicinal._studies.sweep.planning.grid import Grid, SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow

# The keys of a row that hold no number to plot.
_NO_METRICS = (
    EXPECTED_COLUMN,
    METHOD_COLUMN,
    *STATUS_COLUMNS,
    INCONCLUSIVE_KEY,
    VERDICT_CASE_KEY,
    PRINTED_VERDICT_KEY,
    RETURNED_KEY,
    ATTRIBUTES_KEY,
    INPUTS_KEY,
    DIFFERENCES_KEY,
    TRUTH_VALUES_KEY,
    GRAPH_NOTICES_KEY,
    CONVERGENCE_NOTICES_KEY,
    NOTICES_KEY,
    NOTICE_NAMES_KEY,
    "digest of the expected labels",  # up to version 0.21
    # Only the rows of versions up to 0.20 have these.
    "advisory notices",
    "digest of the changed variables",
    "edition of the graph readers",
    "version of vicinal",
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
    and, if some run was asked for its curves, their columns. A row that lacks a column gets null.
    """
    import pyarrow as pa

    schema = _list_columns(rows, grid)
    return pa.table({name: nullable_column([row.get(name) for row in rows], kind) for name, kind in schema})


def _list_columns(rows: Sequence[MetricsRow], grid: Grid) -> list[tuple[str, pa.DataType]]:
    """Return the names and types of the columns of ``sweep.parquet``, in their order."""
    import pyarrow as pa

    kinds: dict[type | None, pa.DataType] = {
        bool: pa.bool_(),
        int: pa.int64(),
        float: pa.float64(),
        str: pa.string(),
    }
    values = convert_grid_values(grid)
    schema = [("cell", pa.int64())]
    schema += [(key, kinds[find_column_type(values[key].values())]) for key in grid]
    schema += [("seed", pa.int64())]
    extra_columns = dict.fromkeys(name for row in rows for name in row if name not in dict(schema))
    if EXPECTED_COLUMN in extra_columns:
        extra_columns |= dict.fromkeys(CONVERGENCE_MEASURES)  # a run that raised has none
    # A function has no metrics of mechanisms, so the user's own may be called `steps`, and be no count.
    counts = [x for x in COUNTS if all(isinstance(row.get(x), int | None) for row in rows)]
    types = dict.fromkeys((*counts, *SENT_METRICS, *PARTIAL_COUNTS, LOST_COLUMN, SAMPLE_COLUMN), pa.int64())
    types |= dict.fromkeys(_list_truth_columns(rows), pa.bool_())
    schema += [
        (name, types.get(name, pa.float64()))
        for name in dict.fromkeys([*METRICS, *extra_columns])
        if name in extra_columns and name not in _NO_METRICS and not is_curve_column(name)
    ]
    if EXPECTED_COLUMN in extra_columns:
        schema.append((EXPECTED_COLUMN, pa.bool_()))
    if METHOD_COLUMN in extra_columns:
        schema.append((METHOD_COLUMN, pa.string()))
    schema += [(name, pa.bool_() if name == "kept" else pa.string()) for name in STATUS_COLUMNS]
    return schema + _list_curve_columns(extra_columns)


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
        for name in extra_columns
        if name.startswith(CURVE_PREFIXES)
    ]
    return schema
