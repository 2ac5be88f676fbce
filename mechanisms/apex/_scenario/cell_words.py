"""Recognise the words that people and forms write in a table of preferences."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

_ORDINALS = ("first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth")
_ORDINAL = rf"({'|'.join(_ORDINALS)}|\d\d?)(?:st|nd|rd|th|\.)?"
_CHOICE_HEADER = re.compile(rf"\b{_ORDINAL}[ _](?:choice|preference)|(?:choice|preference)[ _#]*(\d\d?)\b")
_RANK_WORD = r"(?:pref\.?|rank|prio(?:rity)?|pick|wish)"
_RANK_HEADER = re.compile(rf"(?!\d+$){_ORDINAL}(?:[ _]{_RANK_WORD})?|{_RANK_WORD}[ _#-]*(\d\d?)")
_OPTION_HEADER = re.compile(rf"{_ORDINAL}(?:[ _]option)?|option[ _#-]*(\d\d?)")
_RANK_CELL = re.compile(rf"({'|'.join(_ORDINALS)})|(\d\d?)(?:st|nd|rd|th)")
_REJECTION = re.compile(r"not (interested|ranked|available)|unranked|no interest", re.I)
_NO_ANSWER = re.compile(
    r"[-\u2013\u2014/?.]+|(?-i:NA|NaN)|#?n/a|n\.a\.?|null|none|not applicable"
    r"|no (answer|opinion|preference|(\w+ )?choice)|(i )?don['\u2019]?t (care|mind|know)",
    re.I,
)
_APPROVAL_SCORES = (
    dict.fromkeys(("x", "yes", "y", "true", "\u2713", "\u2714"), 1.0)
    | dict.fromkeys(("maybe", "if need be", "if needed", "if necessary", "(yes)", "(x)"), 0.5)
    | dict.fromkeys(("no", "n", "false", "-", ""), 0.0)
)


def parse_choice_header(header: str) -> int | None:
    """Return 2 for a header that contains "Second choice" or "Preference 2", and None for other headers."""
    return _parse_ordinal(_CHOICE_HEADER.search(header.lower()))


def parse_rank_header(header: str) -> int | None:
    """Return 2 for a header such as "Pref2", "Rank 2" or "2nd", and None for other headers."""
    return _parse_ordinal(_RANK_HEADER.fullmatch(header.lower()))


def parse_option_header(header: str) -> int | None:
    """Return 2 for "Option 2" or "2", which may name a rank or an alternative, and None for other headers."""
    return _parse_ordinal(_OPTION_HEADER.fullmatch(header.lower()))


def parse_rank_cell(cell: str) -> int | None:
    """Return 2 for "2nd", "second" or "Second choice", and None for text that is not a place."""
    return _parse_ordinal(_CHOICE_HEADER.fullmatch(cell.lower()) or _RANK_CELL.fullmatch(cell.lower()))


def _parse_ordinal(match: re.Match[str] | None) -> int | None:
    if match is None:
        return None
    word = match[1] or match[2]
    return int(word) if word.isdecimal() else _ORDINALS.index(word) + 1


def is_rejection(cell: str) -> bool:
    """Return whether a cell declines an alternative, as "Not interested" does."""
    return bool(_REJECTION.fullmatch(cell))


def is_placeholder(cell: str) -> bool:
    """Return whether a cell stands for an empty one, as "N/A", "-" and "Not interested" do."""
    return bool(_NO_ANSWER.fullmatch(cell)) or is_rejection(cell)


def parse_approval_mark(cell: str) -> float | None:
    """Return 1 for a mark such as "x", 0.5 for "Maybe", 0 for "No" or an empty cell, and otherwise None."""
    return _APPROVAL_SCORES.get(cell.casefold())


def holds_approval_marks(cells: Sequence[str]) -> bool:
    """Return whether a column holds marks of approval, possibly among other cells.

    One approving mark is enough. "No" also occurs in comments, so without an approving mark at least half of
    the filled cells must be marks.
    """
    marks = [parse_approval_mark(cell) for cell in cells if cell]
    return any(marks) or 0 < len(marks) <= 2 * marks.count(0.0)
