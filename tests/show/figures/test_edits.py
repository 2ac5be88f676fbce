"""The edits of a returned figure that ``help(vicinal.plot)`` promises."""

import asyncio
import pickle
from dataclasses import replace

import matplotlib.style
import numpy as np
import pyarrow as pa
import pytest
from matplotlib.colors import to_hex, to_rgb

import vicinal
from tests.show.built_runs import X, build_error_run, build_run, in_band, quantity
from tests.show.figures.inspection import (
    list_layout_faults,
    read_caption,
    read_drawn_texts,
    read_key,
    read_legend,
    read_pointers,
    read_ticks,
    read_title,
    read_zero_level,
)
from vicinal._show.figures.canvas import make_figure_style
from vicinal._show.figures.figure import build_figure

pytestmark = pytest.mark.extended("lays out a figure")

ERRORS = build_error_run([1, 0.1, 0], numbers={"tolerance": 1e-3})
PAIR = [replace(ERRORS, label=label) for label in ("slow", "$fast^$")]


def plot(runs, *what, x=(), scale="auto", width="column"):
    return build_figure(runs, what, look=make_figure_style(width, scale=scale), x=x)


def plot_means():
    rows = [
        {"cell": 0, "size": size, "step": step, "seed": 0, "error": None, "kept": True, "distance": distance}
        for size, distance in ((3, 0.0), (5, 0.5))
        for step in (1, 2)
    ]
    return vicinal.plot_sweep(pa.Table.from_pylist(rows), "distance", scale="log", width="column")


FIGURES = {
    "run": lambda: plot([ERRORS], "convergence", "gap", scale="log"),
    "comparison": lambda: plot(PAIR, "convergence", scale="log"),
    "bands": lambda: plot(in_band(*PAIR, *PAIR), "convergence", scale="log"),
    "means": plot_means,
}


@pytest.mark.parametrize("kind", FIGURES)
def test_the_authors_titles_replace_the_panels_and_cover_nothing(kind):
    figure = FIGURES[kind]()
    axes = figure.axes[0]
    caption = read_caption(axes)
    axes.set(title="Flooding on a ring")
    figure.suptitle("A study\nin two lines")
    assert list_layout_faults(figure) == []
    assert (read_title(axes), read_caption(axes), axes.get_title()) == ("", caption, "Flooding on a ring")


def test_the_author_may_have_a_title_on_the_left_beside_one_in_the_centre():
    [axes] = plot(PAIR, "convergence").axes
    assert read_title(axes) == "Convergence"
    axes.set_title("(a)", loc="left")
    axes.set_title("Flooding")
    assert read_title(axes) == "(a)"
    assert list_layout_faults(axes.figure) == []


def test_the_authors_labels_may_hold_formulas():
    [axes] = plot([ERRORS], "gap", x=["rounds"]).axes
    texts = [axes.set_xlabel("$k$"), axes.set_ylabel("$x_k$"), axes.set_title("$x$", loc="left")]
    assert all(text.get_parse_math() for text in texts)


def test_a_label_is_typeset_if_the_author_has_asked_for_it():
    [axes] = plot([ERRORS], "gap").axes
    axes.yaxis.label.set_parse_math(True)
    assert axes.set_ylabel(r"$ \|x_k - \bar x\| $").get_parse_math()  # the blanks would suggest money


@pytest.mark.parametrize("scale", ["log", "linear", "symlog"])
@pytest.mark.parametrize("kind", FIGURES)
def test_the_key_names_the_level_of_zero_on_any_scale(kind, scale):
    axes = FIGURES[kind]().axes[0]
    axes.set_yscale(scale)
    value = r"5.0 \times 10^{-2}" if kind == "means" else "10^{-4}"  # a tenth of 0.5, or of the tolerance
    assert f"exactly 0, drawn at ${value}$" in read_key(axes)


def test_a_zero_in_the_data_stays_on_its_level_after_semilogy():
    [axes] = plot_means().axes
    axes.semilogy([3, 5], [1, 0.1])
    zero, level = axes.transData.transform([(3, 0), (3, read_zero_level(axes))])[:, 1]
    assert axes.bbox.y0 < zero == level


@pytest.mark.parametrize(("lowest", "tick"), [(1e-3, "exactly 0"), (1e-9, "$10^{-4}$")])
def test_the_tick_of_zero_gives_its_value_if_an_added_curve_goes_below_it(lowest, tick):
    [axes] = plot([ERRORS], "convergence", scale="log").axes
    axes.plot([4, 9], [1, lowest])
    assert dict(zip(axes.get_yticks(), read_ticks(axes.yaxis), strict=True))[1e-4] == tick


@pytest.mark.parametrize("runs", [PAIR, in_band(*PAIR, *PAIR)])
def test_a_new_legend_has_the_authors_labels_verbatim(runs):
    for axes in plot(runs, "convergence", "gap").axes:
        axes.plot([4, 9], [1, 0.1], label="bound")
        axes.legend()
        assert read_legend(axes) == ["slow", r"\$fast^\$", "bound"]  # as a formula, it is invalid


def test_names_point_to_where_their_lines_leave_a_narrower_view():
    values = ((9.5, 0.5, 3.5), (2.5, -6.5, 1.5), (1.5, -4.5, 3.5))  # in rounds 4, 6 and 9
    [axes] = plot([build_run([X], {"x": values})], "x").axes
    axes.set_xlim(4, 5)
    assert read_pointers(axes) == {"a": (5, 6), "b": (5, -3), "c": (5, 2.5)}
    axes.set_ylim(0, 5)
    assert read_pointers(axes) == {"a": None, "b": None, "c": (5, 2.5)}
    assert {"a", "b", "c"} <= set(read_drawn_texts(axes.figure))
    assert list_layout_faults(axes.figure) == []


def test_a_panel_has_its_own_tick_labels_while_its_limits_differ():
    upper, lower = plot([ERRORS], "convergence", "gap").axes
    limits = lower.get_xlim()
    upper.set_xlim(5, 7)
    assert (read_ticks(upper.xaxis), lower.get_xlim()) == (["5", "6", "7"], limits)
    lower.set(xlim=(5, 7))
    assert read_ticks(upper.xaxis) == []


def test_tick_labels_that_the_author_has_turned_on_stay():
    panels = plot([ERRORS], "convergence", "gap").axes
    panels[0].tick_params(labelbottom=True)
    for axes in panels:
        axes.set_xlim(5, 7)
    assert read_ticks(panels[0].xaxis) == ["5", "6", "7"]


def test_the_author_may_share_the_horizontal_axis():
    first, second, last = plot([ERRORS], "convergence", "gap", "gap").axes
    first.sharex(last)
    second.sharex(last)
    last.set_xlim(5, 7)
    assert first.get_xlim() == second.get_xlim() == (5, 7)


@pytest.mark.parametrize(
    "label",
    ["tax in $ (10% of the bill in $)", "from $2 to $5", "$/kWh (cap:$5)", "cost ($), with 19% tax ($)"],
)
def test_amounts_of_money_in_the_authors_labels_stay_text(label):
    [axes] = plot([ERRORS], "gap").axes
    assert not axes.set_ylabel(label).get_parse_math()
    axes.yaxis.label.set_text(s=label)
    assert not axes.yaxis.label.get_parse_math()


def test_a_title_leaves_the_authors_own_legend_where_it_is():
    figure = plot(PAIR, "convergence")
    figure.legends[0].remove()
    legend = figure.legend(loc="center", bbox_to_anchor=(0.8, 0.7))
    place = legend.get_window_extent().bounds
    figure.suptitle("A study")
    assert legend.get_window_extent().bounds == place


@pytest.mark.parametrize(
    ("loc", "anchor"),
    [
        ("upper right", (0.9, 0.6)),
        ("upper left", (0.2, 0.9)),
        ("lower left", None),
        ("outside lower center", None),
    ],
)
def test_a_title_leaves_the_figures_legend_where_the_author_has_put_it(loc, anchor):
    figure = plot(PAIR, "convergence")
    [legend] = figure.legends
    legend.set_loc(loc)
    legend.set_bbox_to_anchor(anchor)
    place = legend.get_window_extent().bounds
    figure.suptitle("A study")
    figure.draw_without_rendering()
    assert legend.get_window_extent().bounds == pytest.approx(place)


def test_a_second_title_lowers_the_legend_further():
    figure = plot(PAIR, "convergence")
    figure.suptitle("A study")
    figure.draw_without_rendering()
    figure.suptitle("A study\nin two lines")
    assert list_layout_faults(figure) == []


def test_a_mark_may_overhang_its_panel_until_new_limits_put_it_outside():
    [axes] = plot([build_run([X], {"x": ((1.0, 2.0, 3.0),) * 3})], "x").axes
    (mark,) = (line for line in axes.lines if line.get_marker() == ">")
    assert not mark.get_clip_on()
    axes.set_xlim(4, 5)
    assert mark.get_clip_on()


def test_a_single_run_has_a_handle_for_a_legend():
    [axes] = plot([replace(ERRORS, label="alone")], "messages").axes
    assert axes.get_legend_handles_labels()[1] == ["alone"]


def test_a_name_stays_where_the_author_has_moved_it():
    [axes] = plot([ERRORS], "convergence", scale="log").axes
    axes.texts[0].set_position((0.5, 0.5))
    axes.set_ylim(top=100)
    axes.figure.draw_without_rendering()
    assert axes.texts[0].get_position() == (0.5, 0.5)


def count_down(config):
    for k in range(90):
        yield vicinal.Say(record={"estimate": 0.9**k})
    return 0.0


def test_a_narrower_view_has_ticks_of_its_own_and_keeps_its_width():
    result = vicinal.run([(0, 1)], count_down, expected=0.0, lockstep=True, out=False)
    [axes] = result.plot("estimate").axes
    axes.set_xlim(-1, 3)
    assert read_ticks(axes.xaxis) == ["start", "0", "1", "2", "3"]
    assert list_layout_faults(axes.figure) == []


def test_the_authors_tick_labels_keep_their_ticks_in_a_narrower_view():
    result = vicinal.run([(0, 1)], count_down, expected=0.0, lockstep=True, out=False)
    [axes] = result.plot("estimate").axes
    ticks = axes.get_xticks().tolist()
    axes.set_xticklabels([f"{tick / 10} s" for tick in ticks])
    axes.set_xlim(0, 30)
    assert axes.get_xticks().tolist() == ticks


async def count_up(node):
    for k in range(40):
        node.record(estimate=k + node.id)
        await asyncio.sleep(0.25)


def read_labels_by_place(axes):
    return dict(zip(axes.get_xticks(), read_ticks(axes.xaxis), strict=True))


@pytest.mark.parametrize(
    ("agent", "options"), [(count_down, {"lockstep": True}), (count_up, {"virtual": True, "duration": 10.6})]
)
def test_rotated_tick_labels_stay_at_their_places_after_new_limits(agent, options):
    result = vicinal.run([(0, 1)], agent, out=False, **options)
    for reads_before_the_limits in (False, True):
        [axes] = result.plot("estimate").axes
        labels = read_labels_by_place(axes)
        axes.set_xlim(0, axes.get_xlim()[1] / 2)
        if not reads_before_the_limits:
            labels = read_labels_by_place(axes)
        axes.set_xticklabels(labels.values(), rotation=45)
        assert read_labels_by_place(axes) == labels


def test_the_planned_ticks_return_with_the_first_limits():
    [axes] = vicinal.run([(0, 1)], count_down, lockstep=True, out=False).plot("estimate").axes
    limits, labels = axes.get_xlim(), read_labels_by_place(axes)
    axes.set_xlim(0, 7)
    assert read_labels_by_place(axes) != labels
    axes.set_xlim(limits)
    assert read_labels_by_place(axes) == labels


def measure_contrast(one, other):
    return np.abs(np.subtract(to_rgb(one), to_rgb(other))).max()


DARK = {"axes.facecolor": "black", "figure.facecolor": "black", "text.color": "white"}


@pytest.mark.parametrize(
    ("style", "page"),
    [
        ({}, "white"),
        ({"text.color": "gray"}, "white"),
        ({"text.color": "lightgray"}, "white"),
        (DARK, "black"),
        (DARK | {"text.color": "gray"}, "black"),
        (DARK | {"axes.facecolor": "none", "text.color": "gray"}, "black"),
        ({"text.color": "white"}, "black"),  # its author will save it with transparent=True
        ({"text.color": "lightgray", "savefig.transparent": True}, "black"),
        ({"text.color": "gray", "axes.facecolor": "none", "figure.facecolor": "none"}, "white"),
    ],
)
def test_all_lines_differ_from_the_page_and_eight_added_curves_from_all_lines(style, page):
    with matplotlib.style.context(style):
        [axes] = plot([replace(ERRORS, label=str(k)) for k in range(7)], "convergence").axes
    own = [line.get_color() for line in axes.lines]
    added = [axes.plot([4, 9], [1, 0.1])[0].get_color() for _ in range(8)]
    assert min(measure_contrast(colour, page) for colour in own + added) > 0.25
    assert min(measure_contrast(x, other) for k, x in enumerate(added) for other in own + added[:k]) > 0.15


@pytest.mark.parametrize("kind", FIGURES)
def test_added_curves_follow_the_authors_cycle(kind):
    with matplotlib.rc_context(
        {"axes.prop_cycle": "cycler(color='kkk') + cycler(linestyle=['-', '--', ':'])"}
    ):
        axes = FIGURES[kind]().axes[0]
    added = [axes.plot([4, 9], [1, 0.1])[0] for _ in range(3)]
    assert [(to_hex(x.get_color()), x.get_linestyle()) for x in added] == [
        ("#000000", x) for x in ("-", "--", ":")
    ]


@pytest.mark.parametrize(("rate", "rounds"), [(2 / 3, 50), (0.999, 5000), (0.1, 10**6)])
def test_the_line_of_a_predicted_rate_is_true_on_a_linear_scale(rate, rounds):
    run = build_error_run([1, 0.1, 0.01], at=(0, 1, rounds), numbers={"second_eigenvalue": rate})
    [axes] = plot([run], "convergence", scale="log").axes
    axes.set_yscale("linear")
    x, y = axes.lines[1].get_xydata().T
    between = np.linspace(0, x[-1], 5000)
    assert np.abs(np.interp(between, x, y) - rate**between).max() < 1e-3  # under a pixel
    assert y.min() > 0  # a logarithmic axis could not place it


def test_the_curves_fill_a_logarithmic_horizontal_axis_after_the_call_that_the_help_names():
    assert "set_xlim(left=1)" in vicinal.plot.__doc__
    result = vicinal.run([(0, 1)], count_down, expected=0.0, lockstep=True, out=False)
    [axes] = result.plot("convergence").axes
    axes.set_xscale("log")
    axes.set_xlim(left=1)
    assert list_layout_faults(axes.figure) == []
    assert axes.get_xlim() == (1, axes.lines[0].get_xdata()[-1])


@pytest.mark.parametrize("kind", FIGURES)
def test_a_pickled_figure_has_the_same_texts_and_can_be_edited(kind):
    figure = FIGURES[kind]()
    texts = read_drawn_texts(figure)
    copy = pickle.loads(pickle.dumps(figure))
    assert read_drawn_texts(copy) == texts
    copy.axes[0].set_title("Flooding")
    assert list_layout_faults(copy) == []
    assert read_drawn_texts(figure) == texts


def test_the_layout_makes_room_for_a_name_that_is_pushed_below_the_panel():
    others = [quantity("gap", log=True, distance=name) for name in "uvw"]
    run = build_error_run([1, 0.1, 0], *others)
    [axes] = plot([run], "convergence", scale="log", width="page").axes
    lowest = axes.texts[0]
    assert lowest.xyann[1] < 0
    assert lowest.get_tightbbox().x1 > axes.bbox.x1


def test_a_title_stays_above_the_legend_in_a_lower_figure():
    figure = plot(PAIR, "convergence")
    title = figure.suptitle("A study")
    figure.set_figheight(figure.get_figheight() / 2)
    figure.draw_without_rendering()
    assert figure.legends[0].get_window_extent().y1 <= title.get_window_extent().y0
