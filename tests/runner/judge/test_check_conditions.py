"""Test that each number of a result that enters a check fails that check, and no other.

The tests in ``oracles`` show that the judges compute these numbers correctly.
"""

from dataclasses import replace
from functools import cache

import pytest

from tests.runner.judge.altered_runs import build_scenario, play, play_whole
from vicinal.mechanisms.apex._evaluation.judge import ALARM_FALSE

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
        ({"contraction_bound": 1.01}, "contraction"),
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
        ({"ratio": 0.59, "least_ratio": 0.6}, "welfare ratio", "welfare-guarantee"),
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
    assert [check.name for check in result.list_run_checks() if check.verdict == "fail"] == failed
    assert result.has_passed() == (not failed)
