"""The numbers of private and public goods, from the closed form for quadratic utilities."""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest

from tests.runner.judge.altered_runs import build_scenario, build_split_scenario, play
from tests.runner.judge.oracles.comparing import (
    AGENTS,
    EVERYBODY,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
)
from vicinal.runner._judge.components import MembershipLog

# An amount x is worth THETA x^2 + SIGMA x. Each row is a component. The last agent sells.
THETA = np.array([[-1.5, -1.0, -0.8, -1.2], [-0.7, -1.1, -1.4, -0.9]])
SIGMA = np.array([[8.0, 9.0, 5.0, 30.0], [12.0, 14.0, 11.0, -9.0]])
CAPACITY = 3.0  # of each component


def with_utilities(scenario, agents):
    pairs = zip(agents, THETA.ravel().tolist(), SIGMA.ravel().tolist(), strict=False)
    scenario["utilities"]["agents"] = {i: {"theta": theta, "sigma": sigma} for i, theta, sigma in pairs}
    if "capacities" in scenario["environment"]:
        scenario["environment"]["capacities"] = [CAPACITY * len(agents) / 4]
    return scenario


@cache
def play_goods(mechanism):
    return play(with_utilities(build_split_scenario(mechanism), EVERYBODY))


def share_efficiently(theta, sigma):
    """Return the shares of the capacity at which all marginal values are equal."""
    price = (CAPACITY + (sigma / (2 * theta)).sum()) / (1 / (2 * theta)).sum()
    return (price - sigma) / (2 * theta)


def largest_relative_error(actual, expected):
    return (abs(actual - expected).max(axis=1) / abs(expected).max(axis=1)).max()


@each_seed
@pytest.mark.parametrize("mechanism", ["private-goods", "public-goods", "summary"])
def test_errors_welfare_and_taxes(mechanism, seed):
    run = play_goods(mechanism).scatter(seed, "allocation", "price", "tax")
    x, price, tax = (run.read(field, EVERYBODY).reshape(2, 4) for field in ("allocation", "price", "tax"))
    if mechanism == "public-goods":
        best = np.repeat(-SIGMA.sum(axis=1) / (2 * THETA.sum(axis=1)), 4).reshape(2, 4)
    else:
        best = np.array(list(map(share_efficiently, THETA, SIGMA)))
    best_price = SIGMA + 2 * THETA * best
    imbalance = abs(tax.sum()) / max(abs(tax).sum(), abs(price * x).sum())
    result = run.judge()
    assert_numbers(
        result,
        allocation=by_agent(x),
        prices=by_agent(price),
        taxes=by_agent(tax),
        optimal_allocation=by_agent(best),
        optimal_prices=by_agent(best_price),
        multiplier=[] if mechanism == "public-goods" else best_price[0, 0],
        price_error=largest_relative_error(price, best_price),
        tax_sum=tax.sum(),
        tax_scale=abs(tax).sum(),
        imbalance=imbalance,
        welfare=(THETA * x**2 + SIGMA * x).sum(),
        optimal_welfare=(THETA * best**2 + SIGMA * best).sum(),
        contraction_bound=run.read("bound", EVERYBODY).max(),
        play_rounds=run.read("play_rounds", EVERYBODY).max(),
    )
    assert_check_numbers(result, {"taxes": imbalance})
    # Components have their own tolerances, so make one of them wrong at a time.
    k, place = divmod(seed, 4)
    wrong = play_goods(mechanism).add(EVERYBODY[seed], "allocation", 0.3 * (-1) ** place).judge()
    assert_numbers(wrong, allocation_error=0.3 / abs(best[k]).max())
    assert_check_numbers(wrong, {"efficiency": 0.3 / abs(best[k]).max()})


@each_seed
def test_the_use_of_a_capacity_is_summed_over_the_components(seed):
    run = play_goods("summary").scatter(seed, "allocation")
    excess = max(0.0, run.read("allocation", EVERYBODY).sum() / (2 * CAPACITY) - 1)
    assert_check_numbers(run.judge(), {"shared-capacity": excess})


@pytest.mark.parametrize(
    ("agent", "share", "beyond"), [("a3", -0.3, 0.4), ("a4", 2.5, 0.5), ("a1", 1.0, 0.0)]
)
def test_the_violation_of_a_floor_or_ceiling(agent, share, beyond):
    scenario = with_utilities(build_scenario("summary"), AGENTS)
    run = play(scenario, {"environment.floor": 0.1, "environment.ceiling": 2.0})
    result = run.with_fields([agent], allocation=[share]).judge()
    assert_numbers(result, floors=dict.fromkeys(AGENTS, 0.1))
    assert_check_numbers(result, {"bounds": beyond / 2.0})  # the optimum gives a4 its ceiling


@pytest.mark.parametrize("error", [0.5, -0.5])
def test_the_error_of_a_vcg_tax(error):
    run = play(with_utilities(build_scenario("summary"), AGENTS), {"mechanism.payments": "vcg"})
    result = run.add("a3", "tax", error).add("a1", "tax", -error / 2).judge()
    assert_numbers(result, payment_error_agent="a3", payment_agents=4)
    assert_check_numbers(result, {"vcg-payoffs": 0.5 / result.payment_scale})


def test_an_agent_that_died_before_its_report_counts_for_the_optimum_but_not_for_the_welfare():
    run = play_goods("summary")
    reports = {agent: report for agent, report in run.reports.items() if agent != "a1"}
    result = replace(run, reports=reports, roll=MembershipLog(died={"a1": 9.0})).judge()
    best = np.array(list(map(share_efficiently, THETA, SIGMA)))
    welfare = (THETA * best**2 + SIGMA * best).ravel()[1:].sum()
    assert_numbers(result, welfare=welfare, optimal_welfare=welfare, allocation_error=0.0)
