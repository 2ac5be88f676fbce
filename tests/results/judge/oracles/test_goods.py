"""The numbers of private and public goods, from the closed form for quadratic utilities."""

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
    TWINS,
    assert_check_numbers,
    assert_numbers,
    by_agent,
    each_seed,
)
from tests.runner.records import build_record
from vicinal.mechanisms.goods._evaluation import judge
from vicinal.topologies._python_api.from_python import scenario_from_arguments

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
    return play_apart(with_utilities(build_split_scenario(mechanism), EVERYBODY))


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
    result = play_goods("summary").without("a1").judge()
    best = np.array(list(map(share_efficiently, THETA, SIGMA)))
    welfare = (THETA * best**2 + SIGMA * best).ravel()[1:].sum()
    assert_numbers(result, welfare=welfare, optimal_welfare=welfare, allocation_error=0.0)


def test_the_component_with_the_weakest_guarantee_counts():
    result = play_goods("summary").with_fields(TWINS, bound=1.5, guaranteed=False).judge()
    assert_numbers(result, contraction_bound=1.5, guaranteed=False)


def restate_goods(**overrides):
    return play_goods("summary").under(with_utilities(build_split_scenario("summary"), EVERYBODY), overrides)


def test_a_ceiling_is_compared_with_the_largest_share_of_any_component():
    run = restate_goods(**{"environment.ceiling": 20.0}).without("a1").with_fields(["a2"], allocation=[21.0])
    largest = np.abs(list(map(share_efficiently, THETA, SIGMA))).max()
    assert_numbers(run.judge(), floors={}, beyond_bounds=1.0 / largest)


def test_a_price_search_must_be_optimal_in_every_component_that_reported():
    run = restate_goods(**{"mechanism.solver": "price-search"}).without("a4")
    assert run.list_failures() == []
    assert run.add("a2-twin", "price", 1.0).list_failures() == ["optimality"]


def test_a_price_search_in_the_second_component_alone_is_reported():
    scenario = with_utilities(build_split_scenario("private-goods"), EVERYBODY)
    run = play_goods("private-goods").under(scenario, {"utilities.agents.a4-twin.theta": -1e-7})
    assert "optimality" in run.list_failures()


@pytest.mark.parametrize(
    ("options", "rate"), [({}, 0.75), ({"free": True}, None), ({"solver": "price-search"}, None)]
)
def test_only_best_responses_in_rounds_have_an_observed_rate(options, rate):
    run = play_whole("summary")
    shares = run.read("allocation", AGENTS) + 0.75 ** np.arange(40)[:, None]
    record = build_record(AGENTS, range(40), {"allocation": shares})
    assert run.measure(record, **options)["observed_rate"] == pytest.approx(rate)


@pytest.mark.parametrize(
    ("largest", "expected"), [(8.0, (8.0, 0.125)), (1.0, (1.0, 0.5)), (0.0, (4.0, 0.125))]
)
def test_the_tolerance_allows_at_least_the_error_that_the_agents_promise(largest, expected):
    rules = {"stopping": {"tolerance": 0.125, "scale": 4.0}}
    assert judge.error_scale_and_tolerance(rules, 3, largest) == expected


def test_the_imbalance_of_an_older_result_counts_sales_as_payments():
    result = play_whole("summary").judge()
    del result.numbers["imbalance"]
    prices = {"a1": [2.0], "a2": [2.0]}
    result.numbers.update(prices=prices, allocation={"a1": [3.0], "a2": [-1.0]}, tax_sum=-2.0, tax_scale=3.0)
    assert_check_numbers(result, {"taxes": 2.0 / 8.0})


def build_two_goods(capacities):
    """Return a scenario with shares from 0 to 1. Each agent values them far above the one before."""
    scenario = build_scenario("summary") | {
        "environment": {"capacities": capacities, "floor": 0.0, "ceiling": 1.0}
    }
    for k, agent in enumerate(AGENTS):
        scenario["utilities"]["agents"][agent] = {"theta": [-1.0, -1.0], "sigma": [10.0 * k] * 2}
    return scenario


@pytest.mark.parametrize(("capacity", "warns"), [(2.0, True), (2.5, False)])
def test_one_good_whose_shares_are_all_at_a_bound_gets_a_warning(capacity, warns):
    game = scenario_from_arguments(build_two_goods([1.5, capacity])).game()
    assert ("good 1" in str(judge.bounds_convergence_warning(game))) == warns


def test_a_share_within_rounding_of_its_floor_is_not_interior():
    private = scenario_from_arguments(build_two_goods([1.5, 2.0])).game().private
    shares = np.array([[0.0, 1e-14], [1e-10, 0.0], [0.5, 1.0], [1.0, 1.0]])
    assert judge.count_interior_shares(private, dict(zip(AGENTS, shares, strict=True))) == [2, 0]


def test_a_bound_is_violated_if_it_is_for_one_good():
    run = play_whole("summary").under(build_two_goods([1.5, 2.5]))
    assert_numbers(
        run.with_fields(AGENTS, allocation=(0.5, 1.25), price=(9.0, 9.0)).judge(), beyond_bounds=0.25
    )


def test_the_error_of_a_price_of_zero_is_relative_to_the_steepest_good():
    # Everybody is sated by one unit of each good. Over that unit, the marginal values fall by 2 and by 20.
    scenario = build_scenario("summary") | {"environment": {"capacities": [4.0, 4.0]}}
    scenario["utilities"]["agents"] = {i: {"theta": [-1.0, -10.0], "sigma": [2.0, 20.0]} for i in AGENTS}
    run = play_whole("summary").under(scenario).with_fields(AGENTS, allocation=(1.0, 1.0), price=(0.0, 1.0))
    assert run.measure()["price_error"] == pytest.approx(1 / 20)
