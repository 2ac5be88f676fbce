"""The nodes, links, colours and labels of a drawn communication graph."""

import numpy as np
import pytest
from matplotlib import colormaps
from matplotlib.colors import to_rgba
from numpy.testing import assert_allclose

from tests.show.built_runs import build_run, draw, load, quantity
from tests.show.figures.inspection import find_notes, read_notes, read_numbers, read_title
from vicinal._show.figures import graph
from vicinal._show.figures.canvas import SHADE_COLOUR_MAP
from vicinal._show.figures.figure import build_figure
from vicinal.errors import UserError

# Only a and b send to each other.
DIRECTED = ("topology.directed=true", 'topology.edges=[["a", "b"], ["b", "a"], ["b", "c"], ["c", "a"]]')


def with_values(*values, **fields):
    return build_run([quantity(values={i: [x] for i, x in zip("abc", values, strict=False)})], **fields)


@pytest.fixture(autouse=True)
def _lopsided_layout(monkeypatch):
    """Lay out directed graphs as a tall triangle and others as a flat one, both away from the origin."""
    corners = np.array([[3.0, 1.0], [9.0, 2.0], [5.0, 3.0]])
    monkeypatch.setattr(
        graph, "spots_of", lambda links, agents: corners[:, ::-1] if links.has_edge("c", "a") else corners
    )


def locate_agents(axes):
    return {text.xy: text.get_text() for text in axes.texts if text.get_text() in set("abc")}


def read_links(axes, lines):
    agent_at = locate_agents(axes)
    return sorted(agent_at[tuple(start)] + agent_at[tuple(end)] for start, end in lines.get_segments())


def test_each_agent_is_a_node_with_its_name_value_colour_and_links():
    axes, bar = build_figure([with_values(-6.5, -1.25)], ["graph"]).axes
    lines, nodes = axes.collections
    agent_at = locate_agents(axes)
    assert [agent_at[tuple(point)] for point in nodes.get_offsets()] == ["a", "b", "c"]
    assert read_links(axes, lines) == ["ab", "bc"]
    assert lines.get_alpha() == 1
    assert {agent_at[point]: value for point, [value] in find_notes(axes, ".")} == {"a": -6.5, "b": -1.25}
    assert_allclose(nodes.get_facecolors(), [*colormaps[SHADE_COLOUR_MAP]([0.0, 1.0]), to_rgba("white")])
    assert [text.get_color() for text in axes.texts if "." in text.get_text()] == ["white", "black"]
    assert (bar.get_ylim(), bar.get_ylabel()) == ((-6.5, -1.25), "x (kW)")
    assert all(axes.viewLim.fully_contains(*point) for point in agent_at)
    assert np.ptp(nodes.get_offsets()[:, 0]) > 0.7 * axes.viewLim.width
    assert np.mean(axes.get_xlim()) == pytest.approx(axes.dataLim.intervalx.mean())
    assert not axes.axison
    assert "run" not in read_notes(axes)


def test_compared_graphs_stand_side_by_side_below_their_names_and_share_their_colours():
    runs = [
        with_values(0.0, 1.0, 2.0, label="left"),
        with_values(8.0, 4.0, 2.0, label="right", loaded=load("function", *DIRECTED)),
    ]
    axes, _ = build_figure(runs, ["graph"]).axes
    left, right = axes.collections[1::2]
    assert left.get_offsets()[:, 0].max() < right.get_offsets()[:, 0].min()
    for nodes, name, eighths in [(left, "left", [0, 1, 2]), (right, "right", [8, 4, 2])]:
        assert_allclose(nodes.get_facecolors(), colormaps[SHADE_COLOUR_MAP](np.divide(eighths, 8)))
        x, y = nodes.get_offsets().T
        [title] = [text.get_position() for text in axes.texts if text.get_text() == name]
        assert x.min() < title[0] < x.max()
        assert y.max() < title[1]
        assert all(axes.viewLim.fully_contains(*point) for point in [title, *nodes.get_offsets()])


def test_one_way_links_have_arrows_and_suppliers_are_squares_as_the_title_explains():
    special = build_run(loaded=load("function", *DIRECTED), presentation={"suppliers": ["b"]})
    [axes] = build_figure([special, build_run()], ["graph"]).axes
    lines, circles, squares = axes.collections[:3]
    agent_at = locate_agents(axes)
    assert read_links(axes, lines) == ["ab", "ba", "bc", "ca"]
    assert [agent_at[arrow.xyann] + agent_at[arrow.xy] for arrow in axes.texts if not arrow.get_text()] == [
        "bc",
        "ca",
    ]
    assert [[agent_at[tuple(point)] for point in nodes.get_offsets()] for nodes in (circles, squares)] == [
        ["a", "c"],
        ["b"],
    ]
    assert len(squares.get_paths()[0]) == 5
    assert all(word in read_title(axes) for word in ("sends", "suppliers"))


@pytest.mark.parametrize(("limit", "count"), [(3, 6), (2, 1)])
def test_a_large_graph_names_only_its_extremes(monkeypatch, limit, count):
    monkeypatch.setattr(graph, "MAX_LABELLED_NODES", limit)
    axes = draw("graph", with_values(2.0, 7.0, -9.0))
    _, b, c = map(tuple, axes.collections[1].get_offsets())
    assert len(axes.texts) == count
    marks = [(line.get_marker(), tuple(line.get_xydata()[0])) for line in axes.lines]
    assert marks == ([("^", b), ("v", c)] if limit == 2 else [])
    assert ("△ largest: b, 7\n▽ smallest: c, \N{MINUS SIGN}9" in read_notes(axes)) == (limit == 2)


def test_names_that_do_not_fit_give_way_to_the_values_and_extremes(monkeypatch):
    monkeypatch.setattr(graph, "name_agent", lambda agent, nodes: 100 * agent)
    *values, extremes = read_notes(draw("graph", with_values(2.0, 7.0, 1.0)))
    assert values == ["2", "7", "1"]
    assert "largest" in extremes


def test_crowded_nodes_shrink_so_as_not_to_overlap_and_lose_their_labels(monkeypatch):
    monkeypatch.setattr(graph, "spots_of", lambda links, agents: np.array([[0, 0], [0.03, 0], [1.0, 0.5]]))
    axes = draw("graph", with_values(2.0, 7.0, -9.0))
    axes.apply_aspect()
    nodes = axes.collections[1]
    a, b, _ = axes.transData.transform(nodes.get_offsets()) * 72 / axes.figure.dpi
    assert 0.5 < np.sqrt(nodes.get_sizes()[0]) / np.linalg.norm(a - b) < 1
    [extremes] = read_notes(axes)
    assert "largest" in extremes


@pytest.mark.parametrize(("values", "stated"), [([2.5] * 3, [2.5]), ([], [])])
def test_equal_values_are_stated_once_without_a_colour_bar_or_extremes(monkeypatch, values, stated):
    monkeypatch.setattr(graph, "MAX_LABELLED_NODES", 2)
    [axes] = draw("graph", with_values(*values)).figure.axes
    assert read_numbers(*read_notes(axes)) == stated


@pytest.mark.parametrize(
    ("values", "written"),
    [([0.0, 0.003, -0.25], [0, 0.003, -0.25]), ([-1234.4, 1.0, 99.25], [-1234, 1, 99.25])],
)
def test_the_values_in_nodes_are_rounded_to_fit(values, written):
    axes = draw("graph", with_values(*values))
    assert read_numbers(" ".join(read_notes(axes))) == written


@pytest.mark.parametrize(
    ("values", "is_linear"),
    [([0.1, 0.5, 10], True), ([0.1, 0.5, 10.1], False), ([-21, -1, -0.5], False), ([0, 0, 0, 1, 50], True)],
)
def test_colours_span_the_values_and_are_linear_unless_there_are_outliers(values, is_linear):
    norm = graph._colour_norm([dict(enumerate(values))])
    assert (norm.vmin, norm.vmax) == (values[0], values[-1])
    assert np.allclose(norm(values), np.subtract(values, values[0]) / np.ptp(values)) == is_linear


@pytest.mark.parametrize("value", [0.54, -3e8])
def test_values_that_agree_up_to_a_residual_error_get_one_colour(value):
    values = [value, value * (1 + 1e-10)]
    norm = graph._colour_norm([dict(enumerate(values))])
    assert_allclose(norm(values), 0.5, atol=1e-3)


def test_small_values_keep_two_digits_unless_they_are_noise():
    assert graph._format_compactly(6.2e-4, largest=5.0) == "0.00062"
    assert graph._format_compactly(6.2e-10, largest=5.0) == "0.00"


def test_nodes_show_the_first_entry_of_the_chosen_or_first_quantity_of_agents():
    run = build_run(
        [
            quantity("load", of="link", values={"line": [1.0]}),
            quantity("unknown"),
            quantity("share", values={"a": [2.0, 3.0], "b": []}),
            quantity("tax", values={"b": [4.0]}),
        ]
    )
    assert graph.final_values(run, "allocations") == ("share, good 0 of 2 (kW)", {"a": 2})
    assert graph.final_values(run, "tax") == ("tax (kW)", {"b": 4})
    with pytest.raises(UserError, match="one of share, tax"):
        graph.final_values(run, "load")
