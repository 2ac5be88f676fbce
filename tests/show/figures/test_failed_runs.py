"""A figure says that its runs have failed."""

from pathlib import Path

import networkx as nx
import pytest
from matplotlib.figure import Figure
from matplotlib.text import Text

import vicinal
from tests.show.figures.inspection import list_layout_faults, read_footnote, read_headline, read_legend
from vicinal._cli.entry_point import main
from vicinal._results.record.run_files.directory import write_failure

pytestmark = pytest.mark.extended("makes runs and lays out figures")


def halve(config):
    x = config.private
    for _ in range(config.rules["rounds"]):
        yield vicinal.Say(record={"estimate": (x := x / 2)})
    return x


def play(out, rounds=60, expected=0.0):
    inputs = {"private": {0: 1.0, 1: 2.0}, "rules": {"rounds": rounds}, "expected": expected}
    return vicinal.run([(0, 1)], halve, **inputs, lockstep=True, plot=False, out=out)


def remove_result(result, *, interrupted):
    Path(result.run_dir, "result.json").unlink()
    write_failure(Path(result.run_dir), "stopped", print, interrupted=interrupted)
    return result.run_dir


@pytest.fixture(scope="module")
def endings(tmp_path_factory):
    folder = tmp_path_factory.mktemp("endings")
    return {
        "right": play(folder / "right"),
        "short": play(folder / "short", 3),
        "$shorter^$": play(folder / "shorter", 2),
        "wrong": play(folder / "wrong", expected="zero"),
        "crashed": remove_result(play(folder / "crashed"), interrupted=False),
        "stopped": remove_result(play(folder / "stopped"), interrupted=True),
    }


@pytest.mark.parametrize(
    ("name", "end"),
    [
        ("right", r"\times 10^{-18}$"),
        ("short", "; checks failed (not converged)"),
        ("wrong", "; checks failed"),
        ("crashed", "no result; recorded until round 58; run failed"),
        ("stopped", "no result; recorded until round 58"),
    ],
)
def test_the_headline_ends_with_the_verdict_of_a_failed_run(endings, name, end):
    assert read_headline(vicinal.plot(endings[name], "estimate")).endswith(end)


def test_the_schedule_of_a_search_that_was_cut_short_has_the_verdict():
    agents = {
        "car": {"device": "vehicle", "energy": 8, "power": 7, "depart": 2},
        "van": {"device": "vehicle", "energy": 12, "power": 11},
        "house": {"device": "load", "power": [4, 1, 2]},
    }
    environment = {"periods": 3, "tariff": [0.3, 0.1, 0.2], "limits": {"cable": {"upper": 10}}}
    problem = {"utilities": agents, "environment": environment, "overrides": {"stopping.max_rounds": 3}}
    result = vicinal.run([("car", "van"), ("van", "house")], "clearing", **problem, lockstep=True, out=False)
    assert "checks failed" in read_headline(result.plot(["loads:cable", "prices"]))


def test_the_footnote_of_a_comparison_names_the_failed_runs_and_the_labels_stay(endings):
    figure = vicinal.plot(endings, "estimate", width=5)
    assert read_footnote(figure).splitlines() == [
        r"short, \$shorter^\$: checks failed (not converged)",
        "wrong: checks failed",
        "crashed: run failed",
        "stopped: no result",
    ]
    assert read_legend(figure) == list(endings)
    assert list_layout_faults(figure) == []


def test_a_comparison_of_runs_that_passed_has_no_footnote(endings):
    assert read_footnote(vicinal.plot({"a": endings["right"], "b": endings["right"]})) == ""


@pytest.mark.parametrize("names", [["short"], ["right", "short"]])
def test_a_figure_without_a_headline_and_the_callers_axes_get_no_verdict(endings, names):
    runs = [endings[name] for name in names]
    axes = vicinal.plot(runs, ax=Figure().subplots())
    for figure in (axes.figure, vicinal.plot(runs, headline=False)):
        assert not any("failed" in text.get_text() for text in figure.findobj(Text))


def test_the_command_gives_the_verdicts_of_stored_runs(endings):
    right, short = (str(endings[name].run_dir) for name in ("right", "short"))
    assert main(["plot", short, "--out", "one.svg"]) == main(["plot", right, short, "--out", "two.svg"]) == 0
    assert "checks failed (not converged)" in Path("one.svg").read_text()
    assert "short: checks failed (not converged)" in Path("two.svg").read_text()


def test_a_sweeps_title_counts_the_runs_that_hit_the_limit_on_rounds():
    table = vicinal.sweep(
        lambda n: nx.path_graph(n),
        {"name": "consensus", "primitive": "ratio"},
        grid={"n": [3, 12]},
        private=lambda graph: {i: float(i) for i in graph},
        overrides={"stopping.max_rounds": 100},
        lockstep=True,
        out=False,
        library="pandas",
    )
    assert list(table["kept"]) == [True, False]
    assert read_headline(vicinal.plot_sweep(table, "play_rounds")).endswith("; 1 of 2 runs failed")
    assert "failed" not in read_headline(vicinal.plot_sweep(table[:1], "play_rounds"))
