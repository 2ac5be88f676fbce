"""Test that after a change, the `out` of a sweep is refused, and that without it a new sweep starts."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pyarrow.parquet as pq
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from tests.studies.sweep.edited_study import after_rows
from vicinal._studies.sweep.storing import identity
from vicinal._studies.sweep.storing.spot_check import SpotCheck

MODEL = """
import os, pathlib, random, vicinal
STEP = 1
def agent(config):
    yield vicinal.Say()
    return {value}
"""
SOURCES = {
    "variable": "STEP",
    "named file": "int(pathlib.Path('load.txt').read_text())",
    "computed name": "int(pathlib.Path('daol'[::-1] + '.txt').read_text())",
    "environment": "int(os.environ['LOAD'])",
    "version": "1",
}


@pytest.fixture(autouse=True)
def _work_elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOAD", "1")
    Path("load.txt").write_text("1")


def sweep(module, **options):
    return vicinal.sweep([(0, 1)], module.agent, lockstep=True, library="pyarrow", **options).to_pylist()


def read_folder(folder):
    return {path.name: path.read_bytes() for path in Path(folder).iterdir()}


@pytest.mark.parametrize("options", [{}, {"metrics": lambda result: {}}], ids=["scenario", "script"])
@pytest.mark.parametrize("source", SOURCES)
def test_a_change_refuses_the_given_folder_and_otherwise_starts_a_new_sweep(
    source, options, user_module, monkeypatch
):
    module = user_module(MODEL.format(value=SOURCES[source]))
    first = sweep(module, out="study", **options)
    sweep(module, **options)
    assert sweep(module, out="study", **options) == first
    (default,) = Path("runs").iterdir()
    stored = read_folder("study"), read_folder(default)

    module.STEP = 2
    Path("load.txt").write_text("2")
    monkeypatch.setenv("LOAD", "2")
    if source == "version":
        monkeypatch.setattr(identity, "version", lambda package: "9.0.0")
    with pytest.raises(vicinal.UserError, match=r"study: contains a sweep .*; choose another out"):
        sweep(module, out="study", seeds=2, **options)
    assert sweep(module, **options)[0]["mean"] == (1 if source == "version" else 2)
    assert len(list(Path("runs").iterdir())) == 2
    assert (read_folder("study"), read_folder(default)) == stored


def test_without_out_an_edit_shows_that_the_spot_check_would_miss(user_module):
    value = "sum(range(500_000 * config.seed)) * 0 + int(pathlib.Path(f'load{config.seed}').read_text())"
    module = user_module(MODEL.format(value=value))
    Path("load0").write_text("1")
    for load in (1, 7):
        Path("load1").write_text(str(load))
        assert [row["mean"] for row in sweep(module, seeds=2)] == [1, load]


def test_a_new_sweep_says_how_to_continue_an_unfinished_one(user_module, capsys):
    module = user_module(MODEL.format(value=1))
    with after_rows(1, mock.Mock(side_effect=KeyboardInterrupt)), pytest.raises(KeyboardInterrupt):
        sweep(module, seeds=2)
    (folder,) = Path("runs").iterdir()
    for advice in (f"which has 1 of 2 runs, pass out={str(folder)!r}\n", ""):  # not for a finished one
        sweep(module, seeds=2)
        assert capsys.readouterr().err.partition("the earlier one, ")[2] == advice
    sweep(module, seeds=2, out=folder)
    assert "1 of 2 runs are already done" in capsys.readouterr().err


def test_of_bundled_code_the_new_sweep_is_the_one_that_goes_on(caplog):
    def sweep_bundled():
        return vicinal.sweep("star-9", lockstep=True, library="pyarrow").to_pylist()

    first = sweep_bundled()
    (log,) = Path("runs").glob("*/cells.jsonl")
    log.write_text(log.read_text().replace('"rounds": ', '"rounds": 1'))
    assert sweep_bundled() == sweep_bundled() != first  # equal times show reused rows
    assert caplog.text.count("now differs in rounds") == caplog.text.count("a new sweep starts") == 1


def test_rows_of_other_seeds_are_checked_before_new_ones_join_them(user_module, monkeypatch):
    module = user_module(MODEL.format(value=SOURCES["environment"]))
    sweep(module, out="study")
    monkeypatch.setenv("LOAD", "2")
    with pytest.raises(vicinal.UserError, match=r"run seed=0 now differs in mean.*unseeded numbers"):
        sweep(module, out="study", seeds=[1])


def test_the_spot_check_repeats_only_the_quickest_run_that_did_not_raise(user_module, capsys):
    module = user_module(MODEL.format(value="print('seed', config.seed) or sum(range(WORK[config.seed]))"))
    module.WORK = [5_000_000, None, 1]
    assert [row["kept"] for row in sweep(module, out="study", seeds=3)] == [True, False, True]
    capsys.readouterr()
    sweep(module, out="study", seeds=3)
    assert capsys.readouterr().out == "seed 2\n" * 2  # once for each agent


@pytest.mark.processes
@pytest.mark.extended("starts workers")
def test_a_sweep_with_several_jobs_is_checked_too(user_module, monkeypatch):
    module = user_module(MODEL.format(value=SOURCES["environment"]))
    options = {"out": "study", "seeds": 2, "jobs": 2}
    assert sweep(module, **options) == sweep(module, **options)
    monkeypatch.setenv("LOAD", "2")
    with pytest.raises(vicinal.UserError, match="now differs in mean"):
        sweep(module, **options)


def test_runs_that_differ_every_time_are_reused(user_module):
    module = user_module(MODEL.format(value="int.from_bytes(os.urandom(6))"))
    assert sweep(module, out="study") == sweep(module, out="study", seeds=2)[:1]


def test_a_file_that_the_runs_write_does_not_count_as_an_edit(user_module):
    module = user_module(MODEL.format(value="pathlib.Path('load.txt').write_text(os.urandom(6).hex())"))
    rows = [sweep(module, out="study", seeds=seeds) for seeds in (1, 2, 2)]
    assert rows[0] == rows[1][:1]
    assert rows[1] == rows[2]


def test_runs_that_have_all_raised_are_repeated_after_an_edit(user_module):
    module = user_module(MODEL.format(value="1 / STEP"))
    module.STEP = 0
    assert [row["kept"] for row in sweep(module, out="study", seeds=2)] == [False, False]
    module.STEP = 2
    sweep(module, out="study")
    assert [row["mean"] for row in sweep(module, out="study", seeds=2)] == [0.5, 0.5]


KILLED = """
import os, signal, vicinal
def agent(config):
    yield vicinal.Say()
    if (config.seed, config.rules["clip"], os.environ["LOAD"]) == (1, 0.5, "kill"):
        os.kill(os.getpid(), signal.SIGKILL)
    return config.random.random() / (config.rules["clip"] is not False)
grid = {"rules.clip": [None, False, 0.5, "null"]}
vicinal.sweep([(0, 1)], agent, grid, seeds=2, lockstep=True, library="pyarrow", out=os.environ["OUT"])
"""


@pytest.mark.processes
@pytest.mark.extended("starts Python three times")
@pytest.mark.skipif(not hasattr(signal, "SIGKILL"), reason="needs SIGKILL")
def test_a_sweep_that_is_killed_and_resumed_equals_one_that_ran_through():
    Path("study.py").write_text(KILLED)

    def start(out, load):
        variables = os.environ | {"OUT": out, "LOAD": load}
        return subprocess.run([sys.executable, "study.py"], env=variables, capture_output=True, check=False)

    assert start("resumed", "kill").returncode == -signal.SIGKILL
    assert b"5 of 8 runs are already done" in start("resumed", "").stderr
    start("whole", "")
    resumed, whole = (
        pq.read_table(f"{x}/sweep.parquet").drop_columns("cpu_seconds") for x in ("resumed", "whole")
    )
    assert resumed.equals(whole)
    assert whole["kept"].to_pylist() == [True] * 2 + [False] * 2 + [True] * 4


@pytest.mark.parametrize(("flips", "is_stale"), [([1, 1, 1, 0], False), ([1] * 12, True)])
def test_two_repeats_that_agree_by_chance_do_not_make_a_quick_run_stale(flips, is_stale):
    def make_row(mean):
        return {"error": None, "cpu_seconds": 0.01, "mean": float(mean)}

    repeats = map(make_row, flips)
    check = SpotCheck([lambda cell: next(repeats)] * 2)
    cell = mock.Mock(_label="seed=0")
    with pytest.raises(vicinal.UserError) if is_stale else contextlib.nullcontext():
        check.require_same_result(Path("study"), {cell: make_row(0)}, [cell])
    assert next(repeats, None) is None
