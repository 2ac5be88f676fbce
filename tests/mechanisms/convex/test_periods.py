"""Test that the periods follow the finest input, so that a limit holds at every moment."""

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import linprog

import vicinal
from vicinal._cli.entry_point import main
from vicinal._show.plain_checks import list_plain_checks
from vicinal.mechanisms.convex._standing.horizon import Horizon
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

START = pd.Timestamp("2027-01-05 18:00")
CAR = {"device": "vehicle", "energy": 9, "power": 11}


def series(minutes, values):
    return pd.Series(values, pd.date_range(START, periods=len(values), freq=f"{minutes}min"), float)


TARIFF = series(60, [0.1, 0.3])
METER = series(15, [9, 1, 1, 1, 1, 1, 1, 1])


def state(car=CAR, house=1, fuse=None, **keys):
    environment = {"kind": "convex", "tariff": TARIFF, "limits": {"fuse": fuse or {"upper": 10}}, **keys}
    return {
        "utilities": {"car": car, "house": {"device": "load", "power": house}},
        "environment": environment,
    }


def load(**inputs):
    return scenario_from_arguments([("car", "house")], **state(**inputs)).spec.environment


def run(out=False, **inputs):
    return vicinal.run([("car", "house")], **state(**inputs), lockstep=True, plot=False, out=out)


def say_on_limits(result):
    return next(check.reason for check in list_plain_checks(result) if check.name == "feasibility")


def test_a_fuse_holds_in_every_row_of_a_meter_that_is_finer_than_the_prices():
    result = run(house=METER)
    assert result.loads["fuse"][0] <= 10 + 1e-6
    assert result.cost == pytest.approx(0.1 * 10 + 0.3 * 3, abs=1e-5)
    assert say_on_limits(result) == "every limit is kept"


def test_a_limit_holds_from_the_moment_at_which_it_drops():
    section = load(fuse={"upper": {"18:30": 4.2, "19:00": 11}})
    assert (section.hours, section.limits["fuse"].upper) == (0.5, [11, 4.2, 11, 11])


@pytest.mark.parametrize(
    ("stay", "minutes", "periods"),
    [
        ({"arrive": "18:15"}, 15, (1, None)),
        ({"arrive": "18:13", "depart": "19:47"}, 15, (1, 7)),
        ({"arrive": "18:01", "depart": "19:59"}, 5, (1, 23)),
        ({"arrive": "2027-01-05 17:07", "depart": "20:00"}, 60, (0, 2)),
    ],
)
def test_a_stay_shortens_the_periods_to_five_minutes_at_most(stay, minutes, periods):
    section = load(car=CAR | stay)
    car = section.agents["car"]
    assert (60 * section.hours, (car.arrive, car.depart)) == (pytest.approx(minutes), periods)


@pytest.mark.parametrize(
    ("inputs", "minutes"),
    [
        ({"house": series(20, [1] * 6), "fuse": {"upper": series(30, [9] * 4)}}, 10),
        ({"tariff": {"data": TARIFF, "add": {"06:00": 0.1, "19:30": 0.2}}}, 30),
        ({"start": "2027-01-05 18:20"}, 20),
        ({"end": "19:45"}, 15),
        ({"fuse": {"upper": {"06:10": 9, "22:05": 11}}}, 60),
        ({"fuse": {"upper": {"06:10": 9, "22:05": 11}}, "periods": 2}, 60),
    ],
)
def test_the_periods_fit_every_change_within_the_plan(inputs, minutes):
    assert 60 * load(**inputs).hours == pytest.approx(minutes)


@pytest.mark.parametrize(
    ("inputs", "key"),
    [
        ({"periods": 2}, "environment.periods"),
        ({"fuse": {"upper": [10, 12]}}, "environment.limits.fuse.upper"),
        ({"car": CAR | {"arrive": 1}}, "environment.agents.car"),
    ],
)
def test_a_scenario_that_counts_in_periods_must_state_their_length(inputs, key):
    with pytest.raises(
        ScenarioError, match=rf"environment\.hours: .* {key} may count.*hours = 0\.25.*hours = 1 "
    ):
        load(house=METER, **inputs)
    assert load(house=METER, hours=1, **inputs).periods == 2


def test_too_many_periods_need_the_key_hours():
    inputs = {"tariff": series(60, [0.1] * 24), "house": series(1, [1] * 1440)}
    with pytest.raises(
        ScenarioError, match=r"environment\.hours: .*house\.power needs periods of 1 min.*1440"
    ):
        load(**inputs)
    assert load(**inputs, hours=1).periods == 24


def test_longer_periods_give_a_limit_its_strictest_value():
    fuse = {"upper": {"18:30": 4.2, "19:00": 11}, "lower": series(30, [-3, -1, -2, -4])}
    limit = load(fuse=fuse, hours=1).limits["fuse"]
    assert (limit.upper, limit.lower) == ([4.2, 11], [-1, -2])
    assert say_on_limits(run(fuse=fuse, hours=1)) == "every limit is kept"


def test_a_standing_network_gives_a_limit_its_strictest_value():
    profile = {"start": 1.8e9, "every": 1800.0, "repeat": False, "values": [11, 4.2, 9, 10]}
    horizon = Horizon(500_000, 3, 3600)
    assert horizon.sample_bound("upper", profile) == [4.2, 9, 10]
    assert horizon.sample_bound("lower", profile) == [11, 10, 10]


def test_a_report_on_averaged_loads_does_not_claim_that_the_limits_are_kept():
    result = run("run", house=METER, hours=1)
    assert result.allocation["house"] == pytest.approx([3, 1])
    for shown in (result, vicinal.open_run("run")):
        assert say_on_limits(shown) == "each period's mean load is within the limits"
        assert "averaged agents.house.power, whose rows are shorter" in " ".join(shown.report().split())
    assert main(["check", "run"]) == 0


@pytest.mark.extended(but=["0", "1"])
@pytest.mark.parametrize("seed", range(12))
def test_a_drawn_plan_keeps_its_limit_in_every_minute_at_the_least_cost(seed):
    rng, minutes = np.random.default_rng(seed), 120

    def draw(low, high):
        step = rng.choice([10, 15, 20, 30, 60])
        values = rng.uniform(low, high, minutes // step).round(2)
        return series(step, values), values.repeat(step)

    (tariff, prices), (meter, use), (fuse, room) = draw(0.05, 0.5), draw(0, 6), draw(8, 12)
    arrive, depart = 5 * rng.integers(0, 7), minutes - 5 * rng.integers(0, 7)
    stay = {key: str(START + pd.Timedelta(minutes=x)) for key, x in (("arrive", arrive), ("depart", depart))}
    most = np.minimum(room - use, 7) * np.isin(range(minutes), range(arrive, depart))
    energy = rng.uniform(0.3, 0.9) * most.sum() / 60
    result = run(
        car=CAR | stay | {"energy": energy, "power": 7}, house=meter, fuse={"upper": fuse}, tariff=tariff
    )
    plan = np.repeat(result.allocation["car"], minutes // len(result.allocation["car"]))
    assert result.passed
    assert (plan <= most + 1e-5).all()
    assert plan.sum() / 60 == pytest.approx(energy)
    best = linprog(prices / 60, A_eq=[[1 / 60] * minutes], b_eq=[energy], bounds=[(0, x) for x in most])
    assert result.cost == pytest.approx(best.fun + prices @ use / 60, rel=1e-4)


def test_a_series_in_utilities_keeps_its_name():
    energies = METER.rename("kWh")
    with pytest.raises(ScenarioError, match="its name says kWh"):
        load(house=energies)
    assert load(house={"data": energies, "unit": "kWh"}).agents["house"].power == [36, *[4] * 7]


def test_a_series_in_utilities_keeps_its_gaps():
    holed = METER.drop(METER.index[1])
    with pytest.raises(ScenarioError, match='gaps = "zero" or "previous"'):
        load(house=holed)
    assert load(house={"data": holed, "gaps": "zero"}).agents["house"].power == [9, 0, *[1] * 6]
