"""The numbers of a dynamic game, worked out by hand.

In each of two stages, a player earns its stake if its action equals its type, and again if the other plays
action 1. The stakes are 8 and 6, both types are 1, and the discount is 0.9. So actions reveal types.
"""

from types import SimpleNamespace

import numpy as np
import pytest

from tests.results.judge.altered_runs import play, play_whole
from tests.results.judge.oracles.comparing import AGENTS, assert_check_numbers, assert_numbers, find_check
from vicinal.mechanisms.dynamic._evaluation import judge


def test_the_equilibrium():
    assert_numbers(
        play_whole("dynamic-game").judge(),
        payoffs={"a1": 16 * 1.9, "a4": 12 * 1.9},
        welfare=28 * 1.9,
        truth={"a1": 0.0, "a4": 0.0},
        scale=16.0,
        **dict.fromkeys(("learned", "gain", "residual", "bellman", "astray", "wrong", "drift"), 0.0),
    )


@pytest.mark.parametrize(
    ("actions", "astray", "first", "second"),
    [
        (((1, 1), (0, 1)), 1, 16 + 0.9 * 8, 12 + 0.9 * 6),
        (((0, 0), (1, 0)), 2, 0.9 * 8, 0.9 * 6),
    ],
)
def test_actions_that_were_not_prescribed(actions, astray, first, second):
    result = play_whole("dynamic-game").with_fields(AGENTS, actions=actions).judge()
    assert_numbers(
        result,
        payoffs={"a1": first, "a4": second},
        actions_of=dict(zip(("a1", "a4"), np.transpose(actions).tolist(), strict=True)),
    )
    assert_check_numbers(
        result, {"prescriptions": astray, "welfare": first + second, "optimal welfare": 28 * 1.9}
    )


@pytest.mark.parametrize("stage", range(3))
@pytest.mark.parametrize("errors", [(0.1, -0.3), (0.3, -0.1)])
def test_a_wrong_belief_in_any_stage(stage, errors):
    beliefs = np.array([[[0.5, 0.5]] * 2, [[0.0, 1.0]] * 2, [[0.0, 1.0]] * 2])
    beliefs[stage, 1] += errors
    result = play_whole("dynamic-game").with_fields(AGENTS, beliefs=beliefs.tolist()).judge()
    assert_numbers(result, believed={"a1": 0.0, "a4": beliefs[2, 1, 0]})
    assert_check_numbers(result, {"beliefs": 0.3, "belief error": 0.3 if stage == 2 else 0.0})


def test_another_table_fails_the_equilibrium():
    assert "equilibrium" in play_whole("dynamic-game").with_fields(AGENTS, table="0" * 16).list_failures()


def replace_for_judge(monkeypatch, module, **functions):
    """Replace functions of a module for the judge alone, because the solver caches what it finds."""
    monkeypatch.setattr(judge, module, SimpleNamespace(**vars(getattr(judge, module)) | functions))


def test_a_biased_update_of_beliefs_drifts(monkeypatch):
    update = judge.public.posterior_by_action
    bias = np.array([[0.1], [-0.3]])
    replace_for_judge(monkeypatch, "public", posterior_by_action=lambda *terms: update(*terms) + bias)
    assert_numbers(play_whole("dynamic-game").judge(), drift=0.3)


def test_deviations_are_not_checked_among_too_many_beliefs(monkeypatch):
    replace_for_judge(monkeypatch, "reachable_beliefs", enumerate_reachable_beliefs=lambda policy: None)
    result = play_whole("dynamic-game").judge()
    assert find_check(result, "best-deviation").verdict == "not checked"
    # The solver's own payoffs are interpolated, and only the search could confirm or correct them.
    assert {x for by_type in result.expected_payoffs.values() for x in by_type.values()} == {None}
    assert {row["expected_payoff"] for row in result.equilibrium} == {None}


@pytest.mark.parametrize(("distance", "explained"), [(0.0, 0.0), (0.05, 0.5)])
def test_interpolation_explains_a_gain_only_between_grid_points(distance, explained, monkeypatch):
    run = play_whole("dynamic-game")
    reachable = judge.reachable_beliefs.ReachableBeliefs
    monkeypatch.setattr(reachable, "max_distance_from_grid", distance)
    monkeypatch.setattr(reachable, "deviation_gain_bound", lambda self: 0.5)
    assert_numbers(run.judge(), approximate=explained)


def test_types_that_change_have_no_optimal_welfare():
    overrides = {"environment.stages": 1, "environment.endless": False, "mechanism.grid": 2}
    assert play("run-or-rest-path-4", overrides).judge().optimal_welfare is None
