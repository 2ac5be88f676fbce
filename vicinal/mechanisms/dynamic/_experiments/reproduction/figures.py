"""Plot Figures 20, 21 and 23 of Sinha's thesis: the probability that a low-cost agent contributes."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal._show.figures.canvas import figure_saved_on_exit

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.mechanisms.dynamic._experiments.reproduction.solved_games import SolvedGame

# Figure number in the thesis -> discount factor.
DISCOUNT_BY_FIGURE = {20: 0.0, 21: 0.5, 23: 0.95}


def plot_contribution_figures(games: Mapping[float, SolvedGame], where: Path) -> list[Path]:
    """Plot a low-cost player's probability of contributing, with one panel per discount factor, in one file.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    path = where / "figures-20-21-23.png"
    with figure_saved_on_exit(path, (10.2, 4.0)) as figure:
        panels = figure.subplots(1, len(DISCOUNT_BY_FIGURE), sharey=True)
        for axes, (number, delta) in zip(panels, DISCOUNT_BY_FIGURE.items(), strict=True):
            low = np.array(games[delta].low)
            points = len(low)
            image = axes.imshow(low.T, origin="lower", cmap="Blues", vmin=0.0, vmax=1.0)
            for (i, j), p in np.ndenumerate(low):
                text = f"{p:.0f}" if p in (0.0, 1.0) else f"{p:.2f}".lstrip("0")
                colour = "white" if p > 0.6 else "#333333"
                axes.text(i, j, text, ha="center", va="center", fontsize=5.5, color=colour)
            ticks = range(0, points, 2)
            axes.set_xticks(ticks, [f"{k / (points - 1):g}" for k in ticks])
            axes.set_yticks(ticks, [f"{k / (points - 1):g}" for k in ticks])
            axes.set_title(f"Figure {number}: δ = {delta:g}", fontsize=10)
            axes.set_xlabel("π₁: belief that the agent's cost is high")
            axes.spines[:].set_visible(False)
        panels[0].set_ylabel("π₂: belief that the other's cost is high")
        figure.colorbar(
            image, ax=list(panels), shrink=0.8, label="probability that the low-cost type contributes"
        )
    return [path]
