"""Read the option ``--capacity`` of ``vicinal decide``: numbers of places, or a table of them."""

from __future__ import annotations

import difflib
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.apex._scenario.form_export import pad_rows
from vicinal.mechanisms.apex._scenario.preference_files import read_text
from vicinal.topologies._files.graph_data import UnreadableFile
from vicinal.topologies._files.table_loading import (
    SUMMARY_LABEL_PATTERN,
    index_by_normalised_name,
    normalise_name,
    split_header_and_rows,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

_OPTION = "--capacity"
_COUNT = re.compile(r"(\d{1,9})(?:[.,]00?)?")
_PLACES_HEADER = re.compile(
    r"\b(places|capacity|capacities|seats|spots|spaces|slots|max(imum)?|limit)\b", re.I
)
_ITEM_HEADER = re.compile(r"item|name|title|project|course|topic", re.I)
# The part of a name that tells apart the items of a series, as in "Room 12" and "Group B".
_SERIAL_LABEL = re.compile(r"\d+|\b\w$")
_MISSPELLING_SIMILARITY = 0.8


@dataclass(slots=True)
class Capacities:
    """The numbers of places that the user gave.

    Attributes:
        default: the places of every item that is not named; None if not given.
        listed: the places of the items in tables.
        named: the places given as ``ITEM=N``, which override a table.
    """

    default: int | None = None
    listed: dict[str, int] = field(default_factory=dict)
    named: dict[str, int] = field(default_factory=dict)

    def find_unchosen_items(self, chosen: Sequence[str], *, complete: bool) -> list[str]:
        """Return the items that have a capacity but do not occur in the file of preferences.

        Args:
            complete: whether that file declares its items, so that only a table can add one.

        Raises:
            Invalid: if an ``ITEM=N`` seems to be misspelt, or a table omits an item.
        """
        listed = _respell(self.listed, chosen)
        known = list(dict.fromkeys([*chosen, *listed]))
        named = _respell(self.named, known)
        for name in named:
            if name not in known and (complete or _is_misspelling(name, known)):
                expected = f"one of {format_name_list(known)}{did_you_mean(name, known)}"
                raise invalid(
                    _OPTION, f"got {format_for_error(name)}", f"{expected}, or a table of all items"
                )
        unchosen = [name for name in listed | named if name not in chosen]
        if listed and self.default is None:
            for name in chosen:
                if name not in listed and name not in named:
                    raise invalid(
                        _OPTION,
                        f"the table has no row for {format_for_error(name)}{did_you_mean(name, unchosen)}",
                        "a row for every item, or also --capacity N for the others",
                    )
        return unchosen

    def count_places(self, items: Sequence[str], agents: int, notes: list[str]) -> list[int]:
        """Return the number of places in each item."""
        given = _respell(self.listed, items) | _respell(self.named, items)
        default = 1 if self.default is None else self.default
        if self.default is None and not any(given.values()) and agents > len(items) - len(given) > 0:
            default = -(-agents // (len(items) - len(given)))
            notes.append(
                f"each {'open ' * bool(given)}item takes {default} agents, so that all {agents} fit; "
                "--capacity sets other limits"
            )
        places = [given.get(name, default) for name in items]
        if not any(places):
            raise invalid(_OPTION, "leaves no places", "N >= 1 for at least one item")
        return places


def parse_capacities(given: Sequence[str], encoding: str | None, notes: list[str]) -> Capacities:
    """Parse the values of ``--capacity``: ``N``, ``ITEM=N`` or the path of a table."""
    found = Capacities()
    for text in given:
        name, _, count = (part.strip() for part in text.rpartition("="))
        if count.isdecimal() and name:
            found.named[name] = int(count)
        elif count.isdecimal():
            found.default = int(count)
        elif Path(text).suffix.lower() in (".csv", ".tsv", ".txt", ".xlsx"):
            found.listed |= _read_capacity_table(Path(text), encoding, notes)
        else:
            expected = "N or ITEM=N with a whole number N >= 0, or a .csv, .tsv or .xlsx table"
            raise invalid(_OPTION, f"got {format_for_error(text)}", expected)
    return found


def _read_capacity_table(path: Path, encoding: str | None, notes: list[str]) -> dict[str, int]:
    file, remarks = path.name, list[str]()
    try:
        header, body, _ = split_header_and_rows(read_text(path, remarks, encoding, None), remarks)
    except UnreadableFile as error:
        raise invalid(_OPTION, f"{file}, {error}", "a CSV file") from None
    body = pad_rows(header, body)
    filled = [k for k in range(len(header)) if any(cells[k] for _, cells in body)]
    texts = [k for k in filled if not any(_COUNT.fullmatch(cells[k]) for _, cells in body)]
    item, places = _find_capacity_columns(file, {k: header[k] for k in filled}, texts)
    found, seen = {}, dict[str, int]()
    for line, cells in body:
        name, count = cells[item], _COUNT.fullmatch(cells[places])
        if line == body[-1][0] and SUMMARY_LABEL_PATTERN.fullmatch(next(filter(None, cells))):
            remarks.append(f"line {line} is left out as a total")
            continue
        if not name or seen.setdefault(normalise_name(name), line) != line:
            got = f"{file}, line {line}: got {format_for_error(name)}"
            raise invalid(_OPTION, got, "a different item in every row")
        if count is None:
            got = f"{file}, line {line}: got {format_for_error(cells[places])} for {format_for_error(name)}"
            raise invalid(_OPTION, got, "a whole number of places >= 0")
        found[name] = int(count[1])
    remarks.append(
        f"{len(found)} items in column {format_for_error(header[item])}, "
        f"with {sum(found.values())} places in column {format_for_error(header[places])}"
    )
    unread = (format_for_error(header[k] or k + 1) for k in filled if k not in (item, places))
    remarks += [f"column {name} is not read, and does not affect the result" for name in unread]
    notes += [f"{file}: {remark}" for remark in remarks]
    return found


def _find_capacity_columns(file: str, header: dict[int, str], texts: Sequence[int]) -> tuple[int, int]:
    """Return the indices of the columns of items and of places. The columns ``texts`` hold no counts."""
    places = [k for k, name in header.items() if _PLACES_HEADER.search(name.replace("_", " "))]
    if len(header) == 2 and len(places) != 1:
        places = [max(header)]
    items = [k for k in header if k not in places]
    if len(items) > 1:
        items = [k for k in items if _ITEM_HEADER.fullmatch(header[k])] or [
            k for k in items[:1] if k in texts
        ]
    if len(items) != 1 or len(places) != 1 or _COUNT.fullmatch(header[places[0]]):
        got = f"{file}: got the columns {format_name_list(list(header.values())) or 'nothing'}"
        raise invalid(_OPTION, got, 'a header with one column "Item" and one column "Places"')
    return items[0], places[0]


def _respell(places: dict[str, int], known: Sequence[str]) -> dict[str, int]:
    """Replace names that differ from a known one only in case, accents or final punctuation."""
    similar = index_by_normalised_name((name.rstrip(".!,; "), name) for name in known)
    return {
        name if name in known else similar.get(normalise_name(name).rstrip(".!,; "), name): count
        for name, count in places.items()
    }


def _is_misspelling(name: str, known: Sequence[str]) -> bool:
    stem, *stems = (_SERIAL_LABEL.sub("", normalise_name(each)) for each in (name, *known))
    return stem not in stems and bool(difflib.get_close_matches(stem, stems, 1, _MISSPELLING_SIMILARITY))
