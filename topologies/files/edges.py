"""Read edge lists, with or without a header."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from vicinal.topologies.files.sheet import FileEdge, GraphData, Unreadable, counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.topologies.files.cells import Rows

# Common headers of the two endpoint columns, as used by Gephi, networkx, igraph and spreadsheets.
_ENDS = (
    *(("source", "target"), ("src", "dst"), ("source", "destination"), ("from", "to"), ("start", "end")),
    *(
        ("from_node", "to_node"),
        ("fromnode", "tonode"),
        ("from node", "to node"),
        ("head", "tail"),
        ("u", "v"),
    ),
    *(("node1", "node2"), ("node 1", "node 2"), ("node_1", "node_2"), ("node a", "node b")),
)
_TELLING = {"source", "target", "src", "dst", "destination"}  # headers that are unlikely node names
_CARRIES = ("capacity", "bandwidth")
_HIGHEST = 10  # the number of rows searched for a header, since a title may precede it
NUMBER = re.compile(r"[-+]?(\d[\d.,]*|\.\d+)([eE][-+]?\d+)?\Z")


class Columns(NamedTuple):
    """The column indices of an edge list. ``row`` is the index of the header row, or -1 if there is none."""

    row: int = -1
    a: int = 0
    b: int = 1
    capacity: int | None = 2
    kind: int | None = None


def columns_of(rows: Rows) -> Columns:
    """Find the header of a list of edges.

    Raises:
        Unreadable: if it names one end of an edge only.
    """
    for k, (_, cells) in enumerate(rows[:_HIGHEST]):
        heads = [cell.casefold() for cell in cells]
        for one, other in _ENDS:
            if one in heads and other in heads:
                a, b = heads.index(one), heads.index(other)
                below = {cell.casefold() for _, others in rows[k + 1 :] for cell in others}
                if not below & {one, other}:  # if these words also occur in later rows, they are node names
                    return _named(k, heads, a, b)
    first = next((k for k, (_, cells) in enumerate(rows) if sum(map(bool, cells)) > 1), None)
    if first is None:
        return Columns()
    line, cells = rows[first]
    others = [others for _, others in rows[first + 1 :]]
    heads = [cell.casefold() for cell in cells]
    telling = _TELLING & set(heads)
    if telling and not set(heads[:2]) & {cell.casefold() for row in others for cell in row}:
        raise Unreadable(f"line {line}: a column {min(telling)!r}, and none for the other end of an edge")
    return _named(first, heads, 0, 1) if _is_header(cells, others) else Columns()


def _named(row: int, heads: Sequence[str], a: int, b: int) -> Columns:
    capacity = next((heads.index(name) for name in _CARRIES if name in heads), None)
    return Columns(row, a, b, capacity, heads.index("type") if "type" in heads else None)


def _is_header(cells: Sequence[str], below: Sequence[Sequence[str]]) -> bool:
    """Return whether a row has text above a numeric third column, and node names that no other row has."""
    if len(cells) < 3 or not below or not cells[2] or NUMBER.match(cells[2]) or cells[2].startswith("{"):
        return False
    numbers = all(len(others) > 2 and NUMBER.match(others[2]) for others in below)
    return numbers and not {cell for others in below for cell in others[:2]} & set(cells[:2])


def read_edges(rows: Rows, columns: Columns) -> GraphData:
    """Read two nodes and an optional capacity from each row.

    Without a header, the capacity is the third column, and a row with one name declares a node.

    Raises:
        Unreadable: if a row below a header has only one endpoint, naming the line.
    """
    sheet, alone = GraphData(), dict[str, int]()
    text, fourth = 0, 0
    for k, cells in rows[columns.row + 1 :]:
        a, b = (cells[column] if column < len(cells) else "" for column in (columns.a, columns.b))
        if not a and not b:  # skip rows without nodes, such as units or totals
            continue
        if not a or not b:
            if columns.row >= 0:
                raise Unreadable(f"line {k}: an edge of {a or b!r} that has no other end")
            alone.setdefault(a or b, k)
            continue
        capacity = _cell(cells, columns.capacity)
        if columns.row < 0 and capacity is not None:
            if capacity.startswith("{"):  # attributes, as networkx writes them
                capacity = None
            elif not NUMBER.match(capacity):
                text = text or k
            elif len(cells) > 3:
                fourth = fourth or k
        way = {"directed": True, "undirected": False}.get((_cell(cells, columns.kind) or "").casefold())
        sheet.links.append(FileEdge(a, b, capacity, way, k))
    if columns.row > 0:
        sheet.notes.append(f"{counted(columns.row, 'row')} above the header left out")
    if text:
        sheet.notes.append(f"text after the first two names is ignored, first in line {text}")
    if fourth:
        sheet.capacity_notes.append(f"columns after the third are ignored, first in line {fourth}")
    if alone:
        sheet.check()
        for node, k in alone.items():
            if node in sheet.nodes:
                sheet.notes.append(f"line {k}: {node!r} has no other end, and edges in other lines")
            else:
                sheet.add(node)
    return sheet


def _cell(cells: Sequence[str], column: int | None) -> str | None:
    return cells[column] or None if column is not None and column < len(cells) else None
