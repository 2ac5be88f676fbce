"""Follow the advice of each question about a unit, and compare the plan with one that is computed by hand."""

import ast
import re
import tomllib
from pathlib import Path

import pandas as pd
import pytest

import vicinal
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

EDGES = [("a", "b")]
TIMES = ("2027-01-05 18:00", "2027-01-05 19:00")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(problem):
    return vicinal.run(EDGES, "clearing", **problem, lockstep=True, plot=False, out=False)


def load(problem):
    return scenario_from_arguments(EDGES, "clearing", **problem)


def ask(problem):
    with pytest.raises(ScenarioError) as question:
        load(problem)
    return str(question.value)


def write_series(heading, value, **keys):
    Path("series.csv").write_text(f"start,{heading}\n" + "".join(f"{t},{value}\n" for t in TIMES), "utf-8")
    return {"file": "series.csv", **keys}


def house(power=12, tariff=0.5):
    """Return two hours in which a house needs ``power``, and its neighbour 1 kW."""
    utilities = {"a": {"device": "load", "power": power}, "b": {"device": "load", "power": 1}}
    environment = {"start": TIMES[0], "periods": 2, "tariff": tariff, "limits": {"grid": {"upper": 99}}}
    return {"utilities": utilities, "environment": environment}


def read_power(heading, value, **keys):
    power = load(house(write_series(heading, value, **keys))).spec.environment.agents["a"].power
    return power if isinstance(power, float) else power[0]


def find_first_unit(question):
    return re.search(r'unit = "([^"]+)"', question)[1]


@pytest.mark.extended(but=["thousands"])
@pytest.mark.parametrize(
    ("heading", "value", "keys", "factor"),
    [
        pytest.param("Load (1000 kWh)", 0.012, {}, "", id="thousands"),
        ("Load (1000 kWh)", 0.006, {"scale": 2}, ""),
        ("Load (kW per phase)", 4, {}, "3"),
        ("Load (kWh/day)", 288, {"scale": 1 / 24}, ""),
        ("Load (GJ)", 0.0432, {"scale": 1000 / 3.6}, ""),
        ("Load (gigawatts)", 12e-6, {"scale": 1e6}, ""),
    ],
)
def test_the_unit_that_a_question_offers_gives_the_right_plan(heading, value, keys, factor):
    series = write_series(heading, value, **keys)
    unit = find_first_unit(ask(house(series))).replace("N", factor)
    assert run(house(series | {"unit": unit})).cost == pytest.approx(2 * 13 * 0.5)


@pytest.mark.extended("the core has a load with the same rules")
@pytest.mark.parametrize(
    ("heading", "value", "scale"),
    [("Price (kEUR/MWh)", 0.4, 1.25), ("Price (EUR/GJ)", 500 / 3.6, 0.0036), ("cents USD/kWh", 50, 1)],
)
def test_the_unit_that_a_question_offers_gives_the_right_prices(heading, value, scale):
    series = write_series(heading, value, scale=scale)
    unit = find_first_unit(ask(house(tariff=series)))
    assert run(house(tariff=series | {"unit": unit})).cost == pytest.approx(2 * 13 * 0.5)


@pytest.mark.parametrize(
    ("heading", "value", "keys"),
    [
        ("Load (kWh/day)", 288, {}),
        ("Load (kWh/day)", -288, {"scale": -1}),
        ("Load (kWh/day)", 144, {"scale": 2, "unit": "kWh/day"}),
        ("Load (kWh/day)", 288, {"scale": 1 / 24, "unit": "kWh"}),
        ("Load (GJ)", 0.0432, {"scale": 1 / 3.6, "unit": "MWh"}),
        ("Load (MJ)", 43.2, {}),
        ("Load (W)", 6000, {"scale": 2}),
        ("Load (kW per hour)", 12, {}),
        ("Load (1000 kWh)", 0.012, {"scale": 1000}),
        ("Yield (kWh/kWp)", 0.5, {"scale": 24}),
        ("capacity_factor_pct", 50, {"scale": 0.24}),
        ("capacity_factor_pct", 50, {"unit": "0.24 kW"}),
    ],
)
def test_a_series_is_converted_once(heading, value, keys):
    assert read_power(heading, value, **keys) == pytest.approx(12)


def house_with_rows(heading, minutes):
    times = pd.date_range("2027-01-05", periods=3, freq=f"{minutes}min")
    pd.DataFrame({"start": times, heading: 12}).to_csv("series.csv", index=False)
    problem = house({"file": "series.csv"})
    problem["environment"]["start"] = "2027-01-05 00:00"
    return problem


@pytest.mark.parametrize(
    ("heading", "minutes"),
    [("kWh pr. time", 60), ("Last (kWh/Tag)", 1440), ("kWh/15m", 15), ("kwh_per_15_minutos", 15)],
)
def test_a_divisor_that_is_the_length_of_the_rows_changes_nothing(heading, minutes):
    power = load(house_with_rows(heading, minutes)).spec.environment.agents["a"].power
    assert power[0] == pytest.approx(12 * 60 / minutes)
    assert "may be a multiple" in ask(house_with_rows(heading, 30))


@pytest.mark.parametrize(
    ("heading", "minutes"), [("kWh/t", 60), ("kWh/15 m^2", 15), ("kW/15m", 15), ("(1000 kWh/15m)", 15)]
)
def test_the_length_of_the_rows_settles_no_other_doubt(heading, minutes):
    assert "may be a multiple" in ask(house_with_rows(heading, minutes))


@pytest.mark.parametrize(
    ("heading", "value"), [("SpotPriceEUR_MWh", 500), ("priceCt/kWh", 50), ("EUR/MWh per hour", 500)]
)
def test_a_price_may_be_joined_to_a_word_or_to_its_hour(heading, value):
    tariff = load(house(tariff=write_series(heading, value))).spec.environment.tariff
    assert list(tariff) == pytest.approx([0.5, 0.5])


def test_a_unit_must_not_contradict_a_plain_heading():
    assert "the column's own unit" in ask(house(write_series("Load (kWh)", 12, unit="1000 kWh")))


def test_the_reading_of_a_series_names_its_unit_and_factor():
    reading = load(house(tariff=write_series("Price (EUR/MWh)", 400, scale=1.25))).readings[-1]
    assert "unit EUR/MWh, times 1.25;" in reading
    assert "mean price 0.5 per kWh" in reading


def plants(headings, cheap, hours=1, **keys):
    """Return a load that rises from 20 to 80. The other plant costs three times as much, and has no ramp."""
    high, linear, _ = cheap.split(",")
    rows = f"agent,device,{headings}\na,generator,{cheap}\nb,generator,{high},{3 * float(linear)},\n"
    Path("plants.csv").write_text(rows, "utf-8")
    environment = {"periods": 2, "hours": hours, "limits": {"load": {"equal": [-20, -80]}}}
    return {"utilities": {"file": "plants.csv", **keys}, "environment": environment}


def find_scale(question, factor=""):
    """Return the advised key, which must be the same for a scenario and for Python."""
    question = question.replace("= FACTOR", f"= {factor}").replace(": FACTOR", f": {factor}")
    scale = tomllib.loads(re.search(r"utilities\.(scale = \{.*?\})", question)[1])["scale"]
    assert scale == ast.literal_eval(re.search(r'"scale": (\{.*?\})', question)[1])
    return scale


# The cheap plant can rise by 30 in a period, so it gives 20 and 50, and the other gives 30.
COST_PER_HOUR = 70 * 2 + 30 * 6


@pytest.mark.extended(but=["two-columns"])
@pytest.mark.parametrize(
    ("headings", "cheap", "hours", "keys", "factor"),
    [
        pytest.param("high (kW),linear (EUR/MWh),ramp (W/min)", "100,2000,500", 1, {}, "", id="two-columns"),
        ("high (kW),linear (EUR/MWh),ramp", "100,2000,15", 1, {"scale": {"ramp": 2}}, ""),
        ("high (1000 kW),linear (EUR/kWh),ramp", "0.1,2,30", 1, {}, ""),
        ("high (MW),linear,ramp (%/h)", "100,2,30", 1, {}, "1"),
        ("high (MW),linear,ramp (p.u.)", "100,2,0.3", 1, {}, "100"),
        ("high (MW),linear,ramp (MW)", "100,2,30", 0.25, {}, ""),
        ("high (GJ),linear (EUR/GJ),ramp", "25,2,120", 0.25, {}, ""),
        ("high (GJ/h),linear (EUR/GJ),ramp (GJ/h/min)", "100,2,0.5", 1, {}, ""),
        ("high (MJ/h),linear,ramp", "360,2,30", 1, {}, ""),
    ],
)
def test_the_scale_that_a_question_gives_leads_to_the_right_plan(headings, cheap, hours, keys, factor):
    scale = find_scale(ask(plants(headings, cheap, hours, **keys)), factor)
    assert run(plants(headings, cheap, hours, scale=scale)).cost == pytest.approx(hours * COST_PER_HOUR)


@pytest.mark.parametrize("energy", ["GJ", "MMBtu", "therm"])
def test_a_table_may_be_in_another_energy_throughout(energy):
    stated = load(plants(f"high ({energy}/h),linear ($/{energy}),ramp ({energy}/h)", "100,2,30")).private
    assert stated == load(plants("high,linear,ramp", "100,2,30")).private


def test_a_cost_may_be_for_a_power_in_joules_per_hour():
    loaded = load(plants("high (GJ/h),linear ($/(GJ/h)),quadratic ($/(GJ/h)²)", "100,2,30"))
    assert loaded.private == load(plants("high,linear,quadratic", "100,2,30")).private


def test_the_scale_beside_a_converted_series_leads_to_the_right_plan():
    problem = plants("high (GJ/h),linear (EUR/GJ),ramp", f"0.36,{2000 / 3.6},30")
    limit = {"start": TIMES[0], "every": 3600, "values": [-20, -80], "unit": "kW"}
    problem["environment"] = {"limits": {"load": {"equal": limit}}}
    problem["utilities"]["scale"] = find_scale(ask(problem))
    assert run(problem).cost == pytest.approx(COST_PER_HOUR)


def test_a_frame_is_told_to_convert_and_rename():
    problem = plants("high (MW),linear,ramp (MW/min)", "100,2,0.5")
    frame = pd.read_csv("plants.csv")
    assert "a frame with ramp times 60, under headings without units" in ask(problem | {"utilities": frame})
    frame["ramp"] = 60 * frame.pop("ramp (MW/min)")
    assert load(problem | {"utilities": frame}).private["a"]["device"]["ramp"] == 30


def test_scale_gives_the_numbers_that_a_user_would_type_and_reports_itself():
    loaded = load(plants("High [what?],linear,ramp (kW/h)", "4100,2,30", scale={"high": 0.001}))
    assert loaded.private == load(plants("high,linear,ramp", "4.1,2,30")).private
    assert loaded.readings == ("utilities.scale: high times 0.001", "utilities: ramp in kW/h")


def test_scale_reaches_lists_but_not_the_keys_of_a_meter_file():
    write_series("Load (kW)", 6)
    rows = 'a,load,series.csv,2\nb,load,"[1000, 3000]",\n'
    Path("homes.csv").write_text(f"agent,device,power,power.scale\n{rows}")
    problem = house() | {"utilities": {"file": "homes.csv", "scale": {"power": 0.001}}}
    agents = load(problem).spec.environment.agents
    assert (agents["a"].power, agents["b"].power) == ([12, 12], [1, 3])


@pytest.mark.parametrize(
    ("scale", "message"),
    [
        ({"rmap": 60}, 'utilities.scale: got "rmap".*ramp'),
        (60, "a table"),
        ({"ramp": float("inf")}, "finite"),
    ],
)
def test_a_mistake_in_scale_is_refused(scale, message):
    assert re.search(message, ask(plants("high,linear,ramp", "100,2,30", scale=scale)))
