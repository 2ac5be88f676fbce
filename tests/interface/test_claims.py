"""Test the claims and inputs of user-written mechanisms, and parameters of custom dynamics."""

import json

import numpy as np
import pytest

import vicinal
from tests.interface.claiming import Declared, OrderClass
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Claims
from vicinal.mechanisms.testing import check_claims
from vicinal.topologies import ScenarioError, load_scenario

MODULE = "tests.interface.claiming"
VALUES = {"a00": 1.0, "a01": 4.5, "a02": 9.0}


def load(tmp_path, name, values=VALUES, seed=0, sections=(), **settings):
    scenario = {
        "topology": {"generator": "path", "agents": 3},
        "mechanism": {"name": f"{MODULE}:{name}", **settings},
        "environment": {} if values is None else {"values": values},
        **dict(sections),
    }
    (tmp_path / "scenario.json").write_text(json.dumps(scenario))
    return load_scenario(tmp_path / "scenario.json", seed=seed)


def run(tmp_path, loaded):
    return vicinal.run(loaded, lockstep=True, plot=False, out=tmp_path / "run")


def test_cost_sharing_passes_although_it_is_not_efficient(tmp_path):
    result = run(tmp_path, load(tmp_path, "Moulin"))
    assert (result.welfare, result.optimal_welfare, result.passed) == (4.5, 5.5, True)
    checks = {check.name: check for check in result.checks}
    assert checks["budget-balance"].verdict == checks["individual-rationality"].verdict == "pass"
    assert checks["efficiency"].verdict == "shown"
    assert "not claimed: agents that cannot pay" in checks["efficiency"].reason
    assert main(["check", result.run_dir]) == 0
    assert main(["simulate", str(tmp_path / "scenario.json"), "--seeds", "0-1", "--jobs", "1"]) == 0


@pytest.mark.extended(but=["Moulin-20.0-failed0", "Overconfident-0.5-failed3"])
@pytest.mark.parametrize(
    ("name", "markup", "failed"),
    [
        ("Moulin", 20.0, {"individual-rationality", "budget-balance"}),
        ("Moulin", 0.5, {"budget-balance"}),
        ("Overconfident", 20.0, {"efficiency"}),
        ("Overconfident", 0.5, {"efficiency", "no-deficit"}),
        ("Limited", 1.0, {"feasibility", "individual-rationality"}),
        ("Bankruptcy", 20.0, set()),
    ],
)
def test_exactly_the_false_claims_fail_the_run_and_its_check(name, markup, failed, tmp_path):
    values = VALUES | {"a00": 0.0} if name == "Bankruptcy" else VALUES
    result = run(tmp_path, load(tmp_path, name, values, markup=markup))
    assert {check.name for check in result.checks if check.verdict == "fail"} == failed
    assert main(["check", result.run_dir]) == bool(failed)


def test_mistakes_in_claims_are_named(tmp_path):
    with pytest.raises(ScenarioError, match=r"claims feasibility but has no is_feasible\(\)"):
        load(tmp_path, "WithoutFeasibility")
    with pytest.raises(ValueError, match="did you mean budget-balance"):
        Claims("budget balance")


@pytest.mark.extended(
    only=["Moulin-settings0-broken0", "Favouritism-settings2-broken2", "Favouritism-settings6-broken6"]
)
@pytest.mark.parametrize(
    ("name", "settings", "broken"),
    [
        ("Moulin", {}, ()),
        ("Overconfident", {}, ("run passes", "pareto-efficiency")),
        ("Favouritism", {"rule": "equal"}, ()),
        ("Favouritism", {"rule": "first"}, ("equal-treatment", "name-independence")),
        ("Favouritism", {"rule": "diameter"}, ("graph-independence",)),
        ("Favouritism", {"rule": "solver"}, ("solver-independence",)),
        ("Favouritism", {"rule": "waste"}, ("pareto-efficiency",)),
    ],
)
def test_the_kit_finds_exactly_the_false_claims(name, settings, broken, tmp_path):
    loaded = load(tmp_path, name, **settings)
    report = check_claims(loaded)
    assert report.broken == broken
    assert not loaded.family.claims.names & set(report.unchecked)


def test_nested_typed_dicts_are_validated(tmp_path):
    values = {i: {"side": "buy", "price": 1} for i in VALUES}
    values["a01"]["windows"] = [{"start": 3}]
    assert load(tmp_path, "Typed", values).private["a01"]["value"] == values["a01"]
    values["a01"]["windows"] = [{"start": "noon"}]
    with pytest.raises(ScenarioError, match=r'a01\.windows\.0\.start: got "noon"'):
        load(tmp_path, "Typed", values)


@pytest.mark.parametrize("name", ["Typed", "Declared"])
def test_the_columns_of_a_table_become_fields(name, tmp_path):
    table, sections = tmp_path / "orders.csv", {"utilities": {"file": "orders.csv"}}
    table.write_text("agent,Price,remark,side\na00,8,hi,buy\na01,2,,sell\na02,3,,buy\n")
    result = run(tmp_path, load(tmp_path, name, None, sections=sections))
    assert result.allocation == {"a00": [8.0], "a01": [-2.0], "a02": [3.0]}
    table.write_text("agent,price,side\na00,8,buy\na01,,sell\na02,3,buy\n")
    with pytest.raises(ScenarioError, match=r"a01\.price.*missing"):
        load(tmp_path, name, None, sections=sections)


def test_inputs_may_be_instances_of_the_declared_class(tmp_path):
    def play(first):
        private = {0: first, 1: OrderClass("sell", np.float32(2)), 2: {"side": "buy", "price": 3}}
        return vicinal.run([(0, 1), (1, 2)], Declared, private=private, lockstep=True, out=tmp_path / "run")

    result = play(OrderClass("buy", 8))
    assert result.allocation == {0: [8.0], 1: [-2.0], 2: [3.0]}
    assert main(["check", result.run_dir]) == 0
    with pytest.raises(ScenarioError, match=r'0\.price: got "dear"'):
        play(OrderClass("buy", "dear"))
    with pytest.raises(ScenarioError, match="expected finite numbers, text, lists or tables"):
        play(OrderClass("buy", object()))


def test_inputs_are_drawn_from_the_seed_and_stored(tmp_path):
    loaded = load(tmp_path, "Moulin", {"uniform": [0, 10]}, seed=3)
    drawn = list(loaded.resolved()["environment"]["values"].values())
    assert drawn == np.random.default_rng(3).uniform(0, 10, 3).tolist()
    template = {"side": {"choice": ["buy", "sell"]}, "price": {"integers": [4, 5]}}
    drawn = [load(tmp_path, "Typed", {"each": template}, seed).private.values() for seed in range(5)]
    orders = {(own["value"]["side"], own["value"]["price"]) for inputs in drawn for own in inputs}
    assert orders == {("buy", 4), ("buy", 5), ("sell", 4), ("sell", 5)}


@pytest.mark.parametrize(
    "values", [{"uniform": [2, 1]}, {"uniform": 3}, {"integers": [0.5, 2]}, {"choice": []}, {"choice": "ab"}]
)
def test_a_malformed_distribution_is_refused(values, tmp_path):
    with pytest.raises(ScenarioError, match=rf"environment\.values\.{next(iter(values))}: got"):
        load(tmp_path, "Moulin", values)


def test_a_sweep_varies_the_parameter_of_a_custom_dynamic(tmp_path):
    overrides = {"learning.dynamics": f"{MODULE}:Inertia", "topology": {"generator": "complete", "agents": 3}}
    grid = {"learning.alpha": [0.0, 0.5]}
    table = vicinal.sweep("ring-12", grid=grid, overrides=overrides, lockstep=True, jobs=1)
    undamped, damped = table["rounds"]
    assert damped < undamped  # best responses oscillate on this graph
    with pytest.raises(ScenarioError, match="unexpected keyword argument 'beta'"):
        load_scenario("ring-12", overrides | {"learning.parameters": {"alpha": 0.5, "beta": 1}})
    with pytest.raises(ScenarioError, match=r"learning\.parameters.*cournot"):
        load_scenario("ring-12", {"learning.parameters": {"alpha": 0.5}})
