"""Find the unit of a series, and convert its values to the scenario's units."""

from __future__ import annotations

import re
from array import array
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.interface.errors import Invalid, format_for_error, format_got, format_name_list, invalid
from vicinal.mechanisms.convex._series.series_columns import MIN_TOTAL_RISES
from vicinal.mechanisms.convex._series.series_registers import suggest_where
from vicinal.mechanisms.convex._series.series_unit_clues import (
    HEADING,
    UnitClue,
    drop_sizes,
    find_unit_clues,
    has_size,
    list_unit_columns,
)
from vicinal.topologies._tables.units import (
    parse_power_unit,
    parse_price_unit,
    respell_units,
    unit_in_heading,
)

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.convex._series.series_columns import Quantity
    from vicinal.mechanisms.convex._series.series_options import SeriesOptions
    from vicinal.mechanisms.convex._series.series_table import SeriesColumn, SeriesTable
    from vicinal.mechanisms.convex._series.time_series import TimeSeries

# A symbol in brackets, a ratio, a currency, or a unit that is not converted.
_UNIT_LIKE = re.compile(
    r"[(\[\uff08][^\s)\]\uff09]{1,3}[)\]\uff09]|[/€$£¢]|[kmgt]wh|(?<![a-z])([kmgt]?(wh?|var?h?)|[kmg]j|btu|therms?|amps?"
    r"|eur|usd|gbp|p|c|ct|cents?|pence|[öø]re)(?![a-z])",
    re.I,
)
_WATT_HOURS = {"Wh": 1, "kWh": 1000, "MWh": 1_000_000}
# The usual sizes of a price per kWh and of an agent's power in kW.
_USUAL_SIZES = {"price": (0.002, 3.0), "power": (0.005, 50.0)}


class ChosenUnit(NamedTuple):
    """The unit to convert from, which is "" if nothing is converted.

    Attributes:
        remark: where a doubtful unit stands, or how to change an assumed one. It may be "".
    """

    name: str
    remark: str = ""

    @property
    def is_energy(self) -> bool:
        """Whether it is a unit of energy, such as kWh."""
        parsed = parse_power_unit(self.name)
        return parsed is not None and parsed[1]


def choose_unit(
    key: str, options: SeriesOptions, quantity: Quantity, column: SeriesColumn, notes: list[str]
) -> ChosenUnit:
    """Return the unit of a column, or raise ``Invalid``."""
    table = column.table
    if unit := _find_unit_in_key_or_heading(key, options, quantity, column, notes):
        may_be_size = quantity == "power" and not options.unit and has_size(drop_sizes(column.name))
        return ChosenUnit(unit, "from a size in the heading; unit changes it" if may_be_size else "")
    if quantity == "other":
        return ChosenUnit("")
    parse = parse_price_unit if quantity == "price" else parse_power_unit
    has_large_values = _measure_size(column.numbers, options, quantity) > _USUAL_SIZES[quantity][1]
    clue = _choose_clue(find_unit_clues(table, column.name, parse, has_large_values=has_large_values))
    # Prices that are too large to be per kWh have some other unit, so even a doubtful clue is the likeliest.
    needs_unit = quantity == "price" and has_large_values
    if clue is None:
        return ChosenUnit("")
    if not (clue.applies or needs_unit):
        return ChosenUnit("", f'if {clue.place} gives the unit, set unit = "{clue.units[0]}"')
    unit = " and ".join(clue.units)
    if options.time and clue.place != HEADING:
        advice = f'if that is their unit, add unit = "{clue.units[0]}"'
        notes.append(
            f"{table.source}: {clue.place} says {unit}, which is not read, because time is given; {advice}"
        )
    elif len(clue.units) > 1:
        raise _explain_mixed_units(key, options, table, clue.column)
    elif abs(options.scale) == 1:
        return ChosenUnit(unit, f"from {clue.place}")
    else:
        # Version 0.3 overlooked such units, so a scenario may make up for them with its scale.
        notes.append(
            f"{table.source}: {clue.place} says {unit}, but scale = {options.scale:g} is assumed to convert "
            f'that; if it does not, add unit = "{unit}"'
        )
    return ChosenUnit("", "unit changes it")


def _choose_clue(clues: Iterable[UnitClue]) -> UnitClue | None:
    """Return the first clue that applies, or else the first one. A wide table has many, so stop early."""
    doubtful = None
    for clue in clues:
        if clue.applies:
            return clue
        doubtful = doubtful or clue
    return doubtful


def _find_unit_in_key_or_heading(
    key: str, options: SeriesOptions, quantity: Quantity, column: SeriesColumn, notes: list[str]
) -> str:
    source, heading = column.table.source, drop_sizes(column.name)
    if options.unit and (options.time or has_size(column.name)):
        unit = check_unit(key, options, quantity, source, "")
        if _contradicts(unit, heading) and not has_size(heading):
            notes.append(f"{source}: the column {column.name!r} is read as {unit}, because unit says so")
        return unit
    unit = check_unit(key, options, quantity, source, heading)
    if unit and not options.unit and abs(options.scale) == 1:
        return check_unit(key, options, quantity, source, respell_units(heading))
    return unit


def describe_unit(
    unit: ChosenUnit, options: SeriesOptions, quantity: Quantity, lengths: NDArray[np.float64]
) -> str:
    """Return the part of a file's notice that names the unit of rows that last ``lengths`` seconds."""
    if unit.name:
        return f"unit {unit.name} ({unit.remark})" if unit.remark else f"unit {unit.name}"
    if quantity == "other":
        return ""
    alternative = unit.remark or _describe_alternative(options, quantity, lengths)
    return f"unit {_name_own_unit(options, quantity)} (assumed; {alternative})"


def _name_own_unit(options: SeriesOptions, quantity: Quantity) -> str:
    return f"per {options.per}" if quantity == "price" else options.per[:-1]


def _describe_alternative(options: SeriesOptions, quantity: Quantity, lengths: NDArray[np.float64]) -> str:
    """Return the likeliest other reading of a column whose unit is assumed, with its key."""
    if quantity == "price":
        return 'unit = "EUR/MWh" or "ct/kWh" changes it'
    if (step := np.median(lengths)) != 3600:
        return f'unit = "{options.per}" gives {3600 / step:.3g} times as much'
    return "unit changes it"


def _explain_mixed_units(key: str, options: SeriesOptions, table: SeriesTable, name: str) -> Invalid:
    cells = table.labels[name]
    rows = [table.columns[name].index(cell) for cell in cells]
    got = f"{table.source}: the column {name!r} has the units {format_name_list(cells)}"
    return invalid(key, got, f"one unit; {suggest_where(key, table, options.where, rows)}")


def _measure_size(numbers: NDArray[np.float64], options: SeriesOptions, quantity: Quantity) -> float:
    """Return the mean size of the numbers other than zero, in kW or per kWh if they are not converted."""
    kilowatt_hours = _WATT_HOURS[options.per] / 1000
    size = _find_mean_size(numbers)
    return size / kilowatt_hours if quantity == "price" else size * kilowatt_hours


def _find_mean_size(numbers: NDArray[np.float64]) -> float:
    sizes = np.abs(numbers[~np.isnan(numbers)])
    return float(sizes.sum() / max(np.count_nonzero(sizes), 1))


def describe_doubts(
    options: SeriesOptions, quantity: Quantity, column: SeriesColumn, agent: str
) -> list[str]:
    """Return a notice if a unit seems to be stated that is not known, or if the values have an unusual size.
    The column's unit was assumed, and ``agent`` is the written name of its owner or "".
    """
    table = column.table
    unknown = [column.name] if _UNIT_LIKE.search(column.name.replace(agent, "")) else []
    unknown += filter(_UNIT_LIKE.search, [table.subheadings.get(column.name, "")])
    if not options.time:
        unknown += [table.labels[name][0] for name in list_unit_columns(table, column.name)]
    doubts = [f"{text.strip()!r} seems to state an unknown unit" for text in unknown[:1]]
    size = _measure_size(column.numbers, options, quantity)
    low, high = _USUAL_SIZES[quantity]
    if size and (quantity == "price" or agent) and not low <= size <= high:
        doubts.append(f"values around {_find_mean_size(column.numbers):.4g} are unusual")
    if not doubts:
        return []
    examples = '"EUR/MWh" or "ct/kWh"' if quantity == "price" else '"W" or "Wh"'
    note = (
        f"{table.source}: the column {column.name!r} is read as {_name_own_unit(options, quantity)}, but "
        f"{' and '.join(doubts)}, so bills may be far off; set its true unit, such as unit = {examples}, or "
        "convert it with scale"
    )
    return [note]


def check_unit(key: str, options: SeriesOptions, quantity: Quantity, source: str, heading: str) -> str:
    """Return the unit that the key ``unit`` or a column's heading gives, or "". Raise ``Invalid`` if they
    disagree, or if the unit does not measure the quantity.
    """
    unit = options.unit or unit_in_heading(heading)
    if not unit or (quantity == "other" and options.unit is None):
        return ""
    if not {"price": parse_price_unit(unit), "power": parse_power_unit(unit), "other": None}[quantity]:
        expected = {"price": "a price such as EUR/MWh", "power": "W, kW, MW, Wh, kWh or MWh"}
        got = format_got(options.unit or heading)
        raise invalid(f"{key}.unit", got, expected.get(quantity, "no unit"))
    if _contradicts(unit, heading):
        got = f"got {format_for_error(unit)}, but {source} has {format_for_error(heading)}"
        expected_unit = (
            f"the column's own unit; {key}.per sets the unit to convert to, and with {key}.time, "
            "unit outranks the heading"
        )
        raise invalid(f"{key}.unit", got, expected_unit)
    return unit


def _contradicts(unit: str, heading: str) -> bool:
    written = unit_in_heading(heading)
    meaning = parse_price_unit(written), parse_power_unit(written)
    return meaning not in ((parse_price_unit(unit), parse_power_unit(unit)), (None, None))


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
        if (options.scale, options.added_constant) != (1.0, 0.0):
            values = options.scale * values + options.added_constant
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
    remedy = "if they are readings, replace each by the next one minus itself"
    if high and not options.unit and unit_in_heading(drop_sizes(column)).lower().endswith("wh"):
        confirm = f"if they are not, {key}.unit confirms that"
        raise invalid(key, got, f"the energy used during each row; {remedy}; {confirm}")
    if options.file and np.count_nonzero(rises) >= (3 if high else MIN_TOTAL_RISES):
        notes.append(f"{got}, but each value is read as the use during its row; {remedy}")
