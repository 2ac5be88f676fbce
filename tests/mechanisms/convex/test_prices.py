"""Test the prices of curved models, and bounds that stand for "no limit"."""

import math
import re

import cvxpy
import pytest

import vicinal
from vicinal.mechanisms.convex._protocol.smallest_prices import NEAREST_ZERO

LOCKSTEP = {"lockstep": True, "out": False}


def share_cable(curve, capacity, constrain=lambda x: [x <= 7]):
    """Let two cars with the utilities 3 and 5 times ``curve(1 + x)`` share a cable."""
    x = cvxpy.Variable(1, nonneg=True)
    cars = {i: vicinal.program(x, -w * curve(1 + cvxpy.sum(x)), constrain(x)) for i, w in ((0, 3), (1, 5))}
    environment = {"limits": {"cable": {"upper": capacity}}}
    result = vicinal.run([(0, 1)], "clearing", utilities=cars, environment=environment, **LOCKSTEP)
    assert (result.passed, result.price_choice) == (True, NEAREST_ZERO)
    return result.limit_prices["cable"][0]


# Both marginal utilities equal the price, and the amounts 1 + x add up to 8.
@pytest.mark.extended(but=["log"])
@pytest.mark.parametrize(
    ("curve", "price"), [(cvxpy.log, 1), (cvxpy.sqrt, (34 / 32) ** 0.5)], ids=["log", "sqrt"]
)
def test_a_unique_price_of_curved_models_stays(curve, price):
    assert share_cable(curve, 6) == pytest.approx(price, rel=5e-5)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("curve", [cvxpy.square, cvxpy.exp])
def test_a_curved_constraint_that_does_not_bind_leaves_the_price(curve):
    assert share_cable(cvxpy.log, 6, lambda x: [x <= 7, curve(x / 4) <= 9]) == pytest.approx(1, rel=5e-5)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("constrain", [lambda x: [x <= 7], lambda x: [cvxpy.square(x) <= 49]])
def test_a_tie_of_curved_models_is_broken(constrain):
    # Both cars are at their own limit, so any price up to 3 / 8 supports them.
    assert share_cable(cvxpy.log, 14, constrain) == pytest.approx(0, abs=1e-4)


def trade(bound, limit=None):
    devices = {
        "plant": {"device": "generator", "quadratic": 0.05, "linear": 35, "high": 150},
        "town": {"device": "load", "power": 100},
        "outside": {"device": "generator", "linear": 41, "low": -bound, "high": bound},
    }
    problem = {"utilities": devices, "environment": {"limits": {"balance": limit or {"equal": 0}}}}
    return vicinal.run({"town": ["plant", "outside"]}, "clearing", **problem, **LOCKSTEP)


def test_a_failure_names_the_wide_bound_and_one_that_works():
    advice = re.search(r"bound 1e\+12 of outside .* write (\S+)", trade(1e12).verdict)
    result = trade(float(advice[1]))
    assert result.passed
    assert "wide_bound" not in result.numbers
    # The plant's marginal cost 35 + 0.1 * 60 equals the price outside.
    assert result.allocation["plant"] == pytest.approx([-60], abs=0.01)


def test_the_refusal_of_an_infinite_bound_says_what_to_write():
    with pytest.raises(vicinal.ScenarioError, match="in place of infinity, write about ten times"):
        trade(math.inf)
    with pytest.raises(vicinal.ScenarioError, match="in place of infinity, leave out the bound"):
        trade(1000, {"upper": math.inf})


def test_a_right_price_of_models_with_cones_takes_the_rounds_of_version_0_17():
    # The stores of that version replay only if the agents send the same sequence of sums.
    x = cvxpy.Variable(1)
    inverter = vicinal.program(x, -4 * cvxpy.sum(x), [cvxpy.norm(cvxpy.hstack([x, 1])) <= 3])
    devices = {"a": inverter, "b": inverter, "l": {"device": "load", "power": 1}}
    problem = {"utilities": devices, "environment": {"limits": {"cable": {"upper": 4}}}}
    result = vicinal.run([("a", "b"), ("b", "l")], "clearing", **problem, **LOCKSTEP)
    assert (result.rounds, result.limit_prices["cable"][0]) == (76, pytest.approx(4))


@pytest.mark.parametrize(("rating", "prices"), [(100.01, (30, 0)), (100, (15, 15))], ids=["room", "full"])
def test_the_working_set_prices_a_line_only_if_it_is_full(rating, prices):
    # The line carries the cheap plant's 100 MW, and the dear plant sets the price of 30 beyond it. If it is
    # full, the balance may have any price from 10 to 30, and the line the rest. Equal ones are smallest.
    devices = {
        "cheap": {"device": "generator", "linear": 10, "high": 100},
        "dear": {"device": "generator", "linear": 30, "high": 20_000},
        "town": {"device": "load", "power": 10_000},
    }
    limits = {"balance": {"equal": 0}, "line": {"upper": rating, "coefficients": {"dear": 1, "town": 1}}}
    mechanism = {"name": "clearing", "prices": "working-set"}
    problem = {"utilities": devices, "environment": {"limits": limits}}
    result = vicinal.run({"town": ["cheap", "dear"]}, mechanism, **problem, **LOCKSTEP)
    assert result.passed
    assert [result.limit_prices[name][0] for name in limits] == pytest.approx(prices, abs=0.1)
