"""Test the rendering of graphs as text."""

import networkx as nx
import numpy as np
import pytest

from vicinal._cli.entry_point import main
from vicinal.topologies import bundled, load_scenario
from vicinal.topologies._graphs.layout import stress_layout
from vicinal.topologies._graphs.terminal_drawing import BrailleCanvas, draw


def directed(graph: nx.Graph) -> nx.DiGraph:
    return nx.relabel_nodes(graph, {node: f"n{node:02d}" for node in graph}).to_directed()


def test_a_tree_is_drawn_from_its_centre_and_chains_run_straight_down() -> None:
    tree = nx.Graph([("hub", "a"), ("hub", "b"), ("hub", "c"), ("c", "d"), ("a", "e"), ("b", "f")])
    assert draw(tree.to_directed(), False).splitlines()[:7] == [
        "7 agents, 6 edges, tree, diameter 4",
        "",
        "╙── hub",
        "    ├── a",
        "    │   │",
        "    │   e",
        "    ├── b",
    ]


# Skip scenarios with more than 60 agents, which are summarised and not drawn. A scenario's name ends with its
# number of agents.
@pytest.mark.extended(but=["60-apex-allocation-20"])
@pytest.mark.parametrize("name", [name for name, _, _ in bundled() if int(name.rpartition("-")[2]) <= 60])
@pytest.mark.parametrize("width", [60, 80, 120])
def test_every_agent_is_in_the_picture_and_in_the_list_within_the_width(name: str, width: int) -> None:
    scenario = load_scenario(name)
    text = draw(scenario.graph, scenario.directed, width)
    picture, _, neighbours = text.rpartition("\n\n")
    assert all(len(line) <= width for line in neighbours.splitlines())
    for agent in scenario.agents:
        assert agent in neighbours
    if name != "erdos-renyi-31":  # this graph is shown as a matrix with vertical column headers
        assert all(len(line) <= width for line in picture.splitlines())
        assert all(agent in picture for agent in scenario.agents)


def test_dense_graph_is_drawn_as_an_adjacency_table() -> None:
    graph = directed(nx.gnp_random_graph(31, 0.3, seed=1))
    lines = draw(graph, False).splitlines()
    rows = [line for line in lines if "╲" in line]
    assert [line.split()[0] for line in rows] == sorted(graph)
    assert sum(line.count("●") for line in rows) == graph.number_of_edges()


def test_one_way_edges_have_an_arrow_each() -> None:
    ring = nx.DiGraph([(f"n{k}", f"n{(k + 1) % 6}") for k in range(6)])
    picture = draw(ring, True).partition("i → j")[0]
    assert sum(picture.count(arrow) for arrow in "→↘↓↙←↖↑↗") == 6


def test_the_command_draws_an_edge_from_its_sender(tmp_path, capsys) -> None:
    path = tmp_path / "ring.toml"
    path.write_text(
        'topology = { directed = true, edges = [["a", "b"], ["b", "c"], ["c", "a"]] }\n'
        "environment.capacities = [1]\nutilities.seed = 1"
    )
    assert main(["show", str(path)]) == 0
    assert "a  receives from c; sends to b" in capsys.readouterr().out
    assert ("a", "b") in load_scenario(path).graph.reverse().edges


def test_large_graph_is_summarised() -> None:
    graph = directed(nx.barabasi_albert_graph(300, 2, seed=1))
    text = draw(graph, False)
    assert "agents by number of neighbours" in text
    assert sum(int(line.split()[-1]) for line in text.splitlines() if "█" in line) == 300
    assert len(text.splitlines()) < 60


def test_the_diameter_of_a_very_large_graph_is_a_bound_and_of_a_tree_exact() -> None:
    assert "diameter >= " in draw(directed(nx.cycle_graph(700)), False)
    assert "tree, diameter 699" in draw(directed(nx.path_graph(700)), False)


def test_long_ids_are_shortened_on_the_canvas_and_whole_in_the_list() -> None:
    ids = [f"{'long-' * 10}{k}" for k in range(4)]
    ring = nx.DiGraph([pair for k in range(4) for pair in [(ids[k], ids[k - 1]), (ids[k - 1], ids[k])]])
    picture, _, neighbours = draw(ring, False).rpartition("\n\n")
    assert "…" in picture
    assert all(agent in neighbours for agent in ids)


def test_labels_never_cover_each_other() -> None:
    canvas = BrailleCanvas(60, 20)
    spots = canvas.place_nodes(np.zeros((12, 2)), 3)
    assert len(set(spots)) == 12


def test_the_layout_of_a_path_is_a_line_with_even_steps() -> None:
    distances = np.abs(np.subtract.outer(np.arange(7.0), np.arange(7.0)))
    places = stress_layout(distances)
    assert np.allclose(np.abs(np.diff(places[:, 0])), 1, atol=1e-3)
    assert np.allclose(places[:, 1], 0, atol=1e-2)
