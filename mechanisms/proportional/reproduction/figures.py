"""Plot the proportional mechanism's equilibrium welfare, relative to the optimum, from recorded runs."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.proportional.guarantee import worst_ratio
from vicinal.mechanisms.proportional.reproduction.cases import PRINTED
from vicinal.mechanisms.proportional.reproduction.verdicts import of
from vicinal.runner.show.figures.canvas import DASHES, GREY, MARKERS, PALETTE, halo, page

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from matplotlib.figure import Figure

    from vicinal.mechanisms.proportional.reproduction.play import MarketRun

_STYLE = {
    "font.family": "serif",
    "font.serif": ["STIX Two Text", "STIXGeneral", "Times New Roman", "DejaVu Serif"],
    "mathtext.fontset": "stix",
    "font.size": 10,
    "axes.titlesize": 10.5,
    "axes.titlelocation": "left",
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.linewidth": 0.7,
}
_INCHES = (7.2, 3.3)
# The worst ratio of equilibrium to optimal welfare with one consumer and many suppliers.
MONOPSONY = (2.0 + 3.0**0.5) / 3.0**1.5


def draw_all(runs: Sequence[MarketRun], where: Path) -> list[Path]:
    """Draw every figure for which there are runs.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if a file cannot be written.
    """
    drawn = []
    for name, families, draw in (
        ("figure-competition.png", ("worst",), competition),
        ("figure-monopsony.png", ("monopsony",), monopsony),
        ("figure-costs.png", ("monomial", "smooth"), costs),
    ):
        if {run.family for run in runs}.issuperset(families):
            with page(where / name, _INCHES, _STYLE) as figure:
                draw(figure, runs)
            drawn.append(where / name)
    return drawn


def _curves(runs: Sequence[MarketRun], family: str) -> dict[str, dict[float, float]]:
    names = dict.fromkeys(run.market for run in runs if run.family == family)
    return {name: of(runs, family, name) for name in names}


def _line(axes: Any, points: Mapping[float, float], k: int, name: str, **more: Any) -> None:
    """Plot runs as markers, joined by a line that is only a visual guide."""
    x, y = zip(*sorted(points.items()), strict=True)
    style = {"color": PALETTE[k], "linestyle": DASHES[k], "marker": MARKERS[k], **more}
    axes.plot(x, y, linewidth=1.1, markersize=4, label=name, **style)


def competition(figure: Figure, runs: Sequence[MarketRun]) -> None:
    """Plot the worst-case ratio of equilibrium to optimal welfare against the number of consumers. A second
    panel shows its distance from the proved lower bound.
    """
    left, right = figure.subplots(1, 2)
    for k, (name, points) in enumerate(_curves(runs, "worst").items()):
        least = worst_ratio(int(name.split()[-1]))
        _line(left, points, k, f"${name}$")
        left.axhline(least, color=PALETTE[k], linewidth=0.6, linestyle=(0, (1, 2)))
        _line(right, {q: ratio - least for q, ratio in points.items()}, k, f"${name}$")
    x = np.array([2.0, 1000.0])
    right.plot(x, 0.25 / x, color=GREY, linewidth=0.7)
    right.annotate(r"$\propto 1/Q$", (30, 0.25 / 30), xytext=(4, 4), textcoords="offset points", color=GREY)
    left.set(xscale="log", xlabel="consumers $Q$", ylabel="welfare / optimum", title="Worst-case equilibria")
    right.set(xscale="log", yscale="log", xlabel="consumers $Q$", title="Distance from the proved bound")
    left.legend(frameon=False)


def monopsony(figure: Figure, runs: Sequence[MarketRun]) -> None:
    """Plot the ratio of equilibrium to optimal welfare against the slope of marginal costs, for markets
    with a single consumer.
    """
    axes = figure.subplots()
    for k, (name, points) in enumerate(_curves(runs, "monopsony").items()):
        _line(axes, points, k, f"${name}$", **({"linestyle": "none"} if len(points) == 1 else {}))
    slopes = np.linspace(0.4, 1.2, 200)
    axes.plot(slopes, [_many(beta) for beta in slopes], color=GREY, linewidth=0.9, label=r"$R \to \infty$")
    for height, text in ((PRINTED, f"{PRINTED:.4f}, printed"), (MONOPSONY, f"{MONOPSONY:.4f}, minimum")):
        axes.axhline(height, color=GREY, linewidth=0.6, linestyle=(0, (1, 2)))
        axes.annotate(
            text,
            (1.2, height),
            xytext=(0, 2 if height == PRINTED else -10),
            textcoords="offset points",
            ha="right",
            color=GREY,
            path_effects=[halo()],
        )
    axes.set(
        xlabel=r"slope $\beta$ of marginal costs, $C(s)=\beta s^2/2$",
        ylabel="welfare / optimum",
        title="One consumer, $V(d)=d$",
        xlim=(0.4, 1.2),
    )
    axes.legend(frameon=False, loc="upper right", bbox_to_anchor=(1.22, 1.0))


def _many(slope: float) -> float:
    """Return the ratio of equilibrium to optimal welfare with one consumer and infinitely many suppliers."""
    s = 1.0 / (1.0 + slope)
    best = 1.0 - slope / 2.0 if slope <= 1.0 else 0.5 / slope
    return 0.5 * s * (1.0 + s) / best


def costs(figure: Figure, runs: Sequence[MarketRun]) -> None:
    """Plot the ratio of equilibrium to optimal welfare in two variants of the market. In one, marginal costs
    are concave. In the other, the price grows faster than linearly with the sum of bids.
    """
    left, right = figure.subplots(1, 2)
    monomial = of(runs, "monomial")
    _line(left, monomial, 0, "")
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
    _line(right, of(runs, "smooth"), 1, "")
    right.set(xlabel="power $c$ of the price", title="Smooth family; $c=1$ is proportional")
