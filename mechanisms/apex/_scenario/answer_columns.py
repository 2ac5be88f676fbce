"""Tell the columns of a form that name choices from those that describe the response or the respondent."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error
from vicinal.mechanisms.apex._scenario import cell_words
from vicinal.mechanisms.apex._scenario.form_export import (
    can_hold_preferences,
    holds_only_dates,
    is_name_header,
    table_error,
)
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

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
    name = next((k for k, text in enumerate(header) if is_name_header(text)), 0)
    stamps = [k for k in dates if k <= name or any(map(_SECONDS.search, columns[k]))]
    answers, doubtful = list[int](), list[int]()
    for k, cells in columns.items():
        text, filled = header[k], [cell for cell in cells if cell]
        parsers = (
            cell_words.parse_choice_header,
            cell_words.parse_rank_header,
            cell_words.parse_option_header,
        )
        if any(parse(text) is not None for parse in parsers):
            answers.append(k)
        elif not can_hold_preferences(text, ()):
            continue
        elif k not in dates:
            addresses = _ADDRESS_HEADER.search(text) and all("@" in c or "anonym" in c for c in filled)
            names = _FOREIGN_NAME_HEADER.fullmatch(normalise_name(text)) and k < len(header) - 1
            # Names recur in a vote between people, but few do in a list of respondents.
            if not (addresses or (names and len(set(filled)) > 0.75 * len(filled))):
                answers.append(k)
        elif cell_words.asks_for_wish(text):
            answers.append(k)
        elif k not in stamps and not _RECORD_DATE_HEADER.search(text):
            (answers if stamps and 1 < len(set(filled)) <= 0.75 * len(filled) else doubtful).append(k)
    return answers, doubtful


def check_choice_columns(
    file: str, header: Sequence[str], columns: Mapping[int, Sequence[str]], notes: list[str]
) -> None:
    """Check columns that are taken for a first, second and later choice only because they are filled.

    Such columns share their answers. One that does not gets a notice.

    Raises:
        Invalid: if the header is a response.
    """
    cells = {
        k: [c for c in column if c and not cell_words.is_placeholder(c)] for k, column in columns.items()
    }
    spread = Counter(cell for column in cells.values() for cell in set(column))
    if all(spread[header[k]] > (header[k] in cells[k]) and not header[k].isdecimal() for k in cells):
        got = f"{file}: got the answer {format_for_error(header[min(cells)])} in the header"
        raise table_error(got, "a line above the first response, such as Name,Choice 1,Choice 2")
    notes += [
        f"column {format_for_error(header[k])} shares no answer with the other columns; if it is another "
        "question, select the choices with --columns"
        for k, column in cells.items()
        if column and all(spread[cell] == 1 for cell in column)
    ]
