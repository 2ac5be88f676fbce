"""Tests of the ``vicinal plot`` command line: output paths and error messages."""

import json
import shutil
from typing import TYPE_CHECKING

import numpy as np
import pytest

from vicinal._cli.entry_point import main
from vicinal._show.figures.convergence import error_per_round
from vicinal._show.figures.plotted_run import open_runs

if TYPE_CHECKING:
    from pathlib import Path


def refused(capsys: pytest.CaptureFixture[str], *arguments: object) -> str:
    """Run a plot command that must exit with code 2, and return its one-line error."""
    assert main(["plot", *map(str, arguments)]) == 2
    said = capsys.readouterr()
    assert not said.out
    assert said.err.count("\n") == 1, said.err
    return said.err


def copied(runs: dict[str, Path], tmp_path: Path) -> Path:
    return shutil.copytree(runs["private"], tmp_path / "run")


@pytest.mark.extended("draws figures")
def test_one_run_is_drawn_into_its_directory(
    runs: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    run = copied(runs, tmp_path)
    assert main(["plot", str(run)]) == 0
    assert capsys.readouterr().out == f"{run / 'convergence.png'}\n"
    assert main(["plot", str(run), "--what", "graph", "--format", "svg"]) == 0
    assert (run / "graph.svg").read_text().startswith("<?xml")


@pytest.mark.extended("draws figures")
def test_several_runs_are_plotted_into_the_current_directory(
    runs: dict[str, Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    assert main(["plot", str(runs["private"]), str(runs["free"])]) == 0
    assert (tmp_path / "convergence.png").exists()
    assert main(["plot", str(runs["private"]), "--what", "taxes", "--out", "taxes.SVG"]) == 0
    assert (tmp_path / "taxes.SVG").read_text().startswith("<?xml")


@pytest.mark.extended("draws figures")
def test_plot_can_be_limited_to_selected_agents(
    runs: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    out = tmp_path / "two.png"
    arguments = ["plot", str(runs["private"]), "--what", "allocations", "--out", str(out)]
    assert main([*arguments, "--agents", "a03,a01"]) == 0
    capsys.readouterr()
    assert "agent a3:" in (said := refused(capsys, *arguments[1:], "--agents", "a3"))
    assert "did you mean a03?" in said


@pytest.mark.extended(but=["tax-taxes"])
@pytest.mark.parametrize(
    ("what", "meant"),
    [
        ("alocations", "allocations"),
        ("tax", "taxes"),
        ("grph", "graph"),
        ("graph,massages", "messages"),
    ],
)
def test_unknown_metric_suggests_the_nearest_name(
    runs: dict[str, Path], capsys: pytest.CaptureFixture[str], what: str, meant: str
):
    said = refused(capsys, runs["private"], "--what", what)
    assert "expected one of convergence, messages" in said
    assert f"did you mean {meant}?" in said


@pytest.mark.extended("draws figures")
def test_incompatible_options_are_refused(
    runs: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    private = runs["private"]
    assert "--what loads: expected one of convergence" in refused(capsys, private, "--what", "loads")
    unrecorded = runs["unrecorded"]
    assert "nothing was recorded; expected graph" in refused(capsys, unrecorded, "--what", "estimates")
    assert "this plot needs record.every > 0" in refused(capsys, unrecorded, "--what", "convergence")
    assert "cannot share an axis" in refused(capsys, private, runs["consensus"])
    assert "number of goods" in refused(capsys, private, runs["two-goods"], "--what", "prices")
    assert "did you mean svg?" in refused(capsys, private, "--format", "sv")
    assert "expected png, svg, pdf" in refused(capsys, private, "--out", "figure.eps")
    assert "did you mean column?" in refused(capsys, private, "--width", "colum")
    assert "--width 0.5: expected inches" in refused(capsys, private, "--width", "0.5")
    assert "--font Sanserif: not installed" in refused(capsys, private, "--font", "Sanserif")
    assert "--font-size 0: expected points" in refused(capsys, private, "--font-size", "0")
    assert "has a different suffix" in refused(capsys, private, "--out", "figure.png", "--format", "svg")
    assert "did you mean taxes?" in refused(capsys, private, "--what", "graph", "--nodes", "taxs")
    assert "no such values; expected" in refused(capsys, private, "--nodes", "taxs")
    assert "cannot be written" in refused(capsys, private, "--out", tmp_path / "no" / "where.png")
    assert "expected at most 28" in refused(capsys, *[private] * 29)
    assert "expected at most 4" in refused(capsys, *[private] * 5, "--what", "graph")


def test_a_directory_that_is_no_finished_run_is_named(
    runs: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    run = copied(runs, tmp_path)
    assert f"did you mean {run}?" in refused(capsys, tmp_path / "rum")
    assert "not a directory" in refused(capsys, run / "meta.json")
    (tmp_path / "empty").mkdir()
    assert "no meta.json" in refused(capsys, tmp_path / "empty")

    result, measured = (run / "result.json").read_text(), (run / "telemetry.parquet").read_bytes()
    (run / "result.json").unlink()
    (run / "telemetry.parquet").unlink()
    assert "is in progress or was interrupted), and nothing was recorded" in refused(capsys, run)
    (run / "failed.json").write_text('{"error": "a03: killed\\nby whom?"}')
    assert "the run failed (a03: killed), and nothing" in refused(capsys, run)
    (run / "telemetry.parquet").write_bytes(measured)
    (run / "result.json").write_text(result[: len(result) // 2])
    assert "result.json: not JSON" in refused(capsys, run)
    without = {key: value for key, value in json.loads(result).items() if key != "diameter"}
    (run / "result.json").write_text(json.dumps(without))
    assert "'diameter' is missing" in refused(capsys, run)
    (run / "result.json").write_text(result)
    (run / "telemetry.parquet").write_bytes(b"PAR1 no more")
    assert "telemetry.parquet: not a valid Parquet record" in refused(capsys, run)

    meta = json.loads((run / "meta.json").read_text())
    meta["format"], meta["versions"]["vicinal"] = 7, "7.1.0"
    (run / "meta.json").write_text(json.dumps(meta))
    assert "format 7, written by vicinal 7.1.0; expected format" in refused(capsys, run)
    (run / "meta.json").write_text("[]")
    assert "meta.json: holds list; expected an object" in refused(capsys, run)


def test_runs_get_distinct_labels(runs: dict[str, Path], tmp_path: Path):
    one, two = copied(runs, tmp_path / "a"), copied(runs, tmp_path / "b")
    assert [run.label for run in open_runs([one, two])] == ["run", str(two)]
    own = tmp_path / json.loads((one / "meta.json").read_text())["run"]
    shutil.copytree(one, own)
    # A run whose directory has an automatically generated name is labelled with its scenario's name.
    assert [run.label for run in open_runs([own])] == ["star-9"]
    assert [run.label for run in open_runs([own, one])] == [own.name, "run"]


@pytest.mark.extended("draws figures")
def test_interrupted_run_is_plotted_as_far_as_recorded(
    runs: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    run = copied(runs, tmp_path)
    (whole,) = open_runs([run])
    (run / "result.json").unlink()
    (cut,) = open_runs([run])
    assert cut.first_round_after_setup == whole.first_round_after_setup
    # Compare approximately, because the final result is one step newer than the last recorded measurement.
    ended = whole.quantities[0].values
    assert {i: x for i, (x,) in cut.quantities[0].values.items()} == pytest.approx(
        {i: x for i, (x,) in ended.items()}, abs=whole.result.tolerance
    )
    assert np.array_equal(error_per_round(cut).values, error_per_round(whole).values)
    drawn = ["--what", "convergence,tax,graph", "--out", str(tmp_path / "cut.svg")]
    assert main(["plot", str(run), *drawn]) == 0
    assert (tmp_path / "cut.svg").stat().st_size > 10_000


@pytest.mark.extended("draws figures")
def test_paper_figure_has_the_requested_width_and_font(
    runs: dict[str, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    out = tmp_path / "f.pdf"
    paper = ["--width", "column", "--font", "serif", "--font-size", "8", "--no-title", "--out", str(out)]
    assert main(["plot", str(runs["private"]), *paper]) == 0
    content = out.read_bytes()
    assert b"/MediaBox [ 0 0 252 " in content  # 3.5 inches at 72 points per inch
    assert b"DejaVuSerif" in content
    assert b"/Type3" not in content
