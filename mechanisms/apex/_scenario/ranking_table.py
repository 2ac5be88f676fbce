"""Read rankings from a table whose cells hold words: the names of choices, or ranks such as "2nd"."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.mechanisms.apex._scenario.form_export import (
    can_hold_preferences,
    find_voter_names,
    pad_rows,
    split_header_and_rows,
    table_error,
)
from vicinal.mechanisms.apex._scenario.preference_files import PreferenceFile
from vicinal.mechanisms.apex._scenario.score_table import holds_approval_marks, holds_numbers
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.topologies._files.cells import Rows

_ORDINALS = ("first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth")
_ORDINAL_PATTERN = "|".join(_ORDINALS)
_CHOICE_HEADER = re.compile(
    rf"\b({_ORDINAL_PATTERN}|\d\d?)(?:st|nd|rd|th|\.)?[ _](?:choice|preference)"
    r"|(?:choice|preference)[ _#]*(\d\d?)\b"
)
_RANK_CELL = re.compile(rf"({_ORDINAL_PATTERN})|(\d\d?)(?:st|nd|rd|th)")

# One voter's groups of equally good choices, best first.
Ranking = list[list[str]]


def parse_ranking_table(
    file: str, text: str, selected: Sequence[str] | None, cells: str | None
) -> tuple[PreferenceFile, list[str]] | None:
    """Return the rankings in a table and the voters' names, or None if the table holds numbers or marks.

    Args:
        selected: the headers of the columns that hold preferences; None detects them.
        cells: whether several names in one cell are in order ("ranks") or equally good ("scores").

    Raises:
        Invalid: naming the line or column that is malformed or ambiguous.
    """
    notes: list[str] = []
    header, body, _ = split_header_and_rows(file, text, notes)
    body = pad_rows(header, body)
    if selected and any(header.count(name) != 1 for name in selected):
        return None  # the parser of score tables reports the missing or duplicate column
    columns = {k: [row[k] for _, row in body] for k in range(len(header))}
    columns = {
        k: column
        for k, column in columns.items()
        if (header[k] in selected if selected else can_hold_preferences(header[k], column))
    }
    filled = {k: column for k, column in columns.items() if any(column)}
    places = [k for k, column in filled.items() if all(_parse_rank(cell) for cell in column if cell)]
    numbers = any(map(holds_numbers, filled.values())) or sum(map(holds_approval_marks, filled.values())) > 1
    names: list[str] = []
    if len(places) > 1:
        used, names = places, [header[k] for k in places]
        rankings = [_group_by_rank({header[k]: row[k] for k in used}) for _, row in body]
        notes.append(f"the columns {format_name_list(names)} give each agent's place for that choice")
    elif (used := _find_choice_columns(file, header, columns)) and not (selected and numbers):
        rankings = [[[row[k]] for k in used if row[k]] for _, row in body]
        notes.append(
            f"the columns {format_name_list([header[k] for k in used])} name each agent's choices, best first"
        )
    elif numbers or not filled:
        return None
    else:
        used = [k for k in filled if k not in find_voter_names(file, header, body, [max(filled)]).columns]
        if len(used) > 1:
            got = (
                f"{file}: got no numbers, "
                f"and text in the columns {format_name_list([header[k] for k in used])}"
            )
            raise table_error(got, "scores as numbers, or --columns with the one column that names choices")
        rankings = _parse_list_answers(file, header[used[0]], filled[used[0]], cells, notes)
    voters = find_voter_names(file, header, body, used)
    unread = (
        name
        for k, name in enumerate(header)
        if k not in (*used, *voters.columns) and any(row[k] for _, row in body)
    )
    notes += [f"column {format_for_error(name)} is not read" for name in unread]
    if not names:
        names, rankings = _unify_spellings(rankings, body, notes)
    if len(set(names)) < max(2, len(names)):
        raise table_error(
            f"{file}: got the choices {format_name_list(names) or 'nothing'}", "at least 2, all different"
        )
    index = {name: k for k, name in enumerate(names)}
    orders = tuple((1, tuple(tuple(index[name] for name in tie) for tie in each)) for each in rankings)
    return PreferenceFile(tuple(names), orders, notes=tuple(notes)), voters.names


def _parse_rank(cell: str) -> int:
    """Return 2 for "2nd", "second" or "Second choice", and 0 for text that is not a place."""
    match = _CHOICE_HEADER.fullmatch(cell.lower()) or _RANK_CELL.fullmatch(cell.lower())
    return _parse_ordinal(match) if match else 0


def _parse_ordinal(match: re.Match[str]) -> int:
    word = match[1] or match[2]
    return int(word) if word.isdecimal() else _ORDINALS.index(word) + 1


def _group_by_rank(cells: Mapping[str, str]) -> Ranking:
    places = {name: _parse_rank(cell) for name, cell in cells.items() if cell}
    return [[name for name in places if places[name] == place] for place in sorted(set(places.values()))]


def _find_choice_columns(file: str, header: Sequence[str], columns: Mapping[int, object]) -> list[int]:
    """Return the indices of columns such as "First choice" and "Choice 2", best first."""
    rank = {k: _parse_ordinal(match) for k in columns if (match := _CHOICE_HEADER.search(header[k].lower()))}
    if len(set(rank.values())) < len(rank):
        raise table_error(
            f"{file}: got the columns {format_name_list([header[k] for k in rank])}", "one for each rank"
        )
    return sorted(rank, key=rank.__getitem__)


def _parse_list_answers(
    file: str, name: str, column: Sequence[str], cells: str | None, notes: list[str]
) -> list[Ranking]:
    """Read the answers to one question: a single choice, ticked boxes, or a ranking such as "B;C;A;"."""
    # A comma may be part of a choice's name. Treat commas as separators only if one of the resulting parts
    # also occurs in a different answer.
    parts = Counter(part.strip() for cell in set(column) for part in set(cell.split(",")))
    commas = not any(";" in cell for cell in column) and max(parts.values()) > 1
    lists = [[*filter(None, map(str.strip, cell.split("," if commas else ";")))] for cell in column]
    longest = max(lists, key=len)
    if len(longest) < 2:
        notes.append(f"column {format_for_error(name)} names each agent's only choice")
        return [[each] if each else [] for each in lists]
    # Online forms always list ticked boxes in the same order. If all answers hold the same choices but in
    # different orders, they must therefore be rankings.
    reordered = (
        len({frozenset(each) for each in lists if each}) == 1 < len({(*each,) for each in lists if each})
    )
    if cells is None and not reordered:
        raise table_error(
            f"{file}: column {format_for_error(name)} lists several choices in a cell, "
            f"such as {format_for_error(longest)}",
            "--cells ranks if the first is best, or --cells scores if they are equally good",
        )
    if cells == "scores":
        notes.append(f"column {format_for_error(name)} lists the choices that each agent approves of")
        return [[each] if each else [] for each in lists]
    notes.append(f"column {format_for_error(name)} lists each agent's choices, best first")
    return [[[choice] for choice in each] for each in lists]


def _unify_spellings(
    rankings: Sequence[Ranking], body: Rows, notes: list[str]
) -> tuple[list[str], list[Ranking]]:
    """Return the distinct choices, and the rankings with one spelling of each choice and no repetitions.

    Typed answers that differ only in case, accents or final punctuation get the most frequent spelling.
    """
    counts = Counter(name for ranking in rankings for tie in ranking for name in tie)
    usual: dict[str, str] = {}
    spelling = {
        name: usual.setdefault(normalise_name(name).rstrip(".!,; "), name)
        for name in sorted(counts, key=lambda name: (-counts[name], name))
    }
    notes += [
        f"{format_for_error(name)} is read as {format_for_error(other)}"
        for name, other in spelling.items()
        if name != other
    ]
    unified = []
    for (line, _), ranking in zip(body, rankings, strict=True):
        best: dict[str, int] = {}
        for rank, tie in enumerate(ranking):
            for name in tie:
                best.setdefault(spelling[name], rank)
        if len(best) < sum(map(len, ranking)):
            notes.append(f"line {line} repeats a choice, which keeps its best rank")
        unified.append([[name for name in best if best[name] == k] for k in sorted(set(best.values()))])
    return list(usual.values()), unified
