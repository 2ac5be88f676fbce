"""Read absolute times and time series (profiles), and map them to the periods that a decision of a
standing network plans. Those periods move forward with every decision.
"""

import math
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count
from vicinal._standing.adapters.base import check_input_keys
from vicinal.interface.errors import Invalid, format_got, invalid
from vicinal.mechanisms.convex._scenario.sections import EDGE_TOLERANCE, PROFILE_QUANTITIES, STRICTEST
from vicinal.mechanisms.convex._series.series_reading import SeriesReader
from vicinal.mechanisms.convex._series.time_series import TimeSeries, utc_offset
from vicinal.topologies._tables.time_zones import parse_zone, read_zone

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_columns import Quantity

EXPECTED_TIME_TEXT = "a time with its UTC offset, such as 2027-01-05T07:00:00+01:00, or Unix seconds"
# The range of accepted Unix times, in seconds. A smaller number is read as a period index. A larger number is
# probably a time in milliseconds.
_UNIX_TIME_RANGE = (1e9, 1e10)
_OPTIONAL_SERIES_KEYS = ("every", "repeat", "timezone", "unit", "per", "scale", "add")
# Ten years of quarter hours fit.
_MAX_SERIES_VALUES = 400_000


def is_period_index(value: Any) -> bool:
    """Return whether a value is a period index, counted from the start of the horizon, and not an absolute
    time.
    """
    return type(value) in (int, float) and value < _UNIX_TIME_RANGE[0]


def parse_unix_time(key: str, value: Any) -> float:
    """Return a time in Unix seconds, or raise ``Invalid``."""
    if type(value) in (int, float) and _UNIX_TIME_RANGE[0] <= value < _UNIX_TIME_RANGE[1]:
        return float(value)
    try:
        time = value if isinstance(value, datetime) else datetime.fromisoformat(str.upper(value))
    except TypeError, ValueError:
        time = None
    if time is None or time.tzinfo is None:
        raise invalid(key, format_got(value), EXPECTED_TIME_TEXT)
    return time.timestamp()


def parse_time_series(key: str, value: Any, interval: float, *, anchored: bool, zone: str | None) -> Any:
    """Validate a time series given as a table with ``start`` and ``values``, or as one of time = value, and
    return it as JSON data. Return other values unchanged. This function reads no files.

    Args:
        anchored: whether to refuse a bare list, whose entries would move with the horizon.
        zone: the network's time zone.
    """
    if anchored and isinstance(value, list):
        expected = "a number, or { start = TIME, values = [...] }, because the horizon moves"
        raise invalid(key, format_got(value), expected)
    if not isinstance(value, dict):
        return value
    if not value or not all(str(name)[:1].isdigit() for name in value):
        check_input_keys(value, ["start", "values"], _OPTIONAL_SERIES_KEYS, within=key)
        if not value.get("timezone", zone):
            parse_unix_time(f"{key}.start", value["start"])
    reader = SeriesReader(Path(), read_zone("environment.timezone", zone), [])
    series = reader.read(key, value, profile_quantity(key), every=interval)
    if problems := reader.list_open_keys():
        raise Invalid(*problems)
    by_clock = bool(value.get("timezone", zone))
    return series_to_json(key, series, value.get("every", interval) if "values" in value else None, by_clock)


def profile_quantity(key: str) -> Quantity:
    """Return what the profile with this dotted key measures."""
    return PROFILE_QUANTITIES.get(key.rpartition(".")[2], "other")


def series_to_json(key: str, series: TimeSeries, every: float | None, by_clock: bool) -> dict[str, Any]:
    """Return a series as a table of equally spaced values.

    Args:
        every: their spacing, if the series already has one.
        by_clock: whether a repeating series follows the clocks of its zone.
    """
    if series.zone is None:
        raise invalid(key, f"{series.source} has times without a zone", "their zone as environment.timezone")
    start, values = series.edges[0], list(series.values)
    if every is None or series.fee is not None:
        changes = [*series.edges, *_list_fee_changes(key, series)]
        every = math.gcd(*(round(1000 * (time - start)) for time in changes)) / 1000
        count = round((series.edges[-1] - start) / every)
        if count > _MAX_SERIES_VALUES:
            description = f"{series.source} spans {format_count(count, 'step')} of {every:g} s"
            raise invalid(key, description, f"at most {_MAX_SERIES_VALUES}; use rounder times or fewer rows")
        values = replace(series, repeat=False).means([start + k * every for k in range(count + 1)])
    if not series.dated:
        start -= utc_offset(start, series.zone)
    table = {"start": start, "every": float(every), "repeat": series.repeat, "values": values}
    named = getattr(series.zone, "key", None)
    return {**table, "timezone": named} if series.repeat and by_clock and named else table


def _list_fee_changes(key: str, series: TimeSeries) -> list[float]:
    """Return Unix times on whose grid the fee of a series changes, in summer as in winter."""
    fee = series.fee
    if fee is None:
        return []
    if fee.zone is None:
        raise invalid(f"{key}.add", "has clock times without a zone", "their zone as environment.timezone")
    if series.repeat:
        raise invalid(
            f"{key}.add", "has clock times", "a number, because the series repeats and can include the fee"
        )
    offset = utc_offset(series.edges[0], fee.zone)
    return [clock - offset for clock in (*fee.edges, fee.edges[0] + 3600)]


def series_end(profile: Any) -> float:
    """Return the Unix time after which a profile merely keeps its last value, which may be infinity."""
    if not isinstance(profile, dict) or profile["repeat"]:
        return math.inf
    return float(profile["start"] + profile["every"] * len(profile["values"]))


def _series_from_json(profile: dict[str, Any]) -> TimeSeries:
    edges = profile["start"] + profile["every"] * np.arange(len(profile["values"]) + 1)
    zone = parse_zone(profile.get("timezone", "UTC"))
    return TimeSeries(edges.tolist(), profile["values"], zone, profile["repeat"])


@dataclass(frozen=True)
class Horizon:
    """A range of consecutive decision intervals of a standing network, beginning with interval number
    ``first``. Each interval is one period of a schedule.
    """

    first: int
    periods: int
    interval: float

    @property
    def hours(self) -> float:
        """The length of a period in hours."""
        return self.interval / 3600

    def sample_profile(self, profile: Any) -> Any:
        """Return the value of the time series ``profile`` in each period. If ``profile`` is not a dict,
        return it unchanged.

        A series that is finer than the periods or follows a time zone is averaged. Of any other, the value in
        the middle of the period counts.
        """
        if not isinstance(profile, dict):
            return profile
        if profile["every"] < self.interval or "timezone" in profile:
            return _series_from_json(profile).means(self._list_edges())
        times = (self.first + np.arange(self.periods) + 0.5) * self.interval
        entries = ((times - profile["start"]) // profile["every"]).astype(int)
        count = len(profile["values"])
        return np.take(
            profile["values"], entries % count if profile["repeat"] else entries, mode="clip"
        ).tolist()

    def sample_bound(self, side: str, profile: Any) -> Any:
        """Like ``sample_profile``, but give a limit's ``upper`` or ``lower`` its strictest value."""
        if side not in STRICTEST or not isinstance(profile, dict):
            return self.sample_profile(profile)
        extremes = _series_from_json(profile).extremes(self._list_edges(), EDGE_TOLERANCE * self.interval)
        return list(map(STRICTEST[side], extremes))

    def _list_edges(self) -> list[float]:
        return [(self.first + k) * self.interval for k in range(self.periods + 1)]

    def periods_until(self, time: float) -> float:
        """Return the number of periods from the start of the horizon to a time."""
        return round(time / self.interval - self.first, 4)
