"""The times at which the periods of a convex scenario begin."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from vicinal.topologies._tables.time_zones import read_zone


def period_start_times(rules: Mapping[str, Any]) -> list[datetime] | None:
    """Return the time at which each period begins, or None if the scenario has no times.

    The times have a zone only if the scenario has one. All periods are equally long, so a clock time can be
    skipped or repeated when daylight saving time begins or ends.
    """
    times = rules.get("times")
    if times is None:
        return None
    start = datetime.fromisoformat(times["start"])
    steps = [timedelta(seconds=round(3600 * times["hours"] * k, 3)) for k in range(rules["periods"])]
    if start.tzinfo is None:
        return [start + step for step in steps]
    zone = read_zone("environment.timezone", times.get("timezone")) or start.tzinfo
    return [(start.astimezone(UTC) + step).astimezone(zone) for step in steps]
