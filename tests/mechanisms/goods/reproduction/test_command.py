"""Tests of ``vicinal reproduce``: output files, rejected options, and redrawing from saved curves."""

import json
import sys

import pytest

from tests.mechanisms.goods.reproduction import samples
from vicinal._cli import entry_point
from vicinal._cli.reproduce import command
from vicinal.mechanisms.goods._experiments.reproduction import chapter4, figures, over_broker
from vicinal.mechanisms.goods._experiments.reproduction.cases import GoodsCase
from vicinal.mechanisms.goods._experiments.reproduction.claims import (
    check_broker_matches_lockstep,
    check_thesis_claims,
)
from vicinal.mechanisms.goods._experiments.reproduction.lockstep_run import run_case

SMALL = [
    GoodsCase("public-goods", "tree", "cournot", 0, agents=7),
    GoodsCase("public-goods", "er", "exponential", 0, agents=7),
]


@pytest.fixture
def few(monkeypatch):
    monkeypatch.setattr(chapter4, "figure_cases", lambda seeds, quick: SMALL)
    monkeypatch.setattr(chapter4, "table_1_cases", lambda seeds: SMALL[:1])


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.processes)])
def test_recorded_runs_are_replotted_without_rerunning(few, tmp_path, monkeypatch, capsys, jobs):
    out = tmp_path / "out"
    arguments = ["reproduce", "chapter4", "--out", str(out), "--jobs", str(jobs), "--json"]
    code = entry_point.main(arguments)
    first = capsys.readouterr()
    assert "0 runs to go" in first.err
    said = json.loads(first.out)
    # Expect exit code 1, which reports a difference from the thesis. This test runs 7 agents, but Table 1 of
    # the thesis lists the mechanism's parameters for 31.
    assert code == 1
    assert {line["verdict"] for line in said["lines"] if line["where"] == "Table 1"} == {"differs", "open"}
    picture = (out / "figure-15.png").read_bytes()
    (out / "figure-15.png").unlink()

    def never(*arguments, **options):
        raise AssertionError("played again")

    monkeypatch.setattr(chapter4, "run_case", never)
    monkeypatch.setattr(chapter4, "run_and_save_cases", never)
    assert entry_point.main(["reproduce", "chapter4", "--from", str(out), "--json"]) == 1
    assert json.loads(capsys.readouterr().out) == said
    assert (out / "figure-15.png").read_bytes() == picture
    assert picture.startswith(b"\x89PNG")


@pytest.mark.extended("draws figures")
def test_all_figures_are_small_enough_for_a_web_page(tmp_path):
    curves = {case: curve for case, curve in samples.curves().items() if case.seed == 0}
    drawn = figures.plot_all_figures(curves, 0, tmp_path)
    assert [path.name for path in drawn] == [f"figure-{k}.png" for k in (12, 13, 14, 15)]
    assert all(10_000 < path.stat().st_size < 150_000 for path in drawn)
    assert sorted(tmp_path.iterdir()) == sorted(drawn)


@pytest.mark.extended("renders a figure whose selection the core checks without rendering")
def test_a_figure_without_curves_is_not_drawn(tmp_path):
    case = GoodsCase("public-goods", "tree", "cournot", 0)
    drawn = figures.plot_all_figures({case: samples.curve(case, 150)}, 0, tmp_path)
    assert [path.name for path in drawn] == ["figure-15.png"]


def test_without_matplotlib_there_is_still_a_table(few, tmp_path, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    out = tmp_path / "out"
    assert entry_point.main(["reproduce", "chapter4", "--out", str(out), "--jobs", "1", "--json"]) == 1
    said = capsys.readouterr()
    assert "pip install 'matplotlib" in said.err
    assert json.loads(said.out)["figures"] == []
    assert len(json.loads((out / "table.json").read_text())) == 33


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["--seeds", "4-0"], "expected A-B"),
        (["--jobs", "0"], "--jobs 0"),
        (["--from", "nowhere"], "nowhere"),
        (["--from", ".", "--quick"], "--from"),
        (["--out", "."], "exists already"),
    ],
)
def test_mistakes_of_the_user_are_named(arguments, words, capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert entry_point.main(["reproduce", "chapter4", *arguments]) == 2
    assert words in capsys.readouterr().err


def test_a_directory_with_a_broken_record_is_a_failure_that_names_it(few, tmp_path, capsys):
    chapter4.save_agreed_parameters(tmp_path, SMALL[:1])
    (tmp_path / "x.parquet").write_text("?")
    assert entry_point.main(["reproduce", "chapter4", "--from", str(tmp_path)]) == 1
    assert "x.parquet" in capsys.readouterr().err


def test_table_shows_published_value_our_value_and_verdict(capsys, tmp_path):
    from rich.console import Console

    lines = check_thesis_claims(samples.curves().values(), samples.table_1_parameters())
    command.print_comparison(lines, [], Console(width=110))
    text = capsys.readouterr().out
    assert "published: 18 same, 2 differ, 0 open\nvicinal's own: 13 met, 0 missed, 0 open" in text
    (row,) = [line for line in text.splitlines() if "private, tree: delta" in line]
    assert row.split()[-4:] == ["1005.6", "1005.6", "✓", "same"]


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
def test_over_a_real_broker_the_curve_has_the_same_bits(tmp_path):
    lockstep = run_case(GoodsCase("public-goods", "tree", "exponential", 0, agents=7))
    (tmp_path / "run").mkdir()
    curve = over_broker.repeat_over_broker(lockstep, tmp_path / "run", hosts=2)
    assert check_broker_matches_lockstep(curve, lockstep).verdict == "same"
    figures.plot_broker_comparison(curve, lockstep, tmp_path / "panel.png")
    assert (tmp_path / "panel.png").stat().st_size > 10_000
