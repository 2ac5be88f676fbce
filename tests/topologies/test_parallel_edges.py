"""``topology.parallel`` merges the attributes of parallel edges alike for every kind of graph."""

from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal.node._values.attribute_values import TAG
from vicinal.node._values.own_graph import digest_attributes
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

# Two of the three parallel edges are equal, so a sum of distinct values would be 7 instead of 12.
LINES = [(0, 1, 5), (0, 1, 2), (0, 1, 5), (1, 2, 7)]


def read_weights(config):
    yield vicinal.Say(0)
    return [1 * edge["weight"] for edge in config.in_edges.values()]


def run(source, parallel=None, **keys):
    keys |= {"parallel": parallel} if parallel else {}
    overrides = {f"topology.{key}": value for key, value in keys.items()}
    return vicinal.run(source, read_weights, lockstep=True, overrides=overrides)


def save(edges):
    Path("g.csv").write_text("from,to,weight\n" + "".join(f"{a},{b},{w}\n" for a, b, w in edges))
    return "g.csv"


def with_tables(edges):
    return [(a, b, {"weight": weight}) for a, b, weight in edges]


SOURCES = {
    "list": list,
    "tables": with_tables,
    "multigraph": lambda edges: nx.MultiGraph(with_tables(edges)),
    "file": save,
    "named file": lambda edges: {"topology": {"file": save(edges)}},
    "scenario": lambda edges: {"topology": {"edges": edges}},
}


@pytest.mark.extended(but=["list", "file"])
@pytest.mark.parametrize("kind", SOURCES)
def test_each_rule_gives_both_ends_its_weight_without_a_notice(kind):
    for rule, weight in [("min", 2), ({"weight": "max"}, 5), ("sum", 12)]:
        result = run(SOURCES[kind](LINES), rule)
        assert result.values == {0: [weight], 1: [weight, 7], 2: [7]}
        assert not result.notices
    assert vicinal.open_run(result.run_dir).values == result.values


@pytest.mark.parametrize("kind", SOURCES)
def test_equal_edges_count_once_with_a_notice_that_names_the_key(kind):
    result = run(SOURCES[kind]([(0, 1, 2), (0, 1, 2), (1, 2, 3)]))
    assert result.values[0] == [2]
    [notice] = result.notices
    assert "topology.parallel" in notice


def test_an_attribute_without_a_rule_stays_refused_and_its_error_names_the_key():
    edges = [(0, 1, {"weight": x, "length": x}) for x in (1, 2)]
    with pytest.raises(vicinal.RunFailed, match=r'topology\.parallel = { weight = "min" }, "max" or "sum"'):
        run(edges, {"length": "min"})


def test_opposite_edges_never_add_up():
    both_ways = run([(0, 1, 1), (0, 1, 2), (1, 0, 10)], "sum")
    assert (both_ways.values, both_ways.notices) == ({0: [10], 1: [3]}, [])
    assert not run([(0, 1, 1), (1, 0, 10)]).notices
    assert run([(0, 1, 4), (1, 0, 4), (1, 2, 1)], "sum").values[0] == [4]


@pytest.mark.parametrize("rule", [None, "sum"])
def test_the_error_for_opposite_edges_that_differ_names_the_key_for_directions(rule):
    edges = [(0, 1, 1), (1, 0, 5), (1, 2, 2), (2, 0, 3)]
    with pytest.raises(vicinal.RunFailed, match=r"topology\.directed = true"):
        run(save(edges), rule)
    assert run("g.csv", rule, directed=True).values == {0: [5, 3], 1: [1], 2: [2]}


@pytest.mark.parametrize(("rule", "merged"), [("min", "95.5"), ("sum", "215.5")])
def test_lengths_that_are_text_merge_as_numbers_and_stay_text(rule, merged):
    assert run(with_tables([(0, 1, "120.0"), (0, 1, "95.5")]), rule).values[0] == [merged]


@pytest.mark.parametrize(
    ("cell", "cause"), [("n/a", "'n/a' is no number; read only"), ("nan", "nan is"), ("", "lacks")]
)
def test_a_missing_number_is_not_skipped(cell, cause):
    with pytest.raises(vicinal.RunFailed, match=cause):
        run(save([(0, 1, 3), (0, 1, cell)]), "min")


def test_a_misspelt_rule_is_refused_and_a_misspelt_attribute_gets_a_notice():
    with pytest.raises(ScenarioError, match=r'topology\.parallel.*"min", "max" or "sum"'):
        run(LINES, "mean")
    [notice] = run([(0, 1, 1)], {"wieght": "sum"}).notices
    assert notice.name == "unused-input"


@pytest.mark.extended("sweeps")
@pytest.mark.parametrize("kind", ["list", "file"])
def test_a_sweep_varies_the_rule(kind):
    grid = {"topology.parallel.weight": ["min", "sum"]}
    options = {"agent": read_weights, "lockstep": True, "library": "pyarrow"}
    assert vicinal.sweep(SOURCES[kind](LINES[:2]), grid, **options)["mean"].to_pylist() == [2, 7]


def test_refused_attributes_keep_the_digest_by_which_stored_sweeps_know_them():
    reason = "the graph's attribute 'weight' differs between the parallel edges of 0 and 1; merge them first"
    edge = {"weight": {TAG: ["left out", reason]}}
    released = {"nodes": {}, "edges": {"0": {"1": edge}, "1": {"0": edge}}}
    loaded = scenario_from_arguments(LINES[:2], agent=read_weights)
    assert loaded._attributes_digest == digest_attributes(released)


def test_a_view_of_edges_keeps_the_last_as_released_with_a_notice():
    result = run(nx.MultiGraph(with_tables(LINES[:2])).edges(data=True))
    assert result.values == {0: [2], 1: [2]}
    assert "pass the graph itself" in result.notices[0]
    assert not run(nx.Graph(with_tables(LINES)).edges(data=True)).notices


def test_a_simulation_advises_no_key_of_a_scenario(caplog):
    async def add_weights(node):
        return sum(edge["weight"] for edge in node.in_edges.values())

    rows = [{"source": a, "target": b, "weight": weight, "Type": "Directed"} for a, b, weight in LINES]
    with pytest.raises(Failure, match="merge them first") as caught:
        Simulation(rows, add_weights).run()
    assert "topology." not in str(caught.value) + caplog.text
