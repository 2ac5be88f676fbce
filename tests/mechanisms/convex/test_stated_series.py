"""Test the keys that state how to read a series, and that data which is not read changes no result."""

import random
import tomllib
import zoneinfo
from datetime import datetime, timedelta
from pathlib import Path

import pandas as pd
import pytest

from vicinal._standing.files.network import load_network
from vicinal.interface.errors import Invalid
from vicinal.mechanisms.convex._standing.horizon import Horizon, parse_time_series
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies._tables.time_zones import read_zone

EVENING = {"timezone": "Europe/Berlin", "start": "2027-01-05 18:00", "end": "21:00", "hours": 1}
HOURS = {17: 1, 18: 2, 19: 4, 20: 8, 21: 1}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def load(power=1, **keys):
    utilities = {"flat": {"device": "load", "power": power}, "shop": {"device": "load", "power": 1}}
    environment = {"kind": "convex", "limits": {"grid": {"upper": 1e6}}, **keys}
    return scenario_from_arguments([("flat", "shop")], utilities=utilities, environment=environment)


def read(text, plan=EVENING, *, price=False, **keys):
    """Return the values that a file gives in the plan, and the notices."""
    Path("meter.csv").write_text(text, encoding="utf-8")
    series = {"file": "meter.csv", **keys}
    loaded = load(tariff=series, **plan) if price else load(series, **plan)
    section = loaded.spec.environment
    return section.tariff if price else section.agents["flat"].power, "\n".join(loaded.notes)


def table(header, row, hours=HOURS):
    rows = (row.format(h=hour, next=hour + 1, value=value) for hour, value in hours.items())
    return "\n".join([header, *rows]) + "\n"


def suggested_keys(notes):
    return tomllib.loads("keys = " + notes.split("to fix this reading: ")[1])["keys"]


PLAIN = table("start,kWh", "2027-01-05 {h}:00,{value}")


def test_pasting_the_suggested_keys_keeps_the_notice_that_times_resemble_ends():
    times = pd.date_range("2027-01-05 01:00", periods=24, freq="h")
    text = pd.DataFrame({"time": times, "kWh": [1, 2] * 12}).to_csv(index=False)
    keys = suggested_keys(read(text)[1])
    assert "probably ends" in read(text, **keys)[1]
    power, notes = read(text, **keys, stamps="end")
    assert power == [1, 2, 1]
    assert "probably ends" not in notes


def test_cumulative_readings_get_advice_that_gives_the_use():
    times = pd.date_range("2027-01-05 18:00", periods=4, freq="h", name="time")
    readings = pd.Series([8350, 8354, 8355, 8357], times, name="Import kWh")
    advice = "replace each by the next one minus itself"
    with pytest.raises(ScenarioError, match=advice):
        read(readings.to_csv())
    assert advice in read(readings.to_csv(), unit="kWh")[1]
    assert read((-readings.diff(-1)).to_csv())[0] == [4, 1, 2]


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (table("created,start,kWh", "2027-01-05 {next}:00,2027-01-05 {h}:00,{value}"), {"time": "start"}),
        (
            table("Day,Revised,From,kWh", "2027-01-05,2027-01-06 06:{h},{h}:00,{value}"),
            {"time": ["Day", "From"]},
        ),
        (
            table("Period,kWh", "2027-01-05 {h}:00 to 2027-01-05 {next}:00,{value}"),
            {"time": "Period", "time_format": "%Y-%m-%d %H:%M"},
        ),
        (
            table("Site: roof\n\ntime,kW", "20270105:{h}00,{value}") + "\nP: power, in kW, as measured\n",
            {"time": "time", "time_format": "%Y%m%d:%H%M"},
        ),
        (
            table("Dato,kW", "2027-01-05 Kl. {h}-{next},{value}"),
            {"time": "Dato", "time_format": "%Y-%m-%d Kl. %H"},
        ),
        (
            table("Y,M,D,H,kW", "2027,1,5,{next},{value}", HOURS | {22: 1, 23: 1}),
            {"time": ["Y", "M", "D", "H"], "time_format": "%Y %m %d %H", "stamps": "end"},
        ),
        (
            table("Day,A,B,kWh", "05012027,{h}00,{next}00,{value}", {18: 2, 19: 4})
            + "05012027,2000,0000,32\n",
            {"time": ["Day", "A"], "time_end": "B", "time_format": "%d%m%Y %H%M"},
        ),
        (
            table("Start,2027-01-01\nStart,Total\n2027-01-05,16\nStart,kWh", "2027-01-05 {h}:00,{value}"),
            {"time": "Start", "column": "kWh"},
        ),
        (table("End,kWh", "2027-01-05 {next}:00,{value}"), {"time": "end"}),
        (table("time,Use (W)", "2027-01-05 {h}:00,{value}"), {"time": "time", "unit": "kW"}),
    ],
)
def test_the_keys_read_times_in_any_place_and_form(text, keys):
    assert read(text, **keys)[0] == [2, 4, 8]


def test_the_key_time_chooses_the_times_and_the_zone_of_a_frame():
    times = pd.date_range("2027-01-05 18:00", periods=3, freq="h")
    frame = pd.DataFrame({"sent": times.tz_localize("Asia/Tokyo"), "start": times, "kW": [2, 4, 8]})
    loaded = load({"data": frame, "time": "start"}, **EVENING)
    assert loaded.spec.environment.agents["flat"].power == [2, 4, 8]


def test_a_unit_or_zone_that_time_cuts_away_gets_a_notice():
    text = table("Times in UTC\nstart,Value,Unit", "2027-01-05 {h}:00,{value},Wh")
    power, notes = read(text, time="start")
    assert power == [2, 4, 8]
    assert 'add unit = "Wh"' in notes
    assert 'add timezone = "UTC"' in notes


@pytest.mark.parametrize(
    ("text", "keys", "message"),
    [
        (PLAIN, {"time": "strat"}, 'power.time: meter.csv has no column "strat"; expected one of start, kWh'),
        (PLAIN, {"time": "start", "time_end": "stop"}, "power.time_end: meter.csv has no column"),
        (PLAIN, {"time": []}, "power.time: got"),
        (PLAIN, {"time_format": "%H"}, "power.time: missing"),
        (PLAIN, {"time": "start", "time_format": "%H-%H"}, "each field once"),
        (PLAIN, {"time": "start", "time_format": "YYYY-MM-DD"}, "a pattern of strptime"),
        (PLAIN, {"time": "start", "time_format": "%Y-%m-%d %Q"}, "a pattern of strptime"),
        (PLAIN, {"time": "start", "time_format": "%d.%m. %H"}, "with the year and the day"),
        (PLAIN, {"time": "start", "time_format": "%d.%m.%Y"}, 'line 2: got "2027-01-05 17:00".*time_format'),
        (PLAIN.replace(":00", ":00 PM"), {"time": "start", "time_format": "%Y-%m-%d %H:%M"}, "left over"),
        (PLAIN.replace(":00", ":00:00Z"), {"time": "start", "time_format": "%Y-%m-%d %H:%M"}, "left over"),
        (PLAIN, {"time": "start", "every": 7200}, "overlaps"),
        (PLAIN, {"unit": "kW"}, "with .*power.time, unit outranks the heading"),
        (PLAIN, {"add": {"night": 1}}, 'power.add: got the key "night"'),
    ],
)
def test_a_wrong_key_is_refused_by_name(text, keys, message):
    with pytest.raises(ScenarioError, match=message):
        read(text, **keys)


@pytest.mark.parametrize(
    "text",
    [
        table("Site: roof\ntime,kW", "20270105:{h}00,{value}"),
        PLAIN.partition("\n")[2],
        PLAIN.replace("2027-01-05 19:00", "19 o'clock"),
        PLAIN.replace("19:00", "18:00"),
        PLAIN.replace("01-05", "01-06"),
    ],
)
def test_each_refusal_about_times_names_the_keys(text):
    with pytest.raises(ScenarioError, match=r"power\.time, time_format and time_end"):
        read(text)


def test_an_overlap_among_times_that_resemble_ends_names_stamps():
    hours = [1, 2, 3, *range(3, 25)]
    text = "date;time;kWh\n" + "".join(f"31/10/2027;{hour}:00;{k}\n" for k, hour in enumerate(hours))
    plan = {"timezone": "Europe/Madrid", "start": "2027-10-31"}
    with pytest.raises(ScenarioError, match=r'overlaps.*stamps = "end"'):
        read(text, plan)
    assert read(text, plan, stamps="end")[0] == list(range(25))


def test_the_notice_names_the_column_of_times_and_its_rivals():
    _, notes = read(table("created,start,kWh", "2027-01-05 {next}:00,2027-01-05 {h}:00,{value}"))
    assert 'times from "created" (assumed; time can name "start" instead)' in notes


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (table("All times in UTC\nVon;Bis;Wert;Einheit", "5.1.2027 {h}:00;5.1.2027 {h}:59;{value},5;Wh"), {}),
        (table(",Reading [kWh],Status,Status", "2027-01-05 {h}:00,{value},a,b"), {"scale": -1}),
        (table("Date,Hours,Use\n,,W", "2027-01-05,{h} - {next},{value}"), {}),
        (table("time,kW,tz", "2027-01-05 {h}:00,{value},+01:00") + "2027-06-01 00:00,1,+02:00\n", {}),
        (
            table("end,way,kWh", "2027-01-05 {h}:00,in,{value}\n2027-01-05 {h}:00,out,9"),
            {"where": {"way": "in"}},
        ),
        (
            table("time,Day (kWh),Night (kWh)", "2027-01-05 {h}:00,{value}", {18: ",1", 19: "2,", 20: ",3"}),
            {"column": "Day"},
        ),
        (
            table("time,rate,kWh", "2027-01-05 {h}:00,{value}", {18: "N,1", 19: "D,2", 20: "N,3"}),
            {"where": {"rate": "D"}},
        ),
        (table("time,kWh", "2027-01-05 {h}:00,{value}", {18: 1, 19: "n/e", 20: 3}), {}),
    ],
)
def test_the_keys_of_the_notice_give_the_same_numbers_without_an_assumption(text, keys):
    guessed, notes = read(text, **keys)
    assert "the following keys" not in notes
    stated, notes = read(text, **suggested_keys(notes))
    assert stated == guessed
    assert "assumed" not in notes
    assert "to fix" not in notes


@pytest.mark.parametrize(
    ("rows", "flaw"),
    [
        ("2027-02-01 00:00,Error\n", 'got "Error"'),
        ("2027-02-01 00:00,1\n2027-02-01 00:00,2\n", "overlaps"),
        ("2027-03-28 01:00,1\n2027-03-28 02:00,1\n2027-03-28 03:00,1\n", "skipped by daylight saving"),
    ],
)
def test_a_flaw_is_a_notice_only_outside_a_stated_plan(rows, flaw):
    power, notes = read(PLAIN + rows)
    assert power == [2, 4, 8]
    assert flaw in notes
    whole_file = {"timezone": "Europe/Berlin", "start": "2027-01-05 18:00", "hours": 24}
    for plan, keys in ((whole_file, {}), (EVENING, {"repeat": True}), (whole_file | {"periods": 90}, {})):
        with pytest.raises(ScenarioError, match=flaw):
            read(PLAIN + rows, plan, **keys)


def test_the_row_that_is_carried_into_the_start_counts_as_used():
    row = "2027-01-05 {h}:00,{value}"
    hours = {14: 1, 15: 1, 16: "Error", 19: 4, 20: 8}
    with pytest.raises(ScenarioError, match='got "Error"'):
        read(table("start,kW", row, hours))
    assert read(table("start,kW", row, hours), gaps="zero")[0] == [0, 4, 8]
    assert read(table("start,kW", row, dict(sorted((hours | {17: 2}).items()))))[0] == [2, 4, 8]


def test_a_standing_network_refuses_any_flaw():
    Path("prices.csv").write_text(
        PLAIN.replace("start,kWh", "start (UTC),price") + "2020-02-01 00:00,Error\n"
    )
    Path("network.toml").write_text("""
        name = "yard"
        topology = { nodes = ["a", "b"], edges = [["a", "b"]] }
        fallback = { a = 11, b = 11 }
        decisions = { interval = 3600, guard = 10 }
        environment = { kind = "convex", periods = 4, limits.grid.upper = 22, tariff = "prices.csv" }
    """)
    with pytest.raises(ScenarioError, match='got "Error"'):
        load_network(Path("network.toml"))


FEE = {"06:00": 0.06, "17:00": 0.17, "19:30": 0.07}


def test_a_fee_follows_the_local_clock_and_is_added_after_vat():
    text = table("HourUTC,Spot (EUR/MWh)", "2027-01-05 {h}:00,100")
    tariff, notes = read(text, price=True, scale=1.25, add=FEE)
    assert tariff == pytest.approx([0.295, 0.245, 0.195])
    assert "mean price 0.245 per kWh" in notes


def test_a_fee_follows_the_local_clock_in_a_standing_network():
    start = datetime(2027, 3, 27, 16, tzinfo=zoneinfo.ZoneInfo("UTC"))  # 17:00, before summer time begins
    spot = {"start": start.isoformat(), "every": 86_400, "values": [1, 2], "add": FEE}
    profile = parse_time_series("tariff", spot, 3600, anchored=True, zone="Europe/Berlin")
    prices = Horizon(int(start.timestamp()) // 3600, 26, 3600).sample_profile(profile)
    assert prices[:3] == pytest.approx([1.17, 1.17, 1.12])
    assert prices[22:] == pytest.approx([1.06, 1.17, 2.17, 2.12])


@pytest.mark.parametrize("name", ["Europe/Berlin", "CET"])
def test_a_system_without_a_database_of_zones_is_told_what_to_install(name, monkeypatch):
    def find_no_zone(name):
        raise zoneinfo.ZoneInfoNotFoundError(name)

    monkeypatch.setattr(zoneinfo, "ZoneInfo", find_no_zone)
    with pytest.raises(Invalid, match="pip install tzdata"):
        read_zone("environment.timezone", name)


@pytest.mark.parametrize(
    ("text", "power"),
    [
        (table("time,Value,Yksikkö", "2027-01-05 {h}:00,{value}000,W"), [2, 4, 8]),
        (table("time,state,unit_of_measurement", "2027-01-05 {h}:00,{value},W"), [0.002, 0.004, 0.008]),
        (table("time,Value,Value unit", "2027-01-05 {h}:00,{value}000,Wh"), [2, 4, 8]),
        (table("Unit,Wh\nCustomer,1000\ntime,Value", "2027-01-05 {h}:00,{value}000"), [2, 4, 8]),
        (table("time,Meter 1 Wh", "2027-01-05 {h}:00,{value}000"), [2, 4, 8]),
        (table("time,Meter1Wh (Wh)", "2027-01-05 {h}:00,{value}000"), [2, 4, 8]),
        (table("From 5:00 PM to 10:00 PM UTC\ntime,kW", "2027-01-05 {h}:00,{value}"), [1, 2, 4]),
        (table("Made 9:30 AM; times in UTC\ntime,kW", "2027-01-05 {h}:00,{value}"), [1, 2, 4]),
    ],
)
def test_evidence_about_the_column_itself_still_counts(text, power):
    assert read(text)[0] == pytest.approx(power)


@pytest.mark.parametrize(
    "text",
    [
        table("Unit,Wh,Wh\nMeter,1234,5678\nstart,use,other", "2027-01-05 {h}:00,{value}000,1"),
        table("start,use,Measure", "2027-01-05 {h}:00,{value}000,").replace(",\n", ",Wh\n", 1),
        table("start,use,Measure", "2027-01-05 {h}:00,{value}000,").replace(",\n", ",[Wh]\n", 1),
        table("start,use,Measure", "2027-01-05 {h}:00,{value}000,").replace(",\n", ",Watt\n", 1),
        table("start,use,Measure", "2027-01-05 {h}:00,{value}000,").replace(",\n", ",Wh/60 min\n", 1),
        table("Quantity,Total energy (Wh)\nMeter,4711\nstart,use", "2027-01-05 {h}:00,{value}000"),
        table("start,Channel,Channel unit,use", "2027-01-05 {h}:00,1,Wh,{value}000"),
        table("Site,Total (kWh),Peak (W)\nx,4,1\nstart,use", "2027-01-05 {h}:00,{value}"),
        table("Days begin at 06:00 Europe/Helsinki\nstart,use", "2027-01-05 {next}:00,{value}"),
    ],
)
def test_a_unit_or_a_zone_that_is_stated_once_applies(text):
    assert read(text, column="use")[0] == [2, 4, 8]


@pytest.mark.parametrize("title", ["Created 9:30 AM UTC", "Exported on 2027-01-26 10:00 UTC"])
def test_the_notice_names_the_ignored_zone_of_an_export_time(title):
    text = table("time,kW", "2027-01-05 {h}:00,{value}")
    power, notices = read(f"{title}\n{text}")
    assert power == read(text)[0]
    assert 'timezone = "UTC" if the zone in the title' in notices


def test_older_prices_from_smard_are_in_german_time():
    text = table("Datum;Deutschland/Luxemburg[Euro/MWh];Polen[Euro/MWh]", "2027-01-05 {h}:00;1;{value}000")
    assert read(text, EVENING | {"timezone": "Europe/Helsinki"}, price=True, column="Polen")[0] == [1, 2, 4]


def test_a_plan_that_follows_hourly_prices_ends_with_their_finer_table():
    times = pd.date_range("2027-01-05 18:00", "2027-01-05 22:00", freq="15min", name="time")
    pd.DataFrame({"price": pd.Series(0.3, times[::4]), "kW": 2}, times).to_csv("both.csv")
    loaded = load({"file": "both.csv", "column": "kW"}, tariff={"file": "both.csv", "column": "price"})
    assert loaded.spec.environment.agents["flat"].power == [2] * 4


def test_registers_take_turns_although_the_meter_changes_its_step():
    hours = pd.date_range("2027-01-05", periods=48, freq="h")
    times = hours.append(pd.date_range("2027-01-07", periods=96, freq="15min"))
    rows = (f"{time},{'1,' if k % 2 else ',5'}\n" for k, time in enumerate(times))
    assert read("time,Import (kWh),Export (kWh)\n" + "".join(rows), column="Import")[0] == [0, 1, 0]


def test_registers_take_turns_although_the_step_changes_within_a_day():
    hours = pd.date_range("2027-01-05 14:00", "2027-01-05 19:00", freq="h")
    times = hours.append(pd.date_range("2027-01-05 20:00", periods=8, freq="15min"))
    rows = (f"{time},{',2' if k in (4, 8) else '1,'}\n" for k, time in enumerate(times))
    assert read("time,Import (kWh),Export (kWh)\n" + "".join(rows), column="Import")[0] == [0, 1, 3]


def test_an_hourly_price_in_the_first_of_its_quarter_hours_is_carried_forward():
    ends = pd.date_range("2027-01-05 18:15", periods=13, freq="15min", name="time")
    text = pd.DataFrame({"price": pd.Series([1, 2, 4, 8], ends[::4]), "kW": 2}, ends).to_csv()
    text = text.replace("18:30:00,,2", "18:30:00,,")  # the finer column may have gaps
    tariff, notes = read(text, price=True, column="price", stamps="end")
    assert tariff == [1, 2, 4]
    assert "rows without a value set the step (assumed; time without every ignores them)" in notes


def alternate(header, own, other):
    """Return a table with the cells ``own`` at each full hour, and ``other`` at each half hour."""
    rows = (f"2027-01-05 {hour}:00,{own}\n2027-01-05 {hour}:30,{other}\n" for hour in range(16, 23))
    return f"time,{header}\n" + "".join(rows)


@pytest.mark.parametrize("stamps", ["start", "end"])
@pytest.mark.parametrize("unit", ["kW", "kWh"])
def test_a_thermometer_that_alternates_with_the_meter_changes_nothing(unit, stamps):
    text = alternate(f"use ({unit}),Voltage,Air (°C)", "1,230,", ",,21")
    power, notes = read(text, column="use", stamps=stamps)
    assert power == [1, 1, 1]
    assert 'another sensor\'s (assumed; gaps = "zero" counts them as zero, ' in notes


@pytest.mark.parametrize("event", ["", "door open"])
def test_rows_without_any_number_do_not_shorten_the_readings(event):
    text = alternate("use (kWh),Event", "1,", f",{event}").replace(":30,", ":01,")
    assert read(text)[0] == [1, 1, 1]


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (alternate("use (kW),Event", "1,", ",off"), {}),
        (alternate("state,use (kW)", "on,1", "off,0"), {"where": {"state": "on"}}),
        (alternate("state,use,Unit", "on,1,kW", "paused (no sun),,"), {"where": {"state": "on"}}),
    ],
)
def test_with_gaps_as_zero_a_row_between_the_readings_ends_the_load(text, keys):
    text = text.replace(":30,", ":15,")
    power, notes = read(text, gaps="zero", **keys)
    assert power == [0.25] * 3
    assert "count as zero (assumed; time ignores them" in notes
    assert read(text, **suggested_keys(notes))[0] == power
    assert read(text, gaps="zero", time="time", **keys)[0] == [1] * 3


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (alternate("use (kW),Air (°C)", "1,", ",21").replace(":30,", ":10,"), {"column": "use"}),
        (alternate("sensor,kW", "use,1", "air,21").replace(":30,", ":00:07,"), {"where": {"sensor": "use"}}),
    ],
)
def test_a_sensor_that_is_certain_changes_nothing_although_gaps_are_zero(text, keys):
    power, notes = read(text, gaps="zero", **keys)
    assert power == [1, 1, 1]
    assert "between the readings" not in notes


def test_leaving_out_one_sensor_does_not_make_a_register_of_the_next():
    row = "2027-01-05 {h}:00:00,2,,\n2027-01-05 {h}:00:03,,21,\n2027-01-05 {h}:30:00,,,55"
    assert read(table("time,use (kW),Air (°C),Humidity", row), column="use")[0] == [2, 2, 2]


def test_a_sensor_that_passes_for_a_register_keeps_the_others_rows_too():
    rows = [
        f"2027-01-05 {h}:{time}"
        for h in HOURS
        for time in ("00:00,main,2", "00:03,hum,50", "20:00,air,4", "40:00,air,4")
    ]
    rows.remove("2027-01-05 19:20:00,air,4")
    text = "\n".join(["time,sensor,kWh", *rows])
    assert read(text, where={"sensor": "main"})[0] == pytest.approx([2, 2, 2])


def test_rare_events_do_not_lengthen_a_plan():
    times = pd.date_range("2027-01-05 06:00", periods=48, freq="15min")
    events = ["2027-01-05 05:53,door,1,", "2027-01-05 07:00:20,door,1,", "2027-01-05 09:00:30,door,1,"]
    rows = sorted([*(f"{time},power,1,kW" for time in times), *events])
    text = "\n".join(["time,sensor,value,Unit", *rows])
    assert read(text, {}, where={"sensor": "power"}, gaps="zero")[0] == [1] * 48


def test_a_refusal_names_the_key_that_counts_a_sensors_rows_as_zero():
    rows = (f"2027-01-05 {h}:00,sun,2\n" * (h < 19) + f"2027-01-05 {h}:01,air,4\n" for h in range(15, 22))
    text = "time,sensor,kWh\n" + "".join(rows)
    with pytest.raises(ScenarioError, match='gaps = "zero" makes it zero while only other sensors'):
        read(text, where={"sensor": "sun"})
    assert read(text, where={"sensor": "sun"}, gaps="zero")[0] == pytest.approx([2, 0, 0])


def solar_log(layout, unit="kWh", *, night=range(19, 30)):
    """Return 36 hours of a thermometer's rows and of a meter that is silent at night, and the meter's keys."""
    meter, air = ("sun,2", "air,4") if layout == "rows" else ("2,", ",4")
    rows = []
    for hour, time in enumerate(pd.date_range("2027-01-05", periods=36, freq="h")):
        rows += [f"{time},{meter}\n"] * (hour not in night) + [f"{time + pd.Timedelta('7s')},{air}\n"]
    if layout == "rows":
        return f"time,sensor,{unit}\n" + "".join(rows), {"where": {"sensor": "sun"}}
    return f"time,sun ({unit}),air\n" + "".join(rows), {"column": "sun"}


@pytest.mark.parametrize("layout", ["columns", "rows"])
@pytest.mark.parametrize("night", [range(19, 30), range(19, 36)], ids=["between", "last"])
def test_energies_that_pause_for_hours_beside_a_sensor_are_zero(layout, night):
    text, keys = solar_log(layout, night=night)
    power, notes = read(text, **keys)
    assert power == [2, 0, 0]
    assert 'only other sensors have rows for hours (assumed; gaps = "previous" changes it)' in notes
    assert "the following keys" not in notes
    assert read(text, **suggested_keys(notes))[0] == power


@pytest.mark.parametrize("layout", ["columns", "rows"])
@pytest.mark.parametrize(
    ("unit", "night", "given"),
    [("kW", range(19, 30), {}), ("kWh", range(19, 21), {}), ("kWh", range(19, 30), {"gaps": "previous"})],
)
def test_any_other_gap_beside_a_sensor_keeps_the_previous_value(layout, unit, night, given):
    text, keys = solar_log(layout, unit, night=night)
    assert read(text, **keys, **given)[0] == [2, 2, 2]


def test_an_outage_of_the_whole_logger_keeps_the_previous_value():
    text, keys = solar_log("rows")
    text = "".join(line for line in text.splitlines(keepends=True) if " 2" not in line)
    assert read(text, **keys)[0] == [2, 2, 2]


@pytest.mark.parametrize("names", [("T2 (kWh)", "T3 (kWh)"), ("Night (NT)", "Peak (P)")])
def test_registers_that_rotate_by_the_hour_take_turns(names):
    cells = ["2,,", ",1,", ",,1"]
    text = table(
        f"time,T1 (kWh),{','.join(names)}", "2027-01-05 {h}:00,{value}", {h: cells[h % 3] for h in range(24)}
    )
    assert read(text, column="T1")[0] == [2, 0, 0]


@pytest.mark.parametrize("sensors", [[7], [7, 130]])
def test_sensors_do_not_hide_the_grid_of_three_registers(sensors):
    times = pd.date_range("2027-01-05 17:00", periods=31, freq="10min")
    rows = [f"{time},T{k % 3},2" for k, time in enumerate(times)]
    rows += [f"{time + pd.Timedelta(seconds=s)},Air {s} (°C),4" for time in times for s in sensors]
    text = "\n".join(["time,kind,kWh", *sorted(rows)])
    plan = {"start": "2027-01-05 18:00", "periods": 3, "hours": 1 / 6}
    assert read(text, plan, where={"kind": "T0"})[0] == pytest.approx([12, 0, 0])


def test_a_timer_that_runs_every_two_hours_is_off_in_between():
    row = "2027-01-05 {h}:00,3,\n2027-01-05 {h}:20,,0.1"
    text = table("time,Heat (kW),Standby (kW)", row, dict.fromkeys(range(10, 24, 2)))
    assert read(text, column="Heat")[0] == pytest.approx([1, 0, 1])


@pytest.mark.parametrize(
    ("text", "keys", "time"),
    [
        (
            table(
                "time,Day (kWh),Night (kWh)",
                "2027-01-05 {h}:00,{value}",
                {16: ",1", 17: ",1", 18: "2,", 20: "2,", 21: "2,", 22: ",1"},
            ),
            {"column": "Day"},
            "19:00",
        ),
        (
            table("time,kind,kW", "2027-01-05 {h}:00,use,{value}", dict.fromkeys(range(12, 22), 1))
            + "2027-01-05 11:53,door,1\n",
            {"where": {"kind": "use"}, "gaps": "zero"},
            "11:53",
        ),
        (PLAIN + "2027-01-05 19:30,\n", {}, "19:00"),
    ],
    ids=["missing reading", "earlier event", "blank row"],
)
def test_the_notice_says_where_its_keys_would_give_other_values(text, keys, time):
    plan = {"timezone": "Europe/Berlin"}
    power, notes = read(text, plan, **keys)
    assert read(text, plan, **suggested_keys(notes))[0] != power
    assert f"the following keys give other values, first at 2027-01-05 {time}+01:00" in notes


def test_the_notice_says_if_its_keys_would_be_refused():
    text = table("time,kW,Air", "05/01/2027 {h}:00,{value},\n05/01/2027 {h}:00,,4") + "13/01/2027 10:00,,4\n"
    power, notes = read(text, column="kW")
    assert power == [2, 4, 8]
    assert "the following keys are not enough" in notes
    assert "day_first" in notes
    assert read(text, **suggested_keys(notes), day_first=True)[0] == power


def test_prices_that_are_too_large_take_the_unit_of_another_column():
    text = table("start,Price,Total,Price unit", "2027-01-05 {h}:00,1,{value}0,ct/kWh")
    assert read(text, price=True, column="Total")[0] == [0.2, 0.4, 0.8]


def test_the_key_unit_chooses_between_the_units_of_a_heading():
    text = table("start,Channel 1 Wh (max kW)", "2027-01-05 {h}:00,{value}000")
    assert read(text, unit="Wh")[0] == [2, 4, 8]


@pytest.mark.parametrize(
    "header", ["use (kW),other", "use,other (kW)", "use (T1),other (T2)", "use,other (night)"]
)
def test_what_alternates_evenly_and_states_no_other_unit_is_a_register(header):
    text = alternate(header, "1,", ",21")
    power, notes = read(text, column="use")
    assert power == [0.5] * 3
    assert "time ignores its rows" in notes
    assert read(text, column="use", time="time")[0] == [1] * 3


@pytest.mark.parametrize("layout", ["columns", "rows"])
@pytest.mark.parametrize("twin", ["Export", "Export (kWh)", "Export (to the grid)"])
def test_a_register_that_counts_now_and_then_is_zero_otherwise(layout, twin):
    times = pd.date_range("2027-01-05", periods=96, freq="15min", name="time")
    plan = {"start": "2027-01-05", "hours": 0.25}
    for seed in range(8):
        rng = random.Random(seed)
        counts = pd.Series([rng.random() < 0.1 * (seed + 1) for _ in times], times)
        if layout == "columns":
            frame = pd.DataFrame({"Import": counts[counts] * 2, twin: ~counts[~counts] * 3})
            keys = {"column": "Import"}
        else:
            frame = pd.DataFrame({"way": counts.map({True: "Import", False: twin}), "value": 2})
            keys = {"where": {"way": "Import"}}
        assert read(frame.to_csv(), plan, **keys)[0] == list(2 * counts), f"seed {seed}"


def test_missing_rows_do_not_make_a_sensor_of_a_twin_register():
    times = pd.date_range("2027-01-05 16:00", periods=25, freq="15min")
    rows = (f"{time},{',1' if k % 8 else '4,'}\n" for k, time in enumerate(times) if k % 8 != 5)
    assert read("time,Water (kW),Heating (kW)\n" + "".join(rows), column="Water")[0] == [1, 0, 1]


def test_registers_in_blocks_of_unequal_length_take_turns():
    blocks = ["00:00,low,1", "07:00,high,2", "11:00,low,1", "17:00,high,2", "19:00,low,1", "23:00,high,2"]
    rows = (f"2027-01-0{day} {block}\n" for day in (4, 5, 6) for block in blocks)
    assert read("time,rate,kW\n" + "".join(rows), where={"rate": "high"})[0] == [2, 0, 0]


def test_an_irregular_log_is_of_other_sensors_only_if_they_state_another_unit():
    rng = random.Random(0)
    times = pd.Timestamp("2027-01-05 17:00") + pd.to_timedelta(sorted(rng.sample(range(18_000), 80)), "s")
    rows = (f"{time},{rng.choice(['power,2,kW', 'other,4.5,°C'])}\n" for time in times)
    text = "time,sensor,value,Unit\n" + "".join(rows)
    assert read(text, where={"sensor": "power"})[0] == [2, 2, 2]
    text = text.replace("°C", "kW")
    assert "zero while another register counts" in read(text, where={"sensor": "power"})[1]
    assert read(text, where={"sensor": "power"}, time="time")[0] == [2, 2, 2]


def test_blanks_in_blocks_of_unequal_length_are_zero_if_the_key_says_so():
    blocks = ["00:00,,1", "07:00,2,", "11:00,,1", "17:00,2,", "19:00,,1", "23:00,2,"]
    rows = (f"2027-01-0{day} {block}\n" for day in (4, 5, 6) for block in blocks)
    assert read("time,High (kW),Low (kW)\n" + "".join(rows), column="High", gaps="zero")[0] == [2, 0, 0]


def test_a_burst_of_sensors_is_no_set_of_registers():
    others = "".join(f"\n2027-01-05 {{h}}:00:0{k},sensor {k},7" for k in range(1, 6))
    text = table("time,sensor,value", "2027-01-05 {h}:00:00,power,{value}" + others)
    assert read(text, where={"sensor": "power"})[0] == [2, 4, 8]


def test_registers_that_alternate_with_some_jitter_still_take_turns():
    rows = {17: "00,D,1", 18: "02,N,9", 19: "00,D,4", 20: "01,N,9", 21: "00,D,1"}
    text = table("time,rate,kW", "2027-01-05 {h}:00:{value}", rows)
    assert read(text, where={"rate": "D"})[0] == pytest.approx([0, 4, 0], abs=0.01)


def test_hourly_energies_among_quarter_hours_are_counted_once():
    quarters = "".join(f"\n2027-01-05 {{h}}:{minute},-,1" for minute in (15, 30, 45))
    text = table("start,Hour (kWh),Quarter (kWh)", "2027-01-05 {h}:00,{value},1" + quarters)
    assert read(text, column="Hour")[0] == [2, 4, 8]


def test_a_doubt_about_the_unit_quotes_the_whole_heading():
    assert "'flat (MJ)' seems to state" in read(table("start,flat (MJ)", "2027-01-05 {h}:00,{value}"))[1]


def test_a_name_in_brackets_is_no_doubtful_unit():
    assert "far off" not in read(table("start,Meter (Normal Tariff)", "2027-01-05 {h}:00,{value}"))[1]


class Export:
    """A generated file of twelve quarter hours, to which irrelevant parts can be added."""

    START = datetime.fromisoformat("2027-01-19 06:00")
    STEP = timedelta(minutes=15)

    def __init__(self, rng):
        self.rng = rng
        self.heading, self.keys = rng.choice(
            [
                ("Demand", {}),
                ("Import (kWh)", {}),
                ("Value", {"unit": "Wh", "where": {"Channel": "main"}}),
                ("Spot (EUR/MWh)", {"price": True}),
            ]
        )
        self.keys = {**self.keys, "column": self.heading}
        self.header = ["Time", *self.keys.get("where", ()), self.heading]
        self.titles = []
        self.cells = {}
        self.rows = []
        for k in range(12):
            self.add_own_row(self.START + k * self.STEP, rng.randrange(4, 40) / 4)

    def add_own_row(self, time, value):
        self.rows.append({"Time": time, "Channel": "main", self.heading: value})

    def add_column(self):
        cells = self.rng.choice(
            [
                {"Flag": lambda k: "W"},
                {"Remark": lambda k: "kWh counter was reset" if k == 3 else ""},
                {"Solar": lambda k: k % 3, "Solar unit": lambda k: "MWh"},
                {"Fee": lambda k: 8.5, "Fee unit": lambda k: "ct/kWh"},
                {"Germany/Luxembourg": lambda k: 80 + k},
                {"No.": lambda k: k},
            ]
        )
        self.header += [name for name in cells if name not in self.header]
        self.cells |= cells

    def add_sensor(self):
        name = f"Sensor {len(self.rows)} (°C)"
        delay = timedelta(seconds=self.rng.choice([0, 7, 60, 200]))
        cells = {"Channel": name, self.heading: 4.5} if "where" in self.keys else {name: 4.5}
        self.header += [] if "where" in self.keys else [name]
        steps = range(0, 12, self.rng.choice([1, 2, 5]))
        self.rows += [{"Time": self.START + k * self.STEP + delay, **cells} for k in steps]

    def add_title(self):
        self.titles.append(
            self.rng.choice(
                [
                    "Report created 2/1/2027 9:30 AM UTC",
                    "Exported 2027-02-01T09:30:00.250 (GMT)",
                    "Site,Total (kWh),Days\nMill Lane,84,1",
                    "Connection,11 kW",
                    "Customer,1000234",
                ]
            )
        )

    def add_flawed_day(self):
        day = self.START + timedelta(days=self.rng.choice([-40, 30]))
        for k, value in enumerate(self.rng.choice([[1, 1, "Error", 1], [1, 1, 2, 3]])):
            self.add_own_row(day + k % 3 * self.STEP, value)

    def add_other_times(self):
        self.header.insert(0, name := f"Revised {len(self.header)}")
        self.cells[name] = lambda k: self.START + timedelta(hours=1, minutes=k)

    def add_any_title_or_unit(self):
        self.titles.append("All times in Asia/Tokyo, all values in MW")
        self.header += [] if "Unit" in self.header else ["Unit"]
        self.cells["Unit"] = lambda k: "MWh"

    def read(self, **keys):
        lines = [*self.titles, ",".join(self.header)]
        for k, row in enumerate(sorted(self.rows, key=lambda row: row["Time"])):
            cells = row | {name: make(k) for name, make in self.cells.items()}
            lines.append(",".join(str(cells.get(name, "")) for name in self.header))
        plan = {"timezone": "Europe/Helsinki", "start": "2027-01-19 07:00", "periods": 8, "hours": 0.25}
        return read("\n".join(lines), plan, **self.keys, **keys)[0]


@pytest.mark.parametrize("keys", [{}, {"time": "Time"}], ids=["guessed", "stated"])
def test_irrelevant_columns_rows_and_titles_never_change_the_result(keys):
    for seed in range(60):
        export = Export(random.Random(seed))
        plain = export.read(**keys)
        additions = [export.add_column, export.add_sensor, export.add_title, export.add_flawed_day]
        if keys:  # Without the key, these would be statements about the series.
            additions += [export.add_other_times, export.add_any_title_or_unit]
        for add in export.rng.choices(additions, k=4):
            add()
        assert export.read(**keys) == plain, f"seed {seed}"
