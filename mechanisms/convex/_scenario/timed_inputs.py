"""Replace the time series and clock times of a convex scenario with values per period and period numbers
(docs/guides/time-series.md).
"""

from __future__ import annotations

import itertools
import math
import re
import statistics
from collections import Counter
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, time, timedelta
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_for_error, format_key_path, invalid
from vicinal.mechanisms.convex._scenario.sections import MAX_PERIODS, PROFILE_QUANTITIES, ConvexDevice
from vicinal.topologies._tables.named_values import NODE_NAMES
from vicinal.topologies._tables.series_columns import Quantity
from vicinal.topologies._tables.series_reading import SeriesReader, is_series
from vicinal.topologies._tables.table_times import (
    SECONDS_PER_DAY,
    UNIX_TIME_RANGE,
    TimeError,
    WrittenTime,
    detect_day_first,
    locate_time_errors,
    parse_time,
)
from vicinal.topologies._tables.time_series import FIRST_DATED_TIME, TimeSeries, format_time
from vicinal.topologies._tables.time_zones import read_zone
from vicinal.topologies._tables.units import seconds_per_unit

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from datetime import tzinfo
    from pathlib import Path


_Keys = tuple[str | int, ...]
_Profile = tuple[_Keys, dict[str, Any], str, Quantity]
_DURATION = re.compile(r"(\d+\.?\d*) ?([a-z]+)", re.I)
# A time within this fraction of a period from the period's edge counts as on it, because `hours` is rounded.
_EDGE_TOLERANCE = 1e-4


@dataclass(frozen=True)
class _Periods:
    """The periods of a scenario. ``start`` is a Unix time, or None; ``step`` is in seconds.

    ``offset_change`` describes a row that shows that ``zone`` is not the zone of all local times.
    """

    start: float | None
    step: float
    count: int
    zone: tzinfo | None
    offset_change: str = ""

    def edge(self, period: int) -> float:
        return round((self.start or 0.0) + period * self.step, 3)

    def describe(self) -> str:
        return (
            f"from {format_time(self.edge(0), self.zone)} to {format_time(self.edge(self.count), self.zone)}"
        )


def expand_times(section: dict[str, Any], folder: Path, notes: list[str]) -> None:
    """Convert the series and times of an unvalidated ``[environment]`` table in place, and fill in the keys
    ``start``, ``timezone``, ``hours`` and ``periods`` that follow from them. Raise ``Invalid``.
    """
    hours, count = section.get("hours", 1.0), section.get("periods", 1)
    if type(hours) not in (int, float) or not 0 < hours < math.inf:
        return  # validation reports it
    if type(count) is not int or not 0 < count <= MAX_PERIODS:
        return
    devices = list(_find_devices(section.get("agents"), ("environment", "agents")))
    for _, device in devices:
        device["device"] = fold_device_name(device["device"])
    reader = SeriesReader(folder, read_zone("environment.timezone", section.get("timezone")), notes)
    profiles = [each for each in _find_profiles(section, devices) if is_series(each[1][each[2]])]
    if profiles and isinstance(section.get("agents"), dict):
        names = {**{i: i for i in section["agents"]}, **(NODE_NAMES.get()() or {})}
        reader.names = {str(i): str(name) for i, name in names.items()}
    every = 3600 * hours if "hours" in section else None
    series = _read_profiles(reader, profiles, every)
    zones = {key: each.zone for key, each in series.items() if each.zone is not None}
    unzoned = any(each.dated and each.zone is None for each in series.values())
    if zones and unzoned and reader.loosely_zoned >= zones.keys():
        # Version 0.3 overlooked these zones, and accepted files without a zone beside them.
        reader.zone = next(iter(zones.values()))
        notes.append(
            f"times without a zone are read as {reader.zone}; set environment.timezone to the local zone"
        )
        series = _read_profiles(reader, profiles, every)
    periods = _choose_periods(section, series, reader.zone, notes)
    for (_, table, name, _), (key, each) in zip(profiles, series.items(), strict=True):
        table[name] = _sample(key, each, periods, notes)
    notes += reader.describe_files(periods.edge(0), periods.edge(periods.count), periods.zone)
    cells = (device.get(name) for _, device in devices for name in ConvexDevice.time_keys)
    day_first = detect_day_first(cell for cell in cells if isinstance(cell, str))
    for keys, device in devices:
        _convert_stay(format_key_path(keys), device, periods, day_first, notes)
    notes[:] = dict.fromkeys(notes)


def _read_profiles(
    reader: SeriesReader, profiles: list[_Profile], every: float | None
) -> dict[str, TimeSeries]:
    series = {}
    for keys, table, name, quantity in profiles:
        key, owner = format_key_path((*keys, name)), str(keys[2]) if keys[2:] else ""
        agent = keys[1:2] == ("agents",)
        series[key] = reader.read(key, table[name], quantity, owner=owner, agent=agent, every=every)
    return series


def fold_device_name(name: object) -> object:
    """Return a kind of device without the capitals and spaces that people type, as in "Heat pump"."""
    return re.sub(r"heat[ _]?pump", "heat-pump", name.strip().lower()) if isinstance(name, str) else name


def _find_devices(value: object, keys: _Keys) -> Iterator[tuple[_Keys, dict[str, Any]]]:
    """Yield each device with its path."""
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for name, item in list(items):
        if isinstance(item, dict) and isinstance(item.get("device"), str):
            yield (*keys, name), item
        else:
            yield from _find_devices(item, (*keys, name))


def _find_profiles(
    section: dict[str, Any], devices: list[tuple[_Keys, dict[str, Any]]]
) -> Iterator[_Profile]:
    """Yield (path, table, key, quantity) for each key that may hold a series, beginning with the tariff."""
    limits = section["limits"] if isinstance(section.get("limits"), dict) else {}
    tables = [(("environment",), section), *((("environment", "limits", n), x) for n, x in limits.items())]
    for keys, table in (*tables, *devices):
        for name, quantity in PROFILE_QUANTITIES.items():
            if isinstance(table, dict) and name in table:
                temperature = table.get("device") == "heat-pump" and name in ("low", "high")
                yield keys, table, name, "other" if temperature else quantity


def _choose_periods(
    section: dict[str, Any], series: Mapping[str, TimeSeries], zone: tzinfo | None, notes: list[str]
) -> _Periods:
    """Determine the periods from the section's keys, or else from its first series, and store them."""
    leader = next((each for each in series.values() if not each.repeat), None)
    start, end = (_parse_setting(section, name) for name in ("start", "end"))
    if end is not None and "periods" in section:
        raise invalid("environment.end", "given beside environment.periods", "one of them")
    if leader is None and (start is None or start.day is None):
        return _choose_undated_periods(section, series, start, end)
    change = ""
    if zone is None:
        zone, change = _infer_zone(series, start)
    with locate_time_errors("environment.start"):
        if start is None:
            first = leader.edges[0] if leader else 0.0
        else:
            _require_known_zone(start, zone, change)
            first = start.next_after((leader.edges[0] if leader else 0.0) - 1, zone or UTC)
    model = leader or next(iter(series.values()), None)
    step = 3600 * section.get("hours", 1.0)
    if "hours" not in section and model is not None:
        step = _usual_step(model, first)
        section["hours"] = step / 3600
    inferred = "periods" not in section or start is None
    if "periods" not in section:
        whole_day = start is not None and start.day is not None and ":" not in str(section["start"])
        if end is None and (whole_day or (leader is None and series)):
            clock = datetime.fromtimestamp(first, zone or UTC)
            last = (clock + timedelta(days=1)).timestamp()
        elif end is not None:
            with locate_time_errors("environment.end"):
                _require_known_zone(end, zone, change)
                last = end.next_after(first, zone or UTC)
        else:
            last = leader.edges[-1] if leader else first + step
        section["periods"] = _count_periods(first, last, step, zone, leader, exact=end is not None)
    periods = _Periods(first, step, section["periods"], zone, change)
    section["start"] = format_time(first, zone).replace(" ", "T")
    section.pop("end", None)
    if name := getattr(zone, "key", None):
        section.setdefault("timezone", name)
    if inferred and series:
        notes.append(f"{periods.count} periods of {step / 60:g} min, {periods.describe()}")
    return periods


def _choose_undated_periods(
    section: dict[str, Any],
    series: Mapping[str, TimeSeries],
    start: WrittenTime | None,
    end: WrittenTime | None,
) -> _Periods:
    """Determine the periods of a scenario that has only clock times. Its results have no times."""
    model, step = next(iter(series.values()), None), 3600 * section.get("hours", 1.0)
    if start is None and model is None and end is None:
        return _Periods(None, step, section.get("periods", 1), None)
    dates = any(each.dated for each in series.values()) or (end is not None and end.day is not None)
    if dates or (start or model) is None or any(each and each.zone for each in (start, end)):
        got = f"got {format_for_error(section['start'])}" if start else "missing"
        raise invalid("environment.start", got, "the date and time at which the first period begins")
    first = start.seconds if start else model.edges[0] if model else 0.0
    if "hours" not in section and model is not None:
        step = _usual_step(model, first)
        section["hours"] = step / 3600
    if "periods" not in section:
        last = first + SECONDS_PER_DAY
        if end is not None:
            last = end.next_after(first, UTC)
        elif start is None and model is not None:
            last = next((a for a, b, _ in model.gaps if b == model.edges[-1]), model.edges[-1])
        section["periods"] = _count_periods(first, last, step, None, None, exact=end is not None)
    section.pop("start", None)
    section.pop("end", None)
    return _Periods(first, step, section["periods"], None)


def _parse_setting(section: Mapping[str, Any], name: str) -> WrittenTime | None:
    if section.get(name) is None:
        return None
    with locate_time_errors(f"environment.{name}", options=""):
        return parse_time(str(section[name]), day_first=None)


def _infer_zone(series: Mapping[str, TimeSeries], start: WrittenTime | None) -> tuple[tzinfo | None, str]:
    """Return the zone of a scenario without the key ``timezone``, and why it cannot be trusted, if so."""
    zoned = [each for each in series.values() if each.zone is not None]
    named = [each for each in zoned if hasattr(each.zone, "key")]
    zones = [*(each.zone for each in named), start and start.zone, *(each.zone for each in zoned)]
    zone = next((each for each in zones if each), None)
    for key, each in series.items():
        if zone is not None and each.zone is None and each.dated:
            got = f"{each.source}, {each.rows[0]}: {format_time(each.edges[0], None)} has no zone"
            raise invalid(key, f"{got}, but other times are in {zone}", "its zone as environment.timezone")
    if other := next((each for each in named if each.zone != zone), None):
        return zone, f"{other.source} is in {other.zone}"
    changes = [f"{each.offset_change} has another offset" for each in zoned if each.offset_change]
    return zone, "" if named or not changes else changes[0]


def _require_known_zone(written: WrittenTime, zone: tzinfo | None, change: str) -> None:
    if written.zone is None and change:
        raise TimeError(f"has no zone, and {change} than {zone}", "the local zone as environment.timezone")
    if written.zone is not None and zone is None:
        raise TimeError("has a zone, but the periods have none", "their zone as environment.timezone")


def _usual_step(series: TimeSeries, start: float) -> float:
    """Return the most frequent length of a series' values in the day after ``start``. For a repeating series,
    return the longest step of at most an hour that fits all its changes.
    """
    spans = list(itertools.pairwise(series.edges))
    if series.repeat:
        return math.gcd(3600, *(round(edge) for edge in series.edges))
    steps = [b - a for a, b in spans]
    longest = 2 * statistics.median(steps) + SECONDS_PER_DAY / 2  # anything longer is a gap
    near = [b - a for a, b in spans if start < b and a < start + SECONDS_PER_DAY and b - a <= longest]
    counts = Counter(near or steps)
    return min(counts, key=lambda step: (-counts[step], step))


def _count_periods(
    first: float, last: float, step: float, zone: tzinfo | None, leader: TimeSeries | None, *, exact: bool
) -> int:
    count = math.floor((last - first) / step + _EDGE_TOLERANCE)
    span = f"from {format_time(first, zone)} to {format_time(last, zone)}"
    if count < 1 and leader is not None and last == leader.edges[-1]:
        return 1  # the check of the series' coverage reports it
    if count < 1 or (exact and (last - first) / step - count > _EDGE_TOLERANCE):
        raise invalid("environment.end", f"gives the span {span}", f"whole periods of {step / 60:g} min")
    if count > MAX_PERIODS:
        expected = (
            f"at most {MAX_PERIODS}; choose a day with environment.start = {format_time(first, zone)[:10]}"
        )
        got = f"{f'{leader.source}: ' if leader else ''}{count} periods {span}"
        raise invalid("environment.periods", got, expected)
    return count


def _sample(key: str, series: TimeSeries, periods: _Periods, notes: list[str]) -> list[float]:
    """Return a series' mean in each period. Raise ``Invalid`` if it does not cover them."""
    edges, slack = [periods.edge(k) for k in range(periods.count + 1)], _EDGE_TOLERANCE * periods.step
    if edges[0] < FIRST_DATED_TIME:
        series = replace(series, zone=None)
    elif series.zone is None:
        with locate_time_errors(key):
            _require_known_zone(WrittenTime(None, 0.0), periods.zone, periods.offset_change)
        series = replace(series, zone=periods.zone)
    early, late = edges[0] < series.edges[0] - slack, edges[-1] > series.edges[-1] + slack
    if not series.repeat and (early or late):
        side, word = (0, "begins") if early else (-1, "ends")
        got = (
            f"{series.source}, {series.rows[side]}: {word} at {format_time(series.edges[side], periods.zone)}"
        )
        expected = f"values {periods.describe()}; set environment.start and end, or {key}.repeat = true"
        expected += " if the file is a typical profile and not a record of these days"
        raise invalid(key, got, expected)
    notes += series.describe_gaps(edges[0], edges[-1])
    return series.means(edges)


def _convert_stay(
    key: str, device: dict[str, Any], periods: _Periods, day_first: bool | None, notes: list[str]
) -> None:
    """Replace a vehicle's times with period numbers. It charges in the whole periods between them."""
    written = {name: device[name] for name in ConvexDevice.time_keys if _is_time(device.get(name))}
    positions: dict[str, float] = {}
    for name, value in written.items():
        with locate_time_errors(f"{key}.{name}", options=""):
            arrival = positions.get("arrive", device.get("arrive", 0))
            after = max(arrival, 0) if name == "depart" and isinstance(arrival, int | float) else None
            positions[name] = position = _locate_in_periods(value, after, periods, day_first)
            got = f"got {format_for_error(value)}"
            within = periods.describe() if periods.start is not None else f"within {periods.count} periods"
            if after is not None and position <= arrival and "arrive" in device:
                arrive = format_for_error(written.get("arrive", arrival))
                raise TimeError(got, f"a time after arrive, which is {arrive}")
            if after is None:
                device[name] = max(math.ceil(position - _EDGE_TOLERANCE), 0)
                outside = device[name] >= periods.count
            else:
                device[name] = math.floor(position + _EDGE_TOLERANCE)
                outside = position <= 0 or device[name] > periods.count
            if outside:
                order = " after arrive and" if after else ""
                raise TimeError(got, f"a time{order} {within}; environment.start and end set that span")
            if after is not None and device[name] <= math.ceil(after - _EDGE_TOLERANCE):
                raise TimeError(got, "a stay that includes a whole period; environment.hours sets its length")
        if position < -_EDGE_TOLERANCE:
            notes.append(f"{key}.arrive is before the first period; all its energy is planned from then on")
        elif abs(position - device[name]) > _EDGE_TOLERANCE:
            notes.append("a vehicle that arrives or departs during a period does not charge in that period")
    if written and periods.zone is UTC and any(_is_local_time(value) for value in written.values()):
        notes.append("arrivals and departures are read as UTC; environment.timezone changes that")


def _is_time(value: object) -> bool:
    if isinstance(value, int | float):
        return UNIX_TIME_RANGE[0] <= value < UNIX_TIME_RANGE[1]
    return isinstance(value, str | date | time)


def _is_local_time(value: object) -> bool:
    return bool(re.search(r"(?<![-+]\d\d):\d\d$", str(value)))


def _locate_in_periods(
    value: object, after: float | None, periods: _Periods, day_first: bool | None
) -> float:
    """Return the number of periods from the start of the first one to a time or a duration.

    Args:
        after: for a departure, the position of the arrival; None for an arrival.
    """
    text = str(value)
    if (duration := _DURATION.fullmatch(text)) and (unit := seconds_per_unit(duration[2])):
        if (
            periods.start is not None
            and unit == 3600
            and "00:00" not in format_time(periods.start, periods.zone)[:16]
        ):
            got = f"{format_for_error(text)} can be a clock time or count from environment.start"
            raise TimeError(got, "a clock time such as 18:00")
        return float(duration[1]) * unit / periods.step
    written = parse_time(text, day_first=day_first)
    if periods.start is None or (written.day and periods.start < FIRST_DATED_TIME):
        expected = "a period, counted from 0, or the time at which the first one begins as environment.start"
        raise TimeError(f"got {format_for_error(value)}", expected)
    try:
        _require_known_zone(written, periods.zone, periods.offset_change)
    except TimeError as error:
        raise TimeError(f"{format_for_error(value)} {error}", error.expected) from None
    reference = periods.start - 1 if after is None else periods.start + after * periods.step
    return (written.next_after(reference, periods.zone or UTC) - periods.start) / periods.step
