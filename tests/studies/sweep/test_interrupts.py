"""Press Ctrl-C at seeded moments of a sweep: it stops, keeps its rows, and resumes to the same table."""

import contextlib
import gc
import itertools
import random
import signal
import sys
import traceback
from pathlib import Path

import networkx as nx
import pyarrow.parquet as pq
import pytest

import vicinal
from vicinal import averages
from vicinal.topologies import load_scenario

# Python drops an interrupt that strikes in a finalizer, and one may strike before `with` has closed a file.
pytestmark = pytest.mark.filterwarnings(
    "ignore::pytest.PytestUnraisableExceptionWarning", "ignore::ResourceWarning"
)


def draw_numbers(graph, seed):
    return {node: float(node * node + seed) for node in graph}


def mean(numbers):
    return sum(numbers.values()) / len(numbers)


def sweep(out, jobs=1):
    table = vicinal.sweep(
        nx.path_graph,
        averages.ratio,
        {"n": [2, 3]},
        seeds=2,
        private=draw_numbers,
        rules=lambda n: {"rounds": n},
        expected=mean,
        lockstep=True,
        curves=True,
        jobs=jobs,
        out=out,
        resume=True,
        progress=False,
        library="pyarrow",
    )
    return list_rows(table)


def list_rows(table):
    return table.drop_columns("cpu_seconds").to_pylist()


@contextlib.contextmanager
def press_at(moment, counts=lambda frame: True):
    """Raise a real SIGINT as this thread enters its Python function of that number. Yield the counter."""
    calls = itertools.count()

    def count_call(frame, event, argument):
        if counts(frame) and next(calls) == moment:
            sys.settrace(None)
            signal.raise_signal(signal.SIGINT)

    tracer, handler = sys.gettrace(), signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.settrace(count_call)
    try:
        yield calls
    finally:
        sys.settrace(tracer)
        signal.signal(signal.SIGINT, handler)


@pytest.mark.extended(but=["sample"])
@pytest.mark.parametrize(
    ("jobs", "moments"),
    [
        pytest.param(1, 6, id="sample"),
        pytest.param(1, 170, id="one job", marks=pytest.mark.timeout(600)),
        pytest.param(2, 30, id="two jobs", marks=[pytest.mark.processes, pytest.mark.timeout(600)]),
    ],
)
def test_an_interrupted_sweep_stops_and_resumes_to_the_same_table(jobs, moments, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    whole = sweep("imports", jobs)
    with press_at(None) as calls:
        assert sweep("counted", jobs) == whole
    generator, total = random.Random(moments), next(calls)
    stops = 0
    while stops < moments:
        out, moment = f"study-{stops}-{generator.random()}", generator.randrange(total)
        with press_at(moment) as calls:
            try:
                sweep(out, jobs)
                notes = None
            except KeyboardInterrupt as interrupt:
                notes = getattr(interrupt, "__notes__", [])
                frames = len(traceback.extract_tb(interrupt.__traceback__))
        if notes is None:  # the number of calls varies a little, for example with the workers' speed
            assert next(calls) <= moment, "the sweep went on after Ctrl-C"
            continue
        stops += 1
        if any(out in note for note in notes):
            assert frames < 10
            kept = list_rows(pq.read_table(Path(out, "sweep.parquet")))
            assert all(row.items() <= whole[row["cell"]].items() for row in kept)  # a column may be missing
        assert sweep(out) == whole


def saves_row(frame):
    return frame.f_code.co_qualname == "FinishedCells.add"


# With workers, nine calls in ten come before the first saved row, so random moments may leave no table.
@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.processes)])
def test_an_interrupted_sweep_writes_the_table_of_its_finished_runs(jobs, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    whole = sweep("whole")
    with pytest.raises(KeyboardInterrupt) as stop, press_at(2, saves_row):  # before the third row is saved
        sweep("study", jobs)
    assert stop.value.__notes__[0].startswith("stopped after 2 of 4 runs, which are kept in 'study'")
    assert stop.value.__notes__[0].endswith("repeat the call with out='study', resume=True")
    assert len(stop.traceback) < 10
    kept = list_rows(pq.read_table("study/sweep.parquet"))
    assert len(kept) == 2
    assert all(row.items() <= whole[row["cell"]].items() for row in kept)
    assert sweep("study") == whole


def ends_use_of_snapshot(frame):
    generator = getattr(frame.f_locals["self"], "gen", None) if frame.f_code.co_name == "__exit__" else None
    return generator is not None and generator.__name__ == "use_snapshot"


def assert_that_an_edit_is_read():
    for edges, agents in (("a,b", 2), ("a,b\nb,c", 3)):
        Path("edges.csv").write_text(f"source,target\n{edges}\n")
        result = vicinal.run("edges.csv", say_nothing, lockstep=True)
        assert len(result.values) == agents


def say_nothing(config):
    yield vicinal.Say(None)
    return 0


def test_calls_after_an_interrupted_sweep_read_their_files_anew(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with press_at(None, ends_use_of_snapshot) as calls:
        sweep("counted")
    total = next(calls)
    for moment in (total - 2, total - 1):  # in the last run, the loader's block and the sweep's around it
        with pytest.raises(KeyboardInterrupt) as stop, press_at(moment, ends_use_of_snapshot):
            sweep(f"study-{moment}")
        assert_that_an_edit_is_read()  # a notebook keeps the last exception
        del stop
        gc.collect()
        assert_that_an_edit_is_read()


@pytest.mark.parametrize("load", [load_scenario, lambda path: vicinal.compose(path, out="project")])
def test_calls_after_an_interrupted_loading_read_their_files_anew(load, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("edges.csv").write_text("source,target\na,b\n")
    Path("pair.toml").write_text(
        'topology.file = "edges.csv"\nenvironment.capacities = [1]\nutilities.seed = 1'
    )
    with press_at(None, ends_use_of_snapshot) as calls:
        load("pair.toml")
    for moment in range(next(calls)):
        with pytest.raises(KeyboardInterrupt) as stop, press_at(moment, ends_use_of_snapshot):
            load("pair.toml")
        assert_that_an_edit_is_read()  # a notebook keeps the last exception
        del stop
        gc.collect()
