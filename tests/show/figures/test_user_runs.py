"""Test the default figure and the web page for runs without a known optimum or recorded measurements."""

import io

import networkx as nx
import pytest
from rich.console import Console

import vicinal
from tests.show.figures.inspection import read_title
from vicinal._show.page import scene
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.result_table import print_result
from vicinal.node.protocol import Say


def halve(config):
    """Run a test protocol that records a shrinking number and a vector too long for the default figure. It
    returns the agent's private input.
    """
    for k in range(4):
        yield Say(0.0, record={"level": 0.5**k, **{f"wide.{entry}": 1.0 for entry in range(9)}})
    return config.private


def run(out, *inputs):
    private = dict(zip("abc", inputs, strict=True))
    return vicinal.run(nx.path_graph("abc"), halve, private=private, lockstep=True, out=out)


def titles(figure):
    return [title for axes in figure.axes if (title := read_title(axes))]


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    out = tmp_path_factory.mktemp("protocol") / "run"
    run(out, 3.0, 9.0, 7.0)
    return out


@pytest.mark.extended("draws figures")
def test_the_overview_shows_the_recorded_series_and_the_final_values(directory):
    figure = vicinal.plot(directory)
    assert titles(figure) == ["Level", "Communication graph"]
    assert list(figure.axes[0].lines[0].get_ydata()[-3:]) == [0.5, 0.25, 0.125]


def test_several_runs_are_compared_by_their_recorded_series(directory):
    assert titles(vicinal.plot([directory, directory])) == ["Level: median and range over agents"]


def test_the_page_ends_on_results_that_were_never_recorded(directory):
    page = RunFollower(scene.read_scene(directory))
    page.open()
    assert page.frames.values["value"][page.frames.used - 1].tolist() == [3.0, 9.0, 7.0]


@pytest.mark.extended("draws figures")
def test_text_results_give_neither_an_empty_graph_nor_an_empty_table(tmp_path):
    result, text = run(tmp_path / "run", "x", "y", "z"), io.StringIO()
    assert titles(result.plot()) == ["Level"]
    print_result(result, Console(file=text), agents=True)
    assert "agent value a x b y c z" in " ".join(text.getvalue().split())
