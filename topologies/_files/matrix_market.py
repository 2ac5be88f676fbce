"""Read adjacency matrices in Matrix Market format, in coordinate or array layout."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.topologies._files.graph_data import (
    FileEdge,
    GraphData,
    UnreadableFile,
    check_node_count,
    has_all_reverse_edges,
)

if TYPE_CHECKING:
    from collections.abc import Iterator


def read_matrix_market(text: str) -> GraphData:
    """Read a matrix whose nonzero entries are edges between nodes numbered from 1.

    A symmetric pattern gives an undirected graph.

    Raises:
        Unreadable: if the matrix is not square or has the wrong number of entries, naming the line.
    """
    lines = text.split("\n")
    match lines[0].casefold().split():
        case ["%%matrixmarket", "matrix", ("coordinate" | "array") as layout, _, symmetry]:
            half, skew = symmetry != "general", symmetry == "skew-symmetric"
        case _:
            raise UnreadableFile(
                "line 1 is not a header of the form %%MatrixMarket matrix coordinate|array FIELD SYMMETRY"
            )
    rows = [
        (k, line.split())
        for k, line in enumerate(lines[1:], 2)
        if line.strip() and not line.lstrip().startswith("%")
    ]
    if not rows:
        raise UnreadableFile("it has no line with its size")
    (k, size), entries = rows[0], rows[1:]
    try:
        n, columns, *rest = map(int, size)
    except ValueError:
        raise UnreadableFile(f"line {k}: {' '.join(size)[:40]!r} is not a matrix size") from None
    if n != columns:
        raise UnreadableFile(f"line {k}: a matrix of {n} x {columns}; an adjacency matrix must be square")
    check_node_count(n)
    if layout == "array":
        expected = n * n if not half else n * (n - 1) // 2 if skew else n * (n + 1) // 2
        places = _column_major_positions(n, half, skew)
        entries = [(k, [*place, *words]) for place, (k, words) in zip(places, entries, strict=False)]
        there = len(rows) - 1
    else:
        expected, there = (rest[0] if rest else -1), len(entries)
    if there != expected:
        raise UnreadableFile(f"line {k}: the file declares {expected} entries but contains {there}")
    sheet = GraphData(nodes=dict.fromkeys(map(str, range(1, n + 1))))
    for k, words in entries:
        if len(words) < 2 or words[0] not in sheet.nodes or words[1] not in sheet.nodes:
            raise UnreadableFile(f"line {k}: {' '.join(words)[:40]!r} is not an entry of this matrix")
        if len(words) == 2 or any(word.strip("+-0.eE") for word in words[2:]):
            sheet.links.append(FileEdge(words[0], words[1], words[2] if len(words) > 2 else None, None, k))
    sheet.both_named = not half and has_all_reverse_edges(sheet.links)
    sheet.directed = not half and not sheet.both_named
    return sheet


def _column_major_positions(n: int, half: bool, skew: bool) -> Iterator[tuple[str, str]]:
    for j in range(1, n + 1):
        for i in range(j + skew if half else 1, n + 1):
            yield str(i), str(j)
