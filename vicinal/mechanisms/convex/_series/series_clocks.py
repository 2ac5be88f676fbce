"""Convert the written times of a series' rows to Unix times, also on the days when the clocks change."""

import functools
import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from vicinal.interface.errors import format_for_error
from vicinal.topologies._tables.table_times import SECONDS_PER_DAY, TimeError, WrittenTime

if TYPE_CHECKING:
    from datetime import tzinfo

EPOCH = date(1970, 1, 1)
# A row's start and end as Unix times. The end is NaN if the row states none.
Span = tuple[float, float]


class TimedRow(NamedTuple):
    """The row at a ``position`` of its table. ``text`` is its time as written."""

    position: int
    text: str
    start: WrittenTime
    end: WrittenTime | None


class RowLocator:
    """Locates the rows of one table, which it must be given with the earliest first.

    A clock time that daylight saving time repeats is summer time in its first row, and winter time later.
    """

    def __init__(self, rows: Sequence[TimedRow], zone: tzinfo) -> None:
        self._rows = rows
        self._zone = zone
        self._repeated_clocks: set[datetime] = set()

    def locate(self, row: TimedRow) -> Span | None:
        """Return a row's span, or None if daylight saving time skips its start. Raise ``TimeError``."""
        return self._locate_as_written(row) or self._locate_an_hour_later(row)

    @functools.cached_property
    def _written_starts(self) -> set[WrittenTime]:
        return {row.start for row in self._rows}

    def _locate_an_hour_later(self, row: TimedRow) -> Span | None:
        """Some exports count the hour that begins summer time from 02:00, and omit 03:00."""
        start = replace(row.start, seconds=row.start.seconds + 3600)
        if start in self._written_starts:
            return None
        end = row.end and replace(row.end, seconds=row.end.seconds + 3600)
        return self._locate_as_written(row._replace(start=start, end=end))

    def _locate_as_written(self, row: TimedRow) -> Span | None:
        if span := _locate_on_ordinary_day(row, self._zone):
            return span
        clock = row.start.combine_with_day(EPOCH, self._zone)
        if _is_skipped(clock):
            return None
        start = clock.timestamp()
        if _is_repeated(clock):
            if clock in self._repeated_clocks:
                start = clock.replace(fold=1).timestamp()
            self._repeated_clocks.add(clock)
        if row.end is None:
            return start, math.nan
        if span := _find_span(clock, start, row.end):
            return span
        raise TimeError(f"{format_for_error(row.text)} does not end after it begins", "a later end")


def _is_skipped(clock: datetime) -> bool:
    return clock.timestamp() > clock.replace(fold=1).timestamp()


def _is_repeated(clock: datetime) -> bool:
    return clock.timestamp() < clock.replace(fold=1).timestamp()


def _locate_on_ordinary_day(row: TimedRow, zone: tzinfo) -> Span | None:
    """Locate a row quickly, without a calendar. Return None near midnight or a change of the clocks."""
    start = _find_midnight(row.start.day, row.start.zone or zone) + row.start.seconds
    if math.isnan(start) or row.start.seconds > SECONDS_PER_DAY:
        return None
    if row.end is None:
        return start, math.nan
    midnight = _find_midnight(row.end.day or row.start.day, row.end.zone or row.start.zone or zone)
    end = midnight + row.end.seconds
    return (start, end) if end > start and row.end.seconds <= SECONDS_PER_DAY else None


def _find_span(clock: datetime, start: float, written_end: WrittenTime) -> Span | None:
    """Return the span of a row that begins at ``clock``, which is the Unix time ``start``, or None if it
    cannot end after that.
    """
    end = written_end.combine_with_day(clock.date(), clock.tzinfo)
    same_day = replace(written_end, day=None).combine_with_day(clock.date(), clock.tzinfo)
    if end < clock < same_day and _is_skipped(same_day):
        end = same_day  # SMARD dates an end that daylight saving time skips to the day before
    if written_end.day is None and end <= clock and not _is_repeated(clock):
        end += timedelta(days=1)
    if _is_repeated(clock) and written_end.zone is None and end > clock:
        return start, start + (end - clock).total_seconds()
    winter_end = end.replace(fold=1).timestamp()
    for time in (end.timestamp(), winter_end):
        if time > start:
            return start, time
    if clock.timestamp() < winter_end:
        return clock.timestamp(), winter_end  # a second row for the last period of summer time
    return None


def respell_ends(rows: Sequence[TimedRow], zone: tzinfo) -> list[TimedRow]:
    """Correct the ends that are written with the date or the UTC offset of their row's start."""
    result = list(rows)
    remaining = Counter(row.start for row in rows)
    for k, row in enumerate(rows):
        time = row.start
        before = rows[max(k - 1, 0)].start
        remaining[time] -= 1
        if time.day and time.day == before.day and time.seconds == 0 and before.seconds >= 23 * 3600:
            result[k] = row._replace(start=replace(time, seconds=SECONDS_PER_DAY))
        elif time.zone is None and math.isnan(_find_midnight(time.day, zone)):
            clock = time.combine_with_day(EPOCH, zone)
            earlier = (clock - timedelta(seconds=1)).timestamp() + 1
            spring = earlier == clock.timestamp() > clock.replace(fold=1).timestamp()
            if (spring and earlier % 3600 == 0) or (earlier < clock.timestamp() and remaining[time]):
                result[k] = row._replace(start=WrittenTime(EPOCH, earlier, UTC))
    return result


def continue_past_midnight(rows: Sequence[TimedRow]) -> list[TimedRow]:
    """Put rows with bare clock times on one arbitrary day. Those before the first row's go to the next."""
    first = rows[0].start.seconds if rows else 0.0
    return [
        row._replace(start=WrittenTime(EPOCH + timedelta(days=row.start.seconds < first), row.start.seconds))
        for row in rows
    ]


@functools.lru_cache(maxsize=16)
def _find_midnight(day: date | None, zone: tzinfo) -> float:
    """Return the Unix time at which a day begins, or NaN if the clocks change on it or on a day beside it."""
    midnight = datetime.combine(day or EPOCH, datetime.min.time(), zone)
    steady = (midnight - timedelta(days=1)).utcoffset() == (midnight + timedelta(days=2)).utcoffset()
    return midnight.timestamp() if steady else math.nan
