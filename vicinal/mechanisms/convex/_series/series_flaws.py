"""The flaws of a series' rows: words for numbers, impossible times, and overlaps.

A flaw is an error if the plan uses its row. Elsewhere in the file, it is only worth a notice.
"""

import bisect
import math
from collections.abc import Callable, Sequence
from datetime import UTC
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.interface.errors import Invalid, format_for_error, format_name_list, invalid
from vicinal.mechanisms.convex._series.series_layout import describe_time_keys
from vicinal.mechanisms.convex._series.series_registers import suggest_where
from vicinal.topologies._tables.table_times import TimeError, explain_time_error

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_options import SeriesOptions
    from vicinal.mechanisms.convex._series.series_table import SeriesColumn, SeriesTable
    from vicinal.mechanisms.convex._series.series_timeline import Timeline
    from vicinal.mechanisms.convex._series.time_series import TimeSeries

# An hour that the clocks repeat has at most this many rows, if they are five minutes apart.
_MAX_ROWS_IN_AN_HOUR = 12


class Flaw(NamedTuple):
    """A flaw between two Unix times, which are infinite if unknown. ``explain`` returns its error."""

    start: float
    end: float
    explain: Callable[[], Invalid]


class FlawedSeries(NamedTuple):
    """A series that was built from the sound rows of a table, and the flaws of the others."""

    series: TimeSeries
    flaws: Sequence[Flaw]
    carries_values: bool  # whether a gap keeps the value before it

    def describe_unused_flaws(self, start: float, end: float) -> str:
        """Return a notice of the flaws. Raise ``Invalid`` if a plan between two Unix times would use one."""
        edges = self.series.edges
        if self.carries_values and start > edges[0]:
            # A flawed row between the last sound one and the start would be carried into the plan.
            start = edges[bisect.bisect_right(edges, start, 1, len(edges) - 1) - 1]
        for flaw in self.flaws:
            if flaw.start < end and start < flaw.end:
                raise flaw.explain()
        problem = self.flaws[0].explain().problems[0]
        subject = "this flaw is" if len(self.flaws) == 1 else f"this and {len(self.flaws) - 1} more are"
        return f"{problem.got}; {subject} outside the plan, which would otherwise need {problem.expected}"


def advise_on_times(key: str, table: SeriesTable, timeline: Timeline) -> str:
    """Return the end of a refusal about a file's times, or "" for data from Python or from the scenario."""
    if not table.separator:
        return ""
    names = " and ".join(map(format_for_error, timeline.settings.columns.main))
    if timeline.settings.zone and not timeline.has_offsets:
        names += f" in the zone {timeline.settings.zone} ({key}.timezone changes it)"
    return f"; the times are read from {names}, and {describe_time_keys(key)}"


def list_flawed_rows(key: str, column: SeriesColumn, timeline: Timeline) -> list[Flaw]:
    """Return the flaws of the rows that hold a word, and then of those with a value but no valid time."""
    words = np.flatnonzero(column.has_value & np.isnan(column.numbers)).tolist()
    untimed = [k for k in timeline.faults if not math.isnan(column.numbers[k])]
    if not (words or untimed):
        return []
    spans = _locate_all_rows(timeline)
    return [
        *(Flaw(*spans[k], partial(explain_word, key, column, k)) for k in words),
        *(Flaw(*spans[k], partial(_explain_time, key, column, timeline, k)) for k in untimed),
    ]


def _locate_all_rows(timeline: Timeline) -> dict[int, tuple[float, float]]:
    """Return position -> start and end. A row with an impossible time gets all that it could stand for."""
    located = zip(timeline.starts.tolist(), timeline.ends.tolist(), strict=True)
    spans = dict(zip(timeline.positions.tolist(), located, strict=True))
    # Such a time may be an hour off, and may be the row's start or its end.
    step = float(np.median(timeline.ends - timeline.starts)) if spans else 0.0
    margin = max(3600, step)
    for position, (_, written) in timeline.faults.items():
        spans[position] = -math.inf, math.inf
        if written is not None and written.day is not None:
            time = written.combine_with_day(written.day, timeline.zone or UTC).timestamp()
            spans[position] = time - margin, time + margin
    return spans


def explain_word(key: str, column: SeriesColumn, row: int) -> Invalid:
    """Return the error for a row whose value is no number."""
    table = column.table
    cell = format_for_error(table.columns[column.name][row])
    got = f"{table.source}, {table.places[row]}, column {column.name!r}: got {cell}"
    return invalid(key, got, "a number, or an empty cell")


def _explain_time(key: str, column: SeriesColumn, timeline: Timeline, row: int) -> Invalid:
    table = column.table
    error = timeline.faults[row].error or TimeError(f"the value {column.numbers[row]:g} has no time")
    advised = TimeError(str(error), error.expected + advise_on_times(key, table, timeline))
    return explain_time_error(advised, key, f"{table.source}, {table.places[row]}: ", options=key)


def list_overlaps(
    key: str, options: SeriesOptions, table: SeriesTable, timeline: Timeline, pairs: list[tuple[int, int]]
) -> list[Flaw]:
    """Return a flaw for each pair of an earlier row and a later one that overlaps it."""
    if not pairs:
        return []
    spans = _locate_all_rows(timeline)

    def explain(index: int) -> Invalid:
        got, expected = _describe_overlaps(key, options, table, timeline, pairs[index:])
        return invalid(key, f"{table.source}, {got}", expected + advise_on_times(key, table, timeline))

    return [
        Flaw(spans[earlier][0], max(spans[earlier][1], spans[later][1]), partial(explain, index))
        for index, (earlier, later) in enumerate(pairs)
    ]


def _describe_overlaps(
    key: str, options: SeriesOptions, table: SeriesTable, timeline: Timeline, pairs: list[tuple[int, int]]
) -> tuple[str, str]:
    """Return what is wrong with the first pair of rows, and what is expected instead."""
    earlier, later = pairs[0]
    got = f"{table.places[later]}: {format_for_error(timeline.texts[later])} overlaps {table.places[earlier]}"
    hours = next(filter(table.resembles_hours, table.columns), None)
    if hours and set(table.times.values()) == {"date"}:
        expected = (
            f"clock times such as 18:00 in it, not {format_for_error(table.columns[hours][later])}; "
            "write each row's start, which is 00:00 for the first hour, and leave stamps unset; a day of 23 "
            "hours omits the skipped hour, and one of 25 has the repeated hour twice"
        )
        return f"{got}, and the column {hours!r} is not read as the time of day", expected
    selection = suggest_where(key, table, options.where, pairs[0])
    if not selection and len(pairs) > 1:
        got += f" (further overlaps: {format_name_list([table.places[k] for _, k in pairs[1:]], 4)})"
    causes = _list_causes_of_overlap(key, options, timeline, pairs)
    return got, "; ".join(["one value for each time", selection or "correct the file", *causes])


def _list_causes_of_overlap(
    key: str, options: SeriesOptions, timeline: Timeline, pairs: list[tuple[int, int]]
) -> list[str]:
    lengths = (timeline.ends - timeline.starts)[np.isin(timeline.positions, pairs[0])]
    if np.ptp(lengths) > 3600:
        return ["rows of daily totals must be removed"]
    if timeline.zone is None:
        return ["environment.timezone explains an hour that daylight saving time repeats"]
    if not options.timezone and len(pairs) <= _MAX_ROWS_IN_AN_HOUR:
        return [f"if the file's clocks went back then, set its own zone as {key}.timezone"]
    return []
