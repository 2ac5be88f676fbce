"""The cells of a table of prices or measurements: where the table begins in its file, and its numbers."""

from __future__ import annotations

import contextlib
import itertools
import re
from collections import Counter
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Literal

import numpy as np

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import (
    ID_COLUMN_PATTERN,
    SUBHEADING_PATTERN,
    SUMMARY_LABEL_PATTERN,
    load_table_text,
    normalise_name,
    split_table,
)
from vicinal.topologies._tables.table_file import TableFile, locate_file_errors, parse_numeric_cells
from vicinal.topologies._tables.table_times import TimeError, WrittenTime, parse_time
from vicinal.topologies._tables.units import parse_power_unit

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from datetime import tzinfo
    from pathlib import Path

    from numpy.typing import NDArray

    from vicinal.topologies._files.cells import Rows

    Indices = NDArray[np.intp]

RANGE_SEPARATOR = re.compile(r" [-\u2013] |(?<=:\d\d)\u2013|(?<=^\d\d:\d\d)-(?=\d\d:\d\d$)")
HOUR_RANGE = re.compile(r"\A(?:kl\.?\s?)?([01]\d|2[0-3])\s?[-\u2013]\s?([01]\d|2[0-4])\Z", re.I)
_HOUR_HEADING = re.compile(
    r"(hours?|hr|he|h?ora|heure|stunde|uur|time|timme|tid|uhrzeit|period[eo]?|interval|quarter|minute)\b",
    re.I,
)
_MISSING_VALUES = frozenset(
    {"", "-", "--", "\u2013", "n/e", "n/a", "na", "nan", "null", "none", "#n/a", "unknown", "unavailable"}
)
# A table of at most this many rows only describes the export, if another table follows it.
_SMALL_TABLE_ROWS = 5
# At most so many last rows without a time are summaries, such as a total and a mean.
_SUMMARY_ROWS = 3


@dataclass(eq=False)
class SeriesTable:
    """The text of a table, by columns.

    Attributes:
        source: the file's name, for messages.
        columns: heading -> cells. A repeated heading is numbered, as in "Status #2".
        places: the location of each row, for messages.
        separator: that of the file's cells, or "" for data from Python.
        titles: the rows above the header.
        subheadings: heading -> the text between it and the data, such as a unit.
        zone: the zone of a data frame's times.
    """

    source: str
    columns: dict[str, Sequence[str]]
    places: Sequence[str]
    separator: str = ""
    titles: Sequence[Sequence[str]] = ()
    subheadings: Mapping[str, str] = field(default_factory=dict)
    zone: tzinfo | None = None
    _groups: dict[str, dict[str, Indices]] = field(default_factory=dict, init=False)

    @cached_property
    def distinct(self) -> dict[str, list[str]]:
        """The different cells of each column in their order, without those that stand for a missing value."""
        return {
            name: [cell for cell in dict.fromkeys(cells) if cell.lower() not in _MISSING_VALUES]
            for name, cells in self.columns.items()
        }

    @cached_property
    def times(self) -> dict[str, Literal["date", "clock", "stamp"]]:
        """The columns of times, each with whether it holds dates, clock times or both."""
        found: dict[str, Literal["date", "clock", "stamp"]] = {}
        for name, column in self.columns.items():
            cells = list(itertools.islice(filter(None, column), 50))
            times = [time for time in map(_parse_sample, cells) if time is not None]
            if 2 * len(times) > len(cells):
                undated, timed = all(time.day is None for time in times), any(time.seconds for time in times)
                found[name] = "clock" if undated else "stamp" if timed else "date"
        # A time that all rows share is that of the export, or a customer number that resembles a Unix time.
        varying = {name: x for name, x in found.items() if x != "stamp" or self.distinct[name][1:]}
        if set(varying.values()) == {"date"} and len(self.distinct[next(iter(varying))]) < len(self.places):
            for name, cells in self.distinct.items():
                if cells[1:] and all(
                    x and (int(x[2]) - int(x[1])) % 24 == 1 for x in map(HOUR_RANGE.match, cells)
                ):
                    varying[name] = "clock"
        return varying if self.places[1:] and set(varying.values()) - {"date"} else found

    @cached_property
    def numeric(self) -> list[str]:
        """The columns that hold numbers other than times and identifiers."""
        names = [
            name
            for name, cells in self.distinct.items()
            if name not in self.times and any(map(possible_decimal_marks, cells))
        ]
        if len(self.columns) - len(self.times) > 1:
            names = [name for name in names if not ID_COLUMN_PATTERN.fullmatch(name)]
        return [x for x in names if not re.fullmatch(r"\d{7,}", "|".join(self.distinct[x][:2]))] or names

    @cached_property
    def labels(self) -> dict[str, list[str]]:
        """The different cells of each column that holds neither times nor numbers."""
        other = {*self.times, *self.numeric}
        return {name: cells for name, cells in self.distinct.items() if cells and name not in other}

    @cached_property
    def filled(self) -> dict[str, Indices]:
        """The rows in which each column of numbers has a value."""
        present = {name: set(self.distinct[name]).__contains__ for name in self.numeric}
        return {x: np.flatnonzero(np.fromiter(map(has, self.columns[x]), bool)) for x, has in present.items()}

    @cached_property
    def time_indices(self) -> Indices:
        """A number for each row, which is the same for rows whose times are written alike."""
        found: dict[tuple[str, ...], int] = {}
        times = zip(*(self.columns[name] for name in self.times), strict=True)
        return np.array([found.setdefault(time, len(found)) for time in times], np.intp)

    def resembles_hours(self, column: str) -> bool:
        """Return whether a column that is not read as times seems to tell the time of day."""
        numbers = [re.search(r"\d+", cell) for cell in self.distinct[column][:101]]
        if column in self.times or not 1 < len(numbers) <= 100 or not all(numbers):
            return False
        counts = set(self.times.values()) == {"date"} and {int(x[0][:9]) for x in numbers if x} >= {
            *range(1, 24)
        }
        return counts or bool(_HOUR_HEADING.match(column))

    def take_rows(self, rows: Sequence[int]) -> SeriesTable:
        """Return a table of the rows with these indices."""
        columns = {name: [cells[k] for k in rows] for name, cells in self.columns.items()}
        return replace(self, columns=dict(columns), places=[self.places[k] for k in rows])

    def group_rows(self, column: str) -> dict[str, Indices]:
        """Return the rows of each different cell in a column."""
        if column not in self._groups:
            groups: dict[str, list[int]] = {}
            for k, cell in enumerate(self.columns[column]):
                groups.setdefault(cell, []).append(k)
            self._groups[column] = {cell: np.array(rows) for cell, rows in groups.items()}
        return self._groups[column]

    def match_cells(self, column: str, wanted: str) -> list[str]:
        """Return the different cells of a column that are ``wanted``, or else contain it as whole words."""
        groups, text = self.group_rows(column), normalise_name(wanted)
        found = [wanted] if wanted in groups else [cell for cell in groups if normalise_name(cell) == text]
        return found or [cell for cell in groups if text and contains_words(cell, wanted)]

    def find_rows(self, key: str, column: str, wanted: str) -> list[int]:
        """Return the rows whose cell in ``column`` matches ``wanted``. Raise ``Invalid`` if none does."""
        groups = self.group_rows(column)
        if not (found := self.match_cells(column, wanted)):
            raise invalid(key, f"got {format_for_error(wanted)}", f"one of {format_name_list(list(groups))}")
        return sorted(k for cell in found for k in groups[cell].tolist())

    def parse_numbers(self, key: str, column: str, decimal: Literal[".", ","] | None) -> NDArray[np.float64]:
        """Return a column's numbers, with NaN for missing ones. Raise ``Invalid``."""
        cells, distinct = self.columns[column], self.distinct[column]
        decimal = decimal or (None if self.separator else ".")
        numbers = _parse_plain_numbers(distinct, decimal, self.separator)
        if numbers is None:
            places = dict(zip(reversed(cells), reversed(self.places), strict=True))
            records = [(places[cell], {"value": cell}) for cell in distinct]
            parse_numeric_cells(
                records, TableFile(file=self.source, decimal=decimal), self.separator, key, []
            )
            for place, row in records:
                if not (isinstance(row["value"], int | float) and abs(row["value"]) < 1e300):
                    got = f"{self.source}, {place}, column {column!r}: got {format_for_error(row['value'])}"
                    raise invalid(key, got, "a number, or an empty cell")
            numbers = [float(row["value"]) for _, row in records]
        lookup = dict(zip(distinct, numbers, strict=True))
        return np.fromiter(map(lookup.get, cells, itertools.repeat(np.nan)), float, len(cells))


def contains_words(text: str, words: str) -> bool:
    """Return whether ``words`` stand in ``text``, as "Flat 1" does in "Flat 1 (kWh)" but not in "Flat 10"."""
    return bool(re.search(rf"(?<!\w){re.escape(normalise_name(words))}(?!\w)", normalise_name(text)))


def _parse_plain_numbers(cells: Sequence[str], decimal: str | None, separator: str) -> list[float] | None:
    """Parse numbers quickly if they are only digits, signs and a certain decimal mark. Else return None."""
    text = " ".join(cells)
    mark = "," if "," in text else "."
    if decimal is None and (mark not in text or (mark == "." and separator != ";")):
        decimal = mark
    certain = decimal == mark if decimal else any(possible_decimal_marks(cell) == mark for cell in cells)
    if certain and not re.search(f"[^-0-9 {mark}]", text) and max(map(len, cells), default=0) < 100:
        with contextlib.suppress(ValueError):
            numbers = list(map(float, text.replace(",", ".").split()))
            return numbers if len(numbers) == len(cells) else None
    return None


def _parse_sample(cell: str) -> WrittenTime | None:
    for day_first in () if re.fullmatch(r"-?\d{0,9}([.,]\d*)?", cell) else (True, False):
        with contextlib.suppress(TimeError):
            return parse_time(RANGE_SEPARATOR.split(cell)[0], day_first=day_first)
    return None


def load_series_table(file: TableFile, folder: Path, key: str, notes: list[str]) -> SeriesTable:
    """Read a CSV file or a workbook. Raise ``Invalid`` if it is unreadable or has no header or no data."""
    with locate_file_errors(file, key):
        text = load_table_text(folder / file.file, notes, file.encoding, file.sheet)
        rows, separator = split_table(text)
    if len(rows) < 2 or not any(cells[1:] for _, cells in rows):
        raise invalid(key, f"{file.file}: has no data", "a header of at least 2 columns, and rows below it")
    top, first = _find_header(rows)
    if first == 0:
        refuse_daily_rows(key, file.file, (cells for _, cells in rows))
        got = f"{file.file}: begins with {format_name_list(rows[0][1])}"
        raise invalid(key, got, "a header such as time,value")
    header = rows[top][1]
    if text.startswith('"') and separator in " \t" and {len(x) for _, x in rows[first:]} == {len(header) + 1}:
        header = ["", *header]  # R's write.table has no heading above the row names
    body = [row for row in rows[first:] if row[1] != header]
    flat: list[str] = []
    for line, cells in body:
        if any(cells[len(header) :]):
            refuse_daily_rows(key, file.file, (cells for _, cells in rows[first:]))
            got = f"{file.file}: line {line}: got {len(cells)} cells under {len(header)} names"
            raise invalid(key, got, "one table, with a heading for each column")
        flat += cells[: len(header)] + [""] * (len(header) - len(cells))
    counts, seen, names = Counter(header), Counter[str](), []
    for k, name in enumerate(header):
        seen[name] += 1
        names.append(f"Unnamed: {k}" if not name else f"{name} #{seen[name]}" if counts[name] > 1 else name)
    between = itertools.zip_longest(*(cells for _, cells in rows[top + 1 : first]), fillvalue="")
    above = text.split("\n", rows[top][0])[: rows[top][0] - 1]
    return SeriesTable(
        file.file,
        {name: tuple(flat[k :: len(names)]) for k, name in enumerate(names)},
        [f"line {line}" for line, _ in body],
        separator,
        [*(cells for _, cells in rows[:top]), *([line] for line in above if line.startswith("#"))],
        dict(zip(names, map(" ".join, between), strict=False)),
    )


def refuse_daily_rows(key: str, source: str, rows: Iterable[Sequence[str]]) -> None:
    """Raise ``Invalid`` if an unreadable table's rows hold a number for each hour, but no clock times."""
    wide = [x for x in itertools.islice(rows, 20) if sum(map(bool, map(possible_decimal_marks, x))) >= 23]
    if wide and not any(time and time.seconds for x in wide for time in map(_parse_sample, x[:5])):
        raise invalid(
            key,
            f"{source}: seems to have one row per day, as NEM12 files do, which is not supported",
            "one row per interval; reshape it, for example with pandas.melt, into the columns start,kWh with "
            "rows such as 2027-01-05 18:30,0.25, and keep imports and exports apart",
        )


def _find_header(rows: Rows) -> tuple[int, int]:
    """Return the indices of the header and of the first row of data, which is 0 if there is no header."""

    def find_time(k: int) -> int | None:
        return next((n for n, cell in enumerate(rows[k][1]) if _parse_sample(cell)), None)

    def find_filled(k: int) -> set[int]:
        return {n for n, cell in enumerate(rows[k][1]) if cell}

    numbered = (
        k
        for k, (_, cells) in enumerate(rows)
        if any(possible_decimal_marks(cell) and not _parse_sample(cell) for cell in cells)
    )
    candidates = itertools.chain(itertools.islice(numbered, 100), range(1, min(len(rows), 100)))
    if (first := next((k for k in candidates if find_time(k) is not None), None)) is None:
        return 0, 1
    timed = 1
    for k in range(first + 1, min(first + 30, len(rows) - 1)):
        words = len(find_filled(k)) > 1 and not any(map(possible_decimal_marks, rows[k][1]))
        if find_time(k) is not None:
            if (timed := timed + 1) > _SMALL_TABLE_ROWS:
                break
        elif words and find_time(k + 1) is not None and all(rows[k][1] != x for _, x in rows[:first]):
            first, timed = k + 1, 0
    column = find_time(first) or 0
    while first and _parse_sample("".join(rows[first - 1][1][column : column + 1])):
        first -= 1  # a row without a value
    top = max(first - 1, 0)
    # Pass a row of units, or a lone remark, below the header.
    while top and len(find_filled(top - 1)) > 1 and find_filled(top) - {column} <= find_filled(top - 1):
        cell = "".join(rows[top][1][column : column + 1])
        others = [rows[top][1][n].strip("()[]") for n in find_filled(top) - {column}]
        units = len(others) > 1 and all(map(parse_power_unit, others))
        if len(find_filled(top)) > 1 and not (units or SUBHEADING_PATTERN.fullmatch(cell)):
            break
        top -= 1
    return top, first


def drop_footer(table: SeriesTable, notes: list[str]) -> SeriesTable:
    """Return the table without the totals and footnotes below its data."""
    count = len(table.places)
    while count > 1:
        first, *rest = (cells[count - 1] for cells in table.columns.values())
        timeless = table.times and not any(re.search(r"\d", table.columns[x][count - 1]) for x in table.times)
        labelled = SUMMARY_LABEL_PATTERN.fullmatch(first) or (first[:1].isalpha() and not any(rest))
        if not (labelled or (timeless and len(table.places) - count < _SUMMARY_ROWS)):
            break
        count -= 1
        notes.append(f"{table.source}: {table.places[count]} is left out")
    return table if count == len(table.places) else table.take_rows(range(count))
