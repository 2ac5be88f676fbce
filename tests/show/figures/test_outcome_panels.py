"""The bars, grids and charts over periods that show a run's outcome."""

from dataclasses import replace

import numpy as np
import pytest
from matplotlib.figure import Figure
from numpy.testing import assert_allclose

from tests.show.built_runs import build_run, declare_outcome, draw
from tests.show.figures.inspection import read_legend, read_levels, read_notes, read_ticks
from vicinal._show.figures.outcome_panels import list_outcome_panels
from vicinal.interface._run_data.chart import PeriodChart

SHARES = ("allocation", "amounts", (), [3.0, -2.0, 7.0])
PRICES = ("price", "amounts", (), [1.0, 2.0, 3.0])
PAYMENTS = ("fee", "payment", (), [1.0, 2.0, -3.0])
CHANCES = ("chance", "lottery", "uv", [[0.25, 0.75]] * 3)


def with_outcome(*columns, **presentation):
    return build_run(**declare_outcome(*columns, **presentation))


def with_goods(names):
    return with_outcome(("allocation", "amounts", names, np.arange(3.0 * len(names)).reshape(3, -1).tolist()))


def list_titles(*runs, column=None):
    return [title for title, _, _ in list_outcome_panels(runs, (), column)]


def read_bars(axes):
    """Return the height of each tick's bar, and check that the axes show all of it."""
    names = dict(zip(axes.get_xticks(), read_ticks(axes.xaxis), strict=True))
    bars = [path.vertices[:4] for group in axes.collections for path in group.get_paths()]
    assert all(axes.viewLim.contains(*corner) for bar in bars for corner in bar)
    assert read_levels(axes) == [0]
    return {names[round(bar[:, 0].mean())]: 2 * bar[:, 1].mean() for bar in bars}


def test_the_outcome_is_the_first_column_of_numbers_and_the_payments_with_their_units():
    units = {"amount": "kW", "money": "EUR"}
    run = with_outcome(SHARES, PRICES, PAYMENTS, roles={"a": "seller"}, units=units, suppliers=["a"])
    shares, payments = list_titles(run)
    assert all(word in shares for word in ("Allocation", "kW", "suppliers"))
    assert all(word in payments for word in ("EUR", "negative", "suppliers"))
    assert list_titles(with_outcome(SHARES, PRICES, PAYMENTS), column="price") == ["Price"]
    assert list_titles(run, replace(run, ended=False)) == []


def test_up_to_four_goods_have_a_panel_each_and_more_a_grid_for_each_run():
    assert [title[-1] for title in list_titles(with_goods("tuvw"))] == list("tuvw")
    assert list_titles(with_goods("stuvw")) == ["Allocation"]
    assert list_titles(*[with_goods("stuvw")] * 2) == ["run: Allocation"] * 2


@pytest.mark.parametrize(
    ("columns", "bars"),
    [
        ([SHARES], {"a": 3, "Bob": -2, "c": 7}),
        ([("allocation", "amounts", (), [5.0] * 3)], {"a": 5, "Bob": 5, "c": 5}),
        ([("allocation", "amounts", "uv", [[2.0, 6.0]] * 3)], {"u": 2, "v": 6}),
        ([CHANCES, ("winner", "winner", "uv", [1] * 3)], {"u": 0.25, "v": 0.75}),
    ],
)
def test_bars_stand_for_agents_or_for_the_entries_that_all_agents_share(columns, bars):
    assert read_bars(draw("outcome", with_outcome(*columns, labels={"b": "Bob"}))) == bars


def test_public_goods_of_several_runs_are_compared_good_by_good():
    run = with_outcome(("allocation", "amounts", "uv", [[2.0, 6.0]] * 3))
    assert [title[-1] for title in list_titles(run, run)] == ["u", "v"]


def test_a_lottery_of_items_has_a_labelled_grid_on_a_scale_from_0_to_1():
    run = with_outcome(CHANCES, ("item", "choice", "uv", [1, -1, 0]))
    axes = draw("outcome", run)
    assert "item" in list_titles(run)[0]
    assert axes.images[0].get_clim() == (0, 1)
    assert_allclose([frame.get_center() for frame in axes.patches], [[1, 0], [0, 2]])
    assert read_ticks(axes.xaxis) + read_ticks(axes.yaxis) == list("uvabc")
    assert read_notes(axes) == ["25%", "75%"] * 3
    assert [text.get_color() for text in axes.texts] == ["black", "white"] * 3  # a likely cell is dark


def test_a_grid_of_amounts_has_a_colour_bar_over_their_range():
    axes = draw("outcome", with_goods("stuvw"))
    [image] = axes.images
    assert_allclose(image.get_array(), np.arange(15).reshape(3, 5))
    assert (image.colorbar.vmin, image.colorbar.vmax) == (0, 14)
    assert not axes.texts


def test_each_action_has_its_own_colour_which_the_colour_bar_names():
    axes = draw("outcome", with_outcome(("play", "actions", ["wait", "buy", "sell"], [[0, 1], [2]])))
    [image] = axes.images
    ticks = image.colorbar.get_ticks()
    names = dict(zip(ticks, read_ticks(image.colorbar.ax.yaxis), strict=True))
    assert [list(map(names.get, row)) for row in image.get_array().tolist()] == [
        ["wait", "buy"],
        ["sell", None],
    ]
    assert_allclose(image.norm(ticks), [1 / 6, 3 / 6, 5 / 6])  # the middles of three stripes
    assert axes.get_xlabel() == "stage"


def test_a_crowded_lottery_labels_some_columns_and_has_a_colour_bar_instead_of_numbers():
    run = with_outcome(("chance", "lottery", map(str, range(20)), [[0.05] * 20]))
    [(_, inches, draw_grid)] = list_outcome_panels([run], ())
    axes = Figure(figsize=(2, 2)).subplots()
    draw_grid(axes, inches)
    assert 1 < len(axes.get_xticks()) < 20
    assert read_ticks(axes.xaxis) == list(map(str, axes.get_xticks()))
    assert axes.images[0].colorbar is not None


def test_a_lottery_of_many_agents_is_taller_and_has_a_colour_bar_instead_of_numbers():
    run = with_outcome(CHANCES)
    [(_, usual_inches, _)] = list_outcome_panels([run], ())
    run.result.numbers["chance"] = {str(k): [0.5, 0.5] for k in range(40)}
    [(_, inches, draw_grid)] = list_outcome_panels([run], ())
    axes = Figure().subplots()
    draw_grid(axes, 1.0)
    assert inches > usual_inches
    assert axes.images[0].colorbar is not None


def test_a_chart_over_periods_names_its_layers_its_unit_and_its_times():
    times = ["06:00", "07:00"]
    chart = PeriodChart(
        "plan", "", "kW", {"sun": [2, 3], "_car": [0.5, -0.5]}, {"net": [2.5, 2.5]}, times=times
    )
    axes = draw("plan", build_run(charts=[chart]))
    assert axes.patches[1].get_data().values.tolist() == [2.5, -0.5]
    assert read_legend(axes) == ["sun", "_car", "net"]
    assert (axes.get_xlabel(), axes.get_ylabel()) == ("time", "kW")
    assert (axes.get_xticks().tolist(), read_ticks(axes.xaxis)) == ([0, 1], times)
