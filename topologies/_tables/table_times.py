"""Read the times in a user's table: clock times, dates with times, Unix times and elapsed times."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error

if TYPE_CHECKING:
    from collections.abc import Iterable
    from datetime import tzinfo

SECONDS_PER_DAY = 86_400.0
EXPECTED_TIME_FORMATS = (
    "a time such as 18:30, 6:30 PM, 2027-01-05 18:30 or 2027-01-05T18:30+01:00, or Unix seconds"
)
# A number is read as a Unix time only in this range, which covers the years 2001 to 2286. Smaller numbers are
# probably hours or spreadsheet dates.
UNIX_TIME_RANGE = (1e9, 1e10)
_CLOCK = re.compile(
    r"(?:(?P<date>.*?)(?:,? +| *T))??"
    r"(?P<hour>\d{1,3})(?:[:h](?P<minute>[0-5]\d)(?::(?P<second>[0-5]\d(?:[.,]\d+)?))?|(?= ?[ap]\.?m))"
    r"(?: ?(?P<half>[ap])\.?m\.?)?"
    r" ?(?P<offset>Z|(?:UTC|GMT)?(?P<sign>[-+])(?P<hours>[01]\d)(?::?(?P<minutes>[0-5]\d))?|UTC|GMT)?",
    re.I,
)
_DAYS = re.compile(r"(\d{1,4}) days?")  # Python, pandas and workbooks write durations as "1 day, 2:00:00"
_WEEKDAY = re.compile(r"\A(mon|tue|wed|thu|fri|sat|sun)[a-z]*,? ", re.I)
_SLASHED = re.compile(r"(\d{1,2})[/-](\d{1,2})(?:/|-(?=\d{4}))(\d{4}|\d\d)")
_NUMERIC_DATE_FORMATS = ("%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%d.%m.%Y", "%d.%m.%y", "%d-%b-%Y", "%d-%b-%y")
_NAMED_MONTH_FORMATS = ("%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y")


class TimeError(ValueError):
    """A cell does not denote exactly one time. ``expected`` says what to write instead."""

    def __init__(self, got: str, expected: str = EXPECTED_TIME_FORMATS) -> None:
        super().__init__(got)
        self.expected = expected


@dataclass(frozen=True, slots=True)
class WrittenTime:
    """A time as written in a table cell, which may lack a date or a time zone.

    Attributes:
        day: the date, or None for a bare clock time.
        seconds: the clock time in seconds after midnight. It may exceed a day, as in 25:30.
        zone: the UTC offset, or None if the cell has none.
    """

    day: date | None
    seconds: float
    zone: tzinfo | None = None

    def to_unix_time(self, day: date, zone: tzinfo | None) -> float:
        """Return the Unix time, using the given day and zone if the cell has none. A ``zone`` of None
        means local time.

        Raises:
            TimeError: if daylight saving time skips or repeats this clock time.
        """
        clock = datetime.combine(self.day or day, datetime.min.time(), self.zone or zone)
        clock += timedelta(seconds=self.seconds)
        if clock.timestamp() != clock.replace(fold=1).timestamp():
            got = f"{clock:%Y-%m-%d %H:%M} is skipped or repeated by daylight saving time"
            raise TimeError(got, "a time with its UTC offset")
        return clock.timestamp()


def parse_time(text: str, *, day_first: bool | None) -> WrittenTime:
    """Parse a date, a clock time, both, or Unix seconds.

    Args:
        day_first: how to read a date such as 1/5/2027; None refuses it if it is ambiguous.
    Raises:
        TimeError: if the text is not a time.
    """
    text = " ".join(text.split())
    if re.fullmatch(r"\d+(\.\d*)?", text) and UNIX_TIME_RANGE[0] <= float(text) < UNIX_TIME_RANGE[1]:
        return WrittenTime(date(1970, 1, 1), float(text), UTC)
    if not (found := _CLOCK.fullmatch(text)):
        return WrittenTime(_parse_date(text, text, day_first), 0.0)
    hour = int(found["hour"])
    if found["half"]:
        if hour > 12:
            raise TimeError(f"got {format_for_error(text)}")
        hour = hour % 12 + 12 * (found["half"].lower() == "p")
    seconds = 3600 * hour + 60 * int(found["minute"] or 0) + float((found["second"] or "0").replace(",", "."))
    zone = None
    if found["offset"]:
        offset = timedelta(hours=int(found["hours"] or 0), minutes=int(found["minutes"] or 0))
        zone = timezone(-offset if found["sign"] == "-" else offset)
    if days := _DAYS.fullmatch(found["date"] or "0 days"):
        return WrittenTime(None, int(days[1]) * SECONDS_PER_DAY + seconds, zone)
    return WrittenTime(_parse_date(found["date"], text, day_first), seconds, zone)


def detect_day_first(texts: Iterable[str]) -> bool | None:
    """Return whether dates such as 1/5/2027 begin with the day, or None if the cells do not determine the
    order.
    """
    found = filter(None, map(_SLASHED.match, (_WEEKDAY.sub("", text) for text in texts)))
    orders = {int(each[1]) > 12 for each in found if max(int(each[1]), int(each[2])) > 12}
    return orders.pop() if len(orders) == 1 else None


def _parse_date(text: str, cell: str, day_first: bool | None) -> date:
    text, formats = _WEEKDAY.sub("", text).replace(",", ""), (*_NUMERIC_DATE_FORMATS, *_NAMED_MONTH_FORMATS)
    candidates = [(text, form) for form in formats]
    if found := _SLASHED.fullmatch(text):
        if day_first is None and int(found[1]) != int(found[2]):
            expected = "a date such as 2027-01-05, or --set inputs.day_first=true or false"
            raise TimeError(f"{format_for_error(cell)} can begin with the day or the month", expected)
        form = f"{'%d %m' if day_first else '%m %d'} {'%Y' if len(found[3]) == 4 else '%y'}"
        candidates = [(" ".join(found.groups()), form)]
    for written, form in candidates:
        with contextlib.suppress(ValueError):
            day = datetime.strptime(written, form).replace(tzinfo=UTC).date()
            break
    else:
        raise TimeError(f"got {format_for_error(cell)}")
    if not 1971 <= day.year <= 2285:
        raise TimeError(f"got {format_for_error(cell)}", "a year from 1971 to 2285")
    return day
