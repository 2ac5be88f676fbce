"""Load the table of a series from a file or from Python data, once for all series that share it."""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import date, datetime
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import format_got, invalid
from vicinal.mechanisms.convex._series.series_layout import SeriesFile, drop_footer
from vicinal.mechanisms.convex._series.series_stated_layout import (
    choose_header,
    cut_stated_table,
    find_possible_headers,
    mark_stated_times,
)
from vicinal.mechanisms.convex._series.series_table import SeriesTable
from vicinal.topologies._sections.overrides import TimedValues
from vicinal.topologies._tables.agent_table import read_data_frame
from vicinal.topologies._tables.table_file import TableFile, find_column
from vicinal.topologies._tables.time_zones import parse_zone

if TYPE_CHECKING:
    from datetime import tzinfo
    from pathlib import Path

    from vicinal.mechanisms.convex._series.series_options import SeriesOptions


@dataclass
class SeriesSources:
    """The tables of one scenario's series, and whatever was derived from them.

    Attributes:
        folder: the base of relative paths.
        notes: receives notices about what was left out.
    """

    folder: Path
    notes: list[str]
    _results: dict[Hashable, Any] = field(default_factory=dict)

    def once[T](self, identity: Hashable, compute: Callable[[], T]) -> T:
        """Return the result of ``compute``, which is called only for the first use of this identity."""
        if identity not in self._results:
            self._results[identity] = compute()
        result: T = self._results[identity]
        return result

    def load_table(self, key: str, options: SeriesOptions) -> SeriesTable:
        """Return the table that a series' keys name. Raise ``Invalid``."""
        if options.file is None:
            # The result holds the data, so that no other object gets its id.
            identity = id(options.data), options.time_headings, options.end_headings
            return self.once(identity, lambda: (_data_to_table(key, options), options.data))[0]
        table_file = TableFile(file=options.file, encoding=options.encoding, sheet=options.sheet)
        if options.time is None:
            return self.once((table_file, "guessed"), lambda: self._open(key, table_file).guess_table(key))
        file = self.once(table_file, lambda: self._open(key, table_file))
        layout = table_file, options.time_headings, options.end_headings, options.time_format
        headers = self.once(layout, lambda: find_possible_headers(key, file, options))
        top = choose_header(headers, options.column, len(file.rows))
        return self.once((layout, top), lambda: cut_stated_table(key, file, top, options, self.notes))

    def select_rows(self, key: str, table: SeriesTable, where: Mapping[str, str | int]) -> SeriesTable:
        """Return the rows that ``where`` selects. Raise ``Invalid`` if there are none."""
        for name, wanted in where.items():
            table = self._select(f"{key}.where", table, name, str(wanted))
        return table

    def drop_footer(self, table: SeriesTable) -> SeriesTable:
        """Return the table without the totals and footnotes below its data."""
        return self.once((table, "body"), lambda: drop_footer(table, self.notes))

    def _select(self, key: str, table: SeriesTable, name: str, wanted: str) -> SeriesTable:
        column = find_column(name, list(table.columns), key)
        return self.once(
            (table, column, wanted), lambda: table.take_rows(table.find_rows(key, column, wanted))
        )

    def _open(self, key: str, table_file: TableFile) -> SeriesFile:
        notes: list[str] = []
        file = SeriesFile(table_file, self.folder, key, notes)
        self.notes += [f"{table_file.file}: {note}" for note in notes]
        return file


def _data_to_table(key: str, options: SeriesOptions) -> SeriesTable:
    """Return the cells of a Python object as a file would have them."""
    data = options.data
    if isinstance(data, TimedValues | Mapping):
        pairs = zip(data.times, data, strict=True) if isinstance(data, TimedValues) else data.items()
        name = str(getattr(data, "name", None) or "value")
        data = [{"time": time, name: value} for time, value in pairs]
    elif hasattr(data, "iloc") and TimedValues.has_time_index(data):
        data = data.reset_index(allow_duplicates=True)
    if (frame := read_data_frame(data, key)) is None:
        raise invalid(f"{key}.data", format_got(data), "a data frame, or a Series with times")
    header, records = frame
    cells = {name: [_cell_to_text(row.get(name, "")) for _, row in records] for name in header}
    table = mark_stated_times(
        key, SeriesTable("the series", dict(cells), [place for place, _ in records]), options
    )
    first_row = records[0][1]
    return replace(
        table, zone=_find_named_zone(first_row.get(name) for name in table.stated_start or first_row)
    )


def _find_named_zone(cells: Iterable[object]) -> tzinfo | None:
    zones = (getattr(cell, "tzinfo", None) for cell in cells)
    # zoneinfo calls a zone's name `key`, and pytz calls it `zone`.
    names = (getattr(zone, "key", None) or getattr(zone, "zone", None) for zone in zones)
    return next((parse_zone(name) for name in names if name), None)


def _cell_to_text(cell: Any) -> str:
    if type(cell).__name__ == "Period":
        cell = cell.start_time
    if isinstance(cell, datetime) and cell.year < 1971:
        cell = cell.time()  # pandas puts bare clock times in 1900 or 1970
    return cell.isoformat() if isinstance(cell, date) else str(cell)
