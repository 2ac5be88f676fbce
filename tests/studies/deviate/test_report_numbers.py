"""The verdicts and figures of deviation experiments and plays, for gains that are written down by hand."""

from dataclasses import replace
from math import nan

import numpy as np
import pytest
from matplotlib.figure import Figure
from numpy.testing import assert_equal

from tests.show.figures.inspection import read_headline, read_legend, read_notes, read_ticks
from tests.studies.deviate.formulas import solitaire
from tests.studies.deviate.test_search_numbers import Menu
from vicinal._show.figures import canvas
from vicinal._studies.deviate import experiment, figure, trial
from vicinal._studies.deviate.play_figure import plot_plays
from vicinal.interface.errors import format_name_list
from vicinal.topologies._python_api.from_python import scenario_from_arguments

CONVERGED = trial.TrialResult(True, "", 5, {}, {}, {}, 0.0, 0.0)


def by_agent(values):
    return dict(zip("abcd", values, strict=False))


def build_point(size, held=(), gains=(), naive=(), converged=True):
    learning = replace(CONVERGED, rest=converged)
    return experiment.DeviationPoint(size, by_agent(held), learning, by_agent(gains), by_agent(naive))


def build_report(*points):
    """Return a report in which a and b deviate, and gains up to 1e-6 are rounding errors."""
    return experiment.DeviationReport(
        "test", "test", ("a", "b"), "scale", 1.0, "lockstep", 9, None, CONVERGED, {"a": 1.0}, 1e3, points
    )


@pytest.fixture
def saved(monkeypatch):
    figures = []
    monkeypatch.setattr(canvas, "save_figure", lambda drawn, *_: figures.append(drawn))
    return figures


@pytest.mark.parametrize(("gain", "is_honest"), [(-0.5, True), (0.9e-6, True), (1.1e-6, False)])
def test_one_agent_s_gain_at_one_size_refutes_honesty(gain, is_honest):
    data = build_report(build_point(0.5, [-9, gain]), build_point(2.0, [-1, -2])).as_dict()
    assert data["best_held"] == {"gain": gain, "agent": "b", "size": 0.5}
    assert data["held_peaks_at_honesty"] == is_honest


@pytest.mark.parametrize(
    ("gains", "matters"), [([1, 2 + 0.9e-6, 7], False), ([1, 2 - 1.1e-6], True), ([3, 2], True), ([], True)]
)
def test_learning_matters_if_it_changes_any_deviator_s_gain(gains, matters):
    report = build_report(build_point(0.5, [3, -4], [3, -4]), build_point(2.0, [1, 2], gains))
    assert report.learning_matters == matters


@pytest.mark.parametrize(
    ("unilateral", "scale"), [({"a": 1}, 9), ({"b": 1}, 8), ({"c": 1}, 6), ({"a": 1, "c": -11}, 11)]
)
def test_gains_are_measured_against_the_deviators_or_the_mean_agent(unilateral, scale):
    honest = replace(CONVERGED, payoffs=by_agent([-9, 2, 1]), taxes=by_agent([3, -8, 0]))
    assert experiment._payoff_scale(honest, unilateral) == scale


@pytest.mark.parametrize(
    ("gain", "steps", "finer"),
    [
        (lambda x: x * (0.14 - x), [-0.9, -0.64, 1.28, 3], [0.07, -0.16, 0.32, -0.04, 0.08, -0.01, 0.02]),
        (lambda x: -x, [0.64, 2], [0.16, 0.04, 0.01]),
        (lambda x: 0.9e-3, [-0.64], [-0.16, -0.04, -0.01]),
        (lambda x: 1.1e-3 * x, [-0.5, 1], []),
        (lambda x: 0, [-0.64, 1.28], [-0.16, 0.32, -0.04, 0.08, -0.01, 0.02]),
    ],
    ids=["parabola", "one side", "negligible gain", "gain", "flat"],
)
def test_finer_sizes_start_at_the_peak_of_a_parabola(gain, steps, finer):
    points = [build_point(1 + step, gains=[gain(step) + 2, -2, 50]) for step in steps]
    sizes = experiment._list_finer_sizes(points, "ab", 1.0, 1e3)
    assert [size - 1 for size in sizes] == pytest.approx(finer)


def test_an_unconverged_trial_is_the_mean_of_the_last_rounds_that_all_agents_have():
    loaded = scenario_from_arguments([("a", "b")], agent=Menu, private={"a": 2.0, "b": 5.0})
    results = {"a": {"satisfied": True, "play_rounds": 7}, "b": {"satisfied": False, "play_rounds": 9}}
    rows = {"a": [(90.0, 90.0), (1.0, 4.0), (5.0, -2.0)], "b": [(-1.0, -3.0), (2.0, -5.0)]}
    last_rounds = {i: [(np.array([x]), tax) for x, tax in row] for i, row in rows.items()}
    found = trial._evaluate_trial(trial.ExperimentSetup.of(loaded), results, last_rounds)
    assert (found.rest, found.rounds, found.welfare, found.tax_sum) == (False, 9, 8.5, -3)
    assert (found.allocation, found.payoffs) == ({"a": [3], "b": [0.5]}, {"a": 5, "b": 6.5})


def test_the_figure_sums_the_gains_and_marks_unconverged_runs(saved, tmp_path):
    report = build_report(
        build_point(0.5, [-1, -2], [4, -3, 7, -5], [6, 2]),
        build_point(2.0, [-5, 1], [2, 3, -60, -10], [-1, 4], converged=False),
        build_point(3.0, [-6, -1], [], [0, -9], converged=False),
    )
    figure.plot_deviation_gains(report, tmp_path / "gains.png")
    above, below = ([line.get_xydata().T.tolist() for line in axes.lines[2:]] for axes in saved[0].axes)
    sizes = [0.5, 2, 3]
    assert_equal(
        above, [[sizes, [-3, -4, -7]], [sizes, [1, 5, nan]], [[2, 3], [5, nan]], [sizes, [8, 3, -9]]]
    )
    assert_equal(below, [[sizes, [2, -70, nan]], [[2, 3], [-70, nan]]])
    assert [axes.get_yscale() for axes in saved[0].axes] == ["linear", "symlog"]
    assert "did not converge" in read_notes(saved[0].axes[1])[0]


@pytest.mark.parametrize(("learnt", "naive"), [(-90, {}), (-99, {"a": 1.0})], ids=["learning", "naive"])
def test_the_figure_names_its_lines_its_deviators_and_the_honest_size(learnt, naive, saved, tmp_path):
    points = build_point(0.5, [1, 0], [1, 0], [1, 0]), build_point(2.0, [-99, 0], [learnt, 0], [1, 0])
    report = replace(build_report(*points), naive=naive)
    figure.plot_deviation_gains(report, tmp_path / "gains.png", canvas.FigureStyle(width=3.0))
    above, below = saved[0].axes
    assert (len(above.get_legend().texts), above.get_yscale(), saved[0].get_figwidth()) == (2, "symlog", 3)
    assert ([mark.xy[0] for mark in above.texts], list(below.texts)) == ([1], [])
    assert "a, b" in read_headline(saved[0])
    assert "a, b" in above.get_ylabel()
    assert "others" in below.get_ylabel()
    assert "scale" in below.get_xlabel()


def test_a_list_of_names_counts_those_that_it_leaves_out():
    assert format_name_list("abcd", 4) == "a, b, c, d"
    assert format_name_list("abcdef", 4) == "a, b, c, d and 2 more"


@pytest.mark.parametrize(
    ("gains", "linear_range"),
    [([0.1, 2, -60], None), ([nan, 0.1, 2, -61], 10), ([0, -0.02, -5], 0.1), ([0, nan], None)],
)
def test_large_losses_bend_the_axis_beyond_the_gains(gains, linear_range):
    axes = Figure().subplots()
    figure._choose_y_scale(axes, gains)
    assert getattr(axes.yaxis.get_transform(), "linthresh", None) == linear_range


def test_the_figure_of_plays_has_the_changed_parts_and_the_gains(saved, tmp_path):
    def profile(bid, side):
        return {"a": {"bids": [1, bid], "side": side}, "b": {"bids": [2, 7], "side": "buy"}}

    truth = profile(5, "sell")
    plays = [
        {"ending": "cycles", "reports": [truth, profile(-3, "sell"), truth], "gains": [None, 0.5]},
        {"ending": "settled", "reports": [profile(4, "buy"), truth], "gains": [6.0]},
    ]
    plot_plays({"plays": plays, "names": {"b": "Ben"}, "scenario": "test"}, tmp_path / "plays.png")
    bids, sides, gains = saved[0].axes
    assert [list(line.get_ydata()) for line in bids.lines] == [[5, -3, 5], [7, 7, 7], [4, 5], [7, 7]]
    assert [read_ticks(sides.yaxis)[k] for k in sides.lines[2].get_ydata()] == ["buy", "sell"]
    assert_equal([line.get_xydata().tolist() for line in gains.lines], [[[1, nan], [2, 0.5]], [[1, 6]]])
    assert gains.get_yscale() == "log"
    assert (bids.get_ylabel(), sides.get_ylabel()) == ("bids[1]", "side")
    assert read_legend(saved[0]) == ["a", "Ben"]
    assert [line.get_alpha() is None for line in gains.lines] == [True, False]
    assert "cycles" in read_headline(saved[0])


def test_the_figure_of_a_play_without_a_change_shows_all_parts_and_no_gain(saved, tmp_path):
    plays = [{"ending": "settled", "reports": [{"a": {"bid": [2], "order": ["x", 3]}}], "gains": []}]
    style = canvas.FigureStyle(width=3.0)
    plot_plays({"plays": plays, "names": {}, "scenario": "test"}, tmp_path / "plays.png", style)
    bid, order, gains = saved[0].axes
    assert (bid.get_ylabel(), read_ticks(order.yaxis)[0]) == ("bid", "[x, 3]")
    assert (len(gains.texts), len(gains.get_yticks()), saved[0].get_figwidth()) == (1, 0, 3)


def test_a_list_of_equilibria_draws_its_plays(saved, tmp_path):
    solitaire({4: 1, 8: 2}.get, 4).find_equilibria("a").plot(tmp_path / "plays.png")
    reports, gains = saved[0].axes
    assert list(reports.lines[0].get_ydata()) == [4, 8]
    assert saved[0].get_figheight() > 0
    assert "iteration" in gains.get_xlabel()
    assert "gain" in gains.get_ylabel()
