"""Test that a large market hides no error of a small one, whatever the units.

Agents and judge build the devices' programs with the same code. A fault there changes the problem for both,
and no cheap condition shows it. The comparisons with cvxpy in ``test_clearing`` test that code.
"""

import numpy as np
import pytest

import vicinal
from tests.mechanisms.coarse import list_coarse_answers
from tests.mechanisms.convex import instances
from vicinal.mechanisms.convex._evaluation.nearest_optimum import AgentOptimum
from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner
from vicinal.mechanisms.convex._protocol import agent
from vicinal.mechanisms.convex._protocol.convex_program import ConvexProgram
from vicinal.mechanisms.convex._protocol.device_programs import DEVICE_BUILDERS


def market(name, power=1.0, money=1.0):
    """Return a load of 10 and generators with the costs g^2 and 2 g^2. They make 4 and 6 at the price 24."""
    generator = {"device": "generator", "high": 4.0, "quadratic": 1.0}
    agents = {
        f"{name}1": generator,
        f"{name}2": generator | {"high": 12.0, "quadratic": 2.0},
        f"{name}3": {"device": "load", "power": 10.0},
    }
    limits = {name: {"agents": list(agents), "equal": 0.0}}
    return instances.in_units({"agents": agents, "limits": limits}, power, money)


def clear(*markets, **sections):
    environment = {key: {i: x for m in markets for i, x in m[key].items()} for key in ("agents", "limits")}
    return vicinal.run(instances.scenario(environment, **sections), lockstep=True, plot=False, out=False)


def measure_error(result, name, power, money):
    outputs = np.array([result.allocation[f"{name}{k}"][0] for k in (1, 2)]) / -power
    return max(
        np.abs(outputs - [4, 6]).max() / 10, abs(result.limit_prices[name][0] * power / money / 24 - 1)
    )


def test_a_small_market_beside_a_large_one_is_right():
    result = clear(market("large", 1e3, 1e3), market("small", 1e-3, 1e-3))
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)
    assert measure_error(result, "small", 1e-3, 1e-3) < 1e-3


def test_an_unsettled_small_market_beside_a_large_one_fails_with_a_cure(earlier_search):
    markets = market("large", 1e3, 1e3), market("small", 1e-3, 1e-3)
    result = clear(*markets)
    (sentence,) = list_coarse_answers(result)
    assert "of the limit small is off by" in sentence
    assert measure_error(result, "small", 1e-3, 1e-3) > 1e-3
    cured = clear(*markets, stopping={"tolerance": float(sentence.rpartition("= ")[2])})
    assert (cured.passed, cured.numbers.get("coarse_answers")) == (True, None)
    assert measure_error(cured, "small", 1e-3, 1e-3) < 1e-3


@pytest.mark.extended("clears twice")
def test_unsettled_nearly_linear_costs_fail_with_a_cure(earlier_search):
    # Both start at the cost 20, and the second rises twice as fast, so they share the load of 70 by 2 to 1.
    generator = {"device": "generator", "high": 50.0, "linear": 20.0}
    agents = {f"g{k}": generator | {"quadratic": k * 1e-6} for k in (1, 2)}
    agents["load"] = {"device": "load", "power": 70.0}
    flat = {"agents": agents, "limits": {"balance": {"equal": 0.0}}}
    (sentence,) = list_coarse_answers(clear(flat))
    cured = clear(flat, stopping={"tolerance": float(sentence.rpartition("= ")[2])})
    assert cured.passed
    assert cured.allocation["g1"][0] == pytest.approx(-70 * 2 / 3, rel=1e-3)


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(12))
def test_each_market_follows_its_units_or_the_run_says_why_not(seed):
    rng = np.random.default_rng(seed)
    money = 10.0 ** rng.integers(-6, 7)
    # Both markets have one unit of money, but one of them may be worth much less.
    units = {name: (10.0 ** rng.integers(-3, 4), money * 10.0 ** rng.integers(-3, 4)) for name in "xy"}
    result = clear(*(market(name, *unit) for name, unit in units.items()))
    for name, unit in units.items():
        is_named = any(f"limit {name} " in text for text in list_coarse_answers(result))
        assert is_named == (measure_error(result, name, *unit) > 1e-3)


def test_a_market_without_trade_or_prices_stays_quiet():
    idle = market("idle")
    idle["agents"]["idle1"]["linear"] = 1.0
    idle["agents"]["idle3"]["power"] = 0.0
    idle["limits"]["idle"] = {"agents": list(idle["agents"]), "upper": 5.0}
    result = clear(market("busy"), idle)
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)


def test_a_wrong_tax_of_the_agents_fails(monkeypatch):
    compute_tax = agent._compute_tax

    def overcharge(*arguments):
        tax, rounds = yield from compute_tax(*arguments)
        return 1.02 * tax, rounds

    monkeypatch.setattr(agent, "_compute_tax", overcharge)
    assert not clear(market("x")).passed


def test_a_wrong_use_that_agents_and_judge_share_fails(monkeypatch):
    use = ConvexProgram.use
    monkeypatch.setattr(ConvexProgram, "use", lambda program, z: use(program, 1.02 * z))
    assert not clear(market("x")).passed


def balance(**agents):
    return {"agents": agents, "limits": {"balance": {"equal": 0.0}}}


def follow_advice(environment, sentence):
    cured = clear(environment, stopping={"tolerance": float(sentence.rpartition("= ")[2])})
    assert cured.passed
    return cured


def small_beside_large(cost):
    """Return a market whose price is 0.08, because the large generator is at neither of its bounds."""
    return balance(
        small={"device": "generator", "high": 4.0, "linear": cost},
        large={"device": "generator", "high": 2e6, "linear": 0.08},
        town={"device": "load", "power": 1e6},
    )


@pytest.mark.extended(but=["0.06-4.0"])
@pytest.mark.parametrize(("cost", "output"), [(0.06, 4.0), (0.081, 0.0), (0.1, 0.0)])
def test_a_small_agent_beside_a_large_one_is_accurate(cost, output):
    result = clear(small_beside_large(cost))
    assert result.passed
    assert result.allocation["small"][0] == pytest.approx(-output, abs=4e-3)


@pytest.mark.extended(but=["0.06-4.0"])
@pytest.mark.parametrize(("cost", "output"), [(0.06, 4.0), (0.081, 0.0), (0.1, 0.0)])
def test_an_unsettled_small_agent_beside_a_large_one_fails_with_a_cure(earlier_search, cost, output):
    result = clear(small_beside_large(cost))
    (sentence,) = list_coarse_answers(result)
    error = abs(result.allocation["small"][0] + output)
    assert sentence.startswith(f"small's use of the limit balance is off by {error:.3g},")
    cured = follow_advice(small_beside_large(cost), sentence)
    assert cured.allocation["small"][0] == pytest.approx(-output, abs=4e-3)


def test_a_small_agent_that_ties_with_a_large_one_stays_quiet():
    result = clear(small_beside_large(0.08))
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)


def exponential_plant(high, load):
    cvxpy = pytest.importorskip("cvxpy")
    output = cvxpy.Variable(1)
    plant = vicinal.program(-output, cvxpy.sum(cvxpy.exp(output)), [output >= 0, output <= high])
    return balance(plant=plant, town={"device": "load", "power": load})


@pytest.mark.extended("compiles a model")
@pytest.mark.parametrize(("high", "load"), [(3, 2.0), (10, 5.0), (20, 9.0)])
def test_the_price_of_an_exponential_cost_is_its_marginal_cost(high, load):
    result = clear(exponential_plant(high, load))
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)
    assert result.limit_prices["balance"][0] == pytest.approx(np.exp(load), rel=1e-5)


@pytest.mark.extended("compiles a model")
def test_the_price_of_a_very_steep_cost_is_right():
    result = clear(exponential_plant(20, 11.0))
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)
    assert result.limit_prices["balance"][0] == pytest.approx(np.exp(11), rel=1e-3)


@pytest.mark.extended("compiles a model, and clears twice")
def test_an_unsettled_price_of_a_very_steep_cost_fails_with_a_cure(earlier_search):
    environment = exponential_plant(20, 11.0)
    result = clear(environment)
    (sentence,) = list_coarse_answers(result)
    price = np.exp(11)  # the marginal cost of the load
    assert sentence.startswith("a price of the limit balance is off by ")
    error = float(sentence.split("off by ")[1].split(",")[0])
    assert error == pytest.approx(abs(result.limit_prices["balance"][0] - price), rel=0.05)
    assert follow_advice(environment, sentence).limit_prices["balance"][0] == pytest.approx(price, rel=1e-3)


@pytest.mark.parametrize("rule", ["newton", "admm"])
def test_a_tie_between_prices_stays_quiet(rule):
    # The cheap generator just covers the load, so every price from 1 to 3 supports the optimum.
    generator = {"device": "generator", "high": 4.0}
    environment = balance(
        cheap=generator | {"linear": 1.0},
        dear=generator | {"linear": 3.0},
        town={"device": "load", "power": 4.0},
    )
    result = clear(environment, mechanism={"name": "clearing", "prices": rule})
    assert (result.passed, result.numbers.get("coarse_answers")) == (True, None)


def test_a_vehicle_shows_the_error_of_a_price_but_not_a_common_shift():
    # It charges 1 in each of two periods, and could move either way. So both must have the same price.
    program = DEVICE_BUILDERS["vehicle"](2, np.ones(2), energy=2.0, power=2.0)
    optimum = AgentOptimum(program, np.ones(2), np.array([3.0, 3.0]), np.zeros(4), 1.0)
    assert optimum.measure_price_error(np.array([4.0, 6.0]), negligible=0.0) == pytest.approx([-1, 1])
    assert optimum.measure_price_error(np.array([5.0, 5.0]), negligible=0.0) == pytest.approx([0, 0])


def test_an_unsettled_barely_used_plant_that_sets_the_price_fails_with_a_cure(earlier_search):
    # The third plant is content with any output, but the others leave it the last 500.
    plants = {"a": (0, 2.15e7), "b": (700, 2.6e5), "c": (2470, 9e4), "d": (2590, 1.6e5)}
    agents = {i: {"device": "generator", "linear": cost, "high": high} for i, (cost, high) in plants.items()}
    environment = balance(**agents, town={"device": "load", "power": 2.15e7 + 2.6e5 + 500})
    result = clear(environment)
    (sentence,) = list_coarse_answers(result)
    assert sentence.startswith(
        f"c's use of the limit balance is off by {abs(result.allocation['c'][0] + 500):.3g},"
    )
    assert follow_advice(environment, sentence).allocation["c"] == pytest.approx([-500], rel=1e-3)


def idle_at_a_tie():
    """Return plants of which three fill the load exactly. The fourth starts at their price of 0.05."""
    plants = {"a": (0.035, 2e-5, 0, 50), "b": (0.05, 0, 10, 50), "c": (0.02, 2e-5, 10, 60)}
    plants |= {"idle": (0.05, 1e-4, 0, 20), "reserve": (1, 0, 0, 160)}
    keys = ("linear", "quadratic", "low", "high")
    agents = {i: {"device": "generator", **dict(zip(keys, row, strict=True))} for i, row in plants.items()}
    town = [{"device": "load", "power": 160}, agents.pop("reserve")]
    return balance(town=town, **agents)


def test_the_central_solvers_noise_is_no_output_of_a_plant_that_is_idle_at_a_tie():
    result = clear(idle_at_a_tie())
    assert result.passed, result.verdict
    assert result.allocation["idle"] == pytest.approx([0], abs=1e-3)


def test_an_error_stands_if_the_finest_solve_fails(earlier_search, monkeypatch):
    solve = ConvexPlanner.solve_optimum
    monkeypatch.setattr(
        ConvexPlanner, "solve_optimum", lambda *problem, finest=False: None if finest else solve(*problem)
    )
    assert list_coarse_answers(clear(small_beside_large(0.06)))
