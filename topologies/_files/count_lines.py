"""Recognise a line that may count the nodes or edges of a list, instead of being an edge or a node."""

import re
from collections.abc import Sequence
from itertools import pairwise, takewhile
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.topologies._files.graph_data import FileEdge, GraphData, TableReading

_MIN_EDGES_FOR_LOOSE_COUNT = 5  # in a shorter list, a first edge often fits a loose count by chance
_SECTION_COUNTS = re.compile(r"\s*[#%]?\s*([0-9]{1,9})[ \t,;|]+([0-9]{1,9})[ \t,;|]*\r?\n")


def describe_line_of_counts(graph: GraphData, table: TableReading) -> str | None:
    """Return both readings of such a line and the edits that settle them, or None if there is none."""
    return _describe_sections(table) or _describe_counts(graph, table) or _describe_lone_count(graph, table)


def _describe_sections(table: TableReading) -> str | None:
    """Name a first line, or comment, that counts a section of numbered nodes and a section of edges."""
    counts = _SECTION_COUNTS.match(table.text)
    if counts is None or table.columns.row >= 0:
        return None
    line = counts[0].count("\n")
    nodes = int(counts[1])
    rows = [cells for k, cells in table.rows if k > line]
    if len(rows) != nodes + int(counts[2]) or not 1 < nodes < len(rows):
        return None
    names = {cells[0] for cells in rows[:nodes]}
    is_numbered = any(names == set(map(str, range(start, start + nodes))) for start in (0, 1))
    if not is_numbered or all(names.issuperset(cells[:2]) for cells in rows[:nodes]):
        return None
    return (
        f"{table.quote_line(line)} may count {nodes} lines of nodes and the lines of edges below them. "
        'If so, keep only the lines of edges; if all are edges, put a header such as "source target weight" '
        "above them"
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
    start = f"{table.quote_line(line)} can be an edge, but equals the numbers of nodes and edges"
    if nodes == len(others) and 2 * edges == sum(len(row) for _, row in others) and edges != nodes:
        return (
            f"{start} if line k + 1 lists the neighbours of node k, as in METIS. Then delete it, begin each "
            'line with its node, and set format = "adjacency"; otherwise move it down'
        )
    links = [link for link in graph.links if link.line != line]
    if _is_edge_count(edges, links) and _is_node_count(nodes, links, edges):
        return f"{start} of the others. If it counts them, delete it; if not, move it down"
    return None


def _describe_lone_count(graph: GraphData, table: TableReading) -> str | None:
    """Name a number that stands alone above the edges, and would be a node that has none.

    Counts begin a file, or stand directly above its edges. Numbers that ascend are a list of nodes.
    """
    leading = list(takewhile(lambda row: sum(map(bool, row[1])) == 1, table.rows))
    if table.columns.row >= 0 or len(leading) == len(table.rows):
        return None
    names = [cells[0] for _, cells in leading]
    ends = {end for link in graph.links for end in link[:2]}
    lists_all_nodes = ends.issubset(names)
    if _ascend(names if lists_all_nodes else [*names, table.rows[len(leading)][1][0]]):
        return None
    numbers = {line: cells[0] for line, cells in (*leading[:2], *leading[-1:]) if _is_count(cells[0])}
    node_counts = (len(ends), len(graph.nodes) - 1, len(graph.nodes) - 2)  # without the counts themselves
    counts = [x for x in numbers.values() if int(x) in node_counts or _is_edge_count(int(x), graph.links)]
    for line, name in numbers.items():
        if name not in ends and (name in counts if lists_all_nodes else counts):
            return (
                f"{table.quote_line(line)} shares no node with the other lines. If it is the number of nodes "
                "or edges, delete it; if it is a node, move it down to the end"
            )
    return None


def _ascend(names: Sequence[str]) -> bool:
    return all(map(_is_count, names)) and all(int(a) < int(b) for a, b in pairwise(names))


def _is_edge_count(count: int, links: Sequence[FileEdge]) -> bool:
    """Return whether ``count`` is the number of edges, which may all be listed in both directions."""
    if count == len(links):
        return True
    return 2 * count == len(links) and count == len({frozenset((link.a, link.b)) for link in links})


def _is_node_count(count: int, links: Sequence[FileEdge], edges: int) -> bool:
    """Return whether ``count`` can be the number of nodes of a graph with these links."""
    names = {end for link in links for end in link[:2]}
    # Numbered nodes without edges are counted, but not listed.
    may_omit_nodes = edges >= _MIN_EDGES_FOR_LOOSE_COUNT and all(
        _is_count(name) and int(name) <= count for name in names
    )
    return count == len(names) or (count > len(names) and may_omit_nodes)


def _is_count(cell: str) -> bool:
    return cell.isascii() and cell.isdecimal() and len(cell) < 10
