"""Read the times in a user's table: clock times, dates with times, Unix times and elapsed times."""

import contextlib
import functools
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta, timezone
from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, format_for_error, format_got, invalid
from vicinal.topologies._tables.time_zones import ABBREVIATION_OFFSETS, parse_zone

if TYPE_CHECKING:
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
# A zone after a time: "18:00 CET", "18:00 (CEST)" or "18:00 [Europe/Berlin]".
_ZONE_SUFFIX = re.compile(r"(.*\S) ?\[([^\[]+)\]|(.*\S) (?:\(([A-Z/]+)\)|([A-Z]{3,4}))")
# A dot separates hours from minutes only after a date, because 7.30 alone may be a number.
_DOTTED_CLOCK = re.compile(r"\A(\d+[-./]\d+[-./]\d+[ T])(\d\d?(?:\.\d\d){1,2})(?![.\d])")
_DAYS = re.compile(r"(\d{1,4}) days?")  # Python, pandas and workbooks write durations as "1 day, 2:00:00"
_WEEKDAY = re.compile(r"\A(mon|tue|wed|thu|fri|sat|sun)[a-z]*,? ", re.I)
_SLASHED = re.compile(r"(\d{1,2})[/-](\d{1,2})(?:/|-(?=\d{4}))(\d{4}|\d\d)")
_NUMERIC_DATE_FORMATS = ("%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%d.%m.%Y", "%d.%m.%y", "%d-%b-%Y", "%d-%b-%y")
_NAMED_MONTH_FORMATS = ("%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y")
_CLEAR_DATE = "a date such as 2027-01-05"


class TimeError(ValueError):
    """A cell does not denote exactly one time. ``expected`` says what to write instead."""

    def __init__(self, got: str, expected: str = EXPECTED_TIME_FORMATS) -> None:
        super().__init__(got)
        self.expected = expected


class DayOrderError(TimeError):
    """The date in the quoted ``cell`` can begin with the day or the month."""

    def __init__(self, cell: str) -> None:
        expected = f"{_CLEAR_DATE}, or --set inputs.day_first=true or false"
        super().__init__(f"{cell} can begin with the day or the month", expected)
        self.cell = cell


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
        clock = self.combine_with_day(day, zone)
        if clock.timestamp() != clock.replace(fold=1).timestamp():
            got = f"{clock:%Y-%m-%d %H:%M} is skipped or repeated by daylight saving time"
            raise TimeError(got, "a time with its UTC offset")
        return clock.timestamp()

    def combine_with_day(self, day: date, zone: tzinfo | None) -> datetime:
        """Return the date and time, using the given day and zone if the cell has none."""
        midnight = datetime.combine(self.day or day, datetime.min.time(), self.zone or zone)
        return midnight + timedelta(seconds=self.seconds)

    def next_after(self, time: float, zone: tzinfo | None, *, days: int = 0) -> float:
        """Return the Unix time. A bare clock time is its first occurrence after the Unix time ``time``, moved
        by ``days`` calendar days. Raises the same error as ``to_unix_time``.
        """
        now = datetime.fromtimestamp(time, self.zone or zone)
        passed = self.seconds <= 3600 * now.hour + 60 * now.minute + now.second
        return self.to_unix_time(now.date() + timedelta(days=passed + days), zone)


def anchor_clock_time(key: str, now: float, depart: float | None) -> tuple[float, int]:
    """Return the arguments ``time`` and ``days`` of ``WrittenTime.next_after`` for a key of an input that is
    sent at the Unix time ``now``. ``measured`` precedes that time, and ``arrive`` precedes ``depart``.
    """
    if key == "arrive":
        return (now - 1, 0) if depart is None else (depart - 1, -1)
    return now, -1 if key == "measured" else 0


@contextlib.contextmanager
def locate_time_errors(key: str, place: str = "", *, options: str | None = None) -> Iterator[None]:
    """Convert a ``TimeError`` to ``Invalid``.

    Args:
        place: precedes the description of the value.
        options: the table with the key ``day_first``, or "" if there is none. The default is a study's.
    """
    try:
        yield
    except TimeError as error:
        raise explain_time_error(error, key, place, options=options) from None


def explain_time_error(error: TimeError, key: str, place: str, *, options: str | None) -> Invalid:
    """Return the ``Invalid`` that ``locate_time_errors`` raises for an error."""
    expected = error.expected
    if isinstance(error, DayOrderError) and options is not None:
        expected = f"{_CLEAR_DATE}, or {options}.day_first = true or false" if options else _CLEAR_DATE
    return invalid(key, f"{place}{error}", expected)


def parse_time(text: str, *, day_first: bool | None) -> WrittenTime:
    """Parse a date, a clock time, both, or Unix seconds.

    Args:
        day_first: how to read a date such as 1/5/2027; None refuses it if it is ambiguous.
    Raises:
        TimeError: if the text is not a time.
    """
    text = _DOTTED_CLOCK.sub(lambda x: x[1] + x[2].replace(".", ":"), " ".join(text.split()))
    if zoned := _split_zone_suffix(text):
        written = parse_time(zoned[0], day_first=day_first)
        return replace(written, zone=written.zone or zoned[1])
    if re.fullmatch(r"\d+(\.\d*)?", text) and UNIX_TIME_RANGE[0] <= float(text) < UNIX_TIME_RANGE[1]:
        return WrittenTime(date(1970, 1, 1), float(text), UTC)
    if not (match := _CLOCK.fullmatch(text)):
        return WrittenTime(_parse_date(text, text, day_first), 0.0)
    seconds = _count_seconds(match)
    zone = _read_offset(match)
    if days := _DAYS.fullmatch(match["date"] or "0 days"):
        return WrittenTime(None, int(days[1]) * SECONDS_PER_DAY + seconds, zone)
    return WrittenTime(_parse_date(match["date"], text, day_first), seconds, zone)


def _split_zone_suffix(text: str) -> tuple[str, tzinfo] | None:
    """Return the time and the zone of a text such as "18:00 CET", or None if it ends with no known zone."""
    suffix = _ZONE_SUFFIX.fullmatch(text)
    if suffix is None:
        return None
    name = suffix[2] or suffix[4] or suffix[5]
    hours = None if suffix[2] else ABBREVIATION_OFFSETS.get(name)
    zone = parse_zone(name) if hours is None else timezone(timedelta(hours=hours))
    return None if zone is None else (suffix[1] or suffix[3], zone)


def _count_seconds(clock: re.Match[str]) -> float:
    """Return the seconds after midnight of a match of ``_CLOCK``. Raise ``TimeError`` for 13:00 PM."""
    hour = int(clock["hour"])
    if clock["half"]:
        if hour > 12:
            raise TimeError(format_got(clock[0]))
        hour = hour % 12 + (12 if clock["half"].lower() == "p" else 0)
    return 3600 * hour + 60 * int(clock["minute"] or 0) + float((clock["second"] or "0").replace(",", "."))


def _read_offset(clock: re.Match[str]) -> tzinfo | None:
    if not clock["offset"]:
        return None
    offset = timedelta(hours=int(clock["hours"] or 0), minutes=int(clock["minutes"] or 0))
    return timezone(-offset if clock["sign"] == "-" else offset)


def detect_day_first(texts: Iterable[str]) -> bool | None:
    """Return whether dates such as 1/5/2027 begin with the day, or None if the cells do not determine the
    order.
    """
    matches = filter(None, map(_SLASHED.match, (_WEEKDAY.sub("", text) for text in texts)))
    orders = {int(match[1]) > 12 for match in matches if max(int(match[1]), int(match[2])) > 12}
    return orders.pop() if len(orders) == 1 else None


@functools.lru_cache(maxsize=64)
def _strptime_date(text: str, form: str) -> date | None:
    """Return the date, or None if it has another format. The rows of a long series repeat their dates."""
    try:
        return datetime.strptime(text, form).replace(tzinfo=UTC).date()
    except ValueError:
        return None


def _parse_date(text: str, cell: str, day_first: bool | None) -> date:
    text, formats = _WEEKDAY.sub("", text).replace(",", ""), (*_NUMERIC_DATE_FORMATS, *_NAMED_MONTH_FORMATS)
    # Every format has three fields. Trying formats is slow, because ``strptime`` caches only five of them.
    candidates = [(text, form) for form in formats] if len(re.findall(r"\w+", text)) >= 3 else []
    if match := _SLASHED.fullmatch(text):
        if day_first is None and int(match[1]) != int(match[2]):
            raise DayOrderError(format_for_error(cell))
        form = f"{'%d %m' if day_first else '%m %d'} {'%Y' if len(match[3]) == 4 else '%y'}"
        candidates = [(" ".join(match.groups()), form)]
    for written, form in candidates:
        if day := _strptime_date(written, form):
            break
    else:
        raise TimeError(format_got(cell))
    require_plausible_year(day, cell)
    return day


def require_plausible_year(day: date, cell: str) -> None:
    """Raise ``TimeError`` if the date of a cell is too early or too late to be meant."""
    if not 1971 <= day.year <= 2285:
        raise TimeError(format_got(cell), "a year from 1971 to 2285")
