"""Draw charts of a run's outcome per time period, for mechanisms that provide them."""

from __future__ import annotations

from itertools import cycle
from typing import TYPE_CHECKING

import numpy as np

from vicinal.runner._show.figures.canvas import DASHES, PALETTE

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal.interface._chart import PeriodChart
    from vicinal.runner._show.figures.plotted_run import PlottedRun


def list_period_charts(run: PlottedRun) -> list[PeriodChart]:
    """Return the mechanism's charts of the outcome per time period, or [] if the run has not finished."""
    return run.result.family.list_period_charts(run.loaded.game(), run.result) if run.ended else []


def draw_period_chart(chart: PeriodChart, axes: Axes, inches: float) -> None:
    """Draw a chart's stacked bars and stepped lines over time periods, with a legend on the right."""
    above = np.zeros(1)
    below = np.zeros(1)
    handles = []
    for k, (label, layer) in enumerate(chart.stacked.items()):
        values, colour = np.array(layer), PALETTE[chart.colours.get(label, k) % len(PALETTE)]
        base = np.where(values < 0, below, above)
        handles.append(axes.stairs(base + values, baseline=base, fill=True, color=colour, alpha=0.6))
        above, below = above + np.maximum(values, 0), below + np.minimum(values, 0)
    for line, colour, dashes in zip(chart.lines.values(), cycle(PALETTE), cycle(DASHES)):
        line_colour = "black" if chart.stacked else colour
        handles.append(axes.stairs(line, baseline=None, color=line_colour, linestyle=dashes, linewidth=1.4))
    axes.set(xlabel="period", ylabel=chart.unit, xmargin=0)
    axes.locator_params(axis="x", integer=True)
    if chart.times:
        ticks = range(0, len(chart.times), -(-len(chart.times) // (6 if len(chart.times[0]) <= 5 else 3)))
        axes.set_xticks(ticks, [chart.times[k] for k in ticks])
        axes.set_xlabel("time")
    legend = axes.legend(
        handles, ["-"] * len(handles), loc="upper left", bbox_to_anchor=(1, 1), frameon=False
    )
    for text, label in zip(legend.get_texts(), [*chart.stacked, *chart.lines], strict=True):
        text.set(parse_math=False, text=label)
