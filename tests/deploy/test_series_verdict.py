"""Test that `check`, the figure and the page cover all seeds of a series, whose directories are made here."""

import json
import shutil
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._results.record.run_files.directory import write_failure
from vicinal.mechanisms import Say


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def return_seed(config):
    yield Say(None, record={"x": 1.0})
    yield Say(None, record={"x": 2.0})
    return config.seed


def play(seed, *, is_right=True, error=None, suffix="", series="lab"):
    """Add a seed's directory to `runs`, with the keys that the recorder gives it."""
    out = Path("runs", f"{series}-seed{seed}{suffix}")
    expected = seed if is_right else -1
    vicinal.run([("a", "b")], return_seed, seed=seed, expected=expected, lockstep=True, out=out)
    meta = json.loads((out / "meta.json").read_text())
    (out / "meta.json").write_text(json.dumps(meta | {"series": series, "series_seeds": [0, 1, 2, 3]}))
    if error is not None:
        (out / "result.json").unlink()
        (out / "failed.json").write_text(json.dumps({"error": error}))
    return out


def check_seeds(capsys, code):
    """Return the verdict of each seed."""
    assert main(["check", "runs", "--json"]) == code
    report = json.loads(capsys.readouterr().out)
    assert list(report) == ["run", "scenario", "mode", "verdict", "lines", "measurements"]
    assert report["verdict"] == ("fail" if code else "pass")
    return [line["verdict"] for line in report["lines"] if line["name"].startswith("seed ")]


@pytest.mark.parametrize(
    "first", [{"is_right": False}, {"error": "agent a: diverged"}], ids=["wrong", "error"]
)
def test_check_fails_a_series_for_an_earlier_seed(first, capsys):
    play(0, **first)
    assert check_seeds(capsys, 1) == ["fail", "not checked", "not checked", "not checked"]
    newest = play(1)
    assert check_seeds(capsys, 1) == ["fail", "pass", "not checked", "not checked"]
    assert main(["check", str(newest)]) == 0


@pytest.mark.extended("makes four runs")
def test_check_passes_a_series_that_was_interrupted_or_began_a_seed_anew(capsys):
    play(3, is_right=False, series="older")
    play(0, error="stalled")
    play(0, suffix=".2")
    play(1, error="interrupted by Ctrl-C, a signal or cancellation")
    assert check_seeds(capsys, 0) == ["pass", "not checked", "not checked", "not checked"]


@pytest.mark.extended("draws figures")
def test_the_figure_and_the_page_name_failed_and_unplayed_seeds():
    wrong = play(0, is_right=False)
    play(1, error="agent a: diverged")
    play(2)
    assert main(["page", "runs", "--save", "page.html"]) == 0
    assert (
        "This is seed 2 of a series; failed: seed 0, 1; not yet played: seed 3"
        in Path("page.html").read_text()
    )
    assert main(["plot", "runs", "--out", "two.svg"]) == 0
    assert "failed: seed 0, 1; not yet played: seed 3" in Path("two.svg").read_text()
    shutil.rmtree(wrong)
    assert main(["plot", "runs", "--out", "one.svg"]) == 0
    assert "failed: seed 1; not yet played: seed 0, 3" in Path("one.svg").read_text()


@pytest.mark.parametrize(("interrupted", "code"), [(True, 0), (False, 1)])
def test_the_text_of_an_error_does_not_decide_whether_a_seed_has_failed(capsys, interrupted, code):
    play(0)
    write_failure(play(1, error=""), "interrupted.toml: a has failed", print, interrupted=interrupted)
    check_seeds(capsys, code)
