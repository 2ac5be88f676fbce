"""Which runs share an axis, and what the title of their panel says."""

from dataclasses import replace

import networkx as nx
import pyarrow as pa
import pytest

import vicinal
from tests.show.built_runs import build_run, in_band
from tests.show.figures.inspection import list_run_lines, read_title
from vicinal._show.figures.figure import build_figure

pytestmark = pytest.mark.extended("lays out a figure")


def test_the_trading_posts_error_shares_an_axis_with_that_of_a_network():
    names = ["unicast", "trading-post"]
    utilities = {name: {"family": "log", "w": w} for name, w in {"ann": 1, "ben": 2, "cem": 4}.items()}
    graph = nx.complete_graph(list(utilities))
    vicinal.compare(graph, names, utilities=utilities, capacities=[9], lockstep=True, out="runs")
    [axes] = vicinal.plot({name: f"runs/{name}" for name in names}, "convergence").axes
    assert (axes.get_ylabel(), len(list_run_lines(axes))) == ("allocation error (relative)", 2)


def test_the_curves_that_an_old_sweep_stored_of_the_trading_post_share_an_axis_with_new_ones():
    row = {"seed": 0, "error": None, "kept": True}
    row |= {"curve.error": [4.0, 2.0], "curve.rounds": [0, 1], "curve.tolerance": 0.5}
    labels = ["error of amounts (relative)", "allocation error (relative)"]
    rows = [{"cell": k, "size": k, **row, "curve.label": label} for k, label in enumerate(labels)]
    [axes] = vicinal.plot_sweep(pa.Table.from_pylist(rows), x="rounds").axes
    assert (axes.get_ylabel(), len(list_run_lines(axes))) == ("allocation error (relative)", 2)


@pytest.mark.parametrize("has_bands", [False, True])
@pytest.mark.parametrize(("agents", "title"), [(["c"], "X: agent c"), (["a", "c"], "X: median")])
def test_a_comparison_of_one_agent_names_that_agent(has_bands, agents, title):
    runs = [replace(build_run(), label=label) for label in ("slow", "fast")]
    [axes] = build_figure(in_band(*runs) if has_bands else runs, ["x"], agents=agents).axes
    assert read_title(axes).startswith(title)
