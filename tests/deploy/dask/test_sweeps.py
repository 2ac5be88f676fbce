"""Test that a sweep on Dask workers has the rows of a local one, also after a lost worker or Ctrl-C."""

import sys
import tempfile
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import averages
from vicinal._cli.entry_point import main
from vicinal._studies.sweep.storing.finished_cells import FinishedCells
from vicinal._studies.sweep.workers import connection, dispatcher, tasks
from vicinal.errors import RunFailed, UserError
from vicinal.mechanisms import Say
from vicinal.node._user_code.scripts import pickler

pytestmark = pytest.mark.processes

FILES = {
    "data/edges.csv": "a,b\nb,c\n",
    "study/step.txt": "0.25",
    "study/sweep.toml": """
include = ["step.txt"]
topology = { file = "../data/edges.csv" }
environment.values = { a = 1.0, b = 2.0, c = 9.0 }

[mechanism]
agent = "swept_mean:average"
expected = "swept_mean:mean"
rules = { rounds = 80, fault = "" }
""",
    "study/swept_mean.py": """
import os
import time
from pathlib import Path

from vicinal.mechanisms import Say


def average(config):
    step = float(Path(__file__).with_name("step.txt").read_text())
    fault = config.rules["fault"]
    if fault == "raise":
        raise ValueError("on purpose")
    if fault == "crash":
        os._exit(3)
    if fault == "wait":
        gate = Path(os.environ["SWEEP_GATE"])
        while not gate.exists():
            time.sleep(0.01)
    x = config.private
    for _ in range(config.rules["rounds"]):
        heard = yield Say(x, record={"estimate": x})
        x += step * sum(theirs - x for theirs in heard.messages.values())
    return x


def mean(inputs):
    return sum(inputs.values()) / len(inputs)
""",
}


@pytest.fixture(scope="module")
def scenario(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    for name, text in FILES.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    yield str(folder / "study/sweep.toml")
    sys.modules.pop("swept_mean", None)


@pytest.fixture(autouse=True)
def nothing_is_left(tmp_path, monkeypatch):
    """Check that each test's sweeps have ended their processes and deleted their folders."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setenv("SWEEP_GATE", str(tmp_path / "gate"))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    yield
    assert not tasks._idle_processes._waiting
    assert not list(tmp_path.glob("vicinal-*"))


def sweep(scenario, grid, **options):
    """Return the rows of a sweep without their timings."""
    table = vicinal.sweep(scenario, grid, library="pyarrow", **options)
    return table.drop_columns("cpu_seconds").to_pylist()


def call_after_first_row(monkeypatch, action):
    add = FinishedCells.add

    def add_and_act(journal, cell, row):
        add(journal, cell, row)
        monkeypatch.setattr(FinishedCells, "add", add)
        action()

    monkeypatch.setattr(FinishedCells, "add", add_and_act)


@pytest.mark.extended("starts real processes")
def test_rows_equal_those_of_a_local_sweep_with_their_curves_and_errors(url, scenario):
    grid = {"mechanism.rules.fault": ["", "raise"], "faults.loss": [0.0, 0.2]}
    remote = sweep(scenario, grid, seeds=2, curves=True, workers=url, out="remote")
    assert remote == sweep(scenario, grid, seeds=2, curves=True, out="local")
    assert [row["kept"] for row in remote] == [True] * 4 + [False] * 4
    assert str(Path(scenario).with_name("swept_mean.py")) in remote[-1]["error"]
    assert len(remote[0]["curve.error"]) > 1


@pytest.mark.extended("starts real processes")
def test_workers_run_the_agents_of_a_grid_on_drawn_graphs_with_the_losses_of_a_local_sweep(url):
    def sweep(**where):
        table = vicinal.sweep(
            partial(nx.gnm_random_graph, 5, 7),
            {"agent": [averages.ratio, averages.robust_ratio], "links.loss": [0.3]},
            seeds=2,
            private=lambda graph, seed: {node: np.array([node, seed + 0.5]) for node in graph},
            expected=lambda inputs: np.mean(list(inputs.values()), axis=0),
            rules={"rounds": 8},
            lockstep=True,
            curves=True,
            library="pyarrow",
            **where,
        )
        return table.drop_columns("cpu_seconds").to_pylist()

    rows = sweep(workers=url)
    assert len({row["distance"] for row in rows}) == 4
    assert all(row["lost_messages"] for row in rows)
    assert rows == sweep()


@pytest.mark.extended("starts real processes")
def test_workers_run_closures_unless_their_python_differs(url, monkeypatch):
    def mix(config, step):
        heard = yield Say(config.private)
        return step * sum(heard.messages.values())

    grid = {"agent": [partial(mix, step=0.25), partial(mix, step=0.5)]}
    options = {"private": {"a": 0, "b": 8}, "lockstep": True, "workers": url}
    assert [row["mean"] for row in sweep([("a", "b")], grid, **options)] == [1.0, 2.0]
    monkeypatch.setattr(pickler, "PYTHON_VERSION", "cpython 3.2")
    with pytest.raises(UserError, match=r"worker .* the script runs in cpython 3\.2"):
        sweep([("a", "b")], grid, **options)


@pytest.mark.extended("starts real processes")
def test_a_run_that_ends_its_process_twice_is_an_error_and_spares_the_worker(url, cluster, scenario):
    (row,) = sweep(scenario, {"mechanism.rules.fault": ["crash"]}, workers=url)
    assert row["error"] == "the worker process was killed twice during this run"
    assert len(cluster.scheduler.workers) == len(cluster.workers)


@pytest.mark.extended("starts real processes")
def test_an_interrupted_sweep_stops_its_runs_and_resumes(url, scenario, monkeypatch, capsys):
    def interrupt():
        raise KeyboardInterrupt

    call_after_first_row(monkeypatch, interrupt)
    with pytest.raises(KeyboardInterrupt):
        sweep(scenario, {"mechanism.rules.fault": ["none", "wait"]}, workers=url, out="sweep")
    Path("gate").touch()
    options = ["--grid", "mechanism.rules.fault=none,wait", "--seeds", "0", "--out", "sweep"]
    monkeypatch.setattr("vicinal._studies.sweep.plotting.figure.build_metric_figure", lambda *_, **__: None)
    monkeypatch.setattr("vicinal._show.figures.canvas.save_figure", lambda *_: None)
    assert main(["sweep", scenario, *options, "--workers", url]) == 2
    assert "unfinished sweep" in capsys.readouterr().err
    assert main(["sweep", scenario, *options, "--workers", url, "--resume"]) == 0
    assert "1 of 2 runs are already done" in capsys.readouterr().err


@pytest.mark.extended("starts real processes")
def test_a_second_sweep_on_workers_reuses_rows_only_on_request(url, scenario, capsys):
    for options, reuses in [({}, False), ({"resume": True}, True), ({}, False)]:
        sweep(scenario, {}, workers=url, out="sweep", **options)
        assert ("are already done" in capsys.readouterr().err) == reuses
    assert len(list(Path("sweep").rglob("cells.jsonl"))) == 2


def test_a_worker_with_another_build_is_refused_before_anything_is_written(
    url, scenario, monkeypatch, capsys
):
    monkeypatch.setattr("vicinal._deploy.dask.scheduler.version", lambda name: "9.9")
    assert main(["sweep", scenario, "--workers", url, "--out", "sweep"]) == 2
    assert "expected 9.9, the local version" in capsys.readouterr().err
    assert not Path("sweep").exists()


def test_a_worker_whose_files_changed_after_its_start_is_refused(url, scenario, monkeypatch, capsys):
    monkeypatch.setattr(connection, "build_id", lambda: "newer")
    assert main(["sweep", scenario, "--workers", url, "--seeds", "0"]) == 2
    assert "expected build newer" in capsys.readouterr().err


@pytest.mark.extended(but=["options1-omit --jobs or --workers"])
@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--workers", "4"], "expected dask://HOST:PORT"),
        (["--workers", "dask://127.0.0.1", "--jobs", "2"], "omit --jobs or --workers"),
    ],
)
def test_unusable_options_are_refused(scenario, options, message, capsys):
    assert main(["sweep", scenario, *options]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.extended(but=["60.0-2"])
@pytest.mark.parametrize(("timeout", "code"), [(60.0, 2), (0.0, 1)])
def test_a_silent_scheduler_ends_the_sweep_only_after_a_while(
    url, scenario, monkeypatch, capsys, timeout, code
):
    answers = [{"worker": 1}, RunFailed("no answer"), UserError("the next answer")]
    monkeypatch.setattr(connection.WorkerConnection, "list_workers", Mock(side_effect=answers))
    monkeypatch.setattr(dispatcher, "OUTAGE_TIMEOUT", timeout)
    monkeypatch.setattr(dispatcher, "REFRESH_SECONDS", 0.0)
    assert main(["sweep", scenario, "--workers", url, "--seeds", "0"]) == code
    assert ("the next answer" if timeout else "with its folder as `out`") in capsys.readouterr().err


@pytest.mark.extended("starts real processes")
def test_the_runs_of_a_lost_worker_start_again_on_another(url, cluster, scenario, monkeypatch):
    notices = []

    def open_gate(text):
        notices.append(text)
        if "was lost" in text:
            Path("gate").touch()

    # The workers get their first runs in the order of their addresses, so the third one waits at the gate.
    monkeypatch.setattr("vicinal._studies.sweep.python_api.log_notice", open_gate)
    call_after_first_row(monkeypatch, lambda: cluster.scale(2))
    grid = {"mechanism.rules.fault": ["none", "neither", "wait"]}
    remote = sweep(scenario, grid, workers=url, out="remote")
    assert [text for text in notices if text.startswith("worker tcp://127.0.0.3") and "was lost" in text]
    assert remote == sweep(scenario, grid, out="local")


@pytest.mark.extended("starts real processes")
def test_workers_get_the_utility_functions_of_each_graph(url):
    def sweep(**where):
        table = vicinal.sweep(
            {"path": nx.path_graph, "star": nx.star_graph},
            "summary",
            {"n": [2]},
            utilities=lambda graph: {
                node: lambda x, a=node: (a + len(graph)) * np.log(1 + x) for node in graph
            },
            capacities=lambda n: [n],
            metrics=lambda result, graph: {"size": len(result.taxes) + graph.size()},
            lockstep=True,
            library="pyarrow",
            **where,
        )
        return table.drop_columns(["cpu_seconds", "hash"]).to_pylist()

    rows = sweep(workers=url)
    assert [(row["size"], row["kept"]) for row in rows] == [(3, True), (5, True)]
    assert rows == sweep()
