"""Draw charts of a run's outcome per time period, for mechanisms that provide them."""

from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import adapt_colour, choose_look, label_y_axis
from vicinal._show.figures.keys import add_side_legend

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.chart import PeriodChart


def list_period_charts(run: PlottedRun) -> list[PeriodChart]:
    """Return the mechanism's charts of the outcome per time period, or [] if the run has not finished."""
    return run.result.family.list_period_charts(run.loaded.game(), run.result) if run.ended else []


def draw_period_chart(chart: PeriodChart, axes: Axes, inches: float) -> None:
    """Draw a chart's stacked bars and stepped lines over time periods, with a legend on the right."""
    above = np.zeros(1)
    below = np.zeros(1)
    handles = []
    for k, (label, layer) in enumerate(chart.stacked.items()):
        values, look = np.array(layer), choose_look(chart.colours.get(label, k))
        base = np.where(values < 0, below, above)
        style: dict[str, Any] = {"facecolor": look.colour, "edgecolor": "white", "hatch": look.hatch}
        handles.append(axes.stairs(base + values, baseline=base, fill=True, alpha=0.6, lw=0, **style))
        above, below = above + np.maximum(values, 0), below + np.minimum(values, 0)
    for k, line in enumerate(chart.lines.values()):
        look = choose_look(k)
        colour = adapt_colour("black") if chart.stacked else look.colour
        handles.append(axes.stairs(line, baseline=None, color=colour, linestyle=look.dashes, linewidth=1.4))
    axes.set(xlabel="period", xmargin=0)
    label_y_axis(axes, chart.unit, inches)
    axes.locator_params(axis="x", integer=True)
    if chart.times:
        ticks = range(0, len(chart.times), -(-len(chart.times) // (6 if len(chart.times[0]) <= 5 else 3)))
        axes.set_xticks(ticks, [chart.times[k] for k in ticks])
        axes.set_xlabel("time")
    add_side_legend(axes, handles, [*chart.stacked, *chart.lines])
