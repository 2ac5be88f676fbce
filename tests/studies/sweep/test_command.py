"""Test the output, resumption and errors of ``vicinal sweep`` through the command line."""

import json
import re
import sys
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from vicinal import run
from vicinal._cli import entry_point
from vicinal._show.figures import canvas
from vicinal._studies.sweep import pool
from vicinal._studies.sweep.plotting import figure
from vicinal._studies.sweep.plotting.statistics import MeanEstimate
from vicinal._studies.sweep.running.cell import METRICS, STATUS_COLUMNS

SMALL = ["sweep", "summary-tree-31", "--set", "topology.agents=7", "--jobs", "1", "--quiet"]
GRID = ["--grid", "environment.eta=26.0,40.0", "--seeds", "0-2"]


@pytest.fixture
def played(monkeypatch):
    """Return a list that collects the parameter values and seed of each sweep run executed in this
    process.
    """
    seen = []

    def counted(plan, cell, *rest):
        seen.append((cell.values, cell.seed))
        return work(plan, cell, *rest)

    work = pool.run_cell
    monkeypatch.setattr(pool, "run_cell", counted)
    return seen


@pytest.fixture(autouse=True)
def _no_figure(monkeypatch, request):
    """Disable plotting, which takes a second, except in the tests of the figure."""
    if "figure" not in request.node.name:
        monkeypatch.setattr(figure, "build_metric_figure", lambda *_, **__: None)
        monkeypatch.setattr(canvas, "save_figure", lambda *_: None)


def run_command(capsys, *arguments):
    """Run the command and return its exit code, standard output and standard error."""
    code = entry_point.main([str(a) for a in arguments])
    said = capsys.readouterr()
    return code, said.out, said.err


@pytest.mark.extended("takes over a quarter of a second")
def test_each_row_matches_the_result_of_vicinal_run(tmp_path, capsys):
    out = tmp_path / "out"
    code, said, _ = run_command(capsys, *SMALL, *GRID, "--out", out)
    assert code == 0
    table = pq.read_table(out / "sweep.parquet")
    assert table.column_names == ["cell", "environment.eta", "seed", *METRICS, "play.method", *STATUS_COLUMNS]
    rows = table.to_pylist()
    assert [(r["environment.eta"], r["seed"]) for r in rows] == [
        (e, s) for e in (26.0, 40.0) for s in range(3)
    ]
    assert re.search(r"26.0 +3 +\d", said)
    alone = run(
        "summary-tree-31",
        overrides=["topology.agents=7", "environment.eta=40.0"],
        seed=1,
        virtual=True,
        plot=False,
        out=tmp_path / "alone",
    )
    (row,) = [r for r in rows if (r["environment.eta"], r["seed"]) == (40.0, 1)]
    for name in ("rounds", "play_rounds", "messages", "bytes", "published", "welfare", "tax_sum"):
        assert row[name] == getattr(alone, name), name
    assert row["distance"] == alone.allocation_error
    assert (row["kept"], row["error"]) == (True, None)


@pytest.mark.extended("takes over a quarter of a second")
def test_finished_runs_are_not_repeated_and_more_can_be_added(tmp_path, capsys, played):
    out = tmp_path / "out"
    run_command(capsys, *SMALL, *GRID, "--out", out)
    assert len(played) == 6
    first = pq.read_table(out / "sweep.parquet")
    code, said, _ = run_command(capsys, *SMALL, *GRID, "--out", out, "--json")
    assert (code, len(played)) == (0, 6)
    assert pq.read_table(out / "sweep.parquet").equals(first)
    assert json.loads(said)["runs"] == 6
    run_command(capsys, *SMALL, "--grid", "environment.eta=26.0", "--seeds", "0-4", "--out", out)
    assert [seed for _, seed in played[6:]] == [3, 4]
    assert len(pq.read_table(out / "sweep.parquet")) == 5


@pytest.mark.extended("takes over a quarter of a second")
def test_the_same_command_finds_its_directory_again(tmp_path, capsys, monkeypatch, played):
    monkeypatch.chdir(tmp_path)
    for _ in range(2):
        run_command(capsys, *SMALL, "--seeds", "0-1")
    run_command(capsys, *SMALL, "--seeds", "0-2")
    assert len(played) == 2 + 3
    assert len(list((tmp_path / "runs").iterdir())) == 2


def test_comments_and_title_may_change_but_values_may_not(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = Path("mine.toml")
    body = '[topology]\ngenerator = "star"\nagents = 4\n[utilities]\nseed = 0\n'
    body += '[environment]\nfloor = "none"\ncapacities = [9.0]\n'
    command = ("sweep", file, "--seeds", "0", "--lockstep")
    for head in ('title = "One"\n', '# A comment\ntitle = "Two"\n'):
        file.write_text(head + body)
        assert run_command(capsys, *command)[0] == 0
    (out,) = Path("runs").iterdir()
    assert (out / "cells.jsonl").read_text().count("\n") == 1
    file.write_text(body.replace("9.0", "8.0"))
    code, _, errors = run_command(capsys, *command, "--out", out)
    assert code == 2
    assert "differs in its scenario" in errors


def test_a_table_does_not_overwrite_an_axis_inside_it(tmp_path, capsys):
    grid = ("--grid", "topology.agents=4,6", "--grid", 'topology={generator="star",agents=5}')
    command = (*SMALL, *grid, "--seeds", "0", "--lockstep", "--out", tmp_path)
    _, _, errors = run_command(capsys, *command)
    assert pq.read_table(tmp_path / "sweep.parquet")["agents"].to_pylist() == [4, 6]
    assert "--set topology.agents=7 has no effect" in errors


def test_a_damaged_line_is_named_and_left(tmp_path, capsys, played):
    out = tmp_path / "out"
    run_command(capsys, *SMALL, "--seeds", "0-2", "--out", out)
    first, second, third = (out / "cells.jsonl").read_bytes().splitlines(keepends=True)
    (out / "cells.jsonl").write_bytes(damaged := first + second[:9] + b"\0\0" + second[11:] + third)
    code, _, errors = run_command(capsys, *SMALL, "--seeds", "0-2", "--out", out)
    assert (code, len(played)) == (2, 3)
    assert "cells.jsonl, line 2: not a finished cell" in errors
    assert (out / "cells.jsonl").read_bytes() == damaged


@pytest.mark.extended("takes over a quarter of a second")
def test_run_with_a_truncated_line_is_repeated(tmp_path, capsys, played):
    out = tmp_path / "out"
    run_command(capsys, *SMALL, *GRID, "--out", out)
    lines = (out / "cells.jsonl").read_bytes()
    (out / "cells.jsonl").write_bytes(lines[:-40])
    code, _, _ = run_command(capsys, *SMALL, *GRID, "--out", out)
    assert (code, len(played)) == (0, 6 + 1)
    assert played[-1] == played[5]
    assert (out / "cells.jsonl").read_bytes().count(b"\n") == 6
    assert len(pq.read_table(out / "sweep.parquet")) == 6


@pytest.mark.extended("takes over a quarter of a second")
def test_a_run_that_fails_is_recorded_and_the_others_go_on(tmp_path, capsys, played):
    out = tmp_path / "out"
    grid = ("--grid", "environment.eta=26.0", "--grid", "stopping.max_rounds=3,40", "--seeds", "0-1")
    code, said, _ = run_command(capsys, *SMALL, *grid, "--out", out)
    assert code == 1
    assert "(2 failed checks)" in said
    one = ("sweep", "directed-8", "--jobs", "1", "--quiet", "--lockstep", "--seeds", "0-1")
    one = (*one, "--grid", "synchrony.mode=rounds,free", "--out", tmp_path / "two")
    code, _, _ = run_command(capsys, *one, "--json")
    assert code == 1
    rows = pq.read_table(tmp_path / "two" / "sweep.parquet").to_pylist()
    assert [r["error"] is None for r in rows] == [True, True, False, False]
    assert "no network in lockstep" in rows[2]["error"]
    assert (rows[2]["rounds"], rows[2]["kept"]) == (None, False)
    count = len(played)
    run_command(capsys, *one)
    assert len(played) == count
    run_command(capsys, *one, "--again")
    assert len(played) == count + 2


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--grid", "environment.etta=1,2"), r"environment.etta.*\(did you mean environment.eta\?\)"),
        (("--grid", "environment.eta=1,-2"), r"environment.eta.*from --grid environment.eta"),
        (("--metric", "ronds"), r"--metric ronds: no such metric; .*\(did you mean rounds\?\)"),
        (("--interval", "boostrap"), r"\(did you mean bootstrap\?\)"),
        (("--seeds", "3-1"), "--seeds 3-1"),
        (("--seed", "3"), "use --seeds"),
        (("--jobs", "0"), "--jobs 0: expected 1 to"),
        (("--seeds", "0-999999", "--grid", "environment.eta=3,4"), "2,000,000 runs; expected 1,000,000"),
    ],
)
def test_a_mistake_is_one_line_before_anything_runs(
    arguments, message, tmp_path, capsys, monkeypatch, played
):
    monkeypatch.chdir(tmp_path)
    code, said, errors = run_command(capsys, *SMALL, *arguments)
    assert (code, said, played) == (2, "", [])
    assert errors.count("\n") == 1
    assert re.search(message, errors)
    assert not list(tmp_path.iterdir())


def test_a_directory_of_something_else_is_not_touched(tmp_path, capsys, played):
    (tmp_path / "mine.txt").write_text("mine")
    code, _, errors = run_command(capsys, *SMALL, "--seeds", "0", "--out", tmp_path)
    assert (code, played) == (2, [])
    assert "contains no sweep" in errors
    out = tmp_path / "out"
    run_command(capsys, *SMALL, "--seeds", "0", "--out", out)
    code, _, errors = run_command(
        capsys, *SMALL, "--set", "environment.eta=30.0", "--seeds", "0", "--out", out
    )
    assert (code, len(played)) == (2, 1)
    assert "differs in its overrides; choose another --out" in errors


def test_two_sweeps_do_not_work_in_one_directory(tmp_path, capsys, monkeypatch):
    out, inner = tmp_path / "out", []

    def meanwhile(plan, cell, *rest):
        if not inner:
            inner.append(None)
            inner.append(run_command(capsys, *SMALL, "--seeds", "0", "--out", out))
        return work(plan, cell, *rest)

    work = pool.run_cell
    monkeypatch.setattr(pool, "run_cell", meanwhile)
    code, _, _ = run_command(capsys, *SMALL, "--seeds", "0", "--out", out)
    assert code == 0
    assert inner[1][0] == 2
    assert "another sweep is using this directory" in inner[1][2]


@pytest.mark.extended("draws figures")
def test_metrics_that_are_asked_for_are_shown_and_a_figure_is_drawn(tmp_path, capsys):
    out = tmp_path / "out"
    arguments = (*SMALL, *GRID, "--lockstep", "--metric", "play_rounds", "--metric", "bytes", "--out", out)
    code, said, _ = run_command(capsys, *arguments, "--interval", "bootstrap")
    assert code == 0
    assert "play_rounds" in said
    assert "distance" not in said
    assert (out / "sweep.png").read_bytes().startswith(b"\x89PNG")


def test_dollar_sign_in_a_value_is_no_formula_in_the_figure(tmp_path):
    entries = [
        {"parameters": {"a": a, "b": "$_$"}, "runs": 1, "metrics": {"rounds": MeanEstimate(1, 2.0)}}
        for a in ("$_$", "plain")
    ]
    drawn = figure.build_metric_figure(
        "demo", entries, ["a", "b"], ["rounds"], "student", canvas.FigureStyle()
    )
    canvas.save_figure(drawn, tmp_path / "sweep.png")
    assert (tmp_path / "sweep.png").exists()


def test_seeds_without_effect_give_no_statistics(tmp_path, capsys):
    asked = ("--seeds", "0-1", "--jobs", "1", "--quiet", "--lockstep")
    code, said, errors = run_command(capsys, "sweep", "network-corn-5", *asked, "--out", tmp_path / "same")
    assert code == 0
    assert "they repeat the same run" in errors
    assert "±" not in said
    assert json.loads((tmp_path / "same" / "summary.json").read_text())["seeds_alike"] is True
    _, said, errors = run_command(capsys, "sweep", "star-9", *asked, "--out", tmp_path / "drawn")
    assert errors == ""
    assert "±" in said


def test_missing_matplotlib_is_reported_before_anything_runs(tmp_path, capsys, monkeypatch):
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    heard = []

    def listened(plan, cell, *rest):
        heard.append(capsys.readouterr().err)
        return work(plan, cell, *rest)

    work = pool.run_cell
    monkeypatch.setattr(pool, "run_cell", listened)
    code, _, errors = run_command(capsys, *SMALL, "--seeds", "0-1", "--out", tmp_path / "out")
    assert code == 0
    assert "pip install 'matplotlib" in heard[0]
    assert [*heard[1:], errors] == ["", ""]


def test_the_help_lists_every_metric_and_no_single_seed(capsys):
    with pytest.raises(SystemExit):
        entry_point.main(["sweep", "--help"])
    text = capsys.readouterr().out
    assert [name for name in (*METRICS, "gain") if f"\n  {name} " not in text] == []
    assert "--seed " not in text
