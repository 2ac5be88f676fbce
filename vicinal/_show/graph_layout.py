"""Static graph layout for figures and the page, for graphs of any size."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal.node._values.attribute_values import unpack_attribute
from vicinal.topologies._graphs.layout import circular_layout, stress_layout

if TYPE_CHECKING:
    from numpy.typing import NDArray

    NodePositions = NDArray[np.float64]

# Graphs with up to this many nodes are laid out from the distances between all pairs (stress majorisation).
# That takes quadratic time, about 0.3 s at this size. Larger graphs use only their edges and the distances to
# a few sampled nodes, called pivots.
MAX_EXACT_NODES = 120
PIVOTS = 60  # the number of sampled nodes
SWEEPS = 80  # the iterations of a larger graph's layout
# The centre of a layout counts as crowded if the nodes' median distance from the centre is below SKEWED times
# the largest distance. To spread the nodes out, such a layout is averaged with a layout of uniform density.
SKEWED = 0.4
# The weight of the uniform layout in that average.
EVENED = 0.8
_ISLAND_GAP = 0.7  # the least distance between islands, where lone agents are 1 apart


def read_given_positions(attributes: Mapping[str, Any], agents: Sequence[str]) -> NodePositions | None:
    """Return the nodes' ``pos``, scaled into -1 to 1, or None unless each node has a point of its own."""
    try:
        positions = np.array([unpack_attribute(attributes["nodes"][i])["pos"] for i in agents], float)
    except KeyError, OverflowError, TypeError, ValueError:
        return None
    if np.unique(positions, axis=0).shape != (len(agents), 2) or not np.isfinite(positions).all():
        return None
    return fit_into_square(positions)


def lay_out_graph(graph: nx.DiGraph, agents: Sequence[str]) -> NodePositions:
    """Return an (x, y) position for each agent, with coordinates from -1 to 1. The layout is deterministic.

    Paths run from left to right, and other trees are drawn radially. Rings are drawn on a circle. In other
    graphs, distances in the drawing approximate hop distances. Islands are drawn side by side.

    Args:
        graph: a graph that contains the agents. Edge directions are ignored.
        agents: the agents to place, in output order.
    """
    undirected = graph.subgraph(agents).to_undirected()
    n = len(agents)
    if n == 1:
        return np.zeros((1, 2))
    if not nx.is_connected(undirected):
        return _island_layout(undirected, agents)
    if undirected.number_of_edges() == n - 1 and all(degree <= 2 for _, degree in undirected.degree):
        return _path_layout(undirected, agents)
    if undirected.number_of_edges() == n - 1:
        return _centre_and_scale(_radial_tree_layout(undirected, agents))
    if all(degree == 2 for _, degree in undirected.degree):
        return _ring_layout(undirected, agents)
    index_of = {agent: k for k, agent in enumerate(agents)}
    if n <= MAX_EXACT_NODES:
        hops = nx.floyd_warshall_numpy(undirected, list(agents), weight=None)
        return _centre_and_scale(stress_layout(hops))
    return _centre_and_scale(_pivot_layout(undirected, agents, index_of))


def _island_layout(undirected: nx.Graph, agents: Sequence[str]) -> NodePositions:
    """Give each island a square with a unit of area for each agent, and fill rows, largest first."""
    islands = sorted(map(sorted, nx.connected_components(undirected)), key=lambda ids: (-len(ids), ids))
    position_of: dict[str, NodePositions] = {}
    row_width = np.sqrt(len(agents))
    left = top = row_height = 0.0
    for island in islands:
        if left >= row_width:
            top += row_height
            left = row_height = 0.0
        side = np.sqrt(len(island))
        centre = np.array([left, top]) + side / 2
        radius = (side - _ISLAND_GAP) / 2
        position_of.update(zip(island, centre + radius * lay_out_graph(undirected, island), strict=True))
        left += side
        row_height = max(row_height, side)
    return fit_into_square(np.array([position_of[agent] for agent in agents]))


def _path_layout(path: nx.Graph, agents: Sequence[str]) -> NodePositions:
    """Lay out a path on a line, from the end that comes first among the agents."""
    hops = nx.single_source_shortest_path_length(path, next(i for i in agents if path.degree[i] == 1))
    return fit_into_square(np.array([(hops[agent], 0) for agent in agents], float))


def _ring_layout(ring: nx.Graph, agents: Sequence[str]) -> NodePositions:
    order = {agent: k for k, agent in enumerate(nx.dfs_preorder_nodes(ring, agents[0]))}
    return circular_layout(len(agents))[[order[agent] for agent in agents]]


def _radial_tree_layout(tree: nx.Graph, agents: Sequence[str]) -> NodePositions:
    """Lay out a tree with one circle per level, giving each subtree an angle proportional to its leaves."""
    root = min(nx.center(tree))
    children = {agent: sorted(successors) for agent, successors in nx.bfs_successors(tree, root)}
    levels = nx.single_source_shortest_path_length(tree, root)
    leaves: dict[str, int] = {}
    for agent in sorted(levels, key=lambda agent: -levels[agent]):
        leaves[agent] = sum(leaves[child] for child in children.get(agent, ())) or 1
    wedge = {root: (0.0, 2 * np.pi)}
    for agent in sorted(levels, key=lambda agent: levels[agent]):
        begin, end = wedge[agent]
        angle_per_leaf = (end - begin) / leaves[agent]
        for child in children.get(agent, ()):
            width = angle_per_leaf * leaves[child]
            wedge[child] = (begin, begin + width)
            begin += width
    angle = np.array([sum(wedge[agent]) / 2 for agent in agents]) - np.pi / 2
    radius = np.array([levels[agent] for agent in agents], float)
    return np.column_stack([radius * np.cos(angle), radius * np.sin(angle)])


def _pivot_layout(undirected: nx.Graph, agents: Sequence[str], index_of: dict[str, int]) -> NodePositions:
    """Lay out a large graph so that distances in the drawing approximate hop distances.

    This is a sparse stress layout. Only the edges and the distances to a few well-spread pivot nodes count,
    each weighted by the inverse square of the hop distance.
    """
    n = len(agents)
    pivots = [0]
    hops = []
    nearest = np.full(n, np.inf)
    while True:
        reached = nx.single_source_shortest_path_length(undirected, agents[pivots[-1]])
        hops.append(np.array([reached[agent] for agent in agents], float))
        nearest = np.minimum(nearest, hops[-1])
        if len(pivots) == PIVOTS:
            break
        pivots.append(int(nearest.argmax()))
    # Hop distances from every node (rows) to a few sampled nodes, the pivots (columns).
    distances = np.array(hops).T
    # Compute initial positions by classical multidimensional scaling, using each node's distances to a few
    # sampled nodes (pivots).
    squared = distances**2
    centred = squared - squared.mean(0) - squared.mean(1, keepdims=True) + squared.mean()
    _, _, axes = np.linalg.svd(centred, full_matrices=False)
    positions = -0.5 * centred @ axes[:2].T
    spread = np.linalg.norm(positions - positions.mean(0), axis=1).mean() or 1.0
    positions = positions / spread * distances.mean() / 2
    # Add jitter, because nodes at equal distances from all sampled nodes (pivots) start at the same position
    # and would never separate.
    positions += 0.05 * np.random.default_rng(0).standard_normal(positions.shape)

    edges = np.array([(index_of[a], index_of[b]) for a, b in undirected.edges], np.int64)
    pivot_pairs = np.column_stack([np.repeat(np.arange(n), len(pivots)), np.tile(pivots, n)])
    has_two_ends = pivot_pairs[:, 0] != pivot_pairs[:, 1]
    pivot_pairs = pivot_pairs[has_two_ends]
    first = np.concatenate([edges[:, 0], edges[:, 1], pivot_pairs[:, 0], pivot_pairs[:, 1]])
    second = np.concatenate([edges[:, 1], edges[:, 0], pivot_pairs[:, 1], pivot_pairs[:, 0]])
    pivot_distances = distances[np.arange(n)[:, None] != np.array(pivots)]
    ideal_lengths = np.concatenate([np.ones(2 * len(edges)), pivot_distances, pivot_distances])
    weight = 1.0 / ideal_lengths**2
    total = np.bincount(first, weight, n)
    for _ in range(SWEEPS):
        gap = positions[first] - positions[second]
        length = np.maximum(np.linalg.norm(gap, axis=1), 1e-9)
        target = positions[second] + gap * (ideal_lengths / length)[:, None]
        moved = (
            np.column_stack([np.bincount(first, weight * target[:, k], n) for k in (0, 1)]) / total[:, None]
        )
        positions = 0.5 * (positions + moved)  # damping keeps neighbours from swapping in every iteration
    return np.asarray(positions)


def _centre_and_scale(positions: NodePositions) -> NodePositions:
    """Centre the positions on the origin and scale them into [-1, 1]."""
    positions = positions - np.median(positions, axis=0)
    radius = np.linalg.norm(positions, axis=1)
    if np.median(radius) < SKEWED * radius.max():
        # A dense core with a few outliers would leave most of the screen empty. Even out the density, keeping
        # each node's angle and its rank by distance from the centre.
        even = np.sqrt(radius.argsort().argsort() / len(radius))
        new_radius = EVENED * even + (1 - EVENED) * radius / radius.max()
        positions = positions * (new_radius / np.maximum(radius, 1e-9))[:, None]
    return fit_into_square(positions)


def fit_into_square(positions: NodePositions) -> NodePositions:
    positions = positions - (positions.max(0) + positions.min(0)) / 2
    return np.asarray(positions / (np.abs(positions).max() or 1.0))
