"""The horizontal axis that a figure's curves share: rounds, ticks or seconds."""

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._show.figures.canvas import adapt_colour, is_narrow

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun


def share_round_axis(all_axes: Sequence[Axes], runs: Sequence[PlottedRun]) -> None:
    """Give all panels the same x axis of rounds. For a single run, also shade the setup phase.

    Either all runs are in rounds, or all are of async agents with the same tick.
    """
    if not all_axes:
        return
    if runs[0].loaded._has_async_agents:
        _share_seconds_axis(all_axes, runs)
        return
    units = sorted({run.x_axis_unit for run in runs})
    start = min(int(run.record.round.min(initial=0)) for run in runs)  # -1 with initial values
    end = max(run.result.rounds - 1 for run in runs)
    for axes in all_axes:
        axes.set_xlim(start, max(end, 1))
        choose_ticks(axes, integer=True)
        axes.xaxis.set_major_formatter("{x:,.0f}")
        label_start(axes)
        axes.tick_params(labelbottom=axes is all_axes[-1])
        if len(runs) == 1:
            axes.axvspan(
                0, runs[0].first_round_after_setup, color=adapt_colour("#f2f2f2"), linewidth=0, zorder=0
            )
    unit = units[0] if len(units) == 1 else "round (tick in asynchronous mode)"
    if any(run.first_round_after_setup for run in runs):
        unit += ", including setup" if len(runs) > 1 else " (grey: setup)"
    all_axes[-1].set_xlabel(unit)


def choose_ticks(axes: Axes, **options: Any) -> None:
    """Give the x axis automatic ticks with these options, even if an earlier panel has fixed its ticks."""
    from matplotlib.ticker import AutoLocator, FixedLocator

    if isinstance(axes.xaxis.get_major_locator(), FixedLocator):
        axes.xaxis.set_major_locator(AutoLocator())
    axes.locator_params(axis="x", **options)


def label_start(axes: Axes) -> None:
    """Give round -1 the tick "start", if the axis begins there. It displaces a tick that is too near."""
    from vicinal._show.figures.planned_ticks import plan_ticks

    start, end = axes.get_xlim()
    if start < 0:
        ticks = axes.get_xticks()
        first = 0 if ticks[1] - ticks[0] == 1 else 1
        axes.xaxis.set_major_formatter(_format_round)
        plan_ticks(axes, [start, *(tick for tick in ticks if first <= tick <= end)])


def _format_round(value: float, _: object) -> str:
    if value < 0:
        return "start" if value == -1 else ""
    return f"{value:,.0f}"


def _format_seconds(tick: float, sample: float, _: object) -> str:
    return f"{sample * tick:g}"


def _share_seconds_axis(all_axes: Sequence[Axes], runs: Sequence[PlottedRun]) -> None:
    """Label the x axis of async agents' runs in seconds. The curves are drawn over the samples' numbers."""
    from matplotlib.ticker import MaxNLocator

    from vicinal._show.figures.planned_ticks import plan_ticks

    tick = runs[0].loaded._tick_seconds or 1.0
    # Agents that return between two ticks have their last sample at the next one.
    end = max(1, *(int(run.record.round.max(initial=run.result.rounds - 1)) for run in runs))
    locator = MaxNLocator(5 if is_narrow(all_axes[0]) else 9, steps=[1, 2, 5, 10])
    seconds = locator.tick_values(0, end * tick)
    for axes in all_axes:
        axes.set_xlim(0, end)
        axes.xaxis.set_major_formatter(partial(_format_seconds, tick))
        plan_ticks(axes, [value / tick for value in seconds])
        axes.tick_params(labelbottom=axes is all_axes[-1])
    all_axes[-1].set_xlabel("seconds, each run on its own clock" if mixes_clocks(runs) else "seconds")


def mixes_clocks(runs: Sequence[PlottedRun]) -> bool:
    """Return whether these are runs of async agents, some in virtual and some in real time."""
    is_virtual = {run.result.mode == "virtual" for run in runs}
    return len(is_virtual) > 1 and all(run.loaded._has_async_agents for run in runs)
