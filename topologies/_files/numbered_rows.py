"""Read an edge list below a line that begins with #, which may be a comment or the header of numbered rows.

Both readings are released, so no further guess may choose between them. A notice names the other one.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from statistics import mode

from vicinal.interface.errors import format_for_error
from vicinal.topologies._files.cells import Rows, split_into_rows
from vicinal.topologies._files.edge_lists import (
    COLUMNS_HINT,
    MAX_HEADER_SEARCH_ROWS,
    detect_edge_columns,
    has_tail_before_head,
    locate_usual_ends,
    names_both_ends,
    names_weight,
)
from vicinal.topologies._files.graph_data import EdgeListColumns, TableReading

_NUMBER_HEADING = re.compile(r" *# *([,;|\t])")
_FRACTION = re.compile(r"-?\d*[.,]0*[1-9]\d*")
_SAMPLED_ROWS = 100  # So many rows show a table's form, by plain choice.
_DOUBTED_COMMENTS = 100  # A notice considers so many comments nearest to the table, by plain choice.
# SNAP and many scripts write these comments above the first two columns, also if a weight follows.
_USUAL_COMMENTS = (["#", "FromNodeId", "ToNodeId"], ["#", "u", "v"])


def split_graph_table(text: str, *, blanks: bool, names: Sequence[str] | None) -> tuple[Rows, str]:
    """Return a table's rows and its separator.

    A line such as ``#,from,to`` is the header if it stands where a header would, and names both ends of an
    edge. ``names`` are the user's headings of those ends. If no row has them, a comment above may.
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
            return [*above, (k, cells), *below], separator
        break
    rows, separator = split_into_rows(text, blanks=blanks)
    if names and not any(names_both_ends(cells, names) for _, cells in rows[:MAX_HEADER_SEARCH_ROWS]):
        for k, cells in _list_comments_as_headers(text, rows, separator):
            cells[0] = next((name for name in names if name.startswith("#") and name not in cells), cells[0])
            if names_both_ends(cells, names):
                return sorted([(k, cells), *rows]), separator
    return rows, separator


def describe_other_reading(table: TableReading, separator: str) -> str | None:
    """Name a header that may be a comment, or a comment that may be the header, if that changes edges."""
    if table.columns.row >= 0:
        k, cells = table.rows[table.columns.row]
        is_like_comment = table.text.split("\n", k)[k - 1].lstrip().startswith("#")
        if is_like_comment and _moves_ends(cells, table.rows[table.columns.row + 1 :]):
            advice = f"set columns = {format_for_error(cells[:2])}"
            return f"Line {k} is taken for the header; if it is a comment, {advice}"
        return None
    for k, cells in islice(_list_comments_as_headers(table.text, table.rows, separator), _DOUBTED_COMMENTS):
        ends = _locate_ends(cells)
        if ends and _moves_ends(cells, table.rows):
            advice = f"set columns = {format_for_error([cells[end] for end in ends])}"
        elif separator != " " and cells[0] == "#" and len(cells) == _measure_width(table.rows):
            advice = COLUMNS_HINT
        else:
            continue
        return f"Line {k} is taken for a comment; if it is the header, {advice}"
    return None


def _locate_ends(header: Sequence[str]) -> tuple[int, int] | None:
    """Return the positions of the ends in the order for ``columns``, in which a tail may come first."""
    if (ends := locate_usual_ends(header)) is None:
        return None
    return ends[::-1] if has_tail_before_head(header, EdgeListColumns(0, *ends)) else ends


def _moves_ends(header: Sequence[str], rows: Rows) -> bool:
    """Does a header give other edges than the first two columns do, and name no weight after them?"""
    ends = _locate_ends(header)
    if ends is None or ends == (0, 1) or any(map(names_weight, header[max(ends) + 1 :])):
        return False
    a, b = ends
    whole = [cells for _, cells in rows if len(cells) > max(a, b)]
    return {(cells[a], cells[b]) for cells in whole} != {(cells[0], cells[1]) for cells in whole}


def _list_comments_as_headers(text: str, rows: Rows, separator: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the number and the cells of each line with # above the table, from the nearest upwards.

    Between blanks, # heads a column of its own only if the rows have room for one.
    """
    first = next((k for k, cells in rows if sum(map(bool, cells)) > 1), 1)
    width = _measure_width(rows) if rows else 0
    for k, line in reversed(list(enumerate(text.split("\n", first)[: first - 1], 1))):
        if not line.lstrip().startswith("#"):
            continue
        words = line.split() if separator == " " else line.split(separator)
        cells = [" ".join(word.split()).strip('"') for word in words]
        cells[0] = cells[0].lstrip("# ") or "#"
        has_room = len(cells) <= width and cells not in _USUAL_COMMENTS
        if separator == " " and cells[0] == "#" and not has_room:
            del cells[0]
        if len(cells) > 1:
            yield k, cells


def _measure_width(rows: Rows) -> int:
    return mode(len(cells) for _, cells in rows[:_SAMPLED_ROWS])


def _fits_between(header: Sequence[str], above: Rows, below: Rows, names: Sequence[str] | None) -> bool:
    """Is a line as wide as the rows below it, with at most a title above it and no other header?"""
    if not below or len(header) != _measure_width(below):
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
