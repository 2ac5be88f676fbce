"""Tell the two passes of a repeated hour apart by the rows that ``where`` leaves out.

A meter that writes one row for each time, for import or else for export, has each clock time of that hour
twice. One register alone may have it once, which would pass for summer time.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_table import SeriesTable
    from vicinal.mechanisms.convex._series.series_timeline import Timeline

_LARGEST_CLOCK_CHANGE = 3600  # seconds


def has_one_row_after_another(timeline: Timeline) -> bool:
    """Return whether a table lists its rows in the order of time, either way, and no two share a time."""
    steps = np.diff(timeline.positions)
    return bool((np.diff(timeline.times) > 0).all() and ((steps > 0).all() or (steps < 0).all()))


def adopt_times_in_repeated_hour(
    table: SeriesTable, timeline: Timeline, wider_table: SeriesTable, wider_timeline: Timeline
) -> Timeline:
    """Return the timeline of a selection, with the times that its rows have in a wider table where the clocks
    go back.
    """
    wider_indices = {
        wider_table.places[wider_timeline.positions[k]]: k
        for k in np.flatnonzero(wider_timeline.is_near_repeated_hour)
    }
    times = timeline.times.copy()
    ends = timeline.written_ends.copy()
    for k in np.flatnonzero(timeline.is_near_repeated_hour):
        wider = wider_indices.get(table.places[timeline.positions[k]])
        if wider is not None and 0 < abs(wider_timeline.times[wider] - times[k]) <= _LARGEST_CLOCK_CHANGE:
            times[k] = wider_timeline.times[wider]
            ends[k] = wider_timeline.written_ends[wider]
    if np.array_equal(times, timeline.times):
        return timeline
    order = np.argsort(times, kind="stable")
    return replace(
        timeline, positions=timeline.positions[order], times=times[order], written_ends=ends[order]
    )
