"""Errors that are mere rounding lie on the level of 0, and keep their values."""

import numpy as np
import pytest
from matplotlib.figure import Figure

import vicinal
from tests.show.built_runs import build_error_run, build_run, draw, in_band, quantity
from tests.show.figures.inspection import read_curves, read_key, read_zero_level
from vicinal._show.figures.figure import draw_panel_on_axes

ERRORS = [2.0, 1e-3, 3e-12, 0, 1e-15]


def build(tolerance):
    return build_error_run(ERRORS, at=range(5), numbers={"tolerance": tolerance})


def lie_on_level(axes):
    """Return whether each point of the first curve is drawn at the tick of 0."""
    heights = axes.transData.transform(axes.lines[0].get_xydata())[:, 1]
    return np.isclose(heights, axes.transData.transform((0, read_zero_level(axes)))[1]).tolist()


@pytest.mark.parametrize("group", [lambda run: [run], lambda run: [run, run], in_band])
@pytest.mark.parametrize(
    ("tolerance", "name", "on_level"),
    [
        (1e-6, r"≤ $2.0 \times 10^{-12}$", [True, True]),  # 1e-12 times the largest error
        (1.21e-13, r"≤ $1.3 \times 10^{-14}$", [True, True]),  # a tenth of the tolerance, rounded up
        (5e-15, "exactly 0, drawn at $10^{-16}$", [True, False]),
        (None, "exactly 0, drawn at $10^{-16}$", [True, False]),
    ],
)
def test_rounding_lies_on_the_level_of_zero(group, tolerance, name, on_level):
    axes = draw("convergence", *group(build(tolerance)))
    assert name in read_key(axes)
    assert lie_on_level(axes) == [False, False, False, *on_level]
    assert read_curves(axes)[0][1] == pytest.approx([2.0, 1e-3, 3e-12, 1e-16, 1e-15], rel=1e-9, abs=0)


def test_an_axis_down_to_the_least_floats_has_no_tick_at_zero():
    axes = draw("convergence", build(1e-300))
    axes.set_ylim(1e-300, 10)
    assert min(axes.get_yticks()) > 0


@pytest.mark.parametrize("group", [list, lambda runs: in_band(*runs)])
def test_the_strictest_tolerance_of_a_panel_decides(group):
    axes = draw("convergence", *group([build(1e-6), build(1e-13)]))
    assert read_zero_level(axes) == pytest.approx(1e-14, rel=1e-9, abs=0)


@pytest.mark.parametrize("order", [list, reversed])
def test_a_metric_is_never_rounded_even_beside_errors(order):
    losses = [[value] * 3 for value in (1.5, 1e-14, 0)]
    metric = build_run([quantity("loss")], {"loss": losses}, numbers={"tolerance": 1e-6})
    left, right = Figure().subplots(1, 2, sharey=True)
    for axes, run, what in order([(left, build(1e-6), "convergence"), (right, metric, "loss")]):
        draw_panel_on_axes(axes, [run], what, scale="log")
    right.tick_params(labelleft=True)
    assert lie_on_level(right) == [False, False, True]
    assert read_key(left)[0] == read_key(right)[0] == "≤ $10^{-15}$"


@pytest.mark.extended("runs a mechanism")
def test_the_curve_of_the_demo_falls_and_stays_down():
    result = vicinal.run("transformer-8", lockstep=True, out=False)
    axes = result.plot().axes[0]
    on_level = lie_on_level(axes)
    assert on_level[-1]
    assert on_level == sorted(on_level)
    assert read_curves(axes)[0][1][-1] == result.allocation_error


@pytest.mark.parametrize("is_limited_first", [False, True])
def test_limits_below_the_level_show_the_rounding_itself(is_limited_first):
    axes = Figure().subplots()
    if is_limited_first:
        axes.set_ylim(1e-17, 1e-13)
    draw_panel_on_axes(axes, [build(1e-6)], "convergence")
    if not is_limited_first:
        axes.set_ylim(1e-17, 1e-13)
    assert "exactly 0, drawn at $10^{-16}$" in read_key(axes)
    _, height = (axes.transData + axes.transAxes.inverted()).transform((4, 1e-15))
    assert height == pytest.approx(0.5)
