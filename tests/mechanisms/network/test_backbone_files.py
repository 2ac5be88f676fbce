"""Test that a backbone has the directions and capacities that its graph, frame or file states."""

import itertools
import json
import random
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal.topologies import ScenarioError, load_scenario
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


def test_each_load_reads_an_edited_file_again():
    for capacity in (3, 5):
        name = save("links.csv", f"from,to,capacity\nA,B,{capacity}\n")
        assert read_routes(name)["forth"] == ("AB", [capacity])


@pytest.mark.parametrize("name", WRITERS)
def test_a_file_is_directed_if_it_says_so(name):
    WRITERS[name](ring(), name)
    assert read_routes(name) == read_routes(ring()) == ONE_WAY
    assert read_routes(name, directed=False) == BOTH_WAYS
    WRITERS[name](ring(nx.Graph), name)
    assert read_routes(name) == read_routes(name, directed=True) == BOTH_WAYS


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


def list_rows(graph):
    kind = "Directed" if graph.is_directed() else "Undirected"
    return [{"Source": a, "Target": b, "Type": kind, **table} for a, b, table in graph.edges(data=True)]


def write_rows(graph, name):
    rows = list_rows(graph)
    save(name, "\n".join(",".join(map(str, cells)) for cells in (rows[0], *(row.values() for row in rows))))


def write_pajek(graph, name):
    numbers = {node: k for k, node in enumerate(graph, 1)}
    lines = [f"*Vertices {len(graph)}", *(f'{k} "{node}"' for node, k in numbers.items())]
    lines.append("*Arcs" if graph.is_directed() else "*Edges")
    lines += (f"{numbers[a]} {numbers[b]} {x}" for a, b, x in graph.edges(data="capacity"))
    save(name, "\n".join(lines))


def write_arrows(graph, name):
    arrow = "->" if graph.is_directed() else "--"
    save(name, "".join(f"{a} {arrow} {b} {x}\n" for a, b, x in graph.edges(data="capacity")))


def draw_cables(rng, kind):
    """Return a ring with chords as a graph of this kind, and what each pair of nodes carries."""
    nodes = rng.sample("ABCDE", 5)
    pairs = [*itertools.pairwise([*nodes, nodes[0]]), (nodes[0], nodes[2])]
    cables = nx.empty_graph(nodes, nx.MultiGraph)
    for a, b in [*pairs, *(rng.choices(pairs, k=2) if kind().is_multigraph() else ())]:
        cables.add_edge(a, b, capacity=rng.randint(8, 400) / 8)
    totals = {}
    for a, b, x in cables.to_directed().edges(data="capacity"):
        totals[a, b] = totals.get((a, b), 0) + x
    return kind(cables), totals


@pytest.mark.extended("runs each of twelve forms")
@pytest.mark.parametrize("directed", [None, True, False])
@pytest.mark.parametrize("kind", [nx.Graph, nx.DiGraph, nx.MultiGraph, nx.MultiDiGraph])
def test_a_graph_a_frame_and_each_file_give_the_same_rates(kind, directed):
    pandas = pytest.importorskip("pandas")
    rng = random.Random(f"{kind.__name__} {directed}")
    graph, totals = draw_cables(rng, kind)
    # Each flow has one hop, so flows with equal logarithms divide what their link carries equally.
    ends = [arc for a, b in rng.sample(sorted(totals), 3) for arc in ((a, b), (a, b), (b, a), (b, a))]
    is_duplex = graph.is_directed() if directed is None else directed
    users = [ends.count((a, b)) + (0 if is_duplex else ends.count((b, a))) for a, b in ends]
    expected = [totals[arc] / count for arc, count in zip(ends, users, strict=True)]

    sources = {"graph": {"edges": graph}, "frame": {"edges": pandas.DataFrame(list_rows(graph))}}
    for name, write in (WRITERS | {"g.csv": write_rows, "g.net": write_pajek, "g.txt": write_arrows}).items():
        write(graph, name)
        sources[name] = {"file": name}
    flows = {f"f{k:02}": {"from": a, "to": b} for k, (a, b) in enumerate(ends)}
    for name, source in sources.items():
        backbone = source | {"directed": directed}
        environment = {"backbone": backbone, "flows": flows, "valuations": {"w": 1, "s": 0}}
        result = vicinal.run(HUB, "unicast", environment=environment, lockstep=True, out=False, plot=False)
        assert result.passed, name
        assert [result.allocation[flow][0] for flow in flows] == pytest.approx(expected, rel=1e-4), name


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("g.mtx", "%%MatrixMarket matrix coordinate real symmetric\n2 2 1\n2 1 10\n"),
        ("g.csv", ",1,2\n1,0,10\n2,10,0\n"),
        ("g.txt", "1 -- 2 10\n2 -- 1 10\n"),
        (
            "g.txt",
            "?SNDlib native format\nNODES (\n1 ( 0 0 )\n2 ( 0 1 )\n)\nLINKS (\nL ( 1 2 ) 10 0 0 0 ( )\n)\n",
        ),
    ],
    ids=["symmetric-half", "symmetric", "lines-at-both-ends", "sndlib"],
)
def test_a_two_way_link_has_its_capacity_once_in_each_direction(name, text):
    flows = {"back": {"from": 2, "to": 1}, "forth": {"from": 1, "to": 2}}
    backbone = {"file": save(name, text), "directed": True, "format": "matrix" if name == "g.csv" else None}
    environment = {"backbone": backbone, "flows": flows, "valuations": {"w": 1}}
    inputs = scenario_from_arguments(HUB, "unicast", environment=environment).private
    assert [own["route"]["capacities"] for own in inputs.values()] == [[10], [10]]


@pytest.mark.parametrize("library", ["pandas", "polars", "pyarrow"])
@pytest.mark.parametrize(
    ("text", "keys", "routes"),
    [
        ("from,to,capacity\nA,B,10\nB,C,4.5\nC,A,7\n", {}, BOTH_WAYS),
        ("from,to,capacity\nA,B,10\nB,C,4.5\nC,A,7\n", {"directed": True}, ONE_WAY),
        ("from,to,capacity\nA,B,10\nB,A,10\nC,A,7\n", {}, BOTH_WAYS),
        ("from,to,capacity,oneway\nA,B,10,yes\nB,C,4.5,no\nA,C,7,no\n", {}, ONE_WAY),
        ("tail,head,capacity\nA,B,10\nB,C,4.5\nC,A,7\n", {"directed": True}, ONE_WAY),
        ("from,to,capacity,in_service\nA,B,10,1\nA,B,5,0\nC,C,1,1\n", {}, BOTH_WAYS),
        ("from,to,capacity\nA,B,\nA,B,6\n", {"capacity": 4}, BOTH_WAYS),
        ("p,q,x,capacity\nA,B,10,3\n", {"columns": ["p", "q", "x"]}, BOTH_WAYS),
    ],
    ids=["plain", "written-order", "both-directions", "column", "tail", "in-service", "gap", "columns"],
)
def test_a_frame_is_read_as_its_file_is(text, keys, routes, library):
    module = pytest.importorskip("pyarrow.csv" if library == "pyarrow" else library)
    frame = module.read_csv(save("g.csv", text))
    assert read_routes(frame, **keys) == read_routes("g.csv", **keys) == routes


def test_a_frame_without_usual_headings_is_refused_with_advice_that_works():
    frame = pytest.importorskip("pandas").DataFrame({"p": ["A"], "q": ["B"], "capacity": [10]})
    with pytest.raises(ScenarioError, match=r"backbone.edges: no columns source and target.*\.rename"):
        load(frame)
    environment = {"backbone": frame.rename(columns={"p": "source", "q": "target"}), "flows": FLOWS}
    assert scenario_from_arguments(HUB, "unicast", environment=environment | {"valuations": {"w": 1}}).private


@pytest.mark.parametrize("multigraph", [None, True])
def test_the_two_directions_in_a_list_count_once(multigraph):
    assert read_routes([["A", "B", 10], ["B", "A", 10]], multigraph=multigraph) == BOTH_WAYS


def test_two_directions_that_differ_are_refused_with_advice_that_works():
    edges = [["A", "B", 7], ["B", "A", 3]]
    for backbone in (edges, nx.DiGraph([(a, b, {"capacity": x}) for a, b, x in edges])):
        with pytest.raises(ScenarioError, match=r"7 one way and 3 the other.*directed = true, or parallel"):
            load(backbone, directed=False)
        assert read_routes(backbone, directed=True) == {"back": ("BA", [3]), "forth": ("AB", [7])}
    assert read_routes([["A", "B", 7], ["A", "B", 3]], multigraph=True) == BOTH_WAYS


def test_each_parallel_link_gets_the_default_capacity():
    graph = nx.MultiGraph([("A", "B"), ("A", "B")])
    nx.write_graphml(graph, "g.graphml")
    assert read_routes(graph, capacity=5) == read_routes("g.graphml", capacity=5) == BOTH_WAYS


@pytest.mark.parametrize("directed", [True, False])
def test_a_stored_scenario_keeps_its_backbone_without_the_file(directed):
    nx.write_gml(ring(nx.Graph), "g.gml")
    loaded = load("g.gml", directed=directed)
    Path("g.gml").unlink()
    again = load_scenario(save("resolved.json", json.dumps(loaded.resolved())))
    assert (again.hash, again.private) == (loaded.hash, loaded.private)
