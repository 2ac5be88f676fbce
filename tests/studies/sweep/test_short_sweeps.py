"""Test that a sweep starts workers and imports plugins only where it needs them."""

from types import SimpleNamespace

import pyarrow as pa
import pytest

from vicinal._cli import entry_point, sweep_command
from vicinal._results.record.measurements.arrow import nullable_column
from vicinal._studies.sweep import pool
from vicinal._studies.sweep.planning.grid import parse_grid
from vicinal.errors import Interrupted
from vicinal.interface import plugins


def split_sweep(monkeypatch, seconds):
    """Return the runs that a sweep with two jobs keeps, given the seconds of each, and its workers."""
    clock, kept, workers = [0.0], [], []

    def run_cell(plan, cell, stopped):
        clock[0] += seconds[cell]
        if stopped():
            raise Interrupted("stopped")
        kept.append(cell)
        return {"cpu_seconds": seconds[cell]}

    def run_all_cells(plan, cells, jobs, code):
        workers.append(jobs)
        return [(cell, {}) for cell in cells]

    monkeypatch.setattr(pool, "time", SimpleNamespace(process_time=lambda: clock[0]))
    monkeypatch.setattr(pool, "run_cell", run_cell)
    monkeypatch.setattr(pool, "run_all_cells", run_all_cells)
    cells = range(len(seconds))
    assert [cell for cell, _ in pool.run_here_while_short(None, cells, 2, None)] == list(cells)
    return len(kept), *workers


@pytest.mark.parametrize(
    ("seconds", "kept", "workers"),
    [
        ([0.5] + [0.05] * 11, 11, 1),  # one job means this process
        ([0.05] * 100, 2, 2),  # a second process saves half of 4.9 s
        ([9, 9, 9], 0, 2),
        ([0.05, 0.05, 9, 9], 2, 2),
        ([9], 0, 1),
        ([], 0, 1),
    ],
)
def test_workers_take_over_once_they_would_save_time(monkeypatch, seconds, kept, workers):
    assert split_sweep(monkeypatch, seconds) == (kept, workers)


@pytest.mark.parametrize(
    ("arguments", "jobs"),
    [(["star-9"], 1), (["star-9", "--jobs", "2"], 2), (["own.toml"], 2)],
)
def test_only_bundled_code_stays_in_the_sweeps_own_process(tmp_path, monkeypatch, arguments, jobs):
    asked, map_in_processes = [], pool.map_in_processes

    def map_here(work, items, jobs, **options):
        asked.append(jobs)
        return map_in_processes(work, items, 1, **options)

    monkeypatch.chdir(tmp_path)
    (tmp_path / "swept_agent.py").write_text("import vicinal.mechanisms as m\ndef f(c):\n    yield m.Say(1)")
    (tmp_path / "own.toml").write_text('topology.edges = [["a", "b"]]\nmechanism = {agent = "swept_agent:f"}')
    monkeypatch.setattr(sweep_command, "count_usable_processors", lambda: 2)
    monkeypatch.setattr(pool, "_WORKER_START_SECONDS", 1000)
    monkeypatch.setattr(pool, "map_in_processes", map_here)
    options = ["--seeds", "0-1", "--lockstep", "--set", "record.plot=false"]
    assert entry_point.main(["sweep", *arguments, *options]) == 0
    assert asked == [jobs]


def test_a_grid_needs_only_the_plugins_of_its_sections(monkeypatch):
    sections, section_models = [], plugins.section_models
    monkeypatch.setattr(plugins, "section_models", lambda name: sections.append(name) or section_models(name))
    parse_grid(["topology.agents=3,4", "environment.eta=1.0,2.0"])
    assert sections == ["environment"]


@pytest.mark.parametrize(
    ("values", "kind"),
    [
        ([2**63 - 1, None, 0], pa.int64()),
        ([0.1, None, -0.0, 3, float("inf")], pa.float64()),
        ([True, None, False] * 4, pa.bool_()),
        (["größe", None, "", "x"], pa.string()),
        ([], pa.string()),
    ],
)
def test_a_plain_column_is_built_without_the_function_that_imports_pandas(monkeypatch, values, kind):
    expected = pa.array(values, kind)
    monkeypatch.delattr(pa, "array")
    column = nullable_column(values, kind)
    column.validate(full=True)
    assert (column.type, repr(column.to_pylist())) == (kind, repr(expected.to_pylist()))
