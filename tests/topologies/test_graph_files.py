"""Test that each graph file format gives the intended agents and edges."""

import json

import networkx as nx
import pytest

from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError, load_scenario

ENVIRONMENT = {"kind": "consensus", "seed": 0}
MECHANISM = {"name": "consensus", "primitive": "minimum"}


def load(folder, name, content, **keys):
    """Write a graph file with this content, and load a scenario that uses it."""
    data = content if isinstance(content, bytes) else content.encode()
    (folder / name).write_bytes(data)
    scenario = {"topology": {"file": name, **keys}, "environment": ENVIRONMENT, "mechanism": MECHANISM}
    (folder / "s.json").write_text(json.dumps(scenario))
    return load_scenario(folder / "s.json")


def edges(scenario):
    """Format the edges as ``a-b`` (undirected) or ``a>b`` (a sends to b)."""
    graph = scenario.graph.reverse()
    both = {f"{a}-{b}" for a, b in graph.edges if graph.has_edge(b, a) and a < b}
    return " ".join(sorted(both | {f"{a}>{b}" for a, b in graph.edges if not graph.has_edge(b, a)}))


GRAPHML = """<?xml version="1.0" encoding="{encoding}"?>
<graphml xmlns="http://graphml.graphdrawing.org/xmlns" xmlns:y="http://www.yworks.com/xml/graphml">
  <key id="d0" for="node" attr.name="label" attr.type="string"/>
  <graph edgedefault="{default}">{inside}</graph>
</graphml>"""


def graphml(inside, default="undirected", encoding="UTF-8"):
    return GRAPHML.format(inside=inside, default=default, encoding=encoding)


def xml_nodes(*ids):
    return "".join(f'<node id="{i}"/>' for i in ids)


def xml_edges(*pairs, more=""):
    return "".join(f'<edge source="{a}" target="{b}">{more}</edge>' for a, b in pairs)


GROUPED = (
    xml_nodes("a")
    + '<node id="g" yfiles.foldertype="group"><graph edgedefault="undirected">'
    + xml_nodes("b", "c")
    + xml_edges("bc")
    + "</graph></node>"
    + xml_edges("ab")
)
LINE = '<data key="d9"><y:PolyLineEdge><y:Arrows source="none" target="{head}"/></y:PolyLineEdge></data>'
GEXF = """<gexf xmlns="{space}" version="1.2"><graph defaultedgetype="undirected"><nodes>{nodes}</nodes>
<edges><edge id="0" source="a" target="b"/><edge id="1" source="b" target="c"/></edges></graph></gexf>"""
GML = "graph [ {} ]"
NODES = 'node [ id 0 label "a" ] node [ id 1 label "b" ] node [ id 2 label "c" ]'
PATH = "edge [ source 0 target 1 ] edge [ source 1 target 2 ]"
VERTICES = '*Vertices 3\n1 "a"\n2 "b"\n3 "c"\n'
PAIRS = [{"source": "a", "target": "b"}, {"source": "b", "target": "c"}]
IDS = [{"id": "a"}, {"id": "b"}, {"id": "c"}]

SNDLIB = """?SNDlib native format; type: network; version: 1.0
# a comment
NODES (
  a ( 1.00 2.00 )
  b ( 1.00 2.00 )
  c ( 1.00 2.00 )
)
LINKS (
  L1 ( a b ) 0.00 0.00 0.00 0.00 ( 40.00 1.00 20.00 1.00 )
  L2 ( b c ) 5.00 0.00 0.00 0.00 ( )
)
DEMANDS (
  D1 ( a c ) 1 2.00 UNLIMITED
)
"""

READ = {
    # edge lists and tables
    "names with blanks between tabs": (
        "g.edgelist",
        "Bus 1\tBus 2\nBus 2\tBus 3\n",
        "Bus_1-Bus_2 Bus_2-Bus_3",
    ),
    "names with blanks in quotes": ("g.edgelist", '"Bus 1" b\nb "Bus 3"\n', "Bus_1-b Bus_3-b"),
    "commas": ("g.edgelist", "a,b\nb,c\nc,a\n", "a-b a-c b-c"),
    "semicolons and a decimal comma": ("g.csv", "a;b;1,5\nb;c;2,25\n", "a-b b-c"),
    "a header": ("g.csv", "Source,Target,Weight\na,b,1\nb,c,2\n", "a-b b-c"),
    "a header nobody knows": ("g.csv", "von,nach,km\na,b,1\nb,c,2\n", "a-b b-c"),
    "a title above the header": ("g.csv", "Our grid,,\n,,\nfrom,to,km\na,b,1\nb,c,2\n", "a-b b-c"),
    "a table that begins in column B": ("g.csv", ",a,b\n,b,c\n", "a-b b-c"),
    "empty rows and cells at the end": ("g.csv", "a,b,,\n,,,\nb,c,,\n", "a-b b-c"),
    "a separator stated as by Excel": ("g.csv", "sep=;\na;b\nb;c\n", "a-b b-c"),
    "a comma in a name": ("g.csv", '"Washington, DC",b\nb,c\n', "Washington_DC-b b-c"),
    "directions as by Gephi": ("g.csv", "Source,Target,Type\na,b,Undirected\nb,c,Undirected\n", "a-b b-c"),
    "what networkx writes behind an edge": ("g.edgelist", "a b {'w': 1, 'c': 2}\nb c {}\n", "a-b b-c"),
    "comments": ("g.edgelist", "# a list\n% of edges\na b # one\nb c\n", "a-b b-c"),
    "neighbours in a row": ("g.csv", "a,b,c\nb,a\nc,a,\n", "a-b a-c"),
    "a matrix with names": ("g.csv", ";a;b;c\na;0;1;0\nb;1;0;1\nc;0;1;0\n", "a-b b-c"),
    "a matrix without names": ("g.txt", "0 1 0\n1 0 1\n0 1 0\n", "1-2 2-3"),
    "a table of lines": ("g.csv", "line,from_bus,to_bus,km\n1,2,5,1\n2,3,5,1\n", "2-5 3-5"),
    "a frame's index": ("g.csv", ",bus1,bus0\n0,2,5\n1,3,5\n", "2-5 3-5"),
    "a total": ("g.csv", "F_BUS,T_BUS,km\n2,5,1\n3,5,1\nTotal,,2\n", "2-5 3-5"),
    "ids as floats": ("g.csv", "From Bus,To Bus\n1,2.0\n2,3.0\n", "1-2 2-3"),
    "dashes": ("g.txt", "a -- b\nb -- c\n", "a-b b-c"),
    "arrows": ("g.txt", "a -> b\nb -> c\nc <-> a\n", "a-c a>b b>c"),
    "DOT": (
        "g.dot",
        'graph G { rankdir=LR; a:n -- {b "c d"} -- e [label=<<b>x</b>>] /* e -- a */ }',
        "a-b a-c_d b-e c_d-e",
    ),
    "directed DOT": (
        "g.gv",
        "digraph { node [shape=box] subgraph s { a->b->c } c->a [dir=both] }",
        "a-c a>b b>c",
    ),
    "tuples as nodes": ("g.json", json.dumps(nx.adjacency_data(nx.grid_2d_graph(1, 2))), "0_0-0_1"),
    "SNDlib with paths": ("g.txt", SNDLIB + "ADMISSIBLE_PATHS (\n D1 (\n P ( L1 L2 )\n )\n)\n", "a-b b-c"),
    # GML
    "GML without labels": (
        "g.gml",
        GML.format(f"node [ id 0 ] node [ id 1 ] node [ id 2 ] {PATH}"),
        "0-1 1-2",
    ),
    "GML with an edge twice": ("g.gml", GML.format(f"{NODES} {PATH} {PATH}"), "a-b b-c"),
    "GML with a self-loop": ("g.gml", GML.format(f"{NODES} {PATH} edge [ source 1 target 1 ]"), "a-b b-c"),
    "GML with a shared label": ("g.gml", GML.format(NODES.replace('"b"', '"c"') + PATH), "a-c_1 c_1-c_2"),
    "GML with an entity": ("g.gml", GML.format(NODES.replace('"b"', '"K&#246;ln"') + PATH), "Koln-a Koln-c"),
    # Pajek
    "Pajek's neighbour lists": ("g.net", f"{VERTICES}*Edgeslist\n1 2 3\n2 3\n", "a-b a-c b-c"),
    "Pajek's lists of arcs": ("g.net", f"{VERTICES}*Arcslist\n1 2 3\n2 3\n3 1\n", "a-c a>b b>c"),
    "Pajek's mixed sections": ("g.net", f"{VERTICES}*Arcs\n1 2\n*Edges\n2 3\n1 3\n", "a-c a>b b-c"),
    "an empty section of arcs": ("g.net", f"{VERTICES}*Arcs\n*Edges\n1 2\n2 3\n", "a-b b-c"),
    "vertices with one label": ("g.net", "*Vertices 3\n1 x\n2 x\n3 y\n*Edges\n1 2\n2 3\n", "x_1-x_2 x_2-y"),
    "vertices without lines": ("g.net", "*Vertices 3\n*Edges\n1 2\n2 3\n", "1-2 2-3"),
    "Pajek's matrix": ("g.net", f"{VERTICES}*Matrix\n0 1 0\n0 0 1\n1 0 0\n", "a>b b>c c>a"),
    # XML
    "GraphML with a group": ("g.graphml", graphml(GROUPED), "a-b b-c"),
    "GraphML drawn without arrow heads": (
        "g.graphml",
        graphml(xml_nodes("a", "b", "c") + xml_edges("ab", "bc", more=LINE.format(head="none")), "directed"),
        "a-b b-c",
    ),
    "GraphML drawn with arrow heads": (
        "g.graphml",
        graphml(
            xml_nodes("a", "b", "c") + xml_edges("ab", "bc", "ca", more=LINE.format(head="standard")),
            "directed",
        ),
        "a>b b>c c>a",
    ),
    "GraphML with one edge both ways": (
        "g.graphml",
        graphml(
            xml_nodes("a", "b", "c")
            + xml_edges("ab", "bc", "ca")
            + '<edge source="b" target="a" directed="false"/>',
            "directed",
        ),
        "a-b b>c c>a",
    ),
    "GEXF 1.2": (
        "g.gexf",
        GEXF.format(space="http://www.gexf.net/1.2draft", nodes=xml_nodes("a", "b", "c")),
        "a-b b-c",
    ),
    "GEXF 1.3": (
        "g.gexf",
        GEXF.format(space="http://gexf.net/1.3", nodes=xml_nodes("a", "b", "c")),
        "a-b b-c",
    ),
    "XML by its root": ("g.xml", graphml(xml_nodes("a", "b", "c") + xml_edges("ab", "bc")), "a-b b-c"),
    # JSON
    "d3 by ids": ("g.json", json.dumps({"nodes": IDS, "links": PAIRS}), "a-b b-c"),
    "d3 by positions": (
        "g.json",
        json.dumps(
            {
                "nodes": [{"name": i} for i in "abc"],
                "links": [{"source": 0, "target": 1}, {"source": 1, "target": 2}],
            }
        ),
        "a-b b-c",
    ),
    "a hierarchy": ("g.json", '{"name": "x", "children": [{"name": "x"}, {"name": "y"}]}', "0-1 0-2"),
    "networkx's adjacency": (
        "g.json",
        json.dumps(nx.adjacency_data(nx.path_graph(["a", "b", "c"]))),
        "a-b b-c",
    ),
    "Cytoscape": ("g.json", json.dumps(nx.cytoscape_data(nx.path_graph(["a", "b", "c"]))), "a-b b-c"),
    # matrices and SNDlib
    "half a matrix": (
        "g.mtx",
        "%%MatrixMarket matrix coordinate pattern symmetric\n% x\n3 3 3\n2 1\n3 2\n3 3\n",
        "1-2 2-3",
    ),
    "a whole matrix": (
        "g.mtx",
        "%%MatrixMarket matrix array integer general\n3 3\n0\n0\n1\n1\n0\n0\n0\n1\n0\n",
        "1>3 2>1 3>2",
    ),
    "SNDlib's native text": ("g.txt", SNDLIB, "a-b b-c"),
}


@pytest.mark.parametrize(("name", "content", "said"), READ.values(), ids=READ)
def test_graph_file_gives_the_expected_edges(tmp_path, name, content, said):
    assert edges(load(tmp_path, name, content)) == said


ENCODED = {
    "a byte-order mark": ("utf-8-sig", {}),
    "UTF-16 with a mark": ("utf-16", {}),
    "UTF-16 without": ("utf-16-le", {}),
    "UTF-16 without, high byte first": ("utf-16-be", {}),
    "a mark beside an outdated key": ("utf-8-sig", {"encoding": "cp1252"}),
    "a code page that is named": ("cp1252", {"encoding": "cp1252"}),
}


@pytest.mark.parametrize("ends", ["\n", "\r\n", "\r"], ids=["Unix", "Windows", "old Macs"])
@pytest.mark.parametrize(("encoding", "keys"), ENCODED.values(), ids=ENCODED)
@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("g.csv", "Köln;Bonn\nBonn;Ulm\n"),
        ("g.net", '*Vertices 3\n1 "Köln"\n2 "Bonn"\n3 "Ulm"\n*Edges\n1 2\n2 3\n'),
        (
            "g.graphml",
            graphml(xml_nodes("Köln", "Bonn", "Ulm") + xml_edges(("Köln", "Bonn"), ("Bonn", "Ulm"))),
        ),
    ],
)
def test_graph_file_reads_the_same_in_every_encoding(tmp_path, name, content, encoding, keys, ends):
    scenario = load(tmp_path, name, content.replace("\n", ends).encode(encoding), **keys)
    assert edges(scenario) == "Bonn-Koln Bonn-Ulm"
    assert scenario.labels == {"Koln": "Köln"}


@pytest.mark.parametrize(
    ("declared", "saved"), [("UTF-8", "cp1252"), ("EUC-JP", "euc-jp"), ("ansi", "cp1252")]
)
def test_xml_that_the_parser_cannot_decode_takes_the_key_encoding(tmp_path, declared, saved):
    content = graphml(xml_nodes("ö", "b", "c") + xml_edges("öb", "bc"), encoding=declared).encode(saved)
    with pytest.raises(ScenarioError, match=r"line \d.*topology\.encoding"):
        load(tmp_path, "g.graphml", content)
    assert "ö" in load(tmp_path, "g.graphml", content, encoding=saved).nodes.values()


@pytest.mark.parametrize(
    ("declared", "saved"), [("UTF-16", "utf-8"), ("UTF-8", "utf-16"), ("ISO-8859-1", "utf-8")]
)
def test_xml_that_was_saved_again_in_unicode_outranks_its_declaration(tmp_path, declared, saved):
    content = graphml(xml_nodes("ö", "b", "c") + xml_edges("öb", "bc"), encoding=declared).encode(saved)
    assert "ö" in load(tmp_path, "g.graphml", content).nodes.values()


def test_xml_encoding_declaration_is_honoured(tmp_path):
    content = graphml(xml_nodes("ö", "b", "c") + xml_edges("öb", "bc"), encoding="ISO-8859-1")
    assert load(tmp_path, "g.graphml", content.encode("latin-1")).labels == {"o": "ö"}


REFUSED = {
    "an unknown header": ("g.csv", "line,p,q\n1,2,3\n2,3,1\n", "unknown header line, p, q; set columns"),
    "equally many neighbours": ("g.txt", "1 2 4\n2 1 3\n3 2 4\n4 1 3\n", "weights or neighbours"),
    "an old code page": (
        "g.csv",
        "Łódź,b\nb,c\n".encode("cp1250"),
        r"line 1: the byte 0xa3 is not UTF-8\).*cp1252",
    ),
    "10,000 brackets": ("g.gml", "graph [ " * 10_000, "more than 100 nested brackets"),
    "10,000 elements": ("g.graphml", "<graphml>" * 10_000, "more than 100 nested elements"),
    "a million lists": ("g.json", "[" * 1_000_000, "nested too deeply"),
    "an edge to nowhere": (
        "g.gml",
        GML.format(f"{NODES} edge [ source 0 target 7 ]"),
        "ends at '7', which is not a node",
    ),
    "a GML file cut short": ("g.gml", "graph [ node [ id 1", "in the middle of a table"),
    "Pajek without vertices": ("g.net", "*Edges\n1 2\n", r"no \*Vertices"),
    "more vertices than there are": (
        "g.net",
        "*Vertices 2\n1 a\n2 b\n3 c\n",
        r"3 vertices below \*Vertices 2",
    ),
    "a billion vertices": ("g.net", "*Vertices 1000000000\n", "more than 262144 nodes"),
    "fewer entries than said": (
        "g.mtx",
        "%%MatrixMarket matrix coordinate pattern general\n3 3 4\n1 2\n",
        "the file declares 4 entries but contains 1",
    ),
    "a matrix that is not square": (
        "g.mtx",
        "%%MatrixMarket matrix coordinate real general\n2 3 0\n",
        "2 x 3",
    ),
    "weights or neighbours": ("g.csv", "1,2,3\n2,3\n3,1\n", 'format = "edges" or "adjacency"'),
    "a name or a weight": (
        "g.edgelist",
        "a b\t10\nb c\t5\n",
        "two names and a number or, between tabs, two names",
    ),
    "elements that are none": ("g.json", '{"elements": {"nodes": 1}}', "neither a list nor a table"),
    "a comment or a name": ("g.csv", "a,#1\n#1,b\nb,a\n", "line 2: '#1' can be a comment or a cell"),
    "a hyperedge": ("g.graphml", graphml("<hyperedge/>"), "a hyperedge"),
    "one line only of a quote": ("g.csv", 'a,"b\nb,c\n', "line 2: unexpected end of data"),
}


@pytest.mark.parametrize(("name", "content", "said"), REFUSED.values(), ids=REFUSED)
def test_a_file_is_refused_with_its_cause(tmp_path, name, content, said):
    with pytest.raises(
        ScenarioError, match=rf"s\.json: topology\.file: \"{name}\" could not be read \(.*{said}"
    ):
        load(tmp_path, name, content)


def test_a_file_of_200_mb_is_refused_unread(tmp_path):
    with (tmp_path / "g.edgelist").open("wb") as file:
        file.truncate(200 * 2**20)  # a sparse file, which uses no disk space
    with pytest.raises(ScenarioError, match="has 200 MiB; expected 32 MiB at most"):
        load_scenario(write_scenario(tmp_path, "g.edgelist"))


def write_scenario(folder, name):
    path = folder / "s.json"
    path.write_text(
        json.dumps({"topology": {"file": name}, "environment": ENVIRONMENT, "mechanism": MECHANISM})
    )
    return path


TOWNS = """graph [
  node [ id 0 label "New Town" ]
  node [ id 1 label "Old Town" ]
  node [ id 2 label "None" ]
  node [ id 3 label "None" ]
  edge [ source 0 target 1 ]
  edge [ source 0 target 1 ]
  edge [ source 1 target 2 ]
  edge [ source 2 target 3 ]
]"""


def test_agents_are_called_by_ids_or_by_labels(tmp_path):
    by_labels = load(tmp_path, "towns.gml", TOWNS)
    assert by_labels.agents == ("New_Town", "None_2", "None_3", "Old_Town")
    assert by_labels.labels["None_3"] == "None"
    by_ids = load(tmp_path, "towns.gml", TOWNS, names="ids")
    assert by_ids.agents == ("0", "1", "2", "3")
    assert by_ids.labels == {"0": "New Town", "1": "Old Town", "2": "None", "3": "None"}


def test_terminal_control_characters_are_stripped_from_names(tmp_path):
    scenario = load(tmp_path, "g.csv", "\x1b[31mred\x1b[0m,b\nb,c\n")
    assert scenario.labels == {"31mred_0m": "[31mred [0m"}


def test_merged_and_dropped_edges_are_reported(tmp_path):
    loops = "a b\nb a\na b\nb c\nc c\n"
    (notice,) = load(tmp_path, "g.edgelist", loops).notes
    assert notice.split("; ")[1:] == [
        "1 parallel edge merged with the first one",
        "1 edge given in both directions taken as one",
        "1 self-loop dropped",
    ]
    assert notice.name == "unused-input"


def test_the_largest_component_is_taken_on_request(tmp_path):
    scenario = load(tmp_path, "g.edgelist", "x y\na b\nb c\nc a\n", component="largest")
    assert scenario.agents == ("a", "b", "c")
    assert "; 2 nodes outside the largest component left out" in scenario.notes[0]


def test_agent_labels_are_stored_and_change_no_hash(tmp_path):
    scenario = load(tmp_path, "g.edgelist", "Bus 1\tBus 2\nBus 2\tBus 3\n")
    (tmp_path / "resolved.json").write_text(json.dumps(scenario.resolved()))
    again = load_scenario(tmp_path / "resolved.json")
    assert again.labels == scenario.labels == {f"Bus_{k}": f"Bus {k}" for k in (1, 2, 3)}
    plain = scenario.resolved()
    del plain["topology"]["labels"]
    (tmp_path / "plain.json").write_text(json.dumps(plain))
    assert load_scenario(tmp_path / "plain.json").hash == again.hash == scenario.hash


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-32"])
def test_scenario_is_read_in_every_encoding_with_a_byte_order_mark(tmp_path, encoding):
    text = '[topology]\r\ngenerator = "ring"\r\nagents = 12\r\n\r\n[environment]\r\ncapacities = [24.0]\r\n'
    text += "[utilities]\r\nseed = 0\r\n"
    (tmp_path / "s.toml").write_bytes(text.encode(encoding))
    assert len(load_scenario(tmp_path / "s.toml").agents) == 12


def test_a_scenario_in_a_code_page_is_refused_by_its_line(tmp_path):
    (tmp_path / "s.toml").write_bytes("seed = 1\ntitle = 'Köln'\n".encode("cp1252"))
    with pytest.raises(ScenarioError, match="line 2: the byte 0xf6 is not UTF-8; expected a TOML file"):
        load_scenario(tmp_path / "s.toml")


# The physical network of network scenarios ---------------------------------------------------------------


def network(folder, name, content, flows=(), more=""):
    """Write a graph file that describes a physical network. Load a scenario in which the given (source,
    target) flows share that network.
    """
    (folder / name).write_text(content, "utf-8")
    lines = [f'f{k} = {{ from = "{a}", to = "{b}" }}' for k, (a, b) in enumerate(flows)]
    text = '[topology]\nlinks = "hub"\n[environment]\nkind = "network"\nvaluations.seed = 0\n'
    text += f'[environment.backbone]\nfile = "{name}"\n{more}\n'
    text += "[environment.flows]\n" + "\n".join(lines) + '\n[mechanism]\nname = "unicast"\n'
    (folder / "n.toml").write_text(text, "utf-8")
    return load_scenario(folder / "n.toml")


def capacities(scenario):
    return {
        name: link["capacity"]
        for private in scenario.private.values()
        for name, link in private["links"].items()
    }


ALONG = [("a", "c")] * 3
BACKBONES = {
    "a unit": ("g.csv", "from,to,Capacity (Mbps)\na,b,10\nb,c,5\n", "", {"a--b": 10.0, "b--c": 5.0}),
    "attributes": (
        "g.edgelist",
        "a b {'capacity': 7.5, 'w': 1}\nb c {'capacity': 3}\n",
        "",
        {"a--b": 7.5, "b--c": 3.0},
    ),
    "named columns": (
        "g.csv",
        "kW;p;q\n1.250;a;b\n5;b;c\n",
        'columns = ["p", "q", "kw"]\ndecimal = ","',
        {"a--b": 1250.0, "b--c": 5.0},
    ),
    "a fourth column": ("g.edgelist", "a b 10 3\nb c 5 4\n", "", {"a--b": 10.0, "b--c": 5.0}),
    "a decimal comma": ("g.csv", "a;b;1.250,5\nb;c;5\n", "", {"a--b": 1250.5, "b--c": 5.0}),
    "a column in another place": (
        "g.csv",
        "km,from,to,capacity\n7,a,b,10\n9,b,c,5\n",
        "",
        {"a--b": 10.0, "b--c": 5.0},
    ),
    "parallel links": ("g.edgelist", "a b 10\na b 2\nb c 5\n", "", {"a--b": 12.0, "b--c": 5.0}),
    "both directions": ("g.edgelist", "a b 10\nb a 10\nb c 5\n", "", {"a--b": 10.0, "b--c": 5.0}),
    "some without": ("g.edgelist", "a b 10\nb c\n", "capacity = 7.0", {"a--b": 10.0, "b--c": 7.0}),
    "SNDlib": ("g.txt", SNDLIB, "", {"a--b": 20.0, "b--c": 5.0}),
}


@pytest.mark.parametrize(("name", "content", "more", "carried"), BACKBONES.values(), ids=BACKBONES)
def test_links_get_their_capacities_from_the_file(tmp_path, name, content, more, carried):
    assert capacities(network(tmp_path, name, content, ALONG, more)) == carried


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("a b 10\nb a 5\nb c 5\n", r'\["a", "b"\] carries 10 one way and 5 the other'),
        ("a b fast\nb c 5\n", r'line 1: the edge \["a", "b"\] has capacity "fast"'),
        (
            "a b 10\nb c\n",
            r'line 2: the edge \["b", "c"\] has no capacity|the edge \["b", "c"\] has no capacity',
        ),
        ("a b inf\nb c 5\n", r'capacity "inf"; expected a finite number > 0'),
    ],
)
def test_invalid_capacity_is_named(tmp_path, content, said):
    with pytest.raises(ScenarioError, match=said):
        network(tmp_path, "g.edgelist", content, ALONG)


def test_demands_of_a_file_are_flows(tmp_path):
    demands = "".join(f"  D{k} ( a c ) 1 {k}.00 UNLIMITED\n" for k in (2, 3, 4, 5))
    content = SNDLIB.replace("  D1 ( a c ) 1 2.00 UNLIMITED\n", demands)
    scenario = network(tmp_path, "g.txt", content, more="demands = 3")
    assert scenario.agents == ("D3", "D4", "D5")
    assert [private["valuation"]["w"] for private in scenario.private.values()] == [0.75, 1.0, 1.25]
    assert scenario.notes[0].endswith("; no capacity is installed on 1 link; the smallest module is used")
    (tmp_path / "resolved.json").write_text(json.dumps(scenario.resolved()))
    assert load_scenario(tmp_path / "resolved.json").hash == scenario.hash
    with pytest.raises(ScenarioError, match=r"environment\.backbone\.demands: got 5; expected 4 at most"):
        network(tmp_path, "g.txt", content, more="demands = 5")


def test_equal_demands_keep_their_names_and_the_order_of_the_file(tmp_path):
    demands = "".join(f"  {name} ( a c ) 1 2.00 UNLIMITED\n" for name in ("uk1.uk", "de1.de", "at1.at"))
    content = SNDLIB.replace("  D1 ( a c ) 1 2.00 UNLIMITED\n", demands)
    assert set(network(tmp_path, "g.txt", content, more="demands = 2").nodes.values()) == {"uk1.uk", "de1.de"}


def test_links_of_nodes_that_look_alike_stay_apart(tmp_path):
    content = '"a b","a.b",1\n"a.b","a b!",2\n'
    scenario = network(tmp_path, "g.csv", content, [("a b", "a b!")] * 3)
    assert sorted(capacities(scenario).values()) == [1.0, 2.0]


def test_show_lists_agent_labels_and_merged_edges(tmp_path, capsys):
    load(tmp_path, "towns.gml", TOWNS)
    assert main(["show", str(tmp_path / "s.json")]) == 0
    said = capsys.readouterr()
    assert "New Town  Old Town" in said.out
    assert 'towns.gml was read as format = "gml"; 1 parallel edge merged with the first one' in said.err
