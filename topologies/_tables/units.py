"""Recognise units of time, price, power and energy, and apply those in the headings of a table of agents."""

import functools
import re
import unicodedata
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from vicinal.interface.errors import format_for_error, invalid
from vicinal.interface.suggestions import closest_name
from vicinal.topologies._files.table_loading import DATE_PATTERN, normalise_column_name
from vicinal.topologies._tables.time_zones import (
    bracketed_text,
    names_unknown_zone,
    parse_zone,
    zone_in_heading,
)

_SECONDS_PER_UNIT = {
    **dict.fromkeys(("s", "sec", "second"), 1),
    **dict.fromkeys(("min", "minute"), 60),
    **dict.fromkeys(("h", "hr", "hour"), 3600),
    **dict.fromkeys(("d", "day"), 86_400),
}
_WATTS = {"": 1, "k": 1000, "m": 1_000_000}
_POWER_OR_ENERGY = re.compile(r"([km]?)w(h?)", re.I)
_PRICE = re.compile(r"(.+?) ?(?:/|per) ?([km]?)wh", re.I)
_HUNDREDTH = re.compile(r"(eur?o? ?|€ ?)?(c|ct|cents?)\.?|¢|p|pence|rp\.?|øre|öre|ore|snt|gr", re.I)
# A unit anywhere in a heading whose underscores were replaced. A lone W counts only in brackets.
_PRICE_IN_HEADING = re.compile(
    r"([^\s(\[,]+)(?: ?/ ?| (?:p[aeo]r|pro|pr\.?|je) |(?<=eur|usd|gbp|chf| ct) )([km]?wh)\b", re.I
)
# Other spellings of units, each with its replacement.
_SPELLINGS = (
    (r"(?i)(?:(k)ilo|(m)ega)[- ]?watts?", r"\1\2W"),
    (r"(?i)(?:(?<=[km])w|\bwatt)[- ·]?(?:h|hrs?|hours?|stunden?|heures?|uur)(?![a-z])", "Wh"),
    (r"(?i)([km]wh|\b[km]w)(?:e|el|elec|th|ac|dc)(?![a-z])", r"\1"),
    (
        r"(?i)(?<![a-z])(?:cts|ct?s?(?:€|eur)|centimes?|c[eé]ntimos?|rappen|gbx|(?-i:GBp)|us[c¢])(?![a-z])",
        "ct",
    ),
)
_POWER_IN_HEADING = re.compile(
    r"\b(?:[km]?wh\b(?!/h\b)|[km]w(?=h/h\b)|[km]w\b(?!/))|(?<=[(\[])w(?=[)\]])", re.I
)


def seconds_per_unit(unit: str) -> int | None:
    """Return the length of a unit of time such as ``min`` or ``hours``, or None for any other text."""
    return _SECONDS_PER_UNIT.get(unit.lower()) or _SECONDS_PER_UNIT.get(unit.lower().removesuffix("s"))


def parse_power_unit(unit: str) -> tuple[int, bool] | None:
    """Return the watts or watt-hours in a unit such as ``kW``, and whether it is one of energy."""
    match = _POWER_OR_ENERGY.fullmatch(unit)
    return (_WATTS[match[1].lower()], bool(match[2])) if match else None


def parse_price_unit(unit: str) -> int | None:
    """Return the watt-hours that cost one whole unit of currency at a price of 1. That is 1,000,000 for
    ``EUR/MWh`` and 100,000 for ``ct/kWh``. Return None if ``unit`` is not a price of energy.
    """
    match = _PRICE.fullmatch(unit)
    return _WATTS[match[2].lower()] * (100 if _HUNDREDTH.fullmatch(match[1]) else 1) if match else None


def unit_in_heading(heading: str) -> str:
    """Return the unit of a heading such as ``Price [EUR/MWh]`` or ``load_kw``, or "" if it has none."""
    text = unicodedata.normalize("NFKC", re.sub(r"_w$", " (W)", heading, flags=re.I)).replace("_", " ")
    text = re.sub(r"\b([kKM]) (?=Wh?\b)", r"\1", text)
    if match := _PRICE_IN_HEADING.search(text):
        return f"{match[1]}/{match[2]}"
    if _HUNDREDTH.fullmatch(unit := bracketed_text(text)) and unit.lower() not in ("c", "p"):
        return unit  # a price, though not of a known amount of energy
    return match[0] if (match := _POWER_IN_HEADING.search(text)) else ""


def respell_units(text: str) -> str:
    """Replace spellings such as ``MWhe``, ``kW·h`` and ``Rappen`` with the usual ones."""
    for pattern, replacement in _SPELLINGS:
        text = re.sub(pattern, replacement, text)
    return text


@functools.lru_cache(maxsize=4096)  # each series of a wide table looks at all its labels
def unit_in_text(text: str) -> str:
    """Like ``unit_in_heading``, but also find a unit that is joined to a word, as in ``ImportKWh`` or
    ``PriceEurPerMWh``, watts without brackets, and spellings such as ``MWhe`` or ``kilowatt hours``.
    """
    text = respell_units(text)
    text = re.sub(r"(?<=[a-z])(?=[kKM]Wh?(?![a-z])|[KM]wh|(?<![km])Wh\b)|(?<=[kKM]Wh)(?=[A-Z])", " ", text)
    text = re.sub(
        r"(?i)(eur|usd|gbp|chf|dkk|nok|sek|cents?|ct)[ _]?(?:per|pro)?[ _]?([km]wh)", r" \1/\2", text
    )
    text = re.sub(r"(?i)(?<=\w)kwh\b", " kWh", text)
    return unit_in_heading(re.sub(r"(?:^|[:=] ?|\bin )W$|(?i:\bwatts?\b(?![- ]hour))", "(W)", text.strip()))


def apply_time_headings(
    rows: Sequence[dict[str, Any]], keys: Collection[str], known: Collection[str], headings: Mapping[str, str]
) -> None:
    """Move the unit or zone from the heading of each column of times into its cells, in place. Under
    ``arrive (h)``, the cell 1 becomes "1 h".

    Args:
        keys: the parameters that hold times.
        known: all parameters, none of which is a misspelling.
        headings: the original heading of each column that the user renamed.
    Raises:
        Invalid: for a column of times whose name only resembles one of ``keys``.
    """
    names = list(dict.fromkeys(name for row in rows for name in row))
    absent = set(keys) - set(map(normalise_column_name, names))
    others = set(map(normalise_column_name, known)) - set(keys)
    for name in names:
        heading, folded = headings.get(name, name), normalise_column_name(name)
        if folded in others:
            continue
        if folded not in keys:
            similar = closest_name(folded, absent) or next((k for k in absent if k[:5] in folded), None)
            if similar and any(_is_time_or_number(row.get(name)) for row in rows):
                expected = f"the name {similar}, or the columns to read as utilities.columns"
                raise invalid("utilities", f"unknown column {format_for_error(name)}", expected)
            continue
        if names_unknown_zone(heading):
            expected = "a heading with a zone such as (UTC) or (America/Chicago), or environment.timezone"
            raise invalid("utilities", f"unknown zone in the column {format_for_error(heading)}", expected)
        unit, zone = bracketed_text(heading), zone_in_heading(heading)
        for row in (row for row in rows if name in row):
            if isinstance(row[name], int | float):
                row[name] = f"{row[name]} {unit}" if seconds_per_unit(unit) else row[name]
            elif zone is not None:
                row[name] = f"{row[name]} [{unit if parse_zone(unit) else zone}]"


def _is_time_or_number(cell: object) -> bool:
    if isinstance(cell, str):
        return bool(DATE_PATTERN.fullmatch(cell) or re.fullmatch(r"\d\d? ?([ap]m|h\d*)", cell, re.I))
    return isinstance(cell, int | float) or hasattr(cell, "isoformat")
