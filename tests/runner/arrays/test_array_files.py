"""The files of kept arrays: who may read them, how many there are, and how long temporary copies last."""

import os
import shutil
import tempfile
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest

import vicinal
from tests.runner.arrays.problems import PAIR, assert_answer, import_agents, pair_problem, write_scenario
from vicinal._cli.entry_point import main
from vicinal.node._arrays.array_file import ArrayFile
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PROBLEM = pair_problem(5_000)  # large enough for temporary files
PROBLEM["private"]["b"]["rows"] = PROBLEM["private"]["a"]["rows"].copy()  # two arrays with one name
OPTIONS = {"lockstep": True, "out": "out"}
JOBS = {
    "run": lambda: vicinal.run(PAIR, import_agents().add_neighbours, **PROBLEM, **OPTIONS, plot=False).passed,
    "sweep": lambda: vicinal.sweep(
        PAIR, import_agents().add_neighbours, **PROBLEM, **OPTIONS, library="pyarrow"
    )["kept"][0].as_py(),
    "run command": lambda: main(["run", "pair.toml", "--lockstep"]) == 0,
    "sweep command": lambda: main(["sweep", "pair.toml", "--lockstep", "--seeds", "0", "--jobs", "1"]) == 0,
}


@pytest.mark.extended(but=["run-True", "run-False"])
@pytest.mark.parametrize("can_link", [True, False])
@pytest.mark.parametrize("job", JOBS)
def test_no_temporary_copy_is_left_when_the_agents_read_their_arrays(job, can_link, tmp_path, monkeypatch):
    write_scenario(tmp_path, PROBLEM)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    if not can_link:
        monkeypatch.setattr(os, "link", Mock(side_effect=OSError("another file system")))
    counts = []

    def count_and_read(file):
        counts.append(len(list(tmp_path.glob("vicinal-*.npy"))))
        return file.read()

    monkeypatch.setattr(ArrayFile, "map", count_and_read)
    assert JOBS[job]()
    assert counts[-1] == 0


@pytest.mark.extended(but=["changes0"])
@pytest.mark.parametrize("changes", [{}, {"seed": 1}])
def test_a_loaded_scenario_outlives_the_folders_of_its_jobs(changes, tmp_path):
    loaded = load_scenario(write_scenario(tmp_path, PROBLEM))
    for _ in range(2):
        assert_answer(vicinal.run(loaded, lockstep=True, **changes).values, PROBLEM)
        assert vicinal.sweep(loaded, lockstep=True, library="pyarrow")["kept"].to_pylist() == [True]
        shutil.rmtree("runs")


def test_a_result_outlives_its_folder():
    rows = PROBLEM["private"]["a"]["rows"]
    agent = import_agents().record_private
    result = vicinal.run(PAIR, agent, private={"a": rows, "b": rows}, expected=rows, plot=False, **OPTIONS)
    shutil.rmtree("out")
    assert "passed" in str(result)
    np.testing.assert_array_equal(result.values["a"], rows)


def test_a_resumed_sweep_replaces_a_damaged_array():
    assert JOBS["sweep"]()
    next(Path("out/arrays").iterdir()).write_text("damaged")
    table = vicinal.sweep(
        PAIR, import_agents().add_neighbours, **PROBLEM, **OPTIONS, seeds=2, resume=True, library="pyarrow"
    )
    assert table["error"].to_pylist() == [None, None]


@pytest.mark.parametrize("size", [3, 5_000])
def test_only_the_owner_reads_the_arrays_in_a_public_folder(size):
    Path("out").mkdir(0o755)
    vicinal.sweep(PAIR, import_agents().add_neighbours, **pair_problem(size), **OPTIONS, library="pyarrow")
    paths = [Path("out/arrays"), *Path("out/arrays").iterdir()]
    assert [path.stat().st_mode & 0o777 for path in paths] == [0o700, 0o600, 0o600, 0o600]


@pytest.mark.parametrize("count", [2_000, 2_001])
def test_thousands_of_arrays_get_the_advice_to_stack_them(count):
    private = {"a": [np.full(51, k) for k in range(count)], "b": []}
    loaded = scenario_from_arguments(PAIR, agent=import_agents().echo, private=private)
    assert any("numpy.stack" in note for note in loaded.notes) == (count > 2_000)
