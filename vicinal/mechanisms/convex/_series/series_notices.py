"""Tell the user how each file of series was read, and what had to be assumed."""

from __future__ import annotations

import itertools
import json
import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list

if TYPE_CHECKING:
    from datetime import tzinfo

    from vicinal.mechanisms.convex._series.series_columns import Quantity
    from vicinal.mechanisms.convex._series.series_options import SeriesOptions
    from vicinal.mechanisms.convex._series.series_timeline import Timeline

# The notice of a file with more series than this gives only the range of their amounts.
_LISTED_SERIES = 5
# The notice of a file that is read with more different keys than this gives them by groups of series.
_LISTED_KEYS = 2
# The suggested keys that say how a column is read. Only series that agree in them share a suggestion.
_INFERRED_KEYS = ("time", "time_end", "every", "unit", "timezone", "stamps", "gaps")


@dataclass(frozen=True)
class Reading:
    """How one series was read from a table. ``times``, ``unit`` and ``remarks`` are parts of its notice.

    Attributes:
        owner: the written name of its agent if it is ``personal``, or else its key.
        per: the scenario's unit of energy.
        registers: its column, and the cells that ``where`` selected.
        twins: the columns or cells that have values at the times at which it has none.
        keys: the series' keys together with those that would state what was inferred, or {} if nothing was.
        keys_warning: says how these would fail to give the same values, or is "".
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
    times: str
    keys: Mapping[str, object]
    keys_warning: str


def describe_times(timeline: Timeline, unread: Sequence[str]) -> str:
    """Return the part of a notice that names the columns of times. ``unread`` are others that it could be."""
    columns = timeline.settings.columns
    text = f"times from {' and '.join(map(format_for_error, columns.main))}"
    if columns.start and columns.end:
        text += f" to {format_for_error(columns.end[-1])}"
    if timeline.ignored_text:
        text += f" (ignoring text such as {format_for_error(timeline.ignored_text)})"
    if unread:
        text += f" (assumed; time can name {format_name_list(list(map(format_for_error, unread)))} instead)"
    return text


def describe_zone(timeline: Timeline, *, stated: bool, place: str, ignored: tzinfo | None) -> str:
    """Return the part of a notice that names the zone. ``place`` is the title or column that states it, and
    ``ignored`` the zone of a single time in the title.
    """
    zone = timeline.settings.zone
    if timeline.has_offsets:
        return "zone as in each row"
    if stated:
        return f"zone {zone} (from {place}; timezone changes it)" if place else f"zone {zone}"
    assumed = f"zone {zone}" if zone else "local time"
    if ignored is not None:
        return f'{assumed} (assumed; timezone = "{ignored}" if the zone in the title is that of the rows)'
    return f"{assumed} (assumed; timezone changes it)"


def are_stamps_doubtful(options: SeriesOptions, timeline: Timeline) -> bool:
    """Return whether the times are assumed to be starts although they resemble ends."""
    return timeline.resembles_ends and not (options.stamps or timeline.says_starts_or_ends)


def describe_stamps(options: SeriesOptions, timeline: Timeline, notes: list[str]) -> str:
    """Return the part of a notice that says whether times are starts. Add a notice if that seems wrong."""
    if options.stamps or timeline.says_starts_or_ends:
        return f"times are {'ends' if timeline.settings.stamps_end and not timeline.has_ends else 'starts'}"
    if are_stamps_doubtful(options, timeline) and options.file:
        notes.append(
            f"{options.file}: the rows run from one step after midnight to midnight, so their times are "
            'probably ends, and every value is read one step late; set stamps = "end" or "start"'
        )
    return 'times are starts (assumed; stamps = "end" changes it)'


def describe_blanks(options: SeriesOptions, *, has_pauses: bool, has_idle_rows: bool, set_step: bool) -> str:
    """Return the part of a notice that says what the rows without a value mean, or "".

    Args:
        has_pauses: whether the series is zero where it pauses for hours beside another sensor.
        set_step: whether they make the other rows shorter than these would be alone.
    """
    if options.gaps == "zero":
        return "gaps are zero"
    if has_pauses:
        return 'zero where it pauses for hours beside another sensor (assumed; gaps = "previous" changes it)'
    if has_idle_rows:
        return (
            'zero while another register counts (assumed; gaps = "previous" changes it, '
            "and time ignores its rows)"
        )
    return "rows without a value set the step (assumed; time without every ignores them)" if set_step else ""


def describe_likely_sensor(options: SeriesOptions) -> str:
    """Return the part of a notice on rows between the readings that seem to be another sensor's."""
    if options.gaps == "zero":
        return "the rows between the readings count as zero (assumed; time ignores them, as another sensor's)"
    return (
        "the rows between the readings are another sensor's "
        '(assumed; gaps = "zero" counts them as zero, and time with every sets a shorter step)'
    )


def describe_differing_keys(time: str) -> str:
    """Return the part of a notice that warns of keys which give another value at a ``time``."""
    return (
        f"the following keys give other values, first at {time}, "
        "because they ignore rows without a value and treat all gaps alike"
    )


def describe_file(readings: Sequence[tuple[Reading, float, Iterable[float]]], hours: float) -> list[str]:
    """Return the notice for one file, and a further one for each series whose twin register is not read.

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
        next((reading.keys_warning for reading in series if reading.keys_warning), ""),
        _describe_keys([reading for reading in series if reading.keys]),
    ]
    summary = "; ".join(dict.fromkeys(filter(None, parts)))
    return [*_describe_unread_twins(series), f"{series[0].source}: {summary}"]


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


def _describe_keys(readings: Sequence[Reading]) -> str:
    """Return the keys that would keep the reading of a file's series, in TOML.

    Of many series, those that are read alike are described together.
    """
    texts = list(dict.fromkeys(_format_toml(reading.keys) for reading in readings))
    if len(texts) <= _LISTED_KEYS:
        return f"to keep this reading: {' and '.join(texts)}" if texts else ""
    groups: dict[str, list[Reading]] = {}
    for reading in readings:
        groups.setdefault(repr([reading.keys.get(name) for name in _INFERRED_KEYS]), []).append(reading)
    texts = [
        _format_toml(_find_shared_keys(group))
        + (f" for {_describe_columns(group)}" if len(groups) > 1 else "")
        for group in groups.values()
    ]
    return f"to keep these readings, give each its own column or rows, and: {', and '.join(texts)}"


def _find_shared_keys(readings: Sequence[Reading]) -> dict[str, object]:
    first = readings[0].keys
    return {name: value for name, value in first.items() if all(x.keys.get(name) == value for x in readings)}


def _format_toml(value: object) -> str:
    if not isinstance(value, dict):
        return json.dumps(value, ensure_ascii=False)
    names = (name if re.fullmatch(r"[A-Za-z_]+", name) else _format_toml(name) for name in value)
    pairs = (f"{name} = {_format_toml(item)}" for name, item in zip(names, value.values(), strict=True))
    return f"{{ {', '.join(pairs)} }}"


def _describe_unread_twins(readings: Sequence[Reading]) -> list[str]:
    read = {register for reading in readings for register in reading.registers}
    return [
        f"{reading.source}: {format_name_list(unread)} is not read, but has values at the times at which "
        f"{reading.column} has none; if they belong in the bill, read them too"
        for reading in readings
        if (unread := [format_for_error(twin) for twin in reading.twins if twin not in read])
    ]


def _format_range(values: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{float(f'{x:.4g}'):.12g}" for x in (min(values), max(values))))
