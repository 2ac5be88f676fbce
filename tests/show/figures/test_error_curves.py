"""Where error curves end, whom they count, and where 0 and partitions lie."""

import asyncio
from pathlib import Path

import networkx as nx
import numpy as np
import pytest
from matplotlib.figure import Figure

import vicinal
from tests.show.built_runs import build_error_run, draw, in_band, quantity
from tests.show.figures.inspection import read_caption, read_curves, read_key, read_zero_level
from vicinal._show.figures.canvas import MAX_LOOKS, PALETTE, choose_look
from vicinal._show.figures.plotted_run import open_runs
from vicinal._show.page.gallery import convergence_curve
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import read_scene
from vicinal.errors import UserError


def halve(config):
    """Halve the estimate in each round. The input holds the rounds and the value to return."""
    rounds, returned = config.private
    for k in range(rounds):
        yield vicinal.Say(record={"estimate": 0.5**k})
    return returned


async def halve_in_time(node):
    rounds, returned = node.private
    for k in range(rounds):
        node.record(estimate=0.5**k)
        await asyncio.sleep(1)
    return returned


def run_pair(first, agent=halve, **options):
    private = {0: first, 1: (6, 0.0)}
    options = options or {"lockstep": True}
    return vicinal.run([(0, 1)], agent, private=private, expected=0.0, out=False, **options)


def draw_errors(result, **options):
    return result.plot("convergence", ax=Figure().subplots(), scale="linear", **options)


@pytest.mark.parametrize(
    ("first", "errors"),
    [
        ((3, 0.2), [1, 0.5, 0.25, 0.2, 0.2, 0.2, 0.2]),
        ((3, 0.0), [1, 0.5, 0.25, 0.125, 0.0625, 0.03125, 0.0]),
    ],
)
def test_an_agent_that_has_returned_counts_with_its_return_value_in_figure_and_page(first, errors):
    result = run_pair(first)
    assert read_curves(draw_errors(result)) == [[list(range(-1, 6)), errors]]
    follower = RunFollower(read_scene(Path(result.run_dir)))
    follower.open()
    np.testing.assert_allclose(convergence_curve(follower)["values"], errors, rtol=1e-6)  # it has float32


def test_an_async_agent_that_has_returned_counts_with_its_return_value():
    result = run_pair((2, 0.2), halve_in_time, virtual=True, duration=8)
    [(seconds, errors)] = read_curves(draw_errors(result, x="seconds"))
    assert np.interp([1.5, 2.5, 4.5], seconds, errors).tolist() == [0.5, 0.25, 0.2]


def test_a_curve_says_if_it_lacks_an_agent_that_has_returned():
    assert "still run" in draw_errors(run_pair((3, "no number"))).get_ylabel()
    assert "still run" not in draw_errors(run_pair((3, 0.2))).get_ylabel()


@pytest.mark.extended("runs a sweep")
def test_a_sweeps_curve_keeps_to_the_agents_that_still_run():
    problem = {"private": {0: (3, 0.2), 1: (6, 0.0)}, "expected": 0.0, "lockstep": True, "out": False}
    [row] = vicinal.sweep([(0, 1)], halve, curves=True, library="pyarrow", **problem).to_pylist()
    assert row["curve.error"] == [0.5, 0.25, 0.125, 0.0625, 0.03125]
    assert (row["curve.returned.rounds"], row["curve.returned.uncounted_from"]) == ([5, 0.2], [2])


def test_a_run_that_has_stalled_has_not_ended_earlier():
    axes = draw("convergence", *in_band(*open_runs([Path(run_pair((6, x)).run_dir) for x in (0.0, 0.03125)])))
    assert "earlier" not in read_caption(axes)


@pytest.mark.extended("runs a mechanism")
@pytest.mark.parametrize("scenario", ["transformer-8", "network-corn-5", "two-sided-log-15"])
def test_the_curve_of_a_mechanism_ends_at_its_result(scenario):
    result = vicinal.run(scenario, lockstep=True, out=False)
    (rounds, errors), (price_rounds, _), *_ = read_curves(draw_errors(result))
    assert (rounds[-1], errors[-1]) == (result.rounds - 1, result.allocation_error)
    assert price_rounds[-1] == result.rounds - 1


@pytest.mark.parametrize("group", [list, lambda runs: in_band(*runs)])
@pytest.mark.parametrize("count", [1, 2])
def test_zero_lies_below_the_tolerance(group, count):
    runs = [build_error_run([0.9, 0.004, 0], numbers={"tolerance": 1e-6})] * count
    axes = draw("convergence", *group(runs))
    assert axes.get_ylim()[0] < read_zero_level(axes) == pytest.approx(1e-7)
    assert read_curves(axes)[0][1][-1] == pytest.approx(1e-7)
    assert read_key(axes) == ["exactly 0, drawn at $10^{-7}$", "tolerance $10^{-6}$"]


@pytest.mark.extended("runs a sweep")
def test_a_mean_of_zero_is_drawn_on_a_logarithmic_axis_and_keeps_its_value():
    def agent(config):
        yield vicinal.Say()
        return config.rules["x"]

    problem = {"grid": {"rules.x": [0.0, 0.01, 5.0]}, "expected": 0.0, "lockstep": True, "out": False}
    [axes] = vicinal.plot_sweep(vicinal.sweep([(0, 1)], agent, **problem), "distance", scale="log").axes
    assert axes.lines[0].get_ydata().tolist() == [0, 0.01, 5]
    zero, level = axes.transData.transform([(0, 0), (0, read_zero_level(axes))])[:, 1]
    assert axes.bbox.y0 < zero == level


@pytest.mark.extended("simulates faults")
def test_a_partition_of_a_run_in_rounds_covers_the_round_that_it_held_up():
    faults = {"latency": 0.1, "event": [{"kind": "partition", "at": 1.05, "groups": [[0]], "lasts": 2.0}]}
    problem = {"private": {0: (20, 0.0), 1: (20, 0.0)}, "expected": 0.0, "faults": faults}
    result = vicinal.run([(0, 1)], halve, virtual=True, out=False, **problem)
    in_time, in_rounds = (draw_errors(result, x=x) for x in ("seconds", None))
    spans = [x.patches[-1].get_extents().transformed(x.transData.inverted()) for x in (in_time, in_rounds)]
    np.testing.assert_allclose(spans[0].intervalx, [1.05, 3.05])
    [(seconds, _)], [(rounds, _)] = read_curves(in_time), read_curves(in_rounds)
    longest = np.diff(seconds).argmax()
    first, last = spans[1].intervalx.round()
    assert first <= rounds[longest] < last <= first + 2
    assert "partition" in read_key(in_rounds)


def test_the_residuals_of_one_run_differ_in_colour_and_dashes():
    others = [quantity("gap", log=True, distance=name) for name in "uvw"]
    _, *residuals = draw("convergence", build_error_run([2, 1], *others)).lines
    assert len({x.get_color() for x in residuals}) == len({str(x._dash_pattern) for x in residuals}) == 3


def test_all_looks_differ_as_lines_and_as_bars_and_the_first_have_the_plain_palette():
    looks = list(map(choose_look, range(MAX_LOOKS)))
    assert len({(x.colour, x.marker) for x in looks}) == len({(x.colour, x.hatch) for x in looks}) == 28
    assert [(x.colour, x.marker, x.hatch) for x in looks[:7]] == list(
        zip(PALETTE, "os^Dv>P", [""] * 7, strict=True)
    )


@pytest.mark.extended("runs a mechanism")
def test_the_graph_of_a_mechanism_follows_pos_as_its_page_does():
    graph = nx.cycle_graph(4)
    nx.set_node_attributes(graph, {0: (0, 0), 1: (4, 0), 2: (4, 2), 3: (1, 2)}, "pos")
    result = vicinal.run(graph, "consensus", private={i: float(i) for i in graph}, lockstep=True, out=False)
    shown = result.plot("graph", ax=Figure().subplots()).collections[-1].get_offsets()
    assert shown.tolist() == [[-0.5, -0.25], [0.5, -0.25], [0.5, 0.25], [-0.25, 0.25]]
    assert (read_scene(Path(result.run_dir)).places * (0.5, -0.5)).tolist() == shown.tolist()


@pytest.mark.parametrize("what", ["time", "diagram", "messages"])
def test_the_refusal_of_a_time_view_leads_to_the_page(what):
    result = vicinal.run([(0, 1)], halve_in_time, private={0: (1, 0), 1: (1, 0)}, virtual=True, out=False)
    with pytest.raises(UserError, match=r"save_page.*save SVG"):
        result.plot(what)
