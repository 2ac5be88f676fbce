"""Every kind of graph gives a user's agents their attributes, and says if its labels do not become nodes."""

import io
import json
import threading
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.topologies.test_graph_attributes import as_networkx_has_it, make_roads, run
from vicinal import Simulation
from vicinal.topologies import ScenarioError


async def report_async(node):
    return node.in_edges, node.out_edges, node.attributes


def run_file(name, text=None, **keys):
    """Return the result for a file, which is the same as a source and in a scenario."""
    if text is not None:
        Path(name).write_text(text)
    result = run(name, overrides={f"topology.{key}": value for key, value in keys.items()})
    assert run({"topology": {"file": name, **keys}}).values == result.values
    return result


def write_json(convert):
    return lambda graph, name: Path(name).write_text(json.dumps(convert(graph)))


@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph])
@pytest.mark.parametrize(
    ("name", "write"),
    [
        ("g.graphml", nx.write_graphml),
        ("g.gml", nx.write_gml),
        ("g.gexf", nx.write_gexf),
        ("g.json", write_json(nx.adjacency_data)),
        ("g.edgelist", nx.write_edgelist),
    ],
)
def test_the_files_of_networkx_keep_their_attributes(name, write, kind):
    graph = kind(
        [(1, 2, {"weight": 0.1, "code": "12"}), (2, 3, {"lanes": 2}), (3, 1), (3, 3, {"weight": 2.5})]
    )
    if name != "g.edgelist":
        graph.add_node(2, load=-1e-7, town="Old Town")
    write(graph, name)
    if name == "g.gexf":  # its writer labels each node
        nx.set_node_attributes(graph, {node: str(node) for node in graph}, "label")
        for _, _, attributes in graph.edges(data=True):
            attributes.setdefault("weight", 1.0)  # the default of the format
    assert run_file(name, directed=graph.is_directed()).values == as_networkx_has_it(graph)


@pytest.mark.parametrize(
    ("name", "text", "edge", "node"),
    [
        ("g.txt", "1 2 0.5\n", {"weight": 0.5}, {}),
        ("g.txt", "1 -> 2 7\n", {"weight": 7}, {}),
        (
            "g.csv",
            "from;to;Cost;bus;new;gap\n1;2;0,5;007;False;\n",
            {"Cost": 0.5, "bus": "007", "new": False},
            {},
        ),
        ("g.edges", "1 2 {'weight': np.float64(0.5)}\n", {"weight": 0.5}, {}),
        ("g.csv", "0,2/3\n1/4,0\n", {"weight": 0.25}, {}),
        ("g.mtx", "%%MatrixMarket matrix coordinate real general\n2 2 2\n1 2 3\n2 1 4\n", {"weight": 4}, {}),
        ("g.net", "*Vertices 2\n1 1\n2 2 0.1 0.2\n*Arcs\n1 2 3\n", {"weight": 3}, {"x": 0.1, "y": 0.2}),
        (
            "g.dot",
            "strict graph { node [a=1]; {node [a=9]} 1--2 [w=2]; 2--1 [v=x]; 2 [b=3] }",
            {"w": 2, "v": "x"},
            {"a": 1, "b": 3},
        ),
        ("g.json", '{"edges": [[1, 2, 5]]}', {"weight": 5}, {}),
        (
            "g.json",
            '{"nodes": [1, {"id": 2, "a": [1]}], "links": [{"source": 1, "target": 2, "w": 5}]}',
            {"w": 5},
            {"a": [1]},
        ),
    ],
)
def test_a_file_gives_node_2_its_edge_from_node_1(name, text, edge, node):
    keys = {"format": "matrix"} if "/" in text else {}
    if keys or name == "g.mtx":
        keys["rows"] = "receivers"
    assert run_file(name, text, **keys).values[2][::2] == ({1: edge}, node)


def test_a_number_that_can_be_read_in_two_ways_is_not_guessed():
    def double(config):
        yield vicinal.Say(0)
        return [2 * edge["cost"] for edge in config.in_edges.values()]

    Path("g.csv").write_text("from;to;cost\n1;2;1.250\n")
    with pytest.raises(vicinal.RunFailed, match=r"'cost' is unclear: 1\.250"):
        run("g.csv", double)


@pytest.mark.parametrize("rows", [[[5, 1, 0], [2, 0, 3], [0, 4, 0]], [[5, 1, 0], [0, 0, 3], [2, 0, 0]]])
def test_a_row_of_a_matrix_holds_the_weights_of_in_edges(rows):
    pd = pytest.importorskip("pandas")
    matrix = np.array(rows)
    expected = as_networkx_has_it(nx.DiGraph(matrix.T))
    assert run(matrix).values == expected
    assert run(pd.read_csv(io.StringIO(pd.DataFrame(matrix).to_csv()), index_col=0)).values == expected
    assert Simulation(matrix, report_async).run().results == expected


def test_the_error_for_nested_lists_advises_an_array():
    with pytest.raises(ScenarioError, match=r"np\.array"):
        run(np.ones((4, 4)).tolist())


@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph])
@pytest.mark.parametrize("source", [[(1, 2, 5)], {1: {2: 5}}, [{"source": 1, "target": 2, "weight": 5}]])
def test_lists_and_dicts_give_their_weights(source, kind):
    expected = as_networkx_has_it(kind([(1, 2, {"weight": 5})]))
    directed = kind is nx.DiGraph
    assert run(source, overrides={"topology.directed": directed}).values == expected
    assert Simulation(source, report_async, directed=directed).run().results == expected


@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph])
def test_async_agents_get_the_dicts_of_networkx(kind):
    graph = make_roads(kind)
    graph.graph["lock"] = threading.Lock()  # which cannot be copied
    assert Simulation(graph, report_async).run().results == as_networkx_has_it(make_roads(kind))


@pytest.mark.parametrize("header", ["tail,head", "head,tail"])
def test_an_arc_runs_from_the_first_of_the_columns_tail_and_head(header):
    pd = pytest.importorskip("pandas")
    expected = as_networkx_has_it(nx.DiGraph([(1, 2, {"cost": 5}), (2, 3, {"cost": 6})]))
    assert run_file("arcs.csv", f"{header},cost\n1,2,5\n2,3,6\n", directed=True).values == expected
    assert run(pd.read_csv("arcs.csv"), overrides={"topology.directed": True}).values == expected


def has_lost_labels(source, **options):
    """Return whether a run gives the notice, and no other."""
    result = run(source, **options)
    return [notice.name for notice in result.notices] == ["lost-labels"]


@pytest.mark.parametrize(
    ("text", "is_lost"),
    [
        ("0,1,1\n1,0,0\n1,0,0\n", True),
        (",1,2\n1,0,1\n2,1,0\n", False),
        ("source,target\n1.0,2.0\n", False),
        (f"source,target\n1,{2**63}\n", True),
        ("source,target\n1.10,2.5\n", False),
        ("source,target\n1,2\n", False),
    ],
)
def test_a_file_with_other_nodes_than_numpy_would_give_gets_a_notice(text, is_lost):
    Path("g.csv").write_text(text)
    assert has_lost_labels("g.csv") == has_lost_labels({"topology": {"file": "g.csv"}}) == is_lost


@pytest.mark.parametrize(
    "options",
    [
        {"private": {0: 5, 1: 6, 2: 7}},
        {"overrides": {"utilities.file": "inputs.csv"}},
        {"overrides": {"faults.slow": {"0": 2}}},
    ],
    ids=["private", "table", "fault"],
)
def test_the_refusal_of_the_node_zero_says_that_a_matrix_counts_from_one(options):
    Path("g.csv").write_text("0,1,1\n1,0,0\n1,0,0\n")
    Path("inputs.csv").write_text("agent,load\n0,5\n1,6\n2,7\n")
    for source in ("g.csv", {"topology": {"file": "g.csv"}}):
        with pytest.raises(vicinal.ScenarioError, match="to count from 0, load it yourself") as refusal:
            run(source, **options)
        assert str(refusal.value).count("count from 1") == 1
    Path("g.csv").write_text("source,target\n1,2\n1,3\n")
    with pytest.raises(vicinal.ScenarioError) as refusal:
        run("g.csv", **options)
    assert "count from" not in str(refusal.value)


@pytest.mark.parametrize(("key", "is_lost"), [(2, True), (2030, False)])
def test_a_table_in_toml_whose_keys_name_nodes_gets_a_notice(key, is_lost):
    Path("s.toml").write_text(f"topology.edges = [[1, 2]]\nenvironment.values = {{ 1.{key} = 5, 2 = 0 }}")
    assert has_lost_labels("s.toml") == is_lost
    assert not has_lost_labels("s.toml", private={1: {2: 5}, 2: 0})
