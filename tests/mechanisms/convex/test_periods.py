"""Test that the periods end where an input changes, so that a limit holds at every moment."""

import numpy as np
import pandas as pd
import pytest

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


def list_minutes(section):
    return np.broadcast_to(60 * np.array(section.hours), section.periods).round(6).tolist()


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
    assert (section.hours, section.limits["fuse"].upper) == ([0.5, 0.5, 1], [11, 4.2, 11])


@pytest.mark.parametrize(
    ("stay", "minutes", "periods"),
    [
        ({"arrive": "18:15"}, 15, (1, None)),
        ({"arrive": "18:13", "depart": "19:47"}, 15, (1, 7)),
        ({"arrive": "18:01", "depart": "19:59"}, 5, (1, 23)),
        ({"arrive": "2027-01-05 17:07", "depart": "20:00"}, 60, (0, 2)),
    ],
)
def test_a_stay_shortens_equal_periods_to_five_minutes_at_most(stay, minutes, periods):
    section = load(car=CAR | stay | {"min_power": 4})
    car = section.agents["car"]
    assert (60 * section.hours, (car.arrive, car.depart)) == (pytest.approx(minutes), periods)


@pytest.mark.parametrize(
    ("stay", "minutes", "periods"),
    [
        ({"arrive": "18:13", "depart": "19:47"}, [13, 47, 47, 13], (1, 3)),
        ({"arrive": "18:01", "depart": "19:59"}, [1, 59, 59, 1], (1, 3)),
        ({"arrive": "18:12:01", "depart": "19:00:59"}, [13, 47, 60], (1, 2)),
        ({"arrive": "18:59:58"}, [60, 60], (1, None)),
        ({"arrive": "2027-01-05 17:07", "depart": "20:00"}, [60, 60], (0, 2)),
    ],
)
def test_a_stay_cuts_only_its_own_periods_at_whole_minutes_within_it(stay, minutes, periods):
    loaded = scenario_from_arguments([("car", "house")], **state(car=CAR | stay | {"energy": 1}))
    car = loaded.spec.environment.agents["car"]
    assert (list_minutes(loaded.spec.environment), (car.arrive, car.depart)) == (minutes, periods)
    assert not any("does not charge" in note for note in loaded.notes)


def test_a_limit_that_changes_seconds_after_a_cut_holds_at_every_moment():
    section = load(fuse={"upper": {"18:30:20": 4.2, "19:00:10": 11}})
    assert (list_minutes(section), section.limits["fuse"].upper) == ([30, 30, 1, 59], [11, 4.2, 4.2, 11])


def test_a_large_fleet_is_rounded_to_five_minutes():
    arrivals = pd.date_range(START, periods=400, freq="min").strftime("%H:%M")
    inputs = state(tariff=series(60, [0.1] * 12)) | {
        "utilities": {k: CAR | {"arrive": time} for k, time in enumerate(arrivals)}
    }
    loaded = scenario_from_arguments([(0, k) for k in range(1, 400)], **inputs)
    assert list_minutes(loaded.spec.environment) == [5] * 80 + [20] + [60] * 5
    assert any("does not charge" in note for note in loaded.notes)


def test_masked_sums_keep_equal_periods_and_refuse_others():
    def load_masked(**keys):
        inputs = state(car=CAR | {"arrive": "18:15"}, **keys)
        inputs["utilities"]["shop"] = inputs["utilities"]["house"]
        edges = [("car", "house"), ("house", "shop"), ("shop", "car")]
        return scenario_from_arguments(edges, **inputs, overrides={"privacy.sums": "masked"})

    assert load_masked().spec.environment.hours == 0.25
    with pytest.raises(ScenarioError, match=r"environment\.hours: got a list.*one number"):
        load_masked(hours=[0.25, 1.75])


def test_a_list_of_hours_states_each_period():
    section = load(car=CAR | {"arrive": "18:30"}, hours=[0.5, 1, 0.5])
    assert (section.tariff, section.agents["car"].arrive) == (pytest.approx([0.1, 0.2, 0.3]), 1)


@pytest.mark.parametrize(
    ("inputs", "message"),
    [
        ({"periods": 3}, "hours: got 2 numbers.*a list of 3"),
        ({"end": "20:00"}, "end: given beside a list"),
        ({"car": CAR | {"min_power": 4}}, "hours: .*one number, because .*car.min_power"),
        ({"hours": [1, 0], "tariff": 0.1}, "hours"),
        ({"hours": [], "tariff": 0.1}, "hours"),
    ],
)
def test_a_list_of_hours_that_contradicts_another_key_is_refused(inputs, message):
    with pytest.raises(ScenarioError, match=message):
        load(**{"hours": [0.5, 1.5]} | inputs)


@pytest.mark.parametrize(
    ("inputs", "minutes"),
    [
        ({"house": series(20, [1] * 6), "fuse": {"upper": series(30, [9] * 4)}}, [20, 10, 10, 20] * 2),
        ({"tariff": {"data": TARIFF, "add": {"06:00": 0.1, "19:30": 0.2}}}, [60, 30, 30]),
        ({"start": "2027-01-05 18:20"}, [40, 60]),
        ({"start": "2027-01-05 18:20:30"}, [39.5, 60]),
        ({"start": "2027-01-05 18:59:57"}, [60.05]),
        ({"house": series(1.5, [1] * 80)}, [1.5] * 80),
        ({"tariff": {"18:00": 0.1, "19:05": 0.2}, "end": "21:00"}, [60, 5, 55, 60]),
        ({"end": "19:45"}, [60, 45]),
        ({"fuse": {"upper": {"06:10": 9, "22:05": 11}}}, [60, 60]),
        ({"fuse": {"upper": {"06:10": 9, "22:05": 11}}, "periods": 2}, [60, 60]),
    ],
)
def test_the_periods_fit_every_change_within_the_plan(inputs, minutes):
    assert list_minutes(load(**inputs)) == minutes


@pytest.mark.parametrize(
    ("day", "minutes", "bounds"),
    [("2027-03-28", [120, 60, 180], [9, 4, 4]), ("2027-10-31", [150, 30, 30, 30, 120], [9, 4, 9, 4, 4])],
)
def test_a_daily_limit_cuts_the_plan_where_the_clocks_jump(day, minutes, bounds):
    times = pd.date_range(day, periods=2, freq="3h" if day < "2027-06" else "4h", tz="Europe/Berlin")
    end = times[0] + pd.Timedelta(hours=6)
    fuse = {"upper": {"00:00": 9, "02:30": 4}}
    section = load(tariff=pd.Series([0.1, 0.2], times), fuse=fuse, end=end.isoformat())
    assert (list_minutes(section), section.limits["fuse"].upper) == (minutes, bounds)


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
    with pytest.raises(ScenarioError, match=r"environment\.hours: .*house\.power cut the plan into 1440"):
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
        assert "averaged agents.house.power, whose rows begin within" in " ".join(shown.report().split())
    assert main(["check", "run"]) == 0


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
