"""Test the figures of studies, on tables whose numbers are known: joined tables, sizes, shares and means."""

import numpy as np
import pytest

import vicinal
from tests.show.figures.inspection import read_caption, read_headline, read_legend
from vicinal._studies.sweep.plotting.statistics import estimate_share

pd = pytest.importorskip("pandas")
pytest.importorskip("matplotlib")


def build_table(rounds, *, agents=4, first_seed=0, keys=None, **columns):
    """Return the table of a sweep with a row for each of these numbers of rounds."""
    seeds = range(first_seed, first_seed + len(rounds))
    table = {"cell": range(len(rounds)), **(keys or {}), "seed": seeds, "rounds": rounds, "agents": agents}
    return pd.DataFrame(table | {"kept": True, "verdict": "kept", "error": None, "hash": "0"} | columns)


def build_study(rounds_by_size):
    """Return one sweep over ``graph`` and ``n``, with two seeds. A star has one agent more than n."""
    tables = [
        build_table([x - 1, x + 1], agents=n + (graph == "star"), keys={"graph": graph, "n": n})
        for (graph, n), x in rounds_by_size.items()
    ]
    return pd.concat(tables, ignore_index=True).assign(cell=lambda table: table.index)


def read_lines(figure):
    """Return each line's label with its points."""
    bars = figure.axes[0].containers
    return {bar.get_label(): [tuple(point) for point in bar.lines[0].get_xydata()] for bar in bars}


SMALL, LARGE = build_table([10, 20]), build_table([100, 200], agents=12)
STUDY = build_study({("ring", 8): 30, ("ring", 4): 10, ("ring", 16): 90, ("star", 4): 2, ("star", 8): 3})


@pytest.mark.parametrize("x", [None, "n", "agents"])
@pytest.mark.parametrize(
    "table",
    [
        pd.concat([SMALL.assign(n=4), LARGE.assign(n=12)]).assign(ratio=lambda table: table.rounds / 7),
        pd.concat({4: SMALL, 12: LARGE}, names=["n"]),
        pd.concat([SMALL.assign(n=4), LARGE.assign(n=12)]).assign(bin=lambda table: pd.cut(table.rounds, 2)),
    ],
    ids=["beside a result", "index", "beside intervals"],
)
def test_an_added_column_tells_joined_tables_apart(table, x, caplog):
    figure = vicinal.plot_sweep(table, "rounds", x=x)
    assert read_lines(figure) == {"all runs": [(4, 15), (12, 150)]}
    assert "over 2 seeds" in read_headline(figure)
    assert not caplog.text


def test_tables_with_different_seeds_are_one_study_unless_x_tells_them_apart(caplog):
    table = pd.concat([SMALL.assign(day=1), LARGE.assign(day=2, seed=[2, 3])])
    assert read_lines(vicinal.plot_sweep(table, "rounds", x="day")) == {"all runs": [(1, 15), (2, 150)]}
    assert not caplog.text
    assert read_lines(vicinal.plot_sweep(table, "rounds")) == {"all runs": [(0, 82.5)]}
    assert "although they differ in day" in caplog.text


def test_a_kind_gets_its_line_even_if_the_sizes_alone_differ():
    parts = [("ring", 4), ("ring", 8), ("star", 5), ("star", 9)]
    table = pd.concat([build_table([n, n]).assign(kind=kind, n=n) for kind, n in parts])
    lines = {"kind = ring": [(4, 4), (8, 8)], "kind = star": [(5, 5), (9, 9)]}
    assert read_lines(vicinal.plot_sweep(table, "rounds")) == lines


def test_pooled_rows_get_a_notice_and_are_not_called_seeds(caplog):
    table = pd.concat([SMALL, LARGE]).assign(ratio=lambda table: table.rounds / 7)
    assert "over 4 runs" in read_headline(vicinal.plot_sweep(table, "rounds"))
    assert "2 of 4 rows have the same seed" in caplog.text


@pytest.mark.parametrize(
    "table",
    [build_table([1, 2, 3, 10]), pd.concat([build_table([1, 2]), build_table([3, 10], first_seed=2)])],
)
def test_a_column_that_is_computed_from_results_splits_no_seeds(table, caplog):
    figure = vicinal.plot_sweep(table.assign(is_slow=table.rounds > 5), "rounds")
    assert read_lines(figure) == {"all runs": [(0, 4)]}
    assert not caplog.text


def test_each_graph_gets_a_line_over_ascending_sizes():
    ring = [(4, 10), (8, 30), (16, 90)]
    assert read_lines(vicinal.plot_sweep(STUDY, "rounds")) == {"ring": ring, "star": [(4, 2), (8, 3)]}
    by_agents = vicinal.plot_sweep(STUDY, "rounds", x="agents")
    assert read_lines(by_agents) == {"ring": ring, "star": [(5, 2), (9, 3)]}


def test_a_key_that_leaves_the_size_alone_keeps_its_lines():
    tables = [build_table([n * p], agents=n, keys={"p": p, "n": n}) for p in (1, 2) for n in (4, 8)]
    lines = read_lines(vicinal.plot_sweep(pd.concat(tables), "rounds", x="agents"))
    assert lines == {"p = 1": [(4, 4), (8, 8)], "p = 2": [(4, 8), (8, 16)]}


def test_a_run_with_an_error_has_not_passed_although_it_has_counted_no_agents(caplog):
    table = STUDY[STUDY.graph == "ring"].astype({"kept": object, "agents": float})
    table.loc[[0, 4, 5], ["kept", "agents", "error"]] = [None, None, "ValueError"]
    assert read_lines(vicinal.plot_sweep(table, "passed", x="agents")) == {"ring": [(8, 0.5), (4, 1)]}
    assert "2 of 6 rows have no value of agents" in caplog.text


def test_a_record_that_is_called_passed_keeps_its_name():
    table = build_table([1, 1], **{"recorded.passed": [3.0, 5.0]})
    assert read_lines(vicinal.plot_sweep(table, "passed")) == {"all runs": [(0, 4)]}
    assert read_lines(vicinal.plot_sweep(table, "kept")) == {"all runs": [(0, 1)]}


@pytest.mark.parametrize(("successes", "runs"), [(0, 1), (0, 5), (3, 10), (7, 7)])
def test_the_interval_of_a_share_is_that_of_scipy(successes, runs):
    interval = pytest.importorskip("scipy.stats").binomtest(successes, runs).proportion_ci(method="wilson")
    estimate = estimate_share(successes, runs)
    assert (estimate.low, estimate.high) == pytest.approx(tuple(interval), abs=1e-12)


def build_curves(*errors):
    curves = {"curve.rounds": [[0, 1, 2]] * len(errors), "curve.error": errors}
    return build_table([3] * len(errors), **curves, **{"curve.label": "error", "curve.tolerance": None})


def read_middle_line(figure):
    (line,), _ = figure.axes[0].get_legend_handles_labels()
    return line.get_ydata()


def test_a_curve_is_the_median_unless_the_mean_is_asked_for():
    table = build_curves([1.0, 1.0, 1.0], [2.0, 1.0, 1.0], [9.0, 4.0, 1.0])
    assert read_middle_line(vicinal.plot_sweep(table, x="rounds")) == pytest.approx([2, 1, 1])
    figure = vicinal.plot_sweep(table, x="rounds", center="mean")
    assert read_middle_line(figure) == pytest.approx([4, 2, 1])
    assert read_caption(figure.axes[0]) == "mean and range of 3 runs"


def test_a_mean_curve_ends_where_a_run_leaves_the_axis():
    table = build_curves([5.0, 1.0, 1.0], [3.0, 5.0, 1e200])
    line = read_middle_line(vicinal.plot_sweep(table, x="rounds", center="mean"))
    assert line == pytest.approx([4, 3, np.nan], nan_ok=True)


def test_curves_of_joined_tables_get_a_line_each():
    table = pd.concat([build_curves([n, 1.0, 1.0]).assign(n=n) for n in (4, 12)])
    assert read_legend(vicinal.plot_sweep(table, x="rounds")) == ["n = 4", "n = 12"]


@pytest.mark.parametrize(
    ("table", "arguments", "message"),
    [
        (SMALL, {"metrics": "rounds", "x": "n"}, "x n: expected one of agents"),
        (SMALL, {"metrics": "rounds", "center": "median"}, "metrics are drawn as means"),
        (build_curves("[1. 1. 1.]"), {"x": "rounds"}, "curve.error holds text.*to_parquet"),
    ],
)
def test_an_error_names_its_cause(table, arguments, message):
    with pytest.raises(vicinal.UserError, match=message):
        vicinal.plot_sweep(table, **arguments)


def test_a_narrow_figure_has_room_for_its_labels_and_keeps_dollars_as_text():
    table = STUDY.rename(columns={"n": "in $ or_$"}).astype({"rounds": float})
    table.loc[0, "rounds"] = None  # which lengthens the label
    figure = vicinal.plot_sweep(table, ["rounds", "kept"], x="agents", width="column")
    figure.draw_without_rendering()
    for axes in figure.axes:
        assert axes.yaxis.label.get_window_extent().height <= axes.get_window_extent().height
    figure = vicinal.plot_sweep(table, "rounds")
    figure.draw_without_rendering()
    assert figure.axes[0].get_xlabel().startswith("in $ or_$")


def finish(config):
    yield vicinal.Say(1, record={"informed": 1.0})
    return 1


async def finish_at_once(node):
    return 1


@pytest.mark.parametrize("agent", [finish, finish_at_once])
@pytest.mark.parametrize("expected", [None, 1])
def test_a_share_does_not_say_passed_if_nothing_was_checked(agent, expected, caplog):
    table = vicinal.sweep([(0, 1)], agent, expected=expected, out=False)
    share, mean = vicinal.plot_sweep(table, ["kept", "mean"]).axes
    assert ("passed" in share.get_ylabel()) == (expected is not None)
    assert ("without expected=" in caplog.text) == (expected is None)
    assert "returned values" in mean.get_ylabel()


def test_an_unknown_metric_gets_the_columns_with_values_and_the_way_to_records():
    with pytest.raises(
        vicinal.UserError, match=r"price: expected one of rounds, agents, kept\..*curves=True"
    ):
        vicinal.plot_sweep(SMALL.assign(price_error=None), "price")


def test_curves_of_runs_that_all_raised_quote_the_error():
    with pytest.raises(vicinal.UserError, match="every run failed; the first: TypeError"):
        vicinal.plot_sweep(build_curves(None).assign(error="TypeError"), x="rounds")


def test_a_point_beneath_another_is_drawn_larger():
    table = build_study({("ring", 4): 10, ("ring", 8): 30, ("star", 4): 10, ("star", 8): 12})
    axes = vicinal.plot_sweep(table, "rounds").axes[0]
    (enlarged,) = (marks for marks in axes.collections if hasattr(marks, "get_sizes"))
    assert enlarged.get_offsets().tolist() == [[4, 10]]
    assert enlarged.get_sizes()[0] > axes.lines[0].get_markersize() ** 2


@pytest.mark.parametrize("scale", ["linear", "log"])
def test_sizes_have_the_scale_of_the_values_so_that_powers_keep_their_shape(scale):
    axes = vicinal.plot_sweep(STUDY[STUDY.graph == "ring"], "rounds", scale=scale).axes[0]
    assert axes.get_xscale() == scale
    assert ["log scale" in label for label in (axes.get_xlabel(), axes.get_ylabel())] == [scale == "log"] * 2


@pytest.mark.parametrize(("metric", "low"), [("rounds", 0), ("welfare", 15 - 63.531)])
def test_the_bar_of_a_count_ends_at_zero(metric, low):
    """For 10 and 20, Student's interval reaches 12.706 * 5 to either side of 15."""
    (bar,) = vicinal.plot_sweep(SMALL.assign(welfare=[10.0, 20.0]), metric).axes[0].containers
    assert bar.lines[2][0].get_segments()[0][:, 1] == pytest.approx([low, 15 + 63.531], abs=1e-3)


def test_the_diameter_of_a_graph_with_islands_says_what_it_covers():
    table = vicinal.sweep([(0, 1), (1, 2), (3, 4)], finish, lockstep=True, out=False)
    assert "connected part" in vicinal.plot_sweep(table, "diameter").axes[0].get_ylabel()
