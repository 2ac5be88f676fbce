"""Recognise the words that people and forms write in a table of preferences."""

import re
from collections.abc import Iterable, Sequence

from vicinal.topologies._files.table_loading import normalise_name

_ORDINALS = ("first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth")
_ORDINAL = rf"({'|'.join(_ORDINALS)}|\d\d?)(?:st|nd|rd|th|\.)?"
_CHOICE_HEADER = re.compile(rf"\b{_ORDINAL}[ _](?:choice|preference)|(?:choice|preference)[ _#]*(\d\d?)\b")
_RANK_WORD = r"(?:pref\.?|rank|prio(?:rity)?|pick|wish)"
_RANK_HEADER = re.compile(rf"(?!\d+$){_ORDINAL}(?:[ _]{_RANK_WORD})?|{_RANK_WORD}[ _#-]*(\d\d?)")
_OPTION_HEADER = re.compile(rf"{_ORDINAL}(?:[ _]option)?|option[ _#-]*(\d\d?)")
_RANK_CELL = re.compile(rf"({'|'.join(_ORDINALS)})|(\d\d?)(?:st|nd|rd|th)")
# Words for a wish and for its rank in several languages, in lower case and without accents.
_WISH = (
    r"(?:prefer|pra?e?feren|priorit|priorid|choice|wish|wue?nsch|wahl|choix|v(?:oe|\u0153)u|souhait|keuze"
    r"|voorkeur|opcion|opcao|eleccion|escolha|scelta|valg|[o\u00f8]nske|wybor)"
)
_RANK_WORDS = (
    r"first|ee?rst|premi|prim[aoe]|f[o\u00f8]rst",
    r"se[cg][ou]nd|zweit|deuxi|tweede|andre",
    r"third|dritt|troisi|derde|ter[cz]|tredje",
    r"fourth|vier[td]|quatri|[cq]uart|fjerde",
    r"fifth|fue?nft|cinqui|vijfde|quint|femte",
)
_ANY_RANK = "|".join([r"(?<!\d)(\d\d?)(?![-:/.]?\d)", *(rf"\b({words})" for words in _RANK_WORDS)])
_WISH_CELL = re.compile(rf"(?:{_ANY_RANK})[a-z]*\.? ?{_WISH}[a-z]*|{_WISH}[a-z]* ?\d\d?")
_WEEKDAY = re.compile(
    r"(mon|tues?|wed(nes)?|thu(rs?)?|fri|sat(ur)?|sun)(day)?|mo|di|mi|do|fr|sa|so|mittwoch"
    r"|\w{3,7}(tag|dag|di|-feira)|dimanche|lunes|martes|miercoles|jueves|viernes|sabado|domingo"
)
_REJECTION = re.compile(r"not (interested|ranked|available)|unranked|no interest", re.I)
_NO_ANSWER = re.compile(
    r"[-\u2013\u2014/?.]+|(?-i:NA|NaN)|#?n/a|n\.a\.?|null|none|not applicable|(under|over)[ -]?vote|skipped"
    r"|no (answer|opinion|preference|(\w+ )?choice)|(i )?don['\u2019]?t (care|mind|know)",
    re.I,
)
_YES = re.compile(r"ja|oui|si|sim|tak|da|ano|igen|kylla|evet|\u0434\u0430|\u662f|\u306f\u3044")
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
    place = _parse_ordinal(_CHOICE_HEADER.fullmatch(cell.lower()) or _RANK_CELL.fullmatch(cell.lower()))
    if place is None and re.search(_WISH, text := normalise_name(cell)) and _WISH_CELL.fullmatch(text):
        return _find_rank(text)
    return place


def asks_for_wish(header: str) -> bool:
    """Return whether a header has a word such as "preferred", "Wunsch" or "choix"."""
    return bool(re.search(_WISH, normalise_name(header)))


def parse_wish_header(header: str) -> int | None:
    """Return 2 for "Zweitwunsch", "2e choix" or "your 2nd preferred topic", and None for other headers.

    In "Question [row]", only the row counts.
    """
    text = normalise_name(header.rpartition("[")[2] if header.endswith("]") else header)
    # The number in "3. Your first wish" counts the questions.
    return _find_rank(re.sub(r"^\d+[.)] ", "", text)) or _find_rank(text) if asks_for_wish(text) else None


def _find_rank(text: str) -> int | None:
    match = re.search(_ANY_RANK, text)
    return match and (int(match[1]) if match[1] else (match.lastindex or 0) - 1)


def split_at_commas(cell: str) -> list[str]:
    """Split a list at its commas, except those within a date such as "Monday, May 3, 2027, 10:00"."""
    first, *rest = cell.split(",")
    parts = [first]
    for part in rest:
        before, after = normalise_name(parts[-1]).rstrip("."), normalise_name(part)
        day = re.match(r"(?:([a-z]+)\.? )?\d", after)
        if (
            (_WEEKDAY.fullmatch(before) and day and not _WEEKDAY.fullmatch(day[1] or ""))
            or (re.search(r"[a-z]\.? \d\d?[a-z]{0,2}$", before) and re.match(r"20\d\d( |$)", after))
            or (re.fullmatch(r"[^:]*\d[^:]*", before) and re.match(r"\d\d?:\d\d", after))
        ):
            parts[-1] += f",{part}"
        else:
            parts.append(part)
    return [part.strip() for part in parts]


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


def drop_blanks(cells: Iterable[str]) -> list[str]:
    """Return the cells that are neither empty nor placeholders."""
    return [cell for cell in cells if cell and not is_placeholder(cell)]


def often_repeat(rows: Sequence[Sequence[str]]) -> bool:
    """Return whether at least half of the rows repeat an answer. Marks and ratings do, and choices do not."""
    answers = map(drop_blanks, rows)
    return 2 * sum(len(set(row)) < len(row) for row in answers) >= len(rows)


def parse_approval_mark(cell: str) -> float | None:
    """Return 1 for a mark such as "x", 0.5 for "Maybe", 0 for "No" or an empty cell, and otherwise None."""
    return _APPROVAL_SCORES.get(cell.casefold())


def is_yes(cell: str) -> bool:
    """Return whether a cell says "yes" in some language. Only the English marks have a score by default."""
    return bool(parse_approval_mark(cell) or _YES.fullmatch(normalise_name(cell).rstrip(".!")))


def holds_approval_marks(cells: Sequence[str]) -> bool:
    """Return whether a column holds marks of approval, possibly among other cells.

    One approving mark is enough. "No" also occurs in comments, so without an approving mark at least half of
    the filled cells must be marks.
    """
    marks = [parse_approval_mark(cell) for cell in cells if cell]
    return any(marks) or 0 < len(marks) <= 2 * marks.count(0.0)
