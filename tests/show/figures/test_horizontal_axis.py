"""The limits, ticks, labels and phases of the horizontal axis that a figure's curves share."""

from dataclasses import replace

import numpy as np
import pytest

from tests.show.built_runs import VALUES, X, build_run, draw, in_band, load, quantity
from tests.show.figures.inspection import find_notes, read_curves, read_legend, read_numbers, read_ticks
from vicinal._results.record.measurements.costs import write_costs_by_agent
from vicinal._show.figures import horizontal_axis
from vicinal._show.figures.convergence import trace_error_line
from vicinal._show.figures.figure import build_figure
from vicinal._show.figures.horizontal_axis import explain_missing_axis, parse_axes, place_on_axis
from vicinal.errors import UserError

GAP = [np.nan] * 3


def with_initial_values():
    recorded = {"initial.x": [VALUES[0], GAP, GAP], "x": VALUES, "y": [GAP, VALUES[0], GAP]}
    return build_run([X, quantity("y")], recorded, loaded=load("function", "mechanism.record_initial=true"))


def with_async_agents(mode, **fields):
    return build_run(loaded=load("async"), mode=mode, synchrony="free", **fields)


def read_rules(axes):
    return [line.get_xdata()[0] for line in axes.lines if line.get_transform() is axes.get_xaxis_transform()]


def assert_ticks_are_true(axes, per_unit=1.0):
    written = [number for text in read_ticks(axes.xaxis) for number in read_numbers(text)]
    assert written == pytest.approx(per_unit * axes.get_xticks())


def test_the_panels_of_a_run_shade_its_setup():
    top, messages, bottom = build_figure([build_run()], ["convergence", "messages", "x"]).axes
    for axes in (top, bottom):
        assert axes.get_xlim() == (0, 10)
        assert [patch.get_bbox().intervalx.tolist() for patch in axes.patches] == [[0, 4]]
    assert bottom.get_xlabel() == "round (grey: setup)"
    assert messages.get_xlim()[1] >= 40


def test_a_short_unfinished_run_claims_neither_a_setup_nor_a_stop():
    axes = draw("x", replace(build_run(recorded={"x": VALUES[:2]}, at=[0, 1], rounds=2), ended=False))
    assert axes.get_xlim() == (0, 1)
    assert_ticks_are_true(axes)
    assert not find_notes(axes, "stop") + find_notes(axes, "setup")


def test_closing_rounds_are_not_counted_as_setup():
    run = build_run()
    run.result.family._count_closing_rounds = lambda numbers: 2
    assert run.first_round_after_setup == 11 - 7 - 2


def test_an_asynchronous_run_has_ticks():
    assert draw("x", build_run(synchrony="free")).get_xlabel().startswith("tick")


def test_a_comparison_covers_all_rounds_and_shows_no_phases():
    axes = draw("x", build_run(rounds=30, synchrony="free", mode="virtual"), with_initial_values())
    assert axes.get_xlim() == (-1, 29)
    assert [x for x, _ in read_curves(axes)] == [[4, 6, 9], [-1, 4, 6, 9]]
    assert all(word in axes.get_xlabel() for word in ("round", "tick", "setup"))
    assert not [*read_rules(axes), *axes.patches, *axes.texts]
    assert read_legend(axes) == ["run", "run"]


def test_setup_ends_with_the_first_plotted_value_or_earlier_if_the_result_says_so():
    recorded = {"x": [GAP, *VALUES[1:]], "y": VALUES}
    for run, expected in [
        (build_run([X, quantity("y"), quantity("absent")], recorded, play_rounds=1), 4),
        (build_run([X, replace(X, name="y", log=True)], recorded, play_rounds=1), 4),
        (build_run([X, quantity("y", log=True)], recorded, play_rounds=1), 6),
        (replace(build_run(recorded=recorded), ended=False), 6),
        (build_run(play_rounds=9), 2),
        (build_run(play_rounds=9, synchrony="free"), 4),
        (with_initial_values(), 0),
        (build_run(at=[-1, 0, 1], synchrony="free"), 0),
    ]:
        assert run.first_round_after_setup == expected


@pytest.mark.parametrize(
    ("mode", "legend"),
    [("virtual", ["run", "run"]), ("processes", ["run (virtual time)", "run (real time)"])],
)
def test_the_samples_of_async_agents_are_labelled_in_seconds_of_a_named_clock(mode, legend):
    drawn = build_figure([with_async_agents("virtual"), with_async_agents(mode, rounds=24)], ["x", "graph"])
    axes = drawn.axes[0]
    assert axes.get_xlim() == (0, 23)
    assert_ticks_are_true(axes, 0.5)
    assert "seconds" in axes.get_xlabel()
    assert ("clock" in axes.get_xlabel()) == (mode == "processes")
    assert read_legend(drawn) == legend


def test_virtual_and_real_seconds_are_refused_only_on_a_common_axis():
    runs = [with_async_agents("virtual", label="one"), build_run(mode="processes", label="other")]
    with pytest.raises(UserError, match="one has virtual seconds and other real"):
        build_figure(runs, ["graph", "x"])
    assert len(build_figure(runs, ["graph"]).axes) == 1


def test_bands_of_async_agents_stand_at_their_seconds():
    axes = draw("x", *in_band(with_async_agents("processes", at=[0, 1, 2])))
    assert read_curves(axes) == [[[0, 0.5, 1], [3, 1, 1]]]
    assert axes.get_xlabel() == "real seconds"
    assert_ticks_are_true(axes)


def test_a_short_band_has_ticks_only_at_whole_rounds():
    assert_ticks_are_true(draw("x", *in_band(build_run(at=[0, 1, 2]))))


@pytest.mark.parametrize(("synchrony", "seconds"), [("rounds", [1, 3, 6]), ("free", [0, 1, 2, 3, 5, 6])])
def test_only_common_rounds_wait_for_the_slowest_agent(synchrony, seconds):
    run = build_run(mode="processes", synchrony=synchrony)
    delayed = replace(run.record, time=run.record.time + (run.record.agent == 1))
    assert trace_error_line(place_on_axis(replace(run, record=delayed), "seconds")).x.tolist() == seconds


def test_a_run_without_a_record_has_an_empty_curve_in_seconds():
    assert not trace_error_line(place_on_axis(build_run(recorded={}, mode="processes"), "seconds")).x.size


def test_panels_of_bands_share_an_axis_that_covers_all_their_rounds():
    top, bottom = build_figure(in_band(with_initial_values()), ["x", "y"]).axes
    assert top.get_xlim() == bottom.get_xlim() == (-1, pytest.approx(9.5, abs=0.5))
    assert not read_rules(top)
    assert bottom.get_xlabel() == "round"


@pytest.mark.parametrize(("tick", "last", "end"), [(0.5, 0, 1.0), (0.001, 9, 0.009)])
def test_an_axis_of_seconds_fits_a_brief_run_and_is_never_empty(tick, last, end):
    run = build_run(
        recorded={"x": VALUES[:1]}, at=[last], loaded=load("async", f"synchrony.tick={tick}"), mode="virtual"
    )
    assert draw("x", run, x=["seconds"]).get_xlim() == (0, pytest.approx(end, rel=0.1))


def test_each_further_axis_repeats_the_curves_but_not_the_graph(tmp_path):
    write_costs_by_agent(tmp_path, [("a", np.array([(k, 3, 10) for k in range(11)]))])
    run = replace(build_run(loaded=load("function"), numbers={"contraction_bound": 0.5}), directory=tmp_path)
    rounds, _, sizes = build_figure([run], ["convergence", "graph"], x=["rounds", "bytes"]).axes
    assert [(x[0], x[-1]) for x, _ in read_curves(rounds)] == [(4, 9), (4, 9)]
    assert [x for x, _ in read_curves(sizes)] == [[50, 70, 100]]  # a rate per round has no line here
    assert (rounds.get_xlim(), sizes.get_xlim()) == ((0, 10), (0, pytest.approx(105, abs=5)))
    assert "bytes" in sizes.get_xlabel()
    assert sizes.xaxis.get_major_formatter()(2000) == "2 kB"


def test_which_kind_of_agents_has_which_axis():
    axes = ("rounds", "messages", "bytes", "seconds")
    for kind, expected in {
        "function": axes,
        "mechanism": ("rounds", "seconds"),
        "async": ("seconds",),
    }.items():
        assert tuple(x for x in axes if not explain_missing_axis(load(kind), x, lockstep=False)) == expected
    with pytest.raises(UserError, match="no bytes"):
        place_on_axis(build_run(loaded=load("function")), "bytes")


@pytest.mark.parametrize(("limit", "needs_faults"), [(3, True), (4, False)])
def test_a_run_that_is_in_lockstep_for_its_size_is_told_how_to_get_seconds(monkeypatch, limit, needs_faults):
    monkeypatch.setattr(horizontal_axis, "LOCKSTEP_MIN_AGENTS", limit)
    assert ("[faults]" in explain_missing_axis(load(), "seconds", lockstep=True)) == needs_faults


def test_axes_are_named_singly_or_in_a_list():
    assert parse_axes("bytes") == parse_axes(["bytes", "bytes"]) == ("bytes",)
    with pytest.raises(UserError, match="x 3"):
        parse_axes(3)
