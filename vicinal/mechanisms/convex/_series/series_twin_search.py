"""Decide what the rows without a value mean for a series whose key ``time`` is not given.

The rows of other sensors are left out first. Of the remaining ones, those of a twin register are zero, and
the others are gaps. Rows stay unless there is evidence for another sensor.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.mechanisms.convex._series.series_columns import group_by_agent
from vicinal.mechanisms.convex._series.series_registers import (
    find_idle_rows,
    find_twin_rows,
    find_twins,
    has_regular_steps,
    states_other_unit,
)
from vicinal.mechanisms.convex._series.series_rhythm import (
    CERTAIN,
    LIKELY,
    ColumnRhythm,
    Pause,
    find_pauses_beside_sensor,
)
from vicinal.mechanisms.convex._series.series_time_columns import find_time_columns
from vicinal.mechanisms.convex._series.series_timeline import move_into_day
from vicinal.mechanisms.convex._series.series_unit_clues import is_unit_heading
from vicinal.topologies._tables.table_file import find_column
from vicinal.topologies._tables.table_times import SECONDS_PER_DAY
from vicinal.topologies._tables.units import unit_in_text

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.convex._series.series_options import SeriesRequest
    from vicinal.mechanisms.convex._series.series_sources import SeriesSources
    from vicinal.mechanisms.convex._series.series_table import Indices, SeriesColumn, SeriesTable
    from vicinal.mechanisms.convex._series.series_timeline import Timeline

# Rows that `where` leaves out belong to another register only if they are this share of all. Fewer are
# exceptions, such as readings that are marked as faulty.
_REGISTER_SHARE = 0.1


class SeriesRows(NamedTuple):
    """The rows of a table from which a series is built.

    Attributes:
        whole_timeline: the times before rows were left out, or None if that does not matter.
        twins: the columns, or cells of ``where``, that have values at the times at which it has none.
        idle: the rows of those twins that make it zero.
        sensor_times: the times of the other columns or kinds of rows that were left out as sensors.
        pauses: the stretches in which it is zero, because only those sensors have rows.
        has_likely_sensor: whether rows between the readings are likely, but not certain, to be a sensor's.
    """

    column: SeriesColumn
    timeline: Timeline
    whole_timeline: Timeline | None = None
    twins: Sequence[str] = ()
    idle: Sequence[Indices] = ()
    sensor_times: Sequence[NDArray[np.float64]] = ()
    pauses: Sequence[Pause] = ()
    has_likely_sensor: bool = False


@dataclass(frozen=True)
class TwinSearch:
    """Tells the rows of a series' twin registers from gaps, and from the rows of other sensors.

    Attributes:
        is_energy: returns whether the values are energies, whose power depends on the length of their rows.
    """

    request: SeriesRequest
    sources: SeriesSources
    read_timeline: Callable[[SeriesTable], Timeline]
    is_energy: Callable[[], bool]

    def find_rows(self, whole: SeriesTable, column: SeriesColumn) -> SeriesRows:
        """Return the rows that matter to a ``column``, which was selected from a ``whole`` table."""
        rows = self._classify_rows_of_other_columns(self._add_twin_rows(whole, column))
        pauses, timeline = self._find_pauses(rows), rows.timeline
        if pauses and not timeline.bounded and ColumnRhythm(rows.column, timeline).keeps_pace:
            timeline = replace(timeline, shortest_pause=min(end - start for start, end in pauses))
        return rows._replace(timeline=timeline, pauses=pauses)

    def _classify_rows_of_other_columns(self, rows: SeriesRows) -> SeriesRows:
        """Leave out the rows that only sensors' columns fill, and mark those of twin registers as idle."""
        if rows.column.has_value.all():
            return rows
        candidates = self._find_columns_at_other_times(rows.column)
        signs = self._count_signs_by_row(rows, candidates)
        signs_by_name = {name: int(signs[indices].max()) for name, indices in candidates.items()}
        needed_signs = self._count_needed_signs(signs_by_name.values())
        twins = {name: indices for name, indices in candidates.items() if signs_by_name[name] < needed_signs}
        sensor_times = [_get_times(rows.timeline, candidates[name]) for name in candidates.keys() - twins]
        if self.request.options.gaps == "zero":  # any row that is left out shows a pause
            sensor_times.append(_get_times(rows.timeline, np.flatnonzero(signs >= needed_signs)))
        rows = rows._replace(sensor_times=[*rows.sensor_times, *sensor_times])
        rows = self._drop_rows_of_sensors(rows, signs, needed_signs)
        if not has_regular_steps(rows.timeline):
            return rows
        idle = [*rows.idle, *twins.values()] if self.request.is_metered else []
        return rows._replace(twins=[*rows.twins, *twins], idle=idle)

    def _find_pauses(self, rows: SeriesRows) -> list[Pause]:
        """Return where an agent's energies pause for hours after a sensor's row, as in the log of an
        inverter or a charger. The sensor outlasted the meter, which had nothing to count. With
        ``gaps = "zero"``, a power pauses too.
        """
        if not (self.request.is_metered and rows.sensor_times):
            return []
        zeros = find_idle_rows(rows.timeline, rows.column.numbers, rows.idle)
        own_rows = np.append(np.flatnonzero(rows.column.has_value), zeros)
        times, sensor_times = _get_times(rows.timeline, own_rows), np.concatenate(rows.sensor_times)
        if not (times.size and sensor_times.size):
            return []
        if not rows.timeline.dated:  # The last clock time is followed by the first.
            times = np.append(times, times[0] + SECONDS_PER_DAY)
            sensor_times = move_into_day(sensor_times, times[0])
        pauses = find_pauses_beside_sensor(times, sensor_times)
        return pauses if pauses and (self.request.options.gaps == "zero" or self.is_energy()) else []

    def _count_needed_signs(self, signs_of_candidates: Iterable[int]) -> float:
        """Return the signs for which rows are left out. The key ``gaps = "zero"`` outranks a likely sensor.

        If one candidate has too few signs and stays between the readings, all stay. Leaving out only the
        others would not restore the readings' length, and could make a register of the one that is left.
        """
        needed = CERTAIN if self.request.options.gaps == "zero" else LIKELY
        return math.inf if any(0 < signs < needed for signs in signs_of_candidates) else needed

    def _reports_likely_sensor(self, is_found: bool, needed_signs: float) -> bool:
        """Does the notice speak of a likely sensor? It does if the key ``gaps`` decides about its rows."""
        return is_found and (needed_signs == LIKELY or self.request.options.gaps == "zero")

    def _add_twin_rows(self, whole: SeriesTable, column: SeriesColumn) -> SeriesRows:
        """Add the rows of the registers that ``where`` has left out, as rows without a value."""
        candidates = self._find_rows_at_other_times(whole, column.table)
        if not (self.request.is_metered and _are_enough_for_register(candidates.values(), column)):
            return SeriesRows(column, self.read_timeline(column.table), twins=list(candidates))
        merged = column.add_blank_rows(whole, set().union(*candidates.values()))
        merged_timeline = self.read_timeline(merged.table)
        rows_by_kind = _find_rows_by_kind(merged.table, candidates)
        signs = _count_signs_by_kind(merged, merged_timeline, rows_by_kind)
        needed_signs = self._count_needed_signs(signs.values())
        twins = [cell for cell in candidates if signs[cell] < needed_signs]
        sensor_rows = [rows_by_kind[cell] for cell in candidates.keys() - twins]
        idle = []
        if _are_enough_for_register((candidates[cell] for cell in twins), column):
            places = set().union(*(candidates[cell] for cell in twins))
            column = column.add_blank_rows(whole, places) if sensor_rows else merged
            idle = [_find_rows_at(column.table, places)]
        return SeriesRows(
            column,
            self.read_timeline(column.table),
            whole_timeline=merged_timeline if sensor_rows else None,
            twins=twins,
            idle=idle,
            sensor_times=[_get_times(merged_timeline, indices) for indices in sensor_rows],
            has_likely_sensor=self._reports_likely_sensor(LIKELY in signs.values(), needed_signs),
        )

    def _find_rows_at_other_times(self, whole: SeriesTable, table: SeriesTable) -> dict[str, set[str]]:
        """Return cell -> places for the kinds of rows that ``where`` leaves out, and whose times differ."""
        key, names = self.request.key, self.request.names
        where = {
            find_column(name, list(whole.columns), f"{key}.where"): x
            for name, x in self.request.options.where.items()
        }
        if not where:
            return {}
        constant = {name: cells for name, cells in table.labels.items() if len(cells) == 1}
        own_agent = {name: cells[0] for name, cells in constant.items() if group_by_agent(cells, names)}
        for column in where:
            others = {name: cell for name, cell in (own_agent | where).items() if name != column}
            rows = self.sources.drop_footer(self.sources.select_rows(key, whole, others))
            twins = find_twin_rows(rows, column, list(table.group_rows(column)))
            if twins and not group_by_agent(twins, names):
                return {cell: {rows.places[k] for k in indices} for cell, indices in twins.items()}
        return {}

    def _count_signs_by_row(self, rows: SeriesRows, candidates: Mapping[str, Indices]) -> NDArray[np.int_]:
        """Return for each row of the table the number of signs that it only exists for another sensor.

        Args:
            candidates: the rows of each column that takes turns with the series' own.
        """
        column = rows.column
        signs = np.zeros(len(column.numbers), int)
        rhythm = ColumnRhythm(column, rows.timeline)
        if not (rhythm.keeps_pace and rhythm.is_interrupted):
            return signs
        for name, indices in candidates.items():
            has_other_unit = states_other_unit(column.name, name)
            signs[indices] = rhythm.count_signs_of_sensor(indices, has_other_unit=has_other_unit)
        rest = _find_blank_rows(column, excluded=[*rows.idle, *candidates.values()])
        # A finer column leaves gaps in this one. They repeat a price or a power, but multiply an energy.
        has_finer_column = _hold_numbers(column.table, rest) and not rhythm.are_missing_readings(rest)
        is_coarser_energy = has_finer_column and self.is_energy()
        signs[rest] = rhythm.count_signs_of_sensor(rest, has_other_unit=is_coarser_energy)
        return signs

    def _drop_rows_of_sensors(
        self, rows: SeriesRows, signs: NDArray[np.int_], needed_signs: float
    ) -> SeriesRows:
        """Leave out the rows that have enough ``signs``, so that they do not shorten the readings."""
        timeline = rows.timeline
        if self._reports_likely_sensor(LIKELY in signs, needed_signs):
            rows = rows._replace(has_likely_sensor=True)
        is_kept = signs[timeline.positions] < needed_signs
        if is_kept.all():
            return rows
        return rows._replace(
            timeline=timeline.select(is_kept), whole_timeline=rows.whole_timeline or timeline
        )

    def _find_columns_at_other_times(self, column: SeriesColumn) -> dict[str, Indices]:
        """Return the columns that are filled where this one is not, and are not another agent's."""
        table, names = column.table, self.request.names
        if column.name not in table.numeric:
            return {}
        times = find_time_columns(table, column.name)
        twins = find_twins([column.name], table.filled)
        if not twins:
            return {}
        by_agent = group_by_agent([column.name, *twins], names).values()
        of_other_agents = {name for group in by_agent if column.name not in group for name in group}
        return {
            name: rows
            for name, rows in twins.items()
            if name not in of_other_agents and find_time_columns(table, name) == times
        }


def _are_enough_for_register(kinds: Iterable[set[str]], column: SeriesColumn) -> bool:
    count = sum(map(len, kinds))
    return count >= _REGISTER_SHARE * (count + len(column.numbers))


def _count_signs_by_kind(
    column: SeriesColumn, timeline: Timeline, kinds: Mapping[str, Indices]
) -> dict[str, int]:
    """Return for each kind of rows the number of signs that it is another sensor."""
    rhythm = ColumnRhythm(column, timeline)
    signs = {}
    for cell, rows in kinds.items():
        has_other_unit = _rows_state_other_unit(column, cell, rows)
        signs[cell] = rhythm.count_signs_of_sensor(rows, has_other_unit=has_other_unit)
    return signs


def _rows_state_other_unit(column: SeriesColumn, cell: str, rows: Indices) -> bool:
    """Do the ``rows`` of the kind ``cell`` state another unit than the column's own rows?"""
    table, own_row = column.table, int(column.has_value.argmax())
    for name in filter(is_unit_heading, table.labels):
        own_cell, other_cell = table.columns[name][own_row], table.columns[name][rows[0]]
        if other_cell in table.labels[name] and unit_in_text(own_cell) not in ("", unit_in_text(other_cell)):
            return True
    own_kinds = (cells[own_row] for cells in table.columns.values() if cells[rows[0]] == cell)
    return states_other_unit(next(own_kinds), cell)


def _find_blank_rows(column: SeriesColumn, *, excluded: Iterable[Indices]) -> Indices:
    is_blank = ~column.has_value
    for rows in excluded:
        is_blank[rows] = False
    return np.flatnonzero(is_blank)


def _hold_numbers(table: SeriesTable, rows: Indices) -> bool:
    """Does some column have a number in most of these rows?"""
    is_chosen = np.zeros(len(table.places), bool)
    is_chosen[rows] = True
    return any(2 * np.count_nonzero(is_chosen[filled]) > len(rows) for filled in table.filled.values())


def _get_times(timeline: Timeline, rows: Indices) -> NDArray[np.float64]:
    return timeline.times[np.isin(timeline.positions, rows)]


def _find_rows_by_kind(table: SeriesTable, kinds: Mapping[str, set[str]]) -> dict[str, Indices]:
    """Return the rows at the places of each kind, in one pass, since a log can have thousands of kinds."""
    kind_at = {place: cell for cell, places in kinds.items() for place in places}
    rows: dict[str, list[int]] = {cell: [] for cell in kinds}
    for k, place in enumerate(table.places):
        if place in kind_at:
            rows[kind_at[place]].append(k)
    return {cell: np.array(indices, np.intp) for cell, indices in rows.items()}


def _find_rows_at(table: SeriesTable, places: set[str]) -> Indices:
    return np.flatnonzero([place in places for place in table.places])
