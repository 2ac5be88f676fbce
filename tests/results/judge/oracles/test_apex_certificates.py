"""The certificates of APEX and its distances from an equilibrium, worked out from the agents' bids."""

from functools import cache
from itertools import permutations

import numpy as np
import pytest
from scipy.optimize import brentq, linprog
from scipy.special import rel_entr, softmax

from tests.results.judge.altered_runs import build_scenario, play
from tests.results.judge.oracles.comparing import AGENTS, assert_numbers, by_agent

ROUNDS = 12
BUDGET = 3.0  # tokens in each round
# Fractions of 64 are exact in the agents' fixed-point numbers.
UTILITIES = np.array([[64, 0, 9, 47], [64, 38, 0, 25], [64, 35, 0, 58], [64, 0, 21, 50]]) / 64
ASSIGNMENTS = np.array(list(permutations(range(4))))


@cache
def play_bids(mechanism, **settings):
    """Return the result, and the bids in tokens by round and agent."""
    scenario = build_scenario(mechanism)
    scenario["mechanism"] = {"name": mechanism, "rounds": ROUNDS, "budget": BUDGET, **settings}
    scenario["environment"]["scores"] = dict(zip(AGENTS, UTILITIES.tolist(), strict=True))
    if mechanism == "apex-voting":
        scenario["environment"]["alternatives"] = 4
    run = play(scenario)
    bids = np.transpose([run.reports[agent]["result"]["bids"] for agent in AGENTS])
    return run.judge(), BUDGET * bids / 2**20


@pytest.mark.parametrize("voter", range(4))
def test_a_voter_s_certificate_is_the_gain_of_the_bid_that_spends_its_budget(voter):
    beta = 40.0  # large enough for the budget to bind
    result, bids = play_bids("apex-voting", beta=beta)
    own = UTILITIES[voter]
    others = bids @ UTILITIES - np.outer(bids[:, voter], own)

    def lotteries(bid):
        return softmax((others + np.outer(bid, own)) / beta, axis=1)

    def charge(bid):
        return beta * rel_entr(lotteries(bid), lotteries(0.0)).sum()

    best = brentq(lambda bid: charge(bid) - BUDGET * ROUNDS, 0.0, 1e4)
    gain = ((lotteries(best) - lotteries(bids[:, voter])) @ own).mean()
    agent = AGENTS[voter]
    reported = [result.spent[agent], result.regrets[agent], result.bounds[agent]]
    assert reported == pytest.approx([charge(bids[:, voter]), gain, gain], rel=1e-5)


def settle(bids):
    """Try all assignments. Return the best as a matrix, and each agent's VCG price for each item."""
    values = bids * UTILITIES[range(4), ASSIGNMENTS]
    others = values.sum(axis=1, keepdims=True) - values
    left = np.array([[others[ASSIGNMENTS[:, k] == item, k].max() for item in range(4)] for k in range(4)])
    return np.eye(4)[ASSIGNMENTS[values.sum(axis=1).argmax()]], left.max(axis=1, keepdims=True) - left


def buy_lotteries(utilities, prices):
    """Return the best mean utility within the budget. Each row of ``prices`` is a round."""
    rounds = len(prices)
    one_item_each = np.kron(np.eye(rounds), np.ones(4))
    best = linprog(
        -np.tile(utilities, rounds), [prices.ravel()], [BUDGET * rounds], one_item_each, np.ones(rounds)
    )
    return -best.fun / rounds


def test_the_certificates_of_an_allocation_equal_a_linear_program():
    result, bids = play_bids("apex-allocation", start=15.0)
    assigned, prices = np.stack([settle(row) for row in bids], axis=1)
    reached = (assigned.mean(axis=0) * UTILITIES).sum(axis=1)
    gains = [buy_lotteries(UTILITIES[k], prices[:, k]) - reached[k] for k in range(4)]
    assert_numbers(
        result,
        spent=by_agent((assigned * prices).sum(axis=(0, 2)), AGENTS),
        bounds=by_agent(gains, AGENTS),
        regrets=by_agent(gains, AGENTS),
        certificate=max(gains),
    )


def test_the_distances_of_the_second_half_from_a_competitive_equilibrium():
    result, bids = play_bids("apex-allocation", start=15.0)
    late = bids[ROUNDS // 2 :]
    chances = np.mean([settle(row)[0] for row in late], axis=0)
    best, personal_prices = settle(late.mean(axis=0))
    prices = (best * personal_prices).sum(axis=0)
    # Lower prices only add to the shortfalls, so take the highest that all can pay, in steps of 1 / 200.
    prices *= min(1.0, np.floor(200 * BUDGET / (chances @ prices).max()) / 200)
    delta = max(buy_lotteries(UTILITIES[k], prices[None]) - chances[k] @ UTILITIES[k] for k in range(4))
    support = (late.mean(axis=0) * ((best - chances) * UTILITIES).sum(axis=1)).mean()
    assert min(delta, support) > 0.01
    assert_numbers(result, delta=delta, support=support)
