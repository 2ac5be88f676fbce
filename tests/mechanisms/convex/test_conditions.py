"""Test that the judge of ``clearing`` does not trust the conic solver, and what it allows the taxes."""

import clarabel
import numpy as np
import pytest

import vicinal
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.test_own_sizes import balance, market
from vicinal.mechanisms.convex._evaluation.conditions import find_unmet_condition
from vicinal.mechanisms.convex._protocol import agent
from vicinal.mechanisms.convex._protocol.device_programs import DEVICE_BUILDERS


def clear(environment, rule=None):
    scenario = instances.scenario(environment, rule)
    return vicinal.run(scenario, lockstep=True, plot=False, out=False, warn=lambda text: None)


def list_flaws(result):
    return {check.name: check.flaw for check in result.checks if check.verdict == "fail"}


def shrink_bounds(monkeypatch, factor):
    """Multiply the bounds of every program that agents or judge solve."""
    solver = clarabel.DefaultSolver

    def build(square, linear, rows, right, cones, settings):
        is_bound = [isinstance(cone, clarabel.NonnegativeConeT) for cone in cones for _ in range(cone.dim)]
        return solver(square, linear, rows, np.where(is_bound, factor * right, right), cones, settings)

    monkeypatch.setattr(clarabel, "DefaultSolver", build)


@pytest.mark.parametrize("bounds", [0.9, 0.995])
def test_a_solver_that_shrinks_the_bounds_fails_the_run(bounds, monkeypatch):
    shrink_bounds(monkeypatch, bounds)
    result = clear(market("x"), "admm")
    assert result.allocation["x1"] == pytest.approx([-4 * bounds], rel=1e-4)
    assert "for x1 is not the best: it misses a bound" in list_flaws(result)["best-deviation"]
    assert "coarse_answers" not in result.numbers


@pytest.mark.parametrize(
    ("price", "output", "multipliers", "is_proved"),
    [
        (10.0, 4.0, [2.0, 0.0], True),  # the price exceeds the marginal cost 8 at the upper bound by 2
        (10.0, 3.998, [2.004, 0.0], True),  # within a thousandth of the bound
        (10.0, 3.99, [2.02, 0.0], False),
        (6.0, 3.0, [0.0, 0.0], True),
        (6.0, 3.02, [0.0, 0.0], False),
        (6.0, 4.0, [-2.0, 0.0], False),  # the sums are right, but no bound has a negative multiplier
        (6.0, 3.0, [np.nan, 0.0], False),
    ],
)
def test_only_the_multipliers_of_an_optimum_prove_it(price, output, multipliers, is_proved):
    program = DEVICE_BUILDERS["generator"](1, np.ones(1), high=4.0, quadratic=1.0)
    flaw = find_unmet_condition(
        "a", program, np.array([price]), np.array([output]), np.array(multipliers), 0.0
    )
    assert (flaw is None) == is_proved


@pytest.mark.parametrize(
    ("cone", "z", "multipliers", "is_proved"),
    [
        # |z| <= 1, with the cost -z: the best z is 1. The worst meets the same sums, outside the dual cone.
        ({"G": [[0], [-1]], "h": [1, 0], "second_order": [2]}, 1.0, [1.0, -1.0], True),
        ({"G": [[0], [-1]], "h": [1, 0], "second_order": [2]}, -1.0, [-1.0, -1.0], False),
        # exp(z) <= 1, with the cost -z: the best z is 0.
        ({"G": [[-1], [0], [0]], "h": [0, 1, 1], "exponential": 1}, 0.0, [-1.0, -1.0, 1.0], True),
        ({"G": [[-1], [0], [0]], "h": [0, 1, 1], "exponential": 1}, -1.0, [-1.0, -2.0, 1.0], False),
    ],
)
def test_the_multipliers_of_a_cone_must_lie_in_its_dual(cone, z, multipliers, is_proved):
    program = DEVICE_BUILDERS["program"](1, np.ones(1), q=[-1.0], U=[[1.0]], **cone)
    flaw = find_unmet_condition("a", program, np.zeros(1), np.array([z]), np.array(multipliers), 0.0)
    assert (flaw is None) == is_proved


def idle_market(size=1.0):
    """Return two generators and a battery that must stay full, without any load."""
    devices = balance(
        a={"device": "generator", "high": 10 * size, "linear": 0.2},
        b={"device": "battery", "power": 3, "capacity": 5, "start": 5},
        c={"device": "generator", "high": 10, "quadratic": 0.02},
    )
    return devices | {"tariff": 0.1}


@pytest.mark.extended("many steps", only=["admm-1.0", "admm-30.0"])
@pytest.mark.parametrize("size", [1.0, 30.0])
@pytest.mark.parametrize("rule", ["newton", "admm"])
def test_a_market_in_which_nobody_trades_passes(rule, size):
    result = clear(idle_market(size), rule)
    assert result.passed, result.verdict
    assert list(result.taxes.values()) == pytest.approx([0, 0, 0], abs=1e-7)


def test_the_rounding_of_an_idle_market_hides_no_small_tax(monkeypatch):
    compute_tax = agent._compute_tax

    def overcharge(*arguments):
        tax, rounds = yield from compute_tax(*arguments)
        return tax + 1e-9, rounds

    monkeypatch.setattr(agent, "_compute_tax", overcharge)
    assert "taxes" in list_flaws(clear(idle_market()))


def test_an_ordinary_market_needs_no_allowance_for_rounding():
    assert "tax_rounding" not in clear(market("x")).numbers
