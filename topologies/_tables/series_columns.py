"""Choose the column of a series' values, and find the zone that its table states."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Literal

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.topologies._files.table_loading import index_by_normalised_name, normalise_name
from vicinal.topologies._tables.series_table import contains_words, refuse_daily_rows
from vicinal.topologies._tables.table_file import find_column
from vicinal.topologies._tables.time_zones import parse_zone, zone_in_heading, zone_in_text
from vicinal.topologies._tables.units import parse_price_unit, unit_in_heading

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from datetime import tzinfo

    from vicinal.topologies._tables.series_table import SeriesTable

Quantity = Literal["price", "power", "other"]
# Values that rise so often, and never fall, resemble a meter's running total.
MIN_TOTAL_RISES = 12
# What may follow a name in a heading: the number of a repeated heading, a remark in brackets, or a unit.
_AFTER_NAME = re.compile(r" #\d+$| *[(\[\uff08][^(\[\uff08]*$|[ _,-]+(in )?[km]?wh?$", re.I)
# SMARD's exports are in German time, but do not say so.
_SMARD_HEADING = re.compile(r"€/MWh\].*(auflösungen|resolutions)|(Deutschland|Germany)/Luxemb", re.I)


def group_by_agent(texts: Iterable[str], names: Mapping[str, str]) -> dict[str, list[str]]:
    """Return agent -> the headings or cells that are named after it. ``names`` maps ids to written names."""
    exact = {agent: agent for agent in names} | {name: agent for agent, name in names.items()}
    folded = index_by_normalised_name(exact.items())
    groups: dict[str, list[str]] = {}
    for text in texts:
        rest, count = text, 1
        while count and not (agent := exact.get(rest) or folded.get(normalise_name(rest))):
            rest, count = _AFTER_NAME.subn("", rest, count=1)
        if agent:
            groups.setdefault(agent, []).append(text)
    return groups


def find_agent_rows(table: SeriesTable, names: Mapping[str, str]) -> tuple[str, dict[str, list[str]]]:
    """Return the column that tells apart the agents in a table that repeats its times for each, and agent ->
    its cells in that column. The column is "" if there is none.
    """
    for name, cells in table.labels.items():
        groups = (
            group_by_agent(cells, names)
            if table.time_indices.max(initial=0) + 1 < 0.75 * len(table.places)
            else {}
        )
        if len(groups) > 1:
            return name, groups
    return "", {}


def find_named_column(key: str, table: SeriesTable, name: str) -> str:
    """Return the column whose heading is ``name``, with or without a unit, or else contains it."""
    header = [each for each in table.columns if each not in table.times]
    found = [name] if name in header else group_by_agent(header, {name: name}).get(name)
    found = found or [each for each in header if contains_words(each, name)]
    # "Flat 1" is no part of "Flat 10".
    part = re.compile(rf"(?<!\d(?=\d)){re.escape(normalise_name(name))}(?!(?<=\d)\d)")
    found = found or [each for each in header if part.search(normalise_name(each))]
    return found[0] if len(found) == 1 else find_column(name, header, f"{key}.column")


def find_default_column(
    key: str, table: SeriesTable, quantity: Quantity, owner: str, named: Mapping[str, list[str]]
) -> str:
    """Return the column that is named after ``owner``, or else the only one with numbers.

    Args:
        owner: the written name of the agent or limit, or "".
        named: the written name of each agent that has columns -> these columns.
    """
    numeric, own = table.numeric, named.get(owner, [])
    if len(own) > 1 and not any(re.search(r" #\d+$", each) for each in own):
        own = [each for each in own if each in numeric] or own
    found = own or numeric
    if len(found) > 1 and quantity == "price":
        found = [each for each in found if parse_price_unit(unit_in_heading(each))]
    if own and len(found) == 1:
        return found[0]
    whose = next((name for name, columns in named.items() if found and found[0] in columns), "")
    empty = [x for x, cells in table.distinct.items() if owner and not cells and contains_words(x, owner)]
    if len(found) == 1 and not whose:
        return empty[0] if empty and not contains_words(found[0], owner) else found[0]
    if not named:
        refuse_daily_rows(key, table.source, zip(*table.columns.values(), strict=True))
    got = f"{len(numeric) or 'no'} columns hold numbers"
    if own or whose:
        got = f"{len(own) or 'no'} columns are named after {format_for_error(owner)}"
    offered = own or numeric or list(table.columns)
    usable = [x for x in offered if quantity != "power" or not _only_rises(table.distinct[x])]
    choices = format_name_list(usable or offered)
    if quantity == "power" and numeric[1:] and not whose:
        choices += "; a meter with day and night columns needs a load for each"
    raise invalid(key, f"{table.source}: {got}", f"{key}.column, one of {choices}")


def _only_rises(cells: Sequence[str]) -> bool:
    """Return whether the different cells of a column are a meter's running total."""
    numbers = (x.replace(",", ".") for x in cells if re.fullmatch(r"\d+([.,]\d*)?", x))
    return len(values := list(map(float, numbers))) > MIN_TOTAL_RISES and values == sorted(values)


def find_heading_zone(table: SeriesTable, times: Sequence[str]) -> tzinfo | None:
    """Return the zone that a data frame has, or that the headings name or imply, or None."""
    zone = table.zone or next(filter(None, map(zone_in_heading, times)), None)
    return zone or (parse_zone("CET") if _SMARD_HEADING.search("\n".join(table.columns)) else None)


def find_zone_column(table: SeriesTable) -> str | None:
    """Return the column whose cells are all time zones, or None."""
    return next((name for name, cells in table.labels.items() if all(map(_is_zone, cells))), None)


def _is_zone(cell: str) -> bool:
    return bool(re.fullmatch(r"[-+]\d\d:\d\d", cell) or (zone_in_text(cell) and parse_zone(cell)))


def find_other_zone(table: SeriesTable, times: Sequence[str]) -> tzinfo | None:
    """Return the one zone that a word of a heading, a column of zones or the titles name, or None."""
    column = find_zone_column(table)
    for zones in (
        {zone_in_text(f"{name} {table.subheadings.get(name, '')}") for name in times},
        {parse_zone(cell) for cell in table.labels.get(column or "", ())},
        {zone_in_text(" ".join(row)) for row in table.titles},
    ):
        if len(zones := zones - {None}) == 1:
            return zones.pop()
    return None
