"""Test that a graph's table is read in its one way or refused, and follow each way on."""

import json
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

from vicinal.mechanisms import Say
from vicinal.topologies import ScenarioError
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


def refuse(text, name="g.txt", **keys):
    """Return the error that reading must raise."""
    with pytest.raises(ScenarioError) as caught:
        read(text, name, **keys)
    return str(caught.value)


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
        ("id_1,id_2\n0,1\n1,2\n2,3\n", "g.csv"),
        (",0,1\n0,0,1\n1,1,2\n2,2,3\n", "g.csv"),
        ('"from" "to"\n"1" 0 1\n"2" 1 2\n"3" 2 3\n', "g.txt"),
        ("".join(f"{k:.18e} {k + 1:.18e}\n" for k in range(3)), "g.txt"),
        ("0;1;1,5\n1;2;2\n2;3;4\n", "g.csv"),
        ("0;1;5\n1;2;2\n2;3;4\n", "g.csv"),
        ("1 0 7\n1 2\n2 3 1\n", "g.txt"),
        ("1 0 1 1700000000\n1 2 1 1700000005\n2 3 1 1700000009\n", "g.txt"),
        ("from,to,status\n0,1,1\n1,2,1\n2,3,1\n", "g.csv"),
        ("0|1\n1|2\n2|3\n", "g.txt"),
        ("0 1 0.019 0.057\n1 2 0.045 0.165\n2 3 0.057 0.173\n", "g.txt"),
        ("0 1\n1 0\n1 2\n2 1\n2 3\n3 2\n", "g.txt"),
    ],
)
def test_a_clean_edge_list_gets_no_notice(text, name):
    assert read(text, name) == ({"0 1", "1 2", "2 3"}, "")


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("a b 1\nb c 2\nd\n", "g.txt"),
        ("a b red\nb c red\n", "g.txt"),
        ("a;b;1,5\nb;c\n", "g.csv"),
        ("from,to,km,year\na,b,1,2020\nb,c,2,\n", "g.csv"),
    ],
)
def test_cells_that_can_be_no_nodes_leave_one_reading(text, name):
    assert read(text, name)[0] == {"a b", "b c"}


def test_a_first_edge_may_be_an_island_if_it_can_be_no_header():
    assert read("x y\na b\nb c\n", "g.edgelist")[0] == {"x y", "a b", "b c"}
    assert read("x y 2\na b 1\nb c 1\n")[0] == {"x y", "a b", "b c"}
    assert read("8 9\n1 2\n2 3\n")[0] == {"8 9", "1 2", "2 3"}


@pytest.mark.parametrize("prefix", ["10.0.0.", "192.168.100.20"])
@pytest.mark.parametrize("size", [3, 5])
def test_an_adjacency_list_of_addresses_is_read_as_one_of_names(prefix, size):
    text = "".join(f"{prefix}{i} {prefix}{(i + 1) % size} {prefix}{(i + 2) % size}\n" for i in range(size))
    edges, notices = read(text)
    assert (len(edges), notices) == (size * (size - 1) // 2, "")


def test_addresses_under_an_unknown_header_are_no_weights():
    log = "time,client,server\n0.5,10.0.0.1,10.0.0.2\n0.7,10.0.0.1,10.0.0.3\n"
    assert "topology.columns" in refuse(log, "g.csv")
    edges, notices = read(log, "g.csv", columns=["client", "server"])
    assert edges == {"10.0.0.1 10.0.0.2", "10.0.0.1 10.0.0.3"}
    assert notices == ""


@pytest.mark.parametrize("name", ["g.txt", "g.edgelist"])
def test_uneven_lines_need_either_format(name):
    text = "2 5\n1 2 3 4\n"
    assert 'Line 2, "1 2 3 4", can be the edge 1 -- 2 with further data, or the node 1' in refuse(text, name)
    assert read(text, name, format="edges") == ({"1 2", "2 5"}, "")
    assert read(text, name, format="adjacency") == ({"1 2", "1 3", "1 4", "2 5"}, "")


def test_a_tree_with_two_children_each_is_no_list_of_labelled_edges():
    text = "a b c\nb d e\n"
    assert 'format = "edges" or "adjacency"' in refuse(text)
    assert read(text, format="adjacency")[0] == {"a b", "a c", "b d", "b e"}


@pytest.mark.parametrize(
    ("text", "header", "ends"),
    [
        ("a pp b\nb pp c\nc pp a\na pd c\n", "x kind y", ["x", "y"]),
        ("l1 a b\nl2 b c\nl3 c a\n", "n x y", ["x", "y"]),
    ],
)
def test_columns_that_pass_for_an_adjacency_list_are_named(text, header, ends):
    assert "add a header line, and name the columns" in refuse(text)
    assert read(text, format="adjacency")[0] > {" ".join(sorted(text.split()[:2]))}
    assert read(f"{header}\n{text}", columns=ends)[0] == {"a b", "a c", "b c"}


def test_a_file_that_is_named_as_an_adjacency_list_is_not_doubted():
    assert read("s x y\nt y z\n", "g.adjlist") == ({"s x", "s y", "t y", "t z"}, "")


def test_two_long_rows_are_to_be_transposed():
    assert "transpose the table" in refuse("0,1,2,3\n1,2,3,4\n", "g.csv")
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
    "names last": (path_matrix(4).assign(node=list("abcd")).to_csv(index=False), LETTERS),
    "names second": ("a,,b,c\n0,a,1,0\n1,b,0,1\n0,c,1,0\n", {"a b", "b c"}),
    "numbers last": ("1,2,3,bus\n0,1,0,1\n1,0,1,2\n0,1,0,3\n", {"1 2", "2 3"}),
    "names last, no header": ("0,1,0,a\n1,0,1,b\n0,1,0,c\n", {"a b", "b c"}),
    "a row of units": ("node,a,b,c\n,km,km,km\na,0,4,0\nb,4,0,2\nc,0,2,0\n", {"a b", "b c"}),
    "fractions": (path_matrix(4, "1/3").to_csv(**BARE), NUMBERS),
    "distances": (path_matrix(4, 5, np.inf).to_csv(**BARE), NUMBERS),
    "truth values": (path_matrix(4, True, False).to_csv(**BARE), NUMBERS),
    "truth values with names": (path_matrix(4, "TRUE", "FALSE").to_csv(index_label="node"), LETTERS),
}


@pytest.mark.parametrize("keys", [{}, {"format": "matrix"}])
@pytest.mark.parametrize("layout", MATRICES)
def test_a_matrix_is_read_however_it_is_labelled(layout, keys):
    text, expected = MATRICES[layout]
    assert read(text, "g.csv", **keys) == (expected, "")


def test_a_mixing_matrix_is_read():
    assert read("0.5,0.5,0\n0.5,0,0.5\n0,0.5,0.5\n", "g.csv")[0] == {"1 2", "2 3"}


def test_a_square_that_can_be_a_list_needs_its_format():
    text = "0 4 5\n2 0 7\n4 2 0\n"
    assert 'topology.format = "matrix" or "edges"' in refuse(text)
    assert read(text, format="edges")[0] == {"0 4", "0 2", "2 4"}
    assert read(text, format="matrix", rows="senders")[0] == {"1 2", "1 3", "2 3"}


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
    assert "equals the numbers of nodes and edges" in refuse(text, format="edges")
    assert "equals" not in read("#" + text)[1]
    first, *others = text.splitlines()
    assert "equals" not in read("\n".join([*others, first]), format="edges")[1]


def test_the_counts_of_a_metis_file_are_named():
    assert "METIS" in refuse("4 3\n2\n1 3\n2 4\n3\n", format="adjacency")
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
    assert f"{piece} can be a name, or a piece" in refuse("\n".join(lines), name)


def test_tuples_are_read_in_quotes_and_from_graphml():
    expected = ({f"{a} {b}" for a, b in GRID.edges}, "")
    assert read("".join(f'"{a}" "{b}"\n' for a, b in GRID.edges), "g.edgelist") == expected
    assert read("\n".join(nx.generate_graphml(GRID)), "g.graphml") == expected


def test_a_name_that_is_cut_at_a_hash_is_named():
    assert 'line 1, "host#1" can be a name, or end in a comment' in refuse("sw host#1\nsw host#2\n")
    assert read('sw "host#1"\nsw "host#2"\n') == ({"host#1 sw", "host#2 sw"}, "")
    assert read("sw host #1\n") == ({"host sw"}, "")


def test_keys_with_colons_are_named():
    assert "Delete the colons, or put each name in double quotes" in refuse("a: b c\nb: a c\nc: a b\n")
    assert "Separate the names with commas alone" in refuse("a: b, c\nb: a, c\nc: a, b\n")
    assert read('"a:" b\nb a\n')[0] == {"a: b", "a b"}
    assert read("a b c\nb a c\nc a b\n") == ({"a b", "a c", "b c"}, "")


def test_a_first_line_that_can_be_a_header_is_refused():
    text = "src_ip,dst_ip\n10.0.0.1,10.0.0.2\n10.0.0.2,10.0.0.3\n"
    assert 'topology.columns = ["src_ip", "dst_ip"]' in refuse(text, "g.csv")
    assert "dst_ip src_ip" in read(f"source,target\n{text}", "g.csv")[0]
    expected = ({"10.0.0.1 10.0.0.2", "10.0.0.2 10.0.0.3"}, "")
    assert read(text, "g.csv", columns=["src_ip", "dst_ip"]) == expected


@pytest.mark.parametrize(("first", "other"), [("3", "the number of nodes or edges"), ("Lines", "a title")])
def test_a_lone_first_word_is_a_node_only_further_down(first, other):
    assert f"If it is {other}, delete it; if it is a node, move it down" in refuse(f"{first}\n0 1\n1 2\n")
    assert f"{{{first}}}" in read(f"0 1\n1 2\n{first}\n")[1]


def test_the_refusal_of_islands_says_how_the_file_was_read():
    Path("g.txt").write_text("0 1\n1 2\n3 4\n")
    with pytest.raises(ScenarioError, match=r'g\.txt was read as format = "edges"'):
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


@pytest.mark.parametrize(("placeholder", "weight"), [("999", "999.0"), ("-1", "-1.0"), ("1e9", "1e9")])
def test_a_placeholder_for_a_missing_edge_is_refused(placeholder, weight):
    matrix = "0 1 {0}\n1 0 2\n{0} 2 0\n"
    assert f"If {placeholder} means no edge, replace it with 0" in refuse(matrix.format(placeholder))
    if weight != placeholder:
        assert f"if it is a weight, write {weight}" in refuse(matrix.format(placeholder), format="matrix")
    assert read(matrix.format(0)) == ({"1 2", "2 3"}, "")
    assert read(matrix.format(weight), format="matrix") == ({"1 2", "1 3", "2 3"}, "")


@pytest.mark.parametrize("text", ["0 3 5\n3 0 5\n5 5 0\n", "0 1 1\n1 0 1\n1 1 0\n"])
def test_a_full_matrix_of_usual_numbers_is_read(text):
    assert read(text) == ({"1 2", "1 3", "2 3"}, "")


@pytest.mark.parametrize("keys", [{}, {"format": "adjacency"}])
def test_names_that_hold_the_separator_are_named(keys):
    lines = "{0}h,1{0} {0}h,2{0}\n{0}h,2{0} {0}h,3{0}\n"
    assert "Put each name in double quotes" in refuse(lines.format(""), **keys)
    edges, notices = read(lines.format('"'), **keys)
    assert edges == {"h,1 h,2", "h,2 h,3"}
    assert "double quotes" not in notices


@pytest.mark.parametrize("twin", ["Köln.", "\uff2b\u00f6ln"])
def test_names_that_only_look_alike_are_doubted(twin):
    assert "differ only in letter case or form" in refuse(f"Köln Bonn\nBonn {twin}\n")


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
    assert "several cells. Put each name in double quotes" in refuse(text, format="edges")


@pytest.mark.parametrize("first", ["3 2", "#3 2", "% 3 2"])
def test_a_section_of_nodes_is_named_even_if_its_counts_are_a_comment(first):
    edges = "0 1 19\n0 2 42\n"
    text = f"{first}\n0 560 240\n1 450 400\n2 980 210\n{edges}"
    assert "may count 3 lines of nodes" in refuse(text)
    assert "0 560" in read(f"source target weight\n{text}")[0]
    assert read(edges) == ({"0 1", "0 2"}, "")


PIPES = "P1,North,Mid,100\nP2,Mid,South,200\n"


@pytest.mark.parametrize(
    ("header", "rows", "edges"),
    [
        ("", "1,1,2,0.5\n2,1,3,0.7\n3,3,4,0.1\n", {"1 2", "1 3", "3 4"}),
        ("", "1,1,2\n2,1,3\n3,3,4\n4,4,5\n", {"1 2", "1 3", "3 4", "4 5"}),
        ("", "1,hub,a\n2,hub,b\n", {"a hub", "b hub"}),
        ("", "L1,a,b\nL2,b,c\nL3,c,d\n", LETTERS),
        ("pipe,up,down\n", "1,1,2\n2,1,3\n", {"1 2", "1 3"}),
        ("pipe,up,down\n", "L1,a,b\nL2,b,c\nL3,c,d\n", LETTERS),
    ],
)
def test_ends_in_later_columns_need_their_headings(header, rows, edges):
    assert "topology.columns" in refuse(header + rows, "g.csv")
    assert read(f"pipe,up,down,km\n{rows}", "g.csv", columns=["up", "down"]) == (edges, "")


def test_two_pairs_of_usual_headings_need_a_choice():
    text = "from,to,start,end\n8,9,a,b\n9,10,b,c\n"
    assert "topology.columns" in refuse(text, "g.csv")
    assert read(text, "g.csv", columns=["start", "end"]) == ({"a b", "b c"}, "")


def test_a_column_that_may_switch_edges_off_is_refused():
    text = "fbus,tbus,status\n1,2,1\n2,3,1\n3,1,0\n"
    assert "call it in_service or directed; otherwise name the columns" in refuse(text, "g.csv")
    assert read(text.replace("status", "in_service"), "g.csv")[0] == {"1 2", "2 3"}
    assert read(text, "g.csv", columns=["fbus", "tbus"]) == ({"1 2", "2 3", "1 3"}, "")


@pytest.mark.parametrize(("text", "name"), [("1 2\n3 4\n", "islands"), ("a b\nb c\nc c\n", "unused-input")])
def test_a_file_gets_one_notice_on_its_islands_or_on_what_was_left_out(text, name):
    Path("g.txt").write_text(text)
    assert [notice.name for notice in scenario_from_arguments("g.txt", agent=silent).notes] == [name]


def test_a_row_that_is_longer_than_a_known_header_is_named():
    assert 'Line 2, "L1 Bus 0 Bus 1", has more cells' in refuse("line from to\nL1 Bus 0 Bus 1\n")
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
    text = "\n".join(edge.replace(" ", gap) for edge in edges.split(", "))
    if is_doubtful:
        assert '"East" and "EAST" differ only in letter case' in refuse(text)
    found, notice = read(text, **({"names": "ids"} if is_doubtful else {}))
    assert (len(found), notice) == (edges.count(",") + 1, "")


@pytest.mark.parametrize("gap", [",", " "])
def test_a_line_of_too_many_cells_is_refused(gap):
    with pytest.raises(ScenarioError, match="line 1: more than 262144 cells"):
        read(f"1{gap}" * 300_000 + "\n1\n")


def test_a_table_with_the_index_of_pandas_gets_the_advice_to_name_its_columns():
    table = {"name": ["north", "quay"], "type": None, "hv_bus": [10, 11], "lv_bus": [11, 12], "mva": 0.63}
    text = pd.DataFrame(table).to_csv()
    assert "unknown header name, type, hv_bus, lv_bus, mva; set columns" in refuse(text, "g.csv")
    assert read(text, "g.csv", columns=["hv_bus", "lv_bus"]) == ({"10 11", "11 12"}, "")


@pytest.mark.parametrize("name", ["Ann de Vries", "Vries, Ann"])
def test_a_name_that_recurs_at_the_other_end_settles_the_separator(name):
    assert read(f"{name};Zoe Lee\nZoe Lee;Yan\nYan;{name}\n", "g.csv") == (
        {f"{name} Zoe Lee", "Yan Zoe Lee", f"{name} Yan"},
        "",
    )
