"""Test when a stored sweep's table is ``sweep.parquet``, and when it is rebuilt from the finished runs."""

import os
from functools import partial
from unittest.mock import Mock

import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal._studies.sweep.storing.finished_cells import FinishedCells
from vicinal._studies.sweep.storing.stored_table import read_stored_table


@pytest.fixture
def sweep(tmp_path):
    options = {"private": {0: 1.0, 1: 3.0}, "lockstep": True, "library": "pyarrow", "out": tmp_path}
    return partial(vicinal.sweep, [(0, 1)], "consensus", **options)


def edit_table(directory, *, keeps_metadata=True):
    """Remove the seed 1, and all columns but the seed and a new one."""
    table = pq.read_table(directory / "sweep.parquet").take([0, 2]).select(["seed"])
    table = table.append_column("note", [["first", "last"]])
    pq.write_table(table if keeps_metadata else table.replace_schema_metadata(), directory / "sweep.parquet")
    return table.to_pydict()


def die_in(method, call, monkeypatch):
    monkeypatch.setattr(FinishedCells, method, Mock(side_effect=SystemExit))
    with pytest.raises(SystemExit):
        call()


@pytest.mark.parametrize("keeps_metadata", [True, False])
def test_an_edited_table_is_read_as_it_is(sweep, tmp_path, caplog, keeps_metadata):
    sweep(seeds=3)
    edited = edit_table(tmp_path, keeps_metadata=keeps_metadata)
    assert read_stored_table(tmp_path).to_pydict() == edited
    assert "has not ended" not in caplog.text


def test_a_later_call_that_has_finished_no_run_leaves_the_edits(sweep, tmp_path, monkeypatch):
    sweep(seeds=3)
    edited = edit_table(tmp_path)
    die_in("add", partial(sweep, seeds=4), monkeypatch)
    assert read_stored_table(tmp_path).to_pydict() == edited


@pytest.mark.parametrize("keeps_metadata", [True, False])
def test_the_runs_of_a_later_call_replace_the_table(sweep, tmp_path, monkeypatch, caplog, keeps_metadata):
    sweep(seeds=3)
    edit_table(tmp_path, keeps_metadata=keeps_metadata)
    os.utime(tmp_path / "sweep.parquet", (0, 0))  # the file system's clock may be too coarse for this test
    die_in("write_parquet", partial(sweep, seeds=4), monkeypatch)
    assert read_stored_table(tmp_path)["seed"].to_pylist() == [0, 1, 2, 3]
    assert "has not ended" in caplog.text
