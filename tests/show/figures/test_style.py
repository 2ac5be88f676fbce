"""The options for a figure's size and font, and the placement of labels beside curves."""

import io
import sys

import numpy as np
import pytest
from matplotlib.figure import Figure
from rich.console import Console

from tests.show.figures.inspection import read_notes
from vicinal._show.figures.canvas import (
    CurveLabel,
    PlotUnavailable,
    label_curve_ends,
    make_figure_style,
    warn_unless_matplotlib,
)
from vicinal.errors import UserError


@pytest.mark.parametrize(
    ("width", "size", "expected"),
    [("page", None, (7.16, 9.5)), ("2", 4, (2, 4)), (2.25, None, (2.25, 7.125)), (40, 40, (40, 40))],
)
def test_a_style_has_the_chosen_width_and_font(width, size, expected):
    style = make_figure_style(width, "serif", size)
    assert (style.width, style.rc_params["font.size"]) == expected
    assert (style.rc_params["font.family"], style.rc_params["mathtext.fontset"]) == ("serif", "stix")
    assert style.dpi >= make_figure_style().dpi


@pytest.mark.parametrize(
    ("option", "value"),
    [("width", 1.9), ("width", 40.1), ("size", 3.9), ("size", 40.1), ("font", "Nowhere"), ("scale", "cubic")],
)
def test_an_invalid_option_is_refused_by_name(option, value):
    with pytest.raises(UserError, match=f"{option} {value}"):
        make_figure_style(**{option: value})


def test_a_missing_matplotlib_gives_a_warning_before_long_work_and_an_error_for_a_font(monkeypatch):
    console = Console(file=io.StringIO())
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    assert not warn_unless_matplotlib(console)
    assert "matplotlib" in console.file.getvalue()
    with pytest.raises(PlotUnavailable):
        make_figure_style(font="serif")


def test_labels_stay_near_their_curves_and_do_not_cover_one_another():
    axes = Figure().subplots(subplot_kw={"ymargin": 0})
    axes.plot([0, 1], [0, 100])
    label_curve_ends(axes, [CurveLabel(1, y, "two\nlines", "black") for y in (50, 100, 0, 50)], 4.0)
    heights = [text.xyann[1] for text in axes.texts]
    assert heights == pytest.approx([0, 0.5, 0.5, 1], abs=0.06)
    assert np.diff(heights).min() * 4.0 * 72 >= 2 * axes.texts[0].get_fontsize()


def test_a_narrow_panel_keeps_only_short_remarks_in_its_labels():
    axes = Figure(figsize=(3.5, 3)).subplots()
    texts = ["a\n1", "b\na remark that would leave no room for the curves"]
    label_curve_ends(axes, [CurveLabel(1, 0.5, text, "black") for text in texts], 3.0)
    assert read_notes(axes) == ["a\n1", "b"]
