"""Tell another sensor's rows from those of a twin register, by their place among a column's readings.

A register counts during its twin's pauses, or on the meter's own grid of times. A thermometer or a door is
logged between two readings, at times of its own.

Rows are certainly a sensor's if they overlap the readings' stated ends. Otherwise they must lie between
readings that are one usual step apart, of at most four hours, and each of these is one sign of a sensor:

- The readings are regular, and at most an hour apart.
- The rows divide the step unevenly.
- They also follow a reading within a minute.
- They state another unit, such as "Air (°C)", or are those of a finer column beside energies.

Two signs are enough, and three with ``gaps = "zero"``. With fewer, each such row ends the load, as in a
timer's log. So an irregular log of several sensors without units passes for registers, because it looks like
a battery's log of charging and discharging. So does a column "Temperature" that is filled exactly halfway
between the readings. The key ``time`` avoids these guesses.
"""

from __future__ import annotations

import statistics
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.convex._series.series_table import Indices, SeriesColumn
    from vicinal.mechanisms.convex._series.series_timeline import Timeline

# So many signs make it likely that some rows are another sensor's. One sign also fits registers: they may
# alternate evenly, switch at any time, or have names of different forms.
LIKELY = 2
# So many signs make it certain. Two also fit a timer's log.
CERTAIN = 3

# A longer step between two readings is a pause, because it can hold a period of another tariff.
_LONGEST_STEP = 4.1 * 3600
# So is a step of more than this many usual steps, which has room for a missing reading.
_LONGEST_STEP_RATIO = 1.5
# Meters read at least this often. Regular rows that are further apart also fit a timer, or rotating tariffs.
_LONGEST_METER_STEP = 1.1 * 3600
# A logger writes the rows of its sensors within this many seconds, which is too short for a register's turn.
_MOMENT = 60
# The last five numbers are plain choices, and not critical.
# Two steps are alike if they differ by less than this share, because loggers stamp their rows late.
_JITTER = 0.2
# A column keeps its pace if more than this share of its steps are like the step before.
_STEADY_SHARE = 0.75
# A register may have this share of its rows between the readings of its twin.
_STRAY_SHARE = 0.1
# A grid needs rows at this share of its points. One row halfway is enough, and one after a third is not.
_OCCUPIED_SHARE = 0.45
# Blank rows are missing readings if the column has this share of their number in steps as short as theirs.
_FINE_STEP_SHARE = 0.1


class Pause(NamedTuple):
    """The times of the rows before and after a stretch without values."""

    start: float
    end: float


class ColumnRhythm:
    """The steps between a column's own readings. Its pauses do not count as steps."""

    def __init__(self, column: SeriesColumn, timeline: Timeline) -> None:
        self._timeline = timeline
        self._row_count = len(column.has_value)
        self._is_own = column.has_value[timeline.positions]
        self._own_times = np.unique(timeline.times[self._is_own])
        self._distances = np.diff(self._own_times)
        self._is_step = _find_steps(self._distances)

    @cached_property
    def keeps_pace(self) -> bool:
        """Whether the readings are regular or state their ends, unlike a log of changes or a register
        that counts now and then.
        """
        steps = self._distances[self._is_step]
        is_steady = len(steps) > 1 and _are_alike(steps[:-1], steps[1:]).mean() > _STEADY_SHARE
        return self._timeline.has_ends or bool(is_steady)

    @cached_property
    def is_interrupted(self) -> bool:
        """Whether any row without a value lies between two readings that are a step apart."""
        return bool((self._is_within_step & ~self._is_own).any())

    def count_signs_of_sensor(self, rows: Indices, *, has_other_unit: bool) -> int:
        """Return the number of signs that these rows of the table belong to another sensor."""
        chosen = self._mask_rows(rows)
        if not self._fall_within_steps(chosen):
            return 0
        if self._timeline.has_ends:
            return CERTAIN  # Registers do not overlap.
        is_off_grid = not self._lie_on_grid(chosen)
        follow_at_once = is_off_grid and self._follow_at_once(chosen)
        return sum([self._has_pace_of_meter, is_off_grid, follow_at_once, has_other_unit])

    def are_missing_readings(self, rows: Indices) -> bool:
        """Return whether the column itself often has steps as short as those of the table at these rows,
        as after a meter's change from hours to quarter hours.
        """
        times = self._timeline.times
        chosen = times[self._mask_rows(rows) & self._is_within_step]
        if not chosen.size:
            return False
        spacing = np.median(chosen - times[np.searchsorted(times, chosen) - 1])
        return bool(np.count_nonzero(_are_alike(self._distances, spacing)) > _FINE_STEP_SHARE * chosen.size)

    def _mask_rows(self, rows: Indices) -> NDArray[np.bool_]:
        """Return for each row of the timeline whether it is one of these rows of the table."""
        is_chosen = np.zeros(self._row_count, bool)
        is_chosen[rows] = True
        return is_chosen[self._timeline.positions]

    @cached_property
    def _has_pace_of_meter(self) -> bool:
        return self.keeps_pace and bool(np.median(self._distances[self._is_step]) <= _LONGEST_METER_STEP)

    def _follow_at_once(self, chosen: NDArray[np.bool_]) -> bool:
        """Do most of the chosen rows within steps come only a moment after a reading?"""
        times = self._timeline.times[chosen & self._is_within_step]
        delays = times - self._own_times[self._find_preceding_readings(times)]
        return bool(np.median(delays) <= _MOMENT)

    def _fall_within_steps(self, chosen: NDArray[np.bool_]) -> bool:
        """Do more than a few of the chosen rows fall within steps, while the column has readings?"""
        within = np.count_nonzero(chosen & self._is_within_step)
        if not within:
            return False
        times = self._timeline.times[chosen]
        meanwhile = np.count_nonzero((self._own_times[0] <= times) & (times <= self._own_times[-1]))
        return bool(within > _STRAY_SHARE * meanwhile)

    def _lie_on_grid(self, chosen: NDArray[np.bool_]) -> bool:
        """Do the chosen rows divide half of their steps evenly, alone or with those of further registers?

        Their shortest distance in a step is the spacing of its grid, whose points any row can occupy.
        """
        times = self._timeline.times
        steps = np.unique(self._find_preceding_readings(times[chosen & self._is_within_step]))
        spacings = self._find_shortest_parts(times[chosen | self._is_own])
        shares = self._count_occupied_points(spacings) * spacings / self._distances
        return bool(np.mean(shares[steps] > _OCCUPIED_SHARE) >= 0.5)

    def _find_shortest_parts(self, cuts: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return for each distance between readings the shortest part into which these times cut it."""
        cuts = np.unique(cuts)
        readings = np.searchsorted(cuts, self._own_times)
        return np.minimum.reduceat(np.diff(cuts[: readings[-1] + 1]), readings[:-1])

    def _count_occupied_points(self, spacings: NDArray[np.float64]) -> NDArray[np.intp]:
        """Return for each distance between readings how many inner multiples of its spacing have a row."""
        steps, delays = self._rows_within_steps
        multiples = delays / spacings[steps]
        points = np.round(multiples)
        is_inner = (points > 0) & (points < self._distances[steps] / spacings[steps] - 0.5)
        is_occupied = is_inner & (np.abs(multiples - points) < _JITTER / 2)
        steps, points = steps[is_occupied], points[is_occupied]
        # The times are sorted, so the rows of one point are neighbours.
        is_first = (np.diff(steps, prepend=-1) != 0) | (np.diff(points, prepend=0) != 0)
        return np.bincount(steps[is_first], minlength=len(spacings))

    @cached_property
    def _rows_within_steps(self) -> tuple[Indices, NDArray[np.float64]]:
        """For each row within a step, the preceding reading and the seconds since then."""
        times = self._timeline.times[self._is_within_step]
        steps = self._find_preceding_readings(times)
        return steps, times - self._own_times[steps]

    def _find_preceding_readings(self, times: NDArray[np.float64]) -> Indices:
        return np.searchsorted(self._own_times, times) - 1

    @cached_property
    def _is_within_step(self) -> NDArray[np.bool_]:
        """For each row of the timeline, whether it lies within a step, or a row that states its end."""
        timeline = self._timeline
        if timeline.has_ends:
            starts, ends = timeline.starts[self._is_own], timeline.ends[self._is_own]
        else:
            starts, ends = self._own_times[:-1][self._is_step], self._own_times[1:][self._is_step]
        if not len(starts):
            return np.zeros_like(self._is_own)
        previous = np.maximum(np.searchsorted(starts, timeline.times, side="right") - 1, 0)
        return (starts[previous] < timeline.times) & (timeline.times < ends[previous])


def find_pauses_beside_sensor(times: NDArray[np.float64], sensor_times: NDArray[np.float64]) -> list[Pause]:
    """Return the distances between the ``times`` that are too long for a step, and hold a sensor's row.

    Those from the sensor's first row and to its last row count too.
    """
    all_times = np.union1d(times, sensor_times)
    bounds = np.union1d(times, all_times[[0, -1]])
    holds_row = np.histogram(np.setdiff1d(sensor_times, times), bounds)[0] > 0
    is_pause = holds_row & (np.diff(bounds) > _LONGEST_STEP)
    return [Pause(bounds[k], bounds[k + 1]) for k in np.flatnonzero(is_pause)]


def _find_steps(distances: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Return for each distance between two readings whether it is a step, and not a pause."""
    is_short = distances <= _LONGEST_STEP
    if not is_short.any():
        return is_short
    usual: float = statistics.median_low(distances[is_short].tolist())
    return is_short & (distances <= _LONGEST_STEP_RATIO * usual)


def _are_alike(first: NDArray[np.float64], second: NDArray[np.float64] | float) -> NDArray[np.bool_]:
    return np.abs(first - second) < _JITTER * np.maximum(first, second)
