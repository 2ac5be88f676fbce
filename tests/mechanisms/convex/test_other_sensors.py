"""Test what the rows without a value mean for a series: nothing, a gap, or a question."""

import random

import pandas as pd
import pytest

from tests.mechanisms.convex.series_files import load, open_keys, read, table
from vicinal.topologies import ScenarioError


def test_hourly_prices_hold_in_a_table_of_quarter_hours():
    times = pd.date_range("2027-01-05 18:00", "2027-01-05 19:45", freq="15min", name="start")
    pd.DataFrame({"price": pd.Series([0.3, 0.1], times[::4]), "kW": 2}, times).to_csv("both.csv")
    loaded = load({"file": "both.csv", "column": "kW"}, tariff={"file": "both.csv", "column": "price"})
    assert loaded.spec.environment.tariff == [0.3] * 4 + [0.1] * 4


def test_one_blank_between_two_prices_does_not_double_their_step():
    text = table("start,price", "2027-01-05 {h}:00,{value}", {18: 0.3, 19: "", 20: 0.2})
    assert open_keys(text, {}, price=True) == {"every": [3600, 7200], "gaps": ["zero", "previous"]}
    assert read(text, {}, price=True, every=3600, gaps="previous")[0] == [0.3, 0.3, 0.2]


def test_a_first_row_without_a_value_is_left_out_with_a_notice():
    power, notes = read(table("start,kW", "2027-01-05 {h}:00,{value}", {18: "", 19: 4, 20: 8}), {})
    assert power == [4, 8]
    assert "line 2 has no value in 'kW', and is left out" in notes


def alternate(header, own, other):
    """Return a table with the cells ``own`` at each full hour, and ``other`` at each half hour."""
    rows = (f"2027-01-05 {hour}:00,{own}\n2027-01-05 {hour}:30,{other}\n" for hour in range(16, 23))
    return f"start,{header}\n" + "".join(rows)


@pytest.mark.parametrize("stamps", ["start", "end"])
@pytest.mark.parametrize("time", [{}, {"time": "start"}])
@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (alternate("use (kW),other (kW)", "1,", ",21"), {"column": "use"}),
        (alternate("state,use (kW)", "on,1", "off,0"), {"where": {"state": "on"}}),
    ],
    ids=["columns", "rows"],
)
def test_rows_between_the_values_may_be_a_registers_or_a_sensors(text, keys, time, stamps):
    keys = {**keys, **time, "stamps": stamps}
    assert open_keys(text, **keys) == {"every": [1800, 3600], "gaps": ["zero", "previous"]}
    assert read(text, **keys, every=1800, gaps="zero")[0] == [0.5] * 3
    assert read(text, **keys, every=3600)[0] == [1] * 3
    assert read(text, **keys, gaps="previous")[0] == [1] * 3


def test_a_register_that_counts_in_single_hours_is_zero_in_between():
    cells = {h: ",5" if h % 3 else "2," for h in range(12, 24)}
    text = table("start,Day (kW),Night (kW)", "2027-01-05 {h}:00,{value}", cells)
    keys = {"time": "start", "column": "Day", "gaps": "zero"}
    assert open_keys(text, **keys) == {"every": [3600, 10_800]}
    assert read(text, **keys, every=3600)[0] == [2, 0, 0]


def test_hourly_energies_among_quarter_hours_are_counted_once():
    quarters = "".join(f"\n2027-01-05 {{h}}:{minute},-,1" for minute in (15, 30, 45))
    text = table("start,Hour (kWh),Quarter (kWh)", "2027-01-05 {h}:00,{value},1" + quarters)
    assert open_keys(text, column="Hour", gaps="previous") == {"every": [900, 3600]}
    assert read(text, column="Hour", every=3600)[0] == [2, 4, 8]


@pytest.mark.parametrize("event", ["", "door open"])
def test_rows_beside_a_meters_grid_do_not_shorten_the_readings(event):
    text = alternate("use (kWh),Event", "1,", f",{event}").replace(":30,", ":01,")
    assert read(text)[0] == [1, 1, 1]


def test_a_burst_of_sensors_is_no_set_of_registers():
    others = "".join(f"\n2027-01-05 {{h}}:00:0{k},sensor {k},7" for k in range(1, 6))
    text = table("start,sensor,value", "2027-01-05 {h}:00:00,power,{value}" + others)
    assert read(text, where={"sensor": "power"})[0] == [2, 4, 8]


def test_an_irregular_log_of_powers_needs_only_gaps():
    rng = random.Random(0)
    times = pd.Timestamp("2027-01-05 17:00") + pd.to_timedelta(sorted(rng.sample(range(18_000), 80)), "s")
    rows = (f"{time},{rng.choice(['power,2,kW', 'other,4.5,°C'])}\n" for time in times)
    text = "start,sensor,value,Unit\n" + "".join(rows)
    assert list(open_keys(text, where={"sensor": "power"})) == ["gaps"]
    assert read(text, where={"sensor": "power"}, gaps="previous")[0] == [2, 2, 2]


def test_a_refusal_names_the_key_that_counts_a_sensors_rows_as_zero():
    rows = (f"2027-01-05 {h}:00,sun,2\n" * (h < 19) + f"2027-01-05 {h}:00,air,4\n" for h in range(15, 22))
    text = "start,sensor,kWh\n" + "".join(rows)
    with pytest.raises(ScenarioError, match='gaps = "zero" makes it zero in the rows'):
        read(text, where={"sensor": "sun"})
    assert read(text, where={"sensor": "sun"}, gaps="zero")[0] == pytest.approx([2, 0, 0])


@pytest.mark.parametrize("day", [range(8, 17), range(3, 22)])
def test_a_pause_in_a_table_of_clock_times_continues_past_midnight(day):
    rows = (f"{h}:00,1,\n" * (h in day) + f"{h}:30,,5\n" for h in range(24))
    text = "start,Yield (kWh),Air (°C)\n" + "".join(rows)
    keys = {"column": "Yield", "gaps": "zero", "every": 3600}
    assert read(text, {"start": "2027-01-05", "hours": 1}, **keys)[0] == [h in day for h in range(24)]


def test_ambiguous_dates_are_refused_although_blanks_are_zero():
    text = "start,Solar (kW)\n1/5/2027 06:00,\n1/5/2027 07:00,1\n1/5/2027 08:00,2\n"
    assert list(open_keys(text, column="Solar", gaps="zero")) == ["day_first"]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("layout", ["columns", "rows"])
def test_a_register_that_counts_now_and_then_is_zero_otherwise(layout):
    times = pd.date_range("2027-01-05", periods=96, freq="15min", name="time")
    for seed in range(8):
        rng = random.Random(seed)
        counts = pd.Series([rng.random() < 0.1 * (seed + 1) for _ in times], times)
        if layout == "columns":
            frame = pd.DataFrame({"Import": counts[counts] * 2, "Export": ~counts[~counts] * 3})
            keys = {"column": "Import"}
        else:
            frame = pd.DataFrame({"way": counts.map({True: "Import", False: "Export"}), "value": 2})
            keys = {"where": {"way": "Import"}}
        keys |= {"unit": "kW", "gaps": "zero", "every": 900}
        assert read(frame.to_csv(), {"start": "2027-01-05"}, **keys)[0] == list(2 * counts), f"seed {seed}"


@pytest.mark.parametrize("missing", [[1], [2], [1, 2, 3]])
def test_a_missing_reading_after_a_change_to_quarter_hours_is_a_gap(missing):
    hours = pd.date_range("2027-01-04 18:00", periods=24, freq="h")
    quarters = pd.date_range("2027-01-05 18:00", periods=12, freq="15min")
    rows = [f"{time},4,0\n" for time in hours]
    rows += [f"{time},{'' if k in missing else 1},0\n" for k, time in enumerate(quarters)]
    text = "start,Import (kWh),Export (kWh)\n" + "".join(rows)
    assert read(text, column="Import", gaps="previous", every=900)[0] == [4, 4, 4]
