"""Test that ``mechanism.grid = false`` solves a game at its histories, or refuses it with the reason."""

import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.errors import UserError
from vicinal.mechanisms.dynamic._protocol import solver
from vicinal.mechanisms.dynamic._protocol.histories import path_following
from vicinal.mechanisms.dynamic._protocol.policy_broadcast import _policy_message_validator
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

NO_GRID = {"mechanism.grid": False}


def bluffing_game():
    """Return a game in which player 1 has a good or a bad hand, and raises or quits. Player 0 then calls or
    folds, and its type remembers the signal.
    """
    wins = np.zeros((3, 2, 2, 2))  # of player 1, by the signal, the hand, the reply and its own action
    wins[1] = np.array([[3, 1], [-3, 1]])[:, :, None]
    wins[2] = -1
    moves = np.zeros((2, 2, 3, 3))
    for signal in range(2):
        moves[:, signal, 0, 1 + signal] = moves[:, :, 1 + signal, 1 + signal] = 1
    rival = {"types": ["start", "raise", "quit"], "prior": [1, 0, 0], "actions": ["call", "fold"]}
    rival |= {"rewards": (-wins).tolist(), "moves": moves.tolist()}
    sender = {"types": ["good", "bad"], "prior": [0.3, 0.7], "actions": ["raise", "quit"]}
    sender |= {"rewards": wins.tolist()}
    return {"kind": "typed-game", "players": {0: rival, 1: sender}, "stages": 2, "delta": 1}


def matrix_game(rewards, stages=1):
    """Return a game without types, in which both players get the same rewards."""
    players = {
        i: {"types": ["t"], "prior": [1], "actions": [f"a{k}" for k in range(n)], "rewards": [[rewards]]}
        for i, n in zip("ab", np.shape(rewards), strict=True)
    }
    return {"kind": "typed-game", "players": players, "stages": stages}


def load(game, overrides):
    sections = {"topology": {"edges": [["a", "b"]]}, "environment": game}
    return scenario_from_arguments(sections, agent="dynamic-game", overrides=overrides)


def play_bluffing(**options):
    game = bluffing_game()
    return vicinal.run([(0, 1)], "dynamic-game", environment=game, overrides=NO_GRID, plot=False, **options)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_bluff_is_solved_judged_and_checked_without_a_grid(tmp_path, monkeypatch):
    monkeypatch.delattr(solver, "_solve_with_grid_refinement")
    result = play_bluffing(lockstep=True, out=tmp_path / "run")
    verdicts = {check.name: check.verdict for check in result.checks}
    assert result.passed
    assert verdicts["equilibrium"] == verdicts["best-deviation"] == "pass"
    # A bad hand is indifferent if half of the raises are called, which gives a good one (3 + 1) / 2. The
    # rival is indifferent if 0.3 * 3 - 0.7 b * 3 = 0.3 + 0.7 b, so a bad hand bluffs with b = 3 / 14.
    assert result.expected_payoffs[1] == pytest.approx({"good": 2, "bad": -1}, abs=1e-5)
    first = {(r["type"], r["action"]): r["probability"] for r in result.equilibrium if r["stage"] == 1}
    assert first["bad", "raise"] == pytest.approx(3 / 14, abs=1e-5)

    solver._solver_for_json.cache_clear()
    assert main(["check", str(tmp_path / "run")]) == 0
    assert load_scenario(tmp_path / "run" / "resolved.json").spec.mechanism.grid is False


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
def test_processes_match_lockstep_bit_for_bit(tmp_path):
    stepped = play_bluffing(lockstep=True, out=tmp_path / "stepped")
    over_broker = play_bluffing(out=tmp_path / "broker")
    assert over_broker.passed
    for number in ("equilibrium", "expected_payoffs", "actions_of", "believed", "payoffs", "reached"):
        assert getattr(over_broker, number) == getattr(stepped, number)
    assert main(["check", str(tmp_path / "broker")]) == 0


def test_the_grid_may_select_another_equilibrium():
    game = matrix_game([[1, 0], [0, 2]])  # both diagonal cells are equilibria
    results = [
        vicinal.run(load(game, overrides), lockstep=True, plot=False, out=False)
        for overrides in ({}, NO_GRID)
    ]
    assert all(result.passed for result in results)
    assert [result.expected_payoffs["a"]["t"] for result in results] == pytest.approx([1, 2], abs=1e-5)


@pytest.mark.extended("a sweep")
def test_a_sweep_compares_a_grid_with_none():
    table = vicinal.sweep(
        [("a", "b")],
        "dynamic-game",
        environment=matrix_game([[1, 0], [0, 2]]),
        grid={"mechanism.grid": [11, False]},
        metrics=lambda result: {"expected": result.expected_payoffs["a"]["t"]},
        lockstep=True,
        out=False,
        library="pyarrow",
    )
    assert table["expected"].to_pylist() == pytest.approx([1, 2], abs=1e-5)


def test_a_game_may_have_400_histories():
    load(matrix_game([[0] * 7], stages=4), NO_GRID)  # 1 + 7 + 49 + 343
    with pytest.raises(ScenarioError, match=r"got false.*because its 2 stages have more than 400 histories"):
        load(matrix_game([[0] * 20] * 20, stages=2), NO_GRID)  # 1 + 400


@pytest.mark.parametrize(
    ("overrides", "reason"),
    [
        ({"environment.endless": True}, "it is endless"),
        ({"environment.stages": 6}, "its 6 stages"),
        ({"mechanism.refine": 0}, "mechanism.refine is 0"),
        ({"mechanism.unexpected": "keep"}, 'mechanism.unexpected is "keep"'),
    ],
)
def test_a_game_that_needs_the_grid_is_refused_with_the_reason(overrides, reason):
    game = {"kind": "contribution", "prior": [0.5, 0.5], "stages": 2}
    load(game, overrides)
    with pytest.raises(ScenarioError, match=rf"mechanism\.grid.*got false.*because {reason}"):
        load(game, overrides | NO_GRID)


def test_a_search_that_fails_names_the_grid_and_does_not_use_it(monkeypatch):
    monkeypatch.setattr(path_following, "MAX_STEPS", 2)
    with pytest.raises(UserError, match=r"no equilibrium was found.*a number for mechanism\.grid"):
        vicinal.run(load(matrix_game([[1, 0], [0, 3]]), NO_GRID), lockstep=True, plot=False, out=False)


@pytest.mark.parametrize("value", [True, 0, 0.0, 1, 202, 11.0, "false"])
def test_other_values_are_refused(value):
    with pytest.raises(ScenarioError, match=r"mechanism\.grid.*2 to 201.*or false"):
        load(
            {"kind": "contribution", "prior": [0.5, 0.5], "stages": 2, "delta": 0.5},
            {"mechanism": {"grid": value}},
        )


@pytest.mark.parametrize(("overrides", "intervals"), [({}, 10), ({"mechanism.grid": 2}, 1)])
def test_the_rules_of_a_game_with_a_grid_count_its_intervals(overrides, intervals):
    assert load({"kind": "contribution", "prior": [0.5, 0.5]}, overrides).rules["grid"] == intervals


def test_a_message_with_a_grid_is_dropped():
    rules = load({"kind": "contribution", "prior": [0.5, 0.5], "stages": 1}, NO_GRID).rules
    accepts = _policy_message_validator(solver.cached_solver(rules, "ab"))
    tables = np.zeros((1, 4)), np.full((1, 8), 0.5)
    assert accepts((0, True, 1, (), *tables), "a")
    assert not accepts((0, True, 1, ((0.5,), (0.5,)), *tables), "a")


@pytest.mark.parametrize(
    ("overrides", "leaves"),
    [({}, True), ({"mechanism.grid": 11}, False), ({"mechanism.refine": 0}, False)],
    ids=["plain", "stated grid", "no refinement"],
)
def test_only_the_plain_call_leaves_a_slow_grid(monkeypatch, overrides, leaves):
    monkeypatch.setattr(solver, "SLOW_GRID_WORK", 0)
    loaded = load(matrix_game([[3, 0], [0, 1]]), overrides)
    solver._solver_for_json.cache_clear()
    policy = solver.cached_solver(loaded.rules, loaded.agents).solve_policy()
    solver._solver_for_json.cache_clear()
    assert isinstance(policy, solver.HistoryPolicy) == leaves
