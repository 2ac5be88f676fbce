"""Test that a sweep's table holds the values that were given, and only outcomes that runs have had."""

import csv
import json
import math
import random
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._studies.sweep.options import MECHANISM_METRICS
from vicinal._studies.sweep.plotting.statistics import MeanEstimate, estimate_mean
from vicinal._studies.sweep.preparation import choose_default_seeds
from vicinal._studies.sweep.running.cell import SweepPlan

PAIR = [(0, 1)]
VALUES = [
    *(None, True, False, 0, 1, -7, 2**70, 0.5, 1e-300, math.inf),
    *("null", "None", "true", "False", "1", ".5", "inf", "", 'a", "b', "back\\", "é=[", " padded "),
    *((1, 2), [1, 2], [None, "null", False], {"cap": None}, {3: (0.5,)}, []),
]
DEVICES = {"car": {"device": "vehicle", "energy": 12, "power": 11}, "house": {"device": "load", "power": 1}}


@pytest.fixture(autouse=True)
def _work_elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def report_rule(config):
    yield vicinal.Say()
    print(repr(config.rules["x"]))


def invert(config):
    yield vicinal.Say()
    return 1 / config.rules["x"]


def diverge(config):
    yield vicinal.Say()
    return math.inf if config.seed and config.agent else 1.0


def command(*options):
    return main(
        ["sweep", *options, "--lockstep", "--jobs", "1", "--set", "record.plot=false", "--out", "out"]
    )


def draw_grids():
    """Return grids of four values, which together have every value, and some of a single type."""
    shuffled = random.Random(0).sample(VALUES, len(VALUES))
    return [
        [None, 5],
        [True, False],
        [True, 1, "True"],
        *(shuffled[k : k + 4] for k in range(0, len(VALUES), 4)),
    ]


@pytest.mark.parametrize("values", draw_grids(), ids=repr)
@pytest.mark.parametrize("key", ["rules.x", "x"])
def test_each_value_is_unchanged_at_the_agent_in_the_table_and_after_resuming(key, values, capsys, caplog):
    def sweep(values):
        rules = (lambda x: {"x": x}) if key == "x" else {"x": 1}
        table = vicinal.sweep(
            PAIR, report_rule, {key: values}, rules=rules, lockstep=True, out="out", resume=True
        )
        assert repr(table[key].tolist()) == repr(values)
        return table["cpu_seconds"].tolist()

    begun = sweep(values[:2])
    assert sweep(values)[:2] == begun
    assert list(dict.fromkeys(capsys.readouterr().out.splitlines())) == [*map(repr, values)]
    assert "gets the text" not in caplog.text
    assert len(set(pq.read_table("out/sweep.parquet")[key].to_pylist())) == len(values)


def test_none_in_the_overrides_and_in_the_grid_of_a_file_reaches_the_agents(capsys):
    Path("own.toml").write_text(f'topology.edges = [[0, 1]]\nmechanism.agent = "{__name__}:report_rule"')
    vicinal.sweep("own.toml", overrides={"mechanism.rules.x": None}, lockstep=True)
    table = vicinal.sweep("own.toml", {"rules.x": [None, 5]}, lockstep=True, library="pyarrow")
    assert capsys.readouterr().out.split() == ["None"] * 4 + ["5"] * 2
    assert table["rules.x"].to_pylist() == [None, 5]


@pytest.mark.parametrize("values", [[True, False], [None, 5], [1, True, "1", [1]], [1.0, math.inf]], ids=repr)
def test_a_figure_has_a_place_for_each_value(values):
    table = vicinal.sweep(PAIR, report_rule, {"rules.x": values}, lockstep=True, out="out")
    for runs in (table, "out"):
        (axes,) = vicinal.plot_sweep(runs, "rounds").axes
        assert axes.containers[0].lines[0].get_xdata().tolist() == list(range(len(values)))


def test_the_command_tabulates_a_typed_value_as_the_agents_get_it():
    scenario = f'topology.edges = [[0, 1]]\nmechanism = {{agent = "{__name__}:invert", rules.x = true}}'
    Path("own.toml").write_text(scenario)
    assert command("own.toml", "--grid", "rules.x=True,False", "--seeds", "0") == 1
    table = pq.read_table("out/sweep.parquet").select(["rules.x", "kept"])
    assert table.to_pydict() == {"rules.x": [True, False], "kept": [True, False]}
    summary = json.loads(Path("out/summary.json").read_text())
    assert (summary["failed"], summary["broken"]) == (1, 0)


@pytest.mark.parametrize("has_table", [True, False])
def test_a_run_that_raised_is_not_kept_in_a_sweep_of_an_earlier_version(has_table, capsys):
    table = vicinal.sweep(PAIR, invert, {"rules.x": [1, 0]}, lockstep=True, out="out", library="pyarrow")
    assert table["kept"].to_pylist() == [True, False]
    lines = Path("out/cells.jsonl")
    lines.write_text(lines.read_text().replace('"kept": false', '"kept": null'))
    with_gap = table.set_column(table.column_names.index("kept"), "kept", pa.array([True, None]))
    pq.write_table(with_gap, "out/sweep.parquet")
    if not has_table:
        Path("out/sweep.parquet").unlink()
    assert main(["export", "out"]) == 0
    assert [row["kept"].lower() for row in csv.DictReader(capsys.readouterr().out.splitlines())] == [
        "true",
        "false",
    ]


def test_an_infeasible_run_has_no_outcome_and_the_figure_leads_with_the_cost():
    def environment(fuse):
        return {"periods": 2, "tariff": [0.1, 0.3], "limits": {"fuse": {"upper": fuse}}}

    problem = {"utilities": DEVICES, "environment": environment, "lockstep": True, "library": "pyarrow"}
    table = vicinal.sweep([("car", "house")], "clearing", {"fuse": [3, 8]}, **problem)
    infeasible, feasible = table.to_pylist()
    assert (infeasible["cost"], infeasible["welfare"], infeasible["kept"]) == (None, None, False)
    assert infeasible["rounds"] > 0
    assert feasible["cost"] == pytest.approx(8 * 0.1 + 6 * 0.3)
    assert vicinal.plot_sweep(table).axes[0].get_ylabel().startswith("cost")


def test_an_infinite_metric_makes_its_mean_infinite():
    def metrics(result, seed):
        return {"delay": math.inf if seed else 3.0}

    table = vicinal.sweep(PAIR, invert, seeds=2, rules={"x": 1}, metrics=metrics, lockstep=True, out="out")
    assert table["delay"].tolist() == [3, math.inf]
    assert estimate_mean(table["delay"].tolist()) == MeanEstimate(2, math.inf)
    assert "diverged" in vicinal.plot_sweep(table, "delay").axes[0].get_ylabel()
    assert "Infinity" not in Path("out/cells.jsonl").read_text()  # which is no JSON


def return_input(config):
    yield vicinal.Say()
    return config.private


@pytest.mark.parametrize("excepted", [None, -math.inf])
def test_an_excepted_agent_does_not_hide_that_another_returns_infinity(excepted):
    problem = {"private": {0: math.inf, 1: excepted}, "overrides": {"mechanism.expected_except": [1]}}
    table = vicinal.sweep(PAIR, return_input, expected=1.0, lockstep=True, **problem)
    assert table[["mean", "distance"]].to_numpy().tolist() == [[math.inf, math.inf]]


def test_json_stays_valid_if_the_output_lacks_a_character(monkeypatch):
    Path("own.toml").write_text(f'topology.edges = [[0, 1]]\nmechanism.agent = "{__name__}:diverge"')
    with open("printed", "w", encoding="ascii") as output:
        monkeypatch.setattr("sys.stdout", output)
        assert command("own.toml", "--grid", "rules.x=Jürgen", "--seeds", "0", "--json") == 0
    (combination,) = json.loads(Path("printed").read_text())["summary"]
    assert combination["parameters"] == {"rules.x": "Jürgen"}


def test_an_agent_that_returns_infinity_makes_the_summary_infinite(capsys):
    Path("own.toml").write_text(
        f'topology.edges = [[0, 1]]\nmechanism = {{agent = "{__name__}:diverge", expected = 1}}'
    )
    assert command("own.toml", "--seeds", "0-1", "--metric", "mean", "--metric", "distance", "--json") == 1
    (combination,) = json.loads(capsys.readouterr().out)["summary"]
    assert [(x["runs"], x["mean"]) for x in combination["metrics"].values()] == [(2, "inf")] * 2


def test_the_timing_of_the_network_counts_as_random_if_it_is_asked_for():
    plan = SweepPlan("convex-street-3", (), lockstep=False)
    assert [len(choose_default_seeds(plan, {}, [name])) for name in ("cost", "virtual_seconds")] == [1, 10]


def test_a_function_has_no_columns_of_mechanisms_and_may_use_their_names():
    options = {"lockstep": True, "library": "pyarrow", "metrics": lambda result: {"steps": 0.5}}
    table = vicinal.sweep(PAIR, invert, {"rules.x": [1, 0]}, **options)
    assert set(MECHANISM_METRICS).intersection(table.column_names) == {"steps"}
    assert table["steps"].to_pylist() == [0.5, None]


def test_a_scenario_that_no_seed_changes_runs_once_and_its_summary_leads_with_the_cost(capsys):
    assert command("convex-street-3", "--grid", "environment.limits.transformer.upper=12") == 0
    printed = capsys.readouterr()
    assert "upper runs cost rounds messages" in " ".join(printed.out.split())
    assert "seeds" not in printed.err
    assert pq.read_table("out/sweep.parquet")["seed"].to_pylist() == [0]


@pytest.mark.parametrize(
    "scenario",
    [
        f'mechanism = {{agent = "{__name__}:invert", rules.x = 1}}',
        'mechanism.name = "consensus"\nenvironment = {kind = "consensus", values = {uniform = [0, 1]}}',
    ],
    ids=["own code", "random inputs"],
)
def test_any_other_scenario_runs_with_ten_seeds(scenario):
    Path("own.toml").write_text(f"topology.edges = [[0, 1]]\n{scenario}")
    assert command("own.toml") == 0
    assert pq.read_table("out/sweep.parquet")["seed"].to_pylist() == list(range(10))
