"""Test that the judge of dynamic games relies on none of the solver's arithmetic, and on no unit of rewards.

A fault in reading the game, its priors or its discount factor changes the problem for agents and judge alike,
so no condition can show it. A fault in interpolated payoffs may pass: the judge then reports its own sums,
and has found the strategies to be an equilibrium.
"""

import itertools

import numpy as np
import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from vicinal.mechanisms.dynamic._protocol import policy, reachable_beliefs, sampling, solver
from vicinal.mechanisms.dynamic._protocol.stage_game import StageGame


def play(rewards, prior=(0.5, 0.5), mechanism=(), **horizon):
    """Run a game of two players with two types and two actions."""
    player = {"types": ["x", "y"], "actions": ["left", "right"], "prior": list(prior)}
    players = {i: player | {"rewards": table.tolist()} for i, table in zip("ab", rewards, strict=True)}
    return vicinal.run(
        [("a", "b")],
        {"name": "dynamic-game", "grid": 3, **dict(mechanism)},
        environment={"kind": "typed-game", "players": players, "stages": 2, "delta": 0.5, **horizon},
        lockstep=True,
        out=False,
        plot=False,
    )


def revealing_rewards(stake):
    """Each player earns the stake if its action equals its type, and 1 if the other plays right."""
    x, y, a, b = np.indices((2, 2, 2, 2))
    return np.array([stake * (a == x) + b, stake * (b == y) + a], float)


def list_flaws(result):
    return {check.name: check.flaw for check in result.checks if check.verdict == "fail"}


def plant(monkeypatch, owner, name, change):
    """Change a function's result for agents and judge. Each test has a game of its own, which is cached."""
    original = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *arguments: change(original(*arguments)))


def test_probabilities_that_sum_to_more_than_one_fail(monkeypatch):
    plant(monkeypatch, policy.EquilibriumPolicy, "action_probabilities", lambda r: (1.02 * r[0], r[1]))
    assert "0.02 away from a distribution" in list_flaws(play(revealing_rewards(3.01)))["equilibrium"]


@pytest.mark.extended(but=["False-3.02"])
@pytest.mark.parametrize(("endless", "stake"), [(False, 3.02), (True, 3.03)])
def test_payoffs_that_are_no_sums_over_histories_fail(endless, stake, monkeypatch):
    plant(monkeypatch, StageGame, "action_values", lambda values: [1.02 * q for q in values])
    result = play(revealing_rewards(stake), endless=endless)
    assert "payoffs of a, b are not the sums" in list_flaws(result)["equilibrium"]


def test_beliefs_that_ignore_bayes_rule_fail(monkeypatch):
    plant(monkeypatch, policy, "update_beliefs", lambda beliefs: tuple(p[::-1] for p in beliefs))
    assert "1 away from Bayes' rule" in list_flaws(play(revealing_rewards(3.04)))["beliefs"]


def test_an_action_of_probability_zero_fails(monkeypatch):
    plant(monkeypatch, sampling, "sample_index", lambda index: 1 - index)
    result = play(revealing_rewards(3.06))
    assert result.astray == 2  # in both stages, each type surely plays the action of its own number
    assert list(list_flaws(result)) == ["prescriptions"]


def test_a_solver_that_prefers_the_worst_action_fails(monkeypatch):
    plant(monkeypatch, StageGame, "action_values", lambda values: [-q for q in values])
    monkeypatch.setattr(solver, "_meets_tolerance", lambda policy: True)
    result = play(revealing_rewards(3.05))
    assert result.gain == pytest.approx(3.05 * 1.5)  # the stake in both stages
    assert "best-deviation" in list_flaws(result)


def test_payoffs_between_grid_points_are_sums_and_not_interpolated():
    # Player a always plays left, so b learns nothing. Player b guesses a's type, and earns 1 if it is right.
    x, _, a, b = np.indices((2, 2, 2, 2))
    result = play(np.array([a == 0, b == x], float), (0.4, 0.6), {"grid": 2})
    assert result.passed
    # Between the certain beliefs, interpolation gives 1 for the second stage instead of 0.6.
    assert result.expected_payoffs["b"] == pytest.approx({"x": 0.6 + 0.5 * 0.6, "y": 0.6 + 0.5 * 0.6})
    payoffs = {row["stage"]: row["expected_payoff"] for row in result.equilibrium if row["agent"] == "b"}
    assert payoffs == pytest.approx({1: 0.9, 2: 0.6})


def measure_gains(rewards, result):
    """Return what each player of a game with one stage gains by its best reply, by a sum over all cases."""
    strategies = np.reshape([row["probability"] for row in result.equilibrium], (2, 2, 2))
    worth = np.zeros((2, 2, 2))
    for x, y, a, b in itertools.product((0, 1), repeat=4):
        worth[0, x, a] += 0.5 * strategies[1, y, b] * rewards[0, x, y, a, b]
        worth[1, y, b] += 0.5 * strategies[0, x, a] * rewards[1, x, y, a, b]
    return (worth.max(axis=2) - (worth * strategies).sum(axis=2)).max(axis=1)


@pytest.mark.extended(but=["0", "1"])
@pytest.mark.parametrize("seed", range(16))
def test_the_equilibrium_follows_each_players_unit_or_the_run_says_why_not(seed):
    rng = np.random.default_rng(seed)
    rewards, units = rng.uniform(size=(2,) * 5), 10.0 ** rng.integers(-6, 7, (2, 1, 1, 1, 1))
    common = play(rewards * units[0], stages=1)
    assert (common.passed, common.numbers.get("coarse_answers")) == (True, None)
    assert measure_gains(rewards, common).max() < 1e-5
    result = play(rewards * units, stages=1)
    is_off = measure_gains(rewards, result) > 1e-3 * np.ptp(rewards.reshape(2, -1), axis=1)
    assert len(list_coarse_answers(result)) == is_off.sum()


@pytest.mark.parametrize(("unit", "constant"), [(1e-7, 0.0), (1.0, 1e7)])
def test_a_player_whose_stake_is_hidden_fails_with_a_cure(unit, constant):
    usual = revealing_rewards(2.0)
    rewards = np.array([usual[0], unit * usual[1] + constant])
    sentence = list_coarse_answers(play(rewards, mechanism={"tolerance": 1e-6}, stages=1))[-1]
    assert sentence.startswith("what b earns by its choices is off by")
    if "mechanism.tolerance" in sentence:
        cured = play(rewards, mechanism={"tolerance": float(sentence.rpartition("= ")[2])}, stages=1)
    else:
        cured = play(np.array([(r - r.min()) / np.ptp(r) for r in rewards]), stages=1)
    assert measure_gains(usual, cured).max() < 1e-6


@pytest.mark.parametrize(("unit", "constant"), [(1e-7, 0.0), (1.0, 1e7)])
def test_the_default_tolerance_follows_the_player_with_the_least_at_stake(unit, constant):
    usual = revealing_rewards(2.0)
    result = play(np.array([usual[0], unit * usual[1] + constant]), stages=1)
    assert result.passed, result.verdict
    assert measure_gains(usual, result).max() < 1e-6


def test_a_gain_that_the_direct_sums_confirm_keeps_its_bits(monkeypatch):
    # The true gain is 0. Either sum may give 2e-16 on some processors, so mark that of the solver.
    monkeypatch.setattr(reachable_beliefs, "largest_deviation_gain", lambda reachable: 3e-16)
    game = {"costs": [1.2, 0.2], "prior": [0.13, 0.87], "stages": 2, "delta": 0.5}
    game["types"] = {"a": 1.2, "b": 0.2}
    mechanism = {"name": "dynamic-game", "grid": 3}
    result = vicinal.run([("a", "b")], mechanism, environment=game, lockstep=True, out=False, plot=False)
    assert result.gain == 3e-16
