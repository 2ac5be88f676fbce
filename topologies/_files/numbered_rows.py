"""Read the header of an edge list whose first column numbers the rows and is headed #, like a comment."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Sequence
from statistics import mode

from vicinal.node._notice import Notice
from vicinal.topologies._files.cells import Rows, split_into_rows
from vicinal.topologies._files.edge_lists import COLUMNS_HINT, MAX_HEADER_SEARCH_ROWS, names_both_ends

_NUMBER_HEADING = re.compile(r" *# *([,;|\t])")
_SAMPLED_ROWS = 100  # So many rows show a table's width, by plain choice.


def split_graph_table(
    text: str, *, blanks: bool, names: Sequence[str] | None
) -> tuple[Rows, str, Notice | None]:
    """Return a table's rows, its separator, and a notice if a comment may be its header.

    A line such as ``#,from,to`` is the header if the table is split at the same mark, the line is as wide as
    the rows, and it names both ends of an edge. ``names`` are the user's headings of those ends.
    """
    for k, mark, cells in _list_possible_headers(text):
        has_ends = names_both_ends(cells, names)
        lines = text.split("\n", k)
        if has_ends:
            lines[k - 1] = ""  # below a title, it would be refused as a comment among the rows
        rows, separator = split_into_rows("\n".join(lines), blanks=blanks)
        above = [row for row in rows[:MAX_HEADER_SEARCH_ROWS] if row[0] < k]
        below = rows[len(above) :]
        widths = [len(row) for _, row in below[:_SAMPLED_ROWS]]
        if separator != mark or not widths or len(cells) != mode(widths):
            continue
        if has_ends:
            return [*above, (k, cells), *below], separator, None
        doubt = f"Line {k} is taken for a comment; if it is the header, {COLUMNS_HINT}"
        return rows, separator, Notice("doubtful-file", doubt, advisory=True)
    return *split_into_rows(text, blanks=blanks), None


def _list_possible_headers(text: str) -> Iterator[tuple[int, str, list[str]]]:
    """Yield the number, the separator and the cells of each of the first lines whose first cell is #."""
    for k, line in enumerate(text.split("\n", MAX_HEADER_SEARCH_ROWS)[:MAX_HEADER_SEARCH_ROWS], 1):
        if heading := _NUMBER_HEADING.match(line):
            cells = next(csv.reader([line], delimiter=heading[1], skipinitialspace=True))
            yield k, heading[1], [" ".join(cell.split()) for cell in cells]
