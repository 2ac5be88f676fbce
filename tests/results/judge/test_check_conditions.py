"""Test that each number of a result that enters a check fails that check, and no other.

The tests in ``oracles`` show that the judges compute these numbers correctly.
"""

import math
from dataclasses import replace
from functools import cache

import pytest

from tests.results.judge.altered_runs import build_scenario, play, play_whole
from tests.results.judge.oracles.comparing import find_check
from vicinal.mechanisms.apex._evaluation.judge import ALARM_FALSE
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import ALARM_ALTERED, ALARM_APART
from vicinal.mechanisms.convex._protocol.smallest_prices import UNDECIDED

ALARM = [3, ALARM_FALSE, "a1", "a2"]
VARIANTS = {
    "total": {"name": "apex-voting", "rule": "total"},
    "vcg": {"name": "summary", "payments": "vcg"},
    "vcg-balanced": {"name": "summary", "payments": "vcg-balanced"},
}
MARKET = [
    ({"gain": 0.1}, "best-deviation"),
    ({"loss": 0.1}, "individual-rationality"),
    ({"imbalance": 0.1}, "feasibility"),
    ({"tax_sum": -0.1}, "taxes"),
]

# By mechanism: the numbers that change, followed by the checks that must fail.
CONDITIONS = {
    "apex-voting": [
        ({"max_gain": 0.2, "bound": 0.2},),
        ({"max_gain": 0.2, "bound": 0.21}, "certificate"),
        ({"inversion": 0.1, "inverted": "b leads a"}, "tally"),
        ({"excess": 0.1, "gain": 0.2}, "best-deviation"),
        ({"overspent": 0.1}, "budget"),
        ({"off_simplex": 0.1}, "feasibility"),
        ({"forbidden_chance": 1e-12}, "forbidden"),
        ({"inequality": 0.1, "unequal": ["a1", "a2"]}, "equal-treatment"),
        ({"alarm": ALARM}, "agreement"),
        ({"differing": ["a1"]}, "agreement"),
        ({"differing": None},),
        ({"differing": None, "alarm": ALARM}, "agreement"),
        ({"mistaken": 0.1}, "reports"),
        ({"mistake": "another winner"}, "reports"),
    ],
    "total": [
        ({"alarm": ALARM}, "agreement"),
        ({"welfare": 0.0}, "efficiency"),
        ({"welfare": 99.0}, "efficiency"),
        ({"infeasible": ["a1"]}, "feasibility"),
        ({"misreported": ["a1"]}, "reports"),
    ],
    "clearing": [
        ({"cost": 0.0}, "efficiency"),
        ({"regret": 0.1}, "best-deviation"),
        ({"regret": None}, "best-deviation"),
        ({"unmet_condition": "a1 misses a bound"}, "best-deviation"),
        ({"violation": 1e-7}, "feasibility"),
        ({"violation": 1e-7, "price_rule": "admm"},),
        ({"taxes": {"a1": 1.0, "a2": -2.0}}, "taxes"),
        ({"outside_cost": 1.0}, "bills"),
        ({"min_power_gaps": {"a1": 0.0, "a2": 0.1}, "rounding_cost": 0.0}, "min-power"),
        ({"battery_overruns": {"a1": 0.0, "a2": 0.1}}, "batteries"),
    ],
    "consensus": [
        ({"error": 0.1}, "efficiency"),
        ({"error": None}, "efficiency"),
        ({"exact": True, "identical": False}, "efficiency"),
        ({"diameters": [2]}, "efficiency"),
        ({"scaled_error": 1.0},),
        ({"scaled_error": 1.01}, "efficiency"),
        ({"beyond": 0.1}, "feasibility"),
    ],
    "dynamic-game": [
        ({"residual": 0.1}, "equilibrium"),
        ({"bellman": 0.1}, "equilibrium"),
        ({"same_table": False}, "equilibrium"),
        ({"gain": 0.1, "approximate": 0.1}, "best-deviation"),
        ({"gain": 0.1, "approximate": 0.1, "unguaranteed": True},),
        ({"gain": 0.2, "approximate": 0.1, "unguaranteed": True}, "best-deviation"),
        ({"wrong": 0.1}, "beliefs"),
        ({"drift": 0.1}, "beliefs"),
        ({"astray": 1}, "prescriptions"),
        ({"misreported": ["another action"]}, "prescriptions"),
    ],
    "clarke": [
        ({"welfare": 0.0}, "efficiency"),
        ({"allocation_error": 0.1}, "prescribed-shares"),
        ({"gain": 0.1}, "best-deviation"),
        ({"loss": 0.1}, "individual-rationality"),
        ({"loss": 0.1, "compulsory": "a minimum"},),
        ({"balanced": True, "tax_sum": -0.1}, "taxes"),
        ({"excess": 0.1}, "feasibility"),
    ],
    "private-goods": [
        ({"allocation_error": 0.1}, "efficiency"),
        ({"optimality_error": 0.1}, "optimality"),
        ({"beyond_bounds": 0.1}, "bounds"),
        ({"imbalance": 0.1}, "taxes"),
        ({"guaranteed": False, "allocation_error": 0.1, "imbalance": 0.1, "contraction_bound": 1.01},),
    ],
    "maxmin": [
        ({"off": 1e-12}, "efficiency"),
        ({"gain": 1e-12}, "best-deviation"),
        ({"overshoot": 0.1}, "feasibility"),
    ],
    "unicast": [
        ({"allocation_error": 0.1}, "efficiency"),
        ({"optimal_welfare": 5.0, "welfare": 4.0, "gap": 1.0},),
        ({"optimal_welfare": 5.0, "welfare": 4.0, "gap": 0.99}, "proved gap"),
        ({"overshoot": 1e-15}, "feasibility"),
        ({"imbalance": 0.1}, "taxes"),
        ({"loss": 1e-7}, "individual-rationality"),
        ({"loss": 1e-7, "balance": "everywhere"},),
        ({"temptation": 0.1}, "best-deviation"),
    ],
    "proportional": [
        *MARKET,
        ({"allocation_error": 0.1}, "nash-message"),
        ({"allocation_error": 0.1, "gain": 0.1, "price_taking": True}, "efficiency"),
        ({"buyers": ["a1"]}, "feasibility"),
        ({"ratio": 0.6, "least_ratio": 0.6},),
        ({"ratio": 0.59, "least_ratio": 0.6}, "welfare-guarantee"),
    ],
    "proportional-network": MARKET,
    "trading-post": [
        ({"missing": 1e-4}, "efficiency"),
        ({"regret": 1e-4}, "best-deviation"),
        ({"misreport": 1e-4}, "best-deviation"),
        ({"overshoot": 1e-4}, "feasibility"),
        ({"budget": 1e-4}, "budgets"),
        ({"proved": False, "missing": 1e-4, "regret": 1e-4},),
        ({"proved": False, "missing": 0.01}, "efficiency"),
        ({"proved": False, "regret": 0.01}, "best-deviation"),
    ],
    "vcg": [({"payment_error": 0.1}, "vcg-payoffs"), ({"tax_sum": 99.0}, "imbalance")],
    "vcg-balanced": [({"tax_sum": -0.1}, "taxes")],
}
CASES = [
    pytest.param(name, numbers, failed, id="-".join([name, *numbers]))
    for name, conditions in CONDITIONS.items()
    for numbers, *failed in conditions
]


@cache
def judge(name):
    if name not in VARIANTS:
        return play_whole(name).judge()
    return play(build_scenario(VARIANTS[name]["name"]) | {"mechanism": VARIANTS[name]}).judge()


@pytest.mark.parametrize(("name", "numbers", "failed"), CASES)
def test_a_condition_fails_its_own_check(name, numbers, failed):
    result = replace(judge(name), numbers=judge(name).numbers | numbers)
    assert [check.name for check in result.checks if check.verdict == "fail"] == failed
    assert result.passed == (not failed)


def find_line(name, numbers, check):
    return find_check(replace(judge(name), numbers=judge(name).numbers | numbers), check)


SELLERS = {"a1": [1.0, -2.0], "a2": [-3.0, 1.0]}
VEHICLES = {"min_power_gaps": {"a1": 0.0}}
BATTERIES = {"battery_overruns": {"a1": 0.0}}


@pytest.mark.parametrize(
    ("name", "numbers", "check", "expected"),
    [
        ("apex-voting", {"inversion": None}, "tally", ("not checked", None)),
        ("apex-voting", {"delta": 0.5, "price_scale": 1.0, "support": 0.25}, "delta", ("shown", 0.5)),
        ("clearing", VEHICLES | {"rounding_cost": 0.5}, "rounding-cost", ("shown", 0.5)),
        ("clearing", VEHICLES | {"rounding_cost": 1e-9}, "rounding-cost", ("shown", 0.0)),
        ("clearing", BATTERIES | {"repair_cost": 0.5}, "repair-cost", ("shown", 0.5)),
        ("clearing", BATTERIES | {"repair_cost": 1e-9}, "repair-cost", None),
        ("clearing", {"simultaneous_charging": {"a1": [0, 3]}}, "batteries", ("shown", 1)),
        ("clearing", {"price_choice": UNDECIDED}, "prices", ("shown", None)),
        (
            "clearing",
            {
                "outside_cost": 0.0,
                "bills": {
                    "a1": {"total": 1.0, "tariff_cost": -500.0},
                    "a2": {"total": 0.0, "tariff_cost": 500.0},
                },
            },
            "bills",
            ("fail", 0.001),
        ),
        ("consensus", {"error": None}, "efficiency", ("fail", math.inf)),
        ("consensus", {"exact": True, "identical": True, "error": 0.0}, "efficiency", ("pass", 0.0)),
        ("clarke", {"benchmark_welfare": None}, "efficiency", ("does not apply", None)),
        ("clarke", {"benchmark_welfare": 0.0, "efficient": False}, "efficiency", ("does not apply", None)),
        ("private-goods", {"allocation": SELLERS}, "negative share", ("shown", -3.0)),
        ("private-goods", {"allocation": SELLERS, "multiplier": []}, "negative share", None),
        ("private-goods", {"allocation": {"a1": [0.0]}}, "negative share", None),
        (
            "private-goods",
            {"allocation": {"a1": [-1e-7], "a2": [-3.0]}, "floors": {"a2": [-3.0]}},
            "negative share",
            None,
        ),
        ("private-goods", {"beyond_bounds": 0.0, "contraction_bound": 1.5}, "contraction", ("shown", 1.5)),
        ("proportional", {"price_taking": True}, "welfare ratio", None),
        ("trading-post", {"declared_coefficients": True}, "truthful-coefficients", ("does not apply", None)),
        ("trading-post", {"regret": 1e-6}, "best-deviation", ("pass", 1e-6)),
    ],
)
def test_the_verdict_and_number_of_a_line_that_depends_on_the_outcome(name, numbers, check, expected):
    line = find_line(name, numbers, check)
    assert (line and (line.verdict, line.number)) == expected


@pytest.mark.parametrize(
    ("name", "numbers", "check", "detail"),
    [
        ("apex-voting", {"optimal_welfare": 7.25}, "welfare", "7.25"),
        ("apex-voting", {"max_gain": 0.2, "bound": 0.3, "bounds": {"a1": 0, "a2": 0.3}}, "certificate", "a2"),
        ("apex-voting", {"inversion": 0.1, "inverted": "b leads a"}, "tally", "b leads a"),
        ("apex-voting", {"inequality": 0.1, "unequal": ["a1", "a2"]}, "equal-treatment", "a2"),
        ("apex-voting", {"differing": ["a4"]}, "agreement", "a4"),
        ("apex-voting", {"differing": ["a4"], "alarm": ALARM}, "agreement", "a1 altered"),
        ("total", {"alarm": [3, ALARM_ALTERED, "a1", "a2"]}, "agreement", "in round 3"),
        ("total", {"alarm": [3, ALARM_APART, "a1", "a2"]}, "agreement", "since round 3"),
        ("total", {"infeasible": ["a4"]}, "feasibility", "a4"),
        ("clearing", {"min_power_gaps": {"a1": 0.0, "a2": 0.1}, "rounding_cost": 0.0}, "min-power", "a2"),
        ("clearing", {"battery_overruns": {"a1": 0.0, "a2": 0.1}}, "batteries", "a2"),
        ("consensus", {"error": 2.0, "values": {"a1": [6.5], "a2": [3.5]}}, "efficiency", "a2"),
        ("consensus", {"identical": True}, "spread", "identical"),
        ("consensus", {"inputs_in": [[2.0, 8.0]]}, "found", "2 to 8"),
        ("consensus", {"expected_in": [[0.0] * 999]}, "found", "999"),
        ("fair-bayesian", {}, "best-deviation", "expectation"),
        ("dynamic-game", {"gain": 0.1, "approximate": 0.1}, "best-deviation", "mechanism.unguaranteed"),
        ("clarke", {"welfare": 3.0, "benchmark_welfare": 4.0}, "efficiency", "75"),
        ("private-goods", {"welfare": -5.0, "optimal_welfare": -4.0}, "welfare", "2.5e-01 below"),
        ("private-goods", {"allocation": SELLERS}, "negative share", "1 more"),
        ("private-goods", {"multiplier": [], "optimal_prices": {"a1": [1.0, -7.25]}}, "price", " 7.25"),
        ("private-goods", {"beyond_bounds": 0.0, "guaranteed": False}, "contraction", "no guarantee"),
        ("proportional-network", {"least_ratio": 0.625}, "welfare ratio", "0.625"),
        ("proportional-network", {"closed": ["road"]}, "feasibility", "road"),
    ],
)
def test_a_line_names_the_agent_or_number_behind_it(name, numbers, check, detail):
    line = find_line(name, numbers, check)
    assert detail in f"{line.reason} {line.flaw}"
