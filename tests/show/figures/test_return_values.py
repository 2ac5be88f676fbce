"""Figures show what a function returned, and say if it started again."""

import math

import networkx as nx
import pytest
from matplotlib.colors import to_rgba

import vicinal
from tests.show.figures.inspection import read_footnote, read_legend, read_notes
from vicinal import Say

pytestmark = pytest.mark.extended("runs with figures")

CUBE = nx.Graph((i, i ^ bit) for i in range(8) for bit in (1, 2, 4))


def average_on_cube(config):
    x = float(config.agent)
    for bit in (1, 2, 4):
        heard = yield Say(to={config.agent ^ bit: x}, record={"estimate": x})
        x = (x + heard.direct[config.agent ^ bit]) / 2
    return x + config.rules["miss"]


def echo(config):
    yield Say(0)
    return config.private


def run(graph, protocol, **options):
    return vicinal.run(graph, protocol, virtual=True, **options)


@pytest.mark.parametrize("miss", [0, 7])
def test_every_error_curve_ends_at_the_error_of_the_return_values(miss):
    problem = {"expected": 3.5, "rules": {"miss": miss}}
    result = run(CUBE, average_on_cube, **problem)
    table = vicinal.sweep(CUBE, average_on_cube, curves=True, library="pyarrow", **problem)
    # Agent 0 holds 0.5 and then 1.5. Eight agents send one message in each of the rounds 0 to 2.
    assert table["curve.error"].to_pylist() == [[3 / 3.5, 2 / 3.5]]
    ends = {"rounds": 2, "messages": 24, "seconds": result.seconds}
    figures = [
        vicinal.plot(runs, "convergence", x=list(ends), scale="linear")
        for runs in (result, [result, result], {"band": [result, result]})
    ]
    for figure in (*figures, vicinal.plot_sweep(table, x=list(ends), scale="linear")):
        for axes, end in zip(figure.axes, ends.values(), strict=True):
            assert axes.lines[0].get_xydata()[-1].tolist() == pytest.approx([end, miss / 3.5])


def draw_values(values):
    return run(nx.path_graph(len(values)), echo, private=dict(enumerate(values))).plot("graph").axes


@pytest.mark.parametrize(
    ("values", "names"),
    [
        (["_in", "$out^$", "_in"], ["$out^$", "_in"]),
        ([32, 0, 5, 1, 0], ["0", "1", "5", "32"]),
        ([True, False], ["False", "True"]),
        ([1, 1, math.inf], ["1", "inf"]),
    ],
)
def test_each_label_has_its_own_colour_which_the_legend_names(values, names):
    [axes] = draw_values(values)
    legend = axes.get_legend()
    assert read_legend(axes) == names
    name_of = {patch.get_facecolor(): name for patch, name in zip(legend.get_patches(), names, strict=True)}
    assert [name_of[tuple(x)] for x in axes.collections[1].get_facecolors()] == list(map(str, values))


def test_the_names_of_colours_get_those_colours():
    [axes] = draw_values(["red", "blue", None])
    assert list(map(tuple, axes.collections[1].get_facecolors())) == [*map(to_rgba, ["red", "blue", "white"])]


def test_amounts_keep_their_scale_and_other_values_are_not_called_0():
    assert len(draw_values([1.0, 1.0, 2.0])) == 2  # with a colour bar
    [axes] = draw_values([{"a": "b"}, {"a": "c"}])
    assert read_notes(axes)[-1].startswith("no colours")


@pytest.mark.parametrize("rounds", [3, 4])
def test_a_figure_says_if_the_last_step_is_not_recorded(rounds):
    def flood(config):
        least = config.agent
        for _ in range(rounds):
            heard = yield Say(least, record={"estimate": least})
            least = min(least, *heard.broadcasts.values())
        return least

    result = run(nx.path_graph(4), flood)
    assert set(result.values.values()) == {0}
    assert ("returned other values" in read_footnote(result.plot())) == (rounds == 3)


def spread(config):
    x = 9.0 if config.agent == 0 else 0.0
    for _ in range(100):
        heard = yield Say(x, record={"x": x})
        x += sum(y - x for y in heard.broadcasts.values()) / 3
    return x


@pytest.mark.parametrize(("down", "value", "starts_again"), [("forever", 0, True), (0.1, 3, False)])
def test_a_notice_and_the_figure_say_that_a_function_started_again(down, value, starts_again):
    crash = {"kind": "crash", "at": 0.5, "agents": [0], "down": down}
    recovery = {"on_down": "continue", "durable": "round"}
    result = run(nx.cycle_graph(3), spread, overrides={"faults.event": [crash], "recovery": recovery})
    assert result.values[1] == value
    assert any(x.name == "faults" for x in result.notices) == starts_again
    assert ("started again" in read_footnote(result.plot())) == starts_again


def test_nodes_that_are_tuples_are_labels_and_no_vectors():
    grid = nx.grid_2d_graph(1, 3)
    [axes] = run(grid, echo, private={node: min(node, (0, 1)) for node in grid}).plot("graph").axes
    assert read_legend(axes) == ["(0, 0)", "(0, 1)"]
