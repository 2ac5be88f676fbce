"""Plot a simulated standing network over time. The plot shows usage limits, capacities and prices if the
members share resources, and the mechanism's outcomes otherwise.
"""

import importlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count
from vicinal._show.figures import canvas
from vicinal._standing.service.outcomes import PAYMENT, PRICE

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from numpy.typing import NDArray

    from vicinal._standing.study.history import StudyHistory
    from vicinal._standing.study.simulation import StudyResult

# The members' colours exclude black, which marks the capacity. If there are more members than colours, the
# remaining members are drawn in grey.
_COLOURS = (*(colour for colour in canvas.PALETTE if colour != "#000000"), "#F0E442", "#882255")
_OTHER_MEMBERS_COLOUR = "#b0b0b0"
_MAX_PANELS = 4


def draw_study(study: StudyResult, history: StudyHistory, path: Path, failed: Sequence[str]) -> None:
    """Save the figure of a study. If it has ``failed`` checks, the title says so.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    config = study.network.config
    if config.resource_count:
        # If not all resources fit in the figure, show those that had a positive price for longest.
        shown = sorted(np.argsort(-(history.prices > 0).sum(axis=0), kind="stable")[:_MAX_PANELS].tolist())
        heights, omitted = [2.4, 1.1] * len(shown), config.resource_count - len(shown)
    else:
        names = _select_outcomes(history)
        heights, omitted = [1.7] * max(len(names), 1), len(history.outcomes) - len(names)
    style = {**canvas.STYLE, "text.parse_math": False}
    with canvas.figure_saved_on_exit(path, (canvas.WIDTH, sum(heights) + 1.1), style) as figure:
        panels = figure.subplots(len(heights), sharex=True, squeeze=False, height_ratios=heights)[:, 0]
        plot = _StudyPlot(study, history)
        if config.resource_count:
            for k, above, below in zip(shown, panels[::2], panels[1::2], strict=True):
                plot.draw_limits(above, k)
                plot.draw_price(below, k)
        else:
            for name, axes in zip(names, panels, strict=False):
                plot.draw_outcome(axes, name)
        plot.annotate_time_axis(figure, list(panels))
        more = (
            f" ({omitted} more {'resources' if config.resource_count else 'outcomes'} not shown)"
            if omitted
            else ""
        )
        title = (
            f"{config.name}: {format_count(len(study.numbers), 'decision')}, one every {config.interval:g} "
            f"s{more}"
        )
        figure.suptitle(f"{title}; checks failed" if failed else title, x=0.01, ha="left", fontweight="bold")


def _select_outcomes(history: StudyHistory) -> list[str]:
    """Return the names of the outcome quantities to plot. The allocation components of largest magnitude
    come first, followed by the price and the payment.
    """
    money = [name for name in (PRICE, PAYMENT) if name in history.outcomes]
    sizes = {name: np.nansum(np.abs(x)) for name, x in history.outcomes.items() if name not in money}
    largest = sorted(sizes, key=lambda name: (name.startswith(PRICE), -sizes[name]))[:_MAX_PANELS]
    return [name for name in sizes if name in largest] + money


class _StudyPlot:
    """A helper that draws a figure's panels with a common time axis, colour scheme and legend."""

    def __init__(self, study: StudyResult, history: StudyHistory) -> None:
        self._study, self._history = study, history
        self._dates = importlib.import_module("matplotlib.dates")
        numbers = np.arange(study.numbers.start, study.numbers.stop + 1)
        self._edges = (
            self._dates.date2num(study.interval_start(0)) + numbers * study.network.config.interval / 86_400
        )
        sizes = study.limit_hours.sum(axis=1)
        named = sorted(np.argsort(-sizes, kind="stable")[: len(_COLOURS)].tolist())
        self._colours: dict[int, str] = dict(zip(named, _COLOURS, strict=False))
        self._rest = [k for k in range(len(sizes)) if k not in self._colours]
        self._legend: dict[str, Any] = {}

    def draw_limits(self, axes: Axes, resource: int) -> None:
        """Draw the members' usage limits for one resource as stacked areas, and its capacity as a line."""
        config, limits = self._study.network.config, self._study.limits[:, :, resource]
        layers = [(self._study.members[k], colour, limits[:, k]) for k, colour in self._colours.items()]
        if self._rest:
            layers.append(
                (
                    format_count(len(self._rest), "other"),
                    _OTHER_MEMBERS_COLOUR,
                    limits[:, self._rest].sum(axis=1),
                )
            )
        base = np.zeros(len(limits))
        for name, colour, values in layers:
            edges, (low, high) = self._merge_steps(base, base + values)
            self._legend[name] = axes.stairs(
                high, edges, baseline=low, fill=True, color=colour, alpha=0.8, lw=0
            )
            base = base + values
        capacity = config.capacity[resource]
        label = "capacity " if "capacity" in self._study.members else "capacity"  # a member keeps its entry
        self._legend[label] = axes.axhline(capacity, color="black", linestyle=canvas.DASHES[1], linewidth=1.2)
        axes.set(ylabel="share", ylim=(0, 1.08 * max(capacity, base.max()) or 1))
        if config.resource_count > 1 or config.resources[0] != "good-0":
            axes.set_title(config.resources[resource])

    def draw_price(self, axes: Axes, resource: int) -> None:
        """Draw the price of one resource."""
        prices = self._history.prices[:, resource]
        self._draw_line(axes, prices, color="black", linewidth=1.3)
        top = float(np.nanmax(prices, initial=0.0)) or 1.0
        axes.set(ylabel=PRICE, ylim=(-0.04 * top, 1.1 * top))

    def draw_outcome(self, axes: Axes, name: str) -> None:
        """Draw one line per member, or one line if all members have the same value."""
        values = self._history.outcomes[name]
        axes.set_title(name)
        lowest, highest = np.fmin.reduce(values, axis=1), np.fmax.reduce(values, axis=1)
        everybody = (~np.isnan(values)).any(axis=0).all()
        if everybody and np.nanmax(highest - lowest) <= 1e-4 * np.nanmax(np.abs(values)):
            self._legend["all members"] = self._draw_line(axes, highest, color="black", linewidth=1.3)
            return
        for k in self._rest:
            self._legend[format_count(len(self._rest), "other")] = self._draw_line(
                axes, values[:, k], color=_OTHER_MEMBERS_COLOUR, lw=0.7
            )
        for rank, (k, colour) in enumerate(self._colours.items()):
            dashes = canvas.DASHES[rank % len(canvas.DASHES)]
            line = self._draw_line(axes, values[:, k], color=colour, linestyle=dashes, linewidth=1.4)
            self._legend[self._study.members[k]] = line

    def annotate_time_axis(self, figure: Figure, panels: Sequence[Axes]) -> None:
        """Mark the time intervals whose decision was not confirmed by every member. Then label the time
        axis and add the legend.
        """
        edges, (missed,) = self._merge_steps(np.where(self._history.confirmed.all(axis=1), 0.0, 1.0))
        for axes in panels if missed.any() else ():
            spans = [(edges[k], edges[k + 1] - edges[k]) for k in np.flatnonzero(missed)]
            self._legend["not confirmed by all"] = axes.broken_barh(
                spans, (0, 1), transform=axes.get_xaxis_transform(), color="#dddddd", zorder=0
            )
        start = self._study.interval_start(self._study.numbers.start)
        locator = self._dates.AutoDateLocator(tz=start.tzinfo)
        panels[-1].xaxis.set_major_locator(locator)
        panels[-1].xaxis.set_major_formatter(
            self._dates.ConciseDateFormatter(locator, tz=start.tzinfo, show_offset=False)
        )
        panels[-1].set(xlim=self._edges[[0, -1]], xlabel=f"time ({start.tzinfo}), from {start:%Y-%m-%d}")
        legend = figure.legend(
            self._legend.values(), ["-"] * len(self._legend), loc="outside right center", frameon=False
        )
        for text, name in zip(legend.get_texts(), self._legend, strict=True):
            # Set the labels only now, because matplotlib omits a legend entry whose label begins with an
            # underscore.
            text.set_text(name)

    def _draw_line(self, axes: Any, values: NDArray[np.float64], **style: Any) -> Any:
        edges, (steps,) = self._merge_steps(values)
        return axes.plot(np.repeat(edges, 2)[1:-1], np.repeat(steps, 2), **style)[0]

    def _merge_steps(self, *series: NDArray[np.float64]) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
        """Convert time series to step functions, and return their common breakpoints and their values.
        Consecutive intervals are merged if no series changes between them.
        """
        values = np.array(series)
        kept = np.r_[True, (values[:, 1:] != values[:, :-1]).any(axis=0)]
        return self._edges[np.r_[kept, True]], values[:, kept]
