"""Find a node of a graph's table that its author may not have meant: a fragment, an error or a slip."""

import re
import unicodedata
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error
from vicinal.topologies._files.cells import SEPARATOR_NAMES
from vicinal.topologies._files.spreadsheet_errors import explain_error_value, is_error_value

if TYPE_CHECKING:
    from vicinal.topologies._files.graph_data import GraphData, TableReading

_BRACKETS = (("(", ")"), ("[", "]"), ("{", "}"))
_CUT_WORD = re.compile(r"([^\s#]+)#\S*")
_COMMENT = re.compile(r"(?:^| )#(?: |$)")
_SEVERAL_CELLS = re.compile(r"[,;|]| \S+ ")  # another separator, or three words


def refuse_error_nodes(graph: GraphData) -> None:
    """Raise ``UnreadableFile`` if a node is a spreadsheet's error, which would join all rows that failed."""
    if node := next(filter(is_error_value, graph.nodes), None):
        rows = graph.table.rows if graph.table else [(link.line, [link.a, link.b]) for link in graph.links]
        raise explain_error_value(next(line for line, cells in rows if node in cells), node)


def describe_fragment(graph: GraphData, table: TableReading) -> str | None:
    """Name a node that shows that the lines were split in the wrong places, with a remedy."""
    return (
        _describe_broken_name(graph, table)
        or _describe_cut_name(graph, table)
        or _describe_comment(graph, table)
        or _describe_second_separator(graph, table)
    )


def _describe_broken_name(graph: GraphData, table: TableReading) -> str | None:
    """Name a node that is a piece of a tuple, a list or a dict, or that ends in the colon after a key."""
    header = table.rows[table.columns.row][1] if table.columns.row >= 0 else []
    if all(len(cells) <= len(header) for _, cells in table.rows):
        return None
    quoted = set(re.findall(r'"([^"]*)"', table.text))
    for node in graph.nodes:
        if node.isalnum() or node in quoted or not node.isprintable():
            continue
        if node == "{}" or any(node.count(left) != node.count(right) for left, right in _BRACKETS):
            return (
                f"{format_for_error(node)} can be a name, or a piece of a tuple, a list or a dict. Put each "
                "whole name in double quotes, or save the graph in another format, as networkx.write_graphml "
                "does"
            )
        if node.endswith(":") and node[:-1] in graph.nodes:
            names = f"{format_for_error(node)} and {format_for_error(node[:-1])}"
            return f"{names} can be one node or two. Delete the colons, or put each name in double quotes"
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
                    f"In line {line}, {format_for_error(word)} can be a name, or end in a comment. Put a "
                    "name in double quotes, and a blank before a comment"
                )
    return None


def _describe_comment(graph: GraphData, table: TableReading) -> str | None:
    """Name a node that may be, or end in, a comment at the end of a row with separators.

    Under a header, each column has a meaning, so only a # between blanks raises that doubt.
    """
    if graph.separator == " " or "#" not in table.text:
        return None
    lines = table.text.split("\n")
    has_header = table.columns.row >= 0
    names_have_hash = has_header or any("#" in cells[0] for _, cells in table.rows)
    for line, cells in table.rows:
        for node in cells[1:]:
            if "#" not in node or node not in graph.nodes or f'"{node}"' in lines[line - 1]:
                continue
            name, *comment = _COMMENT.split(node, maxsplit=1)
            is_comment = bool(comment) and (not name or name in graph.nodes or not names_have_hash)
            if is_comment or (node.startswith("#") and not has_header):
                return (
                    f"In line {line}, {format_for_error(node)} can be a name, or hold a comment. Put a name "
                    "in double quotes, and move a comment to the top of the file"
                )
    return None


def _describe_second_separator(graph: GraphData, table: TableReading) -> str | None:
    """Name a node that holds another separator, if most lines could as well be split there."""
    mark = graph.separator
    node = next((node for node in graph.nodes if " " in node or _SEVERAL_CELLS.search(node)), None)
    if node is None or mark in (" ", "\t"):
        return None
    at_both_ends = {link.a for link in graph.links} & {link.b for link in graph.links}
    if mark != "," and any(map(_SEVERAL_CELLS.search, at_both_ends)):
        return None  # Pieces of lines that were split wrongly would not recur on the other side.
    lines = table.text.split("\n")
    body = table.rows[table.columns.row + 1 :]
    header = table.rows[table.columns.row][1] if table.columns.is_recognised else []
    doubted = [lines[k - 1] for k, cells in body if '"' not in lines[k - 1] and len(cells) != len(header)]
    # Names of two words are usual, unless the separator stands inside the words.
    if mark == "," or header or not any(map(_SEVERAL_CELLS.search, graph.nodes)):
        doubted = [line for line in doubted if all(mark in word[1:-1] for word in line.split()[:2])]
        doubted = doubted if len(doubted) == len(body) else [line for line in doubted if " " in line]
    if 2 * len(doubted) <= len(body):
        return None
    return (
        f"Split at {SEPARATOR_NAMES.get(mark, mark)}, it has the name {format_for_error(node)}, which can "
        "also be several cells. Put each name in double quotes"
    )


def describe_twin_names(graph: GraphData, key: str) -> str | None:
    """Name two nodes that differ only in letter case or the like, as a slip in a typed file does.

    A file means both if it joins them, if they are single letters, or if every name has such a twin.
    """
    first_spellings: dict[str, str] = {}
    spellings = ((first_spellings.setdefault(_fold(node), node), node) for node in graph.nodes)
    twins = [(first, node) for first, node in spellings if first != node and len(node) > 1]
    if not twins or len(twins) >= len(first_spellings):
        return None
    if any(link.a != link.b and _fold(link.a) == _fold(link.b) for link in graph.links):
        return None
    names = " and ".join(map(format_for_error, twins[0]))
    return (
        f"{names} differ only in letter case or form. If they are one node, spell them alike; if they are "
        f'two, set {key}.names = "ids"'
    )


def _fold(name: str) -> str:
    """Remove letter case, a final period, and the forms of a letter that look alike."""
    return unicodedata.normalize("NFKC", name).casefold().removesuffix(".")
