"""Test that a line with one name is a node of an edge list, unless it may be a count or a broken edge."""

from pathlib import Path

import pytest

from vicinal.interface.errors import Invalid
from vicinal.topologies._files.reading import read_graph_file

PATH = "0 1\n1 2\n2 3\n3 4\n"


def read_nodes(text, name="edges.txt"):
    Path(name).write_text(text, "utf-8")
    return sorted(read_graph_file("topology", name, Path()).nodes)


@pytest.mark.parametrize("name", ["edges.txt", "path.edges", "path.adjlist"])
@pytest.mark.parametrize(
    ("text", "line"),
    [
        (f"5\n{PATH}", 1),
        (f"5\n4\n{PATH}", 1),
        (f"4\n5\n{PATH}", 2),
        (f"9\n4\n{PATH}", 1),
        (f"5\n0\n1\n2\n3\n4\n{PATH}", 1),
        ("a\nb\nc\n2\na b\nb c\n", 4),
    ],
)
def test_a_count_is_never_a_node(text, line, name):
    with pytest.raises(Invalid, match=f"(?i)line {line}, .*If it is the number of nodes"):
        read_nodes(text, name)


@pytest.mark.parametrize("text", [f"0\n1\n2\n3\n4\n5\n{PATH}", f"4\n2\n0\n5\n1\n3\n{PATH}", f"{PATH}5\n"])
def test_a_node_without_edges_may_be_listed_with_the_others_or_at_the_end(text):
    assert read_nodes(text) == [*"012345"]


def test_an_adjacency_list_may_begin_with_nodes_without_edges():
    assert read_nodes("0\n1\n2 3\n3\n", "g.adjlist") == [*"0123"]


def test_both_remedies_for_a_first_edge_that_is_an_island_keep_a_lone_node():
    island, others = "mill pond\n", "barn yard\nyard gate\nshed\n"
    with pytest.raises(Invalid, match="put a header of source and target above it, or move it down"):
        read_nodes(island + others)
    nodes = ["barn", "gate", "mill", "pond", "shed", "yard"]
    assert read_nodes(f"source target\n{island}{others}") == read_nodes(others + island) == nodes


@pytest.mark.parametrize(
    "row", ["shed,", "barn", "Exported on Monday", "2", "EOF", "yard;shed", "yard-shed", "-----"]
)
def test_below_a_header_a_broken_edge_or_a_footnote_is_no_node(row):
    with pytest.raises(Invalid, match=r"line 3: an edge of .* that has no other end"):
        read_nodes(f"source,target\nbarn,yard\n{row}\nyard,gate\n")


def test_below_a_header_a_number_is_a_node_only_after_an_edge():
    assert read_nodes(f"source target\n{PATH}5\n") == [*"012345"]
    with pytest.raises(Invalid, match="line 2: an edge of '5'"):
        read_nodes(f"source target\n5\n{PATH}")
