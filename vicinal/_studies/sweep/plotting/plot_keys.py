"""Choose the columns that tell a figure's points and lines apart, also in tables that a user has joined."""

import math
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._caller.request.notices import log_notice
from vicinal._studies.sweep.options import (
    EXPECTED_COLUMN,
    MECHANISM_METRICS,
    METHOD_COLUMN,
    PARTIAL_COUNTS,
    SAMPLE_COLUMN,
    SCALE_COLUMN,
)
from vicinal._studies.sweep.plotting.statistics import group_by_combination
from vicinal._studies.sweep.running.cell import RESULT_COLUMNS
from vicinal._studies.sweep.running.recorded_columns import is_curve_column
from vicinal.errors import UserError

if TYPE_CHECKING:
    import pyarrow as pa

    from vicinal._studies.sweep.running.cell import MetricsRow

# The columns other than curves that may follow ``error``. All but the first do so only up to version 0.20.
_LATE_COLUMNS = ("hash", *PARTIAL_COUNTS, SCALE_COLUMN, "rounds_to_tolerance", METHOD_COLUMN)
_USUAL_COLUMNS = {*RESULT_COLUMNS, EXPECTED_COLUMN, SAMPLE_COLUMN}


def list_grid_keys(table: pa.Table) -> list[str]:
    """Return the keys of a sweep's grid."""
    names: list[str] = table.column_names
    return names[names.index("cell") + 1 : names.index("seed")]


def list_added_columns(table: pa.Table) -> list[str]:
    """Return the columns of single values that a user has put before or after those of a sweep."""
    names = table.column_names
    return [
        name
        for name in (*names[: names.index("cell")], *names[names.index("error") + 1 :])
        if not (name in _LATE_COLUMNS or is_curve_column(name) or _is_compound(table[name].type))
        and not name.startswith("__index_level_")  # an index of pandas that has no name
    ]


def list_own_metrics(table: pa.Table) -> list[str]:
    """Return the columns from ``metrics``, and those of the mechanism, which a table cannot tell apart."""
    names = table.column_names
    between = names[names.index("seed") + 1 : names.index("error")]
    has_mechanism = set(MECHANISM_METRICS) <= set(names)
    usual = _USUAL_COLUMNS if has_mechanism else _USUAL_COLUMNS.difference(MECHANISM_METRICS)
    return [name for name in between if "." not in name and name not in usual]


def _is_compound(kind: pa.DataType) -> bool:
    """Return whether a column's values are lists or dicts, as the intervals of ``pandas.cut`` are."""
    import pyarrow as pa

    if pa.types.is_dictionary(kind):
        kind = kind.value_type
    return bool(pa.types.is_nested(getattr(kind, "storage_type", kind)))


def find_table_labels(
    rows: Sequence[MetricsRow], keys: Sequence[str], added: Sequence[str], x: str | None
) -> list[str]:
    """Return those of the ``added`` columns that tell joined tables apart where ``keys`` do not.

    Each sweep numbers its rows in ``cell``, so the repeats of a number count the tables. A column with more
    values than that is a result of the runs.
    """
    tables = max(Counter(row["cell"] for row in rows).values())
    values = {name: {row[name] for row in rows} for name in added}
    candidates = [name for name in added if len(values[name]) <= tables and None not in values[name]]
    run_number = "seed" if count_repeats(rows, [*keys, "seed"]) else "cell"
    labels: list[str] = []
    for name in sorted(candidates, key=lambda name: (len(values[name]), name != x)):
        known = [*keys, *labels, run_number]
        if count_repeats(rows, [*known, name]) < count_repeats(rows, known):
            labels.append(name)
    labels = [name for name in added if name in labels]
    return labels if run_number == "seed" else _split_different_seeds(rows, keys, labels, x)


def _split_different_seeds(
    rows: Sequence[MetricsRow], keys: Sequence[str], labels: list[str], x: str | None
) -> list[str]:
    """Return the labels by which to split tables that share no seed. Those may be batches of one study, so
    they stay pooled, with a notice, unless ``x`` is a column besides the keys.
    """
    if not labels or count_repeats(rows, [*keys, *labels, "cell", x or "cell"]):
        return []
    if x is not None and x not in keys:
        return labels
    text = (
        f"plot_sweep: the joined tables have different seeds, so they are pooled as one study, although "
        f"they differ in {', '.join(labels)}; to tell them apart, pass x={labels[0]!r}, or plot each alone"
    )
    log_notice(Notice("interpreted-input", text))
    return []


def count_repeats(rows: Sequence[MetricsRow], columns: Sequence[str]) -> int:
    """Return the number of rows that agree with an earlier one in these columns."""
    return len(rows) - len(group_by_combination(rows, columns))


def warn_if_pooled(rows: Sequence[MetricsRow], keys: Sequence[str]) -> bool:
    """Give a notice if a seed occurs twice in a combination of ``keys``. Return whether one does."""
    repeats = count_repeats(rows, [*keys, "seed"])
    if repeats:
        text = (
            f"plot_sweep: {repeats} of {len(rows)} rows have the same {', '.join([*keys, 'seed'])} as "
            "another, and are pooled with it. To tell joined tables apart, give each a column with one "
            "value, as in table.assign(n=20)"
        )
        log_notice(Notice("interpreted-input", text))
    return repeats > 0


def place_rows(rows: Sequence[MetricsRow], keys: Sequence[str], x: str) -> list[MetricsRow]:
    """Return the rows that have a value of the column ``x``, and give a notice of any others.

    A run that raised an error has counted no agents. It takes the value that the rest of its combination
    shares, so that the figure can show it as failed.

    Raises:
        UserError: if no row has a value.
    """
    placed = []
    for group in group_by_combination(rows, keys).values():
        values = [row[x] for row in group if _is_position(row[x])]
        for row in group:
            if _is_position(row[x]):
                placed.append(row)
            elif row["error"] is not None and len(set(values)) == 1:
                placed.append(row | {x: values[0]})
    if not placed:
        raise UserError(f"x {x}: no row has a value in this column")
    if missing := len(rows) - len(placed):
        text = f"plot_sweep: {missing} of {len(rows)} rows have no value of {x}, and are left out"
        log_notice(Notice("doubtful-record", text))
    return placed


def _is_position(value: Any) -> bool:
    return math.isfinite(value) if isinstance(value, float) else value is not None


def find_replaced_key(rows: Sequence[MetricsRow], keys: Sequence[str], x: str) -> str | None:
    """Return the numeric key for which the column ``x`` stands, such as ``n`` for ``agents``, or None.

    Along each line of the other keys, every value of that key has one value of ``x``, which is its own.
    """
    combinations = len(group_by_combination(rows, keys))
    if len(group_by_combination(rows, [*keys, x])) > combinations:
        return None
    for key in keys:
        others = [other for other in keys if other != key]
        is_numeric = all(type(row[key]) in (int, float) for row in rows)
        varies = len(group_by_combination(rows, others)) < combinations
        if is_numeric and varies and len(group_by_combination(rows, [*others, x])) == combinations:
            return key
    return None
