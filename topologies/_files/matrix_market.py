"""Read adjacency matrices in Matrix Market format, in coordinate or array layout."""

from collections.abc import Iterator

from vicinal.node._values.attribute_values import leave_out
from vicinal.topologies._files.graph_data import (
    FileEdge,
    GraphData,
    UnreadableFile,
    check_node_count,
    has_all_reverse_edges,
)


def read_matrix_market(text: str) -> GraphData:
    """Read a matrix whose nonzero entries are edges between nodes numbered from 1.

    A symmetric pattern gives an undirected graph.

    Raises:
        UnreadableFile: if the matrix is not square or has the wrong number of entries, naming the line.
    """
    lines = text.split("\n")
    layout, symmetry = _read_banner(lines[0])
    rows = [
        (k, line.split())
        for k, line in enumerate(lines[1:], 2)
        if line.strip() and not line.lstrip().startswith("%")
    ]
    if not rows:
        raise UnreadableFile("it has no line with its size")
    (size_line, size), *entries = rows
    n, declared = _read_size(size_line, size)
    if layout == "array":
        declared = _count_array_entries(n, symmetry)
    if len(entries) != declared:
        raise UnreadableFile(
            f"line {size_line}: the file declares {declared} entries but contains {len(entries)}"
        )
    is_triangular = symmetry != "general"
    if layout == "array":
        positions = _column_major_positions(n, is_triangular, symmetry == "skew-symmetric")
        entries = [(k, [*position, *words]) for position, (k, words) in zip(positions, entries, strict=False)]
    graph = GraphData(nodes=dict.fromkeys(map(str, range(1, n + 1))), counts_from_one=True)
    for k, words in entries:
        _add_entry(graph, k, words)
    if symmetry == "skew-symmetric" or "complex" in lines[0].casefold():
        reason = "is not read from a complex or skew-symmetric file; pass the matrix of scipy.io.mmread"
        graph.edge_attributes = [{"weight": leave_out("weight", reason)}] * len(graph.links)
    graph.both_named = not is_triangular and has_all_reverse_edges(graph.links)
    graph.directed = not is_triangular and not graph.both_named
    return graph


def _read_banner(line: str) -> tuple[str, str]:
    """Return the layout and the symmetry that the first line declares."""
    match line.casefold().split():
        case ["%%matrixmarket", "matrix", ("coordinate" | "array") as layout, _, symmetry]:
            return layout, symmetry
    raise UnreadableFile(
        "line 1 is not a header of the form %%MatrixMarket matrix coordinate|array FIELD SYMMETRY"
    )


def _read_size(line: int, words: list[str]) -> tuple[int, int]:
    """Return the number of nodes, and the number of entries or -1 if the line has none."""
    try:
        n, columns, *rest = map(int, words)
    except ValueError:
        raise UnreadableFile(f"line {line}: {' '.join(words)[:40]!r} is not a matrix size") from None
    if n != columns:
        raise UnreadableFile(f"line {line}: a matrix of {n} x {columns}; an adjacency matrix must be square")
    check_node_count(n)
    return n, rest[0] if rest else -1


def _count_array_entries(n: int, symmetry: str) -> int:
    """A symmetric array holds only its lower triangle, and a skew-symmetric one omits the diagonal too."""
    if symmetry == "general":
        return n * n
    return n * (n - 1) // 2 if symmetry == "skew-symmetric" else n * (n + 1) // 2


def _add_entry(graph: GraphData, line: int, words: list[str]) -> None:
    """Add the edge of an entry, unless its value is zero."""
    if len(words) < 2 or words[0] not in graph.nodes or words[1] not in graph.nodes:
        raise UnreadableFile(f"line {line}: {' '.join(words)[:40]!r} is not an entry of this matrix")
    a, b, *values = words
    if not values or any(value.strip("+-0.eE") for value in values):
        graph.links.append(FileEdge(a, b, values[0] if values else None, None, line))


def _column_major_positions(n: int, is_triangular: bool, skew: bool) -> Iterator[tuple[str, str]]:
    for j in range(1, n + 1):
        for i in range(j + skew if is_triangular else 1, n + 1):
            yield str(i), str(j)
