"""Tests of ``vicinal.run`` with Python objects as input, and of the result that it returns."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import networkx as nx
import pandas as pd
import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal.interface import plugins
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api import from_python

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result

WANTS = pd.DataFrame({"agent": [3, 1, 2, 0], "theta": -0.5, "sigma": [13.0, 11.0, 12.0, 10.0]})


@pytest.fixture(scope="module")
def result(tmp_path_factory) -> Result:
    out = tmp_path_factory.mktemp("python") / "run"
    graph = nx.cycle_graph(4)
    return vicinal.run(graph, utilities=WANTS, capacities=[8.0], lockstep=True, plot=False, out=out)


def test_result_frame_aligns_with_the_utilities_frame(result):
    both = WANTS.merge(result.to_frame("pandas"), on="agent", validate="one_to_one")
    assert len(both) == 4
    # At the optimum, v(x) = theta x^2 + sigma x has the same slope for all agents, and the shares sum to 8.
    assert list(both.allocation) == pytest.approx(list(both.sigma - 9.5), abs=1e-6)
    assert list(both.allocation_target) == pytest.approx(list(both.sigma - 9.5), abs=1e-12)


def test_without_pandas_and_polars_there_is_arrow(result, monkeypatch):
    monkeypatch.setitem(sys.modules, "pandas", None)
    monkeypatch.setitem(sys.modules, "polars", None)
    assert result.to_frame().column("agent").to_pylist() == [0, 1, 2, 3]
    with pytest.raises(vicinal.UserError, match="pandas is not installed"):
        result.to_frame("pandas")


def test_links_have_a_frame_of_their_own(tmp_path):
    result = vicinal.run("network-corn-5", lockstep=True, plot=False, out=tmp_path / "run")
    links = result.to_frame("pyarrow", of="link").to_pylist()
    assert [link["link"] for link in links] == ["corn"]
    assert links[0]["load"] == pytest.approx(1.0, abs=1e-3)


RING, ALL = nx.cycle_graph(4), nx.complete_graph(4)
BENT = {k: {"theta": -0.5, "sigma": 10.0 + k} for k in range(4)}
LOGS = {k: {"family": "log", "w": 3.0 + k} for k in range(4)}
TYPES = {0: 1.0, 1: 2.0, 2: 1.0, 3: 2.0}
KINDS = {"types": [1.0, 2.0], "valuation": "linear"}
PLAYERS = {
    "a": {"valuation": {"form": "log", "weight": 2.0, "scale": 1.0}},
    "b": {"valuation": {"form": "linear", "slope": 3.0}},
    "x": {"capacity": 1.0, "cost": {"form": "quadratic", "slope": 1.0}},
    "y": {"capacity": 1.0, "cost": {"form": "quadratic", "slope": 2.0}},
}
WAY = {
    "a": {**PLAYERS["a"], "source": "p", "sink": "q"},
    "x": {**PLAYERS["x"], "edge": "e"},
    "y": {**PLAYERS["y"], "edge": "e"},
}
LIKED = {k: [1.0, 2.0 + k, 3.0, 1.5] for k in range(4)}
# The test input for each mechanism, as (graph, keyword arguments that define the agents' preferences).
EVERY = {
    "private-goods": (RING, {"utilities": BENT, "capacities": [8.0]}),
    "public-goods": (RING, {"utilities": BENT}),
    "summary": (RING, {"utilities": BENT, "capacities": 8.0}),
    "unicast": (RING, {"utilities": LOGS, "capacities": [4.0]}),
    "linear": (ALL, {"utilities": LOGS, "capacities": [4.0]}),
    "multicast": (ALL, {"utilities": LOGS, "capacities": {"corn": 4.0}}),
    "clearing": (RING, {"utilities": {k: {"device": "load", "power": k} for k in RING}, "capacities": [9.0]}),
    "maxmin": (ALL, {"capacities": {"a": 4.0, "b": 3.0}}),
    "trading-post": (
        ALL,
        {"capacities": {"a": 4.0, "b": 3.0}, "utilities": {0: ["a"], 1: ["a", "b"], 2: ["b"], 3: ["a"]}},
    ),
    "fair": (RING, {"utilities": TYPES, "environment": KINDS, "capacities": [2.0]}),
    "fair-bayesian": (RING, {"utilities": TYPES, "environment": KINDS, "capacities": [2.0]}),
    "clarke": (RING, {"utilities": TYPES, "environment": {**KINDS, "valuation": "grid"}}),
    "peak-price": (RING, {"utilities": TYPES, "environment": {**KINDS, "valuation": "grid"}}),
    "proportional": (nx.star_graph(["market", *PLAYERS]), {"utilities": PLAYERS}),
    "proportional-gossip": (nx.cycle_graph([*PLAYERS]), {"utilities": PLAYERS}),
    "proportional-network": (
        nx.star_graph(["e", *WAY]),
        {"utilities": WAY, "environment": {"edges": {"e": ["p", "q"]}}},
    ),
    "apex-voting": (RING, {"utilities": LIKED, "environment": {"alternatives": 4}}),
    "apex-allocation": (RING, {"utilities": LIKED}),
    "apex-matching": (ALL, {"utilities": {k: x[:2] for k, x in LIKED.items()}}),
    "dynamic-game": (
        RING,
        {
            "utilities": dict.fromkeys(RING, 0.2),
            "environment": {"costs": [0.9, 0.2]},
            "overrides": {"mechanism.grid": 3},
        },
    ),
    "consensus": (RING, {"utilities": TYPES, "overrides": {"mechanism.primitive": "ratio"}}),
}


def test_graph_and_table_test_covers_every_mechanism():
    assert set(EVERY) == set(plugins.mechanism_names())


@pytest.mark.parametrize("mechanism", EVERY)
def test_every_mechanism_can_be_given_a_graph_and_a_table(mechanism):
    graph, given = EVERY[mechanism]
    loaded = from_python.scenario_from_arguments(graph, agent=mechanism, **given)
    assert loaded.spec.mechanism.name == mechanism
    assert set(loaded.nodes.values()) == set(graph)


@pytest.mark.extended("draws figures")
def test_custom_mechanism_has_the_features_of_bundled_ones(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("levelling.py", "levelling_agent.py"):
        shutil.copy(DOCS / "examples" / "pool" / name, tmp_path)
    claims = pd.DataFrame({"agent": range(4), "claim": [0.5, 3.0, 0.25, 2.0]})
    own = {"agent": "levelling:Levelling", "environment": {"supply": 2.75}}
    result = vicinal.run(RING, utilities=claims, **own, lockstep=True, plot=False)
    assert result.passed
    assert result.to_frame("pyarrow").column("allocation").to_pylist() == [0.5, 1.0, 0.25, 1.0]
    assert "<td>✓</td><td>efficiency</td>" in result._repr_html_()
    assert result.plot("graph", nodes="allocations").axes
    again = vicinal.run(Path(result.run_dir) / "scenario.json", lockstep=True, plot=False)
    assert again.allocation == result.allocation
    with pytest.raises(
        ScenarioError, match=r"claims.2: got \"much\" \(from utilities, row 2\); expected a table"
    ):
        vicinal.run(RING, utilities=claims.assign(claim=[1.0, 2.0, "much", 3.0]), **own)


def test_the_verdict_is_in_one_line(result, tmp_path):
    assert repr(result) == f"<graph: 4 agents, {result.rounds} rounds, passed; {result.run_dir}>"
    cut = vicinal.run(
        "star-9", overrides="stopping.max_rounds=5", lockstep=True, plot=False, out=tmp_path / "r"
    )
    assert repr(cut).startswith("<star-9: 9 agents, ")
    assert "FAILED: efficiency" in repr(cut)
    assert "\n" not in repr(cut)


def test_notebook_shows_the_tables_and_escapes_names(tmp_path):
    graph = nx.path_graph(["<b>ann</b>", "bob", "cyd"])
    result = vicinal.run(
        graph,
        utilities={node: {"theta": -1, "sigma": 9} for node in graph},
        capacities=[8.0],
        lockstep=True,
        plot=False,
        out=tmp_path / "<i>",
    )
    page = result._repr_html_()
    assert "&lt;b&gt;ann&lt;/b&gt;" in page
    assert "<b>" not in page
    assert "<i>" not in page
    assert "Passed." in page
    assert "efficiency" in page


def test_what_was_run_from_a_program_runs_again_from_its_directory(result):
    again = load_scenario(Path(result.run_dir) / "scenario.json")
    assert again.hash == load_scenario(Path(result.run_dir) / "resolved.json").hash


def test_unknown_argument_suggests_the_nearest_name():
    with pytest.raises(TypeError, match=r"no argument 'capacites' \(did you mean capacities\?\)"):
        vicinal.run("star-9", capacites=[3.0])


@pytest.mark.extended("starts another program")
def test_error_is_not_chained_to_the_event_loops_exception(tmp_path):
    code = "import vicinal; vicinal.run('star-9', capacities=['much'], lockstep=True)"
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=tmp_path, capture_output=True, text=True, timeout=60
    )
    assert 'got ["much"]' in done.stderr
    assert "no running event loop" not in done.stderr
