"""Test the rule that holds a quantity against its own size, where its failure shows, and ``expected``."""

import json
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers, stop_means_early
from vicinal import averages
from vicinal._functions import expected_answer
from vicinal.interface._judging.coarse_answers import (
    Tolerance,
    as_numbers,
    check_accuracy,
    describe_coarse_answer,
)
from vicinal.runner._check.run_checks import verify_run_directory

UNACCELERATED = {"mechanism.primitive": "ratio"}  # the default would find the small mean accurately
BALANCES = {
    "private": dict(enumerate([1e9, -4e8, -599_999_997.0])),  # their mean is 1
    "environment": {"weights": dict.fromkeys(range(3), 1)},
    "overrides": UNACCELERATED,
    "lockstep": True,
}
FLAW = "the mean is off by"
NOW = 1.7e9


@pytest.mark.parametrize(
    ("found", "settings", "is_coarse"),
    [
        ([2.0, 0.0021], {}, True),
        ([2.0, 0.0019], {}, False),  # the size is the largest amount, 2
        ([2.0, 0.5], {"noise": 0.5}, False),
        ([2.0, 0.5], {"rounding": 2.0}, False),
    ],
)
def test_an_error_is_coarse_beyond_a_thousandth_of_the_largest_amount(found, settings, is_coarse):
    sentence = describe_coarse_answer(
        "heat", found, [2.0, 0.0], Tolerance(1e-6, 1.0), **{"cure": "set x = 1", "rounding": 0} | settings
    )
    assert bool(as_numbers([sentence])) == is_coarse
    assert not is_coarse or re.fullmatch(r"heat is off by 0\.0021, .* only 2\..* set x = 1", sentence)


def test_many_coarse_answers_fit_on_a_screen():
    check = check_accuracy(as_numbers(f"good {k % 40}" for k in range(80)))
    assert (check.number, check.flaw) == (40, "good 0. The result's coarse_answers lists 39 more")


@pytest.mark.parametrize("metric", [3, [0.5], [], "many"])
def test_a_metric_of_the_same_name_fails_nothing(metric):
    assert check_accuracy({"coarse_answers": metric}) is None


@pytest.mark.extended("stores a run, checks it and saves its page")
def test_the_failure_reaches_a_run_its_directory_its_check_and_its_page(tmp_path, monkeypatch):
    stop_means_early(monkeypatch)
    result = vicinal.run(nx.path_graph(3), "consensus", **BALANCES, out=tmp_path / "run", plot=False)
    stored = vicinal.open_run(tmp_path / "run")
    for each in (result, stored):
        (sentence,) = list_coarse_answers(each)
        assert (sentence.startswith(FLAW), each.notices) == (True, [])
        assert FLAW not in each.to_csv()
        assert "coarse_answers" not in each.to_frame()
    assert json.loads(json.dumps(result.as_dict()))["coarse_answers"] == [sentence]
    assert verify_run_directory(tmp_path / "run").failed == ("accuracy",)
    stored.save_page(tmp_path / "page.html")
    assert FLAW in (tmp_path / "page.html").read_text("utf-8")


def test_a_coarse_run_that_an_earlier_version_has_passed_keeps_its_verdict_beside_the_finding(tmp_path):
    directory = shutil.copytree(Path(__file__).parents[1] / "released/c2ad85c1/runs/coarse", tmp_path / "run")
    stored, report = vicinal.open_run(directory), verify_run_directory(directory)
    assert (stored.passed, report.failed) == (True, ())
    for checks in (stored.checks, report.lines):
        (finding,) = [check for check in checks if check.name == "accuracy"]
        assert (finding.verdict, FLAW in finding.reason) == ("shown", True)


@pytest.mark.extended("runs and resumes a sweep")
def test_a_coarse_answer_fails_a_sweep_also_when_it_resumes(tmp_path, monkeypatch):
    stop_means_early(monkeypatch)
    for _ in range(2):
        table = vicinal.sweep(nx.path_graph(3), "consensus", **BALANCES, out=tmp_path / "sweep")
        assert list(table["kept"]) == [False]
        assert "coarse_answers" not in table


def test_a_run_that_fails_otherwise_does_not_blame_the_tolerance():
    cut_short = BALANCES | {"overrides": UNACCELERATED | {"stopping.max_rounds": 2}}
    result = vicinal.run(nx.path_graph(3), "consensus", **cut_short, out=False)
    assert (result.passed, FLAW in result.verdict) == (False, False)


@pytest.mark.extended("splits a network in virtual time")
def test_each_component_is_held_against_its_own_mean(tmp_path, monkeypatch):
    stop_means_early(monkeypatch)
    inputs = dict(enumerate([1e9, -4e8, -599_999_997.0, 5.0, 1e9, 2e9]))
    overrides = UNACCELERATED | {
        "recovery.on_down": "continue",
        "faults.event": [{"kind": "leave", "agents": ["3"], "at": 0.0}],
    }
    result = vicinal.run(
        nx.path_graph(6),
        "consensus",
        private=inputs,
        environment={"weights": dict.fromkeys(inputs, 1)},
        overrides=overrides,
        virtual=True,
        out=tmp_path / "run",
        plot=False,
    )
    (sentence,) = list_coarse_answers(result)
    assert sentence.startswith("the mean in the component of agent 0 is off by")
    assert verify_run_directory(tmp_path / "run").failed == ("accuracy",)


def give_back(config):
    yield vicinal.Say(0)
    return config.rules["answer"]


def answer(returned, expected, overrides=(), **more):
    settings = {"rules": {"answer": returned}, "expected": expected, "overrides": dict(overrides)}
    return vicinal.run([(0, 1)], give_back, **settings, **more, lockstep=True, out=False)


@pytest.mark.parametrize(
    ("wrap", "name"),
    [
        (lambda x: [NOW, x], "entry 1 of"),
        (lambda x: np.array([[NOW, 1.0], [x, 0.0]]), "entry 2 of"),
        (lambda x: {"time": NOW, "room": "hall", "degrees": [x]}, "entry ['degrees'][0] of"),
    ],
)
def test_an_entry_beside_a_timestamp_fails_unless_its_error_is_accepted(wrap, name):
    (sentence,) = list_coarse_answers(answer(wrap(52.6), wrap(50.0)))
    assert sentence.startswith(f"{name} the returned value is off by 2.6, although its own size is only 50.")
    accepted = {"stopping.scale": float(re.search(r"scale = (\S+)", sentence)[1])}
    assert answer(wrap(52.6), wrap(50.0), accepted).passed
    assert not answer(wrap(50.06), wrap(50.0)).passed
    assert answer(wrap(50.04), wrap(50.0)).passed


@pytest.mark.parametrize(
    ("returned", "expected", "overrides", "is_coarse"),
    [
        (0.0, 1e-7, {}, True),  # errors are divided by at least 1
        ([3.0, 1e-7], [3.0, 1e-17], {}, False),
        ([3.0, 1.002e-12], [3.0, 1e-12], {}, False),  # the error is a few rounding steps of 3
        ([3.0, 0.22], [3.0, 0.2], {"stopping.tolerance": 1e-2}, False),
        ([NOW, 52.6], [NOW, 50.0], {"stopping.scale": 1e7}, False),
        ([NOW, 52.6], [NOW, 50.0], {"stopping.tolerance": 1e-8}, True),  # it is met only by the timestamp
    ],
)
def test_zero_and_a_stated_accuracy_pass(returned, expected, overrides, is_coarse):
    result = answer(returned, expected, overrides)
    assert bool(list_coarse_answers(result)) == is_coarse


def test_an_entry_has_the_size_of_its_largest_value_at_any_agent():
    result = answer(1e-7, {0: 1e-7, 1: 2e-7})
    assert "off by 1e-07, although its own size is only 2e-07" in result.verdict


def test_the_mean_of_rounded_z_scores_passes():
    scores = {0: 1.224745, 1: 0.0, 2: -1.224744}
    problem = {"private": scores, "rules": {"rounds": 36}, "expected": 1e-6 / 3}
    result = vicinal.run(nx.path_graph(3), averages.metropolis, **problem, lockstep=True, out=False)
    assert result.passed
    assert result.error > 1e-3 * problem["expected"]
    assert not result.notices


@dataclass
class Station:
    clock: float
    drift: float = 1.0


FIELDS = {
    "key": lambda clock: {"clock": clock, "drift": 1.0, "name": "pump", "samples": np.zeros(3)},
    "attribute": Station,
    "position": lambda clock: ("pump", clock),
    "nested": lambda clock: {"stations": (Station(clock), 7)},
}


@pytest.mark.parametrize("wrap", FIELDS.values(), ids=FIELDS)
@pytest.mark.parametrize("unit", [1.0, 1000.0])
def test_an_answer_between_a_field_of_the_inputs_must_be_right_to_a_thousandth_of_its_range(wrap, unit):
    private = {i: wrap((NOW + 1000 * i) * unit) for i in range(2)}
    mean = (NOW + 500) * unit
    assert answer(mean + 0.9 * unit, mean, private=private).passed
    assert not answer(mean + 1.1 * unit, mean, private=private).passed


def test_a_stale_pair_of_a_time_and_a_value_fails():
    private = {0: (NOW, 20.0), 1: (NOW + 600, 20.0)}
    assert not answer(private[0], private[1], private=private).passed


@pytest.mark.parametrize(
    ("inputs", "scale"),
    [
        ([{"a": NOW - 1, "b": NOW - 500}, {"a": NOW + 1, "b": NOW + 500}], 1e6),  # the widest counts
        ([{"a": NOW - 500, "b": 0.0}, {"a": NOW + 500, "b": 2 * NOW}], 1e6),  # b is too wide to count
        ([{"a": NOW - 500, "b": NOW + 1}, {"a": NOW + 500, "b": NOW + 9000}], 1e6),  # b lies beside it
        ([{"a": NOW}, {"a": NOW}], NOW),
        ([{"a": NOW - 1}, {"b": NOW + 1}], NOW),
        ([[NOW - 1, 0.0], [NOW + 1, 0.0]], NOW),  # a list has entries, and no fields
    ],
)
def test_the_scale_follows_the_widest_narrow_field_that_holds_the_answer(inputs, scale):
    assert answer(NOW, NOW, private=dict(enumerate(inputs))).numbers["error_scale"] == pytest.approx(scale)


def test_a_run_that_was_judged_without_the_fields_of_its_inputs_keeps_its_numbers(tmp_path, monkeypatch):
    problem = {"private": {0: {"clock": NOW}, 1: {"clock": NOW + 1000}}, "expected": NOW + 500}
    with monkeypatch.context() as patch:
        patch.setattr(expected_answer, "list_fields", lambda private: {(): private})
        vicinal.run(
            [(0, 1)], give_back, rules={"answer": NOW}, **problem, lockstep=True, out=tmp_path / "run"
        )
    assert "expected" in verify_run_directory(tmp_path / "run").failed
    meta = json.loads((tmp_path / "run/meta.json").read_text())
    meta["versions"]["vicinal"] = "0.23.0"
    (tmp_path / "run/meta.json").write_text(json.dumps(meta))
    assert verify_run_directory(tmp_path / "run").failed == ()


def test_a_field_that_is_constant_but_for_rounding_does_not_count():
    private = {0: {"rating": 1.1 * 3000}, 1: {"rating": 3300.0}}
    assert private[0] != private[1]
    assert answer(3300.001, 3300.0, private=private).passed


def test_a_run_that_fails_only_for_a_field_names_the_scale_without_it():
    private = {0: {"serial": 10_000, "load": 5001.0}, 1: {"serial": 10_002, "load": 15_001.0}}
    result = answer(10_001.005, 10_001.0, private=private)
    [notice] = result.notices
    assert (result.passed, notice.endswith("set stopping.scale = 10001")) == (False, True)
    assert answer(10_001.005, 10_001.0, {"stopping.scale": 10001}, private=private).passed
    assert not answer(10_002.0, 10_001.0, private=private).notices
