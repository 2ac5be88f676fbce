"""Tests of the graph layout."""

import json
import math
import re

import networkx as nx
import numpy as np
import pytest
from scipy.spatial.distance import pdist

import vicinal
from vicinal._show.graph_layout import MAX_EXACT_NODES, lay_out_graph
from vicinal._show.page.watch import describe_drawing


def directed(graph: nx.Graph) -> nx.DiGraph:
    return nx.DiGraph(nx.relabel_nodes(graph, {k: f"a{k:04}" for k in graph}).to_directed())


@pytest.mark.extended(but=["1-0", "2-1"])
@pytest.mark.parametrize(
    "graph",
    [
        nx.path_graph(1),
        nx.path_graph(2),
        nx.balanced_tree(2, 4),
        nx.cycle_graph(12),
        nx.complete_graph(5),
        nx.gnp_random_graph(60, 0.2, seed=1),
        nx.connected_watts_strogatz_graph(MAX_EXACT_NODES + 40, 6, 0.2, seed=1),
        nx.complete_multipartite_graph(1, 1, MAX_EXACT_NODES - 1),
        nx.barbell_graph(MAX_EXACT_NODES // 3, 80),
    ],
    ids=lambda graph: f"{graph.number_of_nodes()}-{graph.number_of_edges()}",
)
def test_positions_are_distinct_bounded_and_deterministic(graph: nx.Graph) -> None:
    network = directed(graph)
    agents = tuple(sorted(network))
    places = lay_out_graph(network, agents)
    assert places.shape == (len(agents), 2)
    assert np.isfinite(places).all()
    assert np.abs(places).max() <= 1.0 + 1e-9
    assert (lay_out_graph(network, agents) == places).all()
    gaps = np.linalg.norm(places[:, None] - places[None], axis=2)[~np.eye(len(agents), dtype=bool)]
    assert gaps.size == 0 or gaps.min() > 1e-4


def test_levels_of_a_tree_are_circles_and_no_two_edges_cross() -> None:
    network = directed(nx.balanced_tree(2, 4))
    agents = tuple(sorted(network))
    places = lay_out_graph(network, agents)
    root = places[0]
    depth = nx.single_source_shortest_path_length(network, agents[0])
    radii = np.linalg.norm(places - root, axis=1)
    for level in range(1, 5):
        ring = radii[[depth[agent] == level for agent in agents]]
        assert ring.max() - ring.min() < 1e-9
    assert pdist(places).min() > 0.1
    at = dict(zip(agents, places, strict=True))
    edges = [(at[a], at[b]) for a, b in network.edges if a < b]
    assert not any(_cross(*one, *two) for k, one in enumerate(edges) for two in edges[:k])


def test_agents_that_are_not_connected_among_themselves_are_placed_too() -> None:
    network = directed(nx.path_graph(9))
    agents = tuple(sorted(network))[::2]
    assert len({tuple(p) for p in lay_out_graph(network, agents).round(6)}) == len(agents)


def test_a_ring_is_a_regular_polygon_whatever_its_agents_are_called() -> None:
    order = [0, 3, 1, 5, 2, 4]
    network = directed(nx.cycle_graph(order))
    corners = lay_out_graph(network, sorted(network))[order]
    assert np.linalg.norm(corners - np.roll(corners, 1, axis=0), axis=1) == pytest.approx([1] * 6)


@pytest.mark.parametrize("side", [4, math.isqrt(MAX_EXACT_NODES) + 1])
def test_a_grid_is_drawn_as_a_grid_that_fills_the_frame(side: int) -> None:
    grid = nx.grid_2d_graph(side, side)
    places = lay_out_graph(grid.to_directed(), list(grid))
    assert np.corrcoef(pdist(places), pdist(list(grid)))[0, 1] > 0.99
    assert places.max(axis=0) == pytest.approx(-places.min(axis=0))
    assert places.max() == pytest.approx(1)


def test_a_crowded_centre_is_spread_out() -> None:
    graph = nx.lollipop_graph(12, 8)
    places = lay_out_graph(graph.to_directed(), list(graph))
    # To scale, the clique would take up one of nine hops.
    assert pdist(places[:12]).max() > pdist(places).max() / 2
    assert places.max(axis=0) == pytest.approx(-places.min(axis=0))


def test_no_edges_of_a_lopsided_tree_cross_and_its_leaves_surround_the_centre() -> None:
    tree = nx.Graph(["ab", "ac", "ad", "be", "cf", "cg", "ch", "ci", "dj", "dk"])
    at = dict(zip(tree, lay_out_graph(tree.to_directed(), list(tree)), strict=True))
    edges = [(at[a], at[b]) for a, b in tree.edges]
    assert not any(_cross(*one, *two) for k, one in enumerate(edges) for two in edges[:k])
    assert np.mean([at[leaf] for leaf in "efghijk"], axis=0) == pytest.approx(at["a"])


@pytest.mark.parametrize("names", ["ab", "abc", "abcd", "cdab"])
def test_a_path_runs_to_the_right_from_its_first_end(names):
    places = lay_out_graph(nx.path_graph(names).to_directed(), list(names))
    assert places[:, 0] == pytest.approx(np.linspace(-1, 1, len(names)))
    assert not places[:, 1].any()


def _cross(a: np.ndarray, b: np.ndarray, c: np.ndarray, d: np.ndarray) -> bool:
    if any(np.allclose(p, q) for p in (a, b) for q in (c, d)):
        return False  # edges that share an endpoint do not count as crossing

    def side(p: np.ndarray, q: np.ndarray, r: np.ndarray) -> float:
        return float((q[0] - p[0]) * (r[1] - p[1]) - (q[1] - p[1]) * (r[0] - p[0]))

    return side(a, b, c) * side(a, b, d) < 0 and side(c, d, a) * side(c, d, b) < 0


@pytest.mark.parametrize("pos", ["1,2", None, 3, 10**400], ids=type)
def test_a_pos_that_is_no_point_leaves_the_places_to_the_layout(pos):
    assert describe_drawing({"nodes": {"a": {"pos": pos}}}, ["a"], []) == {"pinned": False}


def say_once(config):
    yield vicinal.Say(1)


async def stay_silent(node):
    pass


@pytest.mark.extended("runs agents, and saves their page")
@pytest.mark.parametrize("nodes", [list(range(12)), ["north", "east", "south", "west"]])
@pytest.mark.parametrize("is_simulation", [False, True])
def test_the_circle_of_a_dense_graph_follows_the_order_of_its_nodes(nodes, is_simulation, tmp_path):
    graph = nx.complete_graph(nodes)
    if is_simulation:
        run = vicinal.Simulation(graph, stay_silent, trace=True).run()
    else:
        run = vicinal.run(graph, say_once, lockstep=True, trace=True, plot=False)
    run.save_page(tmp_path / "run.html")
    text = (tmp_path / "run.html").read_text("utf-8")
    drawing = json.loads(re.search(r'id="saved">(.*?)</script>', text)[1])["run"]
    places = dict(zip(drawing["nodes"], drawing["places"], strict=True))
    angles = 2 * np.pi * np.arange(len(nodes)) / len(nodes)  # clockwise from the top; y points down
    expected = np.column_stack([np.sin(angles), -np.cos(angles)])
    assert np.array([places[str(node)] for node in nodes]) == pytest.approx(expected, abs=1e-3)
