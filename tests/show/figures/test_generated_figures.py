"""Figures of seeded, awkward runs agree with their results, and can be read at any width."""

import asyncio
import math
import random

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.show.figures.inspection import (
    list_layout_faults,
    read_headline,
    read_key,
    read_levels,
    read_ticks,
    read_zero_level,
)
from vicinal._show.figures.canvas import NAMED_WIDTHS, create_empty_figure

HABITS = ("early", "exact", "infinite", "stalls", "diverges", "plain")
WIDTHS = ("column", 2.0, 5.0, "page", None)
TOWNS = ("Amsterdam", "Bratislava", "Copenhagen")
SEEDS = range(len(HABITS))


def average(config):
    x, habit, rounds = config.private, config.rules["habit"], config.rules["rounds"]
    step = config.rules.get("step", 0.7) * (50 if habit == "diverges" else 1)
    for k in range(rounds // 3 if habit == "early" and config.private < 3 else rounds):
        shown = math.inf if habit == "infinite" and k < config.private else x
        heard = yield vicinal.Say(
            x, record={"estimate": shown, "loss": (k < 9) * (1 + config.private) / 4**k}
        )
        others = list(heard.broadcasts.values()) or [x]
        if habit == "exact":
            x = max(x, *others)
        elif habit != "stalls" or k < config.private:
            x += step * (sum(others) / len(others) - x)
    return x


async def count(node):
    for k in range(8):
        node.record(level=k + node.private)
        await asyncio.sleep(0.5)


def choose_graph(rng, sizes):
    graph = rng.choice([nx.cycle_graph, nx.path_graph, nx.wheel_graph])(rng.choice(sizes))
    if rng.random() < 0.5:
        nx.set_node_attributes(graph, {i: (i % 2, i // 2) for i in graph}, "pos")
    is_named = rng.random() < 0.7
    return nx.relabel_nodes(graph, {i: f"{TOWNS[i % 3]} plant {i}" for i in graph if is_named})


def run_average(rng, habit, sizes=(4, 5, 8, 12)):
    graph = choose_graph(rng, sizes)
    values = [1.5, *(rng.uniform(0, 9) for _ in range(len(graph) - 2)), 7.5]
    mean = np.average(values, weights=[degree for _, degree in graph.degree])
    return graph, vicinal.run(
        graph,
        average,
        private=dict(zip(graph, values, strict=True)),
        expected=max(values) if habit == "exact" else mean,
        rules={"habit": habit, "rounds": rng.choice([15, 30])},
        lockstep=True,
        out=False,
    )


def draw_readably(plot, what, rng, **options):
    width = rng.choice(WIDTHS)
    figure = plot(what, width=width, **options)
    assert list_layout_faults(figure) == []
    assert width is None or figure.get_figwidth() == NAMED_WIDTHS.get(width, width)
    return figure


@pytest.mark.extended("lays out a figure", but=["0"])
@pytest.mark.parametrize("seed", SEEDS)
def test_an_error_curve_ends_at_the_result(seed):
    rng = random.Random(seed)
    graph, result = run_average(rng, HABITS[seed])
    figure = draw_readably(result.plot, "convergence", rng, scale="log")
    [axes] = figure.axes
    assert f"{len(graph)} agents" in read_headline(figure)
    *_, (_, before), (last_round, end) = axes.lines[0].get_xydata()
    assert (last_round, end) == (result.rounds - 1, result.error or read_zero_level(axes))
    if HABITS[seed] == "early":
        assert before > result.error / 2
    if HABITS[seed] == "exact":
        assert end < min(read_levels(axes))


@pytest.mark.extended("lays out a figure")
@pytest.mark.parametrize("seed", SEEDS)
def test_every_recorded_value_is_drawn(seed):
    rng = random.Random(seed)
    _, result = run_average(rng, HABITS[seed])
    [axes] = draw_readably(result.plot, "loss", rng).axes
    record = result.to_frame("pyarrow", of="record").to_pylist()
    losses = {(row["round"], row["value"]) for row in record if row["name"] == "loss"}
    assert losses <= {tuple(point) for line in axes.lines for point in line.get_xydata()}
    assert axes.get_ylim()[0] < read_zero_level(axes) < min(loss for _, loss in losses if loss)


@pytest.mark.extended("lays out a figure")
@pytest.mark.parametrize("seed", SEEDS)
def test_a_graph_follows_any_positions(seed):
    rng = random.Random(seed)
    graph, result = run_average(rng, "plain", sizes=(4, 12, 25))
    axes = draw_readably(result.plot, "graph", rng).axes[0]
    given = np.array(list(nx.get_node_attributes(graph, "pos").values()), float)
    if given.size:
        shown = np.array(axes.collections[-1].get_offsets())
        expected = (given - (given.min(0) + given.max(0)) / 2) / np.ptp(given, axis=0).max()
        np.testing.assert_allclose(sorted(shown.tolist()), sorted(expected.tolist()), atol=1e-12)


@pytest.mark.extended("lays out a figure")
@pytest.mark.parametrize(("count", "what"), [(3, None), (9, "estimate"), (9, "outcome"), (2, "graph")])
def test_runs_with_long_labels_can_be_compared(count, what):
    rng = random.Random(count)
    runs = {f"Metropolis weights, step 0.{k}": run_average(rng, "plain", (4,))[1] for k in range(count)}
    assert list_layout_faults(vicinal.plot(runs, what, width="column")) == []


@pytest.mark.extended("runs a sweep")
@pytest.mark.parametrize("habit", ["early", "stalls", "exact"])
def test_a_sweep_draws_every_combination_and_marks_no_run_as_early(habit):
    rng = random.Random(habit)
    table = vicinal.sweep(
        nx.cycle_graph(4),
        average,
        grid={"links.loss": [0.0, 0.1], "rules.step": [0.1 * k for k in range(1, 9)]},
        private=lambda seed: {i: (7.0 * i + seed) % 9 for i in range(4)},
        expected=lambda values: (max if habit == "exact" else np.mean)(list(values.values())),
        rules={"habit": habit, "rounds": 12},
        seeds=2,
        curves=True,
        lockstep=True,
        out=False,
        library="pyarrow",
    )

    def plot(metric, **options):
        return vicinal.plot_sweep(table, metric, **options)

    [curves] = draw_readably(plot, None, rng, x="rounds").axes
    assert not [line for line in curves.lines if line.get_marker() == "|"]
    assert ("still run" in curves.get_ylabel().replace("\n", " ")) == (habit == "early")
    [means] = draw_readably(plot, "distance", rng).axes
    drawn = [y for bars in means.containers for y in bars.lines[0].get_ydata()]
    expected = np.reshape(table["distance"].to_pylist(), (-1, 2)).mean(axis=1)
    np.testing.assert_allclose(sorted(drawn), sorted(expected))


@pytest.mark.extended("lays out a figure")
@pytest.mark.parametrize("x", [None, "seconds"])
def test_a_crash_and_a_partition_are_drawn_and_explained(x):
    events = [
        {"kind": "partition", "at": 0.5, "groups": [[0]], "lasts": 1.0},
        {"kind": "crash", "at": 2.0, "agents": [2], "down": "forever"},
    ]
    problem = {"private": {0: 0.1, 1: 0.2, 2: 0.3}, "faults": {"event": events}}
    result = vicinal.run(nx.path_graph(3), count, duration=4, virtual=True, out=False, **problem)
    figure = draw_readably(result.plot, "level", random.Random(0), x=x)
    [axes] = figure.axes
    assert "3 agents (1 without a result)" in read_headline(figure).replace("\n", " ")
    assert read_key(axes) == ["2 died", "partition"]
    ticks = dict(zip(read_ticks(axes.xaxis), axes.get_xticks(), strict=True))
    second = ticks.get("2", ticks.get("2.0")) / 2
    [span] = axes.patches
    np.testing.assert_allclose(
        span.get_extents().transformed(axes.transData.inverted()).intervalx / second, [0.5, 1.5]
    )


@pytest.mark.extended("lays out a figure")
def test_the_inspection_finds_each_kind_of_fault():
    figure = create_empty_figure((3.0, 2.0))
    figure.set_layout_engine(None)
    axes = figure.add_axes((0.2, 0.2, 0.3, 0.6))
    figure.add_axes((0.6, 0.2, 0.38, 0.6)).set_axis_off()
    figure.legend([axes.plot([0, 1], [0, 0], color="black")[0] for _ in "ab"], "ab")
    for _ in range(2):
        axes.text(0, 0, "on the curve", va="center")
    figure.text(0.9, 0.0, "beyond the edge")
    kinds = {fault.partition(":")[0] for fault in list_layout_faults(figure)}
    assert kinds == {"cut", "overlap", "squeezed", "empty", "covers", "alike"}
