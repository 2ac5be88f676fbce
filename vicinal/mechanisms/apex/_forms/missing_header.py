"""Refuse a table of preferences whose first ballot stands where its header should."""

import itertools
import re
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error
from vicinal.mechanisms.apex._forms.cell_words import drop_blanks, parse_approval_mark
from vicinal.mechanisms.apex._forms.form_export import can_hold_preferences, table_error
from vicinal.mechanisms.apex._forms.summary_rows import parse_numbers
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._forms.form_export import Responses

# Further headings of a column of names, which no voter is called.
_VOTERS_HEADER = re.compile(
    r"(who|wer|qui)\b.*|.*name|nom(bre)?|initials|people|family|schüler|teilnehmer|mitarbeiter|mitglied"
    r"|(flat|house(hold)?|desk|team|group|class|ballot|voter|student|member|participant|judge|juror|player"
    r"|child|pupil|teacher|parent|resident|tenant|owner|guest|reviewer|taster|helper|volunteer|worker"
    r"|applicant|attendee|delegate|customer|colleague|friend|mentor|mentee|user)s?",
    re.I,
)


def require_header(responses: Responses, answers: Sequence[int]) -> None:
    """Raise ``Invalid`` if the headings of the columns ``answers`` look like the cells below them."""
    if _has_plain_heading(responses, answers) or _holds_ticked_boxes(responses, answers):
        return
    if (answer := _find_answer_in_header(responses, answers)) is not None:
        raise table_error(
            f"{responses.file}: got the answer {format_for_error(answer)} in the header",
            'a line above the first response that says what each column holds: "Name" for names, "Choice 1" '
            "for first choices, or an alternative for its ranks, scores or marks. If the file has that line, "
            'call its column of names "Name", or choose headings that are no answers',
        )


def _has_plain_heading(responses: Responses, answers: Sequence[int]) -> bool:
    """Does a heading such as "Name" or "Timestamp", or an empty corner, show that the header is no ballot?"""
    if not responses.header[0] and 0 not in answers:
        return True
    others = [heading for k, heading in enumerate(responses.header) if k not in answers]
    others += map(str, responses.cut_columns)
    return any(_VOTERS_HEADER.fullmatch(name) or not can_hold_preferences(name, ()) for name in others)


def _holds_ticked_boxes(responses: Responses, answers: Sequence[int]) -> bool:
    """Does each column repeat its own heading in some rows and leave the others empty, as check boxes do?"""
    headings = {responses.header[k] for k in answers} - {""}
    return len(headings) == len(answers) > 1 and all(
        set(responses.column(k)) == {responses.header[k], ""} for k in answers
    )


def _find_answer_in_header(responses: Responses, answers: Sequence[int]) -> str | None:
    """Return a heading that is a score like those below it, or a choice that somebody has made."""
    headings = drop_blanks(responses.header[k] for k in answers)
    cells = drop_blanks({row[k] for _, row in responses.body for k in answers})
    scores = parse_numbers(filter(possible_decimal_marks, cells))
    if all(map(possible_decimal_marks, headings)):
        return (
            headings[0] if not responses.names and _are_like_scores(parse_numbers(headings), scores) else None
        )
    if 2 * len(scores) > len(cells):
        return None  # among scores, a word is a slip
    if len(answers) > 1 and all(parse_approval_mark(cell) is not None for cell in cells):
        # A ballot of a poll has only marks. The alternatives X and Y are spelt like two of them.
        given = {cell.casefold() for cell in cells}
        if not all(x.casefold() in given or (x[1:] and parse_approval_mark(x) is not None) for x in headings):
            return None
    if len(answers) == 1 and not responses.selected:  # first choices that all differ pass for names
        headings += drop_blanks(responses.header[:1])
        cells += drop_blanks(responses.column(0))
    choices = {choice for cell in cells for choice in _split_choices(cell)}
    return next((x for x in headings if not possible_decimal_marks(x) and _split_choices(x) <= choices), None)


def _split_choices(cell: str) -> set[str]:
    return {normalise_name(part) for part in re.split("[;,]", cell) if part.strip()} or {cell}


def _are_like_scores(headings: Sequence[float], scores: Collection[float]) -> bool:
    """Can these numbers be one more row of scores? Years, rooms and sizes ascend, or are larger than all."""
    if not headings or not scores:
        return False
    ascend = all(a < b for a, b in itertools.pairwise(headings))
    return set(headings) <= set(scores) or (not ascend and min(headings) <= max(scores))
