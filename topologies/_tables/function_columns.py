"""Give a utility function those columns of its row that its signature names."""

from collections.abc import Callable, Collection
from inspect import Parameter
from typing import Any

from vicinal._base.annotations import read_signature
from vicinal._base.notice import Notice
from vicinal.interface.errors import format_name_list, invalid


def match_columns_to_signature(
    rows: list[dict[str, Any]], function: Callable[..., object], reserved: Collection[str], notes: list[str]
) -> None:
    """Rename the columns of the rows that have this function to its parameters, and drop the unused ones.

    Args:
        reserved: the keys that vicinal reads itself, such as ``times``.
    Raises:
        Invalid: if a column is unused while a parameter takes its default, since it may be misspelt.
    """
    try:
        _amount, *parameters = read_signature(function, follow_wrapped=False).parameters.values()
    except TypeError, ValueError:  # It has no signature, so only calling it can show what it takes.
        return
    named = [p for p in parameters if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY)]
    required = [p.name for p in named if p.default is Parameter.empty]
    optional = [p.name for p in named if p.default is not Parameter.empty]
    if any(p.kind is p.VAR_KEYWORD for p in parameters):
        _correct_letter_case(rows, required, optional)
        return
    known = [*required, *optional, *sorted(reserved)]
    _correct_letter_case(rows, known)
    headings = _list_headings(rows)
    unused = [heading for heading in headings if heading not in known]
    if not unused:
        return
    name = rows[0]["function"]
    if defaults := [parameter for parameter in optional if parameter not in headings]:
        raise invalid(
            "utilities",
            f"{name} does not take the column {unused[0]!r}, "
            f"and uses its default for {format_name_list(defaults)}",
            "a column for each parameter, or no other columns, since one may be misspelt",
        )
    text = f"columns that are not read for {name}: {format_name_list(unused)}"
    notes.append(Notice("unused-input", text))
    for row in rows:
        for column in [column for column in row if column.partition(".")[0] in unused]:
            del row[column]


def _list_headings(rows: list[dict[str, Any]]) -> list[str]:
    """Return the names of the columns, with one for the parts of a list such as ``w.0`` and ``w.1``."""
    return list(dict.fromkeys(column.partition(".")[0] for row in rows for column in row))


def _correct_letter_case(
    rows: list[dict[str, Any]], names: Collection[str], taken: Collection[str] = ()
) -> None:
    """Give each name that has no column the one that differs only in case, unless that is ``taken``."""
    for name in names:
        headings = _list_headings(rows)
        alike = [x for x in headings if x.casefold() == name.casefold() and x not in (*names, *taken)]
        if name in headings or not alike:
            continue
        if len(alike) > 1:
            raise invalid(
                "utilities", f"the columns {alike[0]!r} and {alike[1]!r} both give {name}", "one of them"
            )
        for row in rows:
            for column in [column for column in row if column.partition(".")[0] == alike[0]]:
                row[name + column.removeprefix(alike[0])] = row.pop(column)
