"""Test that a clear file is read without keys, and that one refusal names all keys that another one needs."""

import ast
import re
from pathlib import Path

import pandas as pd
import pytest

import vicinal
from tests.mechanisms.convex.series_files import EVENING, PLAIN, load, open_keys, read, table
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError, load_scenario

HOUR = {"timezone": "Europe/Berlin", "start": "2027-01-05 18:00", "end": "19:00"}
DAY = [k % 7 + 1 for k in range(96)]


def quarters(header, values, first="2027-01-05 18:00", **zone):
    times = pd.date_range(first, periods=len(values), freq="15min", **zone)
    return "\n".join([header, *(f"{time},{value}" for time, value in zip(times, values, strict=True))])


@pytest.mark.parametrize(
    "text",
    [
        quarters("time,kW", DAY, "2027-01-05 00:00"),
        quarters("time,kW", DAY, "2027-01-05 00:15"),
        quarters("time,kW", DAY, "2027-01-05 00:15").replace("06 00:00", "05 24:00"),
        quarters("time,kW", DAY, "2027-01-04 23:00", tz="UTC"),
        quarters("time,kW", DAY, "2027-01-04 23:15", tz="UTC"),
        quarters("time,kW", DAY, "2027-01-05 00:15")
        .replace("2027-01-05 ", "")
        .replace("2027-01-06 00", "24"),
        quarters("Beginn,kW", DAY[72:76]),
        quarters("DateFrom,kW", DAY[72:76]),
        quarters("Ende,kW", DAY[72:76], "2027-01-05 18:15"),
    ],
    ids=["starts", "ends", "24:00", "UTC starts", "UTC ends", "clock ends", "Beginn", "DateFrom", "Ende"],
)
def test_whole_days_and_headings_show_whether_times_are_starts(text):
    assert read(text, HOUR)[0] == DAY[72:76]


def whole_day(first, step="1h", **zone):
    """Return a file whose values count its rows from 1, in hundredths."""
    times = pd.date_range(first, periods=pd.Timedelta("24h") // pd.Timedelta(step), freq=step, **zone)
    return "time,{}\n" + "".join(f"{time},{k / 100}\n" for k, time in enumerate(times, 1))


@pytest.mark.parametrize("heading", ["EUR/kWh", "kW"])
@pytest.mark.parametrize(
    ("text", "zone", "values"),
    [
        (whole_day("2027-01-05 00:00", tz="UTC"), "Europe/Berlin", [0.18]),
        (whole_day("2027-01-05 00:00", tz="Europe/Berlin"), "Europe/Helsinki", [0.18]),
        (whole_day("2027-01-04 23:00", tz="UTC"), "Europe/Berlin", [0.19]),
        (whole_day("2027-01-05 01:00").replace("06 00:00", "05 24:00"), "Europe/Berlin", [0.19]),
        (whole_day("2027-01-05 00:30", "30min", tz="Australia/Brisbane"), "Australia/Darwin", [0.38, 0.39]),
        (whole_day("2027-01-05 00:00", "30min", tz="Australia/Darwin"), "Australia/Brisbane", [0.36, 0.37]),
    ],
    ids=["UTC day", "Berlin's day", "local day", "24:00", "Brisbane's ends", "Darwin's starts"],
)
def test_whole_days_are_told_by_the_clocks_of_the_file_first(text, zone, values, heading):
    plan = HOUR | {"timezone": zone}
    assert read(text.format(heading), plan, price=heading != "kW")[0] == values


@pytest.mark.parametrize("heading", ["EUR/kWh", "kW"])
@pytest.mark.parametrize(
    "text", [whole_day("2027-01-05 01:00"), whole_day("2027-01-04 23:00", tz="UTC")], ids=["written", "local"]
)
def test_the_hours_from_one_to_midnight_need_stamps(text, heading):
    text = text.format(heading)
    plan = HOUR | {"timezone": "Europe/Helsinki"}
    price = heading != "kW"
    assert open_keys(text, plan, price=price) == {"stamps": ["start", "end"]}
    assert read(text, plan, price=price, stamps="start")[0] == [0.18]
    assert read(text, plan, price=price, stamps="end")[0] == [0.19]


def test_a_limit_in_the_hours_from_one_to_midnight_needs_stamps():
    Path("limit.csv").write_text(whole_day("2027-01-05 01:00").format("kW"))
    with pytest.raises(ScenarioError, match='stamps = "start" or "end"'):
        load(limits={"grid": {"upper": {"file": "limit.csv"}}}, **HOUR)


@pytest.mark.parametrize(
    "text",
    [
        "start,end,kWh\n2027-01-05 18:00:01,2027-01-05 18:30,1\n2027-01-05 18:30:01,2027-01-05 19:00,2\n",
        "start,kWh\n2027-01-05 17:30:04,9\n2027-01-05 17:59:58,1\n2027-01-05 18:30:02,2\n",
        "end,kWh\n2027-01-05 18:29:59,1\n2027-01-05 18:59:59,2\n",
    ],
    ids=["late starts", "jitter", "early ends"],
)
def test_times_within_seconds_of_whole_minutes_are_those_minutes(text):
    assert read(text, HOUR)[0] == [2, 4]


def test_rows_that_last_for_seconds_keep_their_times():
    text = "start,kW\n2027-01-05 18:00:00,1\n2027-01-05 18:00:02,3\n2027-01-05 18:00:04,2\n"
    assert read(text, {})[0] == [1, 3, 2]


def test_a_part_of_a_day_needs_stamps():
    text = quarters("time,kW", [9, 1, 2, 3, 4, 9], "2027-01-05 17:45")
    assert open_keys(text, HOUR) == {"stamps": ["start", "end"]}
    assert read(text, HOUR, stamps="start")[0] == [1, 2, 3, 4]
    assert read(text, HOUR, stamps="end")[0] == [2, 3, 4, 9]


@pytest.mark.parametrize("heading", ["price", "Price (EUR)", "Preis [€]"])
def test_a_price_of_usual_size_is_per_kilowatt_hour_and_holds_from_its_time_on(heading):
    assert read(quarters(f"time,{heading}", [0.1, 0.2, 0.3, 0.4]), HOUR, price=True)[0] == [
        0.1,
        0.2,
        0.3,
        0.4,
    ]


def test_rates_that_last_for_hours_hold_until_the_next():
    text = "time,price\n2027-01-05 06:00,0.3\n2027-01-05 20:00,0.2\n2027-01-06 06:00,0.3\n"
    assert read(text, price=True)[0] == [0.3, 0.3, 0.2]


def test_a_typed_table_of_even_hours_has_no_gap():
    rates = {"14:00": 0.4, "15:00": 0.3, "16:00": 0.2, "17:00": 0.1}
    assert load(tariff=rates, **EVENING).spec.environment.tariff == [0.1] * 3


def test_energies_and_prices_without_a_unit_need_the_key():
    text = quarters("start,Consumption", [0.25, 0.5, 0.75, 1])
    assert list(open_keys(text, HOUR)) == ["unit"]
    assert read(text, HOUR, unit="kWh")[0] == [1, 2, 3, 4]
    text = quarters("start,Price", [100, 120, 80, 90])
    assert list(open_keys(text, HOUR, price=True, scale=1.25)) == ["unit"]
    assert read(text, HOUR, price=True, unit="EUR/MWh")[0] == pytest.approx([0.1, 0.12, 0.08, 0.09])
    assert read(text, HOUR, price=True, scale=0.001)[0] == pytest.approx([0.1, 0.12, 0.08, 0.09])


def test_the_name_of_a_series_may_have_outlived_a_conversion():
    times = pd.date_range("2027-01-05 18:00", periods=2, freq="h")
    prices = pd.Series([100, 120], times, name="price (EUR/MWh)")
    with pytest.raises(ScenarioError, match=re.escape('"tariff": {"data": ..., "unit": "EUR/MWh"}')):
        load(tariff=prices)
    for tariff in (prices / 1000, {"data": prices, "unit": "EUR/MWh"}):
        assert load(tariff=tariff).spec.environment.tariff == pytest.approx([0.1, 0.12])


READINGS = [8350, 8350.25, 8350.75, 8351.5, 8352.5]


@pytest.mark.parametrize("heading", ["start", "time", "end"])
def test_a_running_total_is_subtracted_on_request(heading):
    text = quarters(f"{heading},Reading (kWh)", READINGS)
    assert "cumulative" in open_keys(text, HOUR)
    assert read(text, HOUR, cumulative=True)[0] == [1, 2, 3, 4]
    assert read(text, HOUR, cumulative=False, stamps="start")[0] == [4 * x for x in READINGS[:4]]


def test_a_total_that_hardly_rises_is_recognised():
    assert list(open_keys(quarters("start,kWh", [8350, 8350, 8350, 8350.1]), HOUR)) == ["cumulative"]


def test_a_total_spreads_its_rise_over_a_gap():
    text = quarters("start,kWh", [8350, "", 8351, 8351.25, 8352])
    assert read(text, HOUR, cumulative=True, gaps="zero")[0] == [2, 2, 1, 3]


def test_a_total_in_rows_with_an_end_needs_the_time_of_its_reading():
    text = table(
        "from,to,kWh",
        "2027-01-05 {h}:00,2027-01-05 {next}:00,{value}",
        {h: 900 + h * h for h in range(17, 22)},
    )
    assert open_keys(text).keys() == {"cumulative", "stamps"}
    assert read(text, cumulative=True, stamps="end")[0] == [35, 37, 39]
    assert read(text, cumulative=True, stamps="start")[0] == [37, 39, 41]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (quarters("start,kWh", [8350, 0, 8351, 8352, 8353]), "falls from 8350 to 0 at 2027-01-05 18:15"),
        (quarters("start,kWh", [8350, 0, *READINGS], "2027-01-05 17:45"), "falls from 8350 to 0"),
        (quarters("start,kW", READINGS), "cumulative: got true for values in kW"),
        (quarters("start,Reading", READINGS), "unit = .* a total is an energy"),
    ],
    ids=["fall", "rise after a fall", "power", "no unit"],
)
def test_what_is_no_total_of_energy_is_refused(text, message):
    with pytest.raises(ScenarioError, match=message):
        read(text, HOUR, cumulative=True)


def test_only_a_gap_within_the_plan_needs_the_key():
    text = table("start,kW", "2027-01-05 {h}:00,{value}", {10: 1, 11: 11, 12: 11, 21: 2, 22: 1})
    assert open_keys(text) == {"gaps": ["zero", "previous"]}
    assert read(text, gaps="zero")[0] == [0, 0, 0]
    assert read(text, gaps="previous")[0] == [11, 11, 11]
    assert read(text, EVENING | {"start": "2027-01-05 10:00", "end": "13:00"})[0] == [1, 11, 11]


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("created,start,kW", "2027-01-05 {next}:00,2027-01-05 {h}:00,{value}"),
        ("created (UTC),start,kW", "2027-01-05 {next}:00,2027-01-05 {h}:00,{value}"),
        ("start,start (UTC+2),kW", "2027-01-05 {h}:00,2027-01-05 {next}:00,{value}"),
    ],
)
def test_a_heading_or_a_zone_decides_between_two_columns_of_times(header, row):
    assert read(table(header, row))[0] == [2, 4, 8]


def test_other_columns_of_times_need_the_key():
    text = table("created,time,kW", "2027-01-05 {next}:00,2027-01-05 {h}:00,{value}")
    assert open_keys(text) == {"time": ["created", "time"], "stamps": ["start", "end"]}
    assert read(text, time="time", stamps="start")[0] == [2, 4, 8]


# Its rows have no unit, no certain day, decimal mark or stamps, and a gap.
UNCLEAR = "time;Use\n" + "".join(
    f"5/1/2027 {clock};1.000\n" for clock in ("18:00", "18:15", "18:45", "19:00")
)
SCENARIO = """utilities.file = "street.csv"
[environment]
kind = "convex"
limits.grid.upper = 99
"""


def refuse(text):
    Path("street.toml").write_text(text)
    with pytest.raises(ScenarioError) as refusal:
        load_scenario("street.toml")
    return [line.strip() for line in str(refusal.value).splitlines()]


def load_flat():
    return load_scenario("street.toml").spec.environment.agents["flat"].power


def test_one_refusal_names_all_keys_with_lines_for_a_scenario_and_for_python():
    assert open_keys(UNCLEAR, {}).keys() == {"decimal", "day_first", "stamps", "unit", "gaps"}
    text = SCENARIO.replace('utilities.file = "street.csv"', 'topology.edges = [["flat", "shop"]]')
    text += 'agents.shop = { device = "load", power = 1 }\n[environment.agents.flat]\ndevice = "load"\n'
    lines = refuse(text + 'power = "meter.csv"')
    Path("street.toml").write_text(text + lines[lines.index("For example, in a scenario:") + 1])
    assert load_flat() == [4, 4, 0, 4, 4]
    entry = ast.literal_eval(f"{{{lines[lines.index('In Python:') + 1]}}}")
    assert load(**entry).spec.environment.agents["flat"].power == [4, 4, 0, 4, 4]


def test_one_refusal_gives_the_columns_for_all_households_of_a_table():
    Path("meter.csv").write_text(UNCLEAR)
    Path("street.csv").write_text("agent,device,power\nflat,load,meter.csv\nshop,load,meter.csv\n")
    *_, headings, cells, others = refuse(SCENARIO)
    assert others == "The same keys are missing for environment.agents.shop.power."
    rows = (f"{name},load,meter.csv,{cells}\n" for name in ("flat", "shop"))
    Path("street.csv").write_text(f"agent,device,power,{headings}\n{''.join(rows)}")
    assert load_flat() == [4, 4, 0, 4, 4]


def test_one_refusal_names_the_keys_of_all_files():
    Path("prices.csv").write_text(quarters("time,Spot", [100, 120, 80, 90]))
    with pytest.raises(ScenarioError, match=r"(?s)prices\.csv can be read.*meter\.csv can be read"):
        read(quarters("time,kW", [1, 2, 1, 2]), {"tariff": "prices.csv"})


def test_how_a_file_was_read_is_in_the_report_and_is_no_notice(capsys):
    Path("meter.csv").write_text(PLAIN)
    Path("street.csv").write_text("agent,device,power\nflat,load,meter.csv\nshop,load,1\n")
    Path("street.toml").write_text(SCENARIO)
    line = (
        'column "kWh"; times from "start"; unit kWh; step 60 min; local time; times are starts; '
        "16 kWh in the plan"
    )
    assert load_scenario("street.toml").readings[1] == f"meter.csv: {line}"
    assert main(["show", "street.toml"]) == 0
    result = vicinal.run("street.toml", lockstep=True, plot=False, out="run")
    assert not [notice for notice in result.notices if "meter.csv" in notice or "periods" in notice]
    for report in (capsys.readouterr().out, result.report(), vicinal.open_run("run").report()):
        assert line in " ".join(report.split())
    assert main(["check", "run"]) == 0


def test_irregular_clock_times_that_end_with_zero_each_last_until_the_next():
    text = "time,kW\n06:00,2\n07:00,3\n08:00,0.5\n19:00,4\n20:00,0\n"
    assert read(text)[0] == [0.5, 4, 0]
    assert set(open_keys(text.replace("20:00,0", "20:00,1"))) == {"stamps", "gaps"}
