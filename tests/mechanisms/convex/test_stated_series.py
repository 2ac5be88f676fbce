"""Test the keys that state how to read a series, and what they leave to the file."""

import zoneinfo
from datetime import datetime
from pathlib import Path

import pandas as pd
import pytest

from tests.mechanisms.convex.series_files import EVENING, HOURS, PLAIN, load, read, table
from vicinal._standing.files.network import load_network
from vicinal.interface.errors import Invalid
from vicinal.mechanisms.convex._standing.horizon import Horizon, parse_time_series
from vicinal.topologies import ScenarioError
from vicinal.topologies._tables.time_zones import read_zone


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
            {"time": "Period", "time_format": "%Y-%m-%d %H:%M", "stamps": "start"},
        ),
        (
            table("Site: roof\n\nstart,kW", "20270105:{h}00,{value}") + "\nP: power, in kW, as measured\n",
            {"time": "start", "time_format": "%Y%m%d:%H%M"},
        ),
        (
            table("Dato,kW", "2027-01-05 Kl. {h}-{next},{value}"),
            {"time": "Dato", "time_format": "%Y-%m-%d Kl. %H", "stamps": "start"},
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
        (table("start,Use (W)", "2027-01-05 {h}:00,{value}"), {"time": "start", "unit": "kW"}),
    ],
)
def test_the_keys_read_times_in_any_place_and_form(text, keys):
    assert read(text, **keys)[0] == [2, 4, 8]


def test_the_key_time_chooses_the_times_and_the_zone_of_a_frame():
    times = pd.date_range("2027-01-05 18:00", periods=3, freq="h")
    frame = pd.DataFrame({"sent": times.tz_localize("Asia/Tokyo"), "start": times, "kW": [2, 4, 8]})
    loaded = load({"data": frame, "time": "start"}, **EVENING)
    assert loaded.spec.environment.agents["flat"].power == [2, 4, 8]


@pytest.mark.parametrize(
    ("text", "keys", "message"),
    [
        (PLAIN, {"time": "strat"}, 'power.time: meter.csv has no column "strat"; expected one of start, kWh'),
        (PLAIN, {"time": "start", "time_end": "stop"}, "power.time_end: meter.csv has no column"),
        pytest.param("Site,roof\n" * 200 + PLAIN, {"time": "start"}, "in its first 200 rows", id="titles"),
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
        table("Site: roof\nstart,kW", "20270105:{h}00,{value}"),
        PLAIN.partition("\n")[2],
        PLAIN.replace("2027-01-05 19:00", "19 o'clock"),
        PLAIN.replace("19:00", "18:00"),
        PLAIN.replace("01-05", "01-06"),
    ],
)
def test_each_refusal_about_times_names_the_keys(text):
    with pytest.raises(ScenarioError, match=r"power\.time, time_format and time_end"):
        read(text)


def test_a_day_of_ends_may_have_25_hours():
    hours = [1, 2, 3, *range(3, 25)]
    text = "date;time;kWh\n" + "".join(f"31/10/2027;{hour}:00;{k}\n" for k, hour in enumerate(hours))
    plan = {"timezone": "Europe/Madrid", "start": "2027-10-31"}
    assert read(text, plan, cumulative=False)[0] == list(range(25))


@pytest.mark.parametrize(
    ("text", "time"),
    [
        (table("All times in UTC\nstart,Value,Unit", "2027-01-05 {h}:00,{value}000,Wh"), "start"),
        (table("Date,From,Use\n,,W", "2027-01-05,{next}:00,{value}000"), ["Date", "From"]),
        (table("start,kW,tz", "2027-01-05 {h}:00,{value},+00:00") + "2027-06-01 00:00,1,+01:00\n", "start"),
    ],
)
def test_the_key_time_leaves_the_unit_and_the_zone_to_the_file(text, time):
    assert read(text, time=time)[0] == read(text)[0] == [1, 2, 4]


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
        read(table("start,kW", row, hours), gaps="previous")
    assert read(table("start,kW", row, hours), gaps="zero")[0] == [0, 4, 8]
    assert read(table("start,kW", row, dict(sorted((hours | {17: 2}).items()))), gaps="previous")[0] == [
        2,
        4,
        8,
    ]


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
    "text",
    [
        "meter,start,kWh\n17,2027-01-05 17:00,16\n\n" + PLAIN,
        table("meter,start,kWh", "A,2027-01-05 {h}:00,{value}") + "Total,2027-01-05 22:00,16\n",
    ],
    ids=["summary above", "dated total"],
)
@pytest.mark.parametrize("keys", [{}, {"time": "start"}])
def test_a_summary_is_no_period_with_or_without_the_key_time(text, keys):
    assert read(text, {}, column="kWh", **keys)[0] == list(HOURS.values())


def test_with_time_a_channel_may_be_called_total():
    assert read(table("channel,start,kWh", "Total,2027-01-05 {h}:00,{value}"), time="start")[0] == [2, 4, 8]


@pytest.mark.parametrize("rows", ["{time},{value},\n{time},,4\n", "{time},,4\n{time},{value},\n"])
def test_another_sensors_rows_do_not_confuse_the_hour_that_the_clocks_repeat(rows):
    hours = [0, 1, 2, *range(2, 24)]
    text = "".join(rows.format(time=f"2027-10-31 {hour}:00", value=k) for k, hour in enumerate(hours))
    plan = {"timezone": "Europe/Berlin", "start": "2027-10-31"}
    assert read("start,kW,Air\n" + text, plan, column="kW", time="start")[0] == list(range(25))


def test_rows_without_a_value_still_show_the_order_of_day_and_month():
    text = table("start,kW,Air", "05/01/2027 {h}:00,{value},\n05/01/2027 {h}:00,,4") + "13/01/2027 10:00,,4\n"
    assert read(text, column="kW", time="start")[0] == [2, 4, 8]


def test_blank_rows_help_to_suggest_where_although_time_is_given():
    day = "2027-01-05 {h}:00,In Day,1\n2027-01-05 {h}:00,Out Day,{value}"
    night = "2027-01-05 {h}:00,In Night,{value}\n2027-01-05 {h}:00,Out Night,1"
    hours = dict.fromkeys(range(12), "")
    text = table("start,way,kW", night, hours | {3: 2}) + table(
        "", day, {h + 12: "" for h in hours} | {14: 2}
    )
    assert 'where = { "way" = "In" } or { "way" = "Out" } selects rows;' in read(text, time="start")[1]


def test_a_refusal_of_blank_nights_names_the_key_that_makes_them_zero():
    text = table("start,kW", "2027-01-05 {h}:00,{value}", HOURS | {17: "NaN", 18: "NaN"})
    with pytest.raises(ScenarioError, match='gaps = "zero" makes it zero in the rows that have no value'):
        read(text)
    assert read(text, gaps="zero")[0] == [0, 4, 8]


def test_a_refusal_of_mixed_decimal_marks_names_the_column():
    with pytest.raises(ScenarioError, match="line 3, column 'Use'"):
        read(table("start;Use", "2027-01-05 {h}:00;{value}", {18: "1.5", 19: "2,5", 20: "3"}))


def test_a_table_without_a_year_is_told_a_way_on():
    keys = {"time": ["Month", "Day", "Hour"], "time_format": "%m %d %H", "column": "kW"}
    with pytest.raises(ScenarioError, match="add a column with one and name it in time, or give the numbers"):
        read("Month,Day,Hour,kW\n1,5,18,2\n", **keys)
    keys |= {"time": ["Year", *keys["time"]], "time_format": "%Y %m %d %H", "stamps": "start"}
    rows = table("Year,Month,Day,Hour,kW", "2027,1,5,{h},{value}")
    assert read(rows, **keys)[0] == pytest.approx([2, 4, 8])
