"""Shade the spans of a figure's horizontal axis during which the network was partitioned."""

import math
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from vicinal._results.record.journal.events import read_events
from vicinal._show.figures.canvas import adapt_colour
from vicinal._show.figures.horizontal_axis import place_on_axis
from vicinal._show.figures.keys import add_to_key

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun

_COLOUR = "#fbe0c8"


def shade_partitions(all_axes: Sequence[Axes], runs: Sequence[PlottedRun], x: str | None) -> None:
    """Shade each partition that all runs have at the same place on the axis ``x``, which has its limits."""
    first, *others = (_locate_partitions(run, x) for run in runs)
    spans = [span for span in first if all(span in other for other in others)]
    for axes in all_axes:
        left, right = axes.get_xlim()
        shown = [(start, end) for start, end in spans if start < right and end > left]
        for start, end in shown:
            axes.axvspan(start, end, color=adapt_colour(_COLOUR), linewidth=1.0, zorder=0.1)
        if shown:
            add_to_key(axes, "partition", color=adapt_colour(_COLOUR), linewidth=8)


def _locate_partitions(run: PlottedRun, x: str | None) -> list[tuple[float, float]]:
    """Return where each partition begins and ends. Among rounds, it covers those that it fell into."""
    folder = run.directory or run.result.run_dir
    if not folder:
        return []
    events = [event for event in read_events(Path(folder)) if event["kind"] == "partition"]
    run = replace(run, directory=Path(folder))
    if not events or not len(run.record) or (clock := run.clock) is None:
        return []
    if clock.tick:  # the samples of async agents count from the start of the run, as faults do
        unit = 1.0 if x else clock.tick
        starts = [(event["second"], event["lasts"]) for event in events if "second" in event]
        return [(start / unit, (start + lasts) / unit) for start, lasts in starts]
    seconds = np.array([(event["time"], event["time"] + event["lasts"]) for event in events]) - clock.start
    if x == "seconds":
        return [(start, end) for start, end in seconds.round(3).tolist()]
    rounds, ended_at = clock.date_rounds(run.record)
    locate = (place_on_axis(run, x) if x else run).locate
    spans = []
    for start, end in seconds:
        if end > ended_at[0] and start < ended_at[-1]:
            first, last = np.interp([start, end], ended_at, rounds)
            left, right = locate(np.array([math.floor(first), math.ceil(last)]))
            spans.append((float(left), float(right)))
    return spans
