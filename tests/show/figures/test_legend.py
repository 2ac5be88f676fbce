"""Test that a figure's legend fits into it."""

import pytest

from tests.show.built_runs import build_run
from vicinal._show.figures.canvas import make_figure_style
from vicinal._show.figures.figure import build_figure


@pytest.mark.extended("lays out a figure")
@pytest.mark.parametrize(("width", "size"), [("column", None), ("column", 14), ("page", None)])
def test_the_legend_of_three_seeds_ends_inside_the_figure(width, size):
    runs = [build_run(label=f"seed {k}") for k in range(3)]
    figure = build_figure(runs, ["x"], look=make_figure_style(width, None, size, headline=True))
    figure.draw_without_rendering()
    [legend] = figure.legends
    assert len(legend.texts) == 3
    assert legend.get_window_extent().x1 <= figure.bbox.x1
