"""Test the numbers that sentences state about convex agents. Each test runs a sentence's example."""

import pytest

from tests.docs.test_numbers_in_prose import read, run
from tests.standing.adapters.support import START, decide
from tests.standing.adapters.test_horizon import HOUR, car, garage

BALANCE = {"limits": {"balance": {"equal": 0}}}


def plant(cost, high):
    return {"device": "generator", "linear": cost, "high": high}


def load(power):
    return {"device": "load", "power": power}


def test_the_repair_of_a_full_battery_costs_what_it_could_earn_by_waste():
    # It could charge 5 kW and discharge 0.81 of that, which leaves 0.95 kWh at 0.10.
    battery = {"device": "battery", "capacity": 10, "start": 10, "power": 5, "efficiency": 0.9}
    environment = {"tariff": -0.1, "limits": {"cable": {"upper": 20}}}
    result = run([("a", "b")], "clearing", utilities={"a": battery, "b": load(0)}, environment=environment)
    assert (result.passed, result.allocation["a"]) == (True, pytest.approx([0], abs=1e-6))
    assert f"would earn {-result.optimal_cost:.3f} in an hour" in read("mechanisms/convex.md")
    assert f"stays idle, and `repair_cost` is {result.repair_cost:.3f}." in read("mechanisms/convex.md")


def test_a_limit_with_room_has_a_price_near_zero():
    free_hour, *_ = run("convex-street-3").limit_prices["transformer"]
    assert 0 < free_hour < 1e-7
    assert "a price near 0, such as 1e-8." in read("mechanisms/convex.md")


def test_a_small_plant_beside_a_large_one_is_accurate():
    devices = {"small": plant(0.06, 4), "large": plant(0.08, 2e6), "town": load(1e6)}
    result = run({"town": ["small", "large"]}, "clearing", utilities=devices, environment=BALANCE)
    assert (result.passed, result.notices) == (True, [])
    assert f"makes its {-result.allocation['small'][0]:.3g} kW if" in read("mechanisms/accuracy.md")


def test_right_schedules_pass_although_prices_of_zero_leave_little_turnover():
    gas = plant(2000, 100_000) | {"quadratic": 0.002, "ramp": 20_000}
    devices = {0: load([0, 40_000, 0]), 1: plant(0, [50_000, 40_000, 10_000]), 2: gas}
    problem = {"utilities": devices, "environment": BALANCE | {"periods": 3}}
    assert run({0: [1, 2]}, "clearing", **problem).passed


@pytest.mark.extended("clears four times")
def test_payments_depend_on_the_search_where_schedules_tie():
    devices = {"small": plant(20, 30), "large": plant(20, 100), "town": load(50)}
    bills, revenues = [], []
    for search in ("newton", "admm"):
        mechanism = {"name": "clearing", "prices": search}
        bills.append(run("convex-street-3", overrides={"mechanism": mechanism}).bills["car"])
        result = run({"town": ["small", "large"]}, mechanism, utilities=devices, environment=BALANCE)
        revenues.append(-result.taxes["small"])
    newton, admm = (bill["congestion_payment"] for bill in bills)
    (total,) = {f"{bill['total']:.2f}" for bill in bills}
    page = read("mechanisms/convex.md")
    assert f'pays {newton:.3f} for congestion, but {admm:.3f} with `mechanism.prices = "admm"`' in page
    assert f"Its bill stays {total}." in page
    assert "the smaller one sells for {:.0f} or for {:.0f}.".format(*revenues) in page


def test_an_indispensable_house_is_paid_the_cap_for_what_the_other_lacks():
    environment = {"price_cap": 100, "limits": {"cable": {"upper": 10}}}
    problem = {"utilities": {"a": load(2), "b": load(7)}, "environment": environment}
    result = run([("a", "b")], {"name": "clearing", "payments": "vcg"}, **problem)
    assert (result.taxes["a"], *result.limit_prices["cable"]) == pytest.approx((-200, 0), abs=1e-4)
    assert f"a cap of 100 gives a deficit of {-result.imbalance:.0f}." in read(
        "mechanisms/truthful-payments.md"
    )


def test_a_standing_network_counts_the_limits_of_a_car_against_its_need():
    inputs = {"a": car(20, 3, measured=START - 3 * HOUR), "b": load(0)}
    proposals, _ = decide(garage({"a": 6, "b": 6}, periods=3), inputs, lambda member, number: (4.0,))
    needed = proposals["a"].result["energy"]
    assert f"a limit of 4 kW, this car thus needs {needed:g} kWh." in read("operation/standing.md")
