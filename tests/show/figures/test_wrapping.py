"""Texts are measured, and broken into lines, without being rendered."""

import pytest
from matplotlib.backends.backend_agg import RendererAgg
from matplotlib.font_manager import FontProperties

from vicinal._show.figures.wrapping import measure_width, wrap_text


@pytest.mark.parametrize("text", ["illicit little fill", "WOMMW 100 %", "Metropolis weights, step 0.25"])
def test_a_measured_text_is_as_wide_as_the_rendered_one_or_a_little_wider(text):
    pixels, *_ = RendererAgg(1, 1, 160).get_text_width_height_descent(text, FontProperties(size=9.5), False)
    assert 1 <= measure_width(text, 9.5) / (pixels / 160) < 1.1


@pytest.mark.parametrize(
    ("text", "longest", "rows"),
    [
        ("a ring of agents", "a ring of agents", ["a ring of agents"]),
        ("ring, of many agents", "of many agents", ["ring,", "of many agents"]),
        ("mean over 2 of 4 agents", "mean over 2 of 4", ["mean over", "2 of 4 agents"]),
        (r"error $1.9 \times 10^{-15}$", "error", ["error", r"$1.9 \times 10^{-15}$"]),
        ("package.module:function", "package.module:", ["package.module:", "function"]),
        ("a" * 22, "a" * 8, ["a" * 8, "a" * 8, "a" * 6]),
        ("contraction", "con", ["contraction"]),
    ],
)
def test_a_line_breaks_at_the_best_place_that_lets_it_fit(text, longest, rows):
    assert wrap_text(text, measure_width(longest)).split("\n") == rows
