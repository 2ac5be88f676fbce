"""The numbers of a clearing, from the closed form for generators with quadratic costs."""

import itertools
from functools import cache

import numpy as np
import pytest

from tests.mechanisms.convex import instances
from tests.results.judge.altered_runs import build_scenario, play
from tests.results.judge.oracles.comparing import (
    AGENTS,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
    find_check,
)
from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner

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


def test_one_generator_below_zero_is_infeasible_although_the_total_is_right():
    run = play_generators(DEMAND).add("a1", "variables", -5.0).add("a2", "variables", 5.0)
    assert "feasibility" in run.list_failures()


def test_agents_must_agree_on_how_the_prices_were_chosen():
    assert play_generators(DEMAND).with_fields(["a3"], price_choice="other").list_failures() == [
        "reported-results"
    ]


def play_devices(agents, limits, **environment):
    return play(instances.scenario({"agents": agents, "limits": limits, **environment}))


def test_an_overload_names_only_the_limit_and_the_time_that_cause_it():
    agents = {"house": {"device": "load", "power": 1.0}, "roof": {"device": "load", "power": [-1.0, -3.5]}}
    limits = {"cable": {"lower": -2.0}, "fuse": {"upper": 9.0}}
    result = play_devices(agents, limits, periods=2, hours=0.5, start="2027-01-05T12:00+00:00").judge()
    assert_numbers(result, overload=0.25, overload_error=0.0, conflict={"cable": [1]})
    assert "12:30" in find_check(result, "feasibility").flaw


def test_prices_of_zero_prove_no_overload():
    assert play_generators(53.0).with_fields(AGENTS, price=(0.0,)).judge().overload_error == 1.0


@cache
def play_household():
    """Return a run with a rounding, a repair and an export premium.

    The car would charge 11 and 1, but must move 3 units to the period that is dearer by 2. The battery takes
    1 / 0.8 at the price -1 and returns 0.8. With waste it could take 4 - 0.8 (3.2 - 1), which is 0.99 more.
    """
    battery = {"device": "battery", "capacity": 1.0, "power": 4.0, "start": 0.0, "efficiency": 0.8}
    agents = {
        "car": {"device": "vehicle", "energy": 12.0, "power": 11.0, "min_power": 4.0},
        "store": [battery, battery | {"efficiency": 1.0}],
        "roof": {"device": "load", "power": [-2.0, 0.0]},
    }
    return play_devices(
        agents, {"cable": {"upper": 30.0}}, periods=2, tariff=[-1.0, 1.0], export_price=[0.5, 1.0]
    )


def test_the_costs_of_a_rounding_and_a_repair():
    result = play_household().judge()
    assert result.passed
    expected = {"rounding_cost": 6.0, "repair_cost": 0.99, "export_premium": 3.0, "cost": -4 - 2.05 - 2 - 1}
    assert {name: result.numbers[name] for name in expected} == pytest.approx(expected, abs=1e-4)
    assert_check_numbers(result, {"min-power": 0.0, "batteries": 0.0})


def test_regret_leaves_out_only_what_the_rounding_rules_out():
    assert play_household().add("car", "tax", 0.5).judge().regret == pytest.approx(0.5, abs=1e-4)


def test_one_battery_that_wastes_energy_overfills():
    run = play_household()
    variables = np.array(run.reports["store"]["result"]["variables"])
    variables[[0, 2]] = 4.0, 1.5  # it charges and discharges in period 0, so a real one holds 0.8 * 2.5
    result = run.with_fields(["store"], variables=variables.tolist()).judge()
    assert_numbers(result, battery_overruns={"store": 1.0}, simultaneous_charging={"store": [0]})


@pytest.mark.parametrize("failing", range(3))
def test_efficiency_is_not_checked_if_any_central_solve_fails(failing, monkeypatch):
    run = play_household()
    solve = ConvexPlanner.solve_optimum
    calls = itertools.count()
    monkeypatch.setattr(
        ConvexPlanner,
        "solve_optimum",
        lambda *problem: None if next(calls) == failing else solve(*problem),
    )
    result = run.judge()
    assert (result.passed, find_check(result, "efficiency").verdict) == (True, "not checked")


def test_one_missing_best_response_leaves_the_regret_unknown(monkeypatch):
    run = play_generators(DEMAND)
    monkeypatch.setattr(ConvexPlanner, "measure_expense", lambda _, i, *rest: np.nan if i == "a3" else 0.0)
    assert run.judge().regret is None


def test_a_device_that_makes_room_for_a_rounding_has_no_regret():
    # The car moves 3 units to period 1, and so pushes 2 units of the van to period 2.
    agents = {
        "car": {"device": "vehicle", "energy": 12.0, "power": 11.0, "depart": 2, "min_power": 4.0},
        "van": {"device": "vehicle", "energy": 3.0, "power": 5.0, "arrive": 1},
    }
    result = play_devices(
        agents, {"cable": {"upper": [20.0, 5.0, 20.0]}}, periods=3, tariff=[1.0, 2.0, 4.0]
    ).judge()
    assert (result.rounding_cost, result.regret) == pytest.approx((3 * 1 + 2 * 2, 0.0), abs=1e-4)
