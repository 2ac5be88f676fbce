"""Test that public arguments treat an iterator like a list, or refuse it."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import vicinal
from tests.harness.network import LinkOutage
from vicinal.mechanisms import Say
from vicinal.mechanisms.testing import check_case, round_number_case, undetected_alterations
from vicinal.topologies import ScenarioError, load_scenario

PAIR = [("a", "b")]
UTILITIES = {"a": {"theta": -0.5, "sigma": 10.0}, "b": {"theta": -0.5, "sigma": 12.0}}
MARKET = {"utilities": UTILITIES, "capacities": [4.0]}
COARSE = ["stopping.tolerance=0.1"]


def report_step(config):
    yield Say(None)
    return config.rules.get("step", 0)


async def greet(node):
    node.broadcast("hello")
    await node.receive()


def never(net):
    raise AssertionError


def run(source=PAIR, **arguments):
    return vicinal.run(source, lockstep=True, plot=False, **arguments)


def sweep(grid=None, **arguments):
    return vicinal.sweep(PAIR, report_step, grid, lockstep=True, library="pyarrow", **arguments)


@pytest.mark.extended(but=["kept arrays"])
@pytest.mark.parametrize(
    "problem",
    [
        {},
        {"expected": lambda inputs: 2},
        {"private": {"a": np.ones(2), "b": 0}},
    ],
    ids=["plain", "local answer", "kept arrays"],
)
def test_overrides_from_an_iterator_reach_the_agents(problem):
    overrides = ["mechanism.rules.step=2"]
    assert run(agent=report_step, overrides=iter(overrides), **problem).values["a"] == 2
    assert sweep(overrides=iter(overrides), **problem)["mean"].to_pylist() == [2]


def test_overrides_from_an_iterator_apply_to_a_graph_file():
    Path("pair.csv").write_text("from,to\na,b\n")
    overrides = iter(["topology.directed=false", "mechanism.rules.step=2"])
    assert run("pair.csv", agent=report_step, overrides=overrides).values["a"] == 2


@pytest.mark.parametrize("make_graph", [lambda: iter(PAIR), lambda: {"a": iter("b"), "b": iter("a")}])
def test_a_graph_of_iterators_keeps_its_edges_although_it_is_read_twice(make_graph):
    assert run(make_graph(), agent=report_step, expected=lambda inputs: 0).messages == 2


def compare(convert):
    market = {
        "utilities": {"a": {"theta": -1, "sigma": 2}, "b": {"theta": -2, "sigma": 4}},
        "capacities": [1],
    }
    names = convert(["clarke", "peak-price"])
    table = vicinal.compare(
        convert(PAIR), names, overrides=convert(["faults.loss=0.5"]), library="pyarrow", **market
    )
    return table.to_pylist()


def search_false_inputs(convert):
    findings = vicinal.search_false_inputs(PAIR, convert(["b"]), 2, overrides=convert(COARSE), **MARKET)
    return [(finding.agent, finding.gain) for finding in findings]


def check_in_other_units(convert):
    case = replace(round_number_case("maxmin"), units=convert([(2.0, 3.0)]))
    return str(check_case(case, overrides=convert(["no.such=1"])))


def describe_figure(figure):
    return [(ax.get_xlabel(), ax.get_ylabel(), len(ax.lines)) for ax in figure.axes]


def plot(convert):
    results = [run(**MARKET), run(**MARKET)]
    return describe_figure(vicinal.plot(results, convert(["allocations"]), agents=convert(["b"])))


CALLS = {
    "run": lambda convert: run("star-9", overrides=convert(COARSE)).rounds,
    "load_scenario": lambda convert: load_scenario("star-9", convert(COARSE)).hash,
    "sweep": lambda convert: sweep({"mechanism.rules.step": convert([1, 2])}, seeds=convert([3, 4]))["hash"],
    "compare": compare,
    "search_false_inputs": search_false_inputs,
    "check_case": check_in_other_units,
    "undetected_alterations": lambda convert: len(
        undetected_alterations(run(agent=report_step).run_dir, fields=convert(["play_rounds"]))
    ),
    "LinkOutage": lambda convert: list(map(LinkOutage(0, 1, convert(PAIR)).blocks_link, "aa", "bb")),
    "plot": plot,
    "plot_sweep": lambda convert: describe_figure(vicinal.plot_sweep(sweep(), convert(["rounds", "mean"]))),
}


@pytest.mark.extended(but=["load_scenario", "check_case", "LinkOutage", "compare"])
@pytest.mark.parametrize("name", CALLS)
def test_an_iterator_gives_the_result_of_a_list(name):
    expected = CALLS[name](list)
    assert expected
    assert CALLS[name](iter) == expected


@pytest.mark.parametrize("name", ["always", "eventually"])
def test_conditions_from_an_iterator_are_checked(name):
    with pytest.raises(vicinal.Failure, match="never"):
        vicinal.Simulation(PAIR, greet, duration=1, **{name: iter([never])}).run()
    with pytest.raises(vicinal.Failure, match="never"):
        vicinal.search(PAIR, greet, seeds=iter([0]), duration=1, **{name: iter([never])})
    with pytest.raises(vicinal.Failure, match="never"):
        vicinal.explore(PAIR, greet, duration=1, **{name: iter([never])})


@pytest.mark.parametrize(("name", "item"), [("without", "crash"), ("minority", "a"), ("spare", "a")])
def test_explore_refuses_other_iterators_by_name(name, item):
    with pytest.raises(ValueError, match=f"{name}: got <list_iterator"):
        vicinal.explore(PAIR, greet, duration=1, **{name: iter([item])})


@pytest.mark.parametrize("name", ["utilities", "capacities"])
def test_run_refuses_data_from_an_iterator_by_name(name):
    with pytest.raises(ScenarioError, match=name):
        run(**MARKET | {name: iter(MARKET[name])})
