"""Test the stored rows of a sweep."""

import contextlib
import json

import pyarrow.parquet as pq
import pytest

from vicinal._studies.sweep.options import METRICS
from vicinal._studies.sweep.planning.grid import SweepCell, list_cells
from vicinal._studies.sweep.running.cell import INCONCLUSIVE_KEY
from vicinal._studies.sweep.storing.finished_cells import FinishedCells, parse_finished_cells
from vicinal._studies.sweep.storing.row_notices import warn_of_omitted_rows
from vicinal.errors import UserError

GRID = {"k": ("7", "8")}
FIRST, SECOND = list_cells(GRID, [3])


@contextlib.contextmanager
def open_sweep(folder):
    with FinishedCells(folder) as finished:
        finished.begin({"version": "1.0", "identity": {}}, [])
        yield finished


def tabulate(folder, row):
    with open_sweep(folder) as finished:
        finished.add(SECOND, row)
        (stored,) = pq.ParquetFile(finished.write_parquet([FIRST, SECOND], GRID)).read().to_pylist()
    return stored


def test_a_plain_table_has_parameters_metrics_and_status(tmp_path):
    stored = tabulate(
        tmp_path,
        {**dict.fromkeys(METRICS), "rounds": 5, "own": 0.5, "kept": True, INCONCLUSIVE_KEY: "not checked"},
    )
    assert list(stored) == ["cell", "k", "seed", *METRICS, "own", "kept", "verdict", "error", "hash"]
    assert repr([value for value in stored.values() if value is not None]) == "[1, 8, 3, 5, 0.5, True]"


def test_a_table_keeps_the_values_and_types_of_curves(tmp_path):
    row = {
        "has expected answer": True,
        "curve.rounds": [1],
        "curve.error": [0.5],
        "curve.label": "error",
        "curve.bytes.loss": [2],
        "curve.value.loss": [0.25],
    }
    stored = tabulate(tmp_path, row)
    assert repr({name: stored[name] for name in row}) == repr(row)
    assert stored["bytes_to_tolerance"] is None


def test_a_row_is_synced_before_the_sweep_goes_on(tmp_path, monkeypatch):
    synced = []
    with open_sweep(tmp_path) as finished:
        monkeypatch.setattr("os.fsync", lambda _: synced.append((tmp_path / "cells.jsonl").read_text()))
        finished.add(FIRST, {"rounds": 5})
    assert json.loads(synced[0])["row"]["rounds"] == 5


def test_a_torn_last_line_is_dropped_and_the_others_stay(tmp_path):
    for cell in (FIRST, SECOND):
        with open_sweep(tmp_path) as finished:
            finished.add(cell, {})
        with (tmp_path / "cells.jsonl").open("a") as file:
            file.write('{"cell": [')
    with open_sweep(tmp_path) as finished:
        assert list(finished.done) == [FIRST, SECOND]


def test_only_old_rows_in_which_a_section_overwrote_its_key_are_left_out(tmp_path):
    overwritten = [["a.b", "1"], ["a", "{}"], ["c", "2"]]
    entries = [{"cell": overwritten}, {"cell": overwritten[::-1]}, {"cell": overwritten, "format": 2}]
    lines = [json.dumps({**entry, "seed": k, "row": {}}).encode() + b"\n" for k, entry in enumerate(entries)]
    assert [cell.seed for cell in parse_finished_cells(lines, tmp_path)[0]] == [1, 2]


def test_a_later_format_is_refused(tmp_path):
    (tmp_path / "sweep.json").write_text(json.dumps({"format": 6}))
    with pytest.raises(UserError, match="format 6"), open_sweep(tmp_path):
        pass


@pytest.mark.parametrize("name", ["notes.txt", "cells.jsonl"])
def test_a_folder_with_other_files_is_left_alone(tmp_path, name):
    (tmp_path / "cells.jsonl").touch()
    (tmp_path / name).write_text("mine")
    with pytest.raises(UserError, match="not empty"), open_sweep(tmp_path):
        pass
    assert (tmp_path / name).read_text() == "mine"


def test_the_options_for_an_earlier_grid_cover_only_its_own_rows(tmp_path):
    notices = []
    with open_sweep(tmp_path) as finished:
        finished.add(SweepCell((("m", "1"),), 5), {})
        warn_of_omitted_rows(finished, [FIRST], notices.append)
    assert notices[0].endswith("seeds=range(5, 6), grid={'m': [1]}")
