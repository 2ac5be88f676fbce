"""Test that the numbers and figures of an experiment say what they cover."""

import math
from statistics import median

import networkx as nx
import pytest

import vicinal
from tests.show.figures.inspection import read_key, read_legend, read_notes
from vicinal.averages import ratio

pytestmark = pytest.mark.extended("each draws a figure or runs twice")


def average(config):
    x = config.private
    for _ in range(4):
        heard = yield vicinal.Say(x, record={"estimate": x})
        x += sum(y - x for y in heard.broadcasts.values()) / 4
    return x


def resist(config):
    """Agent 0 lies, those in the rule ``crashing`` stop early, and the others take medians."""
    x = 99.5 if config.agent == 0 else float(config.agent)
    for step in range(30):
        if step == 3 and config.agent in config.rules["crashing"]:
            return None
        heard = yield vicinal.Say(x, record={"estimate": x})
        x = x if config.agent == 0 else median([x, *heard.broadcasts.values()])
    return x


@pytest.mark.parametrize(
    ("means", "divisor"), [([350.0], "(relative to 350)"), ([350.0, 20.0], "(relative)"), ([0.5], "")]
)
def test_the_axis_of_a_sweep_names_the_divisor_of_the_error(means, divisor):
    table = vicinal.sweep(
        lambda seed: nx.path_graph(2),
        average,
        seeds=len(means),
        private=lambda graph, seed: {0: 0.0, 1: 2 * means[seed]},
        expected=lambda graph, seed: means[seed],
        lockstep=True,
        curves=True,
        library="pyarrow",
    )
    assert table["error_scale"].to_pylist() == [max(1.0, mean) for mean in means]
    assert set(table["curve.label"].to_pylist()) == {"largest error"}
    assert vicinal.plot_sweep(table, x="rounds").axes[0].get_ylabel() == f"largest error {divisor}".strip()
    assert vicinal.plot_sweep(table, "distance").axes[0].get_ylabel() == f"distance\n{divisor}".strip()


def test_agents_get_a_line_each_and_the_legend_fits_a_column():
    grid = {"agent": [average, ratio], "links.loss": [0.0, 0.5]}
    problem = {"private": {0: 0.0, 1: 1.0}, "rules": {"rounds": 2}, "expected": 0.5, "lockstep": True}
    table = vicinal.sweep(nx.path_graph(2), grid, **problem)
    (axes,) = vicinal.plot_sweep(table, "distance").axes
    assert axes.get_xlabel() == "links.loss"
    assert read_legend(axes) == ["average", "ratio"]
    figure = vicinal.plot_sweep(table, "distance", x="agent", width="column")
    figure.draw_without_rendering()
    assert figure.axes[0].get_legend().get_window_extent().x1 <= figure.bbox.x1


def test_the_mean_and_the_spread_leave_out_an_excepted_agent():
    options = {"rules": {"crashing": []}, "lockstep": True}
    overrides = {"mechanism.expected_except": [0]}
    result = vicinal.run(nx.complete_graph(7), resist, expected=4.0, overrides=overrides, **options)
    assert (result.mean, result.spread, result.passed, result.notices) == (4.0, 0, True, [])
    assert vicinal.run(nx.complete_graph(7), resist, overrides=overrides, **options).spread == 0
    assert vicinal.run(nx.complete_graph(7), resist, **options).spread == 95.5


def test_lines_that_end_early_get_a_dot_that_the_key_names():
    result = vicinal.run(nx.complete_graph(7), resist, rules={"crashing": [1, 2]}, lockstep=True)
    [axes] = result.plot("estimate").axes
    assert sorted(read_notes(axes)) == ["0", "3", "4", "5", "6"]
    assert read_key(axes) == ["last value of 1", "last value of 2"]
    # They end at what they knew after two exchanges.
    assert [dot.get_offsets().tolist() for dot in axes.collections] == [[[1.0, 4.0]]] * 2


def replay(config):
    for error in config.rules["errors"]:
        yield vicinal.Say(record={"estimate": error})
    return error


def test_a_line_shows_every_exact_round_as_zero():
    errors = [1.0, 0.1, 0.0, 0.0, 0.0, 0.5, 0.0, 1e-3, 1e-4]
    exact = vicinal.run(
        nx.path_graph(2), replay, rules={"errors": [*errors, 0.0]}, expected=0.0, lockstep=True
    )
    line = vicinal.plot([exact, exact], "convergence", scale="log").axes[0].lines[0]
    # Zero lies a decade below the tolerance of 1e-6. The last point is that of the return values.
    assert line.get_ydata() == pytest.approx([error or 1e-7 for error in [*errors, 0.0, 0.0]])


def draw_means(key, values, rounds):
    """Return the panel of a sweep with two seeds for each value."""
    pd = pytest.importorskip("pandas")
    count = len(rounds)
    columns = {"cell": range(count), key: [value for value in values for _ in (0, 1)]}
    columns |= {
        "seed": [0, 1] * len(values),
        "rounds": rounds,
        "kept": True,
        "verdict": "kept",
        "error": None,
    }
    return vicinal.plot_sweep(pd.DataFrame(columns), "rounds").axes[0]


def list_joined(axes):
    lines = [line for line in axes.lines if line.get_linestyle() != "None"]
    return [None if math.isnan(y) else y for line in lines for y in line.get_ydata()]


def test_only_means_of_all_runs_are_joined_and_crosses_stand_above_the_axis():
    axes = draw_means("links.delay", [0, 1, 2, 3, 4], [1, 3, 3, 5, None, None, 7, None, 8, 10])
    assert list_joined(axes) == [2, 4, None, None, 9]
    (hollow,) = [line for line in axes.lines if line.get_markerfacecolor() == "white"]
    assert hollow.get_xydata().tolist() == [[3, 7]]
    (crosses,) = [line for line in axes.lines if line.get_marker() == "x"]
    assert crosses.get_transform().transform(crosses.get_xydata())[:, 1].min() > axes.bbox.y1


def test_algorithms_on_the_horizontal_axis_are_not_joined():
    assert list_joined(draw_means("agent", ["flow", "ratio"], [1, 3, 3, 5])) == [None, None]


@pytest.mark.parametrize(("bias", "levels_off"), [(0.0, False), (0.01, True)])
def test_the_rate_of_an_error_that_stalls_is_not_shown_as_lasting(bias, levels_off):
    """Both errors shrink by 0.9 a round, and end above the tolerance. The second stays at its bias."""

    def approach(config):
        for step in range(100):
            yield vicinal.Say(record={"estimate": bias + 0.9**step})
        return bias + 0.9**100

    axes = vicinal.run([(0, 1)], approach, expected=0.0, lockstep=True).plot("convergence").axes[0]
    (label,) = [note for note in read_notes(axes) if "observed" in note]
    assert ("levels off" in label) == levels_off


@pytest.mark.parametrize(("errors", "is_noted"), [((0.1, 0.9), True), ((0.5, 0.501), False)])
def test_a_logarithmic_axis_explains_an_interval_that_reaches_zero(errors, is_noted):
    """With two seeds, Student's interval reaches 6.35 times their difference to either side."""

    def miss(config):
        yield vicinal.Say()
        return errors[config.seed]

    table = vicinal.sweep([(0, 1)], miss, seeds=2, expected=0.0, lockstep=True)
    axes = vicinal.plot_sweep(table, "distance", scale="log").axes[0]
    assert ("includes 0" in axes.get_ylabel()) == is_noted
