"""Flows that all have what they want, so that every utility and every slope is 0 at the optimum."""

import inspect
import json
from dataclasses import replace

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.node.utilities._function import FunctionValuation

PEAKS = {"a": 1, "b": 2, "c": 3}
LINKS = {"first": {"capacity": 9, "agents": ["a", "b"]}, "second": {"capacity": 9, "agents": ["a", "c"]}}


def square(x, w):
    return -((x - w) ** 2)


def expanded_square(x, w):
    """The same, but with the rounding errors of its large terms."""
    return 2 * w * x - x * x - w * w


def run(utility, **keywords):
    utilities = {name: lambda x, w=w: utility(x, w) for name, w in PEAKS.items()}
    hub = {"topology": {"links": "hub"}}
    return vicinal.run(
        hub, "linear", utilities=utilities, environment={"links": LINKS}, lockstep=True, **keywords
    )


def list_failures(result):
    return [check.name for check in result.checks if check.verdict == "fail"]


@pytest.mark.parametrize("utility", [square, expanded_square])
def test_the_right_amounts_pass(utility):
    result = run(utility, out=False, overrides={"notices.strict": True})
    assert result.allocation == {name: pytest.approx([w], rel=1e-6) for name, w in PEAKS.items()}
    assert list_failures(result) == []


def test_the_welfare_scale_of_satiated_flows_is_the_sum_of_their_utilities():
    result = run(lambda x, w: 0.001 + square(x, w), out=False)
    assert result.welfare_scale == pytest.approx(0.003)
    assert result.satiated_scale == pytest.approx(0.1**2 + 0.2**2 + 0.3**2)


def test_a_loss_that_the_agents_have_not_proved_fails():
    # If b lacks a millionth of its amount, which is just within the tolerance, it loses 4e-12.
    result = run(square, out=False)
    wrong = replace(result, numbers=result.numbers | {"welfare": square(2 - 2e-6, 2)})
    assert list_failures(wrong) == ["proved gap"]


def test_agents_that_stop_short_of_their_peaks_fail(monkeypatch):
    want = FunctionValuation.wanted
    monkeypatch.setattr(FunctionValuation, "wanted", lambda *arguments: 0.999 * want(*arguments))
    assert not run(square, out=False, warn=lambda text: None).passed


@pytest.mark.extended("repeats the run")
def test_the_stored_run_passes_its_check(tmp_path):
    (tmp_path / "peaks.py").write_text(inspect.getsource(expanded_square))
    agents = {name: {"w": w} for name, w in PEAKS.items()}
    scenario = {
        "topology": {"links": "hub"},
        "mechanism": {"name": "linear"},
        "environment": {"kind": "network", "links": LINKS},
        "utilities": {"function": "peaks:expanded_square", "agents": agents},
    }
    (tmp_path / "s.json").write_text(json.dumps(scenario))
    assert vicinal.run(tmp_path / "s.json", lockstep=True, plot=False, out=tmp_path / "run").passed
    assert main(["check", str(tmp_path / "run")]) == 0
