"""Join the numbers of a column with the times of its rows, and find gaps, copies and overlaps."""

from __future__ import annotations

import math
from array import array
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import Invalid, format_for_error, invalid
from vicinal.topologies._tables.table_times import SECONDS_PER_DAY, TimeError, locate_time_errors
from vicinal.topologies._tables.time_series import TimeSeries

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.topologies._tables.series_rows import Timeline
    from vicinal.topologies._tables.series_table import SeriesTable


def build_series(
    key: str, table: SeriesTable, timeline: Timeline, numbers: NDArray[np.float64]
) -> tuple[TimeSeries, NDArray[np.float64]]:
    """Return a column's numbers as a series, and for each of its values the seconds that its row lasts.

    Raises:
        Invalid: if rows overlap without being copies of each other, or if a number has no valid time.
    """
    source, places = table.source, table.places
    for k, fault in timeline.faults.items():
        if not math.isnan(numbers[k]):
            with locate_time_errors(key, f"{source}, {places[k]}: "):
                raise fault or TimeError(f"the value {numbers[k]:g} has no time")
    kept = ~np.isnan(numbers[timeline.positions])
    rows, starts, ends = timeline.positions[kept], timeline.starts[kept], timeline.ends[kept]
    copies = np.flatnonzero(starts[1:] < ends[:-1]) + 1
    for k in copies.tolist():
        earlier, later = int(rows[k - 1]), int(rows[k])
        same = (x[earlier] == x[later] for name, x in table.columns.items() if name not in table.times)
        if starts[k] != starts[k - 1] or ends[k] != ends[k - 1] or not all(same):
            raise _explain_overlap(key, table, timeline, earlier, later)
    rows, starts, ends = np.delete(rows, copies), np.delete(starts, copies), np.delete(ends, copies)
    gaps = [
        (float(ends[k]), float(starts[k + 1]), places[rows[k]])
        for k in np.flatnonzero(starts[1:] > ends[:-1])
    ]
    reached, outer = float(ends[-1]), (places[rows[0]], places[rows[-1]])
    if not timeline.dated:
        midnight = float(starts[0]) + SECONDS_PER_DAY
        if reached < midnight and timeline.bounded:
            gaps.append((reached, midnight, outer[1]))
        if starts[-1] >= midnight:
            got = f"{source}, {outer[1]}: the clock times span more than a day"
            raise invalid(key, got, "clock times in order, or times with dates")
        reached = midnight
    edges, values = (array("d", each.tobytes()) for each in (np.append(starts, reached), numbers[rows]))
    dated, change = timeline.dated, timeline.offset_change
    series = TimeSeries(edges, values, timeline.zone, not dated, dated, gaps, source, outer, change)
    return series, ends - starts


def _explain_overlap(key: str, table: SeriesTable, timeline: Timeline, earlier: int, later: int) -> Invalid:
    pairs = {name: (table.columns[name][earlier], table.columns[name][later]) for name in table.labels}
    choices = (f'"{name}" = "{a}"' for name, (a, b) in pairs.items() if a and b and a != b)
    settle = f"{key}.where = {{ {next(choices, 'COLUMN = VALUE')} }} selects rows"
    if np.ptp((timeline.ends - timeline.starts)[np.isin(timeline.positions, (earlier, later))]) > 3600:
        settle += ", and rows of daily totals must be removed"
    elif timeline.zone is None:
        settle += ", and environment.timezone explains an hour that daylight saving time repeats"
    got = f"{table.places[later]}: {format_for_error(timeline.texts[later])} overlaps {table.places[earlier]}"
    return invalid(key, f"{table.source}, {got}", f"one value for each time; {settle}")
