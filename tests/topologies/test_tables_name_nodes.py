"""A table of values names the nodes of a generator, or of a scenario without a graph."""

from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal.mechanisms import Say
from vicinal.topologies import ScenarioError


def show(config):
    heard = yield Say(0)
    return tuple(heard.messages), config.private


def run(source, **options):
    return vicinal.run(source, show, lockstep=True, **options).values


def run_with_table(names, **sections):
    rows = "".join(f"{name},{10 * k}\n" for k, name in enumerate(names))
    Path("values.csv").write_text(f"agent,value\n{rows}")
    return run({"utilities": {"file": "values.csv"}, **sections})


@pytest.mark.parametrize("size", [{"agents": 3}, {}])
def test_a_generator_keeps_its_numbers_if_the_table_names_them(size):
    values = run_with_table([2, 0, 1], topology={"generator": "star", **size})
    assert values == {0: ((1, 2), 10), 1: ((0,), 20), 2: ((0,), 0)}


@pytest.mark.parametrize("names", [[1, 2, 3], ["top floor", "hall", "cellar"]])
def test_other_names_replace_the_numbers_and_keep_the_arrows(names):
    ring = {"generator": "directed-ring", "agents": 3}
    expected = {names[k]: ((names[j],), 10 * k) for k, ((j,), _) in run({"topology": ring}).items()}
    assert run_with_table(names, topology=ring) == expected


def test_a_table_alone_gives_its_nodes_in_its_order():
    assert [(i, value) for i, (_, value) in run_with_table([9, 10, 2]).items()] == [(9, 0), (10, 10), (2, 20)]


def test_the_edge_view_of_a_graph_is_a_list_of_edges():
    assert run(nx.path_graph(3).edges) == run(nx.path_graph(3))


def test_the_error_for_a_file_in_place_of_the_values_names_the_right_key():
    with pytest.raises(ScenarioError, match=r"environment\.values: .*utilities\.file"):
        run({"topology": {"edges": [[1, 2]]}, "environment": {"values": {"file": "values.csv"}}})
