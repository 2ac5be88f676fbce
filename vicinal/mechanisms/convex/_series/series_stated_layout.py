"""Find the table of a series in its file by the headings that the keys ``time`` and ``column`` state."""

import itertools
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.convex._series.series_table import join_time_cells, try_parse_time
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import normalise_name
from vicinal.topologies._tables.table_file import find_column
from vicinal.topologies._tables.time_pattern import TimePattern

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_layout import SeriesFile
    from vicinal.mechanisms.convex._series.series_options import SeriesOptions
    from vicinal.mechanisms.convex._series.series_table import SeriesTable

# The header is sought among so many rows. The number is arbitrary, and far above any export's titles.
_HEADER_SEARCH_ROWS = 200


def find_possible_headers(key: str, file: SeriesFile, options: SeriesOptions) -> dict[int, list[str]]:
    """Return index -> names for each row that holds the headings of the times, or raise ``Invalid``."""
    wanted = set(map(normalise_name, (*options.time_headings, *options.end_headings)))
    count = min(len(file.rows) - 1, _HEADER_SEARCH_ROWS)
    rows = {k: file.name_columns(k, k + 1) for k in range(count)}
    headers = {k: names for k, names in rows.items() if wanted <= set(map(normalise_name, names))}
    if headers:
        return headers
    likeliest = max(
        rows,
        key=lambda k: (len(wanted & set(map(normalise_name, rows[k]))), _count_headings(file.rows[k][1])),
    )
    names = rows[likeliest]
    missing = wanted - set(map(normalise_name, names))
    heading = next(x for x in (*options.time_headings, *options.end_headings) if normalise_name(x) in missing)
    searched = f" in its first {count} rows" if count == _HEADER_SEARCH_ROWS else ""
    raise invalid(
        f"{key}.{'time' if heading in options.time_headings else 'time_end'}",
        f"{file.source} has no column {format_for_error(heading)}{searched}",
        f"one of {format_name_list(names)}{did_you_mean(heading, names)}",
    )


def _count_headings(row: Sequence[str]) -> int:
    return sum(bool(cell) and not _is_time_or_number(cell) for cell in row)


def _is_time_or_number(cell: str) -> bool:
    return bool(possible_decimal_marks(cell) or try_parse_time(cell))


def choose_header(headers: Mapping[int, Sequence[str]], column: str | None, row_count: int) -> int:
    """Return the possible header that also has the column of values. Of several, return the longest table's.

    A title such as "Start;2027-01-05", or a summary above the table, can hold the heading of the times too.
    """
    wanted = normalise_name(column or "")

    def rank(top: int) -> tuple[bool, bool, bool, int]:
        names = list(map(normalise_name, headers[top]))
        has_part = any(wanted in name for name in names)
        end = next((k for k in headers if k > top and headers[k] != headers[top]), row_count)
        return wanted not in names, not has_part, any(map(_is_time_or_number, headers[top])), top - end

    return min(headers, key=rank)


def cut_stated_table(
    key: str, file: SeriesFile, top: int, options: SeriesOptions, notes: list[str]
) -> SeriesTable:
    """Return the table below the header ``top``, from its first row with a time to its last."""
    names = file.name_columns(top, top + 1)
    time_columns = [names.index(find_column(name, names, f"{key}.time")) for name in options.time_headings]
    pattern = TimePattern(options.time_format) if options.time_format else None

    def is_remark(k: int) -> bool:
        """A time that cannot be read, but begins with a digit, is an error and no remark."""
        row = file.rows[k][1]
        cells = [row[n] if n < len(row) else "" for n in time_columns]
        text = join_time_cells(cells, has_pattern=pattern is not None)
        return not (text[:1].isdigit() or (pattern.match(text) if pattern else try_parse_time(text)))

    below = range(top + 1, len(file.rows))
    first = next(itertools.filterfalse(is_remark, below), below[0])
    last = next(itertools.filterfalse(is_remark, reversed(below)), below[-1])
    outside = file.rows[top + 1 : first] + file.rows[last + 1 :]
    if lines := [f"line {line}" for line, cells in outside if any(map(possible_decimal_marks, cells))]:
        notes.append(f"{file.source}: rows without a time are left out: {format_name_list(lines, 4)}")
    return mark_stated_times(key, file.cut_table(key, top, first, last + 1), options)


def mark_stated_times(key: str, table: SeriesTable, options: SeriesOptions) -> SeriesTable:
    """Return the table with the columns of ``time`` and ``time_end`` as its only times."""
    names = list(table.columns)
    return replace(
        table,
        stated_start=tuple(find_column(name, names, f"{key}.time") for name in options.time_headings),
        stated_end=tuple(find_column(name, names, f"{key}.time_end") for name in options.end_headings),
    )
