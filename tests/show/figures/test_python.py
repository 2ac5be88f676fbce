"""Tests of the Python plotting API: ``vicinal.plot`` and ``Result.plot``."""

from typing import TYPE_CHECKING

import pytest
from matplotlib.figure import Figure

import vicinal
from tests.show.built_runs import ERRORS, ROUNDS, build_result, build_run, declare_outcome
from tests.show.figures.inspection import read_caption, read_curves, read_headline, read_legend, read_title
from vicinal._show.figures import python_api

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def axes():
    return Figure(figsize=(5, 4)).subplots()


def test_names_of_runs_stay_text(runs: dict[str, Path], axes):
    vicinal.plot({"_a": runs["private"], "$x$": runs["left"]}, ax=axes)
    texts = axes.get_legend().get_texts()
    assert read_legend(axes) == ["_a", "$x$"]
    assert not any(text.get_parse_math() for text in texts)
    axes.figure.canvas.draw()


def test_given_axes_are_used_and_returned(runs: dict[str, Path], axes):
    assert vicinal.plot(runs["private"], "allocations", ax=axes) is axes
    curves = [line for line in axes.lines if len(line.get_xdata()) > 9]  # exclude the target markers
    assert len(curves) == 9
    assert read_title(axes) == ""


def test_what_cannot_be_drawn_is_named(runs: dict[str, Path], axes):
    for arguments, said in [
        ({"what": "prises"}, "did you mean prices"),
        ({"what": ["graph", "prices"], "ax": axes}, "expected a single panel"),
        ({"ax": axes, "out": "f.pdf"}, "out=.*the axes already have a figure"),
        ({"scale": "lug", "ax": axes}, "did you mean log"),
        ({"width": "colum"}, "did you mean column"),
    ]:
        with pytest.raises(vicinal.UserError, match=said):
            vicinal.plot(runs["private"], **arguments)
    with pytest.raises(vicinal.UserError, match="2 panels, one for each good"):
        vicinal.plot(runs["two-goods"], "allocations", ax=axes)


@pytest.mark.parametrize("headline", [True, False])
def test_one_list_among_the_labelled_runs_gives_bands(runs: dict[str, Path], axes, headline):
    vicinal.plot({"one": str(runs["counted"]), "two": [runs["counted"]] * 2}, ax=axes, headline=headline)
    assert len(read_curves(axes)) == 2
    assert ("median" in read_caption(axes)) == headline


def test_given_axes_get_the_curves_rather_than_the_outcome(axes, monkeypatch):
    run = build_run(**declare_outcome(("allocation", "amounts", (), [1.0, 2.0, 4.0])))
    monkeypatch.setattr(python_api, "open_runs", lambda directories: [run])
    assert read_curves(vicinal.plot("run", ax=axes)) == [[list(ROUNDS), list(ERRORS)]]


def test_a_callers_own_title_is_kept(runs: dict[str, Path], axes):
    axes.set_title("mine", loc="right")
    vicinal.plot(runs["counted"], ax=axes, headline=False)
    assert read_caption(axes) == "mine"


def test_a_new_figure_has_the_chosen_panel_and_is_saved_and_shown(runs: dict[str, Path], tmp_path: Path):
    drawn = vicinal.plot(runs["exact"], ["graph"], width="column", headline=False, out=tmp_path / "f.svg")
    assert (drawn.get_figwidth(), read_headline(drawn), len(drawn.axes)) == (3.5, "", 1)
    assert (tmp_path / "f.svg").read_text().startswith("<?xml")
    assert drawn._repr_png_().startswith(b"\x89PNG")


def test_a_result_without_a_directory_is_refused():
    with pytest.raises(vicinal.UserError, match="no run directory"):
        build_result().plot()
