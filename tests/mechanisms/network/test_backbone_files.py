"""Test that a backbone has the directions and capacities that its file states."""

import json
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

HUB = {"topology": {"links": "hub"}}
FLOWS = {"back": {"from": "B", "to": "A"}, "forth": {"from": "A", "to": "B"}}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(name, text):
    Path(name).write_text(text, "utf-8")
    return name


def write_dot(graph, name):
    kind, arrow = ("digraph", "->") if graph.is_directed() else ("graph", "--")
    edges = (
        f"{a} {arrow} {b} [{', '.join(f'{key}={x}' for key, x in data.items())}];"
        for a, b, data in graph.edges(data=True)
    )
    save(name, f"{kind} {{ {' '.join(edges)} }}")


WRITERS = {
    "g.graphml": nx.write_graphml,
    "g.gexf": nx.write_gexf,
    "g.gml": nx.write_gml,
    "g.dot": write_dot,
    "links.json": lambda graph, name: save(name, json.dumps(nx.node_link_data(graph))),
    "adjacency.json": lambda graph, name: save(name, json.dumps(nx.adjacency_data(graph))),
    "cytoscape.json": lambda graph, name: save(name, json.dumps(nx.cytoscape_data(graph))),
}


def ring(kind=nx.DiGraph, attribute="capacity"):
    return kind([(a, b, {attribute: x}) for a, b, x in [("A", "B", 10.0), ("B", "C", 4.5), ("C", "A", 7.0)]])


def load(backbone, **keys):
    backbone = {"file" if isinstance(backbone, str) else "edges": backbone, **keys}
    environment = {"backbone": backbone, "flows": FLOWS, "valuations": {"w": 1}}
    return scenario_from_arguments(HUB, "unicast", environment=environment)


def read_routes(backbone, **keys):
    routes = {name: own["route"] for name, own in load(backbone, **keys).private.items()}
    return {name: ("".join(route["nodes"]), route["capacities"]) for name, route in routes.items()}


ONE_WAY = {"back": ("BCA", [4.5, 7]), "forth": ("AB", [10])}
BOTH_WAYS = {"back": ("BA", [10]), "forth": ("AB", [10])}


@pytest.mark.parametrize("name", WRITERS)
def test_a_file_is_directed_if_it_says_so(name):
    WRITERS[name](ring(), name)
    assert read_routes(name) == read_routes(ring()) == ONE_WAY
    assert read_routes(name, directed=False) == BOTH_WAYS
    WRITERS[name](ring(nx.Graph), name)
    assert read_routes(name) == BOTH_WAYS


@pytest.mark.parametrize(
    ("name", "text", "routes"),
    [
        ("g.csv", "from,to,capacity\nA,B,10\nB,C,4.5\nC,A,7\n", BOTH_WAYS),
        ("g.csv", "from,to,capacity,oneway\nA,B,10,yes\nB,C,4.5,no\nA,C,7,no\n", ONE_WAY),
        ("g.csv", "tail,head,capacity,directed\nA,B,10,1\nB,C,4.5,1\nC,A,7,1\n", ONE_WAY),
        ("g.txt", "# Directed graph\nA B 10\nB C 4.5\nC A 7\n", ONE_WAY),
        ("g.txt", "A -> B 10\nB -> C 4.5\nC -> A 7\n", ONE_WAY),
        ("g.net", '*Vertices 3\n1 "A"\n2 "B"\n3 "C"\n*Arcs\n1 2 10\n2 3 4.5\n3 1 7\n', ONE_WAY),
        ("g.csv", ",A,B,C\nA,0,10,0\nB,0,0,4.5\nC,7,0,0\n", ONE_WAY),
        ("g.csv", ",A,B,C\nA,0,10,7\nB,0,0,4.5\nC,0,0,0\n", BOTH_WAYS),
        ("g.csv", ",A,B,C\nA,0,10,7\nB,10,0,4.5\nC,7,4.5,0\n", BOTH_WAYS),
    ],
    ids=["table", "column", "tail", "comment", "arrows", "arcs", "matrix", "triangular", "symmetric"],
)
def test_a_table_is_directed_only_if_it_says_so(name, text, routes):
    assert read_routes(save(name, text)) == routes
    assert read_routes(name, directed=False) == BOTH_WAYS


def test_opposite_links_have_their_own_capacities_unless_they_are_folded():
    environment = {"flows": FLOWS, "valuations": {"w": 1}}
    for directed, rate in ((None, 10), (False, 5)):
        backbone = {"file": save("g.txt", "A -> B 10\nB -> A 10\n"), "directed": directed}
        result = vicinal.run(
            HUB, "unicast", environment=environment | {"backbone": backbone}, lockstep=True, plot=False
        )
        assert [x for (x,) in result.allocation.values()] == pytest.approx([rate, rate], abs=1e-3)


def test_a_matrix_with_two_capacities_for_a_link_must_be_declared_directed():
    save("g.csv", ",A,B,C\nA,0,10,7\nB,3,0,4.5\nC,7,4.5,0\n")
    with pytest.raises(ScenarioError, match=r"10 one way and 3 the other.*directed = true"):
        load("g.csv")
    assert read_routes("g.csv", directed=True) == {"back": ("BA", [3]), "forth": ("AB", [10])}


def test_a_flow_against_a_one_way_link_is_refused_with_advice_that_works():
    save("g.dot", "digraph { A -> B [capacity=10] }")
    with pytest.raises(ScenarioError, match=r"no path from B to A.*backbone\.directed = false"):
        load("g.dot")
    assert read_routes("g.dot", directed=False) == BOTH_WAYS


def write_table(graph, name):
    (attribute,) = graph.edges["A", "B"]
    rows = (f"{a};{b};{x:g}\n".replace(".", ",") for a, b, x in graph.edges(data=attribute))
    save(name, f"from;to;{attribute}\n{''.join(rows)}")


@pytest.mark.parametrize("name", [*WRITERS, "g.csv", "g.edgelist", "a graph"])
def test_capacity_by_names_the_attribute_that_has_no_usual_name(name):
    def give(attribute):
        if name == "a graph":
            return ring(attribute=attribute)
        (WRITERS | {"g.csv": write_table, "g.edgelist": nx.write_edgelist})[name](
            ring(attribute=attribute), name
        )
        return name

    assert read_routes(give("bandwidth"), directed=True) == ONE_WAY
    backbone = give("LinkSpeedRaw")
    with pytest.raises(ScenarioError, match=r"has no capacity.*backbone\.capacity_by"):
        load(backbone)
    assert read_routes(backbone, directed=True, capacity_by="linkspeedraw") == ONE_WAY
    assert not load(backbone, directed=True, capacity_by="LinkSpeedRaw").notes
    with pytest.raises(ScenarioError, match=r'capacity_by: got "LinkSpeed".*LinkSpeedRaw'):
        load(backbone, capacity_by="LinkSpeed")


def test_capacity_by_outranks_the_usual_name_and_leaves_gaps_to_the_default():
    graph = ring()
    graph.edges["B", "C"]["night"] = 2
    nx.write_graphml(graph, "g.graphml")
    for backbone in (graph, "g.graphml"):
        assert read_routes(backbone, capacity_by="night", capacity=9)["back"] == ("BCA", [2, 9])


def test_capacity_by_is_refused_beside_a_column_of_capacities():
    with pytest.raises(ScenarioError, match="capacity_by: given beside a third entry"):
        load(save("g.csv", "p,q,x,y\nA,B,1,2\n"), columns=["p", "q", "x"], capacity_by="y")


def test_a_link_with_one_flow_caps_a_demand_of_sndlib():
    text = """?SNDlib native format; type: network; version: 1.0
NODES (
  a ( 0 0 )
  b ( 0 1 )
)
LINKS (
  L ( a b ) 20.00 0.00 0.00 0.00 ( )
)
DEMANDS (
  small ( a b ) 1 2.00 UNLIMITED
  large ( b a ) 1 3.00 UNLIMITED
)
"""
    environment = {"backbone": {"file": save("g.txt", text), "demands": 2}}
    free = vicinal.run(HUB, "unicast", environment=environment, lockstep=True, plot=False)
    assert free.allocation["small"][0] > 2
    environment["links"] = {"cap": {"capacity": 2, "agents": ["small"]}}
    capped = vicinal.run(HUB, "unicast", environment=environment, lockstep=True, plot=False)
    assert [capped.allocation[name][0] for name in ("small", "large")] == pytest.approx([2, 18], abs=1e-3)
