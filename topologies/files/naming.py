"""From the nodes and edges of a file to those of a graph: what nodes are called, by their ids or by their
labels, and agents' ids made from that; each edge once, no self-loop, in the right direction."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from typing import TYPE_CHECKING, Literal

from vicinal.broker.topics import LEVEL
from vicinal.topologies.files.sheet import counted

if TYPE_CHECKING:
    from collections.abc import Iterable

    from vicinal.topologies.files.sheet import FileEdge, GraphData

Names = Literal["ids", "labels"]
Pairs = dict[tuple[str, str], list["FileEdge"]]

_LONGEST = 64
_OTHERS = re.compile(r"[^A-Za-z0-9-]+")
# Letters that are no Latin letter with a mark on it.
_LETTERS = str.maketrans(
    {"ß": "ss", "æ": "ae", "Æ": "AE", "œ": "oe", "Œ": "OE", "ø": "o", "Ø": "O", "ł": "l", "Ł": "L", "đ": "d"}
)


def names_of(sheet: GraphData, names: Names | None) -> dict[str, str]:
    """Node -> what it is called, all of them different. A node without a label is called by its id; a label
    that several have is followed by the id.

    Args:
        sheet: what the file says.
        names: which of both; None: as is usual in its format.
    """
    if names == "ids" or (names is None and not sheet.by_label):
        return {node: node for node in sheet.nodes}
    called = {node: label or node for node, label in sheet.nodes.items()}
    times = Counter(called.values())
    called = {node: name if times[name] == 1 else f"{name} {node}" for node, name in called.items()}
    if len(set(called.values())) < len(called):  # a label is another one with an id behind it
        return {node: node for node in sheet.nodes}
    return called


def agent_ids(names: Iterable[str]) -> dict[str, str]:
    """Name -> an id that an agent can have: the name itself if it can, otherwise made from it.

    Marks above letters go, everything else that an id cannot have becomes ``_``; what would then be the id of
    two gets a number. Names that are ids already never change.
    """
    every = list(names)
    taken = {name for name in every if LEVEL.match(name)}
    ids, numbers = dict[str, str](), Counter[str]()
    for k, name in enumerate(every, 1):
        if name in taken and LEVEL.match(name):
            ids[name] = name
            continue
        plain = unicodedata.normalize("NFKD", name.translate(_LETTERS))
        plain = "".join(c for c in plain if not unicodedata.combining(c))
        stem = _OTHERS.sub("_", plain).strip("_")[:_LONGEST] or f"node-{k}"
        made = stem
        while made in taken:
            numbers[stem] += 1
            number = f"-{numbers[stem] + 1}"
            made = f"{stem[: _LONGEST - len(number)]}{number}"
        taken.add(made)
        ids[name] = made
    return ids


def on_one_line(text: str) -> str:
    """A name to be shown: without line breaks and whatever else a terminal would not print but obey."""
    return " ".join("".join(c if c.isprintable() else " " for c in text).split())


def joined(sheet: GraphData, directed: bool | None) -> tuple[Pairs, bool, list[str]]:
    """Which nodes are joined.

    Args:
        sheet: what the file says.
        directed: what the scenario says; None: as the file has it.
    Returns:
        Pair of nodes -> the edges of the file that join it, in the order of the file; of an undirected graph
        each pair in one order only. Whether the graph is directed. What was merged or dropped, in words.
    """
    one_way = any(_one_way(sheet, link) for link in sheet.links) if directed is None else directed
    pairs: Pairs = {}
    loops, parallel, both = 0, 0, 0
    for link in sheet.links:
        a, b = link.a, link.b
        if a == b:
            loops += 1
            continue
        if not one_way:
            before = pairs.setdefault((b, a) if (b, a) in pairs else (a, b), [])
            if any((other.a, other.b) == (a, b) for other in before):
                parallel += 1
            elif before:
                both += 1
            before.append(link)
            continue
        pairs.setdefault((a, b), []).append(link)
        parallel += len(pairs[a, b]) > 1
        # Where the file does not say, the edges of a directed graph go the way that they are written.
        if not _one_way(sheet, link) and (sheet.directed is not None or link.one_way is not None):
            pairs.setdefault((b, a), []).append(link)
    notes = []
    if parallel:
        notes.append(f"{counted(parallel, 'parallel edge')} merged with the first one")
    if both and not sheet.both_named and not sheet.directed:
        notes.append(f"{counted(both, 'edge')} given in both directions taken as one")
    if loops:
        notes.append(f"{counted(loops, 'self-loop')} dropped")
    return pairs, one_way, notes


def _one_way(sheet: GraphData, link: FileEdge) -> bool:
    return bool(sheet.directed) if link.one_way is None else link.one_way
