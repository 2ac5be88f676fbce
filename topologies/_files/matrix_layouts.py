"""Find the names and the cells of an adjacency matrix, however its rows and columns are labelled."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from vicinal.topologies._files.edge_lists import NUMBER_PATTERN, is_number

if TYPE_CHECKING:
    from vicinal.topologies._files.cells import Rows

MAX_EXTRA_MATRIX_ROWS = 20  # extra rows allowed in a matrix, for titles, totals and remarks
MATRIX_MARKS = {"", "-", "x", "X"}  # what people write by hand for an edge, or for none
TRUTH_VALUES = {"true", "false"}
MISSING_ENTRIES = {"inf", "+inf", "infinity", "∞", "nan", "na"}  # as in a table of distances
FRACTION_PATTERN = re.compile(r"[-+]?\d+/\d+")


class MatrixLayout(NamedTuple):
    """The names of a matrix's columns, and the line, name and entries of each of its rows."""

    columns: list[str]
    body: list[tuple[int, str, list[str]]]


def is_matrix_entry(cell: str) -> bool:
    """Return whether a cell can say if there is an edge."""
    word = cell.casefold()
    is_word = cell in MATRIX_MARKS or word in TRUTH_VALUES or word in MISSING_ENTRIES
    return is_word or bool(NUMBER_PATTERN.match(cell) or FRACTION_PATTERN.fullmatch(cell))


def denotes_edge(entry: str) -> bool:
    """Return whether an entry of a matrix is neither empty, false, missing nor any spelling of zero."""
    word = unicodedata.normalize("NFKC", entry).casefold()  # full-width digits
    return word != "false" and word not in MISSING_ENTRIES and bool(word.partition("/")[0].strip("+-0.,e"))


def number_rows_and_columns(rows: Rows) -> MatrixLayout:
    """Return a matrix without names, whose nodes are 1, 2, ..."""
    names = [str(k) for k in range(1, len(rows) + 1)]
    return MatrixLayout(names, [(k, name, cells) for name, (k, cells) in zip(names, rows, strict=True)])


def is_square_of_entries(rows: Rows, size: int) -> bool:
    """Return whether there are ``size`` rows, each with that many entries of a matrix."""
    return len(rows) == size and all(
        len(cells) == size and all(map(is_matrix_entry, cells)) for _, cells in rows
    )


def find_labelled_matrix(rows: Rows) -> MatrixLayout | None:
    """Return the matrix in the last rows, if it is complete and its rows or its columns have names."""
    if len(rows) > len(rows[-1][1]) + MAX_EXTRA_MATRIX_ROWS or is_square_of_entries(rows, len(rows)):
        return None
    return _find_matrix_below_names(rows) or _find_matrix_with_row_names(rows)


def _find_matrix_with_row_names(rows: Rows) -> MatrixLayout | None:
    """Find a matrix under no header, as from ``to_csv(header=False)``, or under any number of headers."""
    size = len(rows[-1][1]) - 1
    if size < 2:
        return None
    above, below = rows[:-size], rows[-size:]
    names = [cells[0] for _, cells in below]
    if not (_are_distinct_names(names) and is_square_of_entries([(k, row[1:]) for k, row in below], size)):
        return None
    body = [(k, cells[0], cells[1:]) for k, cells in below]
    for _, cells in reversed(above):
        has_corner = len(cells) == size + 1 and not is_number(cells[0])
        if (has_corner or len(cells) == size) and set(cells[-size:]) == set(names):
            return MatrixLayout(cells[-size:], body)
    has_only_titles = all(sum(map(bool, cells)) == 1 for _, cells in above)
    may_end_in_separator = all(map(is_number, names)) and not any(cells[-1] for _, cells in below)
    return MatrixLayout(names, body) if has_only_titles and not may_end_in_separator else None


def _find_matrix_below_names(rows: Rows) -> MatrixLayout | None:
    """Find a matrix whose rows have no names, as from ``to_csv(index=False)``."""
    size = len(rows[-1][1])
    if not (2 <= size < len(rows) and is_square_of_entries(rows[-size:], size)):
        return None
    *above, (_, names) = rows[:-size]
    if len(names) != size or not _are_distinct_names(names):
        return None
    if any(all(map(is_matrix_entry, cells)) for _, cells in above):
        return None
    return MatrixLayout(names, [(k, name, row) for name, (k, row) in zip(names, rows[-size:], strict=True)])


def find_flawed_matrix(rows: Rows) -> MatrixLayout | None:
    """Return a table that has words as the names of only its columns or only its rows, whatever its entries
    are, so that an error can name the wrong entry.
    """
    first_row = rows[0][1]
    first_column = [cells[0] for _, cells in rows]
    if len(rows) == len(first_row) + 1 and not any(map(is_matrix_entry, first_row)):
        names, entries = first_row, rows[1:]
    elif len(rows) + 1 == len(first_row) and not any(map(is_matrix_entry, first_column)):
        names, entries = first_column, [(k, cells[1:]) for k, cells in rows]
    else:
        return None
    return MatrixLayout(names, [(k, name, row) for name, (k, row) in zip(names, entries, strict=True)])


def _are_distinct_names(names: Sequence[str]) -> bool:
    return all(names) and len(set(names)) == len(names)
