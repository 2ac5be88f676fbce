"""Tell by its numbers whether a row of a table of agents is an agent, or sums up the rows above it."""

import contextlib
import math
import statistics
from collections.abc import Iterator, Mapping, Sequence

from vicinal.interface.errors import invalid
from vicinal.topologies._files.number_formats import parse_number

Row = Mapping[str, object]

_ROUNDING = 0.02  # A spreadsheet saves a summary as it displays it. The share is arbitrary.
_MIN_SUMMED_ROWS = 3  # the third of 1, 2, 3 is a sum by chance


def require_summary(
    place: str, label: str, row: Row, above: Sequence[Row], group_start: int, key: str
) -> None:
    """Raise ``Invalid`` unless a row that is called "Total" or the like has sums or means, or medians if it
    is called so. They may be those of all rows above it, or of those from ``group_start`` on.
    """
    fits, wanted = (_is_median, "medians") if "median" in label.lower() else (_sums_up, "sums or means")
    for start in (group_start, 0):
        rows = [*above[start:], row]
        for mark in _list_decimal_marks(row):
            if all(others and fits(last, others) for *others, last in _list_numeric_columns(rows, mark)):
                return
    got = f"{place} is named like a total, but does not have the {wanted} of the rows above it"
    raise invalid(
        key, got, "no such row if it is a total; if it is an agent, another name, or a graph with it"
    )


def refuse_unlabelled_sums(place: str, rows: Sequence[Row], key: str) -> None:
    """Raise ``Invalid`` if the last row has the sums of all columns, in a way that is hardly by chance."""
    if len(rows) <= _MIN_SUMMED_ROWS:
        return
    for mark in _list_decimal_marks(rows[-1]):
        are_sums = all(_is_sum(last, x) for *x, last in _list_numeric_columns(rows, mark))
        if are_sums and sum(map(_ends_with_leap, _list_numeric_columns(rows, mark))) > 1:
            got = f"{place} can be an agent, or the sums of the rows above it"
            raise invalid(key, got, 'the name "Total" for sums, or that agent higher up')


def _ends_with_leap(column: Sequence[float]) -> bool:
    """Does the last number exceed the others, without just counting on? 0, 1, 2, 3 ends with its sum."""
    *above, last = column
    counts_on = all(math.isclose(number * len(above), k * last) for k, number in enumerate(above))
    return not counts_on and last > max(above)


def _sums_up(number: float, others: Sequence[float]) -> bool:
    return any(_is_sum(number * k, others, _ROUNDING) for k in (1, len(others)))


def _is_median(number: float, others: Sequence[float]) -> bool:
    return math.isclose(number, statistics.median(others), rel_tol=_ROUNDING)


def _is_sum(number: float, terms: Sequence[float], tolerance: float = 1e-9) -> bool:
    noise = 1e-12 * sum(map(abs, terms))  # decimals that cancel do not add up to exactly 0
    return math.isclose(number, sum(terms), rel_tol=tolerance, abs_tol=noise)


def _list_decimal_marks(row: Row) -> str:
    """Return the decimal marks with which a row has the most numbers."""
    counts = {mark: len(_parse_numbers(list(row.values()), mark)) for mark in ".,"}
    return "".join(mark for mark, count in counts.items() if count == max(counts.values()))


def _list_numeric_columns(rows: Sequence[Row], mark: str) -> Iterator[list[float]]:
    """Yield the numbers of each column in which the last row has one, with this decimal mark."""
    names = [name for name, cell in rows[-1].items() if _parse_numbers([cell], mark)]
    for name in names:
        yield _parse_numbers([row.get(name) for row in rows], mark)


def _parse_numbers(cells: Sequence[object], mark: str) -> list[float]:
    numbers = []
    for cell in cells:
        with contextlib.suppress(ValueError):
            numbers.append(parse_number(str(cell), mark))
    return numbers
