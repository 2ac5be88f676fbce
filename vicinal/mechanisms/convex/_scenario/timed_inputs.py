"""Replace the time series and clock times of a convex scenario with values per period and period numbers
(docs/guides/time-series.md).
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.interface.errors import format_key_path, invalid
from vicinal.mechanisms.convex._scenario.periods import (
    EDGE_TOLERANCE,
    Periods,
    choose_periods,
    require_known_zone,
    states_whole_plan,
)
from vicinal.mechanisms.convex._scenario.sections import MAX_PERIODS, PROFILE_QUANTITIES, ConvexDevice
from vicinal.mechanisms.convex._scenario.stays import convert_stay
from vicinal.mechanisms.convex._series.series_reading import SeriesReader, is_series
from vicinal.mechanisms.convex._series.time_series import FIRST_DATED_TIME, TimeSeries, format_time
from vicinal.topologies._tables.named_values import NODE_NAMES
from vicinal.topologies._tables.table_times import (
    WrittenTime,
    detect_day_first,
    locate_time_errors,
)
from vicinal.topologies._tables.time_zones import read_zone

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.mechanisms.convex._series.series_columns import Quantity


_Keys = tuple[str | int, ...]


class _Profile(NamedTuple):
    """The key ``name`` of the ``table`` at the path ``keys``, which may hold a series."""

    keys: _Keys
    table: dict[str, Any]
    name: str
    quantity: Quantity


def expand_times(section: dict[str, Any], folder: Path, notes: list[str]) -> None:
    """Convert the series and times of an unvalidated ``[environment]`` table in place, and fill in the keys
    ``start``, ``timezone``, ``hours`` and ``periods`` that follow from them. Raise ``Invalid``.
    """
    if not _has_valid_period_keys(section):
        return  # validation reports it
    devices = list(_find_devices(section.get("agents"), ("environment", "agents")))
    for _, device in devices:
        device["device"] = fold_device_name(device["device"])
    reader = SeriesReader(folder, read_zone("environment.timezone", section.get("timezone")), notes)
    profiles = [item for item in _find_profiles(section, devices) if is_series(item.table[item.name])]
    reader.defers_flaws = states_whole_plan(section)
    if profiles and isinstance(section.get("agents"), dict):
        reader.names = _find_written_names(section["agents"])
    series = _read_in_one_zone(reader, profiles, 3600 * section["hours"] if "hours" in section else None)
    periods = choose_periods(section, series, reader.zone, notes)
    reader.settle_flaws(periods.edge(0), periods.edge(periods.count))
    for profile, (key, item) in zip(profiles, series.items(), strict=True):
        profile.table[profile.name] = _sample(key, item, periods, notes)
    notes += reader.describe_files(periods.edge(0), periods.edge(periods.count), periods.zone)
    cells = (device.get(name) for _, device in devices for name in ConvexDevice.time_keys)
    day_first = detect_day_first(cell for cell in cells if isinstance(cell, str))
    for keys, device in devices:
        convert_stay(format_key_path(keys), device, periods, day_first, notes)
    notes[:] = dict.fromkeys(notes)


def _has_valid_period_keys(section: Mapping[str, Any]) -> bool:
    hours = section.get("hours", 1.0)
    count = section.get("periods", 1)
    has_valid_hours = type(hours) in (int, float) and 0 < hours < math.inf
    return has_valid_hours and type(count) is int and 0 < count <= MAX_PERIODS


def _find_written_names(agents: Mapping[Any, object]) -> dict[str, str]:
    """Return the id of each agent -> its name as the user wrote it."""
    names = {**{i: i for i in agents}, **(NODE_NAMES.get()() or {})}
    return {str(i): str(name) for i, name in names.items()}


def _read_in_one_zone(
    reader: SeriesReader, profiles: list[_Profile], step: float | None
) -> dict[str, TimeSeries]:
    """Read the series. If only titles, columns or words name a zone, it also applies to files without one.

    Version 0.3 overlooked these zones, and accepted files without a zone beside them.
    """
    series = _read_profiles(reader, profiles, step)
    zones = {key: time_series.zone for key, time_series in series.items() if time_series.zone is not None}
    some_lack_zone = any(time_series.dated and time_series.zone is None for time_series in series.values())
    if not (zones and some_lack_zone and reader.loosely_zoned >= zones.keys()):
        return series
    reader.zone = next(iter(zones.values()))
    reader.notes.append(
        f"times without a zone are read as {reader.zone}; set environment.timezone to the local zone"
    )
    return _read_profiles(reader, profiles, step)


def _read_profiles(
    reader: SeriesReader, profiles: list[_Profile], step: float | None
) -> dict[str, TimeSeries]:
    series = {}
    for keys, table, name, quantity in profiles:
        key = format_key_path((*keys, name))
        owner = str(keys[2]) if len(keys) > 2 else ""
        agent = keys[1:2] == ("agents",)
        series[key] = reader.read(key, table[name], quantity, owner=owner, agent=agent, every=step)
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
    """Yield each key that may hold a series, beginning with the tariff."""
    limits = section["limits"] if isinstance(section.get("limits"), dict) else {}
    tables = [(("environment",), section), *((("environment", "limits", n), x) for n, x in limits.items())]
    for keys, table in (*tables, *devices):
        for name, quantity in PROFILE_QUANTITIES.items():
            if isinstance(table, dict) and name in table:
                temperature = table.get("device") == "heat-pump" and name in ("low", "high")
                yield _Profile(keys, table, name, "other" if temperature else quantity)


def _sample(key: str, series: TimeSeries, periods: Periods, notes: list[str]) -> list[float]:
    """Return a series' mean in each period. Raise ``Invalid`` if it does not cover them."""
    edges = [periods.edge(k) for k in range(periods.count + 1)]
    slack = EDGE_TOLERANCE * periods.step
    series = _align_zone(key, series, periods, notes)
    early, late = edges[0] < series.edges[0] - slack, edges[-1] > series.edges[-1] + slack
    if not series.repeat and (early or late):
        side, verb = (0, "begins") if early else (-1, "ends")
        description = (
            f"{series.source}, {series.rows[side]}: {verb} at {format_time(series.edges[side], periods.zone)}"
        )
        expected = f"values {periods.describe()}; set environment.start and end, or {key}.repeat = true"
        expected += " if the file is a typical profile and not a record of these days" + series.time_advice
        raise invalid(key, description, expected)
    notes += series.describe_gaps(edges[0], edges[-1])
    return series.means(edges)


def _align_zone(key: str, series: TimeSeries, periods: Periods, notes: list[str]) -> TimeSeries:
    """Return the series with the periods' zone for its times that have none. Raise ``Invalid``."""
    if periods.edge(0) < FIRST_DATED_TIME:
        return series.without_zone()
    fee_lacks_zone = series.fee is not None and series.fee.zone is None
    if series.zone is None or fee_lacks_zone:
        with locate_time_errors(key if series.zone is None else f"{key}.add"):
            require_known_zone(WrittenTime(None, 0.0), periods.zone, periods.offset_change)
    if fee_lacks_zone and periods.zone is not None:
        notes.append(
            f"the clock times of {key}.add are read as {periods.zone}; environment.timezone changes that"
        )
    return series.with_default_zone(periods.zone)
