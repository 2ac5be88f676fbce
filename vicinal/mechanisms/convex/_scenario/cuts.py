"""Cut a plan into periods where its inputs change, for a scenario without the key ``hours``.

Times are whole milliseconds from the start of the plan.
"""

import itertools
import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_count
from vicinal.interface.errors import Invalid, invalid
from vicinal.mechanisms.convex._scenario.sections import MAX_PERIODS, PROFILE_QUANTITIES, STRICTEST
from vicinal.mechanisms.convex._scenario.stays import fits_whole_periods, locate_stay

if TYPE_CHECKING:
    from numpy.typing import ArrayLike

    from vicinal.mechanisms.convex._protocol.convex_program import Array
    from vicinal.mechanisms.convex._scenario.periods import Periods
    from vicinal.mechanisms.convex._series.time_series import TimeSeries

_SECOND, _MINUTE, _HOUR = 1000, 60_000, 3_600_000
# Stays are rounded to this if the periods must be equal, or if they would add too many.
_COARSE_STAY_STEP = 5 * _MINUTE
# As many as a day has coarse steps, so that no fleet costs a day's plan more.
_MAX_STAY_CUTS = 288
_QUARTER_HOUR_SECONDS = 900
# From so many agents times pairs of periods, a plan takes several seconds (benchmarks/depot.py).
_MANY_BID_ENTRIES = 4e6
# Quarter hours are worth offering if they leave at most this share of the periods.
_WORTHWHILE_SHARE = 2 / 3

# The key of each vehicle that has a time of arrival or departure -> the result of ``locate_stay``.
type _Stays = Mapping[str, Mapping[str, float]]


@dataclass(frozen=True)
class _Grid:
    """The times at which a plan of the length ``span`` may be cut: its ends, and every ``step`` from
    ``origin`` that is at least half a step away from them. Cuts that lie seconds apart thus merge.
    """

    span: int
    step: int
    origin: int = 0

    def round_down(self, times: ArrayLike) -> Array:
        times = np.asarray(times)
        inner = self._floor(np.minimum(times, self.span - self.step // 2))
        return np.where(times >= self.span, self.span, inner * (2 * inner >= self.step))

    def round_up(self, times: ArrayLike) -> Array:
        times = np.asarray(times)
        inner = self._floor(np.maximum(times, self.step // 2) + self.step - 1)
        is_last = 2 * (self.span - inner) < self.step
        return np.where(times <= 0, 0, np.where(is_last, self.span, inner))

    def round_to_nearest(self, times: Array) -> Array:
        before, after = self.round_down(times), self.round_up(times)
        return np.where(times - before <= after - times, before, after)

    def _floor(self, times: Array) -> Array:
        return np.asarray(times - (times - self.origin) % self.step)


@dataclass(frozen=True)
class TimedInputs:
    """The inputs of a scenario that have times, each by its key.

    Attributes:
        day_first: how the dates of the stays are written.
        counting_key: a key that counts in periods, and would change its meaning with their length, or "".
        equal_key: another key that needs equal periods, or "".
    """

    series: Mapping[str, TimeSeries]
    devices: Mapping[str, Mapping[str, Any]]
    day_first: bool | None
    counting_key: str
    equal_key: str

    def cut_plan(self, whole: Periods, usual_step: float, leader: TimeSeries | None) -> Periods:
        """Return periods within which no input changes.

        Args:
            whole: the plan, as one period.
            usual_step: the seconds of a row of the ``leader``, which is the series that spans the plan.

        Raises:
            Invalid: if the user must choose.
        """
        series = {key: whole.localise(item) for key, item in self.series.items()}
        start, end = whole.edge(0), whole.edge(1)
        if leader is None and not self.counting_key:
            usual_step = 3600.0
        rows = {key: _to_offsets(item.list_row_starts(start, end), whole) for key, item in series.items()}
        grid = _choose_grid(whole, leader, rows)
        cuts = {key: _round_rows(key, series[key], rows[key], grid, start) for key in series}
        if self.counting_key or self.equal_key:
            return self._cut_equally(whole, usual_step, cuts)
        usual = grid.round_to_nearest(_list_usual_cuts(whole, usual_step, leader))
        edges = np.unique(np.concatenate([[0, grid.span], usual, *cuts.values()]))
        stays = self._locate_stays(whole)
        stay_cuts = _round_stays(stays, grid)
        if len(np.union1d(edges, [*stay_cuts.values()])) > min(len(edges) + _MAX_STAY_CUTS, MAX_PERIODS + 1):
            stay_cuts = _round_stays(stays, replace(grid, step=_COARSE_STAY_STEP))
        periods = _cut_at(whole, edges, stay_cuts.values())
        if periods.count > MAX_PERIODS:
            finest = max(cuts, key=lambda key: len(cuts[key]), default="")
            cause = f"the rows of {finest}" if len(edges) > MAX_PERIODS + 1 else "arrivals and departures"
            raise _too_many_periods(cause, periods, _advise_fewer_periods(usual_step))
        tight = self._find_tight_stays(stays, periods)
        stay_cuts |= _to_milliseconds({key: stays[key] for key in tight})
        periods = _cut_at(whole, edges, stay_cuts.values())
        if periods.count > MAX_PERIODS:
            cause = f"{len(tight)} vehicles that need their stays to the second, such as {tight[0]},"
            advice = "fewer of them in one plan, or less energy for some, so that it fits a stay that is "
            raise _too_many_periods(cause, periods, advice + "10 min shorter")
        return periods

    def offer_quarter_hours(self, periods: Periods, agents: int) -> Iterator[Notice]:
        """Yield a notice if the stays have cut a plan into so many ``periods`` that it is slow."""
        count, rest = divmod(round(periods.span), _QUARTER_HOUR_SECONDS)
        if (
            agents * periods.count**2 < _MANY_BID_ENTRIES
            or not 0 < count <= _WORTHWHILE_SHARE * periods.count
        ):
            return
        start, end = periods.edge(0), periods.edge(periods.count)
        if any(len(periods.localise(x).list_row_starts(start, end)) > count for x in self.series.values()):
            return  # the user has asked for finer periods, which quarter hours would average
        stays, quarters = self._locate_stays(periods), periods.divide_equally(_QUARTER_HOUR_SECONDS, count)
        whole = f", with a plan that is {rest / 60:g} min shorter," if rest else ""
        text = (
            f"arrivals and departures cut the plan into {periods.count} periods, which is slow for {agents} "
            f"agents; environment.hours = 0.25{whole} leaves {count} and is quicker, but shortens each stay "
            "to whole quarter hours, which may cost more"
        )
        if tight := self._find_tight_stays(stays, quarters):
            text += (
                f", and leaves too little time for {format_count(len(tight), 'vehicle')}, first {tight[0]}"
            )
        yield Notice("slow", text)

    def _find_tight_stays(self, stays: _Stays, periods: Periods) -> list[str]:
        """Return the vehicles whose need does not fit the whole periods of their stay."""
        return [
            key for key, stay in stays.items() if not fits_whole_periods(self.devices[key], stay, periods)
        ]

    def _cut_equally(self, whole: Periods, usual_step: float, cuts: Mapping[str, Array]) -> Periods:
        """Return the longest equal periods that divide the ``usual_step``, and have all ``cuts`` as edges."""
        step, span, cause = round(1000 * usual_step), round(1000 * whole.span), ""
        for key, times in {**cuts, "the end of the plan": np.array([span])}.items():
            if (times % step).any():
                step, cause = math.gcd(step, *times.tolist()), key
        stays = self._locate_stays(whole.divide_equally(usual_step, 1))
        for key, time in _round_stays(stays, _Grid(span, _COARSE_STAY_STEP)).items():
            if time % step and not step % _COARSE_STAY_STEP:
                step, cause = math.gcd(step, time), key
        count = round(span / step)
        if not cause:
            return whole.divide_equally(usual_step, count)
        got = f"missing, and {cause} needs periods of {step / _MINUTE:g} min"
        if count > MAX_PERIODS:
            got += f", which are {count} and more than {MAX_PERIODS}"
            got += f"; {self.counting_key or self.equal_key} needs them all to be equal"
            raise invalid("environment.hours", got, _advise_fewer_periods(usual_step))
        if self.counting_key:
            got += f", but {self.counting_key} may count in periods of {usual_step / 60:g} min"
            expected = f"hours = {step / _HOUR:.12g} with counts in those periods; or else "
            raise invalid("environment.hours", got, expected + _describe_usual_hours(usual_step))
        return whole.divide_equally(step / 1000, count)

    def _locate_stays(self, periods: Periods) -> _Stays:
        stays = {
            key: locate_stay(key, device, periods, self.day_first) for key, device in self.devices.items()
        }
        return {key: stay for key, stay in stays.items() if stay}


def _cut_at(whole: Periods, edges: Array, times: Iterable[int]) -> Periods:
    """Return the periods that end at the ``edges``, and at those ``times`` that lie within the plan."""
    offsets = np.union1d(edges, np.clip([*times], 0, edges[-1]))
    return replace(whole, offsets=tuple((offsets / 1000).tolist()))


def _too_many_periods(cause: str, periods: Periods, advice: str) -> Invalid:
    got = f"missing, and {cause} cut the plan into {periods.count} periods, which are more than {MAX_PERIODS}"
    return invalid("environment.hours", got, advice)


def _to_milliseconds(stays: _Stays) -> dict[str, int]:
    """Return the key of each arrival and departure -> its time."""
    return {
        f"{key}.{name}": round(1000 * seconds)
        for key, stay in stays.items()
        for name, seconds in stay.items()
    }


def _to_offsets(unix_times: ArrayLike, whole: Periods) -> Array:
    return np.asarray(np.rint(1000 * (np.asarray(unix_times) - whole.edge(0))).astype(np.int64))


def _choose_grid(whole: Periods, leader: TimeSeries | None, rows: Mapping[str, Array]) -> _Grid:
    """Return the grid of whole minutes, or a finer one if most ``rows`` of some series need that. Minutes are
    those of the clock, unless the plan begins with a row of the ``leader``.
    """
    step, span = _MINUTE, round(1000 * whole.span)
    for times in rows.values():
        lengths, counts = np.unique(np.diff(np.r_[0, times, span]), return_counts=True)
        if counts.max(initial=0) > max(counts.sum() / 2, 1):
            step = math.gcd(step, int(lengths[counts.argmax()]))
    begins_with_row = leader is not None and whole.edge(0) in leader.edges
    return _Grid(span, step, 0 if begins_with_row else -round(1000 * whole.edge(0)))


def _round_rows(key: str, series: TimeSeries, times: Array, grid: _Grid, start: float) -> Array:
    """Return the cut for each of the ``times`` at which a row begins.

    That is the nearest one, unless a limit would then not hold at every moment. So the bound of a limit keeps
    the stricter of its two values for longer. Any other power has no safe side, and changes to the second.
    """
    cuts = grid.round_to_nearest(times)
    name = key.rpartition(".")[2]
    if PROFILE_QUANTITIES[name] != "power":
        return cuts
    seconds = replace(grid, step=math.gcd(grid.step, _SECOND))
    for k in np.flatnonzero(cuts != times):
        before, after = series.means([start + (times[k] + shift) / 1000 for shift in (-1, 0, 1)])
        if before == after:
            continue
        if strictest := STRICTEST.get(name):
            cuts[k] = (grid.round_up if strictest([before, after]) == before else grid.round_down)(times[k])
        else:
            cuts[k] = seconds.round_to_nearest(times[k])
    return cuts


def _round_stays(stays: _Stays, grid: _Grid) -> dict[str, int]:
    """Return the cut for each arrival and departure. A car charges only while it is there."""
    return {
        key: int(grid.round_up(time) if key.endswith(".arrive") else grid.round_down(time))
        for key, time in _to_milliseconds(stays).items()
    }


def _list_usual_cuts(whole: Periods, usual_step: float, leader: TimeSeries | None) -> Array:
    """Return the cuts that divide the ``leader``'s rows, or else the plan, by the usual step."""
    start, end = whole.edge(0), whole.edge(1)
    rows = itertools.pairwise(leader.edges if leader else (start, end))
    steps = (
        np.arange(a + max(start - a, 0) // usual_step * usual_step, min(b, end), usual_step)
        for a, b in rows
        if a < end and start < b
    )
    return _to_offsets(np.concatenate([[start], *steps]), whole)


def _describe_usual_hours(usual_step: float) -> str:
    return f"hours = {usual_step / 3600:.12g} averages finer loads, and rounds stays to whole periods"


def _advise_fewer_periods(usual_step: float) -> str:
    advice = "a shorter plan by environment.start and end, or longer periods"
    return f"{advice}; {_describe_usual_hours(usual_step)}"
