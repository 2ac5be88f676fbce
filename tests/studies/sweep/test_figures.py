"""Test what ``plot_sweep`` draws for made-up rows."""

from unittest.mock import Mock

import pyarrow as pa
import pytest

import vicinal
from tests.show.figures.inspection import (
    list_run_lines,
    read_caption,
    read_headline,
    read_legend,
    read_levels,
    read_notes,
    read_ticks,
)
from vicinal._show.figures.canvas import make_figure_style
from vicinal._studies.sweep.plotting.curve_figure import build_curve_figure
from vicinal._studies.sweep.plotting.figure import build_metric_figure
from vicinal._studies.sweep.plotting.key_roles import MAX_COLOURS
from vicinal._studies.sweep.plotting.statistics import summarise_by_parameters


def row(parameters=(), columns=(), **more):
    return {"cell": 0, **dict(parameters), "seed": 0, "error": None, "kept": True, **dict(columns), **more}


def plot(rows, metrics=None, **options):
    columns = {name: [one.get(name) for one in rows] for row in rows for name in row}
    return vicinal.plot_sweep(pa.table(columns), metrics, **options)


def means(axes):
    return [line.get_xydata().tolist() for line, _, _ in axes.containers]


def test_the_chosen_key_is_on_the_axis_and_the_other_names_the_lines():
    rows = [row({"a.size": n, "graph": g}, y=n * y) for n in (3, 5) for g, y in (("ring", 1), ("star", 2))]
    (by_size,) = plot(rows, "y").axes
    assert (by_size.get_xlabel(), means(by_size)) == ("a.size", [[[3, 3], [5, 5]], [[3, 6], [5, 10]]])
    (by_graph,) = plot(rows, "y", x="graph").axes
    assert means(by_graph) == [[[0, 3], [1, 6]], [[0, 5], [1, 10]]]
    assert read_ticks(by_graph.xaxis) == ["ring", "star"]
    assert by_graph.get_xlim()[0] < 0 < 1 < by_graph.get_xlim()[1] < 2
    assert read_legend(by_graph) == ["size = 3", "size = 5"]
    assert not any(text.get_parse_math() for text in by_graph.get_legend().texts)


@pytest.mark.parametrize(
    ("values", "scale", "expected"),
    [
        ([0.01, 100.0], "auto", ("log", "log")),
        ([0.0, 100.0], "auto", ("linear", "linear")),
        ([1.0, 2.0], "log", ("linear", "log")),
    ],
)
def test_positive_values_over_decades_get_a_logarithmic_axis(values, scale, expected):
    (axes,) = plot([row({"k": x}, y=x) for x in values], "y", scale=scale).axes
    assert (axes.get_xscale(), axes.get_yscale(), axes.get_legend()) == (*expected, None)


@pytest.mark.parametrize("count", [MAX_COLOURS, MAX_COLOURS + 1])
def test_a_figure_says_if_it_omits_lines(count):
    (axes,) = plot([row({"k": 1, "m": m}, y=m or None) for m in range(count)], "y").axes
    assert len(axes.containers) == MAX_COLOURS
    assert [f"of {count}" in text for text in read_notes(axes.figure)].count(True) == count - MAX_COLOURS


def test_a_metric_that_no_run_has_is_called_missing():
    figure = vicinal.plot_sweep(
        pa.table(
            {"cell": [0, 1], "seed": [0, 1], "y": [None] * 2, "error": ["crashed"] * 2, "kept": [None] * 2}
        ),
        "y",
    )
    assert len(figure.axes[0].texts) == 1
    assert "over 2 seeds" in read_headline(figure)


def test_the_title_counts_the_runs_that_failed_a_check_or_raised_an_error():
    rows = [row(y=1), row(seed=1, y=2, kept=False), row(seed=2, kept=None, error="crashed")]
    assert read_headline(plot(rows, "y")).endswith("; 2 of 3 runs failed")


def test_a_cross_above_the_panel_marks_each_mean_that_leaves_out_runs():
    cells = [(1, 5), (1, 5), (2, 5), (2, None), (3, None), (3, None)]
    rows = [row({"k": k, "m": m}, seed=n % 2, y=y, z=1) for m in range(3) for n, (k, y) in enumerate(cells)]
    figure = plot(rows, ["y", "z"])
    partial, complete = ([line for line in axes.lines if line.get_marker() == "x"] for axes in figure.axes)
    assert ([list(line.get_xdata()) for line in partial], complete) == ([[2, 3]] * 3, [])
    heights = {line.get_transform().transform(line.get_xydata())[0, 1] for line in partial}
    assert [figure.axes[0].bbox.y1 < height for height in heights] == [True] * 3
    assert ["left out" in axes.get_ylabel() for axes in figure.axes] == [True, False]
    assert "1 to 2 seeds" in read_headline(figure)


@pytest.mark.parametrize(
    ("columns", "first"),
    [
        ({"rounds": 1, "messages": 1, "rounds_to_tolerance": 1}, "distance"),
        ({"rounds": 1, "messages": 1, "rounds_to_tolerance": None, "has expected answer": True}, "distance"),
        ({"rounds_to_tolerance": 1, "has expected answer": True}, "observed_rate"),
        ({"rounds": None, "messages": 1}, "bytes"),
        ({"messages": 1}, "rounds"),
    ],
)
def test_the_first_missing_default_metric_depends_on_the_kind_of_run(columns, first):
    with pytest.raises(vicinal.UserError, match=f"^metric {first}:"):
        plot([row((), columns), row(error="crashed")])


def test_a_metric_takes_precedence_over_a_recorded_number_of_its_name():
    panels = plot([row((), {"gain": 1, "recorded.gain": 2, "recorded.loss": 3})], ["gain", "loss"]).axes
    assert list(map(means, panels)) == [[[[0, 1]]], [[[0, 3]]]]


def test_a_figure_is_saved_on_request_and_shows_itself_in_notebooks(monkeypatch):
    save = Mock()
    monkeypatch.setattr("vicinal._show.figures.canvas.save_figure", save)
    figure = plot([row(y=1)], "y", out="y.pdf", headline=False)
    assert save.call_args.args[:2] == (figure, "y.pdf")
    assert callable(figure._repr_png_)
    assert read_headline(figure) == ""


def error_curve(values=(4.0, 2.0), label="error", tolerance=0.5):
    return {"curve.error": values, "curve.rounds": [0, 1], "curve.label": label, "curve.tolerance": tolerance}


def recorded_curve(name, values=(4.0, 2.0), x="rounds"):
    return {"curve.error": None, f"curve.value.{name}": values, f"curve.{x}.{name}": [0, 1]}


@pytest.mark.parametrize(
    ("columns", "options", "cause"),
    [
        ([{"y": 1}], {"metrics": "gain"}, "gain=True"),
        ([{"y": 1}], {"metrics": "verdict"}, "metric verdict"),
        ([{"y": 1}], {"metrics": "seed"}, "metric seed"),
        ([{"y": 1}], {"metrics": "y", "x": "size"}, "x size"),
        ([{"y": 1}], {"metrics": "y", "interval": "normal"}, "interval normal"),
        ([{"y": 1}], {"x": "rounds"}, "curves=True"),
        ([{"curve.error": None}], {"x": "rounds"}, "no run recorded"),
        ([error_curve()], {"metrics": "curve.error"}, "metric curve.error"),
        ([error_curve(), {}], {"x": ["rounds", "bytes"]}, "1 of 2 runs have no bytes"),
        ([recorded_curve("p") | recorded_curve("q", x="seconds")], {"x": "rounds"}, "no rounds"),
        ([error_curve(label="apples"), error_curve(label="pears")], {"x": "rounds"}, "apples.*pears"),
        ([recorded_curve("p"), recorded_curve("p", [1, -1])], {"x": "rounds", "scale": "log"}, "negative"),
        ([error_curve()] * (MAX_COLOURS + 1), {"x": "rounds"}, "combinations"),
    ],
)
def test_a_figure_that_the_rows_cannot_give_is_refused(columns, options, cause):
    with pytest.raises(vicinal.UserError, match=cause):
        plot([row({"k": k}, own) for k, own in enumerate(columns)], **options)


def test_a_table_without_rows_or_without_seeds_is_refused():
    table = pa.Table.from_pylist([row(y=1)])
    for wrong in (table.slice(0, 0), table.drop_columns("seed")):
        with pytest.raises(vicinal.UserError, match="at least one row"):
            vicinal.plot_sweep(wrong, "y")


def medians(axes):
    return [list(line.get_ydata()) for line in list_run_lines(axes)]


@pytest.mark.parametrize(("second_tolerance", "levels"), [(0.5, [0.5]), (0.25, [])])
def test_label_and_tolerance_are_those_that_the_finished_runs_share(second_tolerance, levels):
    rows = [
        row((), error_curve([4.0, 1.0])),
        row((), error_curve([6.0, 2.0], tolerance=second_tolerance)),
        row((), error_curve([5.0, 9.0], "a guess", None), error="crashed", kept=None),
        row(),
    ]
    figure = plot(rows, x="rounds")
    (axes,) = figure.axes
    assert (axes.get_ylabel(), medians(axes)) == ("error", [[5, 2]])
    assert "round" in axes.get_xlabel()
    assert read_levels(axes) == levels
    assert read_legend(figure) == ["all runs (1 of 4 failed, 1 without a curve)"]


def test_without_an_error_each_recorded_number_is_drawn_against_an_axis_that_it_has():
    loss = recorded_curve("loss", [0.5, 0.0], "seconds")
    rows = [row((), loss | recorded_curve("size", x="seconds") | {"curve.value.unused": None}), row((), loss)]
    del rows[1]["curve.error"]
    figure = build_curve_figure(
        rows, [], [], make_figure_style(None, None, None, headline=False, scale="log")
    )
    assert [medians(axes)[0][0] for axes in figure.axes] == pytest.approx([0.5, 4])
    assert [read_caption(axes) for axes in figure.axes] == ["", ""]
    assert "1 without" in read_legend(figure)[0]


@pytest.mark.parametrize(
    ("functions", "names"), [(["m:f", "m:g"], ["f", "g"]), (["m:f", "n:f"], ["m:f", "n:f"])]
)
def test_names_in_the_legend_are_shortened_only_while_they_differ(functions, names):
    keys = [{"mechanism.function": f, "a.k": n, "b.k": n, "b.m": n} for n, f in enumerate(functions)]
    legend = read_legend(plot([row(values, error_curve()) for values in keys], x="rounds"))
    assert legend == [f"{name}, a.k = {n}, b.k = {n}, m = {n}" for n, name in enumerate(names)]


def test_the_commands_figure_has_the_means():
    summary = summarise_by_parameters([row({"k": 2}, y=3), row({"k": 2}, y=6)], ["k"], ["y"], "student")
    figure = build_metric_figure("demo", summary, ["k"], ["y"], "student", make_figure_style())
    assert means(figure.axes[0]) == [[[2, 4.5]]]
