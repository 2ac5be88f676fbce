"""Read a poll whose cells hold words such as "OK" or "Ja", as Doodle and Framadate export it."""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.mechanisms.apex._forms import cell_words, form_export
from vicinal.mechanisms.apex._forms.ballot_count import count_ballots
from vicinal.mechanisms.apex._forms.preference_files import PreferenceFile
from vicinal.mechanisms.apex._forms.responses import read_poll_responses
from vicinal.mechanisms.apex._forms.score_columns import holds_numbers
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from vicinal.interface.errors import Invalid
    from vicinal.mechanisms.apex._forms.form_export import Responses
    from vicinal.mechanisms.apex._forms.table_options import TableOptions
    from vicinal.topologies._files.cells import Rows

# The marks of Doodle, and of Framadate in English, besides Yes and No. "unkown" is Framadate's spelling.
_POLL_MARKS = {"ok": 1.0, "(ok)": 0.5, "under reserve": 0.5, "ifneedbe": 0.5, "unknown": 0.0, "unkown": 0.0}
_POLL_MARKS["\u274c"] = 0.0  # the cross that goes with a tick
_TIME = re.compile(r"\d[-:./h]\d\d")


class _Marks:
    """The scores of the words in a poll's cells.

    Attributes:
        stated: the user's score for each word.
    """

    def __init__(self, stated: Mapping[str, float]) -> None:
        self.stated = stated
        self._given_scores = {_normalise_mark(word): score for word, score in stated.items()}
        self._scores = _POLL_MARKS | self._given_scores

    def score(self, cell: str) -> float | None:
        """Return the score of a cell, or None if its word is unknown."""
        usual = 0.0 if cell_words.is_placeholder(cell) else cell_words.parse_approval_mark(cell)
        return self._scores.get(_normalise_mark(cell), usual)

    def is_given(self, cell: str) -> bool:
        """Return whether the user has given a score for this cell."""
        return _normalise_mark(cell) in self._given_scores


@dataclass(frozen=True, slots=True)
class _Poll:
    """A table that may be a poll.

    Attributes:
        used: the indices of the alternatives' columns.
        scores: the score of each distinct cell in them, or None for an unknown word.
    """

    responses: Responses
    used: list[int]
    scores: dict[str, float | None]

    def list_answers(self) -> list[list[str]]:
        """Return each voter's cells for the alternatives."""
        return [[row[k] for k in self.used] for _, row in self.responses.body]


def parse_poll(file: str, text: str, options: TableOptions, notes: list[str]) -> PreferenceFile | None:
    """Return the scores in a poll, or None if the table is not one.

    If ``options.cells`` gives the scores of some marks, all unknown words count 0.

    Raises:
        Invalid: if the poll has unknown words and no marks are given, or a voter occurs twice.
    """
    marks = _Marks(options.cells if isinstance(options.cells, Mapping) else {})
    responses = read_poll_responses(file, text, options, notes)
    padded = responses.padded()
    used = padded.selected or _find_mark_columns(padded, marks)
    if marks.stated and _starts_with_row_of_times(padded.body, used, marks):
        notes.append(f"line {padded.body[0][0]} holds dates or times instead of marks, and is left out")
        padded = replace(padded, body=padded.body[1:])
    if len(used) < 2:
        return None
    cells = sorted({row[k] for _, row in padded.body for k in used})
    poll = _Poll(padded, used, {cell: marks.score(cell) for cell in cells})
    is_poll = any(map(marks.is_given, cells)) if marks.stated else _check_unnamed_marks(poll)
    if not is_poll:
        return None
    _reject_stray_lines(file, responses.body)
    return _tabulate(poll, marks, notes)


def _tabulate(poll: _Poll, marks: _Marks, notes: list[str]) -> PreferenceFile:
    """Return each voter's scores, with notices on the marks and on the unread columns."""
    names = tuple(poll.responses.header[k] for k in poll.used)
    if twice := [name for name, times in Counter(names).items() if times > 1]:
        got = f"{poll.responses.file}: got {format_for_error(twice[0])} twice"
        raise form_export.table_error(got, "different alternatives")
    count = count_ballots(poll.responses, poll.used)
    voters = count.voters
    notes += _describe_marks(poll.scores, marks)
    notes += _describe_unread_columns(poll.responses, [*poll.used, *voters.columns], marks)
    rows = (tuple(poll.scores[cell] or 0.0 for cell in cells) for cells in poll.list_answers())
    table = count.repeat(list(zip(voters.names, rows, strict=True)))
    counted = {cell: score for cell, score in poll.scores.items() if score}
    options = poll.responses.state_reading(voters, poll.used, marks.stated or counted or "scores")
    return PreferenceFile(names, count.summary, table=table, notes=tuple(notes), marks=True, options=options)


def _describe_unread_columns(responses: Responses, read: Sequence[int], marks: _Marks) -> list[str]:
    """Return a notice for each unread column that may be an alternative: an empty one, or one with some of
    the numbers that serve as marks. That may also be another question, such as the number of guests.
    """
    notices = []
    for k, heading in enumerate(responses.header):
        if k in read or responses.selected:
            continue
        cells = responses.column(k)
        name = format_for_error(heading or k + 1)
        if heading and not any(cells):
            notices.append(f"column {name} is empty and is not an alternative")
        elif any(cell.isdecimal() and marks.is_given(cell) for cell in cells):
            notices.append(
                f"column {name} is not read, although it holds some marks; if it is an alternative, list it "
                "in --columns"
            )
    return notices


def _describe_marks(scores: Mapping[str, float | None], marks: _Marks) -> list[str]:
    """Return a notice with the score of each cell, and one for each given mark that does not occur."""
    values = (
        f"{format_for_error(cell) if cell else 'an empty cell'} as {x or 0:g}" for cell, x in scores.items()
    )
    present = set(map(_normalise_mark, scores))
    absent = [word for word in marks.stated if _normalise_mark(word) not in present]
    return [
        f"the marks are read as scores: {', '.join(values)}",
        *(f"no cell holds {format_for_error(word)}" for word in absent),
    ]


def _reject_stray_lines(file: str, rows: Rows) -> None:
    """Refuse a line with a single cell, which may be a voter without marks or a remark."""
    for line, cells in rows:
        if len(cells) == 1:
            got = f"{file}, line {line}: got only {format_for_error(cells[0])}"
            raise form_export.table_error(got, "a voter with a cell for each alternative")


def _starts_with_row_of_times(body: Rows, used: Sequence[int], marks: _Marks) -> bool:
    """Return whether the first row continues the header, as in a poll with the rows "From" and "To"."""
    first = [body[0][1][k] for k in used]
    return len(body) > 1 and all(marks.score(cell) is None and _TIME.search(cell) for cell in first)


def is_known_mark(word: str) -> bool:
    """Return whether a word has a score in a poll without ``--cells``."""
    return _normalise_mark(word) in _POLL_MARKS or cell_words.parse_approval_mark(word) is not None


def _normalise_mark(word: str) -> str:
    return normalise_name(word).rstrip(".!")


def _find_mark_columns(responses: Responses, marks: _Marks) -> list[int]:
    """Return the columns that hold marks: mostly known words, or words that occur in several columns.

    In a Doodle export, each column counts that has a header and does not describe the voter. A sheet that
    only has its layout may ask other questions too, but an empty column is a date that nobody has marked.
    """
    columns = {
        k: [cell for cell in cells if cell]
        for k, cells in responses.list_other_columns().items()
        if responses.header[k] and form_export.can_hold_preferences(responses.header[k], cells)
    }
    if responses.is_export:
        return list(columns)
    spread = Counter(cell for cells in columns.values() for cell in set(cells))
    shared_words = {cell for cell, count in spread.items() if count > 1 and not holds_numbers([cell])}
    mark_columns = [
        k
        for k, cells in columns.items()
        if (_holds_mostly_marks(cells, marks, shared_words) if cells else responses.is_handmade)
    ]
    grid = [k for k in form_export.find_grid_siblings(responses.header, mark_columns) if k in columns]
    return grid if len(grid) > 1 else mark_columns


def _holds_mostly_marks(cells: Sequence[str], marks: _Marks, shared_words: Collection[str]) -> bool:
    """Return whether at least half of the cells are known marks, or words that other columns have too, as
    "Nein" is in a German poll.
    """
    count = sum(marks.score(cell) is not None or cell in shared_words for cell in cells)
    return 2 * count >= len(cells)


def _check_unnamed_marks(poll: _Poll) -> bool:
    """Return whether a table that no other reader accepts is a poll with known marks.

    Raises:
        Invalid: if it is a poll with other marks.
    """
    asks_for_choices = any(cell_words.parse_choice_header(poll.responses.header[k]) for k in poll.used)
    if asks_for_choices or holds_numbers(list(poll.scores)):
        return False
    familiar = poll.responses.is_export or any(_normalise_mark(cell) in _POLL_MARKS for cell in poll.scores)
    if None not in poll.scores.values():
        return familiar
    if familiar or _says_yes_in_another_language(poll) or cell_words.often_repeat(poll.list_answers()):
        raise _unknown_marks_error(poll)
    return False


def _says_yes_in_another_language(poll: _Poll) -> bool:
    """Return whether a quarter of the cells are marks such as "Ja" or "Oui". A form with a single question
    about consent has fewer.
    """
    cells = Counter(cell for answers in poll.list_answers() for cell in answers if cell)
    known = sum(n for cell, n in cells.items() if poll.scores[cell] is not None or cell_words.is_yes(cell))
    return any(map(cell_words.is_yes, cells)) and 4 * known >= cells.total()


def _unknown_marks_error(poll: _Poll) -> Invalid:
    unknown = [cell for cell, score in poll.scores.items() if score is None]
    line, k, cell = next(
        (line, k, row[k])
        for line, row in poll.responses.body
        for k in poll.used
        if poll.scores[row[k]] is None
    )
    expected = (
        f"yes, no, maybe or x, or --cells with the scores of "
        f"{format_name_list(list(map(format_for_error, unknown)))}, as in --cells Ja=1,Vielleicht=0.5; "
        "unknown words then count 0, and --columns selects the alternatives"
    )
    return form_export.cell_error(poll.responses.file, line, poll.responses.header[k], cell, expected)
