"""Describe in one line how a file of series was read."""

import itertools
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._base.amounts import format_amount
from vicinal.interface.errors import format_for_error, format_name_list

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_columns import Quantity
    from vicinal.mechanisms.convex._series.series_timeline import Timeline

# The description of a file with more series than this gives only the range of their amounts.
_LISTED_SERIES = 5


@dataclass(frozen=True)
class Reading:
    """How one series was read from a table. ``times``, ``unit`` and ``remarks`` are parts of its description.

    Attributes:
        owner: the written name of its agent if it is ``personal``, or else its key.
        per: the scenario's unit of energy.
    """

    source: str
    column: str
    owner: str
    personal: bool
    quantity: Quantity
    per: str
    unit: str
    remarks: Sequence[str]
    times: str


def describe_times(timeline: Timeline) -> str:
    """Return the part of a description that names the columns of times."""
    columns = timeline.settings.columns
    text = f"times from {' and '.join(map(format_for_error, columns.main))}"
    if columns.start and columns.end:
        text += f" to {format_for_error(columns.end[-1])}"
    if timeline.ignored_text:
        text += f" (ignoring text such as {format_for_error(timeline.ignored_text)})"
    return text


def describe_zone(timeline: Timeline, *, stated: bool, place: str) -> str:
    """Return the words on the zone. ``place`` is the title or column that states it."""
    zone = timeline.settings.zone
    if timeline.has_offsets:
        return "zone as in each row"
    if stated:
        return f"zone {zone} (from {place})" if place else f"zone {zone}"
    return f"zone {zone} (the scenario's)" if zone else "local time"


def describe_file(readings: Sequence[tuple[Reading, float, Iterable[float]]], hours: float) -> str:
    """Return the description for one file.

    Args:
        readings: each series of the file, with its mean in the plan and the seconds of its rows there.
        hours: the length of the plan.
    """
    series = [reading for reading, _, _ in readings]
    minutes = [round(step / 60, 2) for _, _, lengths in readings for step in lengths]
    remarks_by_kind = zip(*(reading.remarks for reading in series), strict=True)
    parts = [
        _describe_columns(series),
        *(reading.times for reading in series),
        *(reading.unit for reading in series),
        f"step {_format_range(minutes)} min",
        *itertools.chain.from_iterable(remarks_by_kind),
        _describe_amounts(series, [mean for _, mean, _ in readings], hours),
    ]
    summary = "; ".join(dict.fromkeys(filter(None, parts)))
    return f"{series[0].source}: {summary}"


def _describe_columns(readings: Sequence[Reading]) -> str:
    columns = list(dict.fromkeys(reading.column for reading in readings))
    agents = list(dict.fromkeys(reading.owner for reading in readings if reading.personal))
    text = f"{'columns' if len(columns) > 1 else 'column'} {format_name_list(columns)}"
    return f"{text}, shared by {format_name_list(agents)}" if len(agents) > len(columns) else text


def _describe_amounts(readings: Sequence[Reading], means: Sequence[float], hours: float) -> str:
    """Return the energy or the mean of each series in the plan. Of many series, return only the range."""
    series_per_column = Counter(reading.column for reading in readings)
    amounts: dict[tuple[str, str], list[float]] = {}  # by the words before and after the number
    for reading, mean in zip(readings, means, strict=True):
        before, amount, after = _describe_amount(reading, mean, hours)
        if 1 < len(readings) <= _LISTED_SERIES:
            label = reading.owner if series_per_column[reading.column] > 1 else reading.column
            before = f"{label}: {before}"
        amounts.setdefault((before, after), []).append(amount)
    texts = (
        f"{before}{_format_range(values)}{after}{' each' if len(values) > 1 else ''}"
        for (before, after), values in amounts.items()
    )
    return f"{', '.join(texts)} in the plan"


def _describe_amount(reading: Reading, mean: float, hours: float) -> tuple[str, float, str]:
    """Return the number that sums up a series, between the words that go with it."""
    if reading.quantity == "price":
        return "mean price ", mean, f" per {reading.per}"
    if reading.quantity == "other":
        return "mean ", mean, ""
    if reading.personal:
        return "", mean * hours, f" {reading.per}"
    return "mean ", mean, f" {reading.per[:-1]}"


def _format_range(values: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(format_amount(x, 4) for x in (min(values), max(values))))
