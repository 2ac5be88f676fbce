"""Tests of the Python plotting API: ``vicinal.plot`` and ``Result.plot``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from matplotlib.figure import Figure

import vicinal

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def axes():
    return Figure(figsize=(5, 4)).subplots()


def test_names_of_runs_stay_text(runs: dict[str, Path], axes):
    vicinal.plot({"_a": runs["private"], "$x$": runs["left"]}, ax=axes)
    texts = axes.get_legend().get_texts()
    assert [text.get_text() for text in texts] == ["_a", "$x$"]
    assert not any(text.get_parse_math() for text in texts)
    axes.figure.canvas.draw()


def test_given_axes_are_used_and_returned(runs: dict[str, Path], axes):
    assert vicinal.plot(runs["private"], "allocations", ax=axes) is axes
    curves = [line for line in axes.lines if len(line.get_xdata()) > 9]  # exclude the target markers
    assert len(curves) == 9
    assert axes.get_title(loc="left") == ""


@pytest.mark.extended("draws figures")
def test_a_new_figure_is_what_a_notebook_shows(runs: dict[str, Path], tmp_path: Path):
    drawn = vicinal.plot(runs["private"], width=4.0, headline=False, out=tmp_path / "f.svg")
    assert drawn.get_figwidth() == 4.0
    assert drawn.get_suptitle() == ""
    assert drawn._repr_png_().startswith(b"\x89PNG")
    assert (tmp_path / "f.svg").read_text().startswith("<?xml")


def test_what_cannot_be_drawn_is_named(runs: dict[str, Path], axes):
    for arguments, said in [
        ({"what": "prises"}, "did you mean prices"),
        ({"what": ["graph", "prices"], "ax": axes}, "expected a single panel"),
        ({"ax": axes, "out": "f.pdf"}, "out=.*the axes already have a figure"),
        ({"width": "colum"}, "did you mean column"),
    ]:
        with pytest.raises(vicinal.UserError, match=said):
            vicinal.plot(runs["private"], **arguments)
    with pytest.raises(vicinal.UserError, match="2 panels, one for each good"):
        vicinal.plot(runs["two-goods"], "allocations", ax=axes)
