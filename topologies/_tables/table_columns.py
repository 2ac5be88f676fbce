"""Match the columns of a user's table, which has one row per agent, to the parameters that the scenario's
environment expects. Unrelated columns are dropped.
"""

import math
from collections.abc import Collection, Sequence
from typing import Any

from vicinal.interface.errors import format_name_list, invalid
from vicinal.interface.suggestions import closest_name
from vicinal.topologies._files.table_loading import (
    ID_COLUMN_PATTERN,
    NUMBER_WITH_UNIT_PATTERN,
    REMARK_COLUMN_PATTERN,
    SUMMARY_LABEL_PATTERN,
    normalise_column_name,
    normalise_name,
)

type Rows = list[dict[str, Any]]
# Optional parameters that unrelated columns, such as "max power", resemble too often to count as misspelt.
EXACT_PARAMETERS = frozenset({"min_power"})


def match_columns_to_parameters(rows: Rows, known: Collection[str], notes: list[str]) -> None:
    """Rename each column to the parameter in ``known`` that it matches, ignoring case, spaces and units.
    Remove unrelated columns. This modifies ``rows`` in place.

    A column that looks like a misspelling of an absent key is kept, so that validation reports it.
    """
    keys = {normalise_column_name(key): key for key in sorted(known)}
    renamed, unknown = dict[str, str](), list[str]()
    for name in _column_names(rows):
        # A point in a unit, as in "EUR/MWh incl. VAT", does not begin a nested key.
        head, dot, rest = (name, "", "") if normalise_column_name(name) in keys else name.partition(".")
        key = head if head in known else keys.get(normalise_column_name(head))
        if key is None:
            unknown.append(name)
        elif (first := renamed.setdefault(key + dot + rest, name)) != name:
            raise invalid("utilities", f"the columns {first!r} and {name!r} both give {key}", "one of them")
    # Keep all columns if none matches a known parameter. Also keep them if the table names a custom utility
    # class, because that class may take any argument.
    if not renamed or "class" in renamed:
        return
    absent = sorted(set(known) - renamed.keys() - EXACT_PARAMETERS)
    unrelated = [
        n for n in unknown if _is_text_column(rows, n) or closest_name(normalise_name(n), absent) is None
    ]
    _drop_columns(rows, unrelated, notes)
    for row in rows:
        row.update({key: row.pop(name) for key, name in renamed.items() if name in row})


def drop_non_value_columns(rows: Rows, declared: Collection[str], notes: list[str], *, scores: bool) -> None:
    """Remove the columns of a user's table that hold identifiers or remarks instead of agents' values.

    This modifies ``rows`` in place. If ``scores`` is true, columns that hold the sum or mean of the others
    are removed too. Columns named in ``declared`` are always kept.
    """
    columns, wanted = _column_names(rows), set(map(normalise_name, declared))
    numeric = [
        n
        for n in columns
        if not (
            _is_text_column(rows, n) or REMARK_COLUMN_PATTERN.fullmatch(n) or ID_COLUMN_PATTERN.fullmatch(n)
        )
    ]
    others = [n for n in columns if n not in numeric and normalise_name(n) not in wanted]
    # If the table has no numeric column, its data must be text, such as link names. In that case keep the
    # text columns, except those with a heading that marks them as remarks.
    if not numeric:
        others = [n for n in others if REMARK_COLUMN_PATTERN.fullmatch(n)]
    if scores:
        others += [
            n for n in numeric if normalise_name(n) not in wanted and _is_summary_column(rows, n, numeric)
        ]
    if len(others) < len(columns):
        _drop_columns(rows, others, notes)


def _column_names(rows: Rows) -> list[str]:
    return list(dict.fromkeys(name for row in rows for name in row))


def _is_text_column(rows: Rows, name: str) -> bool:
    """Return whether a column holds only words or dates. A cell such as "5 kW" counts as a number."""
    cells = (row[name] for row in rows if name in row)
    return all(
        hasattr(c, "isoformat") or (isinstance(c, str) and not NUMBER_WITH_UNIT_PATTERN.fullmatch(c))
        for c in cells
    )


def _is_summary_column(rows: Rows, name: str, numeric: Sequence[str]) -> bool:
    """Return whether a table column is just the total or the mean of the other numeric columns.

    Such a column has a name like "total" or "mean", and in every row is within 5% of their sum or mean.
    """
    parts = [other for other in numeric if not SUMMARY_LABEL_PATTERN.fullmatch(other)]
    if name in parts or not all(isinstance(row.get(n), int | float) for row in rows for n in numeric):
        return False
    return any(
        all(math.isclose(times * row[name], sum(row[n] for n in parts), rel_tol=0.05) for row in rows)
        for times in (1, len(parts))
    )


def _drop_columns(rows: Rows, names: Sequence[str], notes: list[str]) -> None:
    if names:
        notes.append(f"columns that are not read: {format_name_list(names)}")
    for row in rows:
        for name in names:
            row.pop(name, None)
