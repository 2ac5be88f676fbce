"""Tell the user how each file of series was read, and what had to be assumed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from datetime import tzinfo

    from vicinal.topologies._tables.series_columns import Quantity
    from vicinal.topologies._tables.series_options import SeriesOptions
    from vicinal.topologies._tables.series_rows import Timeline


@dataclass(frozen=True)
class Reading:
    """How one series was read from a table. ``unit``, ``zone`` and ``stamps`` are parts of its notice.

    Attributes:
        agent: the written name of the agent whose series it is, or "".
        per: the scenario's unit of energy.
    """

    source: str
    column: str
    agent: str
    quantity: Quantity
    per: str
    unit: str
    zone: str
    stamps: str


def describe_zone(zone: tzinfo | None, *, stated: bool, in_rows: bool) -> str:
    """Return the part of a notice that names the zone."""
    if in_rows or stated:
        return "zone as in each row" if in_rows else f"zone {zone}"
    return f"{f'zone {zone}' if zone else 'local time'} (assumed; timezone changes it)"


def describe_stamps(options: SeriesOptions, timeline: Timeline, stamps_end: bool, notes: list[str]) -> str:
    """Return the part of a notice that says whether times are starts. Add a notice if that seems wrong."""
    if options.stamps or timeline.stated:
        return f"times are {'ends' if stamps_end and not timeline.has_ends else 'starts'}"
    if timeline.resembles_ends and options.file:
        notes.append(
            f"{options.file}: the rows run from one step after midnight to midnight, so their times are "
            'probably ends, and every value is read one step late; set stamps = "end" or "start"'
        )
    return 'times are starts (assumed; stamps = "end" changes it)'


def describe_file(readings: Sequence[tuple[Reading, float, Iterable[float]]], hours: float) -> str:
    """Return the notice for one file.

    Args:
        readings: each series of the file, with its mean in the plan and the seconds of its rows there.
        hours: the length of the plan.
    """
    columns = list(dict.fromkeys(reading.column for reading, _, _ in readings))
    agents = list(dict.fromkeys(reading.agent for reading, _, _ in readings if reading.agent))
    chosen = f"column{'s' * (len(columns) > 1)} {format_name_list(columns)}"
    if len(agents) > len(columns):
        chosen += f", shared by {format_name_list(agents)}"
    steps = sorted({round(step / 60, 2) for _, _, lengths in readings for step in lengths})
    parts = [chosen, *(reading.unit for reading, _, _ in readings), f"step {_format_range(steps)} min"]
    parts += [*(reading.zone for reading, _, _ in readings), *(reading.stamps for reading, _, _ in readings)]
    amounts: dict[str, list[float]] = {}
    for reading, mean, _ in readings:
        if reading.quantity == "power" and reading.agent:
            amounts.setdefault(f"{{}} {reading.per}", []).append(mean * hours)
        else:
            forms = {"price": f"mean price {{}} per {reading.per}", "power": f"mean {{}} {reading.per[:-1]}"}
            amounts.setdefault(forms.get(reading.quantity, "mean {}"), []).append(mean)
    for form, values in amounts.items():
        parts.append(f"{form.format(_format_range(values))}{' each' * (len(values) > 1)} in the plan")
    return f"{readings[0][0].source}: {'; '.join(dict.fromkeys(filter(None, parts)))}"


def _format_range(values: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{float(f'{x:.4g}'):.12g}" for x in (min(values), max(values))))
