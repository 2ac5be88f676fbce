"""Read the header of an edge list whose first column numbers the rows and is headed #, like a comment."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Sequence
from statistics import mode

from vicinal.node._notice import Notice
from vicinal.topologies._files.cells import Rows, split_into_rows
from vicinal.topologies._files.edge_lists import (
    COLUMNS_HINT,
    MAX_HEADER_SEARCH_ROWS,
    detect_edge_columns,
    names_both_ends,
)

_NUMBER_HEADING = re.compile(r" *# *([,;|\t])")
_FRACTION = re.compile(r"-?\d*[.,]0*[1-9]\d*")
_SAMPLED_ROWS = 100  # So many rows show a table's form, by plain choice.


def split_graph_table(
    text: str, *, blanks: bool, names: Sequence[str] | None
) -> tuple[Rows, str, Notice | None]:
    """Return a table's rows, its separator, and a notice if a comment may be its header.

    A line such as ``#,from,to`` is the header if it stands where a header would, and names both ends of an
    edge. ``names`` are the user's headings of those ends.
    """
    for k, mark, cells in _list_possible_headers(text):
        lines = text.split("\n", k)
        lines[k - 1] = ""  # below a title, it would be refused as a comment among the rows
        rows, separator = split_into_rows("\n".join(lines), blanks=blanks)
        above = [row for row in rows[:MAX_HEADER_SEARCH_ROWS] if row[0] < k]
        below = rows[len(above) :]
        if separator != mark or not _fits_between(cells, above, below[:_SAMPLED_ROWS], names):
            continue
        if names_both_ends(cells, names) and (names or not _contradicts(below[:_SAMPLED_ROWS], cells)):
            return [*above, (k, cells), *below], separator, None
        doubt = f"Line {k} is taken for a comment; if it is the header, {COLUMNS_HINT}"
        return *split_into_rows(text, blanks=blanks), Notice("doubtful-file", doubt, advisory=True)
    return *split_into_rows(text, blanks=blanks), None


def _fits_between(header: Sequence[str], above: Rows, below: Rows, names: Sequence[str] | None) -> bool:
    """Is a line as wide as the rows below it, with at most a title above it and no other header?"""
    if not below or len(header) != mode(len(cells) for _, cells in below):
        return False
    is_first = all(sum(map(bool, cells)) < 2 for _, cells in above)
    return is_first and not names_both_ends(below[0][1], names)


def _contradicts(rows: Rows, header: list[str]) -> bool:
    """Do the rows show that # begins a comment on their first two columns, which a weight follows?

    Then a row's number would repeat, or an end of an edge would be a fraction. Or the two ends would share no
    node, although most numbers of rows recur as nodes.
    """
    columns = detect_edge_columns([(0, header)])
    whole = [cells for _, cells in rows if len(cells) == len(header)]
    numbers = [cells[0] for cells in whole if cells[0]]
    sources, targets = ({cells[k] for cells in whole} for k in (columns.a, columns.b))
    if len(set(numbers)) < len(numbers) or any(map(_FRACTION.fullmatch, sources | targets)):
        return True
    return sources.isdisjoint(targets) and 2 * len(sources.intersection(numbers)) > len(whole)


def _list_possible_headers(text: str) -> Iterator[tuple[int, str, list[str]]]:
    """Yield the number, the separator and the cells of each of the first lines whose first cell is #."""
    for k, line in enumerate(text.split("\n", MAX_HEADER_SEARCH_ROWS)[:MAX_HEADER_SEARCH_ROWS], 1):
        if heading := _NUMBER_HEADING.match(line):
            cells = next(csv.reader([line], delimiter=heading[1], skipinitialspace=True))
            yield k, heading[1], [" ".join(cell.split()) for cell in cells]
