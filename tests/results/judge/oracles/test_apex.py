"""The numbers of votes, allocations and matchings without money."""

import re
from types import SimpleNamespace

import numpy as np
import pytest
from scipy.optimize import linear_sum_assignment

from tests.results.judge.altered_runs import (
    build_scenario,
    build_split_scenario,
    play,
    play_apart,
    play_split,
    play_whole,
)
from tests.results.judge.oracles.comparing import (
    AGENTS,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
    find_check,
)
from vicinal.mechanisms.apex._evaluation import judge, total_judge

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


@pytest.mark.parametrize(
    ("rules", "limit"),
    [
        ({"rounds": 400, "lag": 1}, 2.5 / 20),
        ({"rounds": 100, "lag": 4}, 0.25),
        ({"rounds": 99, "lag": 1}, None),
    ],
)
def test_the_default_limit_of_the_certificate(rules, limit):
    assert play_whole("apex-allocation").measure(**rules)["max_gain"] == limit


@pytest.mark.parametrize("settings", [{"rounds": 4}, {"rule": "total"}])
def test_the_earliest_alarm_counts(settings):
    run = play_scores("apex-voting", **settings).with_fields(["a1"], alarm=(3, 1, "a1", "a2"))
    assert run.with_fields(["a3"], alarm=(2, 2, "a3", "a4")).measure()["alarm"] == [2, 2, "a3", "a4"]


def test_a_mistake_names_its_agent_and_field():
    assert "a3, utility" in play_whole("apex-voting").add("a3", "utility", 0.1).judge().mistake


def test_no_misreports_are_searched_on_bids_that_an_agent_did_not_see():
    numbers = play_whole("apex-voting").with_fields(["a3"], mark="0" * 32).measure(thorough=True)
    assert (numbers["differing"], numbers["tried"]) == (["a3"], 0)


@pytest.mark.parametrize(("agents", "examined", "tried"), [(7, 7, 301), (25, 25, 300), (26, 13, 312)])
def test_the_search_shares_300_misreports_among_at_most_25_agents(agents, examined, tried):
    replay = SimpleNamespace(
        agents=range(agents),
        best_misreport_gain=lambda agent, tries, seed: {2: 0.75, 4: 0.5}.get(agent, 0.0),
        bound_deviation_gain=lambda agent: SimpleNamespace(bound=0.125 if agent == 4 else 1.0),
    )
    expected = {"gain": 0.75, "excess": 0.375, "tried": tried, "tried_agents": examined}
    assert judge._search_profitable_misreports([replay]) == expected


def test_the_least_equal_pair_counts_under_the_bundled_rules():
    scores = dict(zip(AGENTS, [[2, 1, 0, 0]] * 2 + [[0, 0, 2, 1]] * 2, strict=True))
    run = play(build_scenario("apex-allocation"), {"environment.scores": scores, "mechanism.rounds": 2})
    run = run.with_fields(["a4"], bids=(1000, 1000))  # so a3 always gets their favourite
    assert_numbers(run.judge(), inequality=1.0, unequal=["a4", "a3"])
    assert run.measure(rule="own:Bidder")["inequality"] is None


def finish_under_version_0_1(run):
    """Return a run with the rules of that version, which had no revision."""
    finished = run.as_finished()
    del finished.game.rules["revision"]
    return finished


def test_version_0_1_numbered_partners_within_the_component():
    run = play_split("apex-matching")
    partners = {"a1": "a3", "a3": "a1", "a2": "a4", "a4": "a2"}
    assert run.judge().drawn_names == partners
    assert judge.name_drawn_outcomes(finish_under_version_0_1(run.with_fields(AGENTS, drawn=0))) == partners
    vote = play_whole("apex-voting").with_fields(AGENTS, drawn=1)
    assert judge.name_drawn_outcomes(finish_under_version_0_1(vote)) == dict.fromkeys(AGENTS, "2")


def play_totals(mechanism, scores, **environment):
    scenario = build_scenario(mechanism) | {"mechanism": {"name": mechanism, "rule": "total"}}
    scenario["environment"] |= {"scores": dict(zip(AGENTS, scores, strict=True)), **environment}
    return play(scenario)


@pytest.mark.parametrize(
    ("mechanism", "environment", "drawn", "infeasible"),
    [
        ("apex-voting", {"alternatives": 4, "excluded": ["2"]}, [1, 1, 1, 1], AGENTS),
        ("apex-allocation", {}, [0, -1, 3, 4], ["a2", "a4"]),
        ("apex-allocation", {"capacities": [2, 1, 1, 1]}, [0, 0, 1, 1], ["a3", "a4"]),
        ("apex-allocation", {"forbidden": {"a2": ["2"]}}, [0, 1, 2, 3], ["a2"]),
    ],
)
def test_outcomes_that_the_scenario_rules_out(mechanism, environment, drawn, infeasible):
    run = play_totals(mechanism, SCORES.tolist(), **environment)
    for agent, outcome in zip(AGENTS, drawn, strict=True):
        run = run.with_fields([agent], drawn=outcome)
    assert run.measure()["infeasible"] == infeasible


@pytest.mark.parametrize("seed", range(6))
def test_the_highest_total_of_a_matching_counts_both_sides(seed):
    scores = np.random.default_rng(seed).uniform(0.0, 9.0, (4, 2))
    best = find_best_total("apex-matching", scores[:2] + scores[2:].T)
    assert play_totals("apex-matching", scores.tolist()).judge().optimal_welfare == pytest.approx(
        best, abs=1e-13
    )


def test_a_partner_must_be_mutual_but_anybody_may_stay_alone():
    run = play_totals("apex-matching", [[1, 0], [0, 1]] * 2)
    assert run.with_fields(["a4"], drawn=2).measure()["infeasible"] == ["a2"]


def test_a_solver_that_misses_the_highest_total_is_not_believed(monkeypatch):
    run = play_scores("apex-allocation", rule="total")
    wrong = SimpleNamespace(column=np.arange(4), prices=np.zeros(4))
    monkeypatch.setattr(total_judge, "solve_assignment", lambda *problem: wrong)
    assert_numbers(run.judge(), optimal_welfare=SCORES.max(axis=1).sum())


@pytest.mark.parametrize(
    ("mechanism", "scores", "environment", "tied"),
    [
        ("apex-voting", [[0, 2, 1], [0, 1, 2]] * 2, {"alternatives": ["x", "y", "z"]}, r"among y\b.* z$"),
        ("apex-allocation", np.eye(4)[[0, 0, 2, 3]].tolist(), {}, "2 agents"),
    ],
)
def test_the_summary_tells_of_a_tie_and_of_manipulation(mechanism, scores, environment, tied):
    result = play_totals(mechanism, scores, **environment).judge()
    assert result.tie
    assert re.search(tied, result.outcome_summary[-2])
    assert "manipulated" in result.outcome_summary[-1]


def test_the_highest_total_is_not_checked_without_every_report():
    run = play_apart(
        build_split_scenario("apex-voting") | {"mechanism": {"name": "apex-voting", "rule": "total"}}
    )
    assert find_check(run.without("a2").judge(), "efficiency").verdict == "not checked"
