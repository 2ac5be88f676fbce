"""Test what a graph's table says about how it was read, and follow each piece of advice."""

import json
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

from vicinal.mechanisms import Say
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def silent(config):
    yield Say(1)


def read(text, name="g.txt", **keys):
    """Return the edges, each as its sorted ends with a blank between them, and the notices on reading."""
    Path(name).write_text(text, "utf-8")
    overrides = {f"topology.{key}": value for key, value in keys.items()}
    loaded = scenario_from_arguments(name, agent=silent, overrides=overrides)
    edges = {" ".join(sorted(loaded.labels.get(i, i) for i in edge)) for edge in loaded.graph.edges}
    return edges, "\n".join(note for note in loaded.notes if note.name != "lost-labels")


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("0 1\n1 2\n2 3\n", "g.txt"),
        ("0 1 0.5\n1 2 2\n2 3 1e-3\n", "g.edges"),
        ("0,1,1\n1,2,1\n2,3,1\n", "g.csv"),
        ("0 1 {}\n1 2 {'weight': 1, 'colour': 'red'}\n2 3\n", "g.edgelist"),
        ("# 4 3\n0 1 # first\n1 2\n2 3\n", "g.txt"),
        ("0 1 5#first\n1 2 7\n2 3 9\n", "g.txt"),
        ("source,target\n0,1\n1,2\n2,3\n", "g.csv"),
        ("line;source;target;km\nA;0;1;5\nB;1;2;6\nC;2;3;7\n", "g.csv"),
        ("0|1\n1|2\n2|3\n", "g.txt"),
        ("0 1 0.019 0.057\n1 2 0.045 0.165\n2 3 0.057 0.173\n", "g.txt"),
        ("0 1\n1 0\n1 2\n2 1\n2 3\n3 2\n", "g.txt"),
    ],
)
def test_a_clean_edge_list_gets_no_notice(text, name):
    assert read(text, name) == ({"0 1", "1 2", "2 3"}, "")


def test_a_lone_name_and_columns_under_a_known_header_are_no_ignored_cells():
    assert "other cells" not in read("a b 1\nb c 2\nd\n")[1]
    assert "other cells" not in read("from,to,km,year\na,b,1,2020\nb,c,2,\n", "g.csv")[1]


@pytest.mark.parametrize("prefix", ["10.0.0.", "192.168.100.20"])
@pytest.mark.parametrize("size", [3, 5])
def test_an_adjacency_list_of_addresses_is_read_as_one_of_names(prefix, size):
    text = "".join(f"{prefix}{i} {prefix}{(i + 1) % size} {prefix}{(i + 2) % size}\n" for i in range(size))
    edges, notices = read(text)
    assert (len(edges), notices) == (size * (size - 1) // 2, "")


def test_addresses_under_an_unknown_header_are_no_weights():
    log = "time,client,server\n0.5,10.0.0.1,10.0.0.2\n0.7,10.0.0.1,10.0.0.3\n"
    notices = read(log, "g.csv")[1]
    assert (
        "in the columns 'time' and 'client', split at commas. Its other columns are not read: server"
        in notices
    )
    assert "topology.columns" in notices
    edges, notices = read(log, "g.csv", columns=["client", "server"])
    assert edges == {"10.0.0.1 10.0.0.2", "10.0.0.1 10.0.0.3"}
    assert notices == ""


@pytest.mark.parametrize("name", ["g.txt", "g.edgelist"])
def test_uneven_lines_get_a_notice_that_either_format_silences(name):
    text = "2 5\n1 2 3 4\n"
    edges, notices = read(text, name)
    assert edges == {"1 2", "2 5"}
    assert 'Line 2, "1 2 3 4", is read as the edge 1 -- 2' in notices
    assert read(text, name, format="edges") == (edges, "")
    assert read(text, name, format="adjacency") == ({"1 2", "1 3", "1 4", "2 5"}, "")


@pytest.mark.parametrize(
    ("text", "header", "ends"),
    [
        ("a pp b\nb pp c\nc pp a\na pd c\n", "x kind y", ["x", "y"]),
        ("l1 a b\nl2 b c\nl3 c a\n", "n x y", ["x", "y"]),
    ],
)
def test_columns_that_pass_for_an_adjacency_list_are_named(text, header, ends):
    assert "and its neighbours. If that is right" in read(text)[1]
    assert "neighbours" not in read(text, format="adjacency")[1]
    assert read(f"{header}\n{text}", columns=ends)[0] == {"a b", "a c", "b c"}


def test_a_file_that_is_named_as_an_adjacency_list_is_not_doubted():
    assert read("s x y\nt y z\n", "g.adjlist") == ({"s x", "s y", "t y", "t z"}, "")


def test_two_long_rows_are_to_be_transposed():
    assert "transpose the table" in read("0,1,2,3\n1,2,3,4\n", "g.csv")[1]
    assert read("0,1\n1,2\n2,3\n3,4\n", "g.csv") == ({"0 1", "1 2", "2 3", "3 4"}, "")


def path_matrix(size, edge=1, gap=0, names="abcd"):
    """Return the matrix of a path. Unlike a ring's, its graph changes if the names are shifted."""
    names = list(names[:size])
    rows = [[edge if abs(i - j) == 1 else gap for j in range(size)] for i in range(size)]
    return pd.DataFrame(rows, names, names)


def with_two_headers(frame):
    return frame.set_axis(pd.MultiIndex.from_product([["north"], frame.columns]), axis=1)


BARE = {"index": False, "header": False}
LETTERS, NUMBERS = {"a b", "b c", "c d"}, {"1 2", "2 3", "3 4"}
MATRICES = {
    "no index": (path_matrix(4).to_csv(index=False), LETTERS),
    "no index, three nodes": (path_matrix(3).to_csv(index=False), {"a b", "b c"}),
    "no index, numbers": (path_matrix(4, names=range(1, 5)).to_csv(index=False), NUMBERS),
    "no header": (path_matrix(4).to_csv(header=False), LETTERS),
    "no header, numbers": (path_matrix(4, 7, names=range(1, 5)).to_csv(header=False), NUMBERS),
    "two headers": ("site,n,n,s,s\n" + path_matrix(4).to_csv(index_label="node"), LETTERS),
    "two headers of pandas": (with_two_headers(path_matrix(4)).to_csv(), LETTERS),
    "fractions": (path_matrix(4, "1/3").to_csv(**BARE), NUMBERS),
    "distances": (path_matrix(4, 5, np.inf).to_csv(**BARE), NUMBERS),
    "truth values": (path_matrix(4, True, False).to_csv(**BARE), NUMBERS),
    "truth values with names": (path_matrix(4, "TRUE", "FALSE").to_csv(index_label="node"), LETTERS),
}


@pytest.mark.parametrize("layout", MATRICES)
def test_a_matrix_that_is_not_detected_gets_the_advice_to_state_it(layout):
    text, expected = MATRICES[layout]
    assert 'topology.format = "matrix"' in read(text, "g.csv")[1]
    edges, notices = read(text, "g.csv", format="matrix")
    assert edges == expected
    assert notices.endswith("; 'inf' is read as no edge") if layout == "distances" else not notices


@pytest.mark.parametrize("text", ["a,b,c\n0,?,0\n1,0,1\n0,1,0\n", "a,0,?,0\nb,1,0,1\nc,0,1,0\n"])
def test_a_wrong_entry_is_named_by_its_nodes(text):
    with pytest.raises(ScenarioError, match=r"'\?' between 'a' and 'b' is not a number"):
        read(text, "g.csv", format="matrix")


def test_a_bare_matrix_whose_first_row_and_column_could_be_names_keeps_them():
    edges, _ = read("0 5 7\n5 0 0\n7 0 0\n", format="matrix")
    assert edges == {"1 2", "1 3"}


@pytest.mark.parametrize(
    "text",
    [
        "5 4\n0 1\n1 2\n2 3\n3 4\n",
        "9 5\n" + "".join(f"1 {k} 0.5\n" for k in range(2, 7)),  # three nodes have no edges
        "3 2\n0 1\n1 0\n1 2\n2 1\n",
    ],
)
def test_a_first_line_of_counts_is_named(text):
    assert "equals the numbers of nodes and edges" in read(text, format="edges")[1]
    assert "equals" not in read("#" + text)[1]
    first, *others = text.splitlines()
    assert "equals" not in read("\n".join([*others, first]), format="edges")[1]


def test_the_counts_of_a_metis_file_are_named():
    assert "METIS" in read("4 3\n2\n1 3\n2 4\n3\n", format="adjacency")[1]
    assert read("1 2\n2 1 3\n3 2 4\n4 3\n", format="adjacency") == (NUMBERS, "")


GRID = nx.grid_2d_graph(2, 2)


@pytest.mark.parametrize(
    ("name", "lines", "piece"),
    [
        ("g.adjlist", nx.generate_adjlist(GRID), '"(0"'),
        ("g.edgelist", nx.generate_edgelist(GRID), '"(0"'),
        ("g.adjlist", nx.generate_multiline_adjlist(nx.path_graph("abc")), '"{}"'),
    ],
)
def test_pieces_of_python_objects_are_named(name, lines, piece):
    assert f"{piece} is read as a name" in read("\n".join(lines), name)[1]


def test_tuples_are_read_in_quotes_and_from_graphml():
    expected = ({f"{a} {b}" for a, b in GRID.edges}, "")
    assert read("".join(f'"{a}" "{b}"\n' for a, b in GRID.edges), "g.edgelist") == expected
    assert read("\n".join(nx.generate_graphml(GRID)), "g.graphml") == expected


def test_a_name_that_is_cut_at_a_hash_is_named():
    assert """line 1, "host#1" is read as "host\"""" in read("sw host#1\nsw host#2\n")[1]
    assert read('sw "host#1"\nsw "host#2"\n') == ({"host#1 sw", "host#2 sw"}, "")
    assert read("sw host #1\n") == ({"host sw"}, "")


def test_keys_with_colons_are_named():
    assert "If the colons only separate cells, delete them" in read("a: b c\nb: a c\nc: a b\n")[1]
    assert read("a b c\nb a c\nc a b\n") == ({"a b", "a c", "b c"}, "")


def test_a_header_that_became_an_island_is_to_be_named():
    text = "src_ip,dst_ip\n10.0.0.1,10.0.0.2\n10.0.0.2,10.0.0.3\n"
    (notice,) = read(text, "g.csv")[1].splitlines()
    assert "2 islands {dst_ip, src_ip}" in notice
    assert 'g.csv was read as format = "edges", with the ends in columns 1 and 2' in notice
    assert "may be a header: name the columns" in notice
    assert 'topology.columns = ["src_ip", "dst_ip"]' in notice
    expected = ({"10.0.0.1 10.0.0.2", "10.0.0.2 10.0.0.3"}, "")
    assert read(text, "g.csv", columns=["src_ip", "dst_ip"]) == expected


def test_a_scenario_and_a_refusal_say_how_the_file_was_read():
    Path("g.txt").write_text("3\n0 1\n1 2\n")
    function = f"{__name__}:silent"
    Path("s.toml").write_text(f'topology.file = "g.txt"\nmechanism = {{agent = "{function}"}}')
    (notice,) = load_scenario("s.toml").notes
    assert notice.endswith("Line 1 forms an island, so it may be a header: keep only the lines of edges")
    with pytest.raises(ScenarioError, match="Line 1 forms an island"):
        scenario_from_arguments("g.txt", capacities=[1.0])


def test_other_islands_are_not_blamed_on_the_first_line():
    assert "header" not in read("a b\nb c\nx y\n")[1]
    assert read("from,to\na,b\nx,y\n", "g.csv")[1].endswith("'from' and 'to', split at commas")
    assert read("graph { a -- b; x -- y }", "g.dot")[1].endswith('g.dot was read as format = "dot"')


def test_a_graph_with_an_unknown_suffix_needs_its_format():
    with pytest.raises(ScenarioError, match=r"a suffix out of .*or topology\.format"):
        read("a b\n", "g.dat")
    assert read("a b\n", "g.dat", format="edges") == ({"a b"}, "")


def test_nodes_without_ids_are_identified_by_the_key_that_the_links_use():
    nodes = [{"node_id": "0a", "site": "x"}, {"node_id": "0b", "site": "x"}]
    edges, notices = read(json.dumps({"nodes": nodes, "links": [["0a", "0b"]]}), "g.json")
    assert edges == {"0a 0b"}
    assert "'node_id' identifies them" in notices
    with pytest.raises(ScenarioError, match="the nodes have no 'id'"):
        read(json.dumps({"nodes": nodes, "links": [["0a", "0c"]]}), "g.json")


@pytest.mark.parametrize("keys", [{}, {"format": "matrix"}])
@pytest.mark.parametrize("placeholder", ["999", "-1", "1e9"])
def test_a_placeholder_for_a_missing_edge_is_named(placeholder, keys):
    matrix = "0 1 {0}\n1 0 2\n{0} 2 0\n"
    assert f"If {placeholder} means no edge, replace it with 0" in read(matrix.format(placeholder), **keys)[1]
    assert read(matrix.format(0), **keys) == ({"1 2", "2 3"}, "")


def test_a_full_matrix_gets_a_notice_only_if_its_largest_entry_recurs():
    recurring = "0 3 9 9\n3 0 4 9\n9 4 0 5\n9 9 5 0\n"
    assert 'otherwise set topology.format = "matrix"' in read(recurring)[1]
    assert read(recurring, format="matrix")[1] == ""
    assert read("0 3 5\n3 0 4\n5 4 0\n")[1] == read("0 1 1\n1 0 1\n1 1 0\n")[1] == ""


@pytest.mark.parametrize("keys", [{}, {"format": "adjacency"}])
def test_names_that_hold_the_separator_are_named(keys):
    lines = "{0}h,1{0} {0}h,2{0}\n{0}h,2{0} {0}h,3{0}\n"
    assert "put each name in double quotes" in read(lines.format(""), **keys)[1]
    edges, notices = read(lines.format('"'), **keys)
    assert edges == {"h,1 h,2", "h,2 h,3"}
    assert "double quotes" not in notices


@pytest.mark.parametrize("twin", ["Köln.", "\uff2b\u00f6ln"])
def test_names_that_only_look_alike_are_doubted(twin):
    assert "but are two nodes" in read(f"Köln Bonn\nBonn {twin}\n")[1]


def test_names_with_blanks_between_commas_get_no_notice():
    assert "double quotes" not in read("New York,Los Angeles\nLos Angeles,Reno\n", "g.csv")[1]
    assert not read("New York;Los Angeles\nLos Angeles;Reno\n", "g.csv")[1]


@pytest.mark.parametrize("keys", [{}, {"format": "edges"}])
def test_a_known_header_settles_names_with_blanks(keys):
    text = "line,source,target\nL1,Bus 1,Bus 2\nL2,Bus 2,Bus 3\n"
    assert read(text, "g.csv", **keys) == ({"Bus 1 Bus 2", "Bus 2 Bus 3"}, "")


@pytest.mark.parametrize(
    "text",
    [
        "Austin,TX Dallas,TX 3\nDallas,TX Tulsa,OK 4\nTulsa,OK Bend 1\n",
        "source,target\nAustin,TX Dallas,TX\nDallas,TX Tulsa,OK\n",
        "a,b,red|blue\nb,c,green|blue\n",
    ],
)
def test_neither_a_format_nor_a_header_settles_the_separator(text):
    assert "do not separate the names, put each name in double quotes" in read(text, format="edges")[1]


@pytest.mark.parametrize("first", ["3 2", "#3 2", "% 3 2"])
def test_a_section_of_nodes_is_named_even_if_its_counts_are_a_comment(first):
    edges = "0 1 19\n0 2 42\n"
    notice = read(f"{first}\n0 560 240\n1 450 400\n2 980 210\n{edges}")[1]
    assert "may count 3 lines of nodes" in notice
    assert notice.endswith("Keep only the lines of edges")
    assert read(edges) == ({"0 1", "0 2"}, "")


PIPES = "P1,North,Mid,100\nP2,Mid,South,200\n"


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("pipe,up,down,km\n" + PIPES, "topology.columns"),
        ("1,1,2,0.5\n2,1,3,0.7\n3,3,4,0.1\n", "topology.columns"),
        ("1;1;2\n2;1;3\n3;3;4\n4;4;5\n", "topology.columns"),
        ("from,to,status\na,b,1\nb,c,0\n", "topology.columns"),
        ("from,to,start,end\n8,9,a,b\n9,10,b,c\n", "topology.columns"),
        ("1,2,3,4\n2,5,6,7\n3,8,9,10\n", 'topology.format = "adjacency"'),
        ("0,0.5,0.25\n1,0.75,0.5\n0,1\n", "keep only the lines of edges"),
    ],
)
def test_a_doubtful_table_gets_one_remedy(text, remedy):
    (notice,) = read(text, "g.csv")[1].splitlines()
    remedies = ["topology.columns", '"adjacency"', '"matrix"', "keep only the lines", "put #"]
    assert remedy in notice
    assert sum(other in notice for other in remedies) == 1


@pytest.mark.parametrize(
    ("text", "name"),
    [("a b\nc d\n", "islands"), ("a b\nb c\nc c\n", "unused-input"), ("1 2 3 4\n5 6\n", "doubtful-file")],
)
def test_ignoring_islands_or_unused_input_hides_no_other_doubt(text, name):
    Path("g.txt").write_text(text)
    assert [notice.name for notice in scenario_from_arguments("g.txt", agent=silent).notes] == [name]


def test_a_row_that_is_longer_than_a_known_header_is_named():
    assert 'Line 2, "L1 Bus 0 Bus 1", has more cells' in read("line from to\nL1 Bus 0 Bus 1\n")[1]
    assert read('line from to\nL1 "Bus 0" "Bus 1"\n') == ({"Bus 0 Bus 1"}, "")


def test_named_columns_settle_a_table_that_begins_with_ids():
    assert read("pipe,up,down,km\n" + PIPES, "g.csv", columns=["up", "down"]) == (
        {"Mid North", "Mid South"},
        "",
    )


def test_a_table_of_edges_that_is_refused_as_a_matrix_is_to_name_its_columns():
    text = ",line,up,down\nA,1,1,2\nB,2,2,3\n,3,3,4\n"
    with pytest.raises(ScenarioError, match=r"matrix without a name; if each row is an edge, set columns"):
        read(text, "g.csv")
    assert read(text, "g.csv", columns=["up", "down"]) == (NUMBERS, "")


@pytest.mark.parametrize("gap", [" ", " -- "])
@pytest.mark.parametrize(
    ("edges", "is_doubtful"),
    [
        ("East West, West EAST", True),
        ("East EAST, EAST West", False),  # an edge joins them
        ("a b, b A", False),
        ("up left, left UP, UP LEFT", False),  # each name has a twin
    ],
)
def test_names_that_differ_only_in_case_are_doubted_unless_the_file_means_both(edges, is_doubtful, gap):
    found, notice = read("\n".join(edge.replace(" ", gap) for edge in edges.split(", ")))
    assert len(found) == edges.count(",") + 1
    assert ('"East" and "EAST" differ only in letter case' in notice) if is_doubtful else not notice


@pytest.mark.parametrize("gap", [",", " "])
def test_a_line_of_too_many_cells_is_refused(gap):
    with pytest.raises(ScenarioError, match="line 1: more than 262144 cells"):
        read(f"1{gap}" * 300_000 + "\n1\n")


@pytest.mark.parametrize("keys", [{}, {"format": "edges"}])
@pytest.mark.parametrize("mark", ";|")
def test_only_a_header_settles_further_cells_between_semicolons_or_bars(mark, keys):
    text = "1;0;1;18;0.26\n2;0;2;10;0.73\n3;0;6;1;0.44\n".replace(";", mark)
    edges, notice = read(text, **keys)
    assert f'add the header "source{mark}target"' in notice
    assert read(f"source{mark}target\n{text}", **keys) == (edges, "")


def test_a_table_with_the_index_of_pandas_gets_the_advice_to_name_its_columns():
    table = {"name": ["north", "quay"], "type": None, "hv_bus": [10, 11], "lv_bus": [11, 12], "mva": 0.63}
    text = pd.DataFrame(table).to_csv()
    assert "may be a header: name the columns of the ends, as in topology.columns" in read(text, "g.csv")[1]
    assert read(text, "g.csv", columns=["hv_bus", "lv_bus"]) == ({"10 11", "11 12"}, "")
