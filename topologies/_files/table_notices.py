"""Say how the table of a graph was read, and name the signs that its author meant something else.

No function here changes the graph. ``key`` is the scenario table that names the file, such as ``topology``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from itertools import takewhile
from typing import TYPE_CHECKING, Literal

from vicinal.interface.errors import format_for_error
from vicinal.topologies._files.cells import SEPARATOR_NAMES
from vicinal.topologies._files.edge_lists import is_number
from vicinal.topologies._files.matrix_layouts import (
    FRACTION_PATTERN,
    MISSING_ENTRIES,
    TRUTH_VALUES,
    denotes_edge,
    find_labelled_matrix,
    is_square_of_entries,
    number_rows_and_columns,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.topologies._files.cells import Rows
    from vicinal.topologies._files.edge_lists import EdgeListColumns
    from vicinal.topologies._files.graph_data import GraphData

Form = Literal["edges", "adjacency", "matrix"]

_BRACKETS = (("(", ")"), ("[", "]"), ("{", "}"))
_MIN_EDGES_FOR_LOOSE_COUNT = 5  # in a shorter list, a first edge often fits a loose count by chance
_PLACEHOLDER_FACTOR = 10  # an entry so much larger than all others probably stands for infinity
_PLAIN_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]*)?([eE][-+]?[0-9]+)?")
_CUT_WORD = re.compile(r"([^\s#]+)#\S*")


@dataclass(frozen=True, slots=True)
class TableReading:
    """A graph's table, split at its separator, and the layout in which it was read."""

    text: str
    rows: Rows
    form: Form
    columns: EdgeListColumns


def list_table_notices(graph: GraphData, table: TableReading, key: str, *, is_stated: bool) -> list[str]:
    """Return the notices about a table. ``is_stated`` says whether the user gave ``format`` or ``columns``,
    or the file is named as an adjacency list.

    That settles the layout. It does not make a name of a fragment, or an edge of a line of counts.
    """
    if table.form == "matrix":
        notice = _describe_full_matrix(graph, key, is_stated=is_stated)
        return [notice] if notice else []
    notices = [
        _describe_counts(graph, table),
        _describe_broken_name(graph),
        _describe_cut_name(graph, table),
        _describe_second_separator(graph, table),
    ]
    if not is_stated:
        describe = _describe_ignored_cells if table.form == "edges" else _describe_odd_adjacency
        notices.insert(0, _describe_matrix(graph, table, key) or describe(graph, table, key))
    return [notice for notice in notices if notice]


def describe_layout(table: TableReading) -> str:
    """Return the format and the columns that were used."""
    columns = table.columns
    if table.form == "matrix":
        return 'format = "matrix"'
    if table.form == "adjacency":
        return 'format = "adjacency", with a node in column 1 and its neighbours in the others'
    if columns.row < 0:
        return f'format = "edges", with the ends in columns {columns.a + 1} and {columns.b + 1}'
    header = table.rows[columns.row][1]
    return f'format = "edges", with the ends in the columns {header[columns.a]!r} and {header[columns.b]!r}'


def advise_skipping_first_line(table: TableReading, key: str) -> str:
    """Return how to leave out a first line that was read as data, but is a header."""
    line, cells = table.rows[0]
    advice = f"Line {line} forms an island, so it may be a header: put # before it"
    if table.form == "edges" and len(cells) > 1 and all(cells[:2]) and not any(map(is_number, cells[:2])):
        ends = cells if len(cells) == 2 else ["FROM", "TO"]
        advice += f", or name the columns of the ends, as in {key}.columns = {format_for_error(ends)}"
    return advice


def _quote_line(table: TableReading, line: int) -> str:
    text = table.text.split("\n", line)[line - 1]
    return f"line {line}, {format_for_error(' '.join(text.split()))},"


def _describe_ignored_cells(graph: GraphData, table: TableReading, key: str) -> str | None:
    """Name the first line of an edge list that holds more than an edge with a weight or with attributes."""
    if table.columns.is_recognised:
        return None
    lengths = {len(cells) for _, cells in table.rows}
    if max(lengths) < 3 or (
        lengths == {3} and table.columns.row < 0 and all(all(row) for _, row in table.rows)
    ):
        return None  # the usual case, decided quickly
    filled = {line: _list_filled_cells(cells) for line, cells in table.rows[table.columns.row + 1 :]}
    widths = {len(cells) for cells in filled.values()} - {0, 1}
    for link in graph.links:
        further = filled[link.line][2:]
        # Under an unknown header, a third column that only resembles numbers may hold the other end.
        is_no_weight = table.columns.row >= 0 and not all(map(is_number, further))
        if len(further) > 1 or (further and len(widths) > 1) or is_no_weight:
            break
    else:
        return None
    remedies = [
        f'{key}.format = "adjacency" if each line lists a node and its neighbours',
        f'{key}.format = "matrix" if it is a matrix',
        f'{key}.columns = ["FROM", "TO"] if a header line names other columns as the ends',
    ]
    notice = (
        f"{_quote_line(table, link.line)} is read as the edge {link.a} -- {link.b}, and its other cells are "
        f'not read as nodes. If that is right, set {key}.format = "edges". '
        f"Otherwise set {', or '.join(remedies)}"
    )
    if len(table.rows) == 2 and len(widths) == 1:
        notice += ". If each column is an edge, transpose the table"
    return notice


def _describe_odd_adjacency(graph: GraphData, table: TableReading, key: str) -> str | None:
    """Name a table that was read as an adjacency list, although it has columns as a list of edges has: its
    first column repeats, or is nobody's neighbour.
    """
    rows = [list(filter(None, cells)) for _, cells in table.rows]
    if len(rows) < 2 or len({len(cells) for cells in rows}) > 1:
        return None
    heads = {cells[0] for cells in rows}
    if len(heads) == len(rows) and any(link.b in heads for link in graph.links):
        return None
    return (
        f"{_quote_line(table, table.rows[0][0])} is read as the node {rows[0][0]} and its neighbours. "
        f'If that is right, set {key}.format = "adjacency". If each line is one edge, name the columns of '
        f'its ends in a header line, and set {key}.columns = ["FROM", "TO"]'
    )


def _list_filled_cells(cells: Sequence[str]) -> list[str]:
    """Return the cells that are not empty, up to the dict of attributes that networkx writes."""
    return list(takewhile(lambda cell: not cell.startswith("{"), filter(None, cells)))


def _describe_matrix(graph: GraphData, table: TableReading, key: str) -> str | None:
    """Name a table that has the shape and the entries of an adjacency matrix."""
    if table.columns.is_recognised or not graph.links or not _resembles_matrix(table.rows):
        return None
    link = graph.links[0]
    has_truth_values = any(node.casefold() in TRUTH_VALUES for node in graph.nodes)
    return (
        f"{_quote_line(table, link.line)} is read as the edge {link.a} -- {link.b}"
        f"{' and others' if table.form == 'adjacency' else ''}, but the table is a square of "
        f"{'truth values' if has_truth_values else 'numbers'}. If it is a matrix, set {key}.format = "
        f'"matrix". Otherwise set {key}.format = "edges" or "adjacency"'
    )


def _resembles_matrix(rows: Rows) -> bool:
    """Is this a square that no short edge list forms by chance?"""
    is_bare = is_square_of_entries(rows, len(rows))
    layout = number_rows_and_columns(rows) if is_bare else find_labelled_matrix(rows)
    if layout is None:
        return False
    square = [entries for _, _, entries in layout.body]
    words = {entry.casefold() for entries in square for entry in entries}
    if words <= TRUTH_VALUES:
        return True
    if len(square) < 3:
        return False
    ends = {entry.casefold() for entries in square for entry in entries[:2]}
    if ends & (TRUTH_VALUES | MISSING_ENTRIES) or any(map(FRACTION_PATTERN.fullmatch, ends)):
        return True
    is_symmetric = square == [list(column) for column in zip(*square, strict=True)]
    has_loops = any(denotes_edge(entries[k]) for k, entries in enumerate(square))
    are_weights = all(is_number(end) and end.lstrip("-").startswith("0.") for end in ends - {"0", "1", "1.0"})
    return (is_symmetric and not has_loops) or are_weights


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
    notice = (
        "the matrix links every two nodes, because none of its entries is 0 or empty. If "
        f"{spellings[values[0 if is_negative else -1]]} means no edge, replace it with 0"
    )
    if is_negative or values[-1] >= _PLACEHOLDER_FACTOR * values[-2] > 0:
        return notice
    # In a table of distances, the largest one usually belongs to a single pair of nodes.
    if is_stated or entries.count(spellings[values[-1]]) <= 2:
        return None
    return f'{notice}; otherwise set {key}.format = "matrix"'


def _describe_second_separator(graph: GraphData, table: TableReading) -> str | None:
    """Name a node with a blank, if the lines could be split at blanks into names that hold the separator."""
    mark = graph.separator
    node = next((node for node in graph.nodes if " " in node), None)
    if node is None or mark in ("", " ", "\t"):
        return None
    lines = table.text.split("\n")
    for line, _ in table.rows[table.columns.row + 1 :]:
        if '"' in lines[line - 1] or not all(mark in word[1:-1] for word in lines[line - 1].split()[:2]):
            return None
    return (
        f"its lines are split at {SEPARATOR_NAMES.get(mark, mark)}, which gives the name "
        f"{format_for_error(node)}. If blanks separate the names instead, put each name in double quotes"
    )


def _describe_counts(graph: GraphData, table: TableReading) -> str | None:
    """Name a first line that holds the numbers of nodes and edges of the other lines."""
    (line, cells), *others = table.rows
    counts = list(filter(None, cells))
    if table.columns.row >= 0 or not others or len(counts) < 2 or not all(map(_is_count, counts[:2])):
        return None
    if table.form == "edges" and 2 < len(counts) == sum(map(bool, others[0][1])):
        return None  # it has a weight, as the next line has
    nodes, edges = map(int, counts[:2])
    start = f"{_quote_line(table, line)} is read as an edge, but equals the numbers of nodes and edges"
    if nodes == len(others) and 2 * edges == sum(len(row) for _, row in others) and edges != nodes:
        return (
            f"{start} if line k + 1 lists the neighbours of node k, as in METIS. Then delete it, begin each "
            'line with its node, and set format = "adjacency"'
        )
    links = [link for link in graph.links if link.line != line]
    if edges not in (len(links), len(links) / 2):  # each edge may be listed in both directions
        return None
    names = {end for link in links for end in link[:2]}
    if edges != len(links) and edges != len({frozenset((link.a, link.b)) for link in links}):
        return None
    # Numbered nodes without edges are counted, but not listed.
    may_omit_nodes = edges >= _MIN_EDGES_FOR_LOOSE_COUNT and all(
        _is_count(n) and int(n) <= nodes for n in names
    )
    if nodes == len(names) or (nodes > len(names) and may_omit_nodes):
        return f"{start} of the other lines. If it counts them, put # before it; otherwise move it down"
    return None


def _is_count(cell: str) -> bool:
    return cell.isascii() and cell.isdecimal() and len(cell) < 10


def _describe_broken_name(graph: GraphData) -> str | None:
    """Name a node that is a piece of a tuple, a list or a dict, or that ends in the colon after a key."""
    for node in graph.nodes:
        if node.isalnum():
            continue
        if node == "{}" or any(node.count(left) != node.count(right) for left, right in _BRACKETS):
            return (
                f"{format_for_error(node)} is read as a name, but looks like a piece of a tuple, a list or a "
                "dict. Quote names that contain blanks or commas, or save the graph in another format, as "
                "networkx.write_graphml does"
            )
        if node.endswith(":") and node[:-1] in graph.nodes:
            names = f"{format_for_error(node)} and {format_for_error(node[:-1])}"
            return f"{names} are read as two nodes. If the colons only separate cells, delete them"
    return None


def _describe_cut_name(graph: GraphData, table: TableReading) -> str | None:
    """Name the first node whose name ends where a # inside a word began a comment."""
    if graph.separator != " " or "#" not in table.text:
        return None
    lines = table.text.split("\n")
    for line, cells in table.rows:
        text = lines[line - 1]
        is_name = table.form == "adjacency" or len(cells) - 1 in (table.columns.a, table.columns.b)
        if "#" in text and '"' not in text and is_name:
            word = text.split()[len(cells) - 1]
            if _CUT_WORD.fullmatch(word):
                return (
                    f"line {line}: {format_for_error(word)} is read as {format_for_error(cells[-1])}, "
                    "because # begins a comment. Put the name in double quotes, or a blank before a comment"
                )
    return None
