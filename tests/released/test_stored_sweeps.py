"""Test that the sweep of any release can be read, also an unfinished one, and that none is continued."""

import csv
import itertools
import json
import math
import shutil
from pathlib import Path
from statistics import fmean

import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal._cli.entry_point import main

HERE = Path(__file__).parent
SWEEPS = sorted(path.parent.relative_to(HERE).as_posix() for path in HERE.rglob("sweep.json"))
pytestmark = pytest.mark.parametrize("name", SWEEPS)


@pytest.fixture
def folder(name, tmp_path):
    return shutil.copytree(HERE / name, tmp_path / "sweep")


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def read_finished_rows(folder):
    """Return the rows of ``cells.jsonl`` that the latest call asked for, in the order of its grid."""
    manifest = json.loads((folder / "sweep.json").read_text())
    lines = (folder / "cells.jsonl").read_text().splitlines(keepends=True)
    entries = [json.loads(line) for line in lines if line.endswith("\n")]
    done = {(*dict(entry["cell"]).values(), entry["seed"]): entry["row"] for entry in entries}
    requested = itertools.product(*manifest["grid"].values(), manifest["seeds"])
    rows = [{"values": cell[:-1], "seed": cell[-1], **done[cell]} for cell in requested if cell in done]
    assert rows
    return rows


def test_an_export_has_the_numbers_of_every_finished_run(folder, capsys):
    before = read_files(folder)
    assert main(["export", str(folder)]) == 0
    exported = list(csv.DictReader(capsys.readouterr().out.splitlines()))
    for row, stored in zip(exported, read_finished_rows(folder), strict=True):
        for column, value in stored.items():
            if type(value) in (int, float) and not column.startswith("curve."):
                assert float(row[column]) == value, column
        assert row["kept"].lower() == str(stored["kept"] is True).lower()
        assert row["hash"] == (stored["hash"] or "")
    if (folder / "sweep.parquet").exists():
        columns = pq.read_schema(folder / "sweep.parquet").names
        assert set(exported[0]) >= {column for column in columns if not column.startswith("curve.")}
    assert read_files(folder) == before


@pytest.mark.extended(but=["1993e9b/sweep", "8b1a1265/sweep"])
def test_a_figure_has_the_mean_of_the_finished_runs_of_each_combination(folder):
    seconds = {}
    for row in read_finished_rows(folder):
        seconds.setdefault(row["values"], []).append(row["cpu_seconds"])
    (axes,) = vicinal.plot_sweep(folder, "cpu_seconds").axes
    drawn = [mean for bars in axes.containers for mean in bars.lines[0].get_ydata()]
    assert sorted(drawn) == pytest.approx(sorted(map(fmean, seconds.values())), rel=1e-12)


@pytest.mark.extended("lays out a figure")
def test_the_command_gives_the_keys_of_a_stored_sweep_panels(folder, tmp_path):
    keys = list(json.loads((folder / "sweep.json").read_text("utf-8"))["grid"]) or ["seed"]
    options = ["--what", "cpu_seconds", "--col", keys[0], "--out", str(tmp_path / "figure.svg")]
    assert main(["plot", str(folder), *options]) == 0
    assert (tmp_path / "figure.svg").read_text("utf-8").count('id="axes_') == len(
        {row["values"][0] if keys != ["seed"] else row["seed"] for row in read_finished_rows(folder)}
    )


def test_the_sweep_is_not_continued_and_the_refusal_says_how_to_read_it(folder, capsys):
    before = read_files(folder)
    version = json.loads(before[folder / "sweep.json"])["version"]
    if version == vicinal.__version__:
        pytest.skip("this version has begun the sweep, and so may continue it")
    assert main(["sweep", "star-9", "--lockstep", "--seeds", "0", "--out", str(folder)]) == 2
    refusal = " ".join(capsys.readouterr().err.split())
    assert f"of vicinal {version}, which" in refusal
    assert all(advice in refusal for advice in ("another --out", "vicinal export", "plot_sweep"))
    assert read_files(folder) == before


def agent(config):
    yield vicinal.Say()


def test_a_new_sweep_moves_a_finished_one_aside_whole_and_refuses_an_unfinished_one(folder):
    manifest = json.loads((folder / "sweep.json").read_text())
    total = math.prod(map(len, [*manifest["grid"].values(), manifest["seeds"]]))
    before = {path.relative_to(folder): content for path, content in read_files(folder).items()}
    if len(read_finished_rows(folder)) < total:
        with pytest.raises(vicinal.UserError, match="cannot continue"):
            vicinal.sweep([(0, 1)], agent, lockstep=True, out=folder, library="pyarrow")
    else:
        vicinal.sweep([(0, 1)], agent, lockstep=True, out=folder, library="pyarrow")
        folder /= "earlier-1"
    assert {path.relative_to(folder): content for path, content in read_files(folder).items()} == before
