"""Read times with a pattern that the user states (the series key ``time_format``)."""

import re
from datetime import datetime

from vicinal.interface.errors import format_for_error, format_got
from vicinal.topologies._tables.table_times import TimeError, WrittenTime, require_plausible_year

_EXPECTED_PATTERN = 'a pattern of strptime with each field once, such as "%Y%m%d:%H%M"'
_ADVICE_WITHOUT_YEAR = (
    "; if the table has no year, add a column with one and name it in time, or give the numbers as values "
    "with start and every"
)
# strptime has no other way to match only the start of a text than to report the rest in this message.
_REST_MESSAGE = "unconverted data remains: "
# Text after the pattern that would change the time: a further digit, or a half of the day.
_MEANINGFUL_REST = re.compile(r"\d|[:.\d]* ?[ap]\.?m\b", re.I)
# A negative offset is left out, because it looks like the end of a range such as 18:00-19:00.
_OFFSET_AT_END = re.compile(r"(\AZ|\dZ|\+\d\d(:?\d\d)?)\Z")


class TimePattern:
    """A pattern of ``strptime`` that need only match the start of a text, and also accepts the hour 24.

    Attributes:
        ignored: the first text that followed a match, or "".

    Raises:
        TimeError: if the pattern is malformed, or has only a part of a date.
    """

    def __init__(self, pattern: str) -> None:
        self._pattern = pattern
        self._directives = set(re.findall(r"%(.)", pattern))
        self._has_date = bool(self._directives & set("YyGxcmbBdj"))
        self.ignored = ""
        got = format_got(pattern)
        has_year = self._directives & set("YyGxc")
        has_day = self._directives & set("djxcUWV")
        if self._has_date and not (has_year and has_day):
            advice = "" if has_year else _ADVICE_WITHOUT_YEAR
            raise TimeError(got, f"a pattern with the year and the day, or with only a clock time{advice}")
        try:
            datetime.strptime("", pattern)
        except re.error:
            raise TimeError(got, f"{_EXPECTED_PATTERN}; the end of a range can be left out") from None
        except ValueError as error:
            if not self._directives or not str(error).startswith("time data"):
                raise TimeError(got, _EXPECTED_PATTERN) from None

    def parse(self, text: str) -> WrittenTime:
        """Return the time at the start of a text. Raise ``TimeError``."""
        time = self.match(text)
        if time is None:
            expected = f"a time that begins as time_format = {format_for_error(self._pattern)} says"
            raise TimeError(format_got(text), f"{expected}, with no digit, AM, PM or offset left over")
        if time.day is not None:
            require_plausible_year(time.day, text)
        return time

    def match(self, text: str) -> WrittenTime | None:
        """Return the time at the start of a text, or None."""
        return self._match_start(text) or self._match_hour_24(text)

    def _match_start(self, text: str) -> WrittenTime | None:
        try:
            time = datetime.strptime(text, self._pattern)
        except ValueError as error:
            rest = str(error).removeprefix(_REST_MESSAGE)
            if rest == str(error) or self._would_change_time(rest):
                return None
            self.ignored = self.ignored or rest.strip()
            return self._match_start(text.removesuffix(rest)) if text.endswith(rest) else None
        seconds = 3600 * time.hour + 60 * time.minute + time.second + time.microsecond / 1e6
        return WrittenTime(time.date() if self._has_date else None, seconds, time.tzinfo)

    def _would_change_time(self, rest: str) -> bool:
        has_unread_offset = "z" not in self._directives and _OFFSET_AT_END.search(rest)
        return bool(_MEANINGFUL_REST.match(rest) or has_unread_offset)

    def _match_hour_24(self, text: str) -> WrittenTime | None:
        """Meters that stamp a row with its end call the last one of a day 24:00, which strptime refuses."""
        for match in re.finditer("(?=24)", text):
            time = self._match_start(f"{text[: match.start()]}23{text[match.start() + 2 :]}")
            if time is not None and time.seconds == 23 * 3600:
                return WrittenTime(time.day, 24 * 3600, time.zone)
        return None
