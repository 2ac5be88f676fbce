"""Test the search over histories, which solves short games that miss the tolerance on the grid."""

import numpy as np
import pytest

from tests.mechanisms.dynamic.games import play_and_judge, sample_game, terms
from tests.mechanisms.dynamic.oracle import largest_gain, policy_of
from vicinal.mechanisms.dynamic import mechanism
from vicinal.mechanisms.dynamic._protocol import reachable_beliefs
from vicinal.mechanisms.dynamic._protocol.backward_recursion import PolicyTable
from vicinal.mechanisms.dynamic._protocol.histories.history_policy import HistoryPolicy
from vicinal.mechanisms.dynamic._protocol.histories.path_following import trace_equilibrium
from vicinal.mechanisms.dynamic._protocol.requirements import why_not_equilibrium
from vicinal.topologies import load_scenario

# Kreps and Wilson's chain store, with simultaneous moves.
REPUTATION = {
    "kind": "typed-game",
    "stages": 2,
    "players": {
        "a": {
            "types": ["weak", "tough"],
            "actions": ["yield", "fight"],
            "prior": [0.8, 0.2],
            "rewards": [[[[2, 0], [1, -1]]], [[[2, 0], [3, 1]]]],
        },
        "b": {
            "types": ["only"],
            "actions": ["out", "enter"],
            "prior": [1.0],
            "rewards": [[[[0, 1], [0, -1]]]] * 2,
        },
    },
}
THREE_COSTS = {"kind": "contribution", "costs": [1.3, 0.6, 0.2], "prior": [0.3, 0.3, 0.4], "stages": 2}
FOUR_STAGES = {"kind": "contribution", "costs": [1.1, 0.4], "prior": [0.25, 0.75], "stages": 4, "delta": 0.95}


def load_pair(environment, **settings):
    topology = {"nodes": ["a", "b"], "edges": [["a", "b"]]}
    tables = {"topology": topology, "environment": environment}
    return load_scenario("contribution-ring-5", tables | {"mechanism": {"name": "dynamic-game", **settings}})


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("delta", [0.9, 1.0])
def test_the_reputation_game_has_its_closed_form(delta):
    loaded = load_pair(REPUTATION | {"delta": delta}, refine=1)
    assert play_and_judge(loaded).passed
    book = policy_of(loaded)
    first, _ = book.action_probabilities(0, book.game.prior)
    after_fight, _ = book.action_probabilities(1, ((0.5, 0.5), (1.0,)), ((1, 1),))
    # The weak type fights so often that the newcomer is indifferent, who stays out so often that it pays.
    assert first == pytest.approx([0.75, 0.25, 0, 1, 0, 1], abs=1e-5)
    assert after_fight[4] == pytest.approx(0.5 / delta, abs=1e-5)


def test_the_reputation_game_fails_on_the_grid_alone():
    loaded = load_pair(REPUTATION, refine=0)
    result = play_and_judge(loaded)
    assert [law.name for law in result.checks if law.verdict == "fail"] == ["best-deviation"]
    assert result.gain == pytest.approx(largest_gain(policy_of(loaded)))


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("game", [THREE_COSTS, pytest.param(FOUR_STAGES, marks=pytest.mark.slow)])
def test_contribution_games_meet_the_tolerance(game):
    loaded = load_pair(game)
    assert play_and_judge(loaded).passed
    assert largest_gain(policy_of(loaded)) <= 1e-6


@pytest.mark.parametrize(("agents", "moving"), [(2, True), (3, False)])
def test_random_games_are_solved_and_altered_tables_are_rejected(agents, moving):
    game, settings = sample_game(1, agents, moving=moving), terms(stages=2)
    last, first = next(tables for _, tables in trace_equilibrium(game, 2, 1e-6) if tables)
    book = HistoryPolicy(game, settings, (), (last, first))
    assert why_not_equilibrium(book, book.measure_equilibrium_error()) is None
    everything = reachable_beliefs.enumerate_reachable_beliefs(book)
    assert reachable_beliefs.largest_deviation_gain(everything) <= 1e-6
    for altered in (
        PolicyTable(first.values, np.full_like(first.theta, 0.5)),
        PolicyTable(first.values + 0.1, first.theta),
    ):
        book = HistoryPolicy(game, settings, (), (last, altered))
        assert why_not_equilibrium(book, book.measure_equilibrium_error()) is not None


def test_a_long_search_reports_its_progress(monkeypatch, caplog):
    monkeypatch.setattr(mechanism, "PROGRESS_INTERVAL", 0.0)
    loaded = load_pair(REPUTATION | {"delta": 0.123}, refine=0)
    loaded.family.precheck_game(loaded.game())
    assert "searching for an equilibrium: sweep 2 after" in caplog.text
    assert " s, change " in caplog.text
