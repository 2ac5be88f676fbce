"""Panels on axes that the caller has shared, limited or rescaled."""

import pytest
from matplotlib.figure import Figure

import vicinal
from tests.show.built_runs import build_error_run, in_band
from tests.show.figures.inspection import read_curves, read_key, read_pointers, read_ticks, read_zero_level
from vicinal._show.figures.figure import draw_panel_on_axes


def draw_errors(axes, errors):
    run = build_error_run(errors, numbers={"tolerance": 1e-3})
    draw_panel_on_axes(axes, [run], "convergence", scale="log")


def read_errors(axes):
    return read_curves(axes)[0][1]


@pytest.mark.parametrize("order", [list, reversed])
@pytest.mark.parametrize(("last", "drawn"), [(1e-8, 1e-8), (0, 1e-9)])
def test_a_shared_axis_has_one_zero_below_the_values_of_all_panels(order, last, drawn):
    left, right = Figure().subplots(1, 2, sharey=True)
    # Alone, the left panel has its 0 at 1e-4, which is a true value of the right one.
    for axes, errors in order([(left, [1, 0.1, 0]), (right, [1e-4, 1e-8, last])]):
        draw_errors(axes, errors)
    assert left.get_ylim()[0] < read_zero_level(left) == pytest.approx(1e-9)
    assert read_errors(left) == pytest.approx([1, 0.1, 1e-9])
    assert read_errors(right) == pytest.approx([1e-4, 1e-8, drawn])
    assert next(iter(read_pointers(left).values()))[1] == pytest.approx(1e-9)


def test_a_band_follows_the_zero_of_a_shared_axis():
    left, right = Figure().subplots(1, 2, sharey=True)
    runs = in_band(build_error_run([1, 0.1, 0]), build_error_run([1, 0.2, 0.1]))
    draw_panel_on_axes(left, runs, "convergence", scale="log")
    draw_errors(right, [1, 0.1, 1e-11])
    band, rule = (x.get_paths()[0].vertices[:, 1].min() for x in left.collections)
    assert band == rule == read_zero_level(left) == pytest.approx(1e-12, abs=0)


def test_zero_keeps_a_name_if_the_caller_sets_the_scale_again():
    axes = Figure().subplots()
    draw_errors(axes, [1, 0.1, 0])
    axes.set_yscale("log")
    assert "exactly 0, drawn at $10^{-4}$" in read_key(axes)


@pytest.mark.parametrize("last", [0, 0.01])
def test_the_callers_vertical_limits_remain(last):
    axes = Figure().subplots()
    axes.set_ylim(1e-6, 2)
    draw_errors(axes, [1, 0.1, last])
    assert axes.get_ylim() == (1e-6, 2)
    assert "tolerance $10^{-3}$" in read_key(axes)


def halve(config):
    for k in range(3):
        yield vicinal.Say(record={"estimate": 0.5**k})
    return 0.0


@pytest.mark.parametrize("options", [{}, {"x": "rounds"}])
def test_panels_can_share_an_axis_that_has_the_tick_start(options):
    result = vicinal.run([(0, 1)], halve, expected=0.0, lockstep=True, out=False)
    upper, lower = Figure().subplots(2, sharex=True)
    result.plot("convergence", ax=upper, **options)
    result.plot("estimate", ax=lower, **options)
    assert read_ticks(lower.xaxis) == ["start", "0", "1", "2"]
