"""The times at which the periods of a convex scenario begin."""

import itertools
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from vicinal.topologies._tables.time_zones import read_zone

# The day on which a plan begins that has only clock times.
_UNDATED_DAY = "1970-01-01"


def period_start_times(rules: Mapping[str, Any]) -> list[datetime] | None:
    """Return the time at which each period begins, or None if the scenario has no times.

    The times have a zone only if the scenario has one. Lengths are in real time, so a clock time can be
    skipped or repeated when daylight saving time begins or ends.
    """
    times = rules.get("times")
    if times is None:
        return None
    start = datetime.fromisoformat(times["start"] if _is_dated(rules) else f"{_UNDATED_DAY}T{times['start']}")
    hours = times["hours"] if isinstance(times["hours"], list) else [times["hours"]] * rules["periods"]
    steps = [timedelta(seconds=round(3600 * x, 3)) for x in itertools.accumulate(hours[:-1], initial=0.0)]
    if start.tzinfo is None:
        return [start + step for step in steps]
    zone = read_zone("environment.timezone", times.get("timezone")) or start.tzinfo
    return [(start.astimezone(UTC) + step).astimezone(zone) for step in steps]


def format_period_starts(rules: Mapping[str, Any]) -> list[str]:
    """Return each period's start in full, or nothing if the periods have no times."""
    times = period_start_times(rules) or []
    precision = "seconds" if any(time.second for time in times) else "minutes"
    if times and not _is_dated(rules):
        return [time.time().isoformat(precision) for time in times]
    return [time.isoformat(" ", precision) for time in times]


def label_periods(rules: Mapping[str, Any]) -> list[str]:
    """Return a short label for each period's start, or nothing if the periods have no times. Horizons of more
    than a day include the date.
    """
    times = period_start_times(rules) or []
    long = times and _is_dated(rules) and (times[-1] - times[0]).days >= 1
    return [f"{time:%m-%d %H:%M}" if long else f"{time:%H:%M}" for time in times]


def _is_dated(rules: Mapping[str, Any]) -> bool:
    return "-" in rules["times"]["start"]
