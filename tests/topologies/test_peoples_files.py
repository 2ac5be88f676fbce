"""Graphs and tables as other programs write them give the right values, or a message that names the cause."""

import csv
from dataclasses import dataclass
from pathlib import Path

import networkx as nx
import pytest

import vicinal


@pytest.fixture(autouse=True)
def work_in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def list_senders(config):
    heard = yield vicinal.Say(config.private)
    return sorted(heard.broadcasts)


def count_senders(config):
    heard = yield vicinal.Say(0)
    return len(heard.broadcasts)


def add_weights(config):
    yield vicinal.Say(0)
    return sum(edge.get("weight", 1) for edge in config.in_edges.values())


def power(x, w, p):
    return w * x**p


def powers(x, y, w, p):
    return w * (x**p + y**p)


def run(source, agent=list_senders, **options):
    return vicinal.run(source, agent, lockstep=True, **options)


def write(name, text):
    Path(name).write_text(text, "utf-8")
    return name


def share(table, function="power", capacities=(14,), **environment):
    utilities = {"file": write("agents.csv", table), "function": f"{__name__}:{function}"}
    environment["capacities"] = list(capacities)
    scenario = {"topology": {"generator": "ring"}, "environment": environment, "utilities": utilities}
    return vicinal.run(scenario, lockstep=True, plot=False)


@pytest.fixture
def torus():
    sparse = pytest.importorskip("scipy.sparse")
    a, b = (nx.to_scipy_sparse_array(nx.cycle_graph(n)) for n in (4, 3))
    return (sparse.kron(sparse.identity(4), b) + sparse.kron(a, sparse.identity(3))).tobsr((3, 3))


def test_the_padding_of_a_block_matrix_carries_no_messages(torus):
    stored = torus.nnz
    result = run(torus)
    assert result.values[0] == [1, 2, 3, 9]  # its triangle, and its place in the two adjacent ones
    assert result.values == run(torus.toarray()).values
    assert not result.notices
    assert torus.nnz == stored


def test_another_stored_zero_is_an_edge_with_a_notice(torus):
    result = run(torus.tocsr())
    assert len(result.values[0]) == 8
    assert any("eliminate_zeros()" in notice for notice in result.notices)


@pytest.mark.extended("stores a run")
def test_only_a_body_that_is_a_plain_number_is_exported_unescaped():
    bodies = dict(enumerate([-3.5, -2, -1e-20, "-3.5", float("-inf")]))
    result = run(nx.star_graph([5, *bodies]), private=bodies | {5: 0}, trace=True, out="run")
    rows = csv.DictReader(result.to_csv(of="messages").splitlines())
    cells = [row["body"] for row in rows if row["receiver"] == "5"]
    assert cells == ["-3.5", "-2", "-1e-20", "'-3.5'", "'-inf"]


NETWORK = '*Network Valley\n*Vertices 3\n1 "Mill"\n2 "Farm"\n3 "Dairy"\n*Edges\n1 2 4\n2 3 6\n'
PARTITION = "*Partition Districts\n*Vertices 3\n1\n1\n2\n"


@pytest.mark.parametrize(
    "text",
    [
        NETWORK + PARTITION + "*Vector V\n*Vertices 3\n.5\n1\n2\n",
        PARTITION + NETWORK,
        NETWORK.replace("*Network", "*Partition"),
    ],
)
def test_a_pajek_project_gives_its_network(text):
    assert run(write("valley.paj", text), add_weights).values == {"Mill": 4, "Farm": 10, "Dairy": 6}


def test_a_pajek_project_with_two_networks_is_refused():
    with pytest.raises(vicinal.ScenarioError, match=r"line 15: a second \*Vertices"):
        run(write("valley.paj", NETWORK + PARTITION + NETWORK))


@pytest.mark.parametrize(("function", "capacities"), [("power", [14]), ("powers", [14, 14])])
def test_a_function_that_fails_on_a_cell_of_text_has_it_quoted(function, capacities):
    with pytest.raises(vicinal.ScenarioError, match=r"agent b: .* w = 'n/a'"):
        share("agent,w,p\na,1,0.5\nb,n/a,0.5\nc,3,0.5\n", function, capacities)


def test_a_name_with_a_non_joiner_is_found_in_the_graph_that_it_names():
    name = "\u06a9\u062a\u0627\u0628\u200c\u062e\u0627\u0646\u0647"  # Persian for "library"
    table = f"agent,w,p\n{name},1,0.5\nb,2,0.5\nc,3,0.5\n"
    # Square roots are shared in proportion to w^2. Beside the floor, 6.5 is divided as 4 to 9.
    assert sorted(share(table).allocation.values()) == [pytest.approx([x]) for x in (1, 4, 9)]
    result = share(table, floors={name: 7.5})
    assert sorted(result.allocation.values()) == [pytest.approx([x]) for x in (2, 4.5, 7.5)]


NEIGHBOURS = "# 6\n0 3 1 \n1 2 4 \n2 0 5 \n3 4 1 \n4 5 2 \n5 0 3 \n"


def test_lines_with_two_neighbours_are_refused_until_their_format_is_stated():
    with pytest.raises(vicinal.ScenarioError, match='format = "edges" or "adjacency"'):
        run(write("peers.txt", NEIGHBOURS))
    assert run("peers.txt", overrides={"topology.format": "edges"}).values[0] == [2, 3, 5]
    assert run("peers.txt", overrides={"topology.format": "adjacency"}).values[0] == [1, 2, 3, 5]


@pytest.mark.parametrize("text", ["0 1 7\n1 2 3\n2 3 0\n3 0 1\n", "0 1 2\n1 2 3\n2 3 0\n0 3 1\n"])
def test_weights_that_cannot_be_neighbours_get_no_notice(text):
    assert not run(write("ring.txt", text)).notices


@vicinal.message
@dataclass
class Block:
    parent: object


@pytest.mark.parametrize("depth", [70, 200, 5000])
def test_a_message_of_any_excessive_depth_is_called_too_deep(depth):
    def send_chain(config):
        block = None
        for _ in range(depth):
            block = Block(block)
        yield vicinal.Say(block)

    with pytest.raises(vicinal.RunFailed, match=r"agent 0, .*nested deeper than 64"):
        run([(0, 1)], send_chain)


BROKEN = 'a,b,1.5\nb,c,"#REF!"\nc,a,2\n'  # a workbook's cells count as quoted


@pytest.mark.parametrize("separator", [",", "\t", " "])
@pytest.mark.parametrize("header", ["", "source,target,weight\n", "town,city,weight\n"])
def test_a_spreadsheets_error_fails_only_the_code_that_uses_that_weight(header, separator):
    file = write("edges.txt", (header + BROKEN).replace(",", separator))
    with pytest.raises(vicinal.RunFailed, match="'weight' is '#REF!'"):
        run(file, add_weights)
    assert run(file).values == {"a": ["b", "c"], "b": ["a", "c"], "c": ["a", "b"]}


@pytest.mark.parametrize("use", [round, lambda weight: 6 // weight, lambda weight: weight % 2])
def test_whole_number_arithmetic_on_a_spreadsheets_error_quotes_it(use):
    def agent(config):
        yield vicinal.Say(0)
        return [use(edge["weight"]) for edge in config.in_edges.values()]

    with pytest.raises(vicinal.RunFailed, match="'weight' is '#REF!'"):
        run(write("edges.csv", BROKEN), agent)


def test_a_spreadsheets_error_in_another_column_stays_text_and_hides_no_weight():
    def list_edges(config):
        yield vicinal.Say(0)
        return [dict(edge) for edge in config.in_edges.values()]

    file = write("edges.txt", 'source target cost weight\na b 3 1\nb c "#DIV/0!" 2\n')
    assert run(file, list_edges).values["c"] == [{"cost": "#DIV/0!", "weight": 2}]


@pytest.mark.parametrize(
    "text",
    [
        "a b 1 #REF!erence\nb c 2 # was #REF!\n",
        "a b 1 #N/A\nb c 2 #REF! before\n",
        "#REF! cells were removed\na b 1\nb c 2\n",
        "#REF!,,\nsource,target,weight\na,b,1\nb,c,2\n",
    ],
)
def test_a_comment_that_names_an_error_stays_a_comment(text):
    result = run(write("edges.txt", text), add_weights)
    assert result.values == {"a": 1, "b": 3, "c": 2}
    assert not result.notices


@pytest.mark.parametrize(
    "text", ["a,b\nb,#REF!\n", "a,b\n#REF!,b\n", "a b\n#REF! b\n", "a b\nb #REF!\n", "a -> b\nb -> #REF!\n"]
)
def test_a_spreadsheets_error_is_no_node(text):
    with pytest.raises(vicinal.ScenarioError, match="line 2: '#REF!' is a spreadsheet's error"):
        run(write("edges.txt", text))


GEXF = """<gexf xmlns="http://www.gexf.net/1.2draft"><graph mode="dynamic">{declaration}
<nodes><node id="a"/><node id="b"/></nodes>
<edges><edge source="a" target="b"><attvalues>
<attvalue for="weight" value="3" start="2000" end="2001"/>
<attvalue for="weight" value="{later}" start="2002"/>
</attvalues></edge></edges></graph></gexf>"""
DECLARATION = '<attributes class="edge"><attribute id="weight" title="weight" type="float"/></attributes>'


@pytest.mark.parametrize(
    ("declaration", "later", "weight", "notices"),
    [("", 5, 1, 1), (DECLARATION, 5, 5, 1), (DECLARATION, 3, 3, 0)],
)
def test_a_weight_that_changes_over_time_gets_a_notice(declaration, later, weight, notices):
    result = run(write("g.gexf", GEXF.format(declaration=declaration, later=later)), add_weights)
    assert result.values["a"] == weight
    assert ["changes over time" in x for x in result.notices] == [True] * notices
