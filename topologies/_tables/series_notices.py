"""Tell the user how each file of series was read, and what had to be assumed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence
    from datetime import tzinfo

    from vicinal.topologies._tables.series_columns import Quantity
    from vicinal.topologies._tables.series_options import SeriesOptions
    from vicinal.topologies._tables.series_rows import Timeline

# The notice of a file with more series than this gives only the range of their amounts.
_LISTED_SERIES = 5


@dataclass(frozen=True)
class Reading:
    """How one series was read from a table. ``unit`` and ``remarks`` are parts of its notice.

    Attributes:
        owner: the written name of its agent if it is ``personal``, or else its key.
        per: the scenario's unit of energy.
        registers: its column, and the cells that ``where`` selected.
        twins: the columns or cells that have values at the times at which it has none.
    """

    source: str
    column: str
    owner: str
    personal: bool
    quantity: Quantity
    per: str
    unit: str
    remarks: Sequence[str]
    registers: Collection[str]
    twins: Sequence[str]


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


def describe_file(readings: Sequence[tuple[Reading, float, Iterable[float]]], hours: float) -> list[str]:
    """Return the notice for one file, and a further one for each series whose twin register is not read.

    Args:
        readings: each series of the file, with its mean in the plan and the seconds of its rows there.
        hours: the length of the plan.
    """
    columns = list(dict.fromkeys(reading.column for reading, _, _ in readings))
    agents = list(dict.fromkeys(reading.owner for reading, _, _ in readings if reading.personal))
    chosen = f"column{'s' * (len(columns) > 1)} {format_name_list(columns)}"
    if len(agents) > len(columns):
        chosen += f", shared by {format_name_list(agents)}"
    steps = sorted({round(step / 60, 2) for _, _, lengths in readings for step in lengths})
    parts = [chosen, *(reading.unit for reading, _, _ in readings), f"step {_format_range(steps)} min"]
    parts += [x for kind in zip(*(reading.remarks for reading, _, _ in readings), strict=True) for x in kind]
    amounts: dict[str, list[float]] = {}
    for reading, mean, _ in readings:
        forms = {"price": f"mean price {{}} per {reading.per}", "power": f"mean {{}} {reading.per[:-1]}"}
        energy = reading.quantity == "power" and reading.personal
        form = f"{{}} {reading.per}" if energy else forms.get(reading.quantity, "mean {}")
        if 1 < len(readings) <= _LISTED_SERIES:
            shared = sum(other.column == reading.column for other, _, _ in readings) > 1
            form = f"{reading.owner if shared else reading.column}: {form}"
        amounts.setdefault(form, []).append(mean * hours if energy else mean)
    texts = (
        _format_range(x).join(form.rsplit("{}", 1)) + " each" * (len(x) > 1) for form, x in amounts.items()
    )
    parts.append(f"{', '.join(texts)} in the plan")
    source, read = readings[0][0].source, {x for reading, _, _ in readings for x in reading.registers}
    notes = [
        f"{source}: {format_name_list(unread)} is not read, but has values at the times at which "
        f"{reading.column} has none; if they belong in the bill, read them too"
        for reading, _, _ in readings
        if (unread := [format_for_error(x) for x in reading.twins if x not in read])
    ]
    return [*notes, f"{source}: {'; '.join(dict.fromkeys(filter(None, parts)))}"]


def _format_range(values: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{float(f'{x:.4g}'):.12g}" for x in (min(values), max(values))))
