"""Find the time zone that a table states for a series."""

import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from vicinal.mechanisms.convex._series.series_time_columns import names_start_or_end
from vicinal.topologies._tables.time_zones import parse_zone, zone_in_heading, zone_in_text, zone_of_lone_time

if TYPE_CHECKING:
    from datetime import tzinfo

    from vicinal.mechanisms.convex._series.series_table import SeriesTable

_SMARD_HEADING = re.compile(r"€/MWh\].*(auflösungen|resolutions)|(Deutschland|Germany)/Luxemb", re.I)
_SMARD_UNIT = "/MWh]"


class StatedZone(NamedTuple):
    """A zone, and the title or other column that states it, or "" if the times or values themselves do."""

    zone: tzinfo
    place: str = ""


def find_stated_zone(table: SeriesTable, times: Sequence[str], values: str) -> StatedZone | None:
    """Return the zone of the columns ``times``, which belong to the column ``values``, or None."""
    if zone := table.zone or next(filter(None, map(zone_in_heading, times)), None):
        return StatedZone(zone)
    if (heading := _find_smard_heading(table, values)) and (zone := parse_zone("CET")):
        return StatedZone(zone, "" if heading == values else f"the column {heading!r}")
    if zone := _find_only_zone(f"{name} {table.subheadings.get(name, '')}" for name in times):
        return StatedZone(zone)
    column = table.zone_column
    if column and len(zones := set(map(parse_zone, table.labels[column]))) == 1 and (zone := zones.pop()):
        return StatedZone(zone, f"the column {column!r}")
    if zone := _find_only_zone([*map(" ".join, table.titles), _join_period(table.titles)]):
        return StatedZone(zone, "the title")
    return None


def find_zone_of_other_market(table: SeriesTable) -> StatedZone | None:
    """Return German time if any column holds prices from SMARD. That only shows the zone of the others if
    nothing else does, because the prices may have been pasted into a table in another zone.
    """
    heading = next(filter(_SMARD_HEADING.search, table.columns), None)
    zone = parse_zone("CET") if heading else None
    return None if zone is None else StatedZone(zone, f"the column {heading!r}")


def _find_smard_heading(table: SeriesTable, values: str) -> str | None:
    """Return the heading that shows the values to be prices from SMARD, which are in German time.

    Another market's column counts only if both write their unit as SMARD does.
    """
    if _SMARD_HEADING.search(values):
        return values
    alike = (name for name in table.columns if _SMARD_UNIT in name and _SMARD_UNIT in values)
    return next(filter(_SMARD_HEADING.search, alike), None)


def _join_period(titles: Sequence[Sequence[str]]) -> str:
    """Return the rows "From" and "To" as one text, since they are no single times. Return "" if their zones
    differ, as the offsets of summer and winter do.
    """
    rows = [" ".join(row) for row in titles if names_start_or_end(row[0])]
    return " ".join(rows) if len(set(map(zone_of_lone_time, rows)) - {None}) == 1 else ""


def _find_only_zone(texts: Iterable[str]) -> tzinfo | None:
    zones = set(map(zone_in_text, texts)) - {None}
    return zones.pop() if len(zones) == 1 else None


def find_varying_zone_column(table: SeriesTable) -> str | None:
    """Return the column of zones if it holds several, such as the offsets of summer and winter."""
    column = table.zone_column
    return column if column and len(table.labels[column]) > 1 else None
