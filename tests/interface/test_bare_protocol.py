"""Test that ``vicinal.run`` accepts a protocol's generator function in place of a mechanism."""

import json
import sys
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.interface.authored import count_neighbours, diffuse, return_nan
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError

GRAPH = nx.grid_2d_graph(2, 3)
DATA = {node: np.array([k, 10.0 * k * k]) for k, node in enumerate(GRAPH)}
RULES = {"step": 0.2, "rounds": 12}


def expected(step):
    mixing = np.eye(len(GRAPH)) - step * nx.laplacian_matrix(GRAPH).toarray()
    return np.linalg.matrix_power(mixing, RULES["rounds"]) @ np.array(list(DATA.values()))


def run(tmp_path, **options):
    arguments = {"agent": diffuse, "private": DATA, "rules": RULES, "lockstep": True, **options}
    return vicinal.run(GRAPH, out=tmp_path / "run", plot=False, **arguments)


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(
    "options",
    [
        {},
        {"lockstep": False, "virtual": True},
        pytest.param({"lockstep": False}, marks=pytest.mark.processes),
    ],
)
def test_the_values_equal_the_matrix_power(options, tmp_path, monkeypatch):
    # Put the checkout on PYTHONPATH. Otherwise the agent processes would import another package called
    # `tests`, which a dependency installs.
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    result = run(tmp_path, **options)
    np.testing.assert_allclose([result.values[node] for node in GRAPH], expected(0.2), rtol=1e-13)
    assert (result.agents, result.diameter, result.play_rounds) == (6, 3, 12)
    assert main(["check", result.run_dir]) == 0


@pytest.mark.extended("draws figures")
def test_a_stored_run_can_be_plotted_swept_and_simulated(tmp_path):
    result = run(tmp_path)
    assert main(["plot", result.run_dir, "--what", "x", "--out", str(tmp_path / "x.png")]) == 0
    scenario, out = f"{result.run_dir}/resolved.json", tmp_path / "sweep"
    grid = ["--grid", "mechanism.rules.step=0.1,0.3", "--metric", "spread", "--seeds", "0", "--jobs", "1"]
    assert main(["sweep", scenario, *grid, "--lockstep", "--out", str(out)]) == 0
    rows = [json.loads(line) for line in (out / "cells.jsonl").read_text().splitlines()]
    spreads = sorted(row["row"]["spread"] for row in rows)
    assert spreads == pytest.approx([np.ptp(expected(step), axis=0).max() for step in (0.3, 0.1)])
    assert main(["simulate", scenario, "--seeds", "0-5"]) == 0


def test_a_protocol_needs_neither_inputs_nor_a_record(tmp_path):
    result = run(tmp_path, agent=count_neighbours, private=None, rules=None)
    assert result.values == dict(GRAPH.degree)
    assert main(["check", result.run_dir]) == 0


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"agent": 3}, "expected a function"),
        ({"private": {**DATA, "stranger": [1.0]}}, "stranger: no such agent"),
        ({"private": {**DATA, (0, 0): [object()]}}, "a value of type object"),
        ({"private": [1.0] * 6}, "a dict from each node"),
    ],
)
def test_bad_arguments_are_refused_before_the_run(options, message, tmp_path):
    with pytest.raises(ScenarioError, match=message):
        run(tmp_path, **options)


def test_an_agent_that_reads_a_missing_input_is_named(tmp_path):
    with pytest.raises(vicinal.RunFailed, match=r"nothing for \(0, 1\).*an input for every agent"):
        run(tmp_path, private={(0, 0): [1.0]})


def test_a_result_that_is_not_finite_names_the_agent(tmp_path):
    with pytest.raises(vicinal.RunFailed, match=r"(?s)(?=.*agent \(0, 0\))(?=.*return value: got nan)"):
        run(tmp_path, agent=return_nan)


def test_a_function_of_the_main_script_can_be_given_by_name(tmp_path, monkeypatch):
    monkeypatch.setattr(sys.modules["__main__"], "diffuse", diffuse, raising=False)
    assert run(
        tmp_path, agent={"agent": "__main__:diffuse", "rules": RULES}, rules=None
    ).mean == pytest.approx(expected(0.2).mean())
