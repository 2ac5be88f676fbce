"""Find the times of the rows in a table of prices or measurements, such as a meter's export."""

from __future__ import annotations

import functools
import itertools
import math
import re
from collections import Counter
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.topologies._files.table_loading import normalise_column_name
from vicinal.topologies._tables.series_columns import find_zone_column
from vicinal.topologies._tables.series_table import HOUR_RANGE, RANGE_SEPARATOR, refuse_daily_rows
from vicinal.topologies._tables.table_times import (
    SECONDS_PER_DAY,
    TimeError,
    WrittenTime,
    detect_day_first,
    locate_time_errors,
    parse_time,
)
from vicinal.topologies._tables.time_zones import names_unknown_zone, split_joined_words

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import tzinfo

    from numpy.typing import NDArray

    from vicinal.topologies._tables.series_table import SeriesTable

_END_HEADING = re.compile(
    r"(?<![a-z])(end(e|s|ing)?|to|until|till?|bis|fin|tot|hasta)(?![a-z])"
    r"|(?<![a-z])(ei?nd(time|dat|zeit|uhr|tijd)|slut|loppu)|(intervall|perioden|zeitraums?|mess)ende",
    re.I,
)
_START_HEADING = re.compile(r"start|begin|d[eé]but|(?<![a-z])(from|von|van|fra|från|ab)(?![a-z])", re.I)
_DATE_AND_CLOCK = re.compile(r"(\d+[-./]\d+[-./]\d+)[ T](\d\d?:\d\d[-+:.\dZ]*)")
_EPOCH = date(1970, 1, 1)
# So many equal steps in a row are the meter's resolution at that time, and not gaps.
_STEADY_STEPS = 6


@dataclass(frozen=True)
class TimeColumns:
    """The columns that give the start and the end of each row. Each is one column, or a date and a time."""

    start: tuple[str, ...]
    end: tuple[str, ...]


class _Row(NamedTuple):
    """The row at a ``position`` of its table. ``text`` is its time as written."""

    position: int
    text: str
    start: WrittenTime
    end: WrittenTime | None


@dataclass(frozen=True)
class Timeline:
    """The times of a table's rows, which all its columns share. Times are as in ``TimeSeries``.

    Attributes:
        positions, starts, ends: each row's position in the table, start and end, with the earliest first.
        texts: the time of each position as written.
        faults: the positions that cannot have a value, each with the reason, or None if it has no time.
        bounded: whether the last of some clock times ends with its step, and does not last until the first.
        stated: whether the table says if its times are starts or ends.
        has_ends, has_offsets: whether rows state both their start and their end, and their zone.
        resembles_ends: whether the first row is one step after midnight, and the last one at midnight.
    """

    positions: NDArray[np.intp]
    starts: NDArray[np.float64]
    ends: NDArray[np.float64]
    texts: dict[int, str]
    faults: dict[int, TimeError | None]
    zone: tzinfo | None
    dated: bool
    bounded: bool
    stated: bool
    has_ends: bool
    has_offsets: bool
    resembles_ends: bool
    offset_change: str


def find_time_columns(key: str, table: SeriesTable, values: str = "") -> TimeColumns:
    """Return the times that belong to the column ``values``. Of several columns, the first one counts."""
    names = list(table.times)
    if not names:
        refuse_daily_rows(key, table.source, zip(*table.columns.values(), strict=True))
        got = f"{table.source}: no times in the columns {format_name_list(list(table.columns))}"
        raise invalid(key, got, "a column of times such as 2027-01-05 18:00 or 18:00")
    if values and names[1:]:
        # Tables that stand side by side each begin with a similar heading, and have their own times.
        header = list(table.columns)
        words = {name: (re.split(r"[\W\d_]", name)[0], _names_ends(name)) for name in names}
        cuts = [0]
        for earlier, later in itertools.pairwise(map(header.index, names)):
            between = header[earlier + 1 : later]
            if words[header[later]] == words[names[0]] and not table.labels.keys() >= set(between):
                cuts.append(later)
        cuts = [k for k in cuts if k <= header.index(values)][-1:] + [
            k for k in cuts if k > header.index(values)
        ]
        names = [name for name in header[cuts[0] : cuts[1] if cuts[1:] else None] if name in table.times]
    dates, clocks, stamps = (
        [x for x in names if table.times[x] == kind] for kind in ("date", "clock", "stamp")
    )
    candidates: list[tuple[str, ...]] = [(name,) for name in stamps]
    candidates = candidates or [(*dates[:1], name) for name in clocks]
    candidates = candidates or [(name,) for name in dates]
    ends = [each for each in candidates if _names_ends(each[-1] if candidates[1:] else " ".join(each))]
    starts = [each for each in candidates if each not in ends]
    return TimeColumns(starts[0] if starts else (), ends[0] if ends else ())


def _names_ends(heading: str) -> bool:
    words = split_joined_words(heading)
    return bool(_END_HEADING.search(words)) and not _START_HEADING.search(words)


def _read_rows(
    key: str, table: SeriesTable, columns: TimeColumns, day_first: bool | None, zone_column: str | None
) -> list[_Row]:
    """Parse the times of the rows that have any, and return the rows with the earliest first."""
    first = columns.start or columns.end
    texts = table.columns[first[-1]]
    if first[1:]:
        # A workbook's dates have the time 00:00:00.
        days = (re.sub(r"[ T]00:00(:00)?$", "", day) for day in table.columns[first[0]])
        texts = [HOUR_RANGE.sub(r"\1:00 - \2:00", clock) for clock in texts]
        texts = [clock and f"{day} {clock}".strip() for day, clock in zip(days, texts, strict=True)]
    if day_first is None:
        # ENTSO-E calls its periods "market time units", and always writes the day first.
        day_first = normalise_column_name(first[-1]) == "mtu" or detect_day_first(texts)
    ends = table.columns[columns.end[-1]] if columns.start and columns.end else [""] * len(texts)
    parse_part = functools.cache(functools.partial(parse_time, day_first=day_first))

    def parse(text: str) -> WrittenTime:
        if found := _DATE_AND_CLOCK.fullmatch(text):  # few of the dates and of the clock times are new
            clock = parse_part(found[2])
            return WrittenTime(parse_part(found[1]).day, clock.seconds, clock.zone)
        return parse_time(text, day_first=day_first)

    rows, k = [], 0
    try:
        for k, (text, end) in enumerate(zip(texts, ends, strict=True)):
            if text:
                start, *rest = RANGE_SEPARATOR.split(text, maxsplit=1)
                time = parse(start)
                if zone_column and not time.zone:
                    time = replace(time, zone=parse_part(f"00:00 {table.columns[zone_column][k]}").zone)
                rows.append(_Row(k, text, time, parse(end or rest[0]) if end or rest else None))
    except TimeError:
        with locate_time_errors(key, f"{table.source}, {table.places[k]}: ", options=key):
            raise
    order = [(row.start.day or _EPOCH, row.start.seconds) for row in rows]
    falls = sum(later < earlier for earlier, later in itertools.pairwise(order))
    return rows[::-1] if rows and rows[0].start.day and 2 * falls > len(rows) - 1 else rows


def read_timeline(
    key: str,
    table: SeriesTable,
    columns: TimeColumns,
    zone: tzinfo | None,
    *,
    day_first: bool | None,
    stamps_end: bool,
    lone_step: float,
) -> Timeline:
    """Parse and locate the times of a table's rows. Raise ``Invalid``.

    Args:
        zone: the zone of times without an offset, or None.
        stamps_end: whether a row's only time is its end.
        lone_step: the seconds that the only row of a table lasts, unless it says so itself.
    """
    heading = (columns.start or columns.end)[-1]
    if zone is None and names_unknown_zone(heading):
        got = f"{table.source}: unknown zone in the column {format_for_error(heading)}"
        raise invalid(key, got, f"its name as {key}.timezone, such as America/Chicago")
    zone_column = find_zone_column(table)
    varies = zone_column is not None and len(table.labels[zone_column]) > 1
    rows = _read_rows(key, table, columns, day_first, zone_column if varies else None)
    dated, ended = any(row.start.day for row in rows), any(row.end for row in rows)
    offset = next((row.start.zone for row in rows if row.start.zone), None)
    texts = {row.position: row.text for row in rows}
    faults: dict[int, TimeError | None] = {k: None for k in range(len(table.places)) if k not in texts}
    located = rows if dated else _continue_past_midnight(rows)
    if dated and stamps_end and not ended:
        located = _respell_ends(rows, zone or UTC)
    spans, seen = list[tuple[float, float, int]](), set[datetime]()
    written = functools.cache(lambda: {row.start for row in rows})
    try:
        for row in located:
            if row.start.day is None or (offset and not dated):
                expected = "a date in every row or in none" if dated else f"no offsets, but {key}.timezone"
                raise TimeError(f"{format_for_error(row.text)} has no date", expected)
            if offset and not (row.start.zone or zone):
                got = f"{format_for_error(row.text)} has no UTC offset, but other rows have one"
                raise TimeError(got, f"its zone as {key}.timezone")
            span = _locate_row(row, (zone if dated else None) or UTC, seen)
            if span is None and (moved := _move_by_an_hour(row)).start not in written():
                # Some exports count the hour that begins summer time from 02:00, and omit 03:00.
                span = _locate_row(moved, zone or UTC, seen)
            if span:
                spans.append((*span, row.position))
            else:
                faults[row.position] = TimeError(
                    f"{format_for_error(row.text)} is skipped by daylight saving time in {zone}",
                    ("" if ended or stamps_end else f'{key}.stamps = "end" if times are ends, or ')
                    + "the true zone as the series' key timezone if that whole hour has values, such as "
                    "+01:00 for winter time all year",
                )
    except TimeError:
        with locate_time_errors(key, f"{table.source}, {table.places[row.position]}: "):
            raise
    spans.sort(key=lambda span: span[0])
    times, ends, positions = np.array(spans, float).reshape(-1, 3).T
    lengths, regular = _infer_lengths(times, dated, stamps_end, lone_step if dated else SECONDS_PER_DAY)
    bare, ends = np.isnan(ends), _extend_inclusive_ends(times, ends)
    starts = np.where(bare & stamps_end, times - lengths, times)
    ends = np.where(bare, times if stamps_end else times + lengths, ends)
    changed = next((row for row in rows if row.start.zone != offset), None) if zone is None else None
    last = rows[-1].start.seconds % SECONDS_PER_DAY if spans[2:] else None
    return Timeline(
        positions.astype(np.intp),
        starts,
        ends,
        texts,
        faults,
        zone or offset,
        dated,
        bounded=regular or not bare[-1:].all(),
        stated=ended or not columns.start or bool(_START_HEADING.search(" ".join(columns.start))),
        has_ends=ended,
        has_offsets=offset is not None,
        resembles_ends=last == 0 and 0 < rows[0].start.seconds == lengths[0] <= 3600,
        offset_change=f"{table.source}, {table.places[changed.position]}: {format_for_error(changed.text)}"
        if changed
        else "",
    )


def _infer_lengths(
    times: NDArray[np.float64], dated: bool, stamps_end: bool, lone_step: float
) -> tuple[NDArray[np.float64], bool]:
    """Return the seconds that the rows at these sorted times last, and whether their steps are regular."""
    distinct, inverse = np.unique(times, return_inverse=True)
    steps = np.diff(distinct)
    # The usual step is the most frequent one. A longer step is a gap, unless the steps have no pattern.
    counts = Counter(steps.tolist())
    usual = min(counts, key=lambda step: (-counts[step], step), default=lone_step)
    regular = bool(counts) and (2 * counts[usual] > len(steps) > 2 or dated) and usual < SECONDS_PER_DAY
    local = np.full(len(distinct), usual, float)
    begin = 0
    for step, run in itertools.groupby(steps.tolist() if regular else ()):
        length = len(list(run))
        if length >= _STEADY_STEPS:
            local[begin and begin + stamps_end :] = step
        begin += length
    lengths = np.concatenate([local[:1], steps] if stamps_end else [steps, local[-1:]])
    return (np.minimum(lengths, local) if regular else lengths)[inverse], regular


def _extend_inclusive_ends(starts: NDArray[np.float64], ends: NDArray[np.float64]) -> NDArray[np.float64]:
    """Move ends such as 18:14 and 18:14:59 to 18:15."""
    following = np.append(starts, np.inf)[np.searchsorted(starts, starts, side="right")]
    if 2 * np.count_nonzero(ends == following) < len(ends) - 1 or len(ends) == 1:
        # The last row, and one before a gap, can only be rounded.
        following = np.minimum(following, starts + np.ceil((ends - starts) / 300) * 300)
    missing = following - ends
    return np.where((missing > 0) & (missing <= 60) & (missing < ends - starts), following, ends)


def _respell_ends(rows: Sequence[_Row], zone: tzinfo) -> list[_Row]:
    """Correct the ends that are written with the date or the UTC offset of their row's start."""
    result, left = list(rows), Counter(row.start for row in rows)
    for k, row in enumerate(rows):
        time, before = row.start, rows[max(k - 1, 0)].start
        left[time] -= 1
        if time.day and time.day == before.day and time.seconds == 0 and before.seconds >= 23 * 3600:
            result[k] = row._replace(start=replace(time, seconds=SECONDS_PER_DAY))
        elif time.zone is None and math.isnan(_find_midnight(time.day, zone)):
            clock = time.combine_with_day(_EPOCH, zone)
            earlier = (clock - timedelta(seconds=1)).timestamp() + 1
            spring = earlier == clock.timestamp() > clock.replace(fold=1).timestamp()
            if (spring and earlier % 3600 == 0) or (earlier < clock.timestamp() and left[time]):
                result[k] = row._replace(start=WrittenTime(_EPOCH, earlier, UTC))
    return result


def _move_by_an_hour(row: _Row) -> _Row:
    end = row.end and replace(row.end, seconds=row.end.seconds + 3600)
    return row._replace(start=replace(row.start, seconds=row.start.seconds + 3600), end=end)


def _continue_past_midnight(rows: Sequence[_Row]) -> list[_Row]:
    """Put rows with bare clock times on one arbitrary day. Those before the first row's go to the next."""
    first = rows[0].start.seconds if rows else 0.0
    return [
        row._replace(start=WrittenTime(_EPOCH + timedelta(days=row.start.seconds < first), row.start.seconds))
        for row in rows
    ]


@functools.lru_cache(maxsize=16)
def _find_midnight(day: date | None, zone: tzinfo) -> float:
    """Return the Unix time at which a day begins, or NaN if the clocks change on it or on a day beside it."""
    midnight = datetime.combine(day or _EPOCH, datetime.min.time(), zone)
    steady = (midnight - timedelta(days=1)).utcoffset() == (midnight + timedelta(days=2)).utcoffset()
    return midnight.timestamp() if steady else math.nan


def _locate_row(row: _Row, zone: tzinfo, seen: set[datetime]) -> tuple[float, float] | None:
    """Return a row's start and end as Unix times, or None if daylight saving time skips its start. A missing
    end is NaN.

    A clock time that daylight saving time repeats is summer time at first, and winter time once it is in
    ``seen``.
    """
    # Most rows are far from a change of the clocks, and need no calendar.
    start = _find_midnight(row.start.day, row.start.zone or zone) + row.start.seconds
    if not math.isnan(start) and row.start.seconds <= SECONDS_PER_DAY:
        if row.end is None:
            return start, math.nan
        midnight = _find_midnight(row.end.day or row.start.day, row.end.zone or row.start.zone or zone)
        if midnight + row.end.seconds > start and row.end.seconds <= SECONDS_PER_DAY:
            return start, midnight + row.end.seconds
    clock = row.start.combine_with_day(_EPOCH, zone)
    summer, winter = clock.timestamp(), clock.replace(fold=1).timestamp()
    if summer > winter:
        return None
    start = summer
    if summer < winter:
        start = winter if clock in seen else summer
        seen.add(clock)
    if row.end is None:
        return start, math.nan
    end = row.end.combine_with_day(clock.date(), clock.tzinfo)
    same_day = replace(row.end, day=None).combine_with_day(clock.date(), clock.tzinfo)
    if end < clock < same_day and same_day.timestamp() > same_day.replace(fold=1).timestamp():
        end = same_day  # SMARD dates an end that daylight saving time skips to the day before
    if row.end.day is None and end <= clock and summer == winter:
        end += timedelta(days=1)
    if summer < winter and row.end.zone is None and end > clock:
        return start, start + (end - clock).total_seconds()
    for time in (end.timestamp(), end.replace(fold=1).timestamp()):
        if time > start:
            return start, time
    if summer < (time := end.replace(fold=1).timestamp()):
        return summer, time  # a second row for the last period of summer time
    raise TimeError(f"{format_for_error(row.text)} does not end after it begins", "a later end")
