"""The lotteries, charges and certificates of matchings and regularised markets, worked out from the bids."""

from itertools import permutations

import numpy as np
import pytest
from scipy.optimize import brentq, linprog, minimize

from tests.results.judge.altered_runs import play
from tests.results.judge.oracles.comparing import assert_numbers, by_agent

ROUNDS = 4
BUDGET = 3.0  # tokens in each round
# Fractions of 64 are exact in the agents' fixed-point numbers. The last three agents are the second side.
UTILITIES = np.array([[64, 0, 9], [64, 38, 0], [64, 0, 50], [0, 64, 21], [47, 64, 0], [13, 64, 0]]) / 64
ASSIGNMENTS = np.array(list(permutations(np.eye(3)))).reshape(6, 9)
# SEATS[k] takes agent k's row or column from a flattened assignment.
SEATS = np.array([[0, 1, 2], [3, 4, 5], [6, 7, 8], [0, 3, 6], [1, 4, 7], [2, 5, 8]])
VALUES = np.einsum("ki,kij->kj", UTILITIES, np.eye(9)[SEATS])
MARGINS = np.eye(9)[SEATS[:5]].sum(axis=1)  # the sixth sum follows from these
# Each term with its derivative.
REGULARISERS = {
    "entropy": (lambda x: -x * np.log(x), lambda x: -1 - np.log(x)),
    "log": (np.log, lambda x: 1 / x),
    "inv": (lambda x: -1 / x, lambda x: x**-2),
}


def play_market(agents, **settings):
    """Return the result, and the bids in tokens by round and agent."""
    name, kind = ("apex-matching", "partners") if len(agents) == 6 else ("apex-allocation", "items")
    scenario = {
        "topology": {"edges": [[agents[0], other] for other in agents[1:]]},
        "environment": {"kind": kind, "scores": dict(zip(agents, UTILITIES.tolist(), strict=False))},
        "mechanism": {"name": name, "rounds": ROUNDS, "budget": BUDGET, **settings},
    }
    run = play(scenario)
    bids = np.transpose([run.reports[agent]["result"]["bids"] for agent in agents])
    return run.judge(), BUDGET * bids / 2**20


def test_a_matching_agrees_with_brute_force_and_a_linear_program():
    agents = "abcdef"
    cap = BUDGET * ROUNDS  # the default highest bid
    result, bids = play_market(agents, start=11.0)
    utilities = VALUES @ ASSIGNMENTS.T
    totals = bids @ utilities
    chosen = totals.argmax(axis=1)
    spent, gains, regrets = [], [], []
    for k, own in enumerate(utilities):
        others = totals - np.outer(bids[:, k], own)
        prices = others.max(axis=1, keepdims=True) - others
        one_each = np.kron(np.eye(ROUNDS), np.ones(len(ASSIGNMENTS)))
        best = linprog(-np.tile(own, ROUNDS), [prices.ravel()], [BUDGET * ROUNDS], one_each, np.ones(ROUNDS))
        spent.append(prices[range(ROUNDS), chosen].sum())
        gains.append(-best.fun / ROUNDS - own[chosen].mean())
        at_cap = (cap * own - prices).argmax(axis=1)
        affords_cap = prices[range(ROUNDS), at_cap].sum() <= BUDGET * ROUNDS
        regrets.append((own[at_cap] - own[chosen]).mean() if affords_cap else gains[-1])
    assert regrets != pytest.approx(gains)  # the cap holds some agent back
    assert min(max(spent[:3]), max(spent[3:]), max(gains[:3]), max(gains[3:])) > 0.01
    assert_numbers(
        result,
        allocation=dict(zip(agents, ASSIGNMENTS[chosen].mean(axis=0)[SEATS], strict=True)),
        utilities=by_agent(utilities[:, chosen].mean(axis=1), agents),
        optimal_welfare=utilities.sum(axis=0).max(),
        spent=by_agent(spent, agents),
        bounds=by_agent(gains, agents),
        regrets=by_agent(regrets, agents),
    )


def solve_rounds(weights, kind, betas):
    """Return each round's best lottery, and the value of its objective."""
    term, slope = REGULARISERS[kind]
    solutions = [
        minimize(
            lambda x, row: (-row @ x - term(x).sum(), -row - slope(x)),
            np.full(9, 1 / 3),
            args=(row,),
            jac=True,
            bounds=[(1e-9, 1)] * 9,
            constraints={"type": "eq", "fun": lambda x: MARGINS @ x - 1, "jac": lambda x: MARGINS},
            method="SLSQP",
            tol=1e-13,
        )
        for row in weights / betas[:, None]
    ]
    return np.array([best.x for best in solutions]), -betas * [best.fun for best in solutions]


@pytest.mark.parametrize(
    ("agents", "k", "kind", "beta", "final_beta"),
    [
        ("abc", 1, "entropy", 16.0, 4.0),
        ("abc", 0, "log", 2.0, 2.0),
        ("abc", 2, "inv", 0.5, 0.5),
        ("abcdef", 4, "entropy", 9.0, 9.0),
    ],
)
def test_a_regularised_market_agrees_with_a_general_solver(agents, k, kind, beta, final_beta):
    result, bids = play_market(agents, regulariser=kind, beta=beta, final_beta=final_beta)
    betas = np.geomspace(beta, final_beta, ROUNDS)
    own = VALUES[k]
    others = bids @ VALUES[: len(agents)] - np.outer(bids[:, k], own)
    _, without = solve_rounds(others, kind, betas)

    def settle(bid):
        lotteries, totals = solve_rounds(others + np.outer(bid, own), kind, betas)
        return lotteries.mean(axis=0), (without - totals + bid * (lotteries @ own)).sum()

    lottery, spent = settle(bids[:, k])
    best_bid = brentq(lambda bid: settle(bid)[1] - BUDGET * ROUNDS, 1.0, 60.0, xtol=1e-5)
    gain = (settle(best_bid)[0] - lottery) @ own
    assert gain > 0.01
    assert_numbers(
        result,
        allocation=dict(zip(agents, lottery[SEATS], strict=False)),
        utilities=by_agent(VALUES[: len(agents)] @ lottery, agents),
    )
    agent = agents[k]
    assert [result.spent[agent], result.bounds[agent]] == pytest.approx([spent, gain], abs=1e-5)
    # The agents find their best bid only to about a thousandth, and from below.
    assert gain - 1e-3 < result.regrets[agent] <= gain + 1e-5
