"""Render a graph in the terminal: as a tree, as a picture in braille dots, or as a summary if it is large."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import networkx as nx
import numpy as np

from vicinal.topologies._graphs.layout import circular_layout, stress_layout

if TYPE_CHECKING:
    from collections.abc import Iterator

    from vicinal.topologies._graphs.layout import NodePositions

MAX_DRAWN_AGENTS = 60  # A graph with more agents than this is summarised, as its drawing would be unreadable.
# The exact diameter is shown for trees and for graphs with at most MOST_EXACT agents. For other graphs, a
# lower bound is shown.
MAX_EXACT_DIAMETER_AGENTS = 500
DENSE_MEAN_DEGREE = 6.0  # the mean degree above which drawn edges hide each other
MAX_DRAWN_DENSE_AGENTS = 12  # dense graphs with more agents are shown as an adjacency matrix
MAX_LABEL_LENGTH = 16  # the longest agent id shown in full in a picture


def draw(graph: nx.DiGraph, directed: bool, width: int = 80) -> str:
    """Draw a graph and list each agent's neighbours.

    Args:
        graph: a strongly connected graph. An edge i -> j means that i receives from j.
        directed: whether to show directions. An undirected graph must have both directions of each edge.
        width: the terminal's width; values below 60 are raised to 60.

    Returns:
        The text, without a final line break. Only a very long id can make a line exceed ``width``.
    """
    width = max(width, 60)
    plain = graph if directed else graph.to_undirected()
    tree = not directed and nx.is_tree(plain)
    lines = [_format_headline(plain, directed, tree), ""]
    if len(plain) > MAX_DRAWN_AGENTS:
        lines += _draw_degree_histogram(graph, directed, width)
        return "\n".join(lines)
    lines += _draw_tree(plain, width) if tree else _draw_braille_picture(graph, directed, width)
    lines += ["", *_format_neighbour_lists(graph, directed, width)]
    return "\n".join(lines)


def _format_headline(plain: nx.Graph, directed: bool, tree: bool) -> str:
    kind = "directed graph" if directed else ("tree" if tree else "undirected graph")
    edges = plain.number_of_edges()
    return f"{len(plain)} agents, {edges} edges, {kind}, diameter {_describe_diameter(plain, tree)}"


def _describe_diameter(plain: nx.Graph, tree: bool) -> str:
    if len(plain) <= MAX_EXACT_DIAMETER_AGENTS and not tree:
        return str(nx.diameter(plain))
    # Find the agent farthest from an arbitrary start, then the greatest distance from that agent (double
    # sweep). This is a lower bound on the diameter, and exact on trees.
    far = list(nx.single_source_shortest_path_length(plain, next(iter(plain))))[-1]
    bound = max(nx.single_source_shortest_path_length(plain, far).values())
    return str(bound) if tree else f">= {bound}"


def _draw_degree_histogram(graph: nx.DiGraph, directed: bool, width: int) -> list[str]:
    counts = Counter(dict(graph.out_degree).values())
    most = max(counts.values())
    lines = [
        "agents by the number of agents they listen to" if directed else "agents by number of neighbours"
    ]
    for degree, count in sorted(counts.items()):
        bar = "█" * max(1, round(count / most * (width - 20)))
        lines.append(f"{degree:>6} {bar} {count}")
    return lines


def _draw_tree(tree: nx.Graph, width: int) -> list[str]:
    """Draw a tree with box characters, rooted at its centre. An unbranched chain stays on one line."""
    root = min(nx.center(tree))
    lines: list[str] = []

    def draw_subtree(node: str, parent: str | None, first: str, rest: str) -> None:
        line = first + node
        children = sorted(other for other in tree[node] if other != parent)
        while len(children) == 1 and node != root and len(line) + len(children[0]) + 3 <= width:
            parent, node = node, children[0]
            line += f" ─ {node}"
            children = sorted(other for other in tree[node] if other != parent)
        lines.append(line)
        for child in children:
            last = child == children[-1]
            draw_subtree(child, node, rest + ("└─ " if last else "├─ "), rest + ("   " if last else "│  "))

    draw_subtree(root, None, "", "")
    return lines


def _draw_braille_picture(graph: nx.DiGraph, directed: bool, width: int) -> list[str]:
    nodes, plain = list(graph), graph.to_undirected()
    degrees = [degree for _, degree in plain.degree]
    dense = sum(degrees) / len(nodes) > DENSE_MEAN_DEGREE
    if dense and len(nodes) > MAX_DRAWN_DENSE_AGENTS:
        return _draw_adjacency_matrix(graph, directed, width)
    labels = [node if len(node) <= MAX_LABEL_LENGTH else node[: MAX_LABEL_LENGTH - 1] + "…" for node in nodes]
    longest = max(map(len, labels))
    round_ = directed or dense or max(degrees) <= 2
    rows = min(30, 8 + len(nodes) // 2 + (4 if directed else 0))
    columns = min(width, round(2.4 * rows) + 3 * longest)
    places = circular_layout(len(nodes)) if round_ else stress_layout(nx.floyd_warshall_numpy(plain, nodes))
    canvas = BrailleCanvas(columns, rows)
    spots = dict(zip(nodes, canvas.place_nodes(places, longest), strict=True))
    for a, b in plain.edges:
        canvas.draw_line(spots[a], spots[b])
    for node, label in zip(nodes, labels, strict=True):
        canvas.draw_label(spots[node], label)
    if not directed:
        return canvas.render_lines()
    for a, b in graph.edges:
        if not graph.has_edge(b, a):
            canvas.draw_arrowhead(spots[a], spots[b])
    return [*canvas.render_lines(), "", "i → j: i listens to j; no arrow: both ways"]


def _draw_adjacency_matrix(graph: nx.DiGraph, directed: bool, width: int) -> list[str]:
    nodes = list(graph)
    longest = max(map(len, nodes))
    gap = " " if longest + 1 + 2 * len(nodes) <= width else ""
    head = [" " * (longest + 1) + gap.join(node.rjust(longest)[k] for node in nodes) for k in range(longest)]
    rows = [
        f"{a:<{longest}} "
        + gap.join("╲" if a == b else ("●" if graph.has_edge(a, b) else "·") for b in nodes)
        for a in nodes
    ]
    mark = "●: the agent of the row listens to that of the column" if directed else "●: neighbours"
    return [*(line.rstrip() for line in head), *rows, "", mark]


def _format_neighbour_lists(graph: nx.DiGraph, directed: bool, width: int) -> list[str]:
    longest = max(map(len, graph))
    if directed:
        title, entries = "agents and the direction of their messages", []
        for node in graph:
            hears, heard = sorted(graph.successors(node)), sorted(graph.predecessors(node))
            entries.append(f"{node:<{longest}}  receives from {' '.join(hears)}; sends to {' '.join(heard)}")
    else:
        title = "neighbours"
        entries = [f"{node:<{longest}}  {' '.join(sorted(graph[node]))}" for node in graph]
    widest = max(map(len, entries))
    if widest > width:
        return [title, *(line for entry in entries for line in _wrap_entry(entry, width, longest + 2))]
    beside = max(1, (width + 4) // (widest + 4))
    down = -(-len(entries) // beside)
    rows = ["    ".join(f"{entry:<{widest}}" for entry in entries[k::down]).rstrip() for k in range(down)]
    return [title, *rows]


def _wrap_entry(entry: str, width: int, indent: int) -> Iterator[str]:
    line = ""
    for word in entry.split(" "):
        if line.strip() and len(line) + len(word) + 1 > width:
            yield line
            line = " " * (indent - 1)
        line += f" {word}" if line else word
    yield line


CellPosition = tuple[int, int]  # The position of a character on the canvas, as (column, row).

# The bit of each dot of a braille character, by row and column of the cell (Unicode, block 2800).
_DOTS = ((0x01, 0x08), (0x02, 0x10), (0x04, 0x20), (0x40, 0x80))
_ARROWS = "→↘↓↙←↖↑↗"  # The arrows go clockwise in steps of 45 degrees, because the y axis points down.


class BrailleCanvas:
    """A canvas of ``columns`` x ``rows`` character cells, with the origin at the top left."""

    def __init__(self, columns: int, rows: int) -> None:
        self.columns, self.rows = columns, rows
        self._dots = np.zeros((rows, columns), int)
        self._text: dict[CellPosition, str] = {}

    def place_nodes(self, places: NodePositions, label: int) -> list[CellPosition]:
        """Return a character cell for each node's (x, y) position. The layout is scaled to fill the canvas
        and leaves room for the nodes' labels.

        Args:
            places: shape (n, 2).
            label: length of the longest label, which is centred on its cell.
        """
        low, size = places.min(0), np.maximum(np.ptp(places, axis=0), 1e-9)
        # Limit the vertical stretch, so that a flat layout stays flat.
        wide, high = self.columns - label - 2, self.rows - 1
        unit = (places - low) / size
        unit[:, 1] = 0.5 + (unit[:, 1] - 0.5) * min(1.0, 2.0 * size[1] / size[0])
        taken: list[CellPosition] = []
        for x, y in unit:
            wish = (round(label / 2 + 1 + x * wide), round(y * high))
            taken.append(self._nearest_free_cell(wish, taken, label))
        return taken

    def _nearest_free_cell(self, wish: CellPosition, taken: list[CellPosition], label: int) -> CellPosition:
        def clear(spot: CellPosition) -> bool:
            return all(spot[1] != row or abs(spot[0] - column) > label + 1 for column, row in taken)

        near = sorted(
            ((wish[0], row) for row in range(self.rows)), key=lambda spot: (abs(spot[1] - wish[1]), spot[1])
        )
        return next((spot for spot in near if clear(spot)), wish)

    def draw_line(self, start: CellPosition, end: CellPosition) -> None:
        """Draw a dotted line between the centres of two cells."""
        x0, y0, x1, y1 = 2 * start[0] + 0.5, 4 * start[1] + 1.5, 2 * end[0] + 0.5, 4 * end[1] + 1.5
        steps = int(max(abs(x1 - x0), abs(y1 - y0))) + 1
        for x, y in zip(
            np.linspace(x0, x1, steps).astype(int), np.linspace(y0, y1, steps).astype(int), strict=True
        ):
            self._dots[y // 4, x // 2] |= _DOTS[y % 4][x % 2]

    def draw_label(self, spot: CellPosition, text: str) -> None:
        """Write text centred on a cell, with a space on each side to separate it from lines."""
        start = spot[0] - (len(text) + 1) // 2
        for offset, letter in enumerate(f" {text} "):
            self._text[start + offset, spot[1]] = letter

    def draw_arrowhead(self, start: CellPosition, end: CellPosition) -> None:
        """Draw an arrowhead on the line from ``start`` to ``end``, just before the label at its end."""
        steps = 4 * max(abs(end[0] - start[0]), abs(end[1] - start[1]), 1)
        for part in np.linspace(1, 0, steps):
            spot = (
                round(start[0] + part * (end[0] - start[0])),
                round(start[1] + part * (end[1] - start[1])),
            )
            if spot not in self._text:
                # Double the vertical distance, because a character cell is twice as high as it is wide.
                turn = np.arctan2(2 * (end[1] - start[1]), end[0] - start[0]) / (2 * np.pi)
                self._text[spot] = _ARROWS[round(turn * 8) % 8]
                return

    def render_lines(self) -> list[str]:
        """Return the canvas as lines of text, without trailing spaces."""
        return [
            "".join(
                self._text.get((column, row)) or (chr(0x2800 + dots) if dots else " ")
                for column, dots in enumerate(self._dots[row].tolist())
            ).rstrip()
            for row in range(self.rows)
        ]
