"""Derive agent ids from a file's node names, and normalise its edges: direction, duplicates and
self-loops.
"""

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal

from vicinal._base.spelling import format_count
from vicinal.broker.topics import LEVEL
from vicinal.topologies._files.graph_data import DIRECTED_ADVICE, has_all_reverse_edges

if TYPE_CHECKING:
    from vicinal.topologies._files.graph_data import FileEdge, GraphData

Names = Literal["ids", "labels"]
type Pairs = dict[tuple[str, str], list["FileEdge"]]

_MAX_ID_LENGTH = 64
_INVALID_ID_CHARS = re.compile(r"[^A-Za-z0-9-]+")
# Replacements for letters that Unicode does not decompose into a base letter and an accent.
ASCII_REPLACEMENTS = str.maketrans(
    {"ß": "ss", "æ": "ae", "Æ": "AE", "œ": "oe", "Œ": "OE", "ø": "o", "Ø": "O", "ł": "l", "Ł": "L", "đ": "d"}
)


def unique_node_names(sheet: GraphData, names: Names | None) -> dict[str, str]:
    """Map each node id of a graph file to a unique name, which is based on either its label or its id.

    An unlabelled node uses its id, and a repeated label gets the id appended.

    Args:
        sheet: the parsed file.
        names: whether to use ids or labels; None selects the format's default.
    """
    if names == "ids" or (names is None and not sheet.by_label):
        return {node: node for node in sheet.nodes}
    name_of = {node: label or node for node, label in sheet.nodes.items()}
    counts = Counter(name_of.values())
    name_of = {node: name if counts[name] == 1 else f"{name} {node}" for node, name in name_of.items()}
    # Nodes that share a label have had their ids appended. If names still collide, name all nodes by their
    # ids alone.
    if len(set(name_of.values())) < len(name_of):
        return {node: node for node in sheet.nodes}
    return name_of


def assign_agent_ids(names: Iterable[str]) -> dict[str, str]:
    """Map each name to a distinct, valid agent id.

    Valid names are unchanged. In other names, accents are removed and invalid characters become ``_``. A
    collision gets a numeric suffix.
    """
    all_names = list(names)
    taken = {name for name in all_names if LEVEL.match(name)}
    ids, numbers = dict[str, str](), Counter[str]()
    for k, name in enumerate(all_names, 1):
        if name in taken and LEVEL.match(name):
            ids[name] = name
            continue
        stem = _INVALID_ID_CHARS.sub("_", remove_accents(name)).strip("_")[:_MAX_ID_LENGTH] or f"node-{k}"
        agent_id = stem
        while agent_id in taken:
            numbers[stem] += 1
            number = f"-{numbers[stem] + 1}"
            agent_id = f"{stem[: _MAX_ID_LENGTH - len(number)]}{number}"
        taken.add(agent_id)
        ids[name] = agent_id
    return ids


def remove_accents(name: str) -> str:
    """Return a name with plain Latin letters for accented ones and ligatures."""
    decomposed = unicodedata.normalize("NFKD", name.translate(ASCII_REPLACEMENTS))
    return "".join(c for c in decomposed if not unicodedata.combining(c))


def replace_control_characters(text: str) -> str:
    """Make a name safe to print by replacing line breaks and control characters with spaces."""
    return " ".join("".join(c if c.isprintable() else " " for c in text).split())


def group_edges_by_pair(
    sheet: GraphData,
    directed: bool | None,
    *,
    for_function: bool = False,
    has_rules: bool = False,
    adds_capacities: bool = False,
) -> tuple[Pairs, bool, list[str]]:
    """Group a file's edges by pair of nodes, dropping self-loops.

    Args:
        sheet: the parsed file.
        directed: the scenario's setting; None follows the file.
        for_function: whether agents see their self-loops and attributes, which changes only the notices.
        has_rules: whether ``topology.parallel`` says how to merge parallel edges, so they need no notice.
        adds_capacities: whether the caller adds the capacities of parallel edges, as the notices then say.

    Returns:
        The edges of each pair in file order, whether the graph is directed, and notices about merged or
        dropped edges. An undirected graph lists each pair in one order only.
    """
    one_way = has_directed_edge(sheet) if directed is None else directed
    pairs, loops, parallel, bidirectional = _collect_pairs(sheet, one_way=one_way)
    # If all edges are given in both directions, the graph is the same whether it is directed or not.
    if bidirectional and (sheet.both_named or sheet.directed or has_all_reverse_edges(sheet.links)):
        bidirectional = 0
    if adds_capacities and sheet.directed is False:  # such a file's edges have no direction
        parallel += bidirectional
        bidirectional = 0
    notes = []
    if parallel and not has_rules:
        added = ", and their capacities added" if adds_capacities else ""
        notes.append(_describe_parallel_edges(parallel, for_function=for_function) + added)
    if bidirectional:
        notes.append(
            _describe_opposite_edges(bidirectional, may_be_directed=for_function and directed is None)
        )
    if loops:
        notes.append(describe_self_loops(loops, for_function=for_function))
    return pairs, one_way, notes


def _collect_pairs(sheet: GraphData, *, one_way: bool) -> tuple[Pairs, int, int, int]:
    """Return the edges of each pair, and the numbers of self-loops, parallel edges and opposite edges."""
    pairs: Pairs = {}
    loops = 0
    parallel = 0
    bidirectional = 0
    for link in sheet.links:
        a, b = link.a, link.b
        if a == b:
            loops += 1
            continue
        if not one_way:
            earlier_edges = pairs.setdefault((b, a) if (b, a) in pairs else (a, b), [])
            if any((other.a, other.b) == (a, b) for other in earlier_edges):
                parallel += 1
            elif earlier_edges:
                bidirectional += 1
            earlier_edges.append(link)
            continue
        pairs.setdefault((a, b), []).append(link)
        parallel += len(pairs[a, b]) > 1
        # Add the reverse edge only if the file explicitly declares this edge undirected.
        if not _is_directed_edge(sheet, link) and (sheet.directed is not None or link.one_way is not None):
            pairs.setdefault((b, a), []).append(link)
    return pairs, loops, parallel, bidirectional


def describe_repeated_edges(
    edges: Iterable[tuple[object, object]], directed: bool, *, for_function: bool, has_rules: bool
) -> list[str]:
    """Return the notices of ``group_edges_by_pair`` on parallel and opposite edges that are in no file."""
    listed = [(a, b) for a, b in edges if a != b]
    pairs = set(listed)
    notes = []
    if len(listed) > len(pairs) and not has_rules:
        notes.append(_describe_parallel_edges(len(listed) - len(pairs), for_function=for_function))
    opposite = sum((b, a) in pairs for a, b in pairs)
    if not directed and 0 < opposite < len(pairs):  # if every edge has its opposite, both stay
        notes.append(_describe_opposite_edges(opposite // 2, may_be_directed=for_function))
    return notes


def _describe_parallel_edges(count: int, *, for_function: bool) -> str:
    """Return the notice about edges that repeat an earlier one."""
    text = f"{format_count(count, 'parallel edge')} merged with the first one"
    if for_function:
        text += ": equal attributes count once and others are refused, unless you set topology.parallel"
    return text


def _describe_opposite_edges(count: int, *, may_be_directed: bool) -> str:
    """Return the notice about an undirected graph in which only some edges are given in both directions."""
    text = f"{format_count(count, 'edge')} given in both directions taken as one"
    return f"{text} ({DIRECTED_ADVICE})" if may_be_directed else text


def describe_self_loops(count: int, *, for_function: bool) -> str:
    """Return the notice about a graph's self-loops."""
    fate = (
        ": a loop is in its agent's in_edges and out_edges, but carries no message"
        if for_function
        else " dropped"
    )
    return format_count(count, "self-loop") + fate


def has_directed_edge(graph: GraphData) -> bool:
    """Return whether a file says that one of its edges goes only one way."""
    return any(_is_directed_edge(graph, link) for link in graph.links)


def _is_directed_edge(graph: GraphData, link: FileEdge) -> bool:
    return bool(graph.directed) if link.one_way is None else link.one_way
