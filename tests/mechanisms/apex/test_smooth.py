"""Test APEX assignments with a regularised objective, by checking the optimality conditions and comparing
with closed-form equilibria.
"""

import math

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.apex.test_places import play
from vicinal.mechanisms.apex._protocol.regularised_solver import (
    sample_assignment,
    solve_regularised_assignments,
)


@pytest.mark.parametrize("kind", ["entropy", "log", "inv"])
@pytest.mark.parametrize("beta", [2.0, 0.1])
def test_a_lottery_is_the_optimum(kind, beta):
    """Test that the regularised assignment lottery satisfies the first-order optimality conditions.

    Each entry of the objective's gradient must be the sum of a multiplier for the agent and one for the item.
    """
    rng = np.random.default_rng(0)
    weights = rng.uniform(0, 5, (3, 4, 4))
    chances, values = solve_regularised_assignments(weights, kind, beta)
    f, slope = {
        "entropy": (lambda x: -beta * x * np.log(x), lambda x: -beta * (np.log(x) + 1)),
        "log": (lambda x: beta * np.log(x), lambda x: beta / x),
        "inv": (lambda x: -beta / x, lambda x: beta / x**2),
    }[kind]
    for w, x, value in zip(weights, chances, values, strict=True):
        assert x.sum(axis=0) == pytest.approx(np.ones(4), abs=1e-9)
        assert x.sum(axis=1) == pytest.approx(np.ones(4), abs=1e-9)
        net = w + slope(x)
        crossed = net[0, 0] + net[1:, 1:] - net[0, 1:] - net[1:, 0, None]
        assert np.abs(crossed).max() <= 1e-6 * (1 + np.abs(net).max())
        assert value == pytest.approx((w * x + f(x)).sum(), abs=1e-7)


def test_a_small_weight_ends_near_the_best_assignment():
    rng = np.random.default_rng(1)
    weights = rng.uniform(0, 50, (4, 12, 12))
    chances, _ = solve_regularised_assignments(weights, "entropy", 0.05)
    assert chances.max(axis=2).min() > 0.5


def test_sampled_assignments_follow_the_lottery_probabilities():
    chances = solve_regularised_assignments(
        np.random.default_rng(0).uniform(0, 2, (1, 4, 4)), "entropy", 1.0
    )[0][0]
    counts = np.zeros((4, 4))
    for number in (np.arange(400) + 0.5) / 400:
        counts[np.arange(4), sample_assignment(chances, number)] += 1 / 400
    assert np.abs(counts - chances).max() < 0.01


def test_two_pairs_bid_what_the_closed_form_says():
    """Test that bids in a symmetric two-by-two matching converge to their closed-form equilibrium.

    If all agents bid c, each pays 2 beta log cosh(c / (4 beta)). At equilibrium this equals one token.
    """
    sides, beta = [["a00", "a01"], ["a02", "a03"]], 0.5
    scores = [[0.0, 1.0], [0.0, 1.0], [1.0, 0.0], [1.0, 0.0]]
    more = {"regulariser": "entropy", "beta": beta, "rule": "mult"}
    results, again = play(nx.cycle_graph(4), scores, sides, rounds=200, **more)
    expected = 4 * beta * math.acosh(math.exp(1 / (2 * beta)))
    for agent, result in results.items():
        assert result.bids[180] / 2**20 == pytest.approx(expected, abs=1e-3)
        assert result.allocation == pytest.approx((0.5, 0.5), abs=1e-6)
        assert result.mark == again.expected_hash()
        assert result.spent == pytest.approx(again.total_charge(agent), abs=1e-9)


@pytest.mark.extended("takes over a quarter of a second")
def test_common_ranks_on_both_sides_give_everybody_an_equal_chance_of_everybody():
    ranks = [k / 2 for k in range(3)]
    sides = [["a00", "a01", "a02"], ["a03", "a04", "a05"]]
    more = {"regulariser": "entropy", "beta": 0.3, "rule": "mult"}
    results, _ = play(nx.cycle_graph(6), [ranks] * 6, sides, rounds=150, **more)
    for result in results.values():
        assert result.allocation == pytest.approx((1 / 3,) * 3, abs=0.02)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("kind", ["entropy", "log", "inv"])
def test_no_false_report_beats_the_certificate_of_a_lottery(kind):
    scores = np.random.default_rng(6).random((4, 4)).tolist()
    more = {"regulariser": kind, "beta": 0.2, "rule": "mult"}
    results, again = play(nx.cycle_graph(4), scores, rounds=30, **more)
    result = results["a01"]
    assert again.bound_deviation_gain("a01").bound == pytest.approx(result.bound, abs=1e-9)
    assert again.best_misreport_gain("a01", 5, 0) <= result.bound + 1e-6
    assert result.spent <= result.budget
