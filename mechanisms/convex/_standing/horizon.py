"""Read absolute times and time series (profiles), and map them to the periods that a decision of a
standing network plans. Those periods move forward with every decision.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import numpy as np

from vicinal._standing.adapters.base import check_input_keys
from vicinal.interface.errors import format_for_error, invalid

EXPECTED_TIME_TEXT = "a time with its UTC offset, such as 2027-01-05T07:00:00+01:00, or Unix seconds"
# The range of accepted Unix times, in seconds. A smaller number is read as a period index. A larger number is
# probably a time in milliseconds.
_UNIX_TIME_RANGE = (1e9, 1e10)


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
        time = value if isinstance(value, datetime) else datetime.fromisoformat(value)
    except (TypeError, ValueError):
        time = None
    if time is None or time.tzinfo is None:
        raise invalid(key, f"got {format_for_error(value)}", EXPECTED_TIME_TEXT)
    return time.timestamp()


def parse_time_series(key: str, value: Any, interval: float, *, anchored: bool) -> Any:
    """Validate a time series given as a table with ``start`` and ``values``, and return it as JSON data.
    Return other values unchanged.

    Args:
        anchored: whether to refuse a bare list, whose entries would move with the horizon.
    """
    if anchored and isinstance(value, list):
        expected = "a number, or { start = TIME, values = [...] }, because the horizon moves"
        raise invalid(key, f"got {format_for_error(value)}", expected)
    if not isinstance(value, dict):
        return value
    check_input_keys(value, ["start", "values"], ["every", "repeat"], within=key)
    values, every, repeat = value["values"], value.get("every", interval), value.get("repeat", False)
    if not isinstance(values, list) or not values or not all(map(_is_number, values)):
        raise invalid(f"{key}.values", f"got {format_for_error(values)}", "a list of finite numbers")
    if not _is_number(every) or every < interval:
        raise invalid(
            f"{key}.every", f"got {format_for_error(every)}", f"at least decisions.interval, {interval:g} s"
        )
    if not isinstance(repeat, bool):
        raise invalid(f"{key}.repeat", f"got {format_for_error(repeat)}", "true or false")
    start = parse_unix_time(f"{key}.start", value["start"])
    return {"start": start, "every": float(every), "repeat": repeat, "values": [*map(float, values)]}


def _is_number(value: Any) -> bool:
    return type(value) in (int, float) and math.isfinite(value)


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
        """Return the value of the time series ``profile`` in the middle of each period. If ``profile`` is
        not a dict, return it unchanged.
        """
        if not isinstance(profile, dict):
            return profile
        times = (self.first + np.arange(self.periods) + 0.5) * self.interval
        entries = ((times - profile["start"]) // profile["every"]).astype(int)
        count = len(profile["values"])
        return np.take(
            profile["values"], entries % count if profile["repeat"] else entries, mode="clip"
        ).tolist()

    def periods_until(self, time: float) -> float:
        """Return the number of periods from the start of the horizon to a time."""
        return round(time / self.interval - self.first, 4)
