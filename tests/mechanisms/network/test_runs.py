"""End-to-end tests of network scenarios, in virtual time and over a real broker."""

import dataclasses
import io
import json
import math
import re
import sys

import pytest
from rich.console import Console

import vicinal
from vicinal import run
from vicinal._show.result_table import print_result
from vicinal.mechanisms.network._evaluation import iteration_metrics, optimum
from vicinal.topologies import load_scenario


def played(tmp_path, name, *overrides, **options):
    return run(name, overrides=overrides, out=tmp_path / "run", plot=False, **options)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", ["network-corn-5", "network-wireless-8", "network-microgrid-7"])
def test_virtual_run_meets_its_guarantee_and_reports_errors_and_regrets(tmp_path, name):
    result = played(tmp_path, name, "mechanism.moves=1", virtual=True)
    assert result.passed, result.verdict
    assert result.proved
    assert result.overshoot == 0.0
    assert result.worst_payoff >= 0.0
    # The result has the allocation error and the regret of each iteration. Both must decrease over the run.
    assert len(result.errors) > 3
    assert result.errors[0] > 10 * result.errors[max(result.errors)]
    first, last = result.regrets[min(result.regrets)], result.regrets[max(result.regrets)]
    assert first > 100 * last
    # The errors are reported up to the iteration that produced the outcome. The run has two more iterations,
    # because the agents agree to stop only after that delay.
    assert list(result.errors) == list(range(result.steps - 2))
    assert result.errors[result.steps - 3] == result.allocation_error
    written = json.loads((tmp_path / "run" / "result.json").read_text())
    assert written["allocation"] == result.allocation
    assert written["steps"] == result.steps


def test_strategic_play_warns_reports_error_and_regret_and_fails_its_guarantee(tmp_path):
    told = []
    result = played(tmp_path, "network-corn-strategic-5", virtual=True, warn=told.append)
    assert any("They do not converge here" in text for text in told)
    assert not result.passed
    assert result.steps == 40
    assert list(result.errors) == list(result.regrets) == list(range(39))
    assert result.errors[38] == result.allocation_error
    assert min(list(result.errors.values())[10:]) > 0.1
    assert min(result.regrets.values()) > 0.1
    text = io.StringIO()
    print_result(result, Console(file=text, width=200))
    assert "never within 0.01" in text.getvalue()
    assert "best responses: they do not converge" in text.getvalue()


@pytest.mark.extended(but=["network-microgrid-7"])
@pytest.mark.parametrize("name", ["network-multicast-9", "network-microgrid-7"])
def test_strategic_play_of_other_mechanisms_fails_guarantee_but_keeps_capacity(tmp_path, name):
    told = []
    chosen = ("mechanism.prices=strategic", "stopping.max_rounds=12")
    result = played(tmp_path, name, *chosen, virtual=True, warn=told.append)
    assert any("They do not converge here" in text for text in told)
    assert not result.passed
    assert result.steps == 12
    assert min(result.errors.values()) > 0.1
    assert min(result.regrets.values()) > 1e-2
    assert result.overshoot == 0.0
    assert next(law for law in result.checks if law.name == "proved gap").verdict == "pass"


def test_regrets_of_a_long_run_are_those_of_every_kth_step(tmp_path, monkeypatch):
    monkeypatch.setattr(iteration_metrics, "MAX_REGRET_SEARCHES", 30)
    monkeypatch.setattr(iteration_metrics, "SAMPLED_REGRET_SEARCHES", 20)
    endless = ("mechanism.moves=1", "stopping.tolerance=1e-9", "stopping.max_rounds=50")
    result = played(tmp_path, "network-corn-5", *endless, virtual=True)
    last = max(result.errors)
    stride = -(-(last + 1) * 5 // 20)
    assert stride > 1
    assert list(result.regrets) == sorted({*range(0, last + 1, stride), last})


def test_a_small_run_keeps_the_regret_of_each_step(tmp_path, monkeypatch):
    monkeypatch.setattr(iteration_metrics, "SAMPLED_REGRET_SEARCHES", 5)
    result = played(tmp_path, "network-corn-5", virtual=True)
    assert list(result.regrets) == list(result.errors) != [0]


def test_a_run_solves_its_welfare_program_once_and_another_problem_anew(tmp_path, monkeypatch):
    solved = []
    solve = optimum.solve_welfare_program
    monkeypatch.setattr(optimum, "solve_welfare_program", lambda *x: solved.append(x) or solve(*x))
    table = vicinal.sweep(
        [("a", "b")],
        "unicast",
        grid={"environment.links": [{"x": {"capacity": c, "agents": ["a", "b"]}} for c in (2.0, 4.0)]},
        utilities={i: {"family": "log", "w": 1.0, "s": 1.0} for i in "ab"},
        lockstep=True,
        library="pyarrow",
    )
    assert table["kept"].to_pylist() == [True, True]
    assert table["welfare"].to_pylist() == pytest.approx([2 * math.log(2), 2 * math.log(3)])
    solved.clear()
    assert played(tmp_path, "network-corn-5", virtual=True).passed
    assert len(solved) == 1


def test_each_run_of_a_loaded_scenario_is_judged_by_its_present_utilities(tmp_path):
    (tmp_path / "scaled_tastes.py").write_text(
        "from math import log\nSCALE = 1\ndef utility(x, power):\n    return SCALE**power * log(1 + x)\n"
    )
    (tmp_path / "link.toml").write_text(
        'topology.links = "complete"\nmechanism.name = "unicast"\n'
        'environment = { kind = "network", links.x = { capacity = 4, agents = ["a", "b"] } }\n'
        '[utilities]\nfunction = "scaled_tastes:utility"\nagents = { a.power = 1, b.power = 0 }\n'
    )
    loaded = load_scenario(tmp_path / "link.toml")
    for scale, share in ((1, 2), (2, 3)):
        sys.modules["scaled_tastes"].SCALE = scale
        result = run(loaded, lockstep=True, plot=False)
        assert result.optimal_allocation["a"] == pytest.approx([share])
        assert result.passed


def test_truncated_run_fails_its_guarantee(tmp_path):
    result = played(tmp_path, "network-abilene-18", "stopping.max_rounds=4", "record.every=0", virtual=True)
    assert not result.passed
    assert not result.proved
    assert result.stopped_unsatisfied == 18
    assert "18 agents did not converge" in result.verdict
    text = io.StringIO()
    print_result(result, Console(file=text, width=200))
    assert re.search(r"accuracy +not reached", text.getvalue())
    assert result.overshoot == 0.0


@pytest.mark.extended("takes over a quarter of a second")
def test_observed_stopping_ends_sooner_and_reports_no_certificate(tmp_path):
    overrides = ("record.every=0", "stopping.tolerance=1e-5")
    sooner = run(
        "network-wireless-8",
        overrides=(*overrides, "stopping.rule=observed"),
        virtual=True,
        out=tmp_path / "a",
    )
    later = run("network-wireless-8", overrides=overrides, virtual=True, out=tmp_path / "b")
    assert sooner.steps < later.steps
    assert (sooner.proved, later.proved) == (False, True)
    assert sooner.passed
    assert later.passed


def test_unbalanced_taxes_fail_the_guarantee_and_are_marked(tmp_path):
    result = played(tmp_path, "network-corn-5", "record.every=0", virtual=True)
    assert result.passed
    assert result.imbalance <= 1e-14
    broken = dataclasses.replace(result, numbers={**result.numbers, "imbalance": 2e-9})
    assert not broken.passed
    assert broken.verdict.startswith("taxes ")
    for shown, mark in ((result, "✓"), (broken, "✗")):
        text = io.StringIO()
        print_result(shown, Console(file=text, width=200))
        (line,) = (line for line in text.getvalue().splitlines() if " taxes " in line)
        assert line.strip().startswith(mark)


def test_weak_balance_is_broken_by_a_deficit_alone(tmp_path):
    result = played(tmp_path, "network-corn-5", "mechanism.balance=weak", "record.every=0", virtual=True)
    assert result.passed
    assert result.tax_sum > 1.0
    assert result.imbalance == 0.0


def test_table_shows_outcome_and_guarantees(tmp_path):
    result = played(tmp_path, "network-corn-5", virtual=True)
    text = io.StringIO()
    print_result(result, Console(file=text, width=200), agents=True)
    shown = text.getvalue()
    for words in ("feasibility", "taxes", "best-deviation", "proved", "steps", "a5", "price-taking"):
        assert words in shown, words


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
def test_processes_over_a_broker_match_the_virtual_run_bit_for_bit(tmp_path):
    real = run("network-corn-5", overrides=("record.every=0",), hosts=2, out=tmp_path / "real")
    virtual = run("network-corn-5", overrides=("record.every=0",), virtual=True, out=tmp_path / "virtual")
    assert real.passed
    for fact in ("allocation", "taxes", "prices", "steps", "gap", "rounds"):
        assert getattr(real, fact) == getattr(virtual, fact), fact


def test_exact_result_passes_although_rounding_prevents_a_certificate(tmp_path):
    # Agents b and d each get half of link m. Their utilities are so flat there that nearby shares give the
    # same utility in float64. The two agents therefore cannot prove that their shares are accurate.
    path = tmp_path / "flat.toml"
    path.write_text(
        """
        topology = { links = "complete" }
        mechanism = { name = "unicast" }
        record = { every = 0 }
        [environment]
        kind = "network"
        links.l = { capacity = 2.0, agents = ["a", "c"] }
        links.m = { capacity = 16.0, agents = ["b", "d"] }
        [environment.valuations.agents]
        a = { family = "log", w = 4.0, s = 1.0 }
        b = { family = "exponential", w = 1.0, s = 0.3 }
        c = { family = "log", w = 2.0, s = 1.0 }
        d = { family = "exponential", w = 1.0, s = 0.3 }
        """
    )
    result = run(path, virtual=True, out=tmp_path / "run", plot=False)
    assert result.allocation["b"] == pytest.approx([8.0], rel=1e-9)
    assert not result.proved
    assert result.passed
    said = next(law for law in result.checks if law.name == "accuracy")
    assert said.value == "not provable"
