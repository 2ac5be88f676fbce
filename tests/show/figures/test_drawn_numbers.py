"""Compare the lines of the convergence figure with values that are worked out from a random record."""

from dataclasses import replace

import numpy as np
import pytest
from matplotlib.figure import Figure
from numpy.testing import assert_allclose

from tests.results.judge.altered_runs import play_split, play_whole
from tests.results.judge.oracles.comparing import EVERYBODY
from tests.runner.records import build_record
from tests.show.figures.inspection import read_ticks
from vicinal._show.figures import convergence
from vicinal._show.figures.band_panels import prepare_quantity_bands
from vicinal._show.figures.bands import RunLine, compute_band
from vicinal._show.figures.figure import default_panel_names
from vicinal._show.figures.lines import draw_series
from vicinal._show.figures.outcome_panels import list_outcome_panels
from vicinal._show.figures.plotted_run import PlottedRun
from vicinal._show.figures.series import series_of_quantity
from vicinal.errors import UserError
from vicinal.interface.legend import Quantity

ROUNDS = np.array([3, 4, 6, 9, 10, 15])
AGENTS = sorted(EVERYBODY)  # the two components alternate
VALUES, TAXES = np.random.default_rng(0).normal(0.0, 5.0, (2, 6, 8))
VALUES[[1, 2, 2], [0, 3, 4]] = np.nan
VALUES[4, ::2] = np.nan
TARGETS = np.array([1.0, -4.0, 2.0, 0.5, 3.0, -1.0, 0.0, 2.5])
DISTANCES = np.nanmax(abs(VALUES - TARGETS), axis=1)
MAGNITUDES = np.nanmax(abs(VALUES), axis=1)
SPREADS = [
    np.nanmax([x - y for component in (row[::2], row[1::2]) for x in component for y in component])
    for row in VALUES
]
QUANTITY = Quantity("x", "x", "X", "kW", targets={i: [x] for i, x in zip(AGENTS, TARGETS, strict=True)})


def plot(*quantities, **fields):
    """Return a split run with the random record, these quantities, and other fields of its result."""
    played = play_split("summary")
    record = build_record(AGENTS, ROUNDS, {"x": VALUES, "tax": TAXES})
    run = PlottedRun("run", replace(played.judge(), **fields), record, played.loaded)
    vars(run)["quantities"] = list(quantities)
    return run


def draw(function, runs):
    axes = Figure().subplots()
    function(axes, runs, 3.0)
    return [line.get_xydata().T for line in axes.lines]


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ({}, DISTANCES / 4.0),
        ({"relative": False, "scale": 8.0}, DISTANCES / 8.0),
        ({"read": lambda record, game, component: record.series("x")}, DISTANCES / 4.0),
        ({"log": True}, MAGNITUDES),
        ({"together": True}, SPREADS),
    ],
    ids=["relative", "scaled", "derived", "distance", "disagreement"],
)
def test_the_error_of_each_kind_of_quantity(kind, expected):
    line = convergence.trace_error_line(plot(replace(QUANTITY, **kind)))
    assert_allclose([line.x, line.y], [ROUNDS, expected])


def test_the_convergence_panel_has_the_errors_the_predicted_rate_and_the_tolerance():
    others = [{"money": True}, {"log": True}, {"distance": "gap", "relative": False}, {}]
    run = plot(QUANTITY, *(replace(QUANTITY, **kind) for kind in others))
    run.result.numbers.update(contraction_bound=0.9, tolerance=0.02)
    *curves, predicted, tolerance = draw(convergence.draw_convergence, run)[:6]
    imbalances = abs(TAXES.sum(axis=1)) / abs(TAXES).sum(axis=1)
    assert_allclose(curves, [[ROUNDS, y] for y in (DISTANCES / 4.0, imbalances, MAGNITUDES, DISTANCES)])
    rounds, heights = np.array(predicted)
    assert_allclose(rounds[[0, -1]], [3, 15])
    assert_allclose(heights, DISTANCES[0] / 4.0 * 0.9 ** (rounds - 3))
    assert_allclose(tolerance[1], 0.02)


def test_a_comparison_has_the_errors_of_each_run():
    runs = [plot(QUANTITY), plot(replace(QUANTITY, together=True))]
    lines = draw(convergence.draw_convergence_comparison, runs)
    assert_allclose(lines[:2], [[ROUNDS, DISTANCES / 4.0], [ROUNDS, SPREADS]])


def test_messages_count_each_link_twice_or_spread_over_the_ticks():
    path = play_split("summary").judge().components[:1]  # three links
    runs = [plot(QUANTITY, components=path), plot(QUANTITY, synchrony="free", messages=100, rounds=40)]
    in_rounds, in_ticks = draw(convergence.draw_error_against_messages, runs)[:2]
    assert_allclose(in_rounds, [6 * (ROUNDS + 1), DISTANCES / 4.0])
    assert_allclose(in_ticks[0], 2.5 * (ROUNDS + 1))


def test_an_asynchronous_agent_keeps_its_last_value_and_its_own_target():
    expected = VALUES.copy()
    for row, agent in np.argwhere(np.isnan(VALUES)):
        expected[row, agent] = expected[row - 1, agent]
    (series,) = series_of_quantity(plot(QUANTITY, synchrony="free"), QUANTITY)
    assert_allclose(series.values, expected)
    chosen = series.restrict_to_agents([AGENTS[4], AGENTS[1]], "run")
    assert_allclose(chosen.values, expected[:, [4, 1]])
    assert_allclose(chosen.targets, [3.0, -4.0])


@pytest.mark.parametrize("log", [False, True])
def test_a_band_starts_with_the_last_run_and_keeps_the_values_of_ended_runs(log):
    scale = np.exp if log else np.array
    points = [([0, 4], [8.0, 0.0]), ([1, 2], [3.0, 1.0]), ([0, 2, 4], [9.0, 5.0, 7.0])]
    band = compute_band([RunLine(np.array(x), scale(y)) for x, y in points], log=log)
    assert_allclose(band.x, [1, 2, 4])
    assert_allclose([band.low, band.median, band.high], scale([[3, 1, 0], [6, 4, 1], [7, 5, 7]]))


def test_the_bars_of_the_outcome_are_the_chosen_agents_shares_and_taxes():
    chosen = ["a3", "a1", "a2-twin"]
    panels = list_outcome_panels([plot(QUANTITY)], chosen)
    for (_, inches, draw_panel), field in zip(panels, ["allocation", "tax"], strict=True):
        axes = Figure().subplots()
        draw_panel(axes, inches)
        centres = [bar.vertices[:4].mean(axis=0) for bar in axes.collections[0].get_paths()]
        assert_allclose(centres, list(enumerate(play_split("summary").read(field, chosen) / 2)), atol=1e-12)
        assert read_ticks(axes.xaxis) == chosen


def plot_curve(values, name="x"):
    """Return a run in which all agents recorded the same curve."""
    played = play_whole("summary")
    agents = sorted(played.reports)
    record = build_record(agents, ROUNDS[: len(values)], {name: np.outer(values, np.ones(len(agents)))})
    run = PlottedRun("run", played.judge(), record, played.loaded)
    vars(run)["quantities"] = [replace(QUANTITY, name=name)]
    return run


@pytest.mark.parametrize(
    ("peak", "chosen", "scale"),
    [(-21.0, "auto", "linear"), (21.0, "linear", "linear"), (3.0, "log", "log")],
)
def test_a_peak_leaves_the_axis_linear_unless_a_scale_is_chosen(peak, chosen, scale):
    (series,) = series_of_quantity(plot_curve([1.0, peak, 2.0]), QUANTITY)
    axes = Figure().subplots()
    draw_series(axes, series, 3.0, chosen)
    assert axes.get_yscale() == scale


def test_a_logarithmic_band_may_reach_zero_but_not_pass_it():
    assert len(prepare_quantity_bands([plot_curve([1.0, 0.0])], "x", (), "log")) == 1
    with pytest.raises(UserError, match="negative"):
        prepare_quantity_bands([plot_curve([1.0, -1e-9])], "x", (), "log")


@pytest.mark.parametrize(("curve", "has_outcome"), [("allocation", False), ("price", True)])
def test_the_outcome_is_drawn_unless_the_curves_show_the_allocation(curve, has_outcome):
    assert ("outcome" in default_panel_names([plot_curve([1.0, 3.0, 2.0], curve)])) == has_outcome
