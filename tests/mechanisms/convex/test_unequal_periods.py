"""Test plans whose periods differ in length, against a linear program by the minute."""

from itertools import pairwise

import numpy as np
import pandas as pd
import pytest
from scipy import sparse
from scipy.optimize import linprog

import vicinal
from vicinal._cli.entry_point import main
from vicinal.mechanisms.convex._evaluation.false_inputs import value_of_vehicle_allowance

START = pd.Timestamp("2027-01-05 18:00")
MINUTES = 180
CAR = {"device": "vehicle", "energy": 9, "power": 11}
HOUSE = {"device": "load", "power": 1}


def series(minutes, values):
    return pd.Series(values, pd.date_range(START, periods=len(values), freq=f"{minutes}min"), float)


def clock(minute):
    return f"{START + pd.Timedelta(minutes=minute):%H:%M}"


def plan(agents, *, mechanism="clearing", out=False, **keys):
    environment = {"kind": "convex", "tariff": series(60, [0.1, 0.3]), "limits": {"fuse": {"upper": 10}}}
    edges = list(pairwise(agents))
    return vicinal.run(
        edges, mechanism, utilities=agents, environment=environment | keys, lockstep=True, plot=False, out=out
    )


def by_minute(result, values):
    return np.repeat(values, np.rint(60 * np.array(result.hours)).astype(int))


class DrawnPlan:
    """Three cars that come and go at any minute, a house and a battery, behind a fuse and a cable."""

    def __init__(self, seed):
        self._rng = rng = np.random.default_rng(seed)
        tariff, self.prices = self._draw_series(0.05, 0.5)
        meter, self.house = self._draw_series(0, 6)
        fuse, self.fuse = self._draw_series(10, 14)
        self.cable = rng.uniform(7, 12)
        self.agents, self.most = {}, {}
        for name in ("a", "b", "c"):
            arrive, depart = int(rng.integers(0, 80)), MINUTES - int(rng.integers(0, 80))
            self.most[name] = 7.0 * np.isin(range(MINUTES), range(arrive, depart))
            # A third of the room that the house leaves is enough for each car.
            room = np.minimum(self.fuse - self.house, self.cable)[arrive:depart].sum() / 60 / 3
            car = {"energy": rng.uniform(0.6, 1) * room, "power": 7}
            self.agents[name] = CAR | car | {"arrive": clock(arrive), "depart": clock(depart)}
        self.agents["house"] = HOUSE | {"power": meter}
        self.agents["battery"] = {"device": "battery", "capacity": 3, "power": 2, "start": 1}
        limits = {"fuse": {"upper": fuse}, "cable": {"upper": self.cable, "agents": list(self.most)}}
        self.environment = {"tariff": tariff, "limits": limits}

    def _draw_series(self, low, high):
        step = self._rng.choice([15, 20, 30, 60])
        values = self._rng.uniform(low, high, MINUTES // step).round(2)
        return series(step, values), values.repeat(step)

    def solve_least_cost(self):
        """The variables are each car's and then the battery's power in each minute."""
        eye, stored = sparse.identity(MINUTES), sparse.csr_matrix(np.tri(MINUTES) / 60)
        rows = [[eye] * 4, [eye] * 3 + [None], [None] * 3 + [stored], [None] * 3 + [-stored]]
        reserve = np.r_[np.ones(MINUTES - 1), 0]
        best = linprog(
            np.tile(self.prices / 60, 4),
            sparse.bmat(rows),
            np.r_[self.fuse - self.house, np.full(MINUTES, self.cable), np.full(MINUTES, 2), reserve],
            np.kron(np.eye(3, 4), np.full(MINUTES, 1 / 60)),
            [self.agents[name]["energy"] for name in self.most],
            [(0, x) for most in self.most.values() for x in most] + [(-2, 2)] * MINUTES,
        )
        return best.fun + self.prices @ self.house / 60


@pytest.mark.extended(but=["0-newton"])
@pytest.mark.parametrize(
    ("seed", "rule"),
    [*((seed, "newton") for seed in range(12)), (12, "admm"), (13, "admm"), (14, "working-set")],
)
def test_a_drawn_plan_keeps_its_limits_in_every_minute_at_the_least_cost(seed, rule):
    drawn = DrawnPlan(seed)
    result = plan(drawn.agents, mechanism={"name": "clearing", "prices": rule}, **drawn.environment)
    assert result.passed
    assert result.price_choice == "nearest to zero"
    noise = 1e-4  # in kW; "admm" keeps a limit to 1e-6 of the 30 kW that the devices could draw
    cars = {name: by_minute(result, result.allocation[name]) for name in drawn.most}
    for name, power in cars.items():
        assert (power >= -noise).all()
        assert (power <= drawn.most[name] + noise).all()
        assert power.sum() / 60 == pytest.approx(drawn.agents[name]["energy"])
        assert sum(result.energy[name]) == pytest.approx(drawn.agents[name]["energy"])
    assert (sum(cars.values()) <= drawn.cable + noise).all()
    battery = by_minute(result, result.allocation["battery"])
    assert (sum(cars.values()) + battery + drawn.house <= drawn.fuse + noise).all()
    assert result.cost == pytest.approx(drawn.solve_least_cost(), abs=1e-5)


def test_a_result_has_each_period_s_start_length_and_energy():
    result = plan({"Mr Li": [CAR | {"arrive": "18:20"}, HOUSE], "shop": HOUSE}, out="run")
    for shown in (result, vicinal.open_run("run")):
        assert shown.period_starts == ["2027-01-05 18:00", "2027-01-05 18:20", "2027-01-05 19:00"]
        assert shown.hours == pytest.approx([1 / 3, 2 / 3, 1])
        assert shown.energy["Mr Li"] == pytest.approx([1 / 3, 6, 14 / 3], abs=1e-6)
        assert shown.limit_prices["fuse"] == pytest.approx([0, 0.2, 0], abs=1e-6)
        assert "1 2027-01-05 18:20 0.6667" in " ".join(shown.report().split())
    assert main(["check", "run"]) == 0
    assert main(["export", "run", "--table", "periods", "--out", "periods.csv"]) == 0
    table = pd.read_csv("periods.csv")
    assert list(table["hours"]) == pytest.approx(result.hours)
    assert list(table["energy.Mr Li.vehicle"]) == pytest.approx([0, 16 / 3, 11 / 3], abs=1e-6)


def test_unequal_periods_without_a_date_have_clock_times():
    agents = {"car": CAR | {"arrive": "23:20"}, "house": HOUSE}
    result = plan(agents, tariff=0.1, start="23:00", end="01:00", out="run")
    assert result.period_starts == list(result.to_frame(of="period")["time"]) == ["23:00", "23:20", "00:00"]
    assert main(["check", "run"]) == 0


@pytest.mark.extended("draws a figure")
def test_a_figure_draws_each_period_as_wide_as_it_is_long():
    (axes,) = plan({"car": CAR | {"arrive": "18:15"}, "house": HOUSE}).plot(what="loads").axes
    assert axes.patches[0].get_data().edges == pytest.approx([0, 0.25, 1, 2])
    assert {label.get_text(): label.get_position()[0] for label in axes.get_xticklabels()} == {
        "18:00": 0,
        "19:00": 1,
    }


@pytest.mark.parametrize(("quadratic", "use"), [(0, [4, 2 / 3]), (0.05, [3, 1])])
def test_a_car_takes_the_cheapest_energy_of_an_allowance(quadratic, use):
    hours, tariff = np.array([0.5, 1.5]), np.array([0.1, 0.3])
    car = CAR | {"energy": 3, "quadratic": quadratic}
    own = {"device": car, "periods": 2, "hours": hours.tolist(), "tariff": tariff.tolist()}
    cost = hours @ (tariff * use + quadratic * np.square(use))
    assert value_of_vehicle_allowance(own, [4, 4]) == pytest.approx(-cost)


def test_a_heat_pump_follows_its_equation_in_each_period():
    room = {"cop": 3, "resistance": 4, "capacitance": 0.5, "outside": 0, "start": 22, "low": 19, "high": 23}
    result = plan({"pump": {"device": "heat-pump", "power": 5, **room}, "house": HOUSE}, hours=[0.1, 0.9, 1])
    temperature = 22
    for row in result.by_period:
        kept = np.exp(-row["hours"] / 2)
        temperature = kept * temperature + (1 - kept) * 12 * row["use.pump"]
        assert row["temperature.pump"] == pytest.approx(temperature)
    assert temperature == pytest.approx(19)


def test_a_ramp_counts_the_time_between_the_middles_of_two_periods():
    plant = {"device": "generator", "high": [0, 9, 9], "ramp": 2, "points": [[0, 0], [9, 0.45]]}
    result = plan({"plant": plant, "house": HOUSE}, hours=[0.2, 0.8, 1])
    assert result.allocation["plant"] == pytest.approx([0, -1, -2.8], abs=1e-6)
    assert result.costs["plant"] == pytest.approx(0.8 * (0.05 - 0.1) + 2.8 * (0.05 - 0.3))


@pytest.mark.extended(only=["admm", "working-set"])
@pytest.mark.parametrize("rule", ["newton", "admm", "working-set"])
def test_the_least_overload_is_the_least_energy(rule):
    # A kWh overloads one limit in the short period, and both in the long one.
    limits = {"fuse": {"upper": 0}, "cable": {"upper": [50, 0]}}
    agents = {"car": CAR | {"energy": 2, "power": 40}, "house": HOUSE | {"power": 0}}
    result = plan(agents, mechanism={"name": "clearing", "prices": rule}, hours=[0.1, 1.9], limits=limits)
    assert (result.status, result.overload) == ("infeasible", pytest.approx(2, abs=1e-4))
    assert result.overload_error <= result.tolerance


def test_a_cut_does_not_move_the_prices_nearest_to_zero():
    # The plant cannot ramp, so only the mean of the prices over time is fixed.
    plant = {"device": "generator", "high": 20, "ramp": 0, "linear": 0.2}
    agents = {"plant": plant, "house": HOUSE | {"power": 5}}
    result = plan(agents, tariff=0, hours=[0.1, 0.9, 1], limits={"balance": {"equal": 0}})
    assert result.limit_prices["balance"] == pytest.approx([0.2] * 3, abs=1e-5)
    assert result.price_choice == "nearest to zero"


@pytest.mark.extended("a search without each agent")
@pytest.mark.parametrize("rule", ["newton", "admm"])
def test_vcg_payments_are_those_of_equal_periods(rule):
    # Without the house's half of the fuse, the car needs capacity at the cap.
    agents = {"car": CAR | {"arrive": "18:15", "energy": 12}, "house": HOUSE}
    mechanism = {"name": "clearing", "prices": rule, "payments": "vcg"}
    cut, equal = (plan(agents, mechanism=mechanism, price_cap=2, **keys) for keys in ({}, {"hours": 0.25}))
    assert (len(cut.hours), cut.passed) == (3, True)
    assert cut.taxes == pytest.approx(equal.taxes, abs=1e-4)


def late_meter(start, values):
    return HOUSE | {
        "power": pd.Series(values, pd.date_range(start, periods=len(values), freq="30min"), float)
    }


@pytest.mark.extended(only=["admm", "working-set"])
@pytest.mark.parametrize("rule", ["newton", "admm", "working-set"])
def test_a_limit_holds_in_every_second_beside_meters_whose_rows_begin_at_odd_seconds(rule):
    values = [1, 4, 0, 3, 1]
    meters = {f"at {second}": late_meter(f"2027-01-05 17:50:{second}", values) for second in (17, 18)}
    result = plan({"car": CAR, **meters}, mechanism={"name": "clearing", "prices": rule})
    assert result.passed
    car = np.repeat(result.allocation["car"], np.rint(3600 * np.array(result.hours)).astype(int))
    loads = sum(np.repeat(values, 1800)[600 - second :][:7200] for second in (17, 18))
    assert (car + loads).max() <= 10 + 1e-4
    assert (car + loads)[:3600] == pytest.approx(10, abs=1e-2)  # all room in the cheap hour is used


def test_an_overload_in_the_first_seconds_is_found():
    house = late_meter("2027-01-05 17:30:20", [11, 1, 1, 1, 1])
    result = plan({"car": CAR, "house": house})
    assert (result.status, result.overload) == ("infeasible", pytest.approx(20 / 3600, rel=1e-3))
