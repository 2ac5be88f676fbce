"""Read one series from its table: choose its rows, its column and its times, and convert its unit."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.interface.errors import Invalid, format_for_error, invalid
from vicinal.mechanisms.convex._series import series_columns, series_rows
from vicinal.mechanisms.convex._series.series_building import (
    build_series,
    find_first_difference,
    pad_with_zeros,
)
from vicinal.mechanisms.convex._series.series_flaws import explain_word
from vicinal.mechanisms.convex._series.series_notices import (
    Reading,
    are_stamps_doubtful,
    describe_blanks,
    describe_differing_keys,
    describe_likely_sensor,
    describe_stamps,
    describe_times,
    describe_zone,
)
from vicinal.mechanisms.convex._series.series_registers import find_idle_rows
from vicinal.mechanisms.convex._series.series_repeated_hour import (
    adopt_times_in_repeated_hour,
    has_one_row_after_another,
)
from vicinal.mechanisms.convex._series.series_table import SeriesColumn, SeriesTable
from vicinal.mechanisms.convex._series.series_time_columns import (
    find_time_columns,
    list_unread_times,
    require_times,
)
from vicinal.mechanisms.convex._series.series_timeline import Timeline, TimeSettings
from vicinal.mechanisms.convex._series.series_twin_search import SeriesRows, TwinSearch
from vicinal.mechanisms.convex._series.series_units import (
    ChosenUnit,
    check_not_cumulative,
    choose_unit,
    convert_values,
    describe_doubts,
    describe_unit,
)
from vicinal.mechanisms.convex._series.series_zones import (
    StatedZone,
    find_export_zone,
    find_stated_zone,
    find_varying_zone_column,
    find_zone_of_other_market,
)
from vicinal.mechanisms.convex._series.time_series import format_time
from vicinal.topologies._sections.overrides import TimedValues
from vicinal.topologies._tables.table_file import find_column
from vicinal.topologies._tables.time_zones import read_zone
from vicinal.topologies._tables.units import unit_in_heading

if TYPE_CHECKING:
    from datetime import tzinfo

    from numpy.typing import NDArray

    from vicinal.mechanisms.convex._series.series_flaws import Flaw
    from vicinal.mechanisms.convex._series.series_options import SeriesOptions, SeriesRequest
    from vicinal.mechanisms.convex._series.series_sources import SeriesSources
    from vicinal.mechanisms.convex._series.series_table import Indices
    from vicinal.mechanisms.convex._series.series_time_columns import TimeColumns
    from vicinal.mechanisms.convex._series.time_series import TimeSeries

# A column with values in less than this share of the rows is sparse. The number only affects the speed.
_SPARSE_SHARE = 0.25


class _BuiltSeries(NamedTuple):
    """A series with its rows' seconds, the flaws of the other rows, and the rows that a twin makes zero."""

    series: TimeSeries
    lengths: NDArray[np.float64]
    flaws: list[Flaw]
    zeros: Indices


class TableSeries:
    """One series of a table. The constructor reads its rows, and ``convert`` then applies its unit.

    With the key ``time``, only its own rows and columns are read. Without it, the rest of the table is
    searched for a zone, a unit and twin registers.

    Attributes:
        series: the values of the sound rows.
        lengths: the seconds that each of these rows lasts.
        flaws: those of the other rows.
        has_loose_zone: whether the zone stands in a title, a column or a word.
    """

    def __init__(self, request: SeriesRequest, sources: SeriesSources) -> None:
        self._request = request
        self._key = request.key
        self._options = request.options
        self._sources = sources
        self._whole = sources.load_table(self._key, self._options)
        self._where = dict(self._options.where)  # ``_select_rows`` adds the owner's name
        self._selected = self._read_column(self._select_rows())
        self.has_loose_zone = False
        self._zone, self._zone_place = self._find_zone()
        self._rows = self._find_stated_rows(self._options) if self._options.time else self._guess_rows()
        self.series, self.lengths, self.flaws, self._zeros = self._build(self._options, self._rows)
        if not _spans_whole_table(self._options, self._rows):
            self._note_blank_ends()

    def convert(self) -> tuple[TimeSeries, Reading | None]:
        """Return the series in the scenario's units, and how it was read if that is worth a notice."""
        key, options = self._key, self._options
        quantity = self._request.quantity
        notes = self._sources.notes
        name = self._selected.name
        if self._request.is_bare:
            if (written := unit_in_heading(name)) and written.lower() not in ("kw", "eur/kwh"):
                notes.append(f"{key}: {name!r} is not converted; {{ data = ..., unit = ... }} does so")
            return self.series, None
        unit = self._unit
        if quantity == "power":
            check_not_cumulative(key, options, self.series, name, notes)
        if options.file and not unit.name and quantity != "other" and abs(options.scale) == 1:
            notes += describe_doubts(options, quantity, self._selected, self._request.owner.agent)
        has_guessed_unit = unit.name and not options.unit
        needs_notice = options.file or has_guessed_unit or self._has_guessed_about_blanks()
        reading = self._describe(unit) if needs_notice else None
        return convert_values(self.series, self.lengths, unit.name, options), reading

    def _has_guessed_about_blanks(self) -> bool:
        """Do the values rest on a guess about what the rows without a value mean?"""
        rows = self._rows
        if rows.has_likely_sensor or rows.twins:
            return True
        if self._options.gaps == "zero":
            return False
        return bool(rows.pauses or self._zeros.size or len(_find_lengths_set_by_blanks(rows)) == 1)

    @cached_property
    def _unit(self) -> ChosenUnit:
        if self._request.is_bare:
            return ChosenUnit("")
        notes = self._sources.notes
        return choose_unit(self._key, self._options, self._request.quantity, self._selected, notes)

    def _select_rows(self) -> SeriesTable:
        """Return the rows that ``where`` selects. If they belong to several agents, return the owner's."""
        key = self._key
        owner = self._request.owner
        sources = self._sources
        table = sources.select_rows(key, self._whole, self._options.where)
        if owner.agent:
            name, cells = sources.once(
                (table, "rows"), lambda: series_columns.find_agent_rows(table, self._request.names)
            )
            if name and len(cells.get(owner.id, ())) != 1:
                got = f"{table.source}: the column {name!r} does not name {owner.agent!r} in one way"
                raise invalid(key, got, f"its rows, or others as {key}.where")
            if name:
                self._where[name] = cells[owner.id][0]
                table = sources.select_rows(key, table, {name: cells[owner.id][0]})
        return sources.drop_footer(table)

    def _read_column(self, table: SeriesTable) -> SeriesColumn:
        key, agent = self._key, self._request.owner.agent
        require_times(key, table)  # missing times are reported before missing numbers
        name = self._choose_column(table)
        numbers, words = table.parse_numbers(key, name, self._options.decimal)
        has_value = ~np.isnan(numbers)
        has_value[words] = True
        column = SeriesColumn(table, name, numbers, has_value)
        if not has_value.any():
            got = f"{table.source}: the column {name!r} has no values{f' for {agent!r}' if agent else ''}"
            raise invalid(key, got, f"numbers in it, or another column as {key}.column")
        if np.isnan(numbers).all():
            raise explain_word(key, column, int(words[0]))
        return column

    def _choose_column(self, table: SeriesTable) -> str:
        options, owner = self._options, self._request.owner
        if options.column is not None:
            return series_columns.find_named_column(self._key, table, options.column)
        # Whoever passes a single Series has chosen it, whatever its name.
        agent = bool(owner.agent) and not isinstance(options.data, TimedValues | Mapping)
        names = self._request.names if agent else {owner.id: owner.id}

        def group_columns() -> dict[str, list[str]]:
            header = (name for name in table.columns if name not in table.times)
            return {
                names[i]: headings for i, headings in series_columns.group_by_agent(header, names).items()
            }

        named = self._sources.once((table, "columns", agent or owner.id), group_columns)
        return series_columns.find_default_column(
            self._key, table, self._request.quantity, names[owner.id], named
        )

    def _find_zone(self) -> tuple[tzinfo | None, str]:
        """Return the zone that the series' key or else its table states, and where the table does."""
        if zone := read_zone(f"{self._key}.timezone", self._options.timezone):
            return zone, ""
        table, name = self._selected.table, self._selected.name
        stated = find_stated_zone(table, find_time_columns(table, name).main, name)
        if stated is None and self._request.default_zone is None:
            stated = self._sources.once((self._whole, "market"), lambda: find_zone_of_other_market(table))
        if self._options.time:
            self._note_unread_zone(stated)
        if stated is None or (stated.place and self._options.time):
            return None, ""
        self.has_loose_zone = stated.is_loose
        return stated.zone, stated.place

    def _note_unread_zone(self, stated: StatedZone | None) -> None:
        table = self._selected.table
        if stated and stated.place and stated.zone != self._request.default_zone:
            self._sources.notes.append(
                f"{table.source}: {stated.place} implies the zone {stated.zone}, which is not read, "
                f'because time is given; if the times are in it, add timezone = "{stated.zone}"'
            )
        elif column := find_varying_zone_column(table):
            self._sources.notes.append(
                f"{table.source}: the zones in the column {column!r} are not read, because time is given; "
                "add that column to time"
            )

    def _read_timeline(
        self,
        table: SeriesTable,
        columns: TimeColumns,
        stated_step: float | None = None,
        skipped_rows: Iterable[int] = (),
    ) -> Timeline:
        options = self._options
        settings = TimeSettings(
            columns,
            zone=self._zone or self._request.default_zone,
            day_first=options.day_first,
            stamps_end=options.stamps == "end" if options.stamps else not columns.start,
            pattern=options.time_format,
            stated_step=stated_step,
            lone_step=self._request.lone_step or 3600,
            skipped_rows=frozenset(skipped_rows),
        )
        return self._sources.once(
            (table, settings, *self._where.items()), lambda: self._locate_selected_rows(table, settings)
        )

    def _locate_rows(self, table: SeriesTable, settings: TimeSettings) -> Timeline:
        cache = self._sources.once("parsed times", series_rows.TimeCache)
        return self._sources.once(
            (table, settings, "alone"), lambda: series_rows.read_timeline(self._key, table, settings, cache)
        )

    def _locate_selected_rows(self, table: SeriesTable, settings: TimeSettings) -> Timeline:
        """Return the times of rows. Where the clocks go back, those of the other registers may decide."""
        timeline = self._locate_rows(table, settings)
        if not self._options.where or timeline.has_offsets or not timeline.is_near_repeated_hour.any():
            return timeline
        for heading in self._options.where:
            if registers := self._find_alternating_registers(heading, settings):
                return adopt_times_in_repeated_hour(table, timeline, *registers)
        return timeline

    def _find_alternating_registers(
        self, heading: str, settings: TimeSettings
    ) -> tuple[SeriesTable, Timeline] | None:
        """Return the rows that ``where`` would select without one heading, if each has a time of its own."""
        others = {name: cell for name, cell in self._where.items() if name != heading}
        try:
            table = self._sources.select_rows(self._key, self._whole, others)
        except Invalid:
            return None  # Rows that are left out must not cause a refusal.
        if self._drop_repeated_times(table, settings.columns) is not table:
            return None  # Most rows share a time. This spares parsing them.
        timeline = self._locate_rows(table, replace(settings, skipped_rows=frozenset()))
        return (table, timeline) if has_one_row_after_another(timeline) else None

    def _drop_repeated_times(self, table: SeriesTable, columns: TimeColumns) -> SeriesTable:
        names = (*columns.start, *columns.end)
        return self._sources.once((table, names), lambda: table.drop_repeats(names))

    def _find_stated_rows(self, options: SeriesOptions) -> SeriesRows:
        """Return only the rows that have a value."""
        column = self._selected
        times = find_time_columns(column.table, column.name)
        timeline = self._read_timeline(column.table, times, options.every)
        has_value = column.has_value[timeline.positions]
        shares_time = ~has_value & np.isin(timeline.times, timeline.times[has_value])
        if shares_time.any() and (shares_time & timeline.is_near_repeated_hour).any():
            # Another sensor's row in an hour that the clocks repeat would pass for the first of the two.
            # Full columns skip only such rows, to share the result. A sparse one parses only its own rows.
            is_sparse = has_value.mean() < _SPARSE_SHARE
            blank_rows = timeline.positions[
                ~has_value & (timeline.is_near_repeated_hour | is_sparse)
            ].tolist()
            timeline = self._read_timeline(column.table, times, options.every, blank_rows)
        timeline = timeline.select(column.has_value[timeline.positions])
        if options.gaps != "zero":
            return SeriesRows(column, timeline)
        one_row_per_time = self._drop_repeated_times(self._whole, times)
        return SeriesRows(column, timeline, self._read_timeline(one_row_per_time, times, options.every))

    def _guess_rows(self) -> SeriesRows:
        """Return the rows that have a value, those of gaps, and those of twin registers."""

        def guess_timeline(table: SeriesTable) -> Timeline:
            return self._read_timeline(table, find_time_columns(table, self._selected.name))

        search = TwinSearch(self._request, self._sources, guess_timeline, lambda: self._unit.is_energy)
        return search.find_rows(self._whole, self._selected)

    def _build(self, options: SeriesOptions, rows: SeriesRows) -> _BuiltSeries:
        """Return the series of these rows, as the keys ``options`` describe it."""
        is_metered = self._request.is_metered
        zeros = find_idle_rows(rows.timeline, rows.column.numbers, rows.idle)
        series, lengths, flaws = build_series(
            self._key, options, rows.column, rows.timeline, zeros, rows.pauses
        )
        if _spans_whole_table(options, rows):
            if rows.whole_timeline is not None:
                series, lengths = pad_with_zeros(series, lengths, rows.whole_timeline)
        elif is_metered and (rows.whole_timeline is not None or not rows.column.has_value.all()):
            advice = f'; {self._key}.gaps = "zero" makes it zero in the rows that have no value for it'
            series = replace(series, time_advice=series.time_advice + advice)
        return _BuiltSeries(replace(series, gaps_may_be_zero=is_metered), lengths, flaws, zeros)

    def _note_blank_ends(self) -> None:
        column = self._rows.column
        for k in self._rows.timeline.positions[[0, -1]]:
            if not column.has_value[k] and k not in self._zeros:
                place = f"{column.table.source}, {column.table.places[k]}"
                self._sources.notes.append(f"{place} has no value, which shortens the series")

    def _describe(self, unit: ChosenUnit) -> Reading:
        request, options = self._request, self._options
        timeline = self._rows.timeline
        table, name = self._selected.table, self._selected.name
        blanks_set_step = len(_find_lengths_set_by_blanks(self._rows)) == 1
        remarks = (
            describe_zone(
                timeline,
                stated=self._zone is not None,
                place=self._zone_place,
                ignored=self._sources.once((self._whole, "export zone"), lambda: find_export_zone(table)),
            ),
            describe_stamps(options, timeline, self._sources.notes),
            describe_blanks(
                options,
                has_pauses=bool(self._rows.pauses),
                has_idle_rows=self._zeros.size > 0,
                set_step=blanks_set_step,
            ),
            describe_likely_sensor(options) if self._rows.has_likely_sensor else "",
        )
        keys = self._complete_keys(unit.name) if options.file else {}
        where_columns = (find_column(heading, list(table.columns), self._key) for heading in options.where)
        return Reading(
            source=options.file or self._key,
            column=" for ".join(map(format_for_error, (name, *options.where.values()))),
            owner=request.owner.agent or self._key.removeprefix("environment."),
            personal=bool(request.owner.agent),
            quantity=request.quantity,
            per=options.per,
            unit=describe_unit(unit, options, request.quantity, self.lengths),
            remarks=remarks,
            registers={name, *(cell for heading in where_columns for cell in table.group_rows(heading))},
            twins=self._rows.twins,
            times=describe_times(timeline, list_unread_times(table, name, timeline.settings.columns)),
            keys=keys,
            keys_warning=self._check_suggested_keys(keys) if keys and not options.time else "",
        )

    def _check_suggested_keys(self, keys: Mapping[str, object]) -> str:
        """Build the series with the suggested ``keys``. Return a warning if that is another series, or ""."""
        if self._rows.column.has_value.all() and not _spans_whole_table(self._options, self._rows):
            return ""  # Only rows without a value and gaps are treated differently.
        options = self._options.model_copy(update=keys)
        try:
            stated = self._build(options, self._find_stated_rows(options))
        except Invalid as error:
            return f"the following keys are not enough ({error})"
        time = find_first_difference(
            convert_values(self.series, self.lengths, self._unit.name, options),
            convert_values(stated.series, stated.lengths, self._unit.name, options),
        )
        zone = self.series.zone if self.series.dated else None
        return "" if time is None else describe_differing_keys(format_time(time, zone))

    def _complete_keys(self, unit: str) -> dict[str, object]:
        """Return the given keys together with those that state what was inferred, or {} if nothing was."""
        options, timeline = self._options, self._rows.timeline
        scenario_units = {"price": f"EUR/{options.per}", "power": options.per[:-1], "other": None}
        needs_zone = self._zone is not None or not timeline.has_offsets
        inferred = {
            "file": options.file,
            **({} if options.time else _infer_time_keys(self._rows)),
            "column": self._selected.name,
            "unit": unit or scenario_units[self._request.quantity],
            "timezone": str(timeline.settings.zone) if timeline.settings.zone and needs_zone else None,
            "stamps": "end" if timeline.settings.stamps_end else "start",
            "gaps": "zero" if self._zeros.size or self._rows.pauses else "previous",
        }
        if are_stamps_doubtful(options, timeline):
            del inferred["stamps"]  # Pasting "start" would silence the notice that it is probably wrong.
        inferred = {name: value for name, value in inferred.items() if value is not None}
        stated_keys = options.model_dump(exclude_defaults=True)
        if inferred.keys() <= stated_keys.keys():
            return {}
        ordered = dict.fromkeys(
            ["file", *(name for name in stated_keys if name.startswith("time_") or name == "time")]
        )
        return ordered | inferred | stated_keys | {"column": self._selected.name}


def _spans_whole_table(options: SeriesOptions, rows: SeriesRows) -> bool:
    """Is the series zero before its first value and after its last, as far as its table has rows?"""
    return options.gaps == "zero" or bool(rows.pauses)


def _infer_time_keys(rows: SeriesRows) -> dict[str, object]:
    """Return the values of ``time``, ``time_end`` and ``every`` that give the rows the same times."""
    columns = rows.timeline.settings.columns
    headings = list(columns.main)
    if zones := find_varying_zone_column(rows.column.table):
        headings.append(zones)
    lengths = _find_lengths_set_by_blanks(rows)
    return {
        "time": headings if len(headings) > 1 else headings[0],
        "time_end": columns.end[-1] if columns.start and columns.end else None,
        "every": lengths[0] if len(lengths) == 1 else None,
    }


def _find_lengths_set_by_blanks(rows: SeriesRows) -> list[float]:
    """Return the different lengths of the rows with a value, or [] if the other rows change none of them."""
    timeline = rows.timeline
    has_value = rows.column.has_value[timeline.positions]
    if timeline.has_ends or has_value.all():
        return []
    alone = timeline.select(has_value)
    lengths = (timeline.ends - timeline.starts)[has_value]
    return [] if np.array_equal(lengths, alone.ends - alone.starts) else sorted(set(lengths.tolist()))
