"""Kept arrays in sweeps, and on Dask workers."""

import json

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.deploy.dask.conftest import cluster, url  # noqa: F401
from tests.runner.arrays.agents import answer_for_a_pair
from tests.runner.arrays.problems import PAIR, assert_answer, import_agents, pair_problem, write_scenario
from vicinal._cli.entry_point import main
from vicinal._deploy.dask.array_uploads import ArrayUploads
from vicinal._results.record.measurements.parquet import read_record
from vicinal.errors import UserError
from vicinal.topologies._files import array_files


def mean_of(problem, **rules):
    answer = answer_for_a_pair(problem["private"], problem["rules"] | rules)
    return pytest.approx(np.mean(list(answer.values()), dtype=float), rel=1e-12)


def sweep(source, grid=None, **arguments):
    if source is PAIR:
        arguments["agent"] = import_agents().add_neighbours
    return vicinal.sweep(source, grid, lockstep=True, library="pyarrow", **arguments)["mean"].to_pylist()


@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_grid_of_arrays_stores_each_once(jobs, tmp_path):
    problem = pair_problem()
    offsets = [problem["rules"]["offset"], problem["rules"]["offset"] + 1]
    means = sweep(PAIR, {"mechanism.rules.offset": offsets}, seeds=2, jobs=jobs, out="out", **problem)
    assert sorted(means) == [mean_of(problem, offset=offset) for offset in offsets for _ in range(2)]
    assert len(list(tmp_path.rglob("*.npy"))) == 4


@pytest.mark.extended(but=["True"])
@pytest.mark.parametrize("from_files", [False, True])
def test_edited_data_resumes_no_old_row(from_files, tmp_path):
    problem = pair_problem(4)

    def repeat(**options):
        if from_files:
            return sweep(write_scenario(tmp_path, problem), **options)
        return sweep(PAIR, **problem, **options)

    assert repeat() == repeat() == [mean_of(problem)]
    first = min(tmp_path.glob("runs/*"))
    problem["private"]["b"]["rows"][3] += 1
    assert repeat() == [mean_of(problem)]
    with pytest.raises(UserError):
        repeat(out=first, resume=True)


def test_a_sweep_reads_each_file_once(tmp_path, monkeypatch):
    problem = pair_problem(4)
    copy = array_files._copy_users_file

    def copy_and_delete(path, key):
        kept = copy(path, key)
        path.unlink()
        return kept

    monkeypatch.setattr(array_files, "_copy_users_file", copy_and_delete)
    means = sweep(write_scenario(tmp_path, problem), {"stopping.tolerance": [0.1, 0.2]}, seeds=2)
    assert means == [mean_of(problem)] * 4


@pytest.fixture
def uploads(monkeypatch):
    sent, upload = [], ArrayUploads._upload

    def note(self, worker, file):
        sent.append((worker, str(file)))
        return upload(self, worker, file)

    monkeypatch.setattr(ArrayUploads, "_upload", note)
    return sent


@pytest.mark.processes
@pytest.mark.broker
def test_a_dask_worker_gets_only_the_arrays_of_its_agents(url, uploads, tmp_path, capsys):  # noqa: F811
    problem = pair_problem()
    assert main(["run", str(write_scenario(tmp_path, problem)), "--workers", url, "--json"]) == 0
    assert_answer(vicinal.open_run(json.loads(capsys.readouterr().out)["run_dir"]).values, problem)
    assert len(uploads) == len(set(uploads)) == 4  # two workers, each with a shard and the offset


@pytest.mark.processes
@pytest.mark.extended("starts a process on each of three Dask workers")
def test_a_dask_worker_gets_each_array_of_a_sweep_once(url, uploads):  # noqa: F811
    problem = pair_problem()
    assert sweep(PAIR, seeds=6, workers=url, **problem) == [mean_of(problem)] * 6
    assert len(uploads) == len(set(uploads)) == 9


def test_a_graph_object_in_a_grid_is_refused_with_advice_that_works():
    problem = pair_problem(3)
    with pytest.raises(UserError, match=r"topology: a sweep cannot store .*To compare graphs, name them"):
        sweep(PAIR, {"topology": [nx.Graph(PAIR)]}, **problem)
    named = {"graph": {"pair": nx.Graph(PAIR)}}
    assert sweep(None, named, agent=import_agents().add_neighbours, **problem) == [mean_of(problem)]
    nx.write_graphml(nx.Graph(PAIR), "pair.graphml")
    assert sweep(PAIR, {"topology": [{"file": "pair.graphml"}]}, **problem) == [mean_of(problem)]


@pytest.mark.processes
@pytest.mark.broker
@pytest.mark.extended("starts a process on each of three Dask workers")
def test_a_long_estimate_on_dask_has_its_error_in_every_round(url, tmp_path):  # noqa: F811
    rows = np.random.default_rng(0).random((3, 200_000))
    for name, row in zip("abcm", [*rows, rows.mean(axis=0)], strict=True):
        np.save(f"{name}.npy", row)
    (tmp_path / "path.toml").write_text("""
topology.edges = [["a", "b"], ["b", "c"]]
environment.values = { a.array_file = "a.npy", b.array_file = "b.npy", c.array_file = "c.npy" }
record.plot = false

[mechanism]
agent = "vicinal.averages:metropolis"
rules.rounds = 36
expected.array_file = "m.npy"
max_message_mib = 2
""")
    assert main(["run", "path.toml", "--workers", url, "--out", "run"]) == 0
    weights = np.array([[2, 1, 0], [1, 1, 1], [0, 1, 2]]) / 3
    errors = [abs((np.linalg.matrix_power(weights, k) - 1 / 3) @ rows).max(axis=1) for k in range(1, 36)]
    np.testing.assert_allclose(read_record("run").value, np.ravel(errors), atol=1e-14)
