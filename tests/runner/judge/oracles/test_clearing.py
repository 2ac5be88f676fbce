"""The numbers of a clearing, from the closed form for generators with quadratic costs."""

from functools import cache

import numpy as np
import pytest

from tests.runner.judge.altered_runs import build_scenario, play
from tests.runner.judge.oracles.comparing import (
    AGENTS,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
)

LINEAR = np.array([3.0, 1.0, 4.0, 2.0])
QUADRATIC = np.array([1.0, 2.0, 0.5, 1.5])
DEMAND = 7.0


def cost(output):
    return LINEAR * output + QUADRATIC * output**2


@cache
def play_generators(demand):
    scenario = build_scenario("clearing")
    for agent, linear, quadratic in zip(AGENTS, LINEAR, QUADRATIC, strict=True):
        generator = {"device": "generator", "high": 12.0, "linear": linear, "quadratic": quadratic}
        scenario["environment"]["agents"][agent] = generator
    scenario["environment"]["limits"] = {"balance": {"equal": -demand}}
    return play(scenario)


@each_seed
def test_costs_regret_and_taxes(seed):
    run = play_generators(DEMAND).scatter(seed, "variables", "tax")
    output, tax = (run.read(field, AGENTS) for field in ("variables", "tax"))
    price = (DEMAND + (LINEAR / (2 * QUADRATIC)).sum()) / (1 / (2 * QUADRATIC)).sum()
    best = (price - LINEAR) / (2 * QUADRATIC)
    least_expense = cost(best) - price * (best - DEMAND / 4)
    turnover = (price * output + cost(output)).sum()
    result = run.judge()
    assert_numbers(
        result,
        loads={"balance": -output.sum()},
        limit_prices={"balance": price},
        costs=by_agent(cost(output), AGENTS),
        taxes=by_agent(tax, AGENTS),
        welfare=-cost(output).sum(),
        optimal_cost=cost(best).sum(),
        turnover=turnover,
    )
    expected = {
        "cost": cost(output).sum(),
        "efficiency": abs((cost(output) - cost(best)).sum()) / turnover,
        "best-deviation": (cost(output) + tax - least_expense).clip(min=0).sum() / turnover,
        "feasibility": abs(output.sum() - DEMAND) / 48.0,  # relative to what all generators can supply
        "taxes": abs(tax.sum()) / turnover,
        "bills": abs(tax.sum()) / turnover,
    }
    assert_check_numbers(result, expected)


def test_the_least_overload():
    run = play_generators(53.0)
    assert_numbers(run.judge(), overload=5.0, overload_error=0.0, conflict={"balance": [0]})
    idle = run.add("a2", "variables", -2.0).judge()
    assert_numbers(idle, overload=7.0, infeasible=None)
    assert_check_numbers(idle, {"feasibility": 7.0, "least-overload": 2.0 / 48.0})


def test_one_unsatisfied_agent_stalls_the_clearing():
    assert play_generators(DEMAND).with_fields(["a3"], satisfied=False).judge().status == "stalled"


@pytest.mark.parametrize("error", [0.5, -0.5])
def test_the_costs_of_rounding_and_repair_are_no_inefficiency(error):
    result = play_generators(DEMAND).judge()
    result.numbers.update(repair_cost=1.0, rounding_cost=2.0, export_premium=7.0)
    result.numbers["cost"] += 1.0 + 2.0 - 7.0 + error
    assert_check_numbers(result, {"efficiency": 0.5 / result.turnover, "export-premium": 7.0})
