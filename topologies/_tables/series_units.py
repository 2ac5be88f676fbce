"""Find the unit of a series, and convert its values to the scenario's units."""

from __future__ import annotations

import itertools
import re
from array import array
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._tables.series_columns import MIN_TOTAL_RISES
from vicinal.topologies._tables.series_registers import suggest_where
from vicinal.topologies._tables.units import (
    parse_power_unit,
    parse_price_unit,
    respell_units,
    unit_in_heading,
    unit_in_text,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from numpy.typing import NDArray

    from vicinal.topologies._tables.series_columns import Quantity
    from vicinal.topologies._tables.series_options import SeriesOptions
    from vicinal.topologies._tables.series_table import SeriesTable
    from vicinal.topologies._tables.time_series import TimeSeries

# An amount such as "11 kW" describes the customer, and does not state the unit of the table.
_AMOUNT = re.compile(r"\d ?(\S+/)?[km]?wh?\b|[km]?wh?[)\]]?[:=] ?\d", re.I)
_UNIT_LIKE = re.compile(
    r"[(\[/\uff08€$£¢]|[kmgt]wh|(?<![a-z])([kmgt]?(wh?|var?h?)|[kmg]j|btu|therms?|amps?"
    r"|eur|usd|gbp|p|c|ct|cents?|pence|[öø]re)(?![a-z])",
    re.I,
)
_UNIT_HEADING = re.compile(r"\b(units?|uom|einheit|unit[éeà]|unidade?|eenheid|enhe[dt])\b", re.I)
_WATT_HOURS = {"Wh": 1, "kWh": 1000, "MWh": 1_000_000}
# The usual sizes of a price per kWh and of an agent's power in kW.
_USUAL_SIZES = {"price": (0.002, 3.0), "power": (0.005, 50.0)}


def choose_unit(
    key: str,
    options: SeriesOptions,
    quantity: Quantity,
    table: SeriesTable,
    column: str,
    lengths: NDArray[np.float64],
    notes: list[str],
) -> tuple[str, str]:
    """Return the unit to convert from, which may be "", and its part of the file's notice.

    Args:
        lengths: the seconds that the rows last.
    """
    unit = check_unit(key, options, quantity, table.source, column)
    if unit and not options.unit and abs(options.scale) == 1:
        unit = check_unit(key, options, quantity, table.source, respell_units(column))
    if unit or quantity == "other":
        return unit, unit and f"unit {unit}"
    unit, place = _find_stated_unit(key, options, table, column, quantity)
    if unit and abs(options.scale) == 1:
        return unit, f"unit {unit} (from {place})"
    own, effect = f"per {options.per}" if quantity == "price" else options.per[:-1], "unit changes it"
    if unit:
        # Version 0.3 overlooked such units, so a scenario may make up for them with its scale.
        notes.append(
            f"{table.source}: {place} says {unit}, but scale = {options.scale:g} is assumed to convert that; "
            f'if it does not, add unit = "{unit}"'
        )
    elif quantity == "price":
        effect = 'unit = "EUR/MWh" or "ct/kWh" changes it'
    elif (step := np.median(lengths)) != 3600:
        effect = f'unit = "{options.per}" gives {3600 / step:.3g} times as much'
    return "", f"unit {own} (assumed; {effect})"


def describe_doubts(
    options: SeriesOptions,
    quantity: Quantity,
    table: SeriesTable,
    column: str,
    agent: str,
    series: TimeSeries,
) -> list[str]:
    """Return a notice if a unit seems to be stated that is not known, or if the values have an unusual size.
    The unit of ``series`` was assumed, and ``agent`` is the written name of its owner or "".
    """
    texts = [column.replace(agent, ""), table.subheadings.get(column, "")]
    unknown = [x for x in texts if _UNIT_LIKE.search(x)]
    unknown += [cells[0] for name, cells in table.labels.items() if _UNIT_HEADING.search(name)]
    values, (low, high) = np.abs(np.asarray(series.values) - options.add), _USUAL_SIZES[quantity]
    size, kilo = values.sum() / max(np.count_nonzero(values), 1), _WATT_HOURS[options.per] / 1000
    price, doubts = (
        quantity == "price",
        [f"{x.strip()!r} seems to state an unknown unit" for x in unknown[:1]],
    )
    if size and (price or agent) and not low <= (size / kilo if price else size * kilo) <= high:
        doubts.append(f"values around {size:.4g} are unusual")
    own, examples = (
        (f"per {options.per}", '"EUR/MWh" or "ct/kWh"') if price else (options.per[:-1], '"W" or "Wh"')
    )
    note = (
        f"{table.source}: the column {column!r} is read as {own}, but {' and '.join(doubts)}, so bills may "
        f"be far off; set its true unit, such as unit = {examples}, or convert it with scale"
    )
    return [note] if doubts else []


def _find_stated_unit(
    key: str, options: SeriesOptions, table: SeriesTable, column: str, quantity: Quantity
) -> tuple[str, str]:
    """Return the unit that a table states for a column, and where it does. Both are "" if it states none."""
    parse = parse_price_unit if quantity == "price" else parse_power_unit
    for text in (column, table.subheadings.get(column, "")):
        if parse(unit := unit_in_text(text)):
            return unit, "the heading"
    header = list(table.columns) if table.labels else [column]
    position = header.index(column)
    # A column of units usually follows its values.
    for name in (*header[position:], *reversed(header[:position])):
        cells = table.labels.get(name, [])
        if cells and all(parse(unit_in_text(cell)) and not _AMOUNT.search(cell) for cell in cells):
            if len({parse(unit_in_text(cell)) for cell in cells}) > 1:
                rows = [table.columns[name].index(cell) for cell in cells]
                got = f"{table.source}: the column {name!r} has the units {format_name_list(cells)}"
                raise invalid(key, got, f"one unit; {suggest_where(key, table, options.where, rows)}")
            return unit_in_text(cells[0]), f"the column {name!r}"
    units = {parse(unit): unit for row in table.titles for unit in _units_in_title(row) if parse(unit)}
    return (units.popitem()[1], "the title") if len(units) == 1 else ("", "")


def _units_in_title(row: Sequence[str]) -> list[str]:
    cells = [cell for cell in row if cell]
    if len(cells) == 2 and possible_decimal_marks(cells[1]):
        return []  # such as "Total (kWh);3500"
    pairs = itertools.pairwise(["", *cells])
    return [
        unit_in_text(x) for before, x in pairs if not (possible_decimal_marks(before) or _AMOUNT.search(x))
    ]


def check_unit(key: str, options: SeriesOptions, quantity: Quantity, source: str, heading: str) -> str:
    """Return the unit that the key ``unit`` or a column's heading gives, or "". Raise ``Invalid`` if they
    disagree, or if the unit does not measure the quantity.
    """
    written = unit_in_heading(heading)
    unit = options.unit or written
    if not unit or (quantity == "other" and options.unit is None):
        return ""
    price, power = parse_price_unit(unit), parse_power_unit(unit)
    if not {"price": price, "power": power, "other": None}[quantity]:
        expected = {"price": "a price such as EUR/MWh", "power": "W, kW, MW, Wh, kWh or MWh"}
        got = f"got {format_for_error(options.unit or heading)}"
        raise invalid(f"{key}.unit", got, expected.get(quantity, "no unit"))
    if (parse_price_unit(written), parse_power_unit(written)) not in ((price, power), (None, None)):
        got = f"got {format_for_error(unit)}, but {source} has {format_for_error(heading)}"
        raise invalid(f"{key}.unit", got, f"the column's own unit; {key}.per sets the unit to convert to")
    return unit


def convert_values(
    series: TimeSeries, seconds: float | NDArray[np.float64], unit: str, options: SeriesOptions
) -> TimeSeries:
    """Return the series in prices per ``options.per`` or the matching powers, with ``scale`` and ``add``."""
    values, target = np.array(series.values), _WATT_HOURS[options.per]
    with np.errstate(over="ignore"):  # validation refuses infinite values
        if price := parse_price_unit(unit):
            values = values / (price / target)
        elif power := parse_power_unit(unit):
            values = (
                values * power[0] / target * (3600 / seconds) if power[1] else values / (target / power[0])
            )
        if (options.scale, options.add) != (1.0, 0.0):
            values = options.scale * values + options.add
    return replace(series, values=array("d", values.tobytes()), repeat=series.repeat or options.repeat)


def check_not_cumulative(
    key: str, options: SeriesOptions, series: TimeSeries, column: str, notes: list[str]
) -> None:
    """Refuse energies that are clearly a meter's running total, and give a notice for doubtful cases."""
    values = np.asarray(series.values)
    rises = np.diff(values)
    if len(values) < 4 or rises.min() < 0:
        return
    got = f"{series.source}: {format_for_error(column)} only rises, like the readings of a meter"
    high = values[0] > values[-1] - values[0] > 0
    if high and not options.unit and unit_in_heading(column).lower().endswith("wh"):
        raise invalid(key, got, f"the energy used during each row; {key}.unit confirms that it is")
    if options.file and np.count_nonzero(rises) >= (3 if high else MIN_TOTAL_RISES):
        notes.append(f"{got}, but each value is read as the use during its row")
