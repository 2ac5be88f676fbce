"""Plot the proportional mechanism's equilibrium welfare, relative to the optimum, from recorded runs."""

import importlib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import (
    DASHES,
    GREY,
    MARKERS,
    PALETTE,
    SERIF_STYLE,
    figure_saved_on_exit,
    white_text_outline,
)
from vicinal.mechanisms.proportional._evaluation.welfare_guarantee import worst_welfare_ratio
from vicinal.mechanisms.proportional._experiments.reproduction.cases import PUBLISHED_MONOPSONY_RATIO
from vicinal.mechanisms.proportional._experiments.reproduction.verdicts import welfare_ratios_of_experiment

if TYPE_CHECKING:
    from pathlib import Path

    from matplotlib.figure import Figure

    from vicinal.mechanisms.proportional._experiments.reproduction.run_case import MarketRun

_FIGURE_INCHES = (7.2, 3.3)
# The worst ratio of equilibrium to optimal welfare with one consumer and many suppliers.
WORST_MONOPSONY_RATIO = (2.0 + 3.0**0.5) / 3.0**1.5


def plot_all_figures(runs: Sequence[MarketRun], where: Path) -> list[Path]:
    """Draw every figure for which there are runs.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if a file cannot be written.
    """
    paths = []
    for name, families, draw in (
        ("figure-competition.png", ("worst",), plot_worst_ratios),
        ("figure-monopsony.png", ("monopsony",), plot_monopsony_ratios),
        ("figure-costs.png", ("monomial", "smooth"), plot_variant_ratios),
    ):
        if {run.family for run in runs}.issuperset(families):
            with figure_saved_on_exit(where / name, _FIGURE_INCHES, SERIF_STYLE) as figure:
                draw(figure, runs)
            paths.append(where / name)
    return paths


def _ratio_curves(runs: Sequence[MarketRun], family: str) -> dict[str, dict[float, float]]:
    names = dict.fromkeys(run.market for run in runs if run.family == family)
    return {name: welfare_ratios_of_experiment(runs, family, name) for name in names}


def _plot_runs(axes: Any, points: Mapping[float, float], k: int, name: str, **style_overrides: Any) -> None:
    """Plot runs as markers, joined by a line that is only a visual guide."""
    x, y = zip(*sorted(points.items()), strict=True)
    style = {"color": PALETTE[k], "linestyle": DASHES[k], "marker": MARKERS[k], **style_overrides}
    axes.plot(x, y, linewidth=1.1, markersize=4, label=name, **style)


def plot_worst_ratios(figure: Figure, runs: Sequence[MarketRun]) -> None:
    """Plot the worst-case ratio of equilibrium to optimal welfare against the number of consumers. A second
    panel shows its distance from the proved lower bound.
    """
    left, right = figure.subplots(1, 2)
    for k, (name, points) in enumerate(_ratio_curves(runs, "worst").items()):
        least = worst_welfare_ratio(int(name.split()[-1]))
        _plot_runs(left, points, k, f"${name}$")
        left.axhline(least, color=PALETTE[k], linewidth=0.6, linestyle=(0, (1, 2)))
        _plot_runs(right, {q: ratio - least for q, ratio in points.items()}, k, f"${name}$")
    x = np.array([2.0, 1000.0])
    right.plot(x, 0.25 / x, color=GREY, linewidth=0.7)
    right.annotate(r"$\propto 1/Q$", (30, 0.25 / 30), xytext=(4, 4), textcoords="offset points", color=GREY)
    left.set(xscale="log", xlabel="consumers $Q$", ylabel="welfare / optimum", title="Worst-case equilibria")
    right.set(xscale="log", yscale="log", xlabel="consumers $Q$", title="Distance from the proved bound")
    left.legend(frameon=False)


def plot_monopsony_ratios(figure: Figure, runs: Sequence[MarketRun]) -> None:
    """Plot the ratio of equilibrium to optimal welfare against the slope of marginal costs, for markets
    with a single consumer.
    """
    axes = figure.subplots()
    for k, (name, points) in enumerate(_ratio_curves(runs, "monopsony").items()):
        _plot_runs(axes, points, k, f"${name}$", **({"linestyle": "none"} if len(points) == 1 else {}))
    slopes = np.linspace(0.4, 1.2, 200)
    axes.plot(
        slopes,
        [_ratio_with_many_suppliers(beta) for beta in slopes],
        color=GREY,
        linewidth=0.9,
        label=r"$R \to \infty$",
    )
    for height, text in (
        (PUBLISHED_MONOPSONY_RATIO, f"{PUBLISHED_MONOPSONY_RATIO:.4f}, printed"),
        (WORST_MONOPSONY_RATIO, f"{WORST_MONOPSONY_RATIO:.4f}, minimum"),
    ):
        axes.axhline(height, color=GREY, linewidth=0.6, linestyle=(0, (1, 2)))
        axes.annotate(
            text,
            (1.2, height),
            xytext=(0, 2 if height == PUBLISHED_MONOPSONY_RATIO else -10),
            textcoords="offset points",
            ha="right",
            color=GREY,
            path_effects=[white_text_outline()],
        )
    axes.set(
        xlabel=r"slope $\beta$ of marginal costs, $C(s)=\beta s^2/2$",
        ylabel="welfare / optimum",
        title="One consumer, $V(d)=d$",
        xlim=(0.4, 1.2),
    )
    axes.legend(frameon=False, loc="upper right", bbox_to_anchor=(1.22, 1.0))


def _ratio_with_many_suppliers(slope: float) -> float:
    """Return the ratio of equilibrium to optimal welfare with one consumer and infinitely many suppliers."""
    s = 1.0 / (1.0 + slope)
    best = 1.0 - slope / 2.0 if slope <= 1.0 else 0.5 / slope
    return 0.5 * s * (1.0 + s) / best


def plot_variant_ratios(figure: Figure, runs: Sequence[MarketRun]) -> None:
    """Plot the ratio of equilibrium to optimal welfare in two variants of the market. In one, marginal costs
    are concave. In the other, the price grows faster than linearly with the sum of bids.
    """
    left, right = figure.subplots(1, 2)
    monomial = welfare_ratios_of_experiment(runs, "monomial")
    _plot_runs(left, monomial, 0, "")
    d = np.array([min(monomial), max(monomial)])
    left.plot(d, monomial[min(monomial)] / d**2, color=GREY, linewidth=0.7)
    left.annotate(r"$\propto 1/d^2$", (8, monomial[min(monomial)] / 64), color=GREY, xytext=(4, 2),
                  textcoords="offset points")  # fmt: skip
    left.set(
        xscale="log", yscale="log", xlabel="$d$", ylabel="welfare / optimum", title="Costs $c\\,s^{1+1/d}$"
    )
    ticker = importlib.import_module("matplotlib.ticker")
    left.set_xticks(sorted(monomial))
    left.xaxis.set_major_formatter(ticker.FormatStrFormatter("%g"))
    left.xaxis.set_minor_formatter(ticker.NullFormatter())
    _plot_runs(right, welfare_ratios_of_experiment(runs, "smooth"), 1, "")
    right.set(xlabel="power $c$ of the price", title="Smooth family; $c=1$ is proportional")
