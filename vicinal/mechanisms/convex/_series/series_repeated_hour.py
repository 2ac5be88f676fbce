"""Tell the two passes of a repeated hour apart by the rows that ``where`` leaves out.

A register may have a clock time of that hour only once, which would pass for summer time. The order of all
rows shows when the clocks went back.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.convex._series.time_series import utc_offset

if TYPE_CHECKING:
    from datetime import tzinfo

    from vicinal.mechanisms.convex._series.series_table import SeriesTable
    from vicinal.mechanisms.convex._series.series_timeline import Timeline

_LARGEST_CLOCK_CHANGE = 3600  # seconds


def needs_other_rows(timeline: Timeline) -> bool:
    """Return whether a repeated clock time has only one row, or too few rows lie elsewhere to show which of
    two is the earlier.
    """
    if 2 * np.count_nonzero(timeline.is_near_repeated_hour) > len(timeline.times):
        return True
    times = set(timeline.times[timeline.is_near_repeated_hour].tolist())
    return any(not times.issuperset(_list_passes(time, timeline.zone)) for time in times)


def locate_by_order(table: SeriesTable, timeline: Timeline, register_column: str) -> dict[str, float]:
    """Return place -> time for the rows near a repeated hour, or {} unless they stand in the order of time.

    The second pass begins where the clock steps back, or where a register has a clock time again. If the
    registers take turns, so that no two rows share a time, any row that has a clock time again begins it.
    """
    if not (near := np.flatnonzero(timeline.is_near_repeated_hour)).size:
        return {}
    is_newest_first = timeline.positions[0] > timeline.positions[-1]
    rows = sorted(
        zip(timeline.positions[near], timeline.times[near], strict=True), reverse=bool(is_newest_first)
    )
    take_turns = (np.diff(timeline.times) > 0).all()
    times: dict[str, float] = {}
    seen: set[tuple[float, str]] = set()
    latest = -np.inf
    for position, time in rows:
        passes = _list_passes(time, timeline.zone)
        register = "" if take_turns else table.columns[register_column][position]
        is_first = passes[0] >= latest and (passes[0], register) not in seen
        seen.add((passes[0], register))
        if (located := passes[0 if is_first else -1]) < latest:
            return {}
        times[table.places[position]] = latest = located
    return times


def move_rows(table: SeriesTable, timeline: Timeline, times: dict[str, float]) -> Timeline:
    """Return the timeline of a selection, with other ``times`` for the rows at some places."""
    shifts = np.zeros(len(timeline.times))
    for k in np.flatnonzero(timeline.is_near_repeated_hour):
        shifts[k] = times.get(table.places[timeline.positions[k]], timeline.times[k]) - timeline.times[k]
    order = np.argsort(timeline.times + shifts, kind="stable")
    return replace(
        timeline,
        positions=timeline.positions[order],
        times=(timeline.times + shifts)[order],
        written_ends=(timeline.written_ends + shifts)[order],
    )


def _list_passes(time: float, zone: tzinfo | None) -> list[float]:
    """Return the one or two Unix times at which the clocks show the same as at ``time``."""
    clock = time + utc_offset(time, zone)
    offsets = {utc_offset(time + side * _LARGEST_CLOCK_CHANGE, zone) for side in (-1, 1)}
    return sorted(clock - offset for offset in offsets if utc_offset(clock - offset, zone) == offset)
