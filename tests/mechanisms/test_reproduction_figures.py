"""The points that the figures of ``vicinal reproduce`` draw for hand-made results."""

from math import inf
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from matplotlib.backends.backend_agg import FigureCanvasAgg
from numpy.testing import assert_allclose

from tests.show.figures.inspection import find_notes, read_curves, read_legend, read_levels, read_ticks
from vicinal._show.figures import canvas
from vicinal.mechanisms.apex._experiments.reproduction.figure import plot_equilibrium_distances
from vicinal.mechanisms.dynamic._experiments.reproduction.figures import plot_contribution_figures
from vicinal.mechanisms.fair._experiments.reproduction.data_points import HIGHS
from vicinal.mechanisms.fair._experiments.reproduction.figures import plot_figures_16_to_18
from vicinal.mechanisms.goods._experiments.reproduction import figures as goods
from vicinal.mechanisms.goods._experiments.reproduction.cases import GoodsCase
from vicinal.mechanisms.proportional._experiments.reproduction import figures as proportional
from vicinal.mechanisms.trading._experiments.reproduction import figures as trading


@pytest.fixture
def panels(monkeypatch):
    """Collect the axes of all figures, which are neither rendered nor saved."""
    collected = []
    monkeypatch.setattr(canvas, "save_figure", lambda figure, path, dpi: collected.extend(figure.axes))
    monkeypatch.setattr(FigureCanvasAgg, "draw", lambda self: None)
    return collected


def test_goods_have_a_figure_for_each_distance_that_the_chosen_seed_has(panels):
    case = GoodsCase("private-goods", "tree", "cournot", 0)
    distances = {"message": [8, 2, 1], "allocation": [4, 0, 3], "price": [7, 6, 5]}
    curve = SimpleNamespace(
        case=case,
        rounds=np.array([0, 5, 9]),
        played=9,
        reached=7,
        **{name: np.array(y) for name, y in distances.items()},
    )
    paths = goods.plot_all_figures(
        {case: curve, GoodsCase("public-goods", "tree", "cournot", 1): curve}, 0, Path()
    )
    assert [path.stem for path in paths] == ["figure-12", "figure-13", "figure-14"]
    assert list(map(read_levels, panels)) == [[case.tolerance], [], []]
    for axes, (x, y) in zip(
        panels, [([0, 5, 9], [8, 2, 1]), ([0, 9], [4, 3]), ([0, 5, 9], [7, 6, 5])], strict=True
    ):
        assert (axes.get_yscale(), read_curves(axes)) == ("log", [[x, y]])
        assert all(map(axes.viewLim.contains, x, y))
        assert find_notes(axes, "Cournot") == [(pytest.approx((9, y[-1])), [7])]


def test_markets_show_each_experiments_ratios_beside_their_bounds(panels):
    ratios = {"worst": [0.9, 0.7], "monopsony": [0.8, 0.75], "monomial": [0.6, 0.2], "smooth": [0.5, 0.4]}
    runs = [
        SimpleNamespace(family=name, market="R = 2", at=at, ratio=y[at - 1])
        for name, y in ratios.items()
        for at in (2, 1)
    ]
    proportional.plot_all_figures(runs, Path())
    worst, distance, monopsony, monomial, smooth = panels
    assert [read_curves(axes)[0] for axes in (worst, monopsony, monomial, smooth)] == [
        [[1, 2], y] for y in ratios.values()
    ]
    assert_allclose(np.add(read_curves(distance)[0][1], read_levels(worst)), ratios["worst"])
    assert read_curves(monomial)[1] == [[1, 2], [0.6, 0.6 / 2**2]]
    # The curve for many suppliers is sampled on a grid, and touches the rule at its minimum.
    assert min(read_curves(monopsony)[1][1]) == pytest.approx(min(read_levels(monopsony)), abs=1e-5)


def test_the_trading_post_shows_a_liars_amounts_at_each_exponent(panels):
    amounts = {0.5: [0.35, 0.45], -inf: [0.5, 0.5], -1.0: [0.4, 0.48]}
    trading.plot_misreport_gains(
        [SimpleNamespace(rho=rho, misreporter_bandwidths=x.copy) for rho, x in amounts.items()], Path()
    )
    [axes] = panels
    maxmin, *finite = axes.get_xticks()
    assert read_ticks(axes.xaxis)[1:] == ["-1", "0.5"]
    assert read_curves(axes) == [[finite, [0.48, 0.45]], [finite, [0.4, 0.35]], [[maxmin], [0.5]]]
    assert read_legend(axes)[1] == "truthful"


def test_the_buyers_of_a_link_lie_on_its_price_curve(panels):
    truth = {
        "prices": {"l1": 2.0, "core": 8.0},
        "bids": {"a": ["l1"], "b": ["core"]},
        "allocation": {"a": [0.5], "b": [0.125]},
    }
    trading.plot_price_curves([SimpleNamespace(rho=-1.0, truth=truth)], Path())
    (x, y), a, _, b = read_curves(*panels)
    assert_allclose(y, 2 * np.square(x))
    assert (a, b) == ([[0.5], [2 / 4]], [[0.125], [8 / 64]])


def test_apex_shows_the_median_distance_for_each_size(panels):
    measured = [(10, 300, 0.4), (5, 1000, 0.05), (5, 300, 0.1), (5, 300, 0.9), (5, 300, 0.2)]
    rows = [
        {"what": "delta", "agents": n, "rounds": rounds, "found": {"delta": delta}}
        for n, rounds, delta in measured
    ]
    plot_equilibrium_distances([{"what": "other"}, *rows], Path())
    [axes] = panels
    curves = dict(zip([line.get_label() for line in axes.lines], read_curves(axes), strict=True))
    assert (curves["5 agents"], curves["10 agents"]) == ([[300, 1000], [0.2, 0.05]], [[300], [0.4]])


def test_a_players_own_belief_runs_along_the_horizontal_axis(panels):
    discounts = (0.0, 0.5, 0.95)
    plot_contribution_figures(
        {delta: SimpleNamespace(low=[[1.0, delta], [0.25, 0.0]]) for delta in discounts}, Path()
    )
    for axes, delta in zip(panels[:3], discounts, strict=True):
        assert axes.images[0].get_array().tolist() == [[1, 0.25], [delta, 0]]
        written = {text.get_position(): float(text.get_text()) for text in axes.texts}
        assert written == {(0, 0): 1, (1, 0): 0.25, (0, 1): delta, (1, 1): 0}


def test_fair_sharing_shows_the_inequality_and_the_margins(panels):
    def point(valuation, high, spread):
        """The shares 4 - s and 4 + s have the Gini index s / 8 and the deviation s * sqrt(2)."""
        return SimpleNamespace(
            mechanism="fair",
            valuation=valuation,
            high=high,
            eps=0.5,
            share_values=lambda: [4 - spread, 4 + spread],
        )

    points = [point("grid", HIGHS[0], 3), *(point("linear", high, k) for k, high in enumerate(HIGHS))]
    plot_figures_16_to_18(points, [SimpleNamespace(eps=0.5, room=1, with_supplier=2, alone=-3)], Path())
    for axes, heights in zip(panels, [[0, 1 / 8, 2 / 8], [1, 2, -3], [37.5], [3 * 2**0.5]], strict=True):
        assert_allclose(read_curves(axes), [[[0.5], [y]] for y in heights])
        assert_allclose([label.xy for label in axes.texts], [(0.5, y) for y in heights])
