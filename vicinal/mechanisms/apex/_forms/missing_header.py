"""Refuse a table of preferences whose first ballot stands where its header should."""

import itertools
import re
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error
from vicinal.mechanisms.apex._forms.cell_words import drop_blanks
from vicinal.mechanisms.apex._forms.form_export import can_hold_preferences, table_error
from vicinal.mechanisms.apex._forms.summary_rows import parse_numbers
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._forms.form_export import Responses


def require_header(responses: Responses, answers: Sequence[int]) -> None:
    """Raise ``Invalid`` if the headings of the columns ``answers`` look like the cells below them.

    A heading such as "Name" or "Timestamp", or an empty corner, shows that the row is no ballot.
    """
    header = responses.header
    others = [heading for k, heading in enumerate(header) if k not in answers]
    others += map(str, responses.cut_columns)
    if not (header[0] or 0 in answers) or not all(can_hold_preferences(name, ()) for name in others):
        return
    headings = drop_blanks(header[k] for k in answers)
    cells = drop_blanks({row[k] for _, row in responses.body for k in answers})
    if all(map(possible_decimal_marks, headings)):
        is_ballot = not responses.names and _are_like_scores(parse_numbers(headings), parse_numbers(cells))
    else:
        choices = {choice for cell in cells for choice in _split_choices(cell)}
        headings = [x for x in headings if not possible_decimal_marks(x) and _split_choices(x) <= choices]
        # Among scores, a word is a slip.
        is_ballot = bool(headings) and 2 * len(list(filter(possible_decimal_marks, cells))) <= len(cells)
    if is_ballot:
        raise table_error(
            f"{responses.file}: got the answer {format_for_error(headings[0])} in the header",
            'a line above the first response that says what each column holds: "Name" for names, "Choice 1" '
            "for first choices, or an alternative for its ranks, scores or marks. If the file has that line, "
            'call its column of names "Name", or choose headings that are no answers',
        )


def _split_choices(cell: str) -> set[str]:
    return {normalise_name(part) for part in re.split("[;,]", cell) if part.strip()} or {cell}


def _are_like_scores(headings: Sequence[float], scores: Collection[float]) -> bool:
    """Can these numbers be one more row of scores? Years, rooms and sizes ascend, or are larger than all."""
    if not headings or not scores:
        return False
    ascend = all(a < b for a, b in itertools.pairwise(headings))
    return set(headings) <= set(scores) or (not ascend and min(headings) <= max(scores))
