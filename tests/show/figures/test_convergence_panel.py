"""The curves, labels, rules and scales of the panels that show a run's error."""

from dataclasses import replace
from math import nan

import numpy as np
import pytest
from numpy.testing import assert_allclose

import vicinal
from tests.show.built_runs import (
    ERRORS,
    ROUNDS,
    TARGETS,
    VALUES,
    X,
    build_error_run,
    build_run,
    draw,
    in_band,
    load,
    quantity,
)
from tests.show.figures.inspection import (
    find_notes,
    read_curves,
    read_key,
    read_levels,
    read_numbers,
    read_zero_level,
)
from vicinal._results.record.measurements.costs import write_costs_by_agent
from vicinal._show.figures.convergence import error_axis_label, find_curve_tolerance, trace_error_line
from vicinal._show.figures.plotted_run import open_runs
from vicinal.interface._run_data.component import Component
from vicinal.mechanisms.proportional.mechanism import ProportionalMarket

PANELS = {
    "one": lambda runs: draw("convergence", runs[0]),
    "several": lambda runs: draw("convergence", *runs),
    "messages": lambda runs: draw("messages", *runs),
    "bands": lambda runs: draw("convergence", *in_band(*runs)),
}
LATE_VALUES = [[nan, 0.0, 3.0], *VALUES[1:]]
ESTIMATE = replace(X, relative=False, scale=4.0, distance="miss")


@pytest.mark.parametrize("panel", PANELS)
def test_a_panel_names_its_error_and_draws_the_common_tolerance(panel):
    runs = [build_error_run(errors, numbers={"tolerance": 0.025}) for errors in ([60, 0.5], [3, 2])]
    axes = PANELS[panel](runs)
    assert axes.get_yscale() == "log"
    assert ("relative" if panel == "one" else "gap") in axes.get_ylabel()
    assert read_levels(axes) == [0.025]
    [entry] = read_key(axes)
    assert read_numbers(entry) == [0.025]
    assert "not guaranteed" not in entry
    assert not find_notes(axes, "messages")


@pytest.mark.parametrize("panel", PANELS)
def test_a_linear_panel_starts_at_zero_and_omits_a_tolerance_that_some_run_lacks(panel):
    axes = PANELS[panel]([build_run(), build_run(numbers={"tolerance": 0.1})])
    bottom, top = axes.get_ylim()
    assert bottom == 0 < max(ERRORS) <= top
    assert read_levels(axes) == []


def test_a_tolerance_without_a_guarantee_says_so():
    [entry] = read_key(draw("convergence", build_run(numbers={"tolerance": 0.1, "guaranteed": False})))
    assert "not guaranteed" in entry


@pytest.mark.parametrize(
    ("errors", "chosen", "scale", "curve"),
    [
        ([51, 0, 0.5], "auto", "log", [[4, 6, 9], [51, 0.05, 0.5]]),
        ([50, 0, 0.5], "auto", "linear", [[4, 6, 9], [50, 0, 0.5]]),
        ([500, 1], "auto", "linear", [[4, 6], [500, 1]]),
        ([0.9, 0.001], "auto", "log", [[4, 6], [0.9, 0.001]]),
        ([51, nan, 0.5], "linear", "linear", [[4, 9], [51, 0.5]]),
        ([3, 2], "log", "log", [[4, 6], [3, 2]]),
    ],
)
def test_errors_that_span_decades_get_a_logarithmic_axis_unless_they_are_counts(errors, chosen, scale, curve):
    axes = draw("convergence", build_error_run(errors), scale=chosen)
    assert (axes.get_yscale(), read_curves(axes)) == (scale, [curve])


@pytest.mark.parametrize(("first", "scale", "count"), [([0, 0], "log", 2), ([0.5, 0], "linear", 2)])
def test_the_first_curve_that_is_not_zero_decides_the_scale(first, scale, count):
    recorded = {"u": np.outer(first, [1, 1, 1]), "v": np.outer([5, 1e-9], [1, 1, 1])}
    axes = draw("convergence", build_run([quantity(name, log=True) for name in recorded], recorded))
    assert (axes.get_yscale(), len(read_curves(axes))) == (scale, count)


def test_an_exact_run_can_be_compared():
    axes = draw("convergence", build_error_run([0, 0]), build_error_run([2, 1]))
    assert [y for _, y in read_curves(axes)] == [[0, 0], [2, 1]]


@pytest.mark.parametrize(
    ("agents", "taxed_rounds", "ends"),
    [
        (3, 2, {"miss": (9, 0.25), "taxes": (6, 1 / 3), "proved": (9, 4), "kW": (9, 4)}),
        (3, 1, {"miss": (9, 0.25), "proved": (9, 4), "kW": (9, 4)}),
        (4, 2, {"miss": (9, 0.25), "kW": (9, 4)}),  # one agent is not recorded
    ],
)
def test_each_curve_that_the_record_determines_is_named_at_its_end(agents, taxed_rounds, ends):
    taxes = np.array(VALUES)
    taxes[taxed_rounds:] = nan
    others = [quantity("tax", money=True), quantity(log=True, distance="proved"), quantity(log=True)]
    axes = draw("convergence", build_run([ESTIMATE, *others], {"x": VALUES, "tax": taxes}, agents=agents))
    assert [(x[-1], y[-1]) for x, y in read_curves(axes)] == list(ends.values())
    assert {word: find_notes(axes, word)[0][0] for word in ends} == ends
    assert axes.get_ylabel() == "miss"


@pytest.mark.parametrize(
    ("first", "synchrony", "rates"),
    [
        (X, "rounds", [0.8]),
        (ESTIMATE, "rounds", [0.7]),
        (X, "free", []),
        (quantity(log=True, relative=False), "rounds", []),
    ],
)
def test_the_observed_rate_is_fitted_or_taken_from_the_result(first, synchrony, rates):
    values = np.ravel(list(TARGETS.values())) + 0.8 ** np.arange(60)[:, None]
    run = build_run([first], {"x": values}, at=range(60), synchrony=synchrony, numbers={"observed_rate": 0.7})
    assert [rate for _, [rate] in find_notes(draw("convergence", run), "observed")] == rates


@pytest.mark.parametrize(
    ("errors", "numbers", "synchrony", "lines"),
    [
        (
            [0, 0.8, 0.5],
            {"second_eigenvalue": 0.5, "contraction_bound": 0.9},
            "rounds",
            [[[6, 9], [0.8, 0.1]]],
        ),
        ([0, 0, 8], {"contraction_bound": 0.5}, "rounds", [[[9, 10], [8, 4]]]),
        ([0, 0], {"contraction_bound": 0.5}, "rounds", []),
        ([2, 1], {"contraction_bound": 1.0}, "rounds", []),
        ([2, 1], {"contraction_bound": 0.5}, "free", []),
    ],
)
def test_a_contraction_in_rounds_is_predicted_from_the_first_positive_error(
    errors, numbers, synchrony, lines
):
    axes = draw("convergence", build_error_run(errors, numbers=numbers, synchrony=synchrony))
    assert [[[x[0], x[-1]], [y[0], y[-1]]] for x, y in read_curves(axes)[1:]] == lines
    assert find_notes(axes, "per round") == [((x[-1], y[-1]), [0.5]) for x, y in lines]


def test_the_rounds_before_all_estimates_are_finite_are_shaded():
    axes = draw("convergence", build_run([ESTIMATE], {"x": LATE_VALUES}, loaded=load("function")))
    assert read_curves(axes) == [[[6, 9], [0.5, 0.25]], [[4], [1]]]  # the second is partial
    assert axes.patches[0].get_bbox().intervalx.tolist() == [4, 6]
    assert read_key(axes) == ["some estimate is not yet recorded or finite", "partial error"]


@pytest.mark.parametrize(
    ("recorded", "synchrony", "error", "points"),
    [
        ("x", "rounds", 0.3, [(19, 0.3)]),
        ("x", "free", 0.3, [(10, 0.3)]),
        ("x", "rounds", None, []),
        ("y", "free", 0.3, []),
    ],
)
def test_estimates_that_stay_infinite_leave_only_the_error_of_the_results(recorded, synchrony, error, points):
    result = {"numbers": {"never_finite": ["a"], "error": error}, "synchrony": synchrony, "rounds": 20}
    line = trace_error_line(build_run([ESTIMATE], {recorded: VALUES}, loaded=load("function"), **result))
    assert list(zip(line.x, line.y, strict=True)) == points


def test_the_error_of_quantities_that_are_derived_or_lack_targets_or_values():
    for run, errors in [
        (build_run([quantity(log=True)], loaded=load("function")), [9, 6, 4]),
        (build_run([quantity(log=True, targets=TARGETS)]), [9, 6, 4]),
        (build_run([quantity(together=True)], components=[]), [9, 8, 7]),
        (build_run([replace(X, scale=8.0)]), list(ERRORS)),
        (build_run([replace(X, name="y", read=lambda record, *_: record.series("x"))]), list(ERRORS)),
        (build_run([quantity("y", log=True)]), []),
        (build_run([quantity(read=lambda record, game, component: None)]), []),
    ]:
        assert trace_error_line(run).y.tolist() == errors


@pytest.mark.parametrize(
    ("mode", "size", "numbers", "unit"),
    [
        ("lockstep", 0, [44], ""),
        ("virtual", 999, [44, 999, 5], "999 B"),
        ("processes", 1000, [44, 1, 5], "kB"),
    ],
)
def test_the_curve_over_messages_ends_with_the_traffic_that_the_mode_counts(mode, size, numbers, unit):
    remaining = [Component(("a", "b"), (), 1, 1, 11, None)]  # one link
    axes = draw(
        "messages", build_run(mode=mode, messages=44, bytes=size, retransmissions=5, components=remaining)
    )
    assert find_notes(axes, unit) == [((20, 0.25), numbers)]
    assert axes.get_xlim()[0] == 0


def test_sent_messages_are_drawn_only_if_every_run_has_counted_them(tmp_path):
    write_costs_by_agent(tmp_path, [("a", np.array([(k, 3, 10) for k in range(11)]))])
    counted = replace(build_run(), directory=tmp_path)
    uncounted = replace(build_run(), directory=tmp_path / "other")
    for other, per_round, word in [(counted, 3, "sent"), (uncounted, 4, "received")]:
        axes = draw("messages", counted, other)
        assert_allclose(read_curves(axes), [[per_round * np.add(ROUNDS, 1), ERRORS]] * 2)
        assert word in axes.get_xlabel()
    assert find_notes(draw("messages", counted), "110 B") == [((30, 0.25), [33, 110])]


def test_a_run_without_quantities_has_a_label_for_its_empty_curve():
    run = build_run([])
    assert error_axis_label(run)
    assert not trace_error_line(run).y.size


def test_an_unfinished_run_does_not_take_the_tolerance_from_its_band():
    unfinished = replace(build_run(recorded={"allocation": VALUES}), ended=False)
    finished = build_run(unfinished.quantities, {"allocation": VALUES}, numbers={"tolerance": 0.1})
    assert read_levels(draw("convergence", *in_band(finished, unfinished))) == [0.1]


def test_every_error_of_zero_lies_at_a_labelled_tick():
    axes = draw("convergence", build_error_run([5, 0, 0.001, 0, 0], at=range(5)))
    assert read_curves(axes) == [[[0, 1, 2, 3, 4], [5, 0.0001, 0.001, 0.0001, 0.0001]]]
    assert read_zero_level(axes) == 0.0001


@pytest.mark.extended("runs a mechanism")
def test_a_bundled_mechanism_that_ends_exactly_has_zero_in_its_last_round(tmp_path):
    result = vicinal.run("consensus-set-er-31", lockstep=True, plot=False, out=tmp_path / "run")
    [[rounds, errors]] = read_curves(draw("convergence", *open_runs([tmp_path / "run"])))
    assert (rounds[-1], errors[-1]) == (result.rounds - 1, 0)
    assert errors[-2] > 0


def test_the_tolerance_of_a_market_is_drawn_as_an_amount():
    run = build_error_run([5, 0.5, 0.001], numbers={"tolerance": 1e-6, "amount_scale": 5000.0})
    assert read_levels(draw("convergence", run)) == [1e-6]  # a user's mechanism may mean anything by it
    assert find_curve_tolerance(replace(run.result, _family=ProportionalMarket())) == pytest.approx(5e-3)
