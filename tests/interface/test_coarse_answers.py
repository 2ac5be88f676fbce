"""Test the rule that holds a quantity against its own size, where its notice arrives, and ``expected``."""

import json
import re

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import averages
from vicinal.interface._coarse_answers import (
    Tolerance,
    as_numbers,
    describe_coarse_answer,
    list_coarse_answer_notices,
)
from vicinal.runner._check.run_checks import verify_run_directory

BALANCES = {
    "private": dict(enumerate([1e6, -4e5, -599_999.97])),  # their mean is 0.01
    "environment": {"weights": dict.fromkeys(range(3), 1)},
    "overrides": {"notices.strict": True},
    "lockstep": True,
}
NOTICE = "the mean is off by"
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
    notices = list_coarse_answer_notices(as_numbers(f"good {k % 40}" for k in range(80)))
    assert notices[:5] == [f"good {k}" for k in range(5)]
    assert len(notices) == 6
    assert notices[5].startswith("35 more")


@pytest.mark.parametrize("metric", [3, [0.5], "many"])
def test_a_metric_of_the_same_name_gives_no_notice(metric):
    assert list_coarse_answer_notices({"coarse_answers": metric}) == []


@pytest.mark.extended("stores a run, checks it and saves its page")
def test_the_notice_reaches_a_strict_run_its_directory_its_check_and_its_page(tmp_path, caplog):
    result = vicinal.run(nx.path_graph(3), "consensus", **BALANCES, out=tmp_path / "run", plot=False)
    stored = vicinal.open_run(tmp_path / "run")
    for each in (result, stored):
        assert not each.passed
        assert "notices.strict forbids coarse-answer" in each.verdict
        assert [(text.name, text[: len(NOTICE)]) for text in each.notices] == [("coarse-answer", NOTICE)]
        assert NOTICE not in each.to_csv()
        assert "coarse_answers" not in each.to_frame()
    assert json.loads(json.dumps(result.as_dict()))["coarse_answers"] == result.notices
    caplog.clear()
    assert not verify_run_directory(tmp_path / "run").failed
    assert caplog.messages == result.notices
    stored.save_page(tmp_path / "page.html")
    assert NOTICE in (tmp_path / "page.html").read_text("utf-8")


@pytest.mark.extended("runs and resumes a sweep")
def test_the_notice_fails_a_strict_sweep_also_when_it_resumes(tmp_path, caplog):
    for _ in range(2):
        caplog.clear()
        table = vicinal.sweep(nx.path_graph(3), "consensus", **BALANCES, out=tmp_path / "sweep")
        assert list(table["kept"]) == [False]
        assert "coarse_answers" not in table
        assert NOTICE in caplog.text


def test_a_failed_run_gets_no_notice():
    cut_short = BALANCES | {"overrides": {"stopping.max_rounds": 2}}
    result = vicinal.run(nx.path_graph(3), "consensus", **cut_short, out=False)
    assert not result.passed
    assert not any(NOTICE in text for text in result.notices)


@pytest.mark.extended("splits a network in virtual time")
def test_each_component_is_held_against_its_own_mean(tmp_path, caplog):
    inputs = dict(enumerate([1e6, -4e5, -599_999.97, 5.0, 1e9, 2e9]))
    overrides = {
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
    (notice,) = [text for text in result.notices if getattr(text, "name", None) == "coarse-answer"]
    assert notice.startswith("the mean in the component of agent 0 is off by")
    caplog.clear()
    assert not verify_run_directory(tmp_path / "run").failed
    assert notice in caplog.messages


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
def test_an_entry_beside_a_timestamp_gets_a_notice_whose_setting_exposes_it(wrap, name):
    result = answer(wrap(52.6), wrap(50.0))
    assert result.passed
    (notice,) = result.notices
    assert notice.startswith(f"{name} the returned value is off by 2.6, although its own size is only 50.")
    cure = {"stopping.tolerance": float(re.search(r"tolerance = ([\de.-]+)", notice)[1])}
    assert not answer(wrap(50.06), wrap(50.0), cure).passed
    assert not answer(wrap(50.04), wrap(50.0)).notices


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
def test_zero_and_a_stated_accuracy_stay_quiet(returned, expected, overrides, is_coarse):
    result = answer(returned, expected, overrides)
    assert result.passed
    assert ("coarse_answers" in result.numbers) == is_coarse


def test_an_entry_has_the_size_of_its_largest_value_at_any_agent():
    result = answer(1e-7, {0: 1e-7, 1: 2e-7})
    assert "off by 1e-07, although its own size is only 2e-07" in result.notices[0]


def test_the_mean_of_rounded_z_scores_stays_quiet():
    scores = {0: 1.224745, 1: 0.0, 2: -1.224744}
    problem = {"private": scores, "rules": {"rounds": 36}, "expected": 1e-6 / 3}
    result = vicinal.run(nx.path_graph(3), averages.metropolis, **problem, lockstep=True, out=False)
    assert result.passed
    assert result.error > 1e-3 * problem["expected"]
    assert not result.notices
