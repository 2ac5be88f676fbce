"""Test what a later call in a sweep's folder keeps, replaces and draws."""

import csv
import importlib
import math
import sys
from functools import partial
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._studies.sweep.storing.finished_cells import FinishedCells
from vicinal._studies.sweep.storing.stored_table import read_stored_table

LAB = """
import vicinal
def agent(config):
    yield vicinal.Say(1)
    return config.rules["step"]
def measure(result):
    return {"first": result.value[0]}
"""


def agent(config):
    yield vicinal.Say(1)
    return config.rules["step"]


def sweep(steps, function=agent, **options):
    grid = {"rules.step": steps}
    return vicinal.sweep(
        [(0, 1)], function, grid, lockstep=True, out="study", resume=True, library="pyarrow", **options
    )


@pytest.fixture(autouse=True)
def elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class Killed(BaseException):
    """Ends a sweep without a table."""


def kill_sweep(monkeypatch, steps, finished):
    """Start a sweep, and end it when it has stored this many runs."""
    add = FinishedCells.add
    places = iter(range(finished))

    def add_or_die(cells, cell, row):
        if next(places, None) is None:
            raise Killed
        add(cells, cell, row)

    with monkeypatch.context() as patch:
        patch.setattr(FinishedCells, "add", add_or_die)
        with pytest.raises(Killed):
            sweep(steps)


@pytest.mark.parametrize(
    ("steps", "finished", "drawn", "notice"),
    [
        ([11, 12, 13], 1, [11], "shows 1 of its 3 runs"),
        ([11, 12, 13], 2, [11, 12], "shows 2 of its 3 runs"),  # as many as the earlier table has
        ([2, 11], 0, [1, 2], "shows an earlier one"),
        ([2, 11, 12], 1, [2, 11], "shows 2 of its 3 runs"),
        ([11, 12], 0, [1, 2], "shows an earlier one"),
    ],
)
def test_a_folder_gives_its_latest_call_or_says_that_it_does_not(
    monkeypatch, caplog, steps, finished, drawn, notice
):
    sweep([1, 2])
    read_stored_table(Path("study"))
    assert "shows" not in caplog.text
    kill_sweep(monkeypatch, steps, finished)
    assert read_stored_table(Path("study"))["mean"].to_pylist() == drawn
    assert notice in caplog.text


def test_an_export_has_the_runs_of_the_latest_call(monkeypatch, capsys):
    sweep([1, 2])
    kill_sweep(monkeypatch, [11, 12, 13], 2)
    assert main(["export", "study"]) == 0
    rows = csv.DictReader(capsys.readouterr().out.splitlines())
    assert [float(row["mean"]) for row in rows] == [11, 12]


@pytest.mark.parametrize("file", ["cells.jsonl", "sweep.json"])
def test_a_table_can_be_read_although_another_file_is_damaged(caplog, file):
    sweep([1, 2])
    Path("study", file).write_text("damaged\n")
    assert read_stored_table(Path("study"))["mean"].to_pylist() == [1, 2]
    assert "may be of an earlier call" in caplog.text


def test_an_infinite_metric_stays_in_its_row_and_passes_a_strict_sweep():
    def metrics(result, seed):
        return {"first_hit": math.inf if seed else 5}

    for _ in range(2):  # the second call reuses the rows
        table = sweep([2], seeds=2, metrics=metrics, expected=2, overrides={"notices.strict": True})
        assert table.select(["mean", "first_hit", "kept"]).to_pydict() == {
            "mean": [2, 2],
            "first_hit": [5, math.inf],
            "kept": [True, True],
        }


def test_mended_metrics_replace_errors_but_no_results(capsys):
    assert sweep([1, 2], metrics=lambda result: {"first": result.value[0]})["error"].null_count == 0
    mended = partial(sweep, metrics=lambda result: {"first": result.values[0]})
    assert mended([1])["first"].to_pylist() == [1]
    assert mended([1, 2])["first"].to_pylist() == [1, 2]
    assert "1 of 2 runs are already done" in capsys.readouterr().err
    with pytest.raises(vicinal.UserError, match=r"differs in its .*metrics"):
        sweep([1, 2], metrics=lambda result: {"first": -result.values[0]})


def test_metrics_can_be_mended_in_the_module_of_the_agent(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def start(source):
        Path("mended_lab.py").write_text(source)
        importlib.invalidate_caches()
        lab = importlib.import_module("mended_lab")
        try:
            return sweep([1], lab.agent, metrics=lab.measure).to_pylist()[0]
        finally:
            del sys.modules["mended_lab"]

    assert "AttributeError" in start(LAB)["error"]
    assert start(LAB.replace("value[", "values["))["first"] == 1
    with pytest.raises(vicinal.UserError, match="differs in its"):
        start(LAB.replace("value[0]", "values[1]"))
