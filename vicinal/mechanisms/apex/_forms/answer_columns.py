"""Separate a form's columns that name choices from those that describe the response or the respondent."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence

from vicinal.interface.errors import format_for_error
from vicinal.mechanisms.apex._forms import cell_words
from vicinal.mechanisms.apex._forms.form_export import (
    can_hold_preferences,
    counts_ballots,
    holds_only_dates,
    is_name_header,
    table_error,
)
from vicinal.topologies._files.table_loading import normalise_name

_ADDRESS_HEADER = re.compile(r"mail|messagerie|courriel|correo|e-?post|user ?name|nutzername", re.I)
_FOREIGN_NAME_HEADER = re.compile(
    r"(\w+ )?((vor|nach|familien)?name|(pre)?nom|nombre|apellidos?|(cog|sobre)?nome|(voor|achter)?naam|navn)"
    r"( (completo?|de famille|(et|und|y|e) \w+))?\W*"
)
_RECORD_DATE_HEADER = re.compile(r"today|birth|\bsign|submit", re.I)
_SECONDS = re.compile(r"\d:\d\d:(?!00)\d\d")


def find_answer_columns(
    header: Sequence[str], columns: Mapping[int, Sequence[str]]
) -> tuple[list[int], list[int]]:
    """Return the columns that can hold preferences, and the columns of dates that might also be answers.

    Dates are answers if the header asks for a wish, or if they recur in a form that has its own timestamps.
    """
    dates = [k for k, cells in columns.items() if holds_only_dates(cells)]
    stamps = _find_timestamp_columns(header, {k: columns[k] for k in dates})
    answers: list[int] = []
    doubtful: list[int] = []
    for k, cells in columns.items():
        heading = header[k]
        filled = [cell for cell in cells if cell]
        if _names_a_rank(heading):
            answers.append(k)
        elif not can_hold_preferences(heading, ()) or counts_ballots(heading, cells):
            continue
        elif k not in dates:
            is_last = k == len(header) - 1
            if not _holds_addresses(heading, filled) and (is_last or not _lists_respondents(heading, filled)):
                answers.append(k)
        elif cell_words.asks_for_wish(heading):
            answers.append(k)
        elif k in stamps or _RECORD_DATE_HEADER.search(heading):
            continue
        elif stamps and len(set(filled)) > 1 and _recur(filled):
            answers.append(k)
        else:
            doubtful.append(k)
    return answers, doubtful


def _find_timestamp_columns(header: Sequence[str], dates: Mapping[int, Sequence[str]]) -> list[int]:
    """Return the columns of dates that an online form adds. They precede the names, or have seconds."""
    names = next((k for k, text in enumerate(header) if is_name_header(text)), 0)
    return [k for k, cells in dates.items() if k <= names or any(map(_SECONDS.search, cells))]


def _names_a_rank(heading: str) -> bool:
    """Return whether a heading is one such as "First choice", "Pref2" or "Option 3"."""
    parsers = (cell_words.parse_choice_header, cell_words.parse_rank_header, cell_words.parse_option_header)
    return any(parse(heading) is not None for parse in parsers)


def _holds_addresses(heading: str, cells: Sequence[str]) -> bool:
    """Return whether a column holds the email addresses of a form in any language. Microsoft Forms writes
    "anonymous" if it does not record them.
    """
    return bool(_ADDRESS_HEADER.search(heading)) and all("@" in cell or "anonym" in cell for cell in cells)


def _lists_respondents(heading: str, cells: Sequence[str]) -> bool:
    """Return whether a column such as "Vorname" or "Nom" names the respondents of a form that is not in
    English. In a vote between people, the names recur.
    """
    return bool(_FOREIGN_NAME_HEADER.fullmatch(normalise_name(heading))) and not _recur(cells)


def _recur(cells: Sequence[str]) -> bool:
    """Return whether at least a quarter of the cells repeat an earlier one."""
    return len(set(cells)) <= 0.75 * len(cells)


def check_choice_columns(file: str, header: Sequence[str], columns: Mapping[int, Sequence[str]]) -> None:
    """Check columns that are taken for a first, second and later choice only because they are filled.

    Raises:
        Invalid: if a column shares no answer with the others.
    """
    cells = {k: cell_words.drop_blanks(column) for k, column in columns.items()}
    spread = Counter(cell for column in cells.values() for cell in set(column))
    for k, column in cells.items():
        if column and all(spread[cell] == 1 for cell in column):
            got = f"{file}: column {format_for_error(header[k])} shares no answer with the other columns"
            raise table_error(
                f"{got}, so it may be another question", "the columns of the choices as --columns"
            )
