"""A fault in code that APEX's agents share with the replay fails the run, by the scores as stated."""

import inspect
import textwrap

import pytest

import vicinal
from vicinal.mechanisms.apex._protocol import highest_total, market
from vicinal.mechanisms.apex._protocol.assignment_protocol import normalised_preferences
from vicinal.mechanisms.apex._protocol.fixed_point import normalise_scores
from vicinal.mechanisms.apex._protocol.market import AssignmentMarket
from vicinal.mechanisms.apex._protocol.schema import list_candidates
from vicinal.mechanisms.apex._protocol.voting import include_excluded

VOTING = {"name": "apex-voting", "rule": "steady", "rounds": 10}
ALLOCATION = {"name": "apex-allocation", "rounds": 4}
MATCHING = {"name": "apex-matching", "rounds": 4}
SCORES = {0: [9, 6, 0], 1: [8, 7, 1], 2: [9, 5, 3]}
VOTE = VOTING, {"alternatives": ["x", "y", "z"], "scores": SCORES}
VOTE_WITHOUT_Y = VOTING, {**VOTE[1], "excluded": ["y"]}
TOTAL_WITHOUT_X = {"name": "apex-voting", "rule": "total"}, {**VOTE[1], "excluded": ["x"]}
ROOMS = ALLOCATION, {"scores": {0: [9, 1, 0], 1: [0, 9, 1], 2: [1, 0, 9]}}
EQUAL_ROOMS = ALLOCATION, {"scores": {agent: [9, 1, 0] for agent in range(3)}}
PAIRS = MATCHING, {"side": [0], "scores": {0: [4, 5], 1: [1], 2: [2]}, "alone": {0: 0, 1: 0, 2: 0}}


def decide(mechanism, environment):
    return vicinal.run([(0, 1), (1, 2)], mechanism, environment=environment, lockstep=True, out=False)


@pytest.fixture
def plant(monkeypatch):
    """Return a function that changes a line of a function, wherever that has been imported."""

    def change(function, old, new):
        source, scope = textwrap.dedent(inspect.getsource(function)), {}
        assert old in source
        exec("from __future__ import annotations\n" + source.replace(old, new), function.__globals__, scope)
        monkeypatch.setattr(function, "__code__", scope[function.__name__].__code__)
        market.get_cached_market.cache_clear()

    yield change
    market.get_cached_market.cache_clear()


REVERSED = normalise_scores, "(v - low) / span", "(low + span - v) / span"
NEIGHBOURS_DRAW = AssignmentMarket.assigned_matrix_index, "column[k] if", "column[k - 1] if"
FAULTS = {
    "reversed votes": (VOTE, REVERSED, "bids with the utility 0 for outcome 0, but its scores give 1"),
    "reversed partners": (PAIRS, REVERSED, "but its scores give"),
    # Everybody gets its favourite, whose utility stays 1.
    "a wrong second choice": (ROOMS, (*REVERSED[:2], "((v - low) / span) ** 2"), "its scores give 0.111111"),
    "another's row": (
        ROOMS,
        (AssignmentMarket._lay_out_items, "self.own[i] =", "self.own[len(agents) - 1 - i] ="),
        "agent 0 bids with the utility 0.111111 for outcome 0, but its scores give 1",
    ),
    "another's column": (
        PAIRS,
        (market._utilities_for_present_partners, "row[names.index(agent)]", "row[names[::-1].index(agent)]"),
        "agent 0",
    ),
    "no score for being alone": (
        PAIRS,
        (normalised_preferences, 'private.get("alone", min(scores))', "min(scores)"),
        "agent 0 bids with the utility 0 for outcome 0, but its scores give 0.8",
    ),
    "a lottery in another order": (
        ROOMS,
        (AssignmentMarket.lottery_in_outcome_order, ", lottery,", ", (lottery + lottery[::-1]) / 2,"),
        "agent 0 reports the utility 1, but its scores give its lottery 0.5",
    ),
    "a shifted exclusion": (
        VOTE_WITHOUT_Y,
        (include_excluded, "insert(k, 0.0)", "insert(k + 1, 0.0)"),
        "gives an excluded alternative a chance",
    ),
    "a neighbour's draw": (ROOMS, NEIGHBOURS_DRAW, "has drawn an outcome whose chance is 0"),
    "one item for all": (EQUAL_ROOMS, (*NEIGHBOURS_DRAW[:2], "column[0] if"), "conflicts with the others"),
}


@pytest.mark.parametrize(("problem", "fault", "mistake"), FAULTS.values(), ids=FAULTS)
def test_a_fault_that_the_replay_repeats_fails_the_run(plant, problem, fault, mistake):
    assert decide(*problem).passed
    plant(*fault)
    result = decide(*problem)
    assert not result.passed
    assert mistake in result.mistake


@pytest.mark.parametrize(
    ("fault", "check"),
    [
        ((list_candidates, 'private_input.get("excluded", ())', "()"), "feasibility"),
        ((highest_total.list_scores, "float(score)", "-float(score)"), "efficiency"),
    ],
)
def test_the_highest_total_is_that_of_the_stated_scores(plant, fault, check):
    assert decide(*TOTAL_WITHOUT_X).passed
    plant(*fault)
    assert check in {found.name for found in decide(*TOTAL_WITHOUT_X).checks if found.verdict == "fail"}


@pytest.mark.parametrize("scores", [[5, 5, 5], [0, 0, 0], [1e15, 1e15 + 1, 1e15 + 3], [-1e308, 0, 1e308]])
def test_equal_and_extreme_scores_pass(scores):
    assert decide(VOTING, {**VOTE[1], "scores": {**SCORES, 0: scores}}).passed
