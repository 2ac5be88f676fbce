"""Endless games: their exact solution as automata, their verdict, and ``mechanism.quick``."""

import json
import tomllib
from dataclasses import replace

import numpy as np
import pytest

import vicinal
from tests.mechanisms.dynamic.games import play_and_judge
from tests.mechanisms.dynamic.oracle import largest_endless_gain, largest_gain, policy_of
from vicinal.errors import UserError
from vicinal.mechanisms.dynamic import mechanism
from vicinal.mechanisms.dynamic._protocol import reachable_beliefs, solver
from vicinal.mechanisms.dynamic._protocol.automata import deviation_gain
from vicinal.mechanisms.dynamic._protocol.automata.automaton_policy import (
    is_automaton_table,
    tabulate_automaton,
)
from vicinal.mechanisms.dynamic._protocol.requirements import why_not_equilibrium
from vicinal.topologies import load_scenario
from vicinal.topologies._authoring.template import build_template

THESIS = "contribution-thesis-2"
# The only solution found for these priors lets an unexpected action revive a type.
UNEQUAL = {"environment.priors": {"anna": [0.3, 0.7], "ben": [0.7, 0.3]}}
QUICK = {"mechanism.quick": True}


@pytest.fixture
def limits(monkeypatch):
    """Let a test change the solver's limits without sharing its solutions with other tests."""
    solver._solver_for_json.cache_clear()
    yield monkeypatch
    solver._solver_for_json.cache_clear()


def checks_of(result):
    return {check.name: check for check in result.checks}


def test_the_example_of_the_thesis_has_its_closed_form():
    """The low type is indifferent if the other contributes with q + 0.76 (1 - q) = 0.8, so q = 1/6. While
    nobody contributes, the belief in the low cost falls from 1/2 to 2/5, 7/25 and 17/125, which is below q.
    """
    loaded = load_scenario(THESIS)
    result = play_and_judge(loaded)
    chosen = {"agent": "anna", "type": "cost 0.2", "action": "contribute"}
    mixing = [row["probability"] for row in result.numbers["equilibrium"] if chosen.items() <= row.items()]
    assert mixing[:4] == pytest.approx([1 / 3, 5 / 12, 25 / 42, 1], abs=1e-10)
    assert result.passed
    assert largest_endless_gain(policy_of(loaded)) < 1e-11
    assert "can change the beliefs" in checks_of(result)["belief update"].reason


def test_deviations_count_the_stages_after_those_played():
    reachable = reachable_beliefs.enumerate_reachable_beliefs(policy_of(load_scenario(THESIS)))
    # The low type may as well contribute for ever, which pays 1 - 0.2 in each stage.
    assert reachable.expected_payoffs(0, reachable_beliefs.best_action_payoff)[1] == pytest.approx(0.8)


@pytest.mark.parametrize("field", ["pi", "theta", "values", "mu", "successors"])
def test_agents_reject_an_altered_automaton(field):
    policy = policy_of(load_scenario(THESIS))
    array = getattr(policy.automaton, field).copy()
    array[:2, 1] = array[1::-1, 1]
    altered = replace(policy, tables=(tabulate_automaton(policy.automaton._replace(**{field: array})),))
    assert why_not_equilibrium(policy, policy.measure_equilibrium_error()) is None
    assert why_not_equilibrium(altered, altered.measure_equilibrium_error())


@pytest.mark.parametrize("successor", [-1, 0.5, 1000, np.nan])
def test_a_message_that_leads_to_no_state_is_dropped(successor):
    policy = policy_of(load_scenario(THESIS))
    values, theta = policy.tables[0].values.copy(), policy.tables[0].theta
    assert is_automaton_table(policy.game, values, theta)
    values[0, -1] = successor
    assert not is_automaton_table(policy.game, values, theta)


@pytest.mark.extended("starts processes")
@pytest.mark.processes
def test_processes_play_the_automaton(tmp_path):
    result = vicinal.run(THESIS, plot=False, out=tmp_path / "run")
    assert result.passed
    assert result.believed == {"anna": [1.0], "ben": [1.0]}


@pytest.mark.extended(but=["2"])
@pytest.mark.parametrize("stages", [2, 20])
def test_the_gain_on_the_grid_fails_however_few_stages_are_played(stages, limits):
    limits.setattr(solver, "MAX_GRIDLESS_WORK", 0)
    loaded = load_scenario(THESIS, {"environment.stages": stages})
    result = play_and_judge(loaded)
    assert checks_of(result)["best-deviation"].verdict == "fail"
    assert result.gain == pytest.approx(largest_endless_gain(policy_of(loaded)), abs=1e-8)


def test_a_search_that_is_cut_short_says_so(limits):
    limits.setattr(deviation_gain, "MAX_SEARCHED_BELIEFS", 2)
    result = play_and_judge(load_scenario(THESIS, {"environment.delta": 0.1, "mechanism.grid": 3}))
    assert result.passed
    assert "the first 2 reachable beliefs" in checks_of(result)["search"].reason


@pytest.mark.extended("takes seconds")
def test_only_an_update_that_the_user_has_not_stated_is_departed_from(limits):
    limits.setattr(solver, "MAX_GRIDLESS_WORK", 2e6)  # enough for the first scenario
    loaded = load_scenario(THESIS, UNEQUAL)
    result, policy = play_and_judge(loaded), policy_of(loaded)
    assert result.passed
    assert largest_endless_gain(policy) < 1e-11
    assert "revive" in checks_of(result)["belief update"].reason
    for rule in ("intuitive2", "solved"):
        bound = replace(policy, terms=replace(policy.terms, unexpected=rule, free_beliefs=False))
        assert why_not_equilibrium(bound, bound.measure_equilibrium_error())
    stated = play_and_judge(load_scenario(THESIS, UNEQUAL | {"mechanism.unexpected": "intuitive2"}))
    assert "revive" not in stated.numbers.get("belief_update", "")


@pytest.mark.parametrize("stated", [{}, {"mechanism.unexpected": "intuitive2"}])
def test_a_stored_scenario_remembers_whether_its_update_was_stated(stated, tmp_path):
    loaded = load_scenario(THESIS, stated)
    (tmp_path / "resolved.json").write_text(json.dumps(loaded.resolved()))
    stored = load_scenario(tmp_path / "resolved.json")
    assert (stored.rules, stored.hash) == (loaded.rules, loaded.hash)
    assert ("free_beliefs" in stored.rules) == (not stated)


def test_quick_leaves_a_slow_grid_for_the_histories(limits):
    limits.setattr(solver, "MAX_GRID_WORK", 0)
    finite = {"environment.endless": False, "environment.stages": 1}
    assert not policy_of(load_scenario(THESIS, finite)).by_history
    policy = policy_of(load_scenario(THESIS, finite | QUICK))
    assert policy.by_history
    assert largest_gain(policy) <= 1e-6


@pytest.mark.parametrize("endless", [False, True])
def test_quick_refuses_a_game_once_its_work_is_spent(endless, limits):
    limits.setattr(solver, "MAX_GRID_WORK", 1000)
    limits.setattr(solver, "MAX_GRIDLESS_WORK", 1000)
    overrides = QUICK | {"environment.endless": endless, "environment.stages": 3}
    with pytest.raises(UserError, match=r"no equilibrium was found.*mechanism\.quick = false"):
        vicinal.run(THESIS, overrides=overrides, lockstep=True, plot=False)


def test_the_template_and_a_slow_search_name_quick(limits, caplog):
    assert tomllib.loads(build_template("dynamic-game"))["mechanism"]["quick"] is True
    limits.setattr(mechanism, "PROGRESS_INTERVAL", 0)
    loaded = load_scenario(THESIS, {"environment.delta": 0.0})
    loaded.family.precheck_game(loaded.game())
    assert "mechanism.quick = true" in caplog.text
