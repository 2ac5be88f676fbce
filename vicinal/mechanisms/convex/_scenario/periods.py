"""Determine the periods of a convex scenario from its keys and its time series."""

import bisect
import itertools
import math
import statistics
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_got, invalid
from vicinal.mechanisms.convex._scenario.sections import EDGE_TOLERANCE, MAX_PERIODS
from vicinal.mechanisms.convex._series.time_series import FIRST_DATED_TIME, TimeSeries, format_time
from vicinal.topologies._tables.table_times import (
    SECONDS_PER_DAY,
    TimeError,
    WrittenTime,
    locate_time_errors,
    parse_time,
)

if TYPE_CHECKING:
    from datetime import tzinfo


@dataclass(frozen=True)
class Periods:
    """The periods of a scenario.

    Attributes:
        start: a Unix time, or None.
        offsets: the seconds from the start to that of each period, and to the end of the last.
        offset_change: describes a row that shows that ``zone`` is not the zone of all local times.
    """

    start: float | None
    offsets: tuple[float, ...]
    zone: tzinfo | None
    offset_change: str = ""

    @property
    def count(self) -> int:
        return len(self.offsets) - 1

    @property
    def span(self) -> float:
        """The seconds of all periods."""
        return self.offsets[-1]

    @cached_property
    def lengths(self) -> list[float]:
        """The seconds of each period."""
        return [round(b - a, 3) for a, b in itertools.pairwise(self.offsets)]

    @property
    def slack(self) -> float:
        """The seconds within which a time counts as on an edge."""
        return EDGE_TOLERANCE * min(self.lengths)

    def edge(self, period: int) -> float:
        return round((self.start or 0.0) + self.offsets[period], 3)

    def divide_equally(self, step: float, count: int) -> Periods:
        """Return so many periods of ``step`` seconds from the same start."""
        return replace(self, offsets=tuple(k * step for k in range(count + 1)))

    def to_position(self, offset: float) -> float:
        """Return how many periods, with a fraction, lie in so many seconds from the start. The first and the
        last period repeat beyond the plan.
        """
        k = bisect.bisect(self.offsets, offset, 1, self.count) - 1
        return k + (offset - self.offsets[k]) / (self.offsets[k + 1] - self.offsets[k])

    def to_offset(self, position: float) -> float:
        """Return the inverse of ``to_position``."""
        k = int(max(0, min(position, self.count - 1)))
        return self.offsets[k] + (position - k) * (self.offsets[k + 1] - self.offsets[k])

    def localise(self, series: TimeSeries) -> TimeSeries:
        """Return a series by the periods' clocks, unless it has a zone of its own and they have a date."""
        return (
            series.with_default_zone(self.zone) if self.edge(0) >= FIRST_DATED_TIME else series.without_zone()
        )

    def describe(self) -> str:
        return (
            f"from {format_time(self.edge(0), self.zone)} to {format_time(self.edge(self.count), self.zone)}"
        )


# Takes a plan as one period, and the step of its first series and that series. Returns the periods that all
# inputs need.
type PlanCutter = Callable[[Periods, float, TimeSeries | None], Periods]


def states_whole_plan(section: Mapping[str, Any]) -> bool:
    """Return whether the section's own keys give the date of the start, and the end or the periods."""
    start = _parse_setting(section, "start")
    if start is None or start.day is None:
        return False
    return section.get("end") is not None or "periods" in section or _selects_whole_day(section, start)


def choose_periods(
    section: dict[str, Any], series: Mapping[str, TimeSeries], zone: tzinfo | None, cut_plan: PlanCutter
) -> Periods:
    """Determine the periods from the section's keys and its series, and store them."""
    leader = next((time_series for time_series in series.values() if not time_series.repeat), None)
    start, end = (_parse_setting(section, name) for name in ("start", "end"))
    if end is not None and "periods" in section:
        raise invalid("environment.end", "given beside environment.periods", "one of them")
    if leader is None and (start is None or start.day is None):
        return _choose_undated_periods(section, series, start, end, cut_plan)
    clock = _LocalClock(zone) if zone else _LocalClock(*_infer_zone(series, start))
    first = _find_first_time(start, leader, clock)
    step = _choose_step(section, leader or next(iter(series.values()), None), first)
    if end is not None:
        last = clock.locate_setting("end", end, after=first)
    elif "periods" in section:
        last = first + section["periods"] * step
    elif _selects_whole_day(section, start) or (series and leader is None):
        last = clock.add_day(first)
    else:
        last = leader.edges[-1] if leader else first + step
    whole = Periods(first, (0.0, last - first), clock.zone, clock.offset_change)
    periods = _divide(section, whole, step, leader, cut_plan)
    _store_start_and_zone(section, first, clock.zone)
    return periods


def _divide(
    section: dict[str, Any], whole: Periods, step: float, leader: TimeSeries | None, cut_plan: PlanCutter
) -> Periods:
    """Divide the plan, which is the one period of ``whole``, and store the periods' lengths and number.

    ``step`` is that of the key ``hours`` or of the first series.
    """
    if "hours" not in section and whole.span > 0:
        if "periods" not in section:  # refuse a year of prices before it is cut
            _count_periods(whole, step if leader else 3600.0, leader)
        periods = cut_plan(whole, step, leader)
        hours = [length / 3600 for length in periods.lengths]
        section["hours"] = hours if len(set(hours)) > 1 else periods.offsets[1] / 3600
    elif isinstance(section.get("hours"), list):
        offsets = itertools.accumulate((3600 * hours for hours in section["hours"]), initial=0.0)
        periods = replace(whole, offsets=tuple(offsets))
    else:
        count = section.get("periods") or _count_periods(whole, step, leader)
        if section.get("end") is not None and abs(whole.span / step - count) > EDGE_TOLERANCE:
            expected = f"whole periods of {step / 60:g} min"
            raise invalid("environment.end", f"gives the span {whole.describe()}", expected)
        # If the first series ends too early, the check of its span says so.
        periods = whole.divide_equally(step, max(count, 1))
    section["periods"] = periods.count
    return periods


@dataclass(frozen=True)
class _LocalClock:
    """The zone of a scenario's local times. ``offset_change`` is as in ``Periods``."""

    zone: tzinfo | None
    offset_change: str = ""

    def locate_setting(self, name: str, written: WrittenTime, *, after: float) -> float:
        """Return the Unix time of ``start`` or ``end``. A clock time is its first occurrence ``after``."""
        with locate_time_errors(f"environment.{name}"):
            require_known_zone(written, self.zone, self.offset_change)
            return written.next_after(after, self.zone or UTC)

    def add_day(self, time: float) -> float:
        """Return the same clock time on the next day, which may be 23 or 25 hours later."""
        return (datetime.fromtimestamp(time, self.zone or UTC) + timedelta(days=1)).timestamp()


def _find_first_time(start: WrittenTime | None, leader: TimeSeries | None, clock: _LocalClock) -> float:
    series_start = leader.edges[0] if leader else 0.0
    return series_start if start is None else clock.locate_setting("start", start, after=series_start - 1)


def _selects_whole_day(section: Mapping[str, Any], start: WrittenTime | None) -> bool:
    return start is not None and start.day is not None and ":" not in str(section["start"])


def _choose_step(section: Mapping[str, Any], model: TimeSeries | None, first: float) -> float:
    """Return the seconds of the key ``hours``, or else the step of ``model``, or else an hour."""
    if isinstance(section.get("hours"), list):
        return 3600.0 * statistics.fmean(section["hours"])
    if "hours" in section or model is None:
        return 3600.0 * float(section.get("hours", 1.0))
    return _usual_step(model, first)


def _store_start_and_zone(section: dict[str, Any], first: float, zone: tzinfo | None) -> None:
    section["start"] = format_time(first, zone).replace(" ", "T")
    section.pop("end", None)
    if name := getattr(zone, "key", None):
        section.setdefault("timezone", name)


def _choose_undated_periods(
    section: dict[str, Any],
    series: Mapping[str, TimeSeries],
    start: WrittenTime | None,
    end: WrittenTime | None,
    cut_plan: PlanCutter,
) -> Periods:
    """Determine the periods of a scenario that has only clock times. Its results have times only if the
    periods are unequal.
    """
    model = next(iter(series.values()), None)
    if start is None and model is None and end is None:
        step, count = _choose_step(section, None, 0.0), section.get("periods", 1)
        divided = dict(section)
        periods = _divide(divided, Periods(None, (0.0, count * step), None), step, None, cut_plan)
        if periods.count != count:  # a standing network would take the default for a stated key
            section.update(divided)
        return periods
    if (start is None and model is None) or _needs_date(series, start, end):
        description = format_got(section["start"]) if start else "missing"
        raise invalid("environment.start", description, "the date and time at which the first period begins")
    first = model.edges[0] if model else 0.0
    if start is not None:
        first = start.seconds
    step = _choose_step(section, model, first)
    if end is not None:
        last = end.next_after(first, UTC)
    elif "periods" in section:
        last = first + section["periods"] * step
    elif start is None and model is not None:
        last = model.edges[-1] if model.rows_end is None else model.rows_end
    else:
        last = first + SECONDS_PER_DAY
    periods = _divide(section, Periods(first, (0.0, last - first), None), step, None, cut_plan)
    section.pop("start", None)
    section.pop("end", None)
    if isinstance(section.get("hours"), list):
        section["start"] = format_time(first, None)
    return periods


def _needs_date(series: Mapping[str, TimeSeries], start: WrittenTime | None, end: WrittenTime | None) -> bool:
    """Does anything have a date or a zone, which a plan without a date could not be aligned with?"""
    has_date = any(item.dated for item in series.values()) or (end is not None and end.day is not None)
    return has_date or any(item and item.zone for item in (start, end))


def _parse_setting(section: Mapping[str, Any], name: str) -> WrittenTime | None:
    if section.get(name) is None:
        return None
    with locate_time_errors(f"environment.{name}", options=""):
        return parse_time(str(section[name]), day_first=None)


def _infer_zone(series: Mapping[str, TimeSeries], start: WrittenTime | None) -> tuple[tzinfo | None, str]:
    """Return the zone of a scenario without the key ``timezone``, and why it cannot be trusted, if so."""
    zoned = [candidate for candidate in series.values() if candidate.zone is not None]
    named = [candidate for candidate in zoned if hasattr(candidate.zone, "key")]
    zones = [
        *(candidate.zone for candidate in named),
        start and start.zone,
        *(candidate.zone for candidate in zoned),
    ]
    zone = next((candidate for candidate in zones if candidate), None)
    for key, candidate in series.items():
        if zone is not None and candidate.zone is None and candidate.dated:
            problem = (
                f"{candidate.source}, {candidate.rows[0]}: "
                f"{format_time(candidate.edges[0], None)} has no zone"
            )
            raise invalid(
                key, f"{problem}, but other times are in {zone}", "its zone as environment.timezone"
            )
    if other := next((candidate for candidate in named if candidate.zone != zone), None):
        return zone, f"{other.source} is in {other.zone}"
    changes = [
        f"{candidate.offset_change} has another offset" for candidate in zoned if candidate.offset_change
    ]
    return zone, "" if named or not changes else changes[0]


def require_known_zone(written: WrittenTime, zone: tzinfo | None, change: str) -> None:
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


def _count_periods(whole: Periods, step: float, leader: TimeSeries | None) -> int:
    """Return how many whole steps a plan has. Raise ``Invalid`` if it has no length, or too many."""
    count = math.floor(whole.span / step + EDGE_TOLERANCE)
    if whole.span <= 0 and not (leader and whole.edge(1) == round(leader.edges[-1], 3)):
        raise invalid("environment.end", f"gives the span {whole.describe()}", "a time after the start")
    if count > MAX_PERIODS:
        day = format_time(whole.edge(0), whole.zone)[:10]
        description = f"{f'{leader.source}: ' if leader else ''}{count} periods {whole.describe()}"
        expected = f"at most {MAX_PERIODS}; choose a day with environment.start = {day}, or longer hours"
        raise invalid("environment.periods", description, expected)
    return count
