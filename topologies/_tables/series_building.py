"""Join the numbers of a column with the times of its rows, and find gaps, copies and overlaps."""

from __future__ import annotations

import math
from array import array
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import Invalid, format_for_error, format_name_list, invalid
from vicinal.topologies._tables.series_registers import suggest_where
from vicinal.topologies._tables.table_times import SECONDS_PER_DAY, TimeError, locate_time_errors
from vicinal.topologies._tables.time_series import TimeSeries

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.topologies._tables.series_options import SeriesOptions
    from vicinal.topologies._tables.series_rows import Timeline
    from vicinal.topologies._tables.series_table import Indices, SeriesTable


def build_series(
    key: str,
    options: SeriesOptions,
    table: SeriesTable,
    timeline: Timeline,
    numbers: NDArray[np.float64],
    idle: Indices,
) -> tuple[TimeSeries, NDArray[np.float64]]:
    """Return a column's numbers as a series, and for each of its values the seconds that its row lasts.

    Args:
        idle: the rows in which another register counts. They are zero, unless their time has a value.

    Raises:
        Invalid: if rows overlap without being copies of each other, or if a number has no valid time.
    """
    source, places = table.source, table.places
    for k, fault in timeline.faults.items():
        if not math.isnan(numbers[k]):
            with locate_time_errors(key, f"{source}, {places[k]}: "):
                raise fault or TimeError(f"the value {numbers[k]:g} has no time")
    numbers, kept = numbers.copy(), ~np.isnan(numbers[timeline.positions])
    if len(idle) or options.gaps == "zero":
        free = ~np.isin(timeline.starts, timeline.starts[kept])
        blank = np.flatnonzero(free & (np.isin(timeline.positions, idle) | (options.gaps == "zero")))
        blank = blank[np.unique(timeline.starts[blank], return_index=True)[1]]
        numbers[timeline.positions[blank]], kept[blank] = 0.0, True
    rows, starts, ends = timeline.positions[kept], timeline.starts[kept], timeline.ends[kept]
    copies = np.flatnonzero(starts[1:] < ends[:-1]) + 1
    others = [cells for name, cells in table.columns.items() if name not in table.times]
    overlaps = [
        (int(rows[k - 1]), int(rows[k]))
        for k in copies.tolist()
        if (starts[k], ends[k]) != (starts[k - 1], ends[k - 1])
        or any(x[rows[k - 1]] != x[rows[k]] for x in others)
    ]
    if overlaps:
        raise _explain_overlaps(key, options, table, timeline, overlaps)
    rows, starts, ends = np.delete(rows, copies), np.delete(starts, copies), np.delete(ends, copies)
    gaps = [
        (float(ends[k]), float(starts[k + 1]), places[rows[k]])
        for k in np.flatnonzero(starts[1:] > ends[:-1])
    ]
    reached, outer = float(ends[-1]), (places[rows[0]], places[rows[-1]])
    if not timeline.dated:
        if (ends - starts).min() > 3600:
            gaps = []  # rates that last for hours have no regular step
        midnight = float(starts[0]) + SECONDS_PER_DAY
        if reached < midnight and timeline.bounded:
            gaps.append((reached, midnight, outer[1]))
        if starts[-1] >= midnight:
            got = f"{source}, {outer[1]}: the clock times span more than a day"
            raise invalid(key, got, "clock times in order, or times with dates")
        reached = midnight
    times, amounts, lengths = np.append(starts, reached), numbers[rows], ends - starts
    if options.gaps == "zero":
        begins = [gap[0] for gap in gaps]
        at = np.searchsorted(starts, begins)
        times, amounts, gaps = np.insert(times, at, begins), np.insert(amounts, at, 0.0), []
        lengths = np.insert(lengths, at, lengths[at - 1])
    edges, values = (array("d", each.tobytes()) for each in (times, amounts))
    dated, change = timeline.dated, timeline.offset_change
    series = TimeSeries(edges, values, timeline.zone, not dated, dated, gaps, source, outer, change)
    return series, lengths


def _explain_overlaps(
    key: str, options: SeriesOptions, table: SeriesTable, timeline: Timeline, pairs: list[tuple[int, int]]
) -> Invalid:
    earlier, later = pairs[0]
    got = f"{table.places[later]}: {format_for_error(timeline.texts[later])} overlaps {table.places[earlier]}"
    hours = next(filter(table.resembles_hours, table.columns), None)
    if hours and set(table.times.values()) == {"date"}:
        return invalid(
            key,
            f"{table.source}, {got}, and the column {hours!r} is not read as the time of day",
            f"clock times such as 18:00 in it, not {format_for_error(table.columns[hours][later])}; "
            "write each row's start, which is 00:00 for the first hour, and leave stamps unset; a day of 23 "
            "hours omits the skipped hour, and one of 25 has the repeated hour twice",
        )
    if not (settle := suggest_where(key, table, options.where, pairs[0])):
        settle = "correct the file"
        if pairs[1:]:
            got += f" (further overlaps: {format_name_list([table.places[k] for _, k in pairs[1:]], 4)})"
    if np.ptp((timeline.ends - timeline.starts)[np.isin(timeline.positions, pairs[0])]) > 3600:
        settle += "; rows of daily totals must be removed"
    elif timeline.zone is None:
        settle += "; environment.timezone explains an hour that daylight saving time repeats"
    elif not options.timezone and not pairs[12:]:
        settle += f"; if the file's clocks went back then, set its own zone as {key}.timezone"
    return invalid(key, f"{table.source}, {got}", f"one value for each time; {settle}")
