"""Recognise time zones in options, column headings and cells."""

import re
import unicodedata
import zoneinfo
from datetime import UTC, timedelta, timezone
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_got, invalid

if TYPE_CHECKING:
    from datetime import tzinfo

EXPECTED_ZONE = "a time zone such as Europe/Berlin, UTC or +01:00"
_EXPECTED_DATABASE = (
    "UTC or an offset such as +01:00, because this system has no database of time zones; "
    "`pip install tzdata` adds one"
)
# The UTC offsets, in hours, of the abbreviations that European exports put after a time.
ABBREVIATION_OFFSETS = {"WET": 0, "WEST": 1, "CET": 1, "MEZ": 1, "CEST": 2, "MESZ": 2, "EET": 2, "EEST": 3}
# In a heading, the name of the winter time also stands for the summer time.
_HEADING_ZONES = {
    "WET": "Europe/Lisbon",
    "CET": "Europe/Berlin",
    "MEZ": "Europe/Berlin",
    "EET": "Europe/Athens",
}
_OFFSET = re.compile(r"(?:UTC|GMT)? ?([-+])([01]?\d)(?::?([0-5]\d))?", re.I)
# The names that mean a zone in any text. Others, such as EST, WEST or Poland, may be a status or a market.
_ZONE_IN_TEXT = re.compile(
    r"(?<![a-z])(?:(?:utc|gmt)(?: ?[-+] ?\d[\d:]*)?|(?:cet|mez|eet)(?:/[a-z]{4})?|cest|mesz|eest"
    r"|(?:Africa|America|Asia|Atlantic|Australia|Europe|Pacific)/[\w/-]+)(?![a-z])",
    re.I,
)
_CLOCK_TIME = re.compile(
    r"(?<![-+\d:])\d\d?(?::\d\d){1,2}(?:\.\d+)?(?: ?[ap]\.?m\b\.?)?|\b\d\d? ?[ap]m\b", re.I
)
_BRACKETS = re.compile(r"[(\[]([^(\[]*)[)\]]")


def parse_zone(name: str) -> tzinfo | None:
    """Return the zone with this name, abbreviation or UTC offset, or None if there is none."""
    name = name.strip()
    if name.upper() in ("UTC", "GMT", "Z"):
        return UTC
    if match := _OFFSET.fullmatch(name):
        offset = timedelta(hours=int(match[2]), minutes=int(match[3] or 0))
        return timezone(-offset if match[1] == "-" else offset)
    winter, *summer = name.upper().split("/")
    if winter in _HEADING_ZONES and ABBREVIATION_OFFSETS.keys() >= set(summer):
        return _load_heading_zone(name, _HEADING_ZONES[winter])
    if name.upper() in ABBREVIATION_OFFSETS:
        return timezone(timedelta(hours=ABBREVIATION_OFFSETS[name.upper()]))
    try:
        return zoneinfo.ZoneInfo(name)
    except KeyError, ValueError, OSError:
        return None


def _load_heading_zone(written: str, name: str) -> tzinfo:
    """Return a zone that every database has. Raise ``Invalid`` without one: ignoring it would shift times."""
    try:
        return zoneinfo.ZoneInfo(name)
    except zoneinfo.ZoneInfoNotFoundError:
        raise invalid("timezone", format_got(written), _EXPECTED_DATABASE) from None


def describe_expected_zone() -> str:
    """Return what to write instead of an unknown zone, or what to install if all names are unknown."""
    return EXPECTED_ZONE if parse_zone("Europe/Berlin") else _EXPECTED_DATABASE


def read_zone(key: str, name: object) -> tzinfo | None:
    """Return the zone that the option ``key`` names, or None if it is not set. Raise ``Invalid``."""
    if name is None:
        return None
    if not isinstance(name, str) or (zone := parse_zone(name)) is None:
        raise invalid(key, format_got(name), describe_expected_zone())
    return zone


def bracketed_text(heading: str) -> str:
    """Return the unit or zone in a heading's last pair of brackets, or "" if it has none."""
    return str(next(reversed(_BRACKETS.findall(unicodedata.normalize("NFKC", heading))), "")).strip()


def zone_in_heading(heading: str) -> tzinfo | None:
    """Return the zone that a heading such as ``MTU (CET/CEST)`` or ``utc_timestamp`` names, or None."""
    if (text := bracketed_text(heading)) and (zone := parse_zone(text)):
        return zone
    match = re.search(r"(?<![a-z])(?:(?:utc|gmt)(?:[-+][\d:]+)?|cet)(?![a-z])", heading, re.I)
    return parse_zone(match[0]) if match else None


def split_joined_words(text: str) -> str:
    """Return text such as ``HourUTC``, ``UTCTime`` or ``end_date`` with spaces between its words."""
    return re.sub(r"_|(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})", " ", text)


def zone_in_text(text: str) -> tzinfo | None:
    """Return the zone that a text such as ``HourUTC`` or ``All times in CET`` names, or None. The zone of a
    single time, as in ``Exported at 10:00 UTC``, does not count.
    """
    text, _ = _split_off_zone_of_lone_time(text)
    text = re.sub(r"(?<![-+\d])\d\d?:\d\d(:\d\d)? ?\(?[A-Z]{3,4}", "", text)
    match = _ZONE_IN_TEXT.search(text) or _ZONE_IN_TEXT.search(split_joined_words(text))
    return parse_zone(match[0].replace(" ", "")) if match else None


def zone_of_lone_time(text: str) -> tzinfo | None:
    """Return the zone that ``zone_in_text`` ignores because it belongs to a single time, or None."""
    _, zone = _split_off_zone_of_lone_time(text)
    return parse_zone(zone.replace(" ", "")) if zone else None


def _split_off_zone_of_lone_time(text: str) -> tuple[str, str]:
    """Return a title such as "Created at 9:30 AM UTC" without its zone, and that zone or "".

    Two times may be the rows' period, so they keep theirs. A name such as Europe/Berlin stays too, because it
    is the zone of the site and not of a server's clock. So does a zone with an explanation, "CET (UTC+1)".
    """
    times = list(_CLOCK_TIME.finditer(text))
    if len(times) != 1:
        return text, ""
    rest = text[times[0].end() :].lstrip(" ([")
    zone = _ZONE_IN_TEXT.match(rest)
    if not zone or "/" in zone[0] or _ZONE_IN_TEXT.match(rest[zone.end() :].lstrip(" ([")):
        return text, ""
    return f"{text[: times[0].start()]} {rest[zone.end() :]}", zone[0]


def names_unknown_zone(heading: str) -> bool:
    """Return whether a heading has an abbreviation, such as ``(PST)``, that does not identify one zone."""
    text = bracketed_text(heading)
    return bool(re.fullmatch(r"[A-Z]{1,3}T(/[A-Z]{1,3}T)?", text)) and parse_zone(text) is None
