"""Test that a sweep of the user's code reuses rows only on request, and loses none."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest import mock

import networkx as nx
import numpy as np
import pyarrow.parquet as pq
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from tests.studies.sweep.edited_study import after_rows
from vicinal._cli.entry_point import main
from vicinal._studies.sweep.storing import reuse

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
}


@pytest.fixture(autouse=True)
def _work_elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOAD", "1")
    Path("load.txt").write_text("1")


def sweep(module, **options):
    return vicinal.sweep([(0, 1)], module.agent, lockstep=True, library="pyarrow", **options).to_pylist()


def read_folder(folder):
    """Return the files of a sweep, apart from the .gitignore that stays to cover its earlier ones too."""
    files = [path for path in Path(folder).rglob("*") if path.is_file() and path.name != ".gitignore"]
    return {path.relative_to(folder): path.read_bytes() for path in files}


def interrupt_after(rows):
    return after_rows(rows, mock.Mock(side_effect=KeyboardInterrupt))


@pytest.mark.parametrize("source", SOURCES)
def test_a_second_sweep_has_new_rows_and_moves_the_first_aside(source, user_module, monkeypatch, caplog):
    module = user_module(MODEL.format(value=SOURCES[source]))
    sweep(module, out="study")
    stored = read_folder("study")
    module.STEP = 2
    Path("load.txt").write_text("2")
    monkeypatch.setenv("LOAD", "2")
    for number in (1, 2):
        assert sweep(module, out="study")[0]["mean"] == 2
        assert caplog.text.count(f"has moved to {Path('study', f'earlier-{number}')};") == 1
    assert read_folder("study/earlier-1") == stored


def test_only_the_files_of_the_sweep_move(user_module):
    module = user_module(MODEL.format(value=1))
    private = dict.fromkeys([0, 1], np.arange(5000.0))  # which a sweep saves as a file
    sweep(module, out="study", private=private)
    stored = read_folder("study")
    assert any(path.suffix == ".npy" for path in stored)
    for name in ("notes.txt", "summary.json", "curves.png", "arrays/mine.npy"):
        Path("study", name).write_text("{}")
    mine = read_folder("study").items() - stored.items()
    sweep(module, out="study")
    assert read_folder("study/earlier-1") == stored
    assert mine <= read_folder("study").items()
    assert Path("study/.gitignore").is_file()


def test_the_command_moves_its_summary_too_and_says_how_to_resume(user_module, capsys):
    module = user_module(MODEL.format(value=1))
    scenario = f'topology.edges = [[0, 1]]\nrecord.plot = false\nmechanism.agent = "{module.__name__}:agent"'
    Path("own.toml").write_text(scenario)
    command = ["sweep", "own.toml", "--lockstep", "--jobs", "1", "--seeds", "0-1", "--out", "my study"]
    assert main(command) == 0
    with interrupt_after(1):
        assert main(command) == 130
    assert json.loads(Path("my study/earlier-1/summary.json").read_text())["runs"] == 2
    assert not Path("my study/summary.json").exists()
    assert "repeat the command with --out 'my study' --resume\n" in capsys.readouterr().err
    assert main([*command, "--resume"]) == 0
    assert "1 of 2 runs are already done" in capsys.readouterr().err


@pytest.mark.parametrize("step", ["os.replace", "shutil.move", "shutil.copystat"])
def test_a_sweep_that_dies_while_it_moves_another_loses_no_row(step, user_module, monkeypatch):
    module = user_module(MODEL.format(value=1))
    first = sweep(module, out="study")
    with monkeypatch.context() as patch:
        patch.setattr(step, mock.Mock(side_effect=KeyboardInterrupt))
        with pytest.raises(KeyboardInterrupt):
            sweep(module, out="study")
    assert sweep(module, out="study", resume=True) == first  # equal times show reused rows


@pytest.mark.parametrize("option", ["resume", "again"])
def test_an_unfinished_sweep_is_refused_with_two_ways_on(option, user_module, capsys):
    module = user_module(MODEL.format(value=1))
    with interrupt_after(1), pytest.raises(KeyboardInterrupt):
        sweep(module, seeds=2, out="study", **{option: True})
    stored = read_folder("study")
    with pytest.raises(vicinal.UserError, match=r"1 of 2 runs; .* pass resume=True; .* choose another out="):
        sweep(module, seeds=2, out="study")
    assert read_folder("study") == stored
    sweep(module, seeds=2, out="study", **{option: True})
    assert "1 of 2 runs are already done" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ({"lockstep": False}, "mode"),
        ({"overrides": {"record.every": 0}}, "overrides"),
        ({"private": {0: 1, 1: 2}}, "scenario"),
        ({"source": [(0, 1), (1, 2)]}, "scenario"),
        ({"metrics": lambda result: {}}, "metrics"),
        ({}, "cannot continue"),
    ],
)
def test_a_plain_change_is_refused_with_advice_that_works(change, cause, user_module, monkeypatch):
    agent = user_module(MODEL.format(value=1)).agent
    call = {"source": [(0, 1)], "agent": agent, "lockstep": True, "library": "pyarrow", "out": "study"}
    vicinal.sweep(**call)
    stored = read_folder("study")
    if not change:
        monkeypatch.setattr(reuse, "__version__", "9.0.0")
    with pytest.raises(vicinal.UserError, match=f"study: contains a sweep .*{cause}"):
        vicinal.sweep(**call | change, resume=True)
    assert read_folder("study") == stored
    vicinal.sweep(**call | change)
    assert read_folder("study/earlier-1") == stored


@pytest.mark.parametrize(
    ("arguments", "reuses"),
    [
        ({"source": nx.path_graph(2)}, True),
        ({"source": {"pair": nx.path_graph(2)}}, True),
        ({"source": nx.path_graph, "grid": {"n": [2]}}, True),
        ({"source": lambda seed: nx.path_graph(2)}, False),
        ({"source": nx.path_graph(2), "metrics": lambda result: {}}, False),
    ],
)
def test_a_bundled_mechanism_resumes_unasked_unless_the_user_adds_code(arguments, reuses):
    options = {"agent": "consensus", "private": {0: 1.0, 1: 2.0}, "lockstep": True, "library": "pyarrow"}
    first, second = (vicinal.sweep(**arguments, **options, out="study") for _ in range(2))
    assert (first == second) == reuses
    assert Path("study/earlier-1").exists() != reuses


def test_without_out_a_sweep_starts_anew_or_resumes_the_latest_of_its_call(user_module, capsys):
    module = user_module(MODEL.format(value=1))
    with interrupt_after(1), pytest.raises(KeyboardInterrupt):
        sweep(module, seeds=2)
    (folder,) = Path("runs").iterdir()
    advice = f"which has 1 of 2 runs, pass out={str(folder)!r}, resume=True\n"
    for expected in (advice, ""):  # not for a finished one
        latest = sweep(module, seeds=2)
        assert capsys.readouterr().err.partition("the earlier one, ")[2] == expected
    assert sweep(module, seeds=2, resume=True) == latest
    sweep(module, seeds=2, out=folder, resume=True)
    assert "1 of 2 runs are already done" in capsys.readouterr().err


def test_a_resumed_sweep_repeats_no_run(user_module, capsys):
    module = user_module(MODEL.format(value="print('computed') or int.from_bytes(os.urandom(6))"))
    first = sweep(module, out="study")
    capsys.readouterr()
    assert sweep(module, out="study", resume=True) == first
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize("resume", [False, True])
def test_a_folder_with_only_errors_counts_as_empty(resume, user_module, monkeypatch):
    module = user_module(MODEL.format(value="1 / int(os.environ['LOAD'])"))
    monkeypatch.setenv("LOAD", "0")
    with interrupt_after(2), pytest.raises(KeyboardInterrupt):
        sweep(module, out="study", seeds=3)
    errors = Path("study/cells.jsonl").read_text()
    monkeypatch.setenv("LOAD", "2")
    sweep(module, out="study", resume=resume, rules={"other": 1})
    rows = sweep(module, out="study", resume=True, rules={"other": 1}, seeds=2)
    assert [row["mean"] for row in rows] == [0.5, 0.5]
    assert Path("study/cells.jsonl").read_text().startswith(errors)
    assert not Path("study/earlier-1").exists()


KILLED = """
import os, signal, vicinal
def agent(config):
    yield vicinal.Say()
    if (config.seed, config.rules["clip"], os.environ["LOAD"]) == (1, 0.5, "kill"):
        os.kill(os.getpid(), signal.SIGKILL)
    return config.random.random() / (config.rules["clip"] is not False)
grid = {"rules.clip": [None, False, 0.5, "null"]}
vicinal.sweep([(0, 1)], agent, grid, seeds=2, lockstep=True, library="pyarrow", out=os.environ["OUT"],
              resume=True)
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
