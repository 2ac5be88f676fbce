"""Draw charts of a run's outcome per time period, for mechanisms that provide them."""

import math
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import adapt_colour, choose_look, label_y_axis
from vicinal._show.figures.keys import add_side_legend

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from numpy.typing import NDArray

    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.chart import PeriodChart

_ROUNDING = 1e-6  # of a sum of widths, as a share of the largest


def list_period_charts(run: PlottedRun) -> list[PeriodChart]:
    """Return the mechanism's charts of the outcome per time period, or [] if the run has not finished."""
    return run.result.family.list_period_charts(run.loaded.game(), run.result) if run.ended else []


def draw_period_chart(chart: PeriodChart, axes: Axes, inches: float) -> None:
    """Draw a chart's stacked bars and stepped lines over time periods, with a legend on the right."""
    above = np.zeros(1)
    below = np.zeros(1)
    handles = []
    periods = len(next(iter((chart.stacked | chart.lines).values()), ()))
    edges = np.cumsum([0.0, *(chart.widths or [1.0] * periods)])
    for k, (label, layer) in enumerate(chart.stacked.items()):
        values, look = np.array(layer), choose_look(chart.colours.get(label, k))
        base = np.where(values < 0, below, above)
        style: dict[str, Any] = {"facecolor": look.colour, "edgecolor": "white", "hatch": look.hatch}
        handles.append(axes.stairs(base + values, edges, baseline=base, fill=True, alpha=0.6, lw=0, **style))
        above, below = above + np.maximum(values, 0), below + np.minimum(values, 0)
    for k, line in enumerate(chart.lines.values()):
        look = choose_look(k)
        colour = adapt_colour("black") if chart.stacked else look.colour
        style = {"color": colour, "linestyle": look.dashes, "linewidth": 1.4}
        handles.append(axes.stairs(line, edges, baseline=None, **style))
    axes.set(xlabel="period", xmargin=0)
    label_y_axis(axes, chart.unit, inches)
    axes.locator_params(axis="x", integer=True)
    if chart.times:
        ticks = _choose_labelled_periods(edges, 6 if len(chart.times[0]) <= 5 else 3)
        axes.set_xticks(edges[ticks], [chart.times[k] for k in ticks])
        axes.set_xlabel("time")
    elif len(set(chart.widths)) > 1:
        ticks = _choose_labelled_periods(edges, 6)
        axes.set_xticks(edges[ticks], [str(k) for k in ticks])
    add_side_legend(axes, handles, [*chart.stacked, *chart.lines])


def _choose_labelled_periods(edges: NDArray[np.float64], most: int) -> list[int]:
    """Return at most so many periods whose starts lie far enough apart for labels."""
    # A whole number of the longest periods leads from one full hour to another.
    longest = np.diff(edges).max()
    distance = longest * math.ceil(edges[-1] / longest / most - _ROUNDING)
    periods = [0]
    for k, edge in enumerate(edges[:-1]):
        if edge - edges[periods[-1]] >= distance - _ROUNDING * longest:
            periods.append(k)
    return periods
