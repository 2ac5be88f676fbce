"""The points, marks and scales of lines, bands and bars, for values that are written down by hand."""

from math import nan
from types import SimpleNamespace

import numpy as np
import pytest
from matplotlib.figure import Figure
from numpy.testing import assert_allclose

from tests.show.figures.inspection import (
    read_caption,
    read_curves,
    read_key,
    read_notes,
    read_numbers,
    read_pointers,
    read_zero_level,
)
from vicinal._show.figures import band_panels, bands, lines, outcome_panels, period_charts, rounds_panel
from vicinal._show.figures.canvas import PALETTE
from vicinal._show.figures.series import QuantitySeries
from vicinal.errors import UserError
from vicinal.topologies import load_scenario

ROUNDS = np.array([2, 5, 11])
VALUES = [[9, 1, 2], [3, 8, 4], [7, nan, 5]]


@pytest.fixture
def axes():
    return Figure().subplots()


def build_series(values, targets=nan, **fields):
    values = np.array(values, float)
    rounds, count = values.shape
    names = tuple(f"n{k}" for k in range(count))
    return QuantitySeries("", "x", ROUNDS[:rounds], values, names, np.full(count, targets), **fields)


def build_line(values, ending="passed"):
    return bands.RunLine(np.arange(len(values), dtype=float), np.array(values, float), ending)


def read_corners(area):
    return set(map(tuple, area.get_paths()[0].vertices.round(9).tolist()))


def test_each_agent_has_a_line_and_the_targets_stand_at_the_last_round(axes):
    lines.draw_series(axes, build_series(VALUES, [6, nan, -1]), 3.0)
    by_colour = {line.get_color(): line.get_ydata() for line in axes.lines}
    assert_allclose([by_colour[colour] for colour in PALETTE[:3]], np.transpose(VALUES))
    assert_allclose(axes.lines[3].get_xydata(), [[11, -1], [11, 6]])
    assert read_pointers(axes) == {"n0": (11, 7), "n2": (11, 5)}
    # The last step of n1 begins in round 5, and reaches to the next recorded round.
    assert (axes.collections[0].get_offsets().tolist(), read_key(axes)) == ([[11, 8]], ["last value of n1"])
    assert axes.get_ylabel() == "x"


@pytest.mark.parametrize(
    ("ends", "scale", "labels"),
    [
        ([2, 1], "linear", ["n1", "n0"]),
        ([1] * 10, "linear", [f"n{k}" for k in range(10)]),
        ([-1] * 11, "linear", ["all 11 overlap"]),
        ([1] * 11, "log", ["n0 (lowest of 11)", "n10 (highest of 11)"]),
        ([1, 2, 0], "log", ["n2", "n0", "n1"]),
        (range(11), "log", ["n0 (lowest of 11)", "n10 (highest of 11)"]),
        (range(60), "linear", ["n0 (lowest of 60)", "n59 (highest of 60)"]),
        (range(61), "linear", ["smallest", "10th percentile", "median", "90th percentile", "largest"]),
    ],
)
def test_the_labels_of_visible_lines_become_fewer_as_lines_become_many(axes, ends, scale, labels):
    lines.draw_series(axes, build_series([np.multiply(ends, 2), ends]), 3.0, scale)
    assert [text.replace("\n", " ") for text in read_notes(axes)] == labels


@pytest.mark.parametrize("scale", ["auto", "log"])
def test_zeros_keep_their_value_and_have_a_level_on_the_logarithmic_axis_of_a_distance(axes, scale):
    lines.draw_series(axes, build_series([[2], [0], [0.5]], log=True), 3.0, scale)
    assert axes.get_yscale() == "log"
    assert_allclose(read_curves(axes), [[ROUNDS, [2, 0, 0.5]]])
    zero, level = axes.transData.transform([(5, 0), (5, read_zero_level(axes))])
    assert zero.tolist() == level.tolist()
    assert axes.get_ylim()[0] < read_zero_level(axes) == 0.05


def test_a_distance_that_is_always_zero_is_drawn_on_a_linear_axis(axes):
    lines.draw_series(axes, build_series([[0], [0]], log=True), 3.0)
    assert (axes.get_yscale(), read_curves(axes)) == ("linear", [[[2, 5], [0, 0]]])


def test_one_negative_value_rules_out_a_logarithmic_axis(axes):
    with pytest.raises(UserError, match="negative"):
        lines.draw_series_comparison(axes, [build_series(VALUES), build_series([[1, -1e-9]])], 3.0, "log")


def test_the_lines_of_28_runs_differ_without_colour(axes):
    for k in range(28):
        lines.draw_styled_run_line(axes, k, [0, 1], [0, k])
    assert len({(str(line._dash_pattern), line.get_marker()) for line in axes.lines}) == 28


def test_of_many_lines_the_lowest_and_the_highest_that_reach_the_end_are_named(axes):
    series = build_series([range(12), [3, 2, -8, 1, 0, 4, 5, 6, 7, nan, 2, 1]])
    labels = lines._draw_individual_lines(axes, series, series.values)
    assert [(label.text.split()[0], label.x, label.y) for label in labels] == [("n2", 5, -8), ("n8", 5, 7)]
    assert labels[1].text.endswith("(highest of 11)")
    assert axes.collections[0].get_offsets().tolist() == [[2, 9]]  # the end of n9


def test_a_crowd_is_drawn_as_its_median_deciles_and_range(axes):
    ranks = np.random.default_rng(0).permutation(101)
    lines.draw_series(axes, build_series([ranks**2, -100 * ranks]), 3.0)
    assert_allclose(axes.lines[0].get_xydata(), [[2, 2500], [5, -5000]])
    assert sorted(y[0] for _, y in read_curves(axes)) == [0, 100, 2500, 8100, 10_000]
    assert read_key(axes) == ["median", "10th to 90th percentile", "range of all 101"]
    whole, inner = map(read_corners, axes.collections)
    assert whole == {(2, 0), (2, 10_000), (5, -10_000), (5, 0)}
    assert inner == {(2, 100), (2, 8100), (5, -9000), (5, -1000)}


@pytest.mark.parametrize(
    ("kind", "expected", "areas"),
    [
        ({}, [2, 4, 6], [{(2, 1), (2, 9), (5, 3), (5, 8), (11, 5), (11, 7)}]),
        ({"log": True}, [9, 8, 7], []),
        ({"of": "link"}, [9, 8, 7], []),
    ],
)
def test_a_compared_run_is_its_median_agent_or_its_largest_error_or_link(axes, kind, expected, areas):
    series = build_series(VALUES, **kind)
    lines.draw_series_comparison(axes, [series], 3.0)
    in_group = band_panels._summarise_agents(series, SimpleNamespace(ending="passed"))
    assert_allclose([axes.lines[0].get_data(), (in_group.x, in_group.y)], [(ROUNDS, expected)] * 2)
    assert list(map(read_corners, axes.collections)) == areas


@pytest.mark.parametrize(
    ("runs", "targets", "scale"),
    [
        ([[[501, 0], [0.5, 0]]], nan, "log"),
        ([[[500, 5], [0.5, 0.001]]], nan, "linear"),
        ([[[5000], [1], [0]]], nan, "linear"),  # a count
        ([[[5000], [1.5], [0]]], nan, "log"),
        ([[[0.5], [5000]]], nan, "linear"),  # a rise
        ([[[0], [5000], [0.5]]], nan, "linear"),  # a pulse from rest
        ([[[nan]]], nan, "linear"),
        ([[[5000], [0.5]]], 1, "linear"),
        ([[[5000], [0.5]], [[-1], [1]]], nan, "linear"),
    ],
)
def test_only_magnitudes_that_fall_by_decades_get_a_logarithmic_axis(axes, runs, targets, scale):
    lines.draw_series_comparison(axes, [build_series(values, targets) for values in runs], 3.0)
    assert axes.get_yscale() == scale


@pytest.mark.parametrize(
    ("curve", "scale"),
    [
        ([501, 0.5], "log"),
        ([500, 0.5], "linear"),
        ([5000, 1], "linear"),
        ([501, 0.5, -1], "linear"),
        ([501, 0.5, 0], "log"),
        ([5, 0.5, 0], "linear"),
        ([0, 0], "linear"),
    ],
)
def test_one_run_that_spans_decades_gives_the_bands_a_logarithmic_axis(axes, curve, scale):
    bands.draw_bands(axes, [[build_line(curve), build_line([2, 3])]])
    assert axes.get_yscale() == scale


def test_a_logarithmic_band_shows_zero_a_decade_below_the_smallest_value(axes):
    bands.draw_bands(axes, [[build_line(y)] for y in ([8, 2, 0], [0.5, 0], [0, 0], [3, 1])], "log")
    assert_allclose(axes.lines[0].get_ydata(), [8, 2, 0.05])
    assert read_zero_level(axes) == 0.05
    assert len(axes.collections) == 1  # the line of zero, and no band


def test_a_band_fills_the_range_of_its_curves_and_a_group_without_any_keeps_its_legend_entry(axes):
    curves = [build_line(y) for y in ([90, 0.5], [90, 7], [], [90, 2])]
    bands.draw_bands(axes, [[build_line([])], curves], "linear")
    assert axes.get_yscale() == "linear"
    assert [y for _, y in read_curves(axes)] == [[], [90, 0.5], [90, 7], [90, 2]]
    assert read_corners(*axes.collections) == {(0, 90), (1, 0.5), (1, 7)}
    assert read_numbers(read_caption(axes)) == [1, 4]
    assert read_numbers(bands.describe_setbacks(["passed"] * 4, without_curve=1)) == [1]


@pytest.mark.parametrize(("curve", "scale"), [([8, 0], "linear"), ([1, 0.5], "log")])
def test_the_axis_of_other_bands_ends_just_below_their_values(axes, curve, scale):
    bands.draw_bands(axes, [[build_line(curve)]], scale)
    assert 0 < min(curve) - axes.get_ylim()[0] < 0.2 * np.ptp(curve)


def test_a_long_band_keeps_every_swing_of_a_cycle():
    cycle = [0.0, 1.0, 2.0] * 3000
    assert bands.compute_band([build_line(cycle)], log=False).median.tolist() == cycle


@pytest.mark.parametrize(
    ("runs", "marks"),
    [
        ([([-3, 1, 1],), ([2, 1, 1],), ([-1, -1e6, 1], "not converged")], [("*", 1, -6)]),
        ([([1, 1, 1],), ([1, -4000, 1],), ([1, 5000, 1e6], "failed")], [("*", 2, 8000)]),
        ([([-2, 1e6], "failed"), ([5, -1e6], "failed")], [("*", 1, 2000), ("*", 1, -2000)]),
        ([([1, 1, 1],), ([2, 2000], "failed")], [("x", 1, 2000)]),
        ([([0, 1e6], "not converged"), ([0, 0],)], [("o", 1, 1e6)]),
        ([([1] * 101,), ([2] * 98,), ([3] * 97,)], [("|", 96, 3)]),
    ],
)
def test_runs_are_marked_where_they_diverge_fail_or_end_early(axes, runs, marks):
    bands.draw_bands(axes, [[build_line(*run) for run in runs]], "linear")
    points = [line for line in axes.lines if line.get_linestyle() == "None"]
    assert [(point.get_marker(), *point.get_xydata()[0]) for point in points] == marks
    caption = read_caption(axes)
    explained = {
        mark
        for mark, word in {"*": "diverged", "x": "failed", "|": "earlier", "o": "not conv"}.items()
        if word in caption
    }
    assert explained == {mark for mark, _, _ in marks}
    assert read_numbers(caption) == [len(runs)]


def test_the_bars_of_two_runs_stand_side_by_side_and_suppliers_are_hatched(axes):
    runs = [{"b": -4.0, "a": 6.0}, {"b": 2.0}]
    outcome_panels._draw_bars({"a": "a", "b": "b"}, runs, frozenset("b"), axes, 3.0)
    centres = [bars.get_paths()[0].vertices[:4].mean(axis=0) for bars in axes.collections]
    assert_allclose(centres, [[-0.2, 3], [0.8, -2], [0.2, 0], [1.2, 1]])
    assert [bool(bars.get_hatch()) for bars in axes.collections] == [False, True, False, True]


def test_a_grid_has_a_row_of_chances_for_each_agent_and_frames_its_draw(axes):
    entries = {"x": {"a": 0.1, "b": 0.7}, "y": {"a": 0.0, "b": 0.3}, "z": {"a": 0.9, "b": 0.0}}
    column = SimpleNamespace(kind="lottery", entries=entries)
    outcome_panels._draw_grid({"a": "a", "b": "b"}, column, {"a": "z", "b": "x"}, axes, 3.0)
    assert_allclose(axes.images[0].get_array(), [[0.1, 0, 0.9], [0.7, 0.3, 0]])
    assert_allclose([frame.get_center() for frame in axes.patches], [[2, 0], [0, 1]])
    written = {text.get_position(): float(text.get_text().rstrip("%")) for text in axes.texts}
    assert written == {(0, 0): 10, (2, 0): 90, (0, 1): 70, (1, 1): 30}


def test_positive_and_negative_layers_of_a_period_are_stacked_apart(axes):
    stacked = {"a": [2, -1], "b": [-3, 5], "c": [4, -6]}
    chart = SimpleNamespace(
        widths=(), stacked=stacked, lines={"net": [3, -2]}, colours={}, unit="kW", times=()
    )
    period_charts.draw_period_chart(chart, axes, 3.0)
    steps = [patch.get_data() for patch in axes.patches]
    assert_allclose([step.baseline for step in steps[:3]], [[0, 0], [0, 0], [2, -1]])
    assert_allclose([step.values for step in steps], [[2, -1], [-3, 5], [6, -7], [3, -2]])


def test_a_run_that_missed_the_tolerance_has_no_bar_and_the_longest_bar_fits(axes):
    results = [SimpleNamespace(numbers={"rounds_to_tolerance": k}, rounds=90) for k in (7, None, 40)]
    loaded = load_scenario("gossip-pairwise-6")
    runs = [SimpleNamespace(label="run", result=result, loaded=loaded) for result in results]
    rounds_panel.draw_rounds_to_tolerance(axes, runs)
    assert [bar.get_width() for bar in axes.patches] == [7, 0, 40]
    assert axes.get_xlim()[0] == 0 < 40 < axes.get_xlim()[1]
