"""Drawing of the edges of a communication graph, so that neither a node nor a name hides one."""

import importlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal._show.graph_layout import MAX_EXACT_NODES

if TYPE_CHECKING:
    import networkx as nx
    from matplotlib.axes import Axes
    from numpy.typing import NDArray

_COLOUR = "#9a9a9a"
_MAX_OPAQUE_EDGES = 1500  # fade the edges if there are more than this
_NAME_HEIGHT = 11.0  # of the name below a node, in points


@dataclass(frozen=True, slots=True)
class DrawnNodes:
    """The nodes between which edges run.

    Attributes:
        position_of: agent -> its centre, in the units of the axes.
        diameter: in points.
        inches: the length of one unit of the axes.
        have_names: whether each has its name below it.
    """

    position_of: Mapping[str, NDArray[np.float64]]
    diameter: float
    inches: float
    have_names: bool


def draw_edges(axes: Axes, graph: nx.DiGraph, nodes: DrawnNodes, *, directed: bool) -> None:
    """Draw each edge as a line, with an arrowhead if it is one-way."""
    bends = {(a, b): _choose_bend(a, b, nodes) for a, b in graph.edges if directed or a < b}
    lines = [_trace(nodes.position_of[a], nodes.position_of[b], bend) for (a, b), bend in bends.items()]
    line_width = 0.9 if len(graph) <= MAX_EXACT_NODES else 0.35
    alpha = min(1.0, max(0.12, _MAX_OPAQUE_EDGES / max(1, len(lines))))  # fade edges in dense graphs
    collections = importlib.import_module("matplotlib.collections")
    axes.add_collection(
        collections.LineCollection(lines, colors=_COLOUR, linewidths=line_width, alpha=alpha, zorder=1)
    )
    for (a, b), bend in bends.items():
        if directed and not graph.has_edge(b, a):
            _draw_arrowhead(axes, nodes.position_of[a], nodes.position_of[b], bend, nodes)


def _choose_bend(a: str, b: str, nodes: DrawnNodes) -> float:
    """Return the ``rad`` of matplotlib's ``arc3`` that leads an edge around the nodes in its way, or 0."""
    if not nodes.have_names:  # single edges cannot be followed anyway
        return 0.0
    start = nodes.position_of[a]
    dx, dy = nodes.position_of[b] - start
    length = float(np.hypot(dx, dy))
    radius = nodes.diameter / 2 / 72 / nodes.inches
    if length < 2 * radius:
        return 0.0
    others = np.array(list(nodes.position_of.values())) - start
    along, across = others @ (dx, dy) / length, others @ (dy, -dx) / length
    if not np.any((along > radius) & (along < length - radius) & (abs(across) < radius / 2)):
        return 0.0
    bend = 5 * radius / length  # the middle then lies 2.5 radii aside
    return bend if a < b else -bend  # both directions take the same way


def _trace(start: NDArray[np.float64], end: NDArray[np.float64], bend: float) -> NDArray[np.float64]:
    """Return the points of a line, or of the parabola that ``arc3`` draws."""
    if not bend:
        return np.array([start, end])
    dx, dy = end - start
    t = np.linspace(0, 1, 33)[:, None]
    return np.asarray(start + t * (dx, dy) + 2 * t * (1 - t) * bend * np.array([dy, -dx]))


def _draw_arrowhead(
    axes: Axes, start: NDArray[np.float64], end: NDArray[np.float64], bend: float, nodes: DrawnNodes
) -> None:
    dx, dy = end - _trace(start, end, bend)[-2]
    meets_name = nodes.have_names and dy > abs(dx)
    axes.annotate(
        "",
        tuple(end),
        tuple(start),
        arrowprops={
            "arrowstyle": "-|>",
            "connectionstyle": f"arc3,rad={bend}",
            "color": _COLOUR,
            "linewidth": 0.9,
            "shrinkA": nodes.diameter / 2,
            "shrinkB": nodes.diameter / 2 + (_NAME_HEIGHT if meets_name else 0.0),
        },
        zorder=1,
    )
