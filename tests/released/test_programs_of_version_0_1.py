"""Test inputs and lookups that version 0.1 accepted, and that later features must not take away."""

import json
import shutil
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies.model import Scenario

RING = {"topology": {"generator": "ring", "agents": 4}, "environment": {"capacities": [4.0]}}
RUNS = Path(__file__).parent / "1993e9b" / "runs"


def test_a_record_is_complete_by_default_up_to_the_size_that_version_0_1_merged():
    default, early = (scenario_from_arguments(RING, overrides=each) for each in ([], ["record.thin=true"]))
    assert (default._thin_above, early._thin_above) == (10_000_000, 0)
    assert default.hash == early.hash


@pytest.mark.parametrize("header", ["a,b,weight", "i,j,w", "town_a,town_b,km", "home,work,cost", "x,y,z"])
@pytest.mark.parametrize("weights", [(0.5, 0.7, 0.1), (3, 1, 2)])
def test_numbered_nodes_below_an_unknown_header_are_edges(tmp_path, header, weights):
    (tmp_path / "g.csv").write_text("{}\n1,2,{}\n2,3,{}\n3,1,{}\n".format(header, *weights))
    loaded = scenario_from_arguments(tmp_path / "g.csv", capacities=[3.0])
    assert loaded.resolved()["topology"]["edges"] == [["1", "2"], ["1", "3"], ["2", "3"]]
    assert any("with the ends in the columns" in note for note in loaded.notes)


@pytest.mark.parametrize("text", ["no,a,b\n1,1,2\n2,2,3\n", "line,hv,lv,km\n1,11,12,5\n2,12,13,4\n"])
def test_a_first_column_that_may_name_the_edges_is_not_guessed(tmp_path, text):
    (tmp_path / "g.csv").write_text(text)
    with pytest.raises(ScenarioError, match="unknown header"):
        scenario_from_arguments(tmp_path / "g.csv", capacities=[3.0])


@pytest.mark.parametrize(
    ("source", "section", "expected"),
    [
        (RING, "environment", {"eta": 25.0}),
        ("network-corn-5", "mechanism", {"xi": 0.02, "zeta": 1.0, "start": 1.0, "exchange": "flood"}),
    ],
)
def test_derived_settings_have_their_former_values_without_changing_the_run(
    tmp_path, capsys, source, section, expected
):
    loaded = scenario_from_arguments(source)
    assert loaded.spec.model_dump(warnings=False)[section].items() >= expected.items()
    (path := tmp_path / "resolved.json").write_text(json.dumps(loaded.resolved()))
    assert main(["show", str(path), "--json"]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert shown[section].items() >= expected.items()
    for again in (
        load_scenario(path),
        *map(scenario_from_arguments, (shown, Scenario.model_validate(shown))),
    ):
        assert (again.hash, again.rules) == (loaded.hash, loaded.rules)


def test_a_derived_setting_that_is_edited_or_overridden_applies():
    plain = scenario_from_arguments(RING).resolved()
    assert scenario_from_arguments(plain, overrides=["environment.eta=25.0"]).rules["eta"] == 25.0
    plain["environment"]["eta"] = 30.0
    assert scenario_from_arguments(plain).rules["eta"] == 30.0


def test_the_contraction_bound_and_the_welfare_ratio_have_verdicts(tmp_path):
    played = vicinal.run(RING, lockstep=True, plot=False, out=tmp_path / "run")
    assert {law.name: law.verdict for law in played.laws}["contraction"] == "pass"
    stored = vicinal.open_run(shutil.copytree(RUNS / "proportional", tmp_path / "stored"))
    verdicts = {law.name: law.verdict for law in stored.laws}
    assert verdicts["welfare ratio"] == verdicts["welfare-guarantee"] == "pass"


@pytest.mark.parametrize("value", [3, {"a": 1}, ["a"]], ids=["number", "dict", "list"])
def test_a_subclass_may_report_metrics_under_names_that_results_got_later(tmp_path, monkeypatch, value):
    names = ("notices", "presentation", "outcome_table", "passed", "checks")
    module = f"counting_{type(value).__name__}"
    (tmp_path / f"{module}.py").write_text(f"""
from vicinal.mechanisms import families

Maxmin = type(families.family("maxmin"))

class Settings(Maxmin.section):
    name: str

class Counting(Maxmin):
    name = "{module}:Counting"
    section = Settings

    def judge(self, run):
        return super().judge(run) | dict.fromkeys({names}, {value})
""")
    monkeypatch.chdir(tmp_path)
    problem = {"utilities": {i: ["x"] for i in range(3)}, "capacities": {"x": 1.0}, "plot": False}
    plain = vicinal.run(nx.cycle_graph(3), mechanism="maxmin", lockstep=True, out="plain", **problem)
    played = vicinal.run(
        nx.cycle_graph(3), mechanism=f"{module}:Counting", lockstep=True, out="run", **problem
    )
    for result in played, vicinal.open_run("run"):
        assert [getattr(result, name) for name in names] == [value] * len(names)
        assert [result.as_dict()[name] for name in names] == [value] * len(names)
        assert (result.notices, result.to_csv()) == (plain.notices, plain.to_csv())
    assert main(["show", "run"]) == main(["check", "run"]) == 0


@pytest.mark.parametrize("half", [np.triu, np.tril])
def test_a_triangular_matrix_is_an_undirected_graph(half):
    ring = nx.to_numpy_array(nx.cycle_graph(4))
    loaded = scenario_from_arguments(half(ring + np.eye(4)), capacities=[10.0])
    assert (
        loaded.resolved()["topology"]
        == scenario_from_arguments(ring, capacities=[10.0]).resolved()["topology"]
    )


@pytest.mark.parametrize(
    ("attributes", "arguments"),
    [
        ({"theta": 1.57, "sigma": 0.1}, {"capacities": [10.0]}),
        ({"value": "seven"}, {"mechanism": {"name": "consensus", "primitive": "ratio"}}),
    ],
)
def test_node_attributes_for_another_purpose_leave_the_utilities_drawn(attributes, arguments):
    graph = nx.cycle_graph(4)
    expected = scenario_from_arguments(graph, seed=1, **arguments).own
    nx.set_node_attributes(graph, dict.fromkeys(graph, attributes))
    loaded = scenario_from_arguments(graph, seed=1, **arguments)
    assert loaded.own == expected
    assert any("were not used" in note for note in loaded.notes)
