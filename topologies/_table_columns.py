"""Match the columns of a user's table, which has one row per agent, to the parameters that the scenario's
environment expects. Unrelated columns are dropped.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import invalid, listed
from vicinal.interface.nearest import nearest
from vicinal.topologies.files._tabular import IDENTIFIER, REMARK, SUMMARY, WITH_UNIT, fold, fold_header

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

Rows = list[dict[str, Any]]


def match_parameters(rows: Rows, known: Collection[str], notes: list[str]) -> None:
    """Rename each column to the parameter in ``known`` that it matches, ignoring case, spaces and units.
    Remove unrelated columns. This modifies ``rows`` in place.

    A column that looks like a misspelling of an absent key is kept, so that validation reports it.
    """
    keys = {fold_header(key): key for key in sorted(known)}
    renamed, unknown = dict[str, str](), list[str]()
    for name in _columns(rows):
        head, dot, rest = name.partition(".")
        key = head if head in known else keys.get(fold_header(head))
        if key is None:
            unknown.append(name)
        elif (first := renamed.setdefault(key + dot + rest, name)) != name:
            raise invalid("utilities", f"the columns {first!r} and {name!r} both give {key}", "one of them")
    # Keep all columns if none matches a known parameter. Also keep them if the table names a custom utility
    # class, because that class may take any argument.
    if not renamed or "class" in renamed:
        return
    absent = sorted(set(known) - renamed.keys())
    unrelated = [n for n in unknown if _is_text(rows, n) or nearest(fold(n), absent) is None]
    _drop(rows, unrelated, notes)
    for row in rows:
        row.update({key: row.pop(name) for key, name in renamed.items() if name in row})


def keep_values(rows: Rows, declared: Collection[str], notes: list[str], *, scores: bool) -> None:
    """Remove the columns of a user's table that hold identifiers or remarks instead of agents' values.

    This modifies ``rows`` in place. If ``scores`` is true, columns that hold the sum or mean of the others
    are removed too. Columns named in ``declared`` are always kept.
    """
    columns, wanted = _columns(rows), set(map(fold, declared))
    numeric = [
        n for n in columns if not (_is_text(rows, n) or REMARK.fullmatch(n) or IDENTIFIER.fullmatch(n))
    ]
    others = [n for n in columns if n not in numeric and fold(n) not in wanted]
    # If the table has no numeric column, its data must be text, such as link names. In that case keep the
    # text columns, except those with a heading that marks them as remarks.
    if not numeric:
        others = [n for n in others if REMARK.fullmatch(n)]
    if scores:
        others += [n for n in numeric if fold(n) not in wanted and _is_summary(rows, n, numeric)]
    if len(others) < len(columns):
        _drop(rows, others, notes)


def _columns(rows: Rows) -> list[str]:
    return list(dict.fromkeys(name for row in rows for name in row))


def _is_text(rows: Rows, name: str) -> bool:
    """Return whether a column holds only words or dates. A cell such as "5 kW" counts as a number."""
    cells = (row[name] for row in rows if name in row)
    return all(hasattr(c, "isoformat") or (isinstance(c, str) and not WITH_UNIT.fullmatch(c)) for c in cells)


def _is_summary(rows: Rows, name: str, numeric: Sequence[str]) -> bool:
    """Return whether a table column is just the total or the mean of the other numeric columns.

    Such a column has a name like "total" or "mean", and in every row is within 5% of their sum or mean.
    """
    parts = [other for other in numeric if not SUMMARY.fullmatch(other)]
    if name in parts or not all(isinstance(row.get(n), int | float) for row in rows for n in numeric):
        return False
    return any(
        all(math.isclose(times * row[name], sum(row[n] for n in parts), rel_tol=0.05) for row in rows)
        for times in (1, len(parts))
    )


def _drop(rows: Rows, names: Sequence[str], notes: list[str]) -> None:
    if names:
        notes.append(f"columns that are not read: {listed(names)}")
    for row in rows:
        for name in names:
            row.pop(name, None)
