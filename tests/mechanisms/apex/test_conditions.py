"""Test APEX with scores of very different sizes, and with faults that agents and judge share.

A fault that affects only some rounds can remain unnoticed. Testing a round costs as much as solving it, so
the judge tests one in 50.
"""

import random
from dataclasses import replace

import numpy as np
import pytest

import vicinal
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal.mechanisms.apex._protocol import market, regularised
from vicinal.mechanisms.apex._protocol.assignment_bidders import BiddingHistory
from vicinal.mechanisms.apex._protocol.beta_schedule import BetaSchedule

SCORES = {0: [3, 1, 0], 1: [4, 3, 0], 2: [5, 1, 2]}
PARTNERS = {"side": [0], "scores": {0: [4, 5], 1: [1], 2: [2]}, "alone": {0: 0, 1: 0, 2: 0}}
ALLOCATION = {"name": "apex-allocation", "rounds": 4}
SMOOTH = {**ALLOCATION, "rounds": 2, "regulariser": "entropy", "beta": 0.5}
VOTE = {"name": "apex-voting", "rule": "steady", "rounds": 10}


def decide(mechanism, environment, out=False):
    return vicinal.run(
        [(0, 1), (1, 2)], mechanism, environment=environment, lockstep=True, plot=False, out=out
    )


def vote_without_x(score_of_x, out=False):
    scores = {0: [score_of_x, 0, 5], 1: [score_of_x, 1, 9], 2: [score_of_x, 0, 7]}
    return decide(VOTE, {"alternatives": ["x", "y", "z"], "excluded": ["x"], "scores": scores}, out)


@pytest.fixture
def patch(monkeypatch):
    """Return ``monkeypatch.setattr``, and keep solved rounds from passing between tests."""
    caches = (market.solve_round, regularised.solve_regularised_round)
    for cache in caches:
        cache.cache_clear()
    yield monkeypatch.setattr
    for cache in caches:
        cache.cache_clear()


@pytest.mark.parametrize("score_of_x", [-20, 1000, -1e12])
def test_the_scores_of_an_excluded_alternative_change_nothing(score_of_x):
    result = vote_without_x(score_of_x)
    assert result.passed
    assert not result.notices
    assert result.allocation == vote_without_x(1).allocation


@pytest.mark.parametrize("score_of_x", [1e4, -1e4])
def test_the_plot_of_a_vote_ignores_excluded_scores_too(tmp_path, score_of_x):
    result = vote_without_x(score_of_x, tmp_path / "run")
    assert read_last_certificates(tmp_path / "run") == pytest.approx(list(result.bounds.values()), abs=1e-6)


def read_last_certificates(directory):
    run = load_recorded_run(directory)
    certificates, *_ = vicinal.open_run(directory).quantities
    _, bounds, _ = certificates.read(run.record, run.loaded.game(), None)
    return bounds[-1]


IMPOSSIBLE_ITEM = [{"capacities": [1, 1, 1, 0]}, {"forbidden": {"0": ["4"], "1": ["4"], "2": ["4"]}}]


def assign_without_the_last(impossible, score, out=False):
    scores = {0: [9, 6, 5, score], 1: [9, 7, 5, 5], 2: [9, 8, 5, 5]}
    return decide({**ALLOCATION, "rounds": 20}, {"scores": scores, **impossible}, out)


@pytest.mark.parametrize("impossible", IMPOSSIBLE_ITEM, ids=["closed", "forbidden"])
@pytest.mark.parametrize("score", [-30, 1000, -1e12])
def test_the_score_of_an_item_that_an_agent_cannot_get_changes_nothing(impossible, score):
    result, plain = assign_without_the_last(impossible, score), assign_without_the_last(impossible, 5)
    assert result.passed
    assert not result.notices
    assert (result.allocation, result.bounds) == (plain.allocation, plain.bounds)


@pytest.mark.parametrize("impossible", IMPOSSIBLE_ITEM, ids=["closed", "forbidden"])
def test_an_assignment_is_checked_and_plotted_without_the_impossible_item(tmp_path, impossible):
    result = assign_without_the_last(impossible, -30, tmp_path / "run")
    assert "fail" not in {
        check.verdict for check in result.family.verify(load_recorded_run(tmp_path / "run"))
    }
    assert read_last_certificates(tmp_path / "run") == pytest.approx(list(result.bounds.values()), abs=1e-6)


def match_without_a_pair(side, score):
    scores = {0: [9, score], 1: [9, 7], 2: [1, 2], 3: [score, 4]}
    pairs = {"side": side, "scores": scores, "alone": dict.fromkeys(scores, 0), "forbidden": {"0": ["3"]}}
    mechanism = {"name": "apex-matching", "rounds": 20}
    return vicinal.run([(0, 1), (1, 2), (2, 3)], mechanism, environment=pairs, lockstep=True, out=False)


@pytest.mark.parametrize("side", [[0, 1], [2, 3]])
def test_the_score_of_a_forbidden_partner_changes_nothing_beside_one_for_being_alone(side):
    result, plain = match_without_a_pair(side, -1000), match_without_a_pair(side, 0)
    assert result.passed
    assert (result.allocation, result.utilities) == (plain.allocation, plain.utilities)


@pytest.mark.parametrize(("low", "high", "count"), [(0, 0.4, 1), (0, 40, 0), (0.3, 0.1 + 0.2, 0)])
def test_scores_that_become_ties_get_a_notice(low, high, count):
    result = decide(ALLOCATION, {"scores": {**SCORES, 0: [1e6, low, high]}})
    assert ["count as ties" in notice for notice in result.notices] == [True] * count


@pytest.mark.parametrize(
    ("mechanism", "environment"),
    [(ALLOCATION, {"scores": SCORES}), ({**ALLOCATION, "name": "apex-matching"}, PARTNERS)],
)
def test_a_wrong_charge_fails_the_run(patch, mechanism, environment):
    assert decide(mechanism, environment).passed
    add_round = BiddingHistory.add_round

    def undercharge(history, bids):
        charges, utilities = add_round(history, bids)
        return [0.98 * charge for charge in charges], utilities

    patch(BiddingHistory, "add_round", undercharge)
    result = decide(mechanism, environment)
    assert not result.passed
    assert "but the others lose" in result.mistake


def test_an_assignment_that_is_not_optimal_fails_the_run(patch):
    solve = market.solve_assignment
    patch(market, "solve_assignment", lambda *a: replace(solve(*a), column=np.roll(solve(*a).column, 1)))
    assert "an exchange would raise" in decide(ALLOCATION, {"scores": SCORES}).mistake


def test_a_wrong_regularised_charge_fails_the_run(patch):
    solve = regularised.solve_regularised_assignments
    patch(
        regularised,
        "solve_regularised_assignments",
        lambda *a: (solve(*a)[0], solve(*a)[1] * 1.02),
    )
    assert "but the others lose" in decide(SMOOTH, {"scores": SCORES}).mistake


def test_a_wrong_weight_of_the_regulariser_fails_the_run(patch):
    patch(BetaSchedule, "at", lambda schedule, t: 1.02 * schedule.first)
    assert "do not maximise" in decide(SMOOTH, {"scores": SCORES}).mistake


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(
    ("mechanism", "environment"),
    [
        (VOTE, {"scores": SCORES}),
        (ALLOCATION, {"scores": SCORES}),
        ({**ALLOCATION, "name": "apex-matching"}, PARTNERS),
    ],
)
def test_units_of_scores_and_tokens_change_nothing(mechanism, environment, seed):
    rng = random.Random(seed)
    budget, *units = (10 ** rng.uniform(-6, 6) for _ in range(4))
    scores = {i: [units[i] * score for score in row] for i, row in environment["scores"].items()}
    result = decide({**mechanism, "budget": budget}, {**environment, "scores": scores})
    assert result.passed
    assert result.allocation == decide(mechanism, environment).allocation


@pytest.mark.extended("the bids need over a thousand rounds to run away")
@pytest.mark.parametrize(("rule", "count"), [("pace", 1), ("hold", 0), ("steady", 0)])
def test_an_allocation_far_from_the_market_gets_advice_that_works(rule, count):
    scores = dict(enumerate(np.random.default_rng(1).random((4, 4)).tolist()))
    mechanism = {**ALLOCATION, "rounds": 1500, "rule": rule}
    ring = [(0, 1), (1, 2), (2, 3), (3, 0)]
    result = vicinal.run(ring, mechanism, environment={"scores": scores}, lockstep=True, out=False)
    assert result.passed
    assert ['"hold" or "steady"' in notice for notice in result.notices] == [True] * count
