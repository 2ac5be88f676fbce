"""Find the places in which a table states a unit, and judge whether that is the unit of one column.

A unit applies if it stands in the column's heading, in a row below the headings, in a column of its own or in
a title. These do not apply:

- another column's unit, such as "Usage unit" beside "Usage" and "Demand", or the "Total (kWh)" of a summary
  above the table;
- an occasional comment, or a flag "W", unless its heading says "unit" or the values average more than 50;
- a size, as in "Wallbox 11 kW (kWh)" or "Battery 10kWh". Without another unit, "Battery 10 kWh" is read as
  kWh, like "Flat 10 kWh".

Prices above 3 are too large to be per kWh, so ``series_units.choose_unit`` gives them such a unit too.
"""

import functools
import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import SUMMARY_LABEL_PATTERN
from vicinal.topologies._tables.time_zones import split_joined_words
from vicinal.topologies._tables.units import parse_price_unit, unit_in_heading, unit_in_text

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_table import SeriesTable

HEADING = "the heading"
# An amount such as "11 kW" describes the customer, and does not state the unit of the table.
_AMOUNT = re.compile(r"\d ?(\S+/)?[km]?wh?\b|[km]?wh?[)\]]?[:=] ?\d", re.I)
# In a heading, a number with a unit is the size of a device if it is a word of its own.
_SIZE = re.compile(r"(?<![\w.,#-])\d+(?:[.,]\d+)?(?P<space> ?)(?:[^\s(\[]+/)?[km]?wh?\b", re.I)
_UNIT_WORD = re.compile(r"\b(units?|uom|\w*einheit|unit[éeà]|unidade?|\w*eenheid|\w*enhe[dt])\b", re.I)


class UnitClue(NamedTuple):
    """Units that a table states in one place.

    Attributes:
        units: the different ones. Only a ``column`` can have several.
        applies: False if they more likely belong to something else than the values.
    """

    units: Sequence[str]
    place: str
    applies: bool
    column: str = ""


def find_unit_clues(
    table: SeriesTable, column: str, parse: Callable[[str], object], *, has_large_values: bool
) -> Iterator[UnitClue]:
    """Yield the clues to a column's unit, with the nearest first.

    Args:
        parse: returns the meaning of a unit that fits the quantity, or None.
        has_large_values: whether the numbers are too large for the scenario's own unit.
    """
    without_size = _SIZE.sub(lambda size: size[0] if size["space"] else "", column)
    for text in (without_size, table.subheadings.get(column, "")):
        if parse(unit := unit_in_text(text)):
            yield UnitClue([unit], HEADING, applies=True)
    if without_size != column and parse(unit := unit_in_text(column)):
        yield UnitClue([unit], "the size in the heading", applies=False)
    unit_columns = list_unit_columns(table, column)
    for name in _list_labels_nearest_first(table, column):
        cells = table.labels[name]
        if all(parse(unit_in_text(cell)) and not _AMOUNT.search(cell) for cell in cells):
            units = {parse(unit): unit for unit in map(unit_in_text, reversed(cells))}
            applies = name in unit_columns or _holds_unannounced_units(
                table, name, column, has_large_values=has_large_values
            )
            yield UnitClue(list(units.values()), f"the column {name!r}", applies, name)
    yield from _find_title_clues(table.titles, parse)


def drop_sizes(heading: str) -> str:
    """Return a heading such as "Wallbox 11 kW (kWh)" without its sizes, if it has a unit besides them.

    Without another unit, it may be like "Flat 11 kW", whose number is a name. The "kWh" in
    "Rate 1 ct/kWh (per kWh)" is no other unit, since it is no price.
    """
    rest = _SIZE.sub("", heading)
    unit = unit_in_heading(rest)
    loses_price = parse_price_unit(unit_in_heading(heading)) and not parse_price_unit(unit)
    return rest if unit and not loses_price else heading


def has_size(heading: str) -> bool:
    """Return whether a unit in a heading follows a number, so that it may be a device's size."""
    return bool(_SIZE.search(heading))


@functools.lru_cache(maxsize=4096)
def is_unit_heading(heading: str) -> bool:
    """Return whether a heading, such as "Einheit" or "unit_of_measurement", announces units."""
    return bool(_UNIT_WORD.search(heading) or _UNIT_WORD.search(split_joined_words(heading)))


def list_unit_columns(table: SeriesTable, column: str) -> list[str]:
    """Return the columns whose headings announce units, except those of another column than this one."""
    subjects = {name: _find_subject(name) for name in table.labels if is_unit_heading(name)}
    if not any(subjects.values()):
        return list(subjects)
    column_words, quantities = _split_words(column), _list_quantities(table)
    # "Usage unit" belongs to the column "Usage", and not to "Demand".
    return [
        name for name, subject in subjects.items() if subject <= column_words or subject not in quantities
    ]


@functools.lru_cache(maxsize=4096)  # each series of a wide table looks at all its headings
def _find_subject(heading: str) -> frozenset[str]:
    """Return the words of a heading such as "Usage unit" that say what the units belong to."""
    return _split_words(_UNIT_WORD.sub("", split_joined_words(heading)))


def _list_quantities(table: SeriesTable) -> set[frozenset[str]]:
    """Return the words in the heading of each column that can have a unit."""
    names = (name for name in table.columns if name not in table.labels and name not in table.times)
    return {_split_words(name) for name in names if not _is_identifier(table.distinct[name])}


def _list_labels_nearest_first(table: SeriesTable, column: str) -> list[str]:
    """A column of units usually follows its values."""
    if not table.labels:
        return []
    header = list(table.columns)
    position = header.index(column)
    return [name for name in (*header[position:], *reversed(header[:position])) if name in table.labels]


def _holds_unannounced_units(table: SeriesTable, name: str, column: str, *, has_large_values: bool) -> bool:
    """Does the column ``name`` give the unit of ``column``, although its heading does not speak of units?"""
    # A lone W is also a phase, and a flag for a true value.
    may_be_flag = not has_large_values and table.labels[name] == ["W"]
    return not (may_be_flag or is_unit_heading(name) or _is_occasional_remark(table, name, column))


def _is_identifier(cells: Sequence[str]) -> bool:
    """Are these the different cells of a column such as "Channel", which holds only one whole number?"""
    return len(cells) == 1 and cells[0].isdigit()


@functools.lru_cache(maxsize=4096)
def _split_words(heading: str) -> frozenset[str]:
    return frozenset(re.findall(r"[^\W\d]+", split_joined_words(heading).lower()))


def _is_occasional_remark(table: SeriesTable, name: str, column: str) -> bool:
    """Is the column ``name`` empty beside most values, as comments are?

    A unit that is stated once is no comment. It stands no lower than the first value, or is a single word.
    """
    cells, values = table.columns[name], table.columns[column]
    first_value = next(k for k, value in enumerate(values) if value)
    beside_values = list(itertools.compress(cells, values))
    if any(cells[: first_value + 1]) or any(len(cell.split()) == 1 for cell in set(beside_values)):
        return False
    return 2 * sum(map(bool, beside_values)) < len(beside_values)


def _find_title_clues(titles: Sequence[Sequence[str]], parse: Callable[[str], object]) -> Iterator[UnitClue]:
    """Yield the unit of the titles if they agree on one, and then any that only heads a summary."""
    units = {}
    summary_units = []
    for row, below in itertools.zip_longest(titles, titles[1:], fillvalue=()):
        for position, unit in _find_units_in_title(row):
            if parse(unit) and _is_heading_of_summary(row, below, position):
                summary_units.append(unit)
            elif parse(unit):
                units[parse(unit)] = unit
    if len(units) == 1 and all(parse(unit) in units for unit in summary_units):
        yield UnitClue(list(units.values()), "the title", applies=True)
    for unit in summary_units:
        yield UnitClue([unit], "the summary above the table", applies=False)


def _find_units_in_title(row: Sequence[str]) -> list[tuple[int, str]]:
    """Return the position and the unit, or "", of each cell that is no part of an amount."""
    filled = [(position, cell) for position, cell in enumerate(row) if cell]
    if len(filled) == 2 and possible_decimal_marks(filled[1][1]):
        return []  # such as "Total (kWh);3500"
    return [
        (position, unit_in_text(cell))
        for (_, before), (position, cell) in itertools.pairwise([(0, ""), *filled])
        if not (possible_decimal_marks(before) or _AMOUNT.search(cell))
    ]


def _is_heading_of_summary(row: Sequence[str], below: Sequence[str], position: int) -> bool:
    """Is this cell a heading such as "Total (kWh)", in a small table that sums up the export?

    A number below it is not enough, because "Unit;kWh;kWh" may stand above "Meter;1234;5678". A row of
    two cells is a label and its value, as in "Quantity;Total energy (kWh)". A row that is labelled "Unit"
    belongs to the header.
    """
    if sum(map(bool, row)) <= 2 or is_unit_heading(row[0]):
        return False
    if position >= len(below) or not possible_decimal_marks(below[position]):
        return False
    return any(map(SUMMARY_LABEL_PATTERN.fullmatch, row[position].split()))
