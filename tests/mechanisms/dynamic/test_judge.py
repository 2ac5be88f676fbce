"""Test dynamic games with default settings, scaled rewards, and altered results that must be rejected."""

from dataclasses import replace

import numpy as np
import pytest

from vicinal._results.judge.result import evaluate_reports
from vicinal._results.judge.run_statistics import RunReports
from vicinal.runner._modes.lockstep import run_scenario_in_lockstep
from vicinal.topologies import load_scenario

PAIR = {
    "topology": {"nodes": ["a", "b"], "edges": [["a", "b"]]},
    "environment": {"kind": "contribution", "stages": 3},
    "mechanism": {"name": "dynamic-game"},
}


def judged(changed=(), alter=None):
    loaded = load_scenario("contribution-ring-5", PAIR | dict(changed))
    reports, seconds = run_scenario_in_lockstep(loaded.parts("run"))
    for report in reports.values():
        report["result"] |= alter or {}
    return evaluate_reports(loaded, RunReports("run", "lockstep", reports, seconds))


def test_two_agents_play_on_default_settings():
    result = judged()
    assert result.passed
    assert result.gain <= 1e-9


def test_the_default_for_unexpected_actions_is_stored():
    loaded = load_scenario("contribution-ring-5", PAIR)
    assert loaded.rules["unexpected"] == loaded.resolved()["mechanism"]["unexpected"] == "intuitive2"


def in_unit(unit, endless):
    """Play the contribution game with all rewards multiplied by ``unit``."""
    rewards = unit * np.array([[[[0, 1], [1 - cost, 1 - cost]]] * 2 for cost in (1.2, 0.2)])
    player = {"types": ["high", "low"], "actions": ["wait", "pay"], "prior": [0.25, 0.75], "type": "low"}
    players = {"a": player | {"rewards": rewards}, "b": player | {"rewards": rewards.transpose(1, 0, 3, 2)}}
    game = {"kind": "typed-game", "players": players, "stages": 3, "delta": 0.5, "endless": endless}
    return judged({"environment": game, "mechanism.unexpected": "intuitive2", "mechanism.grid": 5})


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("endless", [False, True])
@pytest.mark.parametrize("unit", [1e-6, 1e9])
def test_the_unit_of_rewards_changes_nothing(unit, endless):
    usual, scaled = in_unit(1.0, endless), in_unit(unit, endless)
    assert scaled.passed
    assert (scaled.actions_of, scaled.rounds) == (usual.actions_of, usual.rounds)
    assert scaled.welfare / unit == pytest.approx(usual.welfare)
    assert [law.verdict for law in scaled.checks] == [law.verdict for law in usual.checks]


@pytest.mark.extended(
    only=["players-value1", "actions-value3", "beliefs-value5", "residual-1e-08", "play_rounds-1"]
)
@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("allocation", (0.5, 0.0, 0.0)),
        ("players", ("b", "a")),
        ("actions", ((7, 0),) * 3),
        ("actions", ()),
        ("beliefs", (((0.1, 0.9),) * 2,) * 4),
        ("beliefs", ()),
        ("residual", 1e-8),
        ("reached", 1e-8),
        ("sweeps", 999),
        ("table", "0" * 16),
        ("play_rounds", 1),
    ],
)
def test_an_altered_field_is_named(field, value):
    assert f"agent a reports {field}" in judged(alter={field: value}).verdict


@pytest.mark.parametrize(
    ("number", "law"),
    [
        ("residual", "equilibrium"),
        ("gain", "best-deviation"),
        ("wrong", "beliefs"),
        ("astray", "prescriptions"),
    ],
)
def test_every_check_can_fail(number, law):
    result = judged()
    altered = replace(result, numbers=result.numbers | {number: 1e-5})
    assert [each.name for each in altered.checks if each.verdict == "fail"] == [law]
