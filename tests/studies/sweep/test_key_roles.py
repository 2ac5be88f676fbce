"""A figure gives each key of a sweep one means: a colour, a line style or a panel."""

import random
from itertools import product

import pyarrow as pa
import pytest

import vicinal
from tests.show.figures.inspection import (
    list_layout_faults,
    list_run_lines,
    read_dashes,
    read_footnote,
    read_legend,
    read_title,
)
from vicinal._show.figures.canvas import create_empty_figure

STUDY = {"graph": ["ring", "star"], "links.loss": [0.0, 0.3], "agent": ["EXTRA", "tracking", "ADMM"]}


def build_table(grid, seeds=1, ending=lambda parameters: "passed"):
    """Return a sweep in which the n-th combination has the distance n + 1, at which its curve begins."""
    rows = []
    for number, values in enumerate(product(*grid.values()), 1):
        parameters = dict(zip(grid, values, strict=True))
        for seed in range(seeds):
            rows.append(
                {"cell": len(rows), **parameters, "seed": seed, "distance": float(number + seed)}
                | {"kept": ending(parameters) == "passed", "error": None}
                | {"curve.error": [number + seed, 0.5 + seed], "curve.rounds": [0, 10]}
                | {"curve.label": "error", "curve.tolerance": 0.1, "curve.ending": ending(parameters)}
            )
    return pa.Table.from_pylist(rows)


def list_lines(axes):
    """Return the curves of a panel, or the lines of its means, by their labels."""
    if axes.containers:
        return {bars.get_label(): bars.lines[0] for bars in axes.containers}
    return {line.get_label(): line for line in list_run_lines(axes)}


def read_starts(axes):
    return {label: line.get_ydata()[0] for label, line in list_lines(axes).items()}


def read_colours(axes):
    return {label: line.get_color() for label, line in list_lines(axes).items()}


def test_three_keys_get_colours_line_styles_and_panels_that_share_their_axes():
    figure = vicinal.plot_sweep(build_table(STUDY), x="rounds")
    ring, star = figure.axes
    assert (read_title(ring), read_title(star)) == ("ring", "star")
    assert read_legend(figure)[:5] == ["EXTRA", "tracking", "ADMM", "loss = 0.0", "loss = 0.3"]
    labels = [f"{agent}, loss = {loss}" for loss in STUDY["links.loss"] for agent in STUDY["agent"]]
    assert read_starts(ring) == dict(zip(labels, range(1, 7), strict=True))
    assert read_starts(star) == dict(zip(labels, range(7, 13), strict=True))
    [legend] = figure.legends
    handles = dict(zip(read_legend(figure), legend.legend_handles, strict=True))
    for label, line in (*list_lines(ring).items(), *list_lines(star).items()):
        agent, loss = label.split(", ")
        assert (line.get_color(), read_dashes(line)) == (
            handles[agent].get_color(),
            read_dashes(handles[loss]),
        )
    assert ring.get_ylim() == star.get_ylim()
    assert ring.get_ylim()[1] > 12


def test_the_user_chooses_the_means_and_the_other_keys_take_the_rest():
    table = build_table(STUDY)
    figure = vicinal.plot_sweep(table, x="rounds", hue="graph", row="agent")
    assert list(map(read_title, figure.axes)) == STUDY["agent"]
    assert read_legend(figure)[:4] == ["ring", "star", "loss = 0.0", "loss = 0.3"]
    assert [axes.get_subplotspec().rowspan.start for axes in figure.axes] == [0, 1, 2]
    means = vicinal.plot_sweep(table, "distance", col="links.loss")
    assert [(read_title(axes), axes.get_xlabel()) for axes in means.axes] == [
        ("loss = 0.0", "graph"),
        ("loss = 0.3", "graph"),
    ]
    assert list(list_lines(means.axes[1])["tracking"].get_ydata()) == [5, 11]


def test_a_key_that_follows_from_another_is_named_beside_it():
    table = build_table({"agent": ["a", "b"], "rules.step": [0.1, 0.2], "graph": ["ring"]}).take([0, 3])
    assert read_legend(vicinal.plot_sweep(table, x="rounds")) == ["a, step = 0.1", "b, step = 0.2"]


def test_a_step_that_is_tuned_for_each_algorithm_and_graph_scatters_no_lines():
    grid = {"rules.step": [0.1, 0.2, 0.3, 0.4, 0.5], "graph": ["ring", "star"], "agent": ["a", "b", "c"]}
    table = build_table(grid).take([0, 7, 14, 21, 28, 29])
    curves = vicinal.plot_sweep(table, x="rounds")
    [axes] = curves.axes
    assert read_legend(curves)[:5] == ["a", "b", "c", "ring", "star"]
    assert sorted(read_starts(axes).values()) == table["distance"].to_pylist()
    assert read_footnote(curves).endswith("rules.step varies with graph and agent")
    means = vicinal.plot_sweep(table, "distance", x="graph")
    [axes] = means.axes
    assert list(list_lines(axes)["a"].get_ydata()) == [1, 22]
    assert read_footnote(means) == "rules.step varies with graph and agent"
    assert len(vicinal.plot_sweep(table, x="rounds", col="rules.step").axes) == 5


def test_runs_that_did_not_converge_are_marked_also_without_a_headline():
    table = build_table(STUDY, ending=lambda x: "not converged" if x["graph"] == "star" else "passed")
    figure = vicinal.plot_sweep(table, x="rounds", headline=False)
    circles = [[line for line in axes.lines if line.get_markerfacecolor() == "white"] for axes in figure.axes]
    assert list(map(len, circles)) == [0, 6]
    assert read_footnote(figure) == "○ not converged; runs: 6 of 12 not converged"


@pytest.mark.parametrize("options", [{"x": "rounds"}, {"metrics": "distance"}])
def test_an_algorithm_keeps_its_colour_on_the_callers_axes(options):
    table = build_table({"agent": STUDY["agent"], "n": [4]})
    left, right = create_empty_figure((8, 3)).subplots(1, 2)
    assert vicinal.plot_sweep(table, ax=left, **options) is left
    vicinal.plot_sweep(table.take([2, 1]), ax=right, **options)
    assert read_legend(right)[:2] == ["ADMM", "tracking"]
    assert read_colours(right).items() < read_colours(left).items()


def test_facets_fill_the_callers_axes_and_too_few_are_refused():
    table = build_table(STUDY)
    panels = create_empty_figure((8, 3)).subplots(1, 2, sharey=True)
    with pytest.raises(vicinal.UserError, match="got 1, but the figure has 2 panels, one for each graph"):
        vicinal.plot_sweep(table, x="rounds", ax=panels[0])
    vicinal.plot_sweep(table, x="rounds", ax=panels)
    assert [(read_title(axes), len(list_lines(axes))) for axes in panels] == [("ring", 6), ("star", 6)]


@pytest.mark.parametrize(
    ("grid", "options", "cause"),
    [
        (STUDY, {"hue": "agnet"}, "hue agnet: expected one of graph, links.loss, agent"),
        (STUDY, {"ax": "left"}, "expected matplotlib's axes"),
        ({"a": range(2), "b": range(8)}, {"style": "b"}, "has 8 values, but there are 7 line styles"),
        ({"agent": "ab", "n": range(25)}, {}, "25 combinations of n, but a figure has at most 24 panels"),
    ],
)
def test_a_choice_that_cannot_be_drawn_is_refused(grid, options, cause):
    with pytest.raises(vicinal.UserError, match=cause):
        vicinal.plot_sweep(build_table(grid), x="rounds", **options)


VALUES = {
    "agent": ["EXTRA", "gradient tracking", "ADMM", "Push-DIGing", "DGD"],
    "graph": ["ring", "small world", "complete", "star"],
    "links.loss": [0.0, 0.1, 0.3],
    "rules.step": [0.1 * k for k in range(1, 10)],
    "n": [10, 20],
}


@pytest.mark.extended("lays out a figure", but=["0"])
@pytest.mark.parametrize("seed", range(24))
def test_no_two_lines_of_a_panel_look_alike_and_the_legend_takes_at_most_a_quarter(seed):
    rng = random.Random(seed)
    keys = rng.sample(sorted(VALUES), 1 + seed % 4)
    grid = {key: VALUES[key][: rng.randint(2, len(VALUES[key]) if len(keys) < 4 else 3)] for key in keys}
    table = build_table(grid, seeds=2, ending=lambda _: rng.choice(["passed", "not converged"]))
    are_curves = seed % 12 < 8
    options = {"x": "rounds"} if are_curves else {"metrics": "distance"}
    figure = vicinal.plot_sweep(table, width=rng.choice(["column", "page", None]), **options)

    # Panels that stand side by side are narrow on purpose.
    assert [fault for fault in list_layout_faults(figure) if not fault.startswith("squeezed")] == []
    assert min(min(axes.bbox.size) for axes in figure.axes) > 0.9 * figure.dpi
    colours = {}
    points = 0
    for axes in figure.axes:
        lines = list_lines(axes)
        looks = {
            (x.get_color(), str(read_dashes(x)) if are_curves else x.get_marker()) for x in lines.values()
        }
        assert len(looks) == len(lines)
        points += len(lines) if are_curves else sum(len(line.get_ydata()) for line in lines.values())
        for label, line in lines.items():
            assert colours.setdefault(label.partition(",")[0], line.get_color()) == line.get_color()
    assert points == table.num_rows // 2
    for legend in filter(None, [*figure.legends, figure.axes[0].get_legend()]):
        assert legend.get_window_extent().height <= figure.bbox.height / 4
        assert len({text.get_text() for text in legend.get_texts()}) == len(legend.get_texts())
