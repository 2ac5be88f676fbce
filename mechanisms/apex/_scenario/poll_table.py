"""Read a poll whose cells hold words such as "OK" or "Ja", as Doodle and Framadate export it."""

from __future__ import annotations

import re
from collections import Counter
from itertools import takewhile
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.mechanisms.apex._scenario import cell_words, form_export
from vicinal.mechanisms.apex._scenario.preference_files import PreferenceFile
from vicinal.mechanisms.apex._scenario.repeated_responses import keep_last_responses
from vicinal.mechanisms.apex._scenario.score_table import holds_numbers, select_named_columns
from vicinal.topologies._files.cells import split_into_rows
from vicinal.topologies._files.graph_data import UnreadableFile
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal.topologies._files.cells import Rows

# The marks of Doodle, and of Framadate in English, besides Yes and No. "unkown" is Framadate's spelling.
_POLL_MARKS = {"ok": 1.0, "(ok)": 0.5, "under reserve": 0.5, "ifneedbe": 0.5, "unknown": 0.0, "unkown": 0.0}
_POLL_MARKS["\u274c"] = 0.0  # the cross that goes with a tick
# A cell of Doodle's last row: the number of "yes", or the numbers of "yes", "if need be" and "no".
_COUNT = re.compile(r"\d+([.,]0)?|\d+:\d+:\d+")
_TIME = re.compile(r"\d[-:./h]\d\d")


def parse_poll(
    file: str,
    text: str,
    marks: Mapping[str, float],
    selected: Sequence[str] | None,
    notes: list[str],
    *,
    keep_last: bool,
) -> PreferenceFile | None:
    """Return the scores in a poll, or None if the table is not one.

    Args:
        marks: the user's score for each word. If there are any, all unknown words count 0.
        selected: the headers of the alternatives' columns; None detects them.

    Raises:
        Invalid: if the poll has unknown words and there are no ``marks``, or a voter occurs twice.
    """
    named = {_normalise_mark(word): score for word, score in marks.items()}

    def score(cell: str) -> float | None:
        usual = 0.0 if cell_words.is_placeholder(cell) else cell_words.parse_approval_mark(cell)
        return (_POLL_MARKS | named).get(_normalise_mark(cell), usual)

    exported = _split_export(text, notes)
    header, body = exported or form_export.split_header_and_rows(file, text, notes)[:2]
    stray = [(line, cells[0]) for line, cells in body if len(cells) == 1]
    body = form_export.pad_rows(header, body)
    if keep_last:
        body = keep_last_responses(file, header, body, notes)
    if selected:
        used = select_named_columns(file, header, selected)
    else:
        used = _find_mark_columns(header, body, score, every=exported is not None)
    first = [body[0][1][k] for k in used]
    if marks and len(body) > 1 and all(score(cell) is None and _TIME.search(cell) for cell in first):
        notes.append(f"line {body.pop(0)[0]} holds dates or times instead of marks, and is left out")
    scores = {cell: score(cell) for cell in sorted({row[k] for _, row in body for k in used})}
    if len(used) < 2 or (marks and named.keys().isdisjoint(map(_normalise_mark, scores))):
        return None
    if not marks and not _check_unnamed_marks(file, header, body, used, scores, exported is not None):
        return None
    if stray:
        got = f"{file}, line {stray[0][0]}: got only {format_for_error(stray[0][1])}"
        raise form_export.table_error(got, "a voter with a cell for each alternative")
    names = tuple(header[k] for k in used)
    if twice := [name for name, count in Counter(names).items() if count > 1]:
        raise form_export.table_error(
            f"{file}: got {format_for_error(twice[0])} twice", "different alternatives"
        )
    voters = form_export.find_voter_names(file, header, body, used)
    values = (
        f"{format_for_error(cell) if cell else 'an empty cell'} as {x or 0:g}" for cell, x in scores.items()
    )
    notes.append(f"the marks are read as scores: {', '.join(values)}")
    present = set(map(_normalise_mark, scores))
    notes += [
        f"no cell holds {format_for_error(word)}" for word in marks if _normalise_mark(word) not in present
    ]
    for k, name in enumerate(header):
        if k not in (*used, *voters.columns) and (name or any(row[k] for _, row in body)):
            notes.append(f"column {format_for_error(name or k + 1)} is not read")
    rows = (tuple(scores[row[k]] or 0.0 for k in used) for _, row in body)
    table = tuple(zip(voters.names, rows, strict=True))
    return PreferenceFile(names, table=table, notes=tuple(notes), marks=True)


def is_known_mark(word: str) -> bool:
    """Return whether a word has a score in a poll without ``--cells``."""
    return _normalise_mark(word) in _POLL_MARKS or cell_words.parse_approval_mark(word) is not None


def _normalise_mark(word: str) -> str:
    return normalise_name(word).rstrip(".!")


def _split_export(text: str, notes: list[str]) -> tuple[list[str], Rows] | None:
    """Return the header and the voters of a table that has no heading above the names; otherwise None.

    The header's rows, such as month, day and time, are joined. An empty cell above the last of them belongs
    to a merged cell on its left. Titles above the header and a row of counts below the voters are left out.
    """
    try:
        rows = split_into_rows(text, blanks=False)[0]
    except UnreadableFile:
        return None
    titles = list(takewhile(lambda row: row[1][0] and not any(row[1][1:]), rows))
    width = max((len(cells) for _, cells in rows), default=0)
    rows = rows[len(titles) :]
    heads = [*takewhile(lambda row: not row[1][0] or form_export.is_name_header(row[1][0]), rows)]
    heads, body = form_export.pad_rows([""] * width, heads), rows[len(heads) :]
    if not heads or heads[0][1][0] or not body:
        return None
    upper = [cells for _, cells in heads[:-1]]
    filled = [[next(filter(None, cells[k::-1]), "") for k in range(width)] for cells in upper]
    header = [
        " ".join(filter(None, parts)) if any(cells[k] for _, cells in heads) else ""
        for k, parts in enumerate(zip(*filled, heads[-1][1], strict=True))
    ]
    notes += [f"line {line} is read as a title" for line, _ in titles]
    if len(heads) > 1:
        notes.append(f"lines {heads[0][0]} to {heads[-1][0]} together name the alternatives")
    line, (label, *counts) = body[-1]
    if len(body) > 1 and any(counts) and all(map(_COUNT.fullmatch, filter(None, counts))):
        notes.append(f"line {line} ({label}) holds counts, and is left out")
        body.pop()
    return ["Name", *header[1:]], body


def _find_mark_columns(
    header: Sequence[str], body: Rows, score: Callable[[str], float | None], *, every: bool
) -> list[int]:
    """Return the columns that hold marks: mostly known words, or words that occur in several columns.

    With ``every``, each column counts that has a header and does not describe the voter.
    """
    columns = {k: [row[k] for _, row in body if row[k]] for k, name in enumerate(header) if name}
    columns = {k: cells for k, cells in columns.items() if form_export.can_hold_preferences(header[k], cells)}
    if every:
        return list(columns)
    spread = Counter(cell for cells in columns.values() for cell in set(cells) if not holds_numbers([cell]))
    found = [
        k
        for k, cells in columns.items()
        if 2 * sum(score(cell) is not None or spread[cell] > 1 for cell in cells) >= len(cells) > 0
    ]
    grid = [k for k in form_export.find_grid_siblings(header, found) if k in columns]
    return grid if len(grid) > 1 else found


def _check_unnamed_marks(
    file: str,
    header: Sequence[str],
    body: Rows,
    used: Sequence[int],
    scores: Mapping[str, float | None],
    exported: bool,
) -> bool:
    """Return whether a table that no other reader accepts is a poll with known marks.

    Raises:
        Invalid: if it is a poll with other marks.
    """
    if holds_numbers(list(scores)) or any(cell_words.parse_choice_header(header[k]) for k in used):
        return False
    words = [_normalise_mark(cell) for cell in scores]
    familiar = exported or any(word in _POLL_MARKS for word in words)
    if None not in scores.values():
        return familiar
    rows = ([row[k] for k in used if row[k] and not cell_words.is_placeholder(row[k])] for _, row in body)
    # A single question about consent does not make a form a poll.
    cells = Counter(row[k] for _, row in body for k in used if row[k])
    known = sum(n for cell, n in cells.items() if scores[cell] is not None or cell_words.is_yes(cell))
    approves = any(map(cell_words.is_yes, cells)) and 4 * known >= cells.total()
    if not (familiar or approves or 2 * sum(len({*r}) < len(r) for r in rows) >= len(body)):
        return False
    line, k, cell = next((line, k, row[k]) for line, row in body for k in used if scores[row[k]] is None)
    unknown = format_name_list([format_for_error(cell) for cell, x in scores.items() if x is None])
    expected = (
        f"yes, no, maybe or x, or --cells with the scores of {unknown}, as in --cells Ja=1,Vielleicht=0.5; "
        "unknown words then count 0, and --columns selects the alternatives"
    )
    raise form_export.cell_error(file, line, header[k], cell, expected)
