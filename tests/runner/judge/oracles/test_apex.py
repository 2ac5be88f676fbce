"""The numbers of votes, allocations and matchings without money."""

import numpy as np
import pytest
from scipy.optimize import linear_sum_assignment

from tests.runner.judge.altered_runs import build_scenario, play, play_split, play_whole
from tests.runner.judge.oracles.comparing import (
    AGENTS,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
)

MECHANISMS = ["apex-voting", "apex-allocation", "apex-matching"]
BUDGET = 12.0  # one token in each round
SCORES = np.array([[9.0, 1.0, 2.0, 7.0], [8.0, 6.0, 3.0, 5.0], [2.0, 7.0, 4.0, 11.0], [10.0, 4.0, 6.0, 8.5]])


@each_seed
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_the_summary_of_the_reports(mechanism, seed):
    honest = run = play_split(mechanism)
    utility, spent, regret, bound = np.random.default_rng(seed).uniform(0.0, [1, 16, 1, 1], (4, 4)).T
    for k, agent in enumerate(AGENTS):
        run = run.with_fields([agent], utility=utility[k], spent=spent[k], regret=regret[k], bound=bound[k])
    result = run.judge()
    assert_numbers(
        result,
        utilities=by_agent(utility, AGENTS),
        spent=by_agent(spent, AGENTS),
        regrets=by_agent(regret, AGENTS),
        bounds=by_agent(bound, AGENTS),
        utility=utility.mean(),
        certificate=bound.max(),
    )
    errors = [utility - honest.read("utility", AGENTS), (spent - honest.read("spent", AGENTS)) / BUDGET]
    expected = {
        "welfare": utility.sum(),
        "least utility": utility.min(),
        "regret": regret.max(),
        "bound": bound.max(),
        "budget": max(0.0, spent.max() / BUDGET - 1),
        "reports": np.abs(errors).max(),
    }
    assert_check_numbers(result, expected)


@pytest.mark.parametrize(("lottery", "error"), [((0.5, 0.7), 0.2), ((0.5, 0.2), 0.3), ((1.4, -0.4), 0.4)])
def test_the_error_of_a_lottery(lottery, error):
    run = play_whole("apex-allocation").with_fields(["a3"], allocation=(*lottery, 0.0, 0.0))
    assert_check_numbers(run.judge(), {"feasibility": error})


def play_scores(mechanism, **settings):
    scenario = build_scenario(mechanism) | {"mechanism": {"name": mechanism, **settings}}
    scenario["environment"]["scores"] = dict(zip(AGENTS, SCORES.tolist(), strict=True))
    if mechanism == "apex-voting":
        scenario["environment"]["alternatives"] = 4
    return play(scenario)


def find_best_total(mechanism, scores):
    if mechanism == "apex-voting":
        return scores.sum(axis=0).max()
    return scores[linear_sum_assignment(scores, maximize=True)].sum()


@pytest.mark.parametrize("mechanism", MECHANISMS[:2])
def test_the_welfare_of_lotteries(mechanism):
    utilities = (SCORES - SCORES.min(axis=1, keepdims=True)) / np.ptp(SCORES, axis=1, keepdims=True)
    result = play_scores(mechanism, rounds=12).judge()
    reached = (utilities * [result.allocation[agent] for agent in AGENTS]).sum()
    assert_numbers(result, welfare=reached, optimal_welfare=find_best_total(mechanism, utilities))


@pytest.mark.parametrize(
    ("mechanism", "drawn", "infeasible"),
    [
        ("apex-voting", [0, 0, 0, 0], []),
        ("apex-voting", [3, 0, 3, 3], ["a2"]),
        ("apex-allocation", [3, 2, 1, 0], []),
        ("apex-allocation", [0, 1, 3, 0], ["a1", "a4"]),
    ],
)
def test_the_total_score(mechanism, drawn, infeasible):
    honest = run = play_scores(mechanism, rule="total")
    for agent, outcome in zip(AGENTS, drawn, strict=True):
        run = run.with_fields([agent], drawn=outcome)
    scores = SCORES[range(4), drawn]
    best = find_best_total(mechanism, SCORES)
    result = run.judge()
    assert_numbers(
        result, scores=by_agent(scores, AGENTS), optimal_welfare=best, infeasible=infeasible, tie=False
    )
    expected = {
        "efficiency": abs(best - scores.sum()),
        "feasibility": len(infeasible),
        "reports": (honest.read("drawn", AGENTS) != drawn).sum(),
    }
    assert_check_numbers(result, expected)
