"""Find a second sensible reading of a graph's table, for which the file is refused.

Each description names the place, both readings, and the keys or edits that settle them. ``key`` is the
scenario table that names the file, such as ``topology``.
"""

import re
from collections.abc import Sequence
from itertools import takewhile
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.topologies._files.count_lines import describe_line_of_counts
from vicinal.topologies._files.doubtful_names import describe_fragment
from vicinal.topologies._files.edge_lists import (
    counts_rows,
    is_fractional,
    is_number,
    list_unread_columns,
    names_both_ends,
    names_state,
    names_weight,
)
from vicinal.topologies._files.matrix_layouts import find_square, has_empty_diagonal

if TYPE_CHECKING:
    from vicinal.topologies._files.graph_data import GraphData, TableReading

_PLACEHOLDER_FACTOR = 10  # an entry so much larger than all others probably stands for infinity
_USUAL_PLACEHOLDER = re.compile(r"-1|9{3,}")
_PLAIN_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]*)?([eE][-+]?[0-9]+)?")


def find_second_reading(
    graph: GraphData, key: str, *, has_format: bool, has_columns: bool, is_edge_file: bool
) -> str | None:
    """Return the strongest sign that the author of a table meant another graph, with its remedies, or None.

    A stated format, stated columns or a known header settle the layout. They do not settle the separator, and
    make neither a name of a fragment nor an edge of a line of counts.

    Args:
        is_edge_file: whether the suffix stands for a list of edges without a header, as networkx writes it.
    """
    table = graph.table
    if table is None:  # other formats declare their nodes and edges
        return None
    if table.form == "matrix":
        return _describe_full_matrix(graph, key, is_stated=has_format)
    is_settled = has_format or table.columns.is_recognised
    if is_edge_file and len({len(cells) for _, cells in table.rows}) == 1:
        is_settled = is_settled or _describe_matrix(graph, table, key) is None
    may_have_header = not is_edge_file and not (has_format and table.form == "adjacency")
    return (
        describe_line_of_counts(graph, table)
        or describe_fragment(graph, table)
        or (None if is_settled else _describe_unsplit_lines(graph, table, key))
        or (None if is_settled else _describe_matrix(graph, table, key))
        or (_describe_header(table, key, has_columns=has_columns) if table.columns.row >= 0 else None)
        or (_describe_lone_first_line(table, key) if may_have_header and table.columns.row < 0 else None)
        or (None if is_settled or table.columns.row >= 0 else _describe_further_cells(graph, table, key))
    )


def _advise_columns(key: str, ends: Sequence[str] = ("FROM", "TO")) -> str:
    return f"name the columns of the ends, as in {key}.columns = {format_for_error(ends)}"


def _describe_unsplit_lines(graph: GraphData, table: TableReading, key: str) -> str | None:
    """Name a table such as "a->b" or "a: b, c", whose lines all have two names in their first cell."""
    if graph.links and not all(": " in cells[0] for _, cells in table.rows):
        return None
    return (
        f"{table.quote_line(table.rows[0][0])} can have one name or several in its first cell. Separate the "
        f'names with commas alone, and not with other marks, or else set {key}.format = "{table.form}"'
    )


def _describe_matrix(graph: GraphData, table: TableReading, key: str) -> str | None:
    """Name a square of numbers that has no loop as a matrix, or has one as a list."""
    matrix = find_square(table.rows)
    if matrix is None or len(matrix.body) < 3:
        return None
    if not has_empty_diagonal(matrix) and all(link.a != link.b for link in graph.links):
        return None
    return (
        f'Its square of numbers can be a matrix or a list. Set {key}.format = "matrix" or "{table.form}", or '
        f"give it a header, and {_advise_columns(key)}"
    )


def _has_data(cells: list[str]) -> bool:
    """Return whether the cells at the end of a row hold more than a comment."""
    text = "".join(cells)
    return bool(text) and not text.startswith("#")


def _describe_header(table: TableReading, key: str, *, has_columns: bool) -> str | None:
    """Name a header that leaves open which columns matter."""
    columns = table.columns
    (_, header), *body = table.rows[columns.row :]
    unread = list_unread_columns(header, columns)
    line = next((k for k, cells in body if _has_data(cells[len(header) :])), None)
    if line and (unread or not has_columns):
        return (
            f"{table.quote_line(line)} has more cells than the header. Put each name in double quotes, or "
            "give each column a heading"
        )
    if has_columns or not unread:
        return None
    for name in filter(names_state, unread):
        column = header.index(name)
        if len({"".join(cells[column : column + 1]) for _, cells in body if cells != header}) > 1:
            return (
                f"The column {name!r} may switch edges off, or make them one-way. If so, call it in_service "
                f"or directed; otherwise {_advise_columns(key, [header[columns.a], header[columns.b]])}"
            )
    may_have_ids = not columns.is_recognised and not all(map(names_weight, unread))
    if names_both_ends(unread, None) or (may_have_ids and _may_begin_with_ids([row for _, row in body])):
        ends = format_name_list([header[columns.a], header[columns.b]])
        return f"The ends can be under {ends}, or under {format_name_list(unread)}. So {_advise_columns(key)}"
    return None


def _may_begin_with_ids(rows: Sequence[list[str]]) -> bool:
    """Do the first two columns under unknown headings fail to show that they are the ends?"""
    heads, seconds = ({cells[k] for cells in rows} for k in (0, 1))
    has_only_weight = all(len(cells) == 3 and is_number(cells[2]) for cells in rows)
    if has_only_weight and not any(map(is_number, seconds)):
        return False
    return not heads & seconds or _may_number_edges(rows)


def _describe_lone_first_line(table: TableReading, key: str) -> str | None:
    """Name a first line whose nodes occur in no other line, unless it has numbers where another has them."""
    (line, cells), *others = table.rows
    width = None if table.form == "adjacency" else 2
    names = set(filter(None, cells[:width]))
    if not others or any(not names.isdisjoint(row[:width]) for _, row in others):
        return None
    numbers = list(map(is_number, cells))
    if len(names) > 1 and any(numbers) and any(list(map(is_number, row)) == numbers for _, row in others):
        return None
    start = f"{table.quote_line(line)} shares no node with the other lines"
    if sum(map(bool, cells)) == 1:
        if sum(map(bool, others[0][1])) == 1:  # it begins a list of nodes
            return None
        other = "the number of nodes" if any(numbers) else "a title"
        return f"{start}. If it is {other}, delete it; if it is a node, move it down"
    as_header = _advise_columns(key, cells) if len(cells) == 2 else _advise_columns(key)
    as_data = (
        f'set {key}.format = "adjacency"'
        if width is None
        else "put a header of source and target above it, or move it down"
    )
    return f"{start}. If it is a header, {as_header}; if it is a title, delete it; otherwise {as_data}"


def _describe_further_cells(graph: GraphData, table: TableReading, key: str) -> str | None:
    """Name a table without a header whose cells after the second may be nodes, or may be none."""
    if max(len(cells) for _, cells in table.rows) < 3:
        return None  # the usual case, decided quickly
    filled = {line: _list_filled_cells(cells) for line, cells in table.rows}
    line = next((line for line, cells in filled.items() if len(cells) > 2), None)
    rows = [cells for cells in filled.values() if len(cells) > 1]
    if line is None or (
        _is_adjacency_list(graph, rows) if table.form == "adjacency" else _is_edge_list(rows)
    ):
        return None
    a, b, *_ = filled[line]
    is_transposed = len(rows) == 2 and len(rows[0]) == len(rows[1]) > 3
    return (
        f"{table.quote_line(line)} can be the edge {a} -- {b} with further data, or the node {a} and its "
        f'neighbours. Set {key}.format = "edges" or "adjacency". '
        + ("If each column is an edge, transpose the table. " if is_transposed else "")
        + ("If names contain blanks, put them in double quotes. " if graph.separator == " " else "")
        + f"If other columns hold the ends, add a header line, and {_advise_columns(key)}"
    )


def _list_filled_cells(cells: Sequence[str]) -> list[str]:
    """Return the cells that are not empty, up to the dict of attributes that networkx writes."""
    return list(takewhile(lambda cell: not cell.startswith("{"), filter(None, cells)))


def _is_adjacency_list(graph: GraphData, rows: Sequence[list[str]]) -> bool:
    """Do these rows lack the columns of an edge list: one that repeats, has ids, or names a relation?"""
    if len(rows) < 2 or len({len(cells) for cells in rows}) > 1:
        return True
    heads = {cells[0] for cells in rows}
    seconds = {cells[1] for cells in rows}
    is_relation = len(seconds) == 1 and not seconds & heads  # as in Cytoscape's "a pp b"
    return len(heads) == len(rows) and any(link.b in heads for link in graph.links) and not is_relation


def _is_edge_list(rows: Sequence[list[str]]) -> bool:
    """Can the cells after the second be neither neighbours nor the ends of edges?"""
    heads, seconds = ({cells[k] for cells in rows} for k in (0, 1))
    ends = heads | seconds
    others = {cell for cells in rows for cell in cells[2:]}
    for is_weight in (is_number, is_fractional):
        if all(map(is_weight, others)) and not any(map(is_weight, ends)):
            return True
    if any(not is_number(cell) for cell in others & ends) or _may_number_edges(rows):
        return False
    if len(heads) < len(rows) and heads & seconds:  # an adjacency list has one line for each node
        return True
    # In a list of two neighbours each, every node begins a line.
    lists_neighbours = all(len(heads.intersection(cells)) == 3 for cells in rows)
    # Among names, words that all differ can be the leaves of a tree.
    is_plain = any(map(is_number, others)) or all(map(is_number, ends))
    is_plain = is_plain or (bool(heads & seconds) and len(others) < len(rows))
    return all(len(cells) == 3 for cells in rows) and is_plain and not lists_neighbours


def _may_number_edges(rows: Sequence[list[str]]) -> bool:
    """Does the first column count the rows, while the next two fit together better than the first two?"""
    if (
        len(rows) < 2
        or not counts_rows(rows)
        or any(len(cells) < 3 or cells[1] == cells[2] for cells in rows)
    ):
        return False
    numbers, seconds, thirds = ({cells[k] for cells in rows} for k in range(3))
    if any(map(is_fractional, thirds)):
        return False
    has_loop = any(cells[0] == cells[1] for cells in rows)
    overlaps = len(seconds & thirds) / len(seconds | thirds), len(seconds & numbers) / len(seconds | numbers)
    return has_loop or overlaps[0] > overlaps[1]


def _describe_full_matrix(graph: GraphData, key: str, *, is_stated: bool) -> str | None:
    """Name the entry that may stand for a missing edge, in a matrix of unequal numbers that lacks no edge."""
    size = len(graph.nodes)
    entries = [link.capacity or "" for link in graph.links if link.a != link.b]
    if size < 3 or len(entries) < size * (size - 1):
        return None
    spellings = {float(entry): entry for entry in set(entries) if _PLAIN_NUMBER.fullmatch(entry)}
    if len(values := sorted(spellings)) < 2:
        return None
    is_negative = values[0] < 0 < values[1]
    entry = spellings[values[0 if is_negative else -1]]
    start = (
        f"The matrix links every two nodes. If {entry} means no edge, replace it with 0; if it is a weight,"
    )
    if _USUAL_PLACEHOLDER.fullmatch(entry):
        return f'{start} write {entry}.0, and set {key}.format = "matrix"'
    if not is_stated and (is_negative or values[-1] >= _PLACEHOLDER_FACTOR * values[-2] > 0):
        return f'{start} set {key}.format = "matrix"'
    return None
