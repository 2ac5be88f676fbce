"""Test the checks of ``vicinal check`` that apply to every mechanism."""

import json

import networkx as nx
import pytest

from tests.runner.check import tampering
from vicinal import run
from vicinal._cli.entry_point import main
from vicinal.mechanisms.testing import round_number_case
from vicinal.runner._check.run_checks import verify_run_directory


@pytest.fixture
def directory(tmp_path):
    run(round_number_case("clarke").scenario(1.0, 1.0), lockstep=True, plot=False, out=tmp_path / "run")
    return tmp_path / "run"


def flaws(directory):
    return {line.name: line.flaw for line in verify_run_directory(directory).lines if line.verdict == "fail"}


def report(directory, agents, /, **fields):
    tampering.accounts(directory, lambda accounts: [accounts[i]["result"].update(fields) for i in agents])


@pytest.mark.extended(but=["agents-4-one", "agents-4-all"])
@pytest.mark.parametrize("agents", [["a1"], ["a1", "a2", "a3", "a4"]], ids=["one", "all"])
@pytest.mark.parametrize(
    ("field", "value"),
    [("agents", 5), ("agents", "4"), ("diameter", 2), ("play_rounds", 999), ("satisfied", "no")],
)
def test_wrong_common_field_is_named(directory, agents, field, value):
    report(directory, agents, **{field: value})
    assert f"agent a1: {field} = {value!r}" in flaws(directory)["accounts"]


def test_disagreement_names_the_minority(directory):
    report(directory, ["a1"], counts=[9, 9])
    assert "agent a1: counts = [9, 9], but others" in flaws(directory)["accounts"]


@pytest.mark.extended(but=["tax-much", "tax-value3"])
@pytest.mark.parametrize("value", [None, "much", {}, ...])
@pytest.mark.parametrize("field", ["tax", "allocation"])
def test_malformed_or_missing_field_is_named(directory, field, value):
    if value is ...:
        tampering.accounts(directory, lambda accounts: accounts["a3"]["result"].pop(field))
    else:
        report(directory, ["a3"], **{field: value})
    assert any("a3" in flaw and field in flaw for flaw in flaws(directory).values() if flaw)


def test_stall_reason_is_reported(directory):
    report(directory, ["a1", "a2"], satisfied=False, stalled="prices cycle")
    assert flaws(directory)["stop-round"].endswith("(a1, a2): prices cycle")


@pytest.mark.extended(but=["allocation.a4[0]-<lambda>", "kept_promise-<lambda>"])
@pytest.mark.parametrize(
    ("name", "change"),
    [
        ("taxes.a2", lambda result: result["taxes"].update(a2=-1.0)),
        ("allocation.a4[0]", lambda result: result["allocation"].update(a4=[99.0])),
        ("allocation", lambda result: result["allocation"].pop("a1")),
        ("welfare", lambda result: result.update(welfare=result["welfare"] * (1 + 1e-6))),
        ("taxes", lambda result: result.pop("taxes")),
        ("kept_promise", lambda result: result.update(kept_promise=False)),
    ],
)
def test_edited_result_file_fails(directory, name, change):
    result = json.loads((directory / "result.json").read_text())
    change(result)
    (directory / "result.json").write_text(json.dumps(result))
    assert flaws(directory)["stored-result"].startswith(f"{name} = ")


@pytest.mark.parametrize("payments", ["market", "vcg"])
def test_a_sum_that_cancels_may_differ_by_rounding_and_no_more(payments, tmp_path):
    # Nothing is produced, so the battery's cost and the load are 0 but for rounding. The terms of both sums
    # are of order 1, so another processor may move them by 1e-16, but not by 1e-11.
    devices = {
        1: [{"device": "generator", "high": 10, "linear": 0.2}],
        2: [{"device": "battery", "power": 3, "capacity": 5, "start": 5}],
        3: [{"device": "generator", "high": 10, "quadratic": 0.02}],
    }
    environment = {"kind": "convex", "limits": {"balance": {"equal": 0}}, "tariff": 0.1, "agents": devices}
    if payments == "vcg":
        environment["price_cap"] = 1.0
    mechanism = {"name": "clearing", "payments": payments}
    out = tmp_path / "run"
    run(nx.path_graph([1, 2, 3]), agent=mechanism, environment=environment, plot=False, out=out)
    written = (out / "result.json").read_text()

    def shift(amount):
        result = json.loads(written)
        result["loads"]["balance"][0] += amount
        result["costs"]["2"] += amount
        result["presentation"]["utility"]["2"] -= amount
        (out / "result.json").write_text(json.dumps(result))

    shift(1e-16)
    assert flaws(out) == {}
    shift(1e-11)
    named = [flaw.split(" = ")[0] for flaw in flaws(out)["stored-result"].split("; ")]
    assert named == ["costs.2", "loads.balance[0]", "presentation.utility.2"]


def test_missed_minimum_and_welfare_are_listed(tmp_path, capsys):
    scenario = round_number_case("peak-price", "zeros").scenario(1.0, 1.0)
    out = tmp_path / "run"
    result = run(scenario, overrides={"environment.minimum": 0.5}, lockstep=True, plot=False, out=out)
    assert main(["check", str(out), "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert {line["name"]: line["verdict"] for line in found["lines"]}["feasibility"] == "does not apply"
    assert {line["name"]: line["number"] for line in found["measurements"]}["welfare"] == result.welfare
