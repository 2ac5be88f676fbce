"""Test that the rows which `where` leaves out tell summer from winter time, and change nothing else."""

import itertools

import pytest

from tests.mechanisms.convex.series_files import read

NIGHT = {"timezone": "Europe/Berlin", "start": "2027-10-31 00:00", "periods": 5, "hours": 1}
CLOCKS = ["00:00", "01:00", "02:00", "02:00", "03:00"]
STATED = {"time": "start", "every": 3600, "column": "kWh", "unit": "kWh", "gaps": "zero"}


def read_exports(rows, header="start,Register,kWh", **where):
    text = "\n".join([header, *(f"2027-10-31 {row}" for row in rows)])
    return read(text, NIGHT, where={**where, "Register": "Export"}, **STATED)[0]


def list_alternating_rows(exports):
    kinds = ["Export" if is_export else "Import" for is_export in exports]
    return [f"{clock},{kind},{k + 1}" for k, (clock, kind) in enumerate(zip(CLOCKS, kinds, strict=True))]


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("direction", [1, -1], ids=["oldest first", "newest first"])
def test_each_pattern_of_import_and_export_keeps_its_hours(direction):
    for exports in list(itertools.product([0, 1], repeat=5))[1:]:
        expected = [(k + 1) * is_export for k, is_export in enumerate(exports)]
        assert read_exports(list_alternating_rows(exports)[::direction]) == pytest.approx(expected), exports


def test_another_meter_s_rows_do_not_hide_the_order():
    rows = [f"{row},{meter}" for row in list_alternating_rows([0, 0, 0, 1, 1]) for meter in ("M1", "M2")]
    assert read_exports(rows, "start,Register,kWh,Meter", Meter="M2") == pytest.approx([0, 0, 0, 4, 5])


def test_registers_that_share_their_times_have_summer_time_first():
    rows = [f"{clock},{kind},1" for clock in dict.fromkeys(CLOCKS) for kind in ("Import", "Export")]
    assert read_exports(rows) == pytest.approx([1, 1, 1, 0, 1])


def test_a_table_that_is_sorted_by_register_shows_no_order():
    rows = sorted(list_alternating_rows([0, 1, 1, 0, 0]), key=lambda row: "Export" in row)
    assert read_exports(rows) == pytest.approx([0, 2, 3, 0, 0])


def test_a_flaw_in_a_row_that_is_left_out_causes_no_refusal():
    rows = list_alternating_rows([0, 0, 0, 1, 1])
    rows.insert(1, "25:61,Import,broken")
    assert read_exports(rows) == pytest.approx([0, 0, 0, 4, 5])


@pytest.mark.parametrize("direction", [1, -1], ids=["oldest first", "newest first"])
@pytest.mark.parametrize("hour", [2, 3])
def test_a_full_register_shows_the_pass_of_a_sparse_one(hour, direction):
    rows = [
        f"{clock},{kind},7"
        for k, clock in enumerate(CLOCKS)
        for kind in ("Import", "Export")
        if kind == "Import" or k in (0, hour)
    ]
    assert read_exports(rows[::direction]) == [7 * (k in (0, hour)) for k in range(5)]
