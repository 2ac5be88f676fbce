"""Find the columns of a table that hold rankings: the names of choices, or places such as "2nd"."""

import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_name_list
from vicinal.mechanisms.apex._forms import cell_words
from vicinal.mechanisms.apex._forms.answer_columns import check_choice_columns, find_answer_columns
from vicinal.mechanisms.apex._forms.form_export import (
    cell_error,
    find_grid_siblings,
    find_voter_names,
    holds_only_dates,
    is_name_header,
    table_error,
)
from vicinal.mechanisms.apex._forms.missing_header import require_header
from vicinal.mechanisms.apex._forms.misspelt_ranks import require_all_ranks
from vicinal.mechanisms.apex._forms.score_columns import holds_numbers
from vicinal.mechanisms.apex._forms.score_table import is_score

if TYPE_CHECKING:
    from vicinal.interface.errors import Invalid
    from vicinal.mechanisms.apex._forms.form_export import Responses
    from vicinal.mechanisms.apex._forms.table_options import TableOptions
    from vicinal.topologies._files.cells import Rows

# Data frames write whole numbers as "3.0" in a column that has empty cells.
_WHOLE_NUMBER = re.compile(r"(\d+)(?:[.,]00?)?")


@dataclass(frozen=True, slots=True)
class AnswerTable:
    """A table and the user's options.

    Attributes:
        columns: the cells of the columns that may hold preferences, by index.
        dates: the same for the further columns of dates that might be answers.
    """

    responses: Responses
    options: TableOptions
    columns: dict[int, list[str]]
    dates: dict[int, list[str]]

    @property
    def file(self) -> str:
        """The name of the file."""
        return self.responses.file

    @property
    def header(self) -> list[str]:
        """The headings of all columns."""
        return self.responses.header

    @property
    def body(self) -> Rows:
        """The voters' rows."""
        return self.responses.body

    @property
    def selected(self) -> bool:
        """Whether ``--columns`` has chosen ``columns``."""
        return bool(self.options.columns)

    @property
    def selected_singly(self) -> bool:
        """Whether ``--columns`` has named each column on its own, and so states their order."""
        return self.selected and len(self.options.columns or ()) == len(self.columns)

    @property
    def cells(self) -> str | Mapping[str, float] | None:
        """The option ``--cells``."""
        return self.options.cells

    def list_answers(self, used: Sequence[int]) -> list[list[str]]:
        """Return each voter's answers in these columns, without blanks."""
        return [cell_words.drop_blanks(row[k] for k in used) for _, row in self.body]

    def list_headers(self, used: Sequence[int]) -> str:
        """Return the headers of these columns, for a message."""
        return format_name_list([self.header[k] for k in used])

    def holds_scores(self, used: Sequence[int]) -> bool:
        """Return whether at least half of the answers in these columns are numbers or marks of approval."""
        cells = Counter(cell for answers in self.list_answers(used) for cell in answers)
        scores = sum(count for cell, count in cells.items() if is_score(cell))
        return 2 * scores >= cells.total()

    def selects_more_than(self, used: Sequence[int]) -> bool:
        """Return whether ``--columns`` names further columns besides these."""
        return self.selected and len(used) < len(self.columns)

    def first_cell_error(self, used: Sequence[int], expected: str) -> Invalid:
        """Return an exception that names the first filled cell in these columns."""
        line, k, cell = next((line, k, row[k]) for line, row in self.body for k in used if row[k])
        return cell_error(self.file, line, self.header[k], cell, expected)


def build_answer_table(responses: Responses, options: TableOptions) -> AnswerTable:
    """Return a table with the selected columns, or else with all that can hold preferences."""
    responses = responses.padded()
    columns = responses.list_other_columns()
    if responses.selected:
        return AnswerTable(responses, options, {k: columns[k] for k in responses.selected}, dates={})
    answers, dates = find_answer_columns(responses.header, columns)
    return AnswerTable(responses, options, {k: columns[k] for k in answers}, {k: columns[k] for k in dates})


def find_place_columns(table: AnswerTable) -> list[int]:
    """Return the indices of the alternatives' columns if the cells hold places such as "2nd"."""
    place_columns = [k for k, column in table.columns.items() if any(map(cell_words.parse_rank_cell, column))]
    cells = cell_words.drop_blanks(cell for k in place_columns for cell in table.columns[k])
    places = [cell for cell in cells if cell_words.parse_rank_cell(cell)]
    if table.cells == "choices" or len(place_columns) < 2 or 2 * len(places) <= len(cells):
        return []
    place_columns += find_grid_siblings(table.header, place_columns)
    return [
        k
        for k, column in table.columns.items()
        if table.selected or k in place_columns or any(map(cell_words.is_rejection, column))
    ]


def find_choice_columns(table: AnswerTable) -> list[int]:
    """Return the indices of the columns whose cells name choices, best first, or [] if there are none.

    Raises:
        Invalid: if the table can be read in several ways.
    """
    if table.options.is_complete and table.selected_singly:
        return _find_unlabelled_columns(table)  # the options outrank the words of the headings
    return (
        _find_numbered_choice_columns(table)
        or _find_wish_columns(table)
        or _find_unlabelled_columns(_add_dates(table))
    )


def _find_numbered_choice_columns(table: AnswerTable) -> list[int]:
    """Find the columns of a form that asks for a "First choice" and a "Second choice", or for "Pref1"."""
    if _only_mentions_a_rank(table):
        return []
    used = _order_by_header(table, cell_words.parse_choice_header)
    if not used:
        return _find_counting_columns(table)
    if table.cells in ("ranks", "choices") and table.selects_more_than(used):
        return list(table.columns)
    if _rates_alternatives_called_choices(table, used):
        return []
    require_all_ranks(table.file, table.header, table.columns, used, cell_words.parse_choice_header)
    return used


def _only_mentions_a_rank(table: AnswerTable) -> bool:
    """Return whether several headings have the same rank without asking for it, as in the grid of a form with
    the question "Rank the trips (1 is your first choice)". Outside a grid, the options must show that.
    """
    rank = {k: cell_words.parse_choice_header(table.header[k]) for k in table.columns}
    ranked = [k for k, place in rank.items() if place is not None]
    if len(ranked) < 2 or len({rank[k] for k in ranked}) > 1:
        return False
    if table.cells and table.selected_singly:
        return True
    is_grid = set(ranked) <= set(find_grid_siblings(table.header, ranked[:1]))
    return table.holds_scores(ranked) and (is_grid or table.cells in ("scores", "ranks"))


def _rates_alternatives_called_choices(table: AnswerTable, used: Sequence[int]) -> bool:
    """Return whether a table scores alternatives with names such as "Choice 1". The options must say so."""
    if len(used) < 2 or not table.holds_scores(used):
        return False
    if table.cells == "scores":
        return True
    return table.selected and table.cells != "choices" and not _may_name_choices(table, used)


def _find_counting_columns(table: AnswerTable) -> list[int]:
    """Find the columns of a sheet with short headers that count: "Pref1", "2nd", "Option 3" or "4".

    Raises:
        Invalid: if the headers may just as well name alternatives.
    """
    names_ranks = len(_order_by_counting_header(table, cell_words.parse_rank_header)) > 1
    parse_rank = cell_words.parse_rank_header if names_ranks else cell_words.parse_option_header
    used = _order_by_counting_header(table, parse_rank)
    if len(used) < 2 or table.selects_more_than(used):
        return []
    scores = table.holds_scores(used)
    if table.cells == "choices" or (names_ranks and (table.cells == "ranks" or not scores)):
        require_all_ranks(table.file, table.header, table.columns, used, parse_rank)
        return used
    if table.cells is None and scores and _may_name_choices(table, used):
        expected = (
            "--cells choices if the numbers name items, best first. If the columns are the items: "
            "--cells scores if higher is better"
        )
        if not names_ranks:
            expected += ", or --cells ranks if 1 is best"
        raise table.first_cell_error(used, expected)
    return []


def _find_wish_columns(table: AnswerTable) -> list[int]:
    """Find the columns of a form that asks for an "Erstwunsch" and a "Zweitwunsch", in any wording.

    Raises:
        Invalid: if two questions have such columns, or their numbers may also be scores.
    """
    rank = {k: place for k in table.columns if (place := cell_words.parse_wish_header(table.header[k]))}
    used = sorted(rank, key=rank.__getitem__)
    places = sorted(set(rank.values()))
    if len(places) < 2 or places != list(range(1, len(places) + 1)):
        return []
    if table.selects_more_than(used) or (table.selected and table.cells):
        return []
    if table.cells != "choices" and _holds_ratings_despite_wishes(table, used):
        return []
    if len(places) < len(used):
        got = format_name_list([f'"{table.header[k]}"' for k in used if rank[k] == 1])
        expected = "--columns with words that occur only in the headers of one question"
        raise table_error(
            f"{table.file}: got several columns for one rank; the first choices are {got}", expected
        )
    require_all_ranks(table.file, table.header, table.columns, used, cell_words.parse_wish_header)
    return used


def _holds_ratings_despite_wishes(table: AnswerTable, wishes: Sequence[int]) -> bool:
    """Return whether a form holds ratings or marks, although some of its questions mention a first and a
    second wish.

    Raises:
        Invalid: if those questions have numbers that may be either items or scores.
    """
    rows = table.list_answers(wishes)
    marked = any(cell_words.is_yes(cell) for row in rows for cell in row)
    if (
        table.cells == "scores"
        or marked
        or cell_words.often_repeat(rows)
        or _rates_other_columns(table, wishes)
    ):
        return True
    if not table.holds_scores(wishes):
        return False
    if table.cells or table.selected or not _may_name_choices(table, wishes):
        return True
    expected = "--cells choices if the numbers name items, or --cells scores if the columns are the items"
    raise table.first_cell_error(wishes, expected)


def _rates_other_columns(table: AnswerTable, wishes: Sequence[int]) -> bool:
    """Return whether a form's main question is a rating, beside its wishes. Two columns of numbers may only
    describe the respondent, unless they form a grid or ``--cells`` is given.
    """
    others = [k for k, cells in table.columns.items() if k not in wishes and any(cells)]
    rated = [k for k in others if table.holds_scores([k])]
    needed = 2 if table.cells or find_grid_siblings(table.header, rated) else 3
    return len(rated) >= needed


def _add_dates(table: AnswerTable) -> AnswerTable:
    """Count the columns of dates as answers, in a form that asks for a date and for little else."""
    dates = table.dates
    filled = {k for k, column in table.columns.items() if any(column)}
    if not dates or len(filled) >= 4:
        return table
    last = max(*dates, *filled, 0)
    filled -= set(find_voter_names(table.responses, [last]).columns)
    if any(len(set(column)) < len(column) for column in dates.values()):
        filled = {k for k in filled if not _may_name_voters(table, k)}
    if not filled or (table.cells == "choices" and len(filled) < 2 <= len(dates)):
        return replace(table, columns=dict(sorted((table.columns | dates).items())))
    return table


def _find_unlabelled_columns(table: AnswerTable) -> list[int]:
    """Find the columns that name choices although no header says so: those that the options declare to be in
    order, or else a form's only question.
    """
    filled = [k for k, column in table.columns.items() if any(column)]
    if not filled:
        return []
    ranks_are_names = table.cells == "ranks" and table.selected and not table.holds_scores(filled)
    if table.cells != "choices" and not ranks_are_names:
        return _find_only_question(table, filled)
    used = _exclude_voter_names(table, filled)
    if not table.selected and len(used) > 1:
        require_header(table.responses, used)
        check_choice_columns(table.file, table.header, {k: table.columns[k] for k in used})
    return used


def _find_only_question(table: AnswerTable, filled: list[int]) -> list[int]:
    """Find the column of a form with a single question, such as "Where shall we go?". Return [] for a table
    of scores or marks.

    Raises:
        Invalid: if several columns hold text.
    """
    numbers = [k for k in filled if holds_numbers(table.columns[k])]
    marks = [k for k in filled if cell_words.holds_approval_marks(table.columns[k])]
    if len(numbers) > 1 or len(marks) > 1:
        return []
    questions = _exclude_voter_names(table, filled)
    if len(questions) == 1:
        # The other selected columns are empty, and so are alternatives that nobody has scored.
        is_scored_alternative = table.selects_more_than(questions) and (numbers or marks)
        return [] if is_scored_alternative else questions
    undated = [k for k in questions if not holds_only_dates(table.columns[k])]
    if len(undated) == 1 and not table.selected and not _may_name_voters(table, undated[0]):
        return undated  # a notice says how to decide on the dates instead
    if numbers and table.holds_scores(numbers):
        return []  # the reader of scores reports too few alternatives
    require_header(table.responses, questions)
    raise table_error(
        f"{table.file}: got no numbers, and text in the columns {table.list_headers(questions)}",
        "--columns with the question to decide; --columns FIRST SECOND ... --cells choices if the cells name "
        "a first and a second choice; or scores as in --cells Good=2,Fair=1 if they rate the headers",
    )


def _exclude_voter_names(table: AnswerTable, filled: list[int]) -> list[int]:
    """Return these columns without one that names the voters under an unknown header, such as "Wer?"."""
    if table.selected:
        return filled
    voters = find_voter_names(table.responses, [max(filled)])
    return [k for k in filled if k not in voters.columns]


def _may_name_voters(table: AnswerTable, k: int) -> bool:
    """Return whether a column without repetitions, under unknown headers, may name the voters."""
    is_named = table.responses.names is not None or any(map(is_name_header, table.header))
    return not is_named and len({*table.columns[k]}) == len(table.body)


def _may_name_choices(table: AnswerTable, used: Sequence[int]) -> bool:
    """Return whether the cells can be the numbers of items: whole numbers that hardly any row repeats."""
    rows = table.list_answers(used)
    misfits = sum(len(set(row)) < len(row) or not all(map(_WHOLE_NUMBER.fullmatch, row)) for row in rows)
    return any(rows) and misfits <= max(1, len(rows) // 10) and misfits < len(rows)


def _order_by_header(table: AnswerTable, parse: Callable[[str], int | None]) -> list[int]:
    rank = {k: place for k in table.columns if (place := parse(table.header[k])) is not None}
    if len(set(rank.values())) < len(rank):
        raise table_error(
            f"{table.file}: got the columns {table.list_headers(list(rank))}",
            "one for each rank, or --columns and --cells for the question to decide",
        )
    return sorted(rank, key=rank.__getitem__)


def _order_by_counting_header(table: AnswerTable, parse: Callable[[str], int | None]) -> list[int]:
    """Return the indices of the columns whose headers count from 0 or 1, and [] for "5th" and "7th"."""
    used = _order_by_header(table, parse)
    ranks = [parse(table.header[k]) for k in used]
    return used if ranks in ([*range(len(used))], [*range(1, len(used) + 1)]) else []
