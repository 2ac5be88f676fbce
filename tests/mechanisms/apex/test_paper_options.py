"""Test APEX with a budget for each agent, and with a regulariser that changes with the round."""

from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.mechanisms.apex.problems import Anchored, Items, Voting
from vicinal._cli.entry_point import main
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.run_files.final_reports import read_final_reports
from vicinal.topologies import ScenarioError

SCORES = {"a": [1.0, 0.0, 0.0], "b": [1.0, 0.625, 0.0], "c": [0.0, 1.0, 0.0]}
UTILITIES = np.array(list(SCORES.values()))
BUDGETS = {"a": 2.0, "b": 1.0, "c": 0.5}


@pytest.fixture
def run(tmp_path_factory):
    def run_in_lockstep(mechanism, scores=SCORES, **keys):
        inputs = {"utilities" if isinstance(mechanism, str) else "private": scores}
        if mechanism == "apex-voting":
            inputs["environment"] = {"alternatives": 3}
        return vicinal.run(
            nx.complete_graph(scores),
            agent=mechanism,
            overrides={f"mechanism.{key}": value for key, value in {"rounds": 30, **keys}.items()},
            lockstep=True,
            plot=False,
            out=tmp_path_factory.mktemp("apex") / "run",
            warn=lambda text: None,
            **inputs,
        )

    return run_in_lockstep


def read_trace(result, name):
    """Return a measurement as an array (bidding rounds, agents)."""
    return read_record(result.run_dir).series(name)[1]


def get_check(result, name):
    return next(check for check in result.checks if check.name == name)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mechanism", ["apex-voting", "apex-allocation"])
@pytest.mark.parametrize("budget", [1.0, 0.1])
def test_equal_budgets_give_the_bits_of_one_common_budget(run, mechanism, budget):
    common = run(mechanism, budget=budget)
    listed = run(mechanism, token_budgets=dict.fromkeys(SCORES, budget))
    assert listed.numbers == common.numbers


def test_equal_budgets_give_the_same_bits_with_an_own_optimiser(run):
    common = run(Voting, rounds=10)
    listed = run(Voting, rounds=10, token_budgets=dict.fromkeys(SCORES, 1.0))
    assert {key: listed.numbers[key] for key in common.numbers} == common.numbers


def competitive_equilibrium():
    """Return the lotteries at the prices (p, 0.625 p, 0), at which b is indifferent and all tokens are spent.

    Agent a buys only the first item, c only the second, and b the rest of both.
    """
    price = sum(BUDGETS.values()) / 1.625
    first, second = BUDGETS["a"] / price, BUDGETS["c"] / (0.625 * price)
    return {
        "a": [first, 0.0, 1 - first],
        "b": [1 - first, 1 - second, first + second - 1],
        "c": [0.0, second, 1 - second],
    }


@pytest.mark.extended("takes over a quarter of a second")
def test_unequal_budgets_reach_the_competitive_equilibrium_of_these_incomes(run):
    result = run("apex-allocation", token_budgets=BUDGETS, rounds=1000)
    assert result.passed
    # The mean includes the first rounds, in which the bids still adapt.
    for agent, lottery in competitive_equilibrium().items():
        assert result.allocation[agent] == pytest.approx(lottery, abs=0.02)
        assert 0.98 <= result.spent[agent] / (1000 * BUDGETS[agent]) <= 1.0
    assert result.delta < 0.02


@pytest.mark.extended("takes over a quarter of a second")
def test_an_own_optimiser_shares_a_contested_item_in_the_ratio_of_the_budgets(run):
    result = run(Items, {"a": [1.0, 0.0], "b": [1.0, 0.0]}, token_budgets={"a": 3.0, "b": 1.0}, rounds=200)
    assert result.passed
    assert result.allocation["a"][0] == pytest.approx(0.75, abs=0.03)
    assert 570 < result.spent["a"] <= 600
    assert 190 < result.spent["b"] <= 200


def test_equal_treatment_compares_only_agents_with_the_same_budget(run):
    scores = {agent: [1.0, 0.0, 0.0] for agent in "abc"}
    result = run("apex-allocation", scores, token_budgets={"a": 2, "b": 1, "c": 1}, rounds=200)
    assert result.allocation["a"][0] == pytest.approx(0.5, abs=0.03)
    assert get_check(result, "equal-treatment").verdict == "pass"
    assert result.unequal == ["b", "c"]


def test_the_tally_is_not_checked_if_budgets_differ(run):
    scores = {"a": [1.0, 0.0, 0.0], "b": [0.0, 1.0, 0.0], "c": [0.0, 1.0, 0.0]}
    result = run("apex-voting", scores, token_budgets={"a": 10, "b": 1, "c": 1}, rounds=100)
    assert result.allocation["a"][0] > result.allocation["a"][1]
    assert get_check(result, "tally").verdict == "not checked"
    assert result.passed


def softmax(support, beta):
    weights = np.exp((support - support.max()) / beta)
    return weights / weights.sum()


def entropy(lottery):
    return -(lottery * np.log(lottery)).sum()


def settle_round(bids, maximise, utilities_of, regulariser):
    """Return the outcome and the charges of one round of Algorithm 1."""
    outcome = maximise(bids)
    charges = []
    for others in bids * (1 - np.eye(len(bids))):
        best, actual = (others @ utilities_of(x) + regulariser(x) for x in (maximise(others), outcome))
        charges.append(best - actual)
    return outcome, np.array(charges)


def settle_vote(bids, beta, anchor=1.0):
    return settle_round(
        bids,
        lambda weights: softmax(weights @ UTILITIES + beta * np.log(anchor), beta),
        lambda lottery: UTILITIES @ lottery,
        lambda lottery: beta * (entropy(lottery) + (lottery * np.log(anchor)).sum()),
    )


def settle_assignment(bids, beta):
    def sinkhorn(weights):
        chances = np.exp(weights[:, None] * UTILITIES / beta)
        for _ in range(300):
            chances /= chances.sum(axis=0)
            chances /= chances.sum(axis=1, keepdims=True)
        return chances

    return settle_round(bids, sinkhorn, lambda x: (UTILITIES * x).sum(axis=1), lambda x: beta * entropy(x))


@pytest.mark.extended("takes over a quarter of a second")
def test_a_vote_with_a_falling_weight_has_the_trace_of_a_plain_loop(run):
    keys = {"rule": "add", "eta": 0.1, "start": 1.0, "beta": 4.0, "final_beta": 1.0}
    result = run("apex-voting", token_budgets=BUDGETS, **keys)
    bids, trace, lotteries = np.ones(3), [], []
    for t, beta in enumerate(np.geomspace(4.0, 1.0, 30)):
        lottery, charges = settle_vote(bids, beta)
        trace.append((bids, charges))
        lotteries.append(lottery)
        bids = bids + 0.1 / np.sqrt(1 + (t + 1) / 50) * (np.array(list(BUDGETS.values())) - charges)
    # Agents round their bids to multiples of 2^-20.
    assert read_trace(result, "bid") == pytest.approx(np.array(trace)[:, 0], abs=1e-5)
    assert read_trace(result, "charge") == pytest.approx(np.array(trace)[:, 1], abs=1e-5)
    assert result.allocation["a"] == pytest.approx(np.mean(lotteries, axis=0), abs=1e-5)
    assert main(["check", str(result.run_dir)]) == 0


@pytest.mark.extended(but=["apex-voting-keys0-settle_vote-<lambda>"])
@pytest.mark.parametrize(
    ("mechanism", "keys", "settle", "own_lottery"),
    [
        ("apex-voting", {"rule": "root"}, settle_vote, lambda outcome: outcome),
        ("apex-allocation", {"regulariser": "entropy"}, settle_assignment, lambda outcome: outcome[1]),
    ],
)
def test_charges_and_certificates_use_the_weight_of_each_round(run, mechanism, keys, settle, own_lottery):
    result = run(mechanism, token_budgets=BUDGETS, beta=4.0, final_beta=1.5, rounds=6, **keys)
    bids, betas = read_trace(result, "bid"), np.geomspace(4.0, 1.5, 6)
    assert result.passed
    assert read_trace(result, "charge") == pytest.approx(
        np.array([settle(*round_)[1] for round_ in zip(bids, betas, strict=True)]), abs=1e-7
    )
    # The best constant bid of agent b spends its whole budget, and gains the regret that it reported.
    bids[:, 1] = read_final_reports(Path(result.run_dir), list(SCORES))["b"]["result"]["best"]
    outcomes, charges = zip(*map(settle, bids, betas), strict=True)
    assert np.sum(charges, axis=0)[1] == pytest.approx(6 * BUDGETS["b"], rel=5e-3)  # bisection has 14 steps
    utility = np.mean([own_lottery(outcome) @ UTILITIES[1] for outcome in outcomes])
    assert utility - result.utilities["b"] == pytest.approx(result.regrets["b"], abs=1e-7)
    result.plot("certificates", out=Path(result.run_dir, "certificates.png"))


def test_an_own_regulariser_may_depend_on_the_round_and_on_earlier_outcomes(run):
    result = run(Anchored, rounds=12)
    lotteries = []
    for t, (bids, charges) in enumerate(
        zip(read_trace(result, "bid"), read_trace(result, "charge"), strict=True)
    ):
        anchor = np.mean(lotteries, axis=0) if lotteries else 1.0
        lottery, expected = settle_vote(bids, 5.0 / (t + 1), anchor)
        lotteries.append(lottery)
        assert charges == pytest.approx(expected, abs=1e-9)
    assert len(lotteries) == 12
    assert result.allocation["a"] == pytest.approx(np.mean(lotteries, axis=0))


@pytest.mark.parametrize(
    ("mechanism", "keys", "message"),
    [
        ("apex-voting", {"token_budgets": {"a": 1, "b": 2, "x": 1}}, "has no entry for c"),
        (Voting, {"token_budgets": {"a": 1.0}}, "has no entry for b"),
        (Voting, {"token_budgets": BUDGETS | {"c": 0.0}}, "token_budgets.c: got 0"),
        ("apex-voting", {"token_budgets": BUDGETS | {"c": -1}}, "token_budgets.c"),
        ("apex-voting", {"token_budgets": BUDGETS | {"c": 1e-4}}, "within a factor of 1000"),
        ("apex-voting", {"token_budgets": BUDGETS, "rule": "total"}, "expected a bidding rule"),
        ("apex-allocation", {"final_beta": 1.0}, "without mechanism.regulariser"),
    ],
)
def test_unusable_options_are_refused(run, mechanism, keys, message):
    with pytest.raises(ScenarioError, match=message):
        run(mechanism, **keys)
