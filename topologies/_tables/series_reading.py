"""Read a time series from a file, a data frame, a pandas Series or a table of a scenario
(docs/guides/time-series.md).
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from pydantic import BaseModel, Field, ValidationError

from vicinal.interface.errors import did_you_mean, format_for_error, format_name_list, invalid
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import ID_COLUMN_PATTERN, SUMMARY_LABEL_PATTERN, normalise_name
from vicinal.topologies._sections.overrides import TimedValues
from vicinal.topologies._tables import series_rows
from vicinal.topologies._tables.agent_table import read_data_frame
from vicinal.topologies._tables.table_file import (
    Records,
    TableFile,
    find_column,
    parse_numeric_cells,
    read_cells,
)
from vicinal.topologies._tables.table_times import (
    EXPECTED_TIME_FORMATS,
    TimeError,
    locate_time_errors,
    parse_time,
)
from vicinal.topologies._tables.time_series import TimeSeries
from vicinal.topologies._tables.time_zones import EXPECTED_ZONE, parse_zone, read_zone
from vicinal.topologies._tables.units import parse_power_unit, parse_price_unit, unit_in_heading

if TYPE_CHECKING:
    from datetime import tzinfo

Quantity = Literal["price", "power", "other"]
_FILE_NAME = re.compile(r".+\.(csv|tsv|txt|xlsx)", re.I)
_MISSING_VALUES = frozenset({"", "-", "--", "\u2013", "n/e", "n/a", "na", "nan", "null", "none", "#n/a"})
_SOURCE_KEYS = ("file", "data", "values")


class SeriesOptions(BaseModel):
    """The keys of a series in a scenario or a network file."""

    model_config = TableFile.model_config

    file: str | None = Field(default=None, description="the path of a CSV file or an .xlsx workbook")
    data: Any = Field(default=None, description="a data frame, a Series, or a table of time = value")
    values: list[float] | None = Field(
        default=None,
        min_length=1,
        title="the values of a series without a file, from `start` and `every` seconds apart",
        description="a list of finite numbers",
    )
    start: Any = Field(
        default=None, title="the time of the first of `values`", description=EXPECTED_TIME_FORMATS
    )
    every: float | None = Field(
        default=None,
        ge=0.001,
        le=1e9,
        title="the time between two of `values`",
        description="a number of seconds from 0.001 to 1e9",
    )
    repeat: bool = Field(
        default=False, title="whether the series repeats, by the local clock", description="true or false"
    )
    timezone: str | None = Field(
        default=None,
        title="the zone of this series' times; by default that of the data, or `environment.timezone`",
        description=EXPECTED_ZONE,
    )
    column: str | None = Field(
        default=None,
        title="a unique part of the name is enough; by default the only column of numbers, or the agent's",
        description="the name of the column of values",
    )
    where: dict[str, str | int] = Field(
        default={}, title="the rows to read", description="a table of column = value"
    )
    stamps: Literal["start", "end"] | None = Field(
        default=None,
        title="whether a row's time is its start, the default, or its end, as with many meters",
        description='"start" or "end"',
    )
    day_first: bool | None = Field(
        default=None, title="whether 1/5/2027 is in May; by default detected", description="true or false"
    )
    unit: str | None = Field(
        default=None,
        title="the unit of the values; by default that of the heading, or else nothing is converted",
        description="a unit such as EUR/MWh, ct/kWh, W or kWh",
    )
    per: Literal["Wh", "kWh", "MWh"] = Field(
        default="kWh",
        title="the scenario's unit of energy, to which `unit` is converted",
        description='"Wh", "kWh" or "MWh"',
    )
    scale: float = Field(
        default=1.0,
        title="a factor on the converted values; -1 turns solar output into a load",
        description="a finite number",
    )
    add: float = Field(
        default=0.0, title="a number that is added after `scale`", description="a finite number"
    )
    decimal: Literal[".", ","] | None = Field(default=None, description='the decimal mark, "." or ","')
    encoding: str | None = Field(default=None, min_length=1, description='an encoding such as "cp1252"')
    sheet: str | None = Field(default=None, description="the name of a worksheet")


def is_series(value: object) -> bool:
    """Return whether a scenario's value stands for a time series, and not for a number or a plain list."""
    if isinstance(value, str):
        return bool(_FILE_NAME.fullmatch(value))
    return isinstance(value, Mapping | Path | TimedValues) or hasattr(value, "columns")


def _read_options(key: str, value: Any) -> SeriesOptions:
    if isinstance(value, str | Path):
        value = {"file": value}
    elif not isinstance(value, Mapping) or (value and all(str(name)[:1].isdigit() for name in value)):
        value = {"data": value}
    fields = SeriesOptions.model_fields
    try:
        options = SeriesOptions.model_validate(
            {k: str(x) if isinstance(x, Path) else x for k, x in value.items()}
        )
    except ValidationError as error:
        name = str(error.errors()[0]["loc"][0])
        known = f"only the keys {', '.join(fields)}{did_you_mean(name, fields)}"
        expected = str(fields[name].description) if name in fields else known
        raise invalid(f"{key}.{name}", f"got {format_for_error(value[name])}", expected) from None
    if sum(getattr(options, name) is not None for name in _SOURCE_KEYS) != 1:
        got = f"got the keys {format_name_list(list(value)) or '(none)'}"
        raise invalid(key, got, "exactly one of file, data and values")
    for name in ("start", "every") if options.values is None else ():
        if name in value:
            raise invalid(f"{key}.{name}", "given", "no such key, because the rows have times of their own")
    return options


@dataclass
class SeriesReader:
    """Reads the series of one scenario, and each of its files only once.

    Attributes:
        folder: the base of relative paths.
        zone: the zone of times for which neither the data nor the series' keys give one.
        notes: receives notices about what was converted or left out.
    """

    folder: Path
    zone: tzinfo | None
    notes: list[str]
    _files: dict[TableFile, tuple[list[str], Records, str]] = field(default_factory=dict)
    _time_columns: dict[tuple[TableFile, str], series_rows.TimeColumns] = field(default_factory=dict)

    def read(
        self, key: str, value: object, quantity: Quantity, *, owner: str = "", every: float | None = None
    ) -> TimeSeries:
        """Return the series that the scenario's ``key`` describes, or raise ``Invalid``.

        Args:
            quantity: decides how a unit is converted.
            owner: the name of the column to read by default from a table with several.
            every: the default number of seconds that each entry of a list ``values``, or a lone row, lasts.
        """
        options = _read_options(key, value)
        zone = read_zone(f"{key}.timezone", options.timezone)
        if options.values is None:
            series, lengths, heading = self._read_table(key, options, zone, quantity, owner, every)
            if isinstance(value, TimedValues):
                # The numbers of a bare Series are in the scenario's own units, whatever its name.
                if (unit := unit_in_heading(heading)) and unit.lower() not in ("kw", "eur/kwh"):
                    self.notes.append(
                        f"{key}: {heading!r} is not converted; {{ data = ..., unit = ... }} does so"
                    )
                heading = ""
        else:
            step = options.every or every
            if step is None or options.start is None:
                name = "every" if step is None else "start"
                raise invalid(f"{key}.{name}", "missing", str(SeriesOptions.model_fields[name].description))
            with locate_time_errors(f"{key}.start", options=key):
                start = parse_time(str(options.start), day_first=options.day_first)
                if start.day is None:
                    raise TimeError(f"got {format_for_error(options.start)}", "a date and a time")
                zone = zone or self.zone or start.zone
                first = start.to_unix_time(start.day, zone or UTC)
            edges = [first + k * step for k in range(len(options.values) + 1)]
            series, lengths, heading = TimeSeries(edges, options.values, zone), [step] * len(edges), ""
        values = self._convert_unit(key, options, quantity, series, lengths, heading)
        if (options.scale, options.add) != (1.0, 0.0):
            values = [options.scale * x + options.add for x in values]
        return replace(series, values=values, repeat=series.repeat or options.repeat)

    def _read_table(
        self,
        key: str,
        options: SeriesOptions,
        zone: tzinfo | None,
        quantity: Quantity,
        owner: str,
        every: float | None,
    ) -> tuple[TimeSeries, list[float], str]:
        """Return a table's series, the seconds that each of its rows lasts, and the heading of its values."""
        source, stated = options.file or "the series", None
        table = TableFile(file=source, **options.model_dump(include={"decimal", "encoding", "sheet"}))
        if options.file is None:
            header, records, stated = _data_to_text(key, options.data)
            separator = ""
        else:
            if table not in self._files:
                notes: list[str] = []
                self._files[table] = read_cells(table, self.folder, key, notes)
                self.notes += [f"{source}: {note}" for note in notes]
            header, records, separator = self._files[table]
        for name, wanted in options.where.items():
            column = find_column(name, header, f"{key}.where")
            cells = list(dict.fromkeys(row.get(column, "") for _, row in records))
            if str(wanted) not in cells:
                raise invalid(
                    f"{key}.where", f"got {format_for_error(wanted)}", f"one of {format_name_list(cells)}"
                )
            records = [(place, row) for place, row in records if row.get(column, "") == str(wanted)]
        # Leave out totals and footnotes below the data.
        while records[1:] and _is_footer(records[-1][1], header):
            self.notes.append(f"{source}: {records[-1][0]} is left out")
            records = records[:-1]
        # The search reads every column. Repeating it for each household's column would take quadratic time.
        selection = table, repr(options.where)
        if options.file is None or selection not in self._time_columns:
            self._time_columns[selection] = series_rows.find_time_columns(header, records, key, source)
        columns = self._time_columns[selection]
        times = (*columns.start, *columns.end)
        if options.file and re.fullmatch(r"\d[-\d./:T +Z]{4,}", times[0]):
            raise invalid(
                key, f"{source}: begins with {format_name_list(header)}", "a header such as time,value"
            )
        others = [name for name in header if name not in times]
        heading = _find_value_column(key, source, others, records, options.column, quantity, owner)
        values = _parse_values(key, table, separator, records, heading)
        stated = stated or series_rows.zone_of_table(header, columns)
        # A zone in the data outranks the scenario's, but the series' own key outranks both.
        zone = zone or stated or self.zone
        rows = series_rows.read_rows(
            records, values, columns, key=key, source=source, day_first=options.day_first, zoned=bool(zone)
        )
        stamps_end = options.stamps == "end" if options.stamps else not columns.start
        series, lengths = series_rows.build_series(
            rows, zone, key=key, source=source, stamps_end=stamps_end, lone_step=every or 3600
        )
        for row in dict.fromkeys(rows[:1] + rows[-1:]):
            if row.value is None:
                self.notes.append(f"{source}, {row.place} has no value, which shortens the series")
        if zone is None and (changed := next((r for r in rows if r.start.zone != series.zone), None)):
            series = replace(
                series, offset_change=f"{source}, {changed.place}: {format_for_error(changed.text)}"
            )
        return series, lengths, heading

    def _convert_unit(
        self,
        key: str,
        options: SeriesOptions,
        quantity: Quantity,
        series: TimeSeries,
        lengths: list[float],
        heading: str,
    ) -> list[float]:
        """Return the values as prices per ``options.per``, or as powers in the matching unit."""
        values, written = list(series.values), unit_in_heading(heading)
        unit, target = options.unit or written, {"Wh": 1, "kWh": 1000, "MWh": 1_000_000}[options.per]
        if not unit or (quantity == "other" and options.unit is None):
            return values
        price, power = parse_price_unit(unit), parse_power_unit(unit)
        if not {"price": price, "power": power, "other": None}[quantity]:
            expected = {"price": "a price such as EUR/MWh", "power": "W, kW, MW, Wh, kWh or MWh"}
            where = f"{key}.unit"
            raise invalid(
                where, f"got {format_for_error(options.unit or heading)}", expected.get(quantity, "no unit")
            )
        if (parse_price_unit(written), parse_power_unit(written)) not in ((price, power), (None, None)):
            got = f"got {format_for_error(unit)}, but {series.source} has {format_for_error(heading)}"
            raise invalid(f"{key}.unit", got, f"the column's own unit; {key}.per sets the unit to convert to")
        if price:
            converted, result = [x / (price / target) for x in values], f"prices per {options.per}"
        elif power and power[1]:
            rising = all(a <= b for a, b in itertools.pairwise(values))
            if rising and len(values) > 3 and values[0] > values[-1] - values[0] > 0 and not options.unit:
                got = f"{series.source}: {format_for_error(heading)} only rises, like the readings of a meter"
                raise invalid(key, got, f"the energy used during each row; {key}.unit confirms that it is")
            pairs = zip(values, lengths, strict=False)
            converted = [x * power[0] / target * (3600 / seconds) for x, seconds in pairs]
            result = f"mean powers in {options.per[:-1]}"
        elif power:
            converted, result = [x / (target / power[0]) for x in values], options.per[:-1]
        if converted != values and options.unit is None:
            self.notes.append(f"{series.source}: values in {unit} are converted to {result}")
        return converted


def _is_footer(row: Mapping[str, str], header: list[str]) -> bool:
    first = row.get(header[0], "")
    return bool(SUMMARY_LABEL_PATTERN.fullmatch(first)) or (len(row) == 1 and first[:1].isalpha())


def _data_to_text(key: str, data: Any) -> tuple[list[str], Records, tzinfo | None]:
    """Return the header and the rows of a Python object as a file would have them, and its times' zone."""
    if isinstance(data, TimedValues | Mapping):
        pairs = zip(data.times, data, strict=True) if isinstance(data, TimedValues) else data.items()
        name = str(getattr(data, "name", None) or "value")
        data = [{"time": time, name: value} for time, value in pairs]
    elif hasattr(data, "iloc") and TimedValues.has_time_index(data):
        data = data.reset_index(allow_duplicates=True)
    if (frame := read_data_frame(data, key)) is None:
        raise invalid(f"{key}.data", f"got {format_for_error(data)}", "a data frame, or a Series with times")
    header, records = frame
    zones = (getattr(cell, "tzinfo", None) for cell in records[0][1].values())
    # zoneinfo calls a zone's name `key`, and pytz calls it `zone`.
    names = (getattr(zone, "key", None) or getattr(zone, "zone", None) for zone in zones)
    texts = [(place, {name: _cell_to_text(x) for name, x in row.items()}) for place, row in records]
    return header, texts, next((parse_zone(name) for name in names if name), None)


def _cell_to_text(cell: Any) -> str:
    if type(cell).__name__ == "Period":
        cell = cell.start_time
    if isinstance(cell, datetime) and cell.year < 1971:
        cell = cell.time()  # pandas puts bare clock times in 1900 or 1970
    return cell.isoformat() if isinstance(cell, date) else str(cell)


def _find_value_column(
    key: str,
    source: str,
    header: list[str],
    records: Records,
    name: str | None,
    quantity: Quantity,
    owner: str,
) -> str:
    """Return the column that ``name`` selects, in full or by a part. The default is the only one with
    numbers, or the one that is named after ``owner``.
    """

    def matching(wanted: str) -> list[str]:
        bare = {each: normalise_name(re.split(r" *[(\[]", each)[0]) for each in header}
        return [each for each in header if normalise_name(wanted) in (normalise_name(each), bare[each])]

    if name is not None:
        found = matching(name) or [each for each in header if normalise_name(name) in normalise_name(each)]
        return found[0] if len(found) == 1 else find_column(name, header, f"{key}.column")
    numeric = [
        each
        for each in header
        if not (ID_COLUMN_PATTERN.fullmatch(each) and header[1:])
        and any(possible_decimal_marks(row[each]) for _, row in records if each in row)
    ]
    parse = parse_price_unit if quantity == "price" else parse_power_unit
    for found in (numeric, matching(owner) if owner else []):
        if len(found) == 1:
            return found[0]
    with_unit = [each for each in numeric if quantity == "price" and parse(unit_in_heading(each))]
    if len(with_unit) == 1:
        return with_unit[0]
    got = f"{source}: {len(numeric) or 'no'} columns hold numbers"
    raise invalid(key, got, f"{key}.column, one of {format_name_list(numeric or header)}")


def _parse_values(
    key: str, table: TableFile, separator: str, records: Records, column: str
) -> list[float | None]:
    cells: Records = [
        (place, {} if row.get(column, "").lower() in _MISSING_VALUES else {"value": row[column]})
        for place, row in records
    ]
    parse_numeric_cells(
        cells,
        table if separator else table.model_copy(update={"decimal": table.decimal or "."}),
        separator,
        key,
        [],
    )
    for place, row in cells:
        if row and not (isinstance(row["value"], int | float) and abs(row["value"]) < 1e300):
            got = f"{table.file}, {place}, column {column!r}: got {format_for_error(row['value'])}"
            raise invalid(key, got, "a number, or an empty cell")
    return [float(row["value"]) if row else None for _, row in cells]
