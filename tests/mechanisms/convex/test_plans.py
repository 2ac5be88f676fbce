"""Test that households can follow their plans, and that an ordinary condition in one house refuses nobody."""

import json
import subprocess
import sys

import numpy as np
import pytest
from rich.console import Console
from scipy.optimize import linprog

import vicinal
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.reference import solve_centrally
from tests.mechanisms.convex.test_bills import BATTERY, follow, totals
from tests.mechanisms.convex.test_clearing import STREET, both_rules, run
from vicinal._cli.entry_point import main
from vicinal._show.result_table import print_result
from vicinal.errors import UserError
from vicinal.mechanisms.convex._evaluation.planner import least_cost_of_use
from vicinal.mechanisms.convex._protocol.device_programs import build_device_program
from vicinal.topologies import ScenarioError, load_scenario

CAR = {"device": "vehicle", "energy": 15.0, "power": 11.0, "min_power": 4.14}
LOAD = {"device": "load", "power": 1.0}
PUMP = {
    "device": "heat-pump",
    "power": 3,
    "cop": 3,
    "resistance": 5,
    "capacitance": 12,
    "low": 20,
    "high": 23,
}


def street(agents, periods, upper=20.0, **keys):
    return {
        "periods": periods,
        "tariff": 0.3,
        "limits": {"cable": {"upper": upper}},
        "agents": agents,
        **keys,
    }


def column(result, name):
    return np.array([row[name] for row in result.by_period])


def assert_followable(use, car):
    assert ((abs(use) < 1e-5) | (use > car["min_power"] - 1e-5)).all()


def garage(seed):
    """Return a night of six cars, two of them in one household, under a cable that is full for hours."""
    rng = np.random.default_rng(seed)
    cars = [instances.vehicle(rng, 24) | {"power": 11.0, "min_power": 4.14} for _ in range(6)]
    agents = {f"h{k}": [LOAD, car] for k, car in enumerate(cars[1:])}
    agents["h0"].append(cars[0])
    return instances.one_day(rng, 24, agents, {"cable": {"upper": 17.0}})


@pytest.mark.extended("takes over a quarter of a second")
@both_rules
def test_thin_charging_becomes_spells_above_the_minimum(rule):
    result = run(instances.scenario(street({"car": CAR, "house": LOAD}, 12), rule), out="run")
    assert result.verdict == "kept"
    assert_followable(column(result, "use.car"), CAR)
    assert totals(result) == pytest.approx({"car": 4.5, "house": 3.6}, abs=1e-4)
    assert main(["check", "run"]) == 0


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("seed", range(3))
def test_a_rounded_garage_charges_every_car_near_the_integer_optimum(seed):
    environment = garage(seed)
    result = run(instances.scenario(environment))
    assert result.verdict == "kept"
    for agent, (_, *cars) in environment["agents"].items():
        for name, car in zip(("vehicle", "vehicle-2"), cars, strict=False):
            use = column(result, f"use.{agent}.{name}")
            assert_followable(use, car)
            assert use.sum() * car["efficiency"] == pytest.approx(car["energy"])
    assert column(result, "load.cable").max() <= 17 + 1e-6
    for devices in environment["agents"].values():
        devices[:] = [{key: x for key, x in device.items() if key != "min_power"} for device in devices]
    bound = solve_centrally(environment)  # no integer schedule is cheaper
    assert result.cost - result.rounding_cost == pytest.approx(bound, rel=1e-5)
    assert bound - 1e-4 <= result.cost <= 1.03 * bound
    # A car that is moved to a dearer period is compensated, so no bill moves by more than rounding costs.
    assert totals(result) == pytest.approx(
        totals(run(instances.scenario(environment))), abs=result.rounding_cost + 1e-4
    )


def test_the_extra_cost_of_rounding_is_that_of_the_integer_optimum():
    environment = street({"car": CAR | {"energy": 12.0}, "house": LOAD}, 2, tariff=[0.1, 0.3])
    result = run(instances.scenario(environment))
    assert result.allocation["car"] == pytest.approx([7.86, 4.14], abs=1e-4)
    assert result.cost == pytest.approx(solve_centrally(environment), abs=1e-4)
    assert result.rounding_cost == pytest.approx(0.2 * 3.14, abs=1e-4)


def test_cars_that_fit_into_one_period_each_do_not_split_the_cheapest():
    agents = {"a": CAR | {"energy": 8.0}, "b": CAR | {"energy": 8.0}}
    environment = street(agents, 3, upper=10.5, tariff=[0.3, 0.1, 0.2])
    result = run(instances.scenario(environment))
    assert result.cost == pytest.approx(solve_centrally(environment), abs=1e-4)
    assert result.limit_prices["cable"] == pytest.approx([0, 0.1, 0], abs=1e-5)
    assert totals(result) == pytest.approx({"a": 1.2, "b": 1.2}, abs=1e-4)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_flexible_device_makes_room_for_a_minimum_power(capsys):
    result = run(STREET, {"environment.agents.van.min_power": 4.14})
    assert (result.verdict, result.bills["van"]["bought"]) == ("kept", pytest.approx(12))
    assert_followable(column(result, "use.van"), CAR)
    command = f"deviate {STREET} --agent van --strategy overstate --size 1.5"
    assert main([*command.split(), "--set", "environment.agents.van.min_power=4.14"]) == 2
    assert "rounded to min_power" in capsys.readouterr().err


def test_identical_cars_take_turns_on_a_cable_that_fits_one():
    agents = dict.fromkeys("abc", CAR | {"energy": 8.28})
    result = run(instances.scenario(street(agents, 6, upper=4.14)))
    assert result.verdict == "kept"
    assert [bill["bought"] for bill in result.bills.values()] == pytest.approx([8.28] * 3)


def test_energy_that_no_charger_can_deliver_fails_the_run():
    agents = {"car": CAR | {"energy": 12.0}, "house": LOAD}
    result = run(instances.scenario(street(agents, 4, upper=[7.0, 4.0, 4.0, 4.0])))
    assert (result.bills["car"]["bought"], result.bills["car"]["missing"]) == pytest.approx((6, 6), abs=1e-4)
    assert not result.passed
    assert "no room for all the energy of car" in result.verdict


@pytest.mark.parametrize(
    ("car", "plan", "cost"),
    [
        ({"energy": 3}, [0, 4.14, 0], 0.3),
        ({"energy": 2.7, "efficiency": 0.9}, [0, 4.14, 0], 0.3),
        ({"energy": 6, "power": 4.14}, [0, 4.14, 4.14], 0.414 + 0.2 * 1.86),
    ],
)
def test_a_need_that_no_whole_periods_meet_is_charged_and_billed_exactly(car, plan, cost):
    agents = {"car": CAR | car, "house": LOAD}
    result = run(instances.scenario(street(agents, 3, upper=10, tariff=[0.3, 0.1, 0.2])), out="run")
    assert result.verdict == "kept"
    assert result.allocation["car"] == pytest.approx(plan, abs=1e-5)
    bill = result.bills["car"]
    assert bill["bought"] * car.get("efficiency", 1) == pytest.approx(car["energy"], abs=1e-5)
    assert (bill["total"], result.cost) == pytest.approx((cost, cost + 0.6), abs=1e-5)
    assert main(["check", "run"]) == 0


def test_a_short_charge_needs_room_for_the_whole_minimum():
    agents = {"car": CAR | {"energy": 3}, "house": LOAD}
    result = run(instances.scenario(street(agents, 2, upper=[4.5, 6], tariff=[0.1, 0.3])))
    assert result.verdict == "kept"
    assert result.allocation["car"] == pytest.approx([0, 4.14], abs=1e-5)


def test_a_booked_power_pays_a_charge_on_the_peak():
    tariff, office = np.array([0.3, 0.1, 0.2, 0.3]), np.array([4, 2, 2, 4])
    for charge in (0.12, 0.6):
        agents = {
            "van": {"device": "vehicle", "energy": 20, "power": 22},
            "office": {"device": "load", "power": office.tolist()},
            "peak": {"device": "generator", "high": 25, "ramp": 0, "linear": charge / 4},
        }
        result = run(instances.scenario(street(agents, 4, upper=0, tariff=tariff.tolist(), export_price=0)))
        below_peak = np.hstack([np.eye(4), -np.ones((4, 1))])
        best = linprog([*tariff, charge], below_peak, -office, [[1, 1, 1, 1, 0]], [20])
        paid = totals(result)["van"] + totals(result)["office"]
        assert (result.cost, paid) == pytest.approx([best.fun + tariff @ office] * 2, abs=1e-4)


@pytest.mark.parametrize(("amount", "price"), [("kW", "SEK/kWh"), ("m3/h", "SEK/m3")])
def test_a_tariff_is_labelled_per_unit_of_energy(amount, price):
    scenario = instances.scenario(street({"a": LOAD, "b": LOAD}, 1))
    assert f"tariff ({price})" in run(scenario, {"units.amount": amount, "units.money": "SEK"}).report()


def test_a_car_behind_one_meter_draws_on_the_grid_to_reach_its_minimum():
    agents = {"car": CAR, "grid": {"device": "generator", "high": 20, "linear": 0.3}}
    result = run(instances.scenario({"periods": 12, "limits": {"meter": {"equal": 0}}, "agents": agents}))
    assert_followable(column(result, "use.car"), CAR)
    assert totals(result)["car"] == pytest.approx(4.5, abs=1e-4)


def test_a_run_fails_if_no_rounding_keeps_the_limits():
    environment = street({"car": CAR, "roof": {"device": "load", "power": -1.25}}, 12)
    environment["limits"]["cable"]["lower"] = 0.0
    result = run(instances.scenario(environment))
    assert "car charges below min_power" in result.verdict


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
def test_sparse_systems_and_rounding_give_the_same_bits_in_all_modes():
    rng = np.random.default_rng(0)
    agents = {"a": [BATTERY, CAR], "b": CAR, "c": LOAD}
    scenario = instances.scenario(instances.one_day(rng, 48, agents, {"cable": {"upper": 7.0}}))
    first, *others = (
        vicinal.run(scenario, plot=False, **mode) for mode in ({"lockstep": True}, {"virtual": True}, {})
    )
    assert first.verdict == "kept"
    assert all((other.allocation, other.taxes) == (first.allocation, first.taxes) for other in others)


@pytest.mark.extended("starts another program")
def test_the_sparse_solver_is_limited_to_one_thread_too():
    code = """
from threadpoolctl import threadpool_info, threadpool_limits
from vicinal.mechanisms.convex._protocol.agent import single_threaded_blas
with single_threaded_blas():
    import scipy.sparse.linalg
with threadpool_limits(2), single_threaded_blas():
    assert {blas["num_threads"] for blas in threadpool_info()} == {1}
"""
    subprocess.run([sys.executable, "-c", code], check=True)


def test_a_night_rate_below_the_export_price_is_planned():
    agents = {
        "car": {"device": "vehicle", "energy": 7, "power": 7},
        "roof": {"device": "generator", "high": [0, 3]},
    }
    result = run(instances.scenario(street(agents, 2, tariff=[0.085, 0.28], export_price=0.15)))
    assert totals(result) == pytest.approx({"car": 0.595, "roof": -0.45}, abs=1e-6)
    assert "export_price exceeds the tariff in period 0" in result.notices[0]


def test_energy_sold_above_the_tariff_is_billed_at_its_true_price():
    agents = {"house": LOAD, "roof": {"device": "generator", "high": 3}}
    result = run(instances.scenario(street(agents, 2, tariff=[0.085, 0.28], export_price=0.15)), out="run")
    assert totals(result) == pytest.approx({"house": 0.365, "roof": -0.9}, abs=1e-6)
    assert (result.cost, result.export_premium) == pytest.approx((-0.535, 0.195), abs=1e-6)
    assert main(["check", "run"]) == 0


@pytest.mark.parametrize("fee", [{"add": 0.18}, {"scale": 2.8}])
def test_a_seller_does_not_earn_the_fees_of_the_tariff(fee):
    tariff = {"values": [0.1], "start": "2027-01-05 12:00", "every": 3600, **fee}
    roof = {"device": "generator", "high": 0.75}

    def bill(agents, **keys):
        return totals(run(instances.scenario(street(agents, 1, tariff=tariff, **keys))))

    for seller in (roof, BATTERY, {"device": "load", "power": -1}):
        with pytest.raises(ScenarioError, match=r"export_price: missing, but b can sell"):
            bill({"a": LOAD, "b": seller})
    assert bill({"a": LOAD, "b": roof}, export_price=0.1) == pytest.approx({"a": 0.28, "b": -0.075}, abs=1e-6)
    assert bill({"a": LOAD, "b": [LOAD, roof]}) == pytest.approx({"a": 0.28, "b": 0.07}, abs=1e-6)


@pytest.mark.extended(
    but=[
        "keys0-0-off, but the room rises above `high`-admm",
        "keys1-3-at full power, but the room stays below `low`-admm",
        "keys2-3-at full power, but the room stays below `end`-admm",
    ]
)
@both_rules
@pytest.mark.parametrize(
    ("keys", "first", "words"),
    [
        (
            {"start": 22.5, "outside": [24, 27, 30, 31, 30, 28, 26, 22]},
            0,
            "off, but the room rises above `high`",
        ),
        ({"start": 18, "outside": 0}, 3, "at full power, but the room stays below `low`"),
        ({"start": 20, "outside": -10, "end": 23}, 3, "at full power, but the room stays below `end`"),
    ],
)
def test_a_room_out_of_reach_is_planned_with_a_notice(rule, keys, first, words):
    result = run(instances.scenario(street({"home": PUMP | keys, "shop": LOAD}, 8), rule))
    assert result.verdict == "kept"
    assert result.allocation["home"][:4] == pytest.approx([first] * 4, abs=1e-4)
    assert words in result.notices[0]


def test_a_heat_pump_ends_at_its_end_temperature_and_the_table_shows_the_states():
    agents = {"home": [PUMP | {"start": 21, "outside": 0, "end": 21}, BATTERY], "shop": LOAD}
    environment = street(agents, 4, tariff=[0.1, 0.2, 0.4, 0.3], export_price=0.05)
    result = run(instances.scenario(environment))
    assert (result.cost, result.notices) == (pytest.approx(solve_centrally(environment), abs=1e-5), [])
    room, kept = [21], np.exp(-1 / 60)
    for power in column(result, "use.home.heat-pump"):
        room.append(kept * room[-1] + (1 - kept) * 15 * power)
    assert column(result, "temperature.home.heat-pump") == pytest.approx(room[1:])
    assert room[-1] == pytest.approx(21, abs=1e-5)
    assert column(result, "stored.home.battery") == pytest.approx(
        follow(BATTERY, column(result, "use.home.battery"))
    )


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"environment.agents.car.min_power": 8}, "from 0 to power, which is 7"),
        ({"environment.agents.house.min_power": 1}, "only the keys of a load"),
        ({"environment.agents.car": PUMP | {"start": 21, "outside": 0, "end": 24}}, "at most high"),
        ({"environment.export_price": [0.1]}, "got 1 number"),
        *(
            ({key: value, "mechanism.payments": "vcg", "environment.price_cap": 9}, "need exact optima")
            for key, value in (("environment.agents.car.min_power", 2), ("environment.export_price", 0.15))
        ),
    ],
)
def test_bad_input_is_named(overrides, message):
    with pytest.raises((ScenarioError, UserError), match=message):
        run(STREET, overrides)


def test_a_stored_utility_passes_only_as_this_or_the_last_version_found_it(tmp_path):
    result, private = run(out="run"), load_scenario(STREET).private
    path = tmp_path / "run" / "result.json"
    stored = json.loads(path.read_text())
    solved = {
        i: -least_cost_of_use(build_device_program(private[i]), np.array(x))
        for i, x in result.allocation.items()
    }
    found = stored["presentation"]["utility"]
    assert solved != found == pytest.approx(solved, abs=1e-6)
    for utility, code in ((solved, 0), (found | {"car": found["car"] + 1e-6}, 1)):
        stored["presentation"]["utility"] = utility
        path.write_text(json.dumps(stored))
        assert main(["check", "run"]) == code


def test_the_figure_and_the_terminal_show_the_price_in_the_scenarios_units(capsys):
    keys = {"units": {"amount": "kW", "price": "EUR/kWh"}, "environment.start": "2027-01-05T18:00+01:00"}
    result = run(STREET, keys)
    assert [axes.get_ylabel() for axes in result.plot().axes[:2]] == ["kW", "EUR/kWh"]
    print_result(result, Console(width=100))
    assert "load transformer  price transformer" in capsys.readouterr().out
