"""The numbers of the mechanisms that share power between types of household."""

from functools import cache

import numpy as np
import pytest

from tests.results.judge.altered_runs import (
    build_scenario,
    build_split_scenario,
    play,
    play_apart,
    play_whole,
)
from tests.results.judge.oracles.comparing import (
    AGENTS,
    EVERYBODY,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
)
from vicinal.mechanisms.fair._evaluation import judge

TYPES = np.array([[5.0, 6.0, 5.0, 5.0], [6.0, 6.0, 5.0, 6.0]])  # one row per component
COST = 0.1
MINIMUM = 2.5
LARGEST_SHARE = 12.0  # beyond it, the higher type's value falls


def value(x):
    return TYPES * x - x**2 / 4


def welfare(x):
    return value(x).sum() - COST * (x.sum(axis=1) ** 2).sum()


def gini(x):
    return abs(x[:, None] - x).mean() / (2 * x.mean())


@cache
def play_sharing(mechanism):
    scenario = build_split_scenario(mechanism)
    scenario["environment"] = {
        "kind": "types",
        "valuation": "grid",
        "cost": COST,
        "minimum": MINIMUM,
        "types": [5.0, 6.0],
        "values": by_agent(TYPES),
    }
    return play_apart(scenario)


@each_seed
@pytest.mark.parametrize("mechanism", ["fair", "fair-bayesian", "clarke", "peak-price"])
def test_errors_welfare_and_inequality(mechanism, seed):
    honest = play_sharing(mechanism)
    run = honest.scatter(seed, "allocation", "tax").add(EVERYBODY[seed], "tax", 8.0)
    due = honest.read("allocation", EVERYBODY).reshape(2, 4)  # tests/mechanisms/fair checks the agents' rule
    x, tax = (run.read(field, EVERYBODY).reshape(2, 4) for field in ("allocation", "tax"))
    # At the optimum, TYPES - x / 2 equals the marginal cost 2 COST sum(x). Nobody is at the minimum.
    peaks = 2 * TYPES.sum(axis=1, keepdims=True) / (1 + 16 * COST)
    best = 2 * (TYPES - 2 * COST * peaks)
    share_value = np.maximum(value(due), value(best)).max(axis=1, keepdims=True)
    shortfall = max(0.0, MINIMUM - x.min())
    tax_scale = max(abs(tax).sum(), share_value.max())
    result = run.judge()
    assert_numbers(
        result,
        allocation=by_agent(x),
        due=by_agent(due),
        taxes=by_agent(tax),
        tax_sum=tax.sum(),
        tax_scale=tax_scale,
        efficient_gini=gini(value(best)[0]),
        efficient_peak=peaks[0],
        supply_cost=COST * (x.sum(axis=1) ** 2).sum(),
        optimal_welfare=welfare(best),
        benchmark_welfare=welfare(best),
    )
    welfare_scale = max(welfare(best), tax_scale) if mechanism == "clarke" else welfare(best)
    expected = {
        "efficiency": (welfare(best) - welfare(x)) / welfare_scale,
        "prescribed-shares": abs(x - due).max() / LARGEST_SHARE,
        "individual-rationality": max(0.0, ((tax - value(x)) / share_value).max()),
        "feasibility": shortfall if mechanism == "peak-price" else shortfall / LARGEST_SHARE,
        "Gini index": gini(value(x)[0]),
        "Gini of taxes": gini(tax.ravel()),
        "spread of taxes": tax.std(ddof=1),
        "peak": x[0].sum(),
        "welfare": welfare(x),
    }
    assert_check_numbers(result, expected)


def test_the_gain_of_a_household_that_reported_the_wrong_type():
    # At a fixed price the higher type buys 2 units more, which lose the lower type 2^2 / 4.
    result = play_sharing("peak-price").with_fields(["a3"], kind=1).judge()
    best_share = 2 * (6.0 - 4 * COST * TYPES[0].sum() / (1 + 16 * COST))
    assert_check_numbers(result, {"best-deviation": 1.0 / value(best_share).max()})


@pytest.mark.parametrize(("low", "high", "capacity"), [(0.75, 1.0, 1.0), (0.5, 2.0, 0.4)])
def test_the_largest_truthful_eps(low, high, capacity):
    # The shares equalise theta (1 - 2 eps theta x). At the limit, both types get x = capacity / 4.
    scenario = build_scenario("fair")
    scenario["environment"] = {
        "kind": "types",
        "valuation": "linear",
        "capacity": capacity,
        "types": [low, high],
        "values": by_agent([low, high, low, low], AGENTS),
    }
    assert_numbers(play(scenario).judge(), eps_max=4 / (2 * capacity * (low + high)))


@pytest.mark.parametrize("mechanism", ["fair-bayesian", "clarke", "peak-price"])
def test_other_mechanisms_have_no_largest_eps(mechanism):
    assert play_sharing(mechanism).judge().eps_max is None


@pytest.mark.parametrize(
    ("mechanism", "rules", "is_rational", "is_balanced"),
    [
        ("fair", {}, True, False),
        ("clarke", {}, False, False),
        ("clarke", {"minimum": 0.0}, True, False),
        ("fair-bayesian", {}, False, True),
        ("fair-bayesian", {"taxes": "least"}, False, False),
        ("fair-bayesian", {"taxes": "most"}, True, False),
        ("fair-bayesian", {"taxes": "most", "rationality": "interim"}, False, False),
    ],
)
def test_which_taxes_guarantee_participation_or_balance(mechanism, rules, is_rational, is_balanced):
    numbers = play_sharing(mechanism).measure(**rules)
    assert (not numbers["compulsory"], numbers["balanced"]) == (is_rational, is_balanced)


def test_a_peak_price_is_compared_with_the_optimum_without_a_minimum():
    slack, binding = (play_sharing("peak-price").measure(minimum=minimum) for minimum in (0.0, 4.0))
    assert (
        binding["optimal_welfare"] < binding["benchmark_welfare"] == pytest.approx(slack["optimal_welfare"])
    )


def test_a_type_that_nobody_has_sets_no_scale():
    # All four households have the type 5, and their taxes leave them nothing.
    best = 2 * 5.0 / (1 + 16 * COST)
    assert_numbers(play_whole("fair").add("a1", "tax", 1.0).judge(), loss=1.0 / (5.0 * best - best**2 / 4))


@cache
def play_auction():
    """With linear valuations, Clarke's taxes sell the three units at the second price."""
    environment = {"kind": "types", "valuation": "linear", "capacity": 3.0, "types": [1.0, 2.0, 7.0]}
    environment["values"] = by_agent([7.0, 1.0, 1.0, 1.0], AGENTS)
    return play(build_scenario("clarke") | {"environment": environment})


def test_a_payoff_is_that_against_the_others_reports():
    run = play_auction().with_fields(["a2"], kind=1).as_finished()
    payoff = judge.payoff_function(run.game, run.results, "a1")
    assert [payoff(kind, 0) for kind in range(3)] == pytest.approx([0.0, 1.5 * (7 - 2), 3 * (7 - 2)])


@pytest.mark.parametrize(("error", "excess"), [(0.5, 0.5), (-0.5, 0.0)])
def test_the_excess_over_a_capacity(error, excess):
    assert_numbers(play_auction().add("a1", "allocation", error).judge(), excess=excess)


def test_taxes_by_name_are_checked_for_each_agent_of_a_type(monkeypatch):
    def tempt_first_agent(problem, prior, agents, table, position, true_type, reported):
        return float(position == 0 and reported != true_type)

    run = play("fair-unique-6", {"topology.agents": 4})
    monkeypatch.setattr(judge.unique_taxes, "expected_report_payoff", tempt_first_agent)
    assert "best-deviation" in run.list_failures()
