"""Read a CSV table of scores, as saved by a spreadsheet or an online form."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.interface.suggestions import did_you_mean
from vicinal.mechanisms.apex._scenario.cell_words import (
    holds_approval_marks,
    is_placeholder,
    is_rejection,
    parse_approval_mark,
)
from vicinal.mechanisms.apex._scenario.form_export import (
    GRID_HEADER,
    can_hold_preferences,
    cell_error,
    find_grid_siblings,
    find_voter_names,
    holds_only_dates,
    list_naming_notices,
    pad_rows,
    split_header_and_rows,
    table_error,
)
from vicinal.mechanisms.apex._scenario.repeated_responses import keep_last_responses
from vicinal.topologies._files.graph_data import format_count
from vicinal.topologies._files.number_formats import (
    detect_table_decimal_mark,
    parse_number,
    possible_decimal_marks,
)
from vicinal.topologies._files.table_loading import (
    NUMBER_WITH_UNIT_PATTERN,
    REMARK_COLUMN_PATTERN,
    SUMMARY_LABEL_PATTERN,
    normalise_name,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.topologies._files.cells import Rows

# Matches a rating followed by its label, such as "5 - Love it" or "1 (poor)".
_LABELLED_RATING = re.compile(r"(-?\d+)(?: [-\u2013] | ?[:=] ?| \()[^\W\d]\D*")
_SELECT_COLUMNS_HINT = "environment.columns = [...] to name the columns that hold scores"


@dataclass(frozen=True, slots=True)
class ScoreTable:
    """The voters and their scores, as read from a CSV table.

    Attributes:
        names: the headers of the score columns.
        rows: each voter's name ("" if the table has none) and scores.
        voter_column: the header of the column that names the voters.
        notes: notices about data that was ignored or filled in.
        marks: whether the cells hold marks, such as "Yes", instead of numbers.
    """

    names: tuple[str, ...]
    rows: tuple[tuple[str, tuple[float, ...]], ...]
    voter_column: str
    notes: tuple[str, ...]
    marks: bool = False


def parse_score_table(
    file: str,
    text: str,
    columns: Sequence[str] | None = None,
    decimal: str | None = None,
    keep_last: bool = False,
) -> ScoreTable:
    """Parse a table with a header and one row per voter.

    Args:
        columns: the headers of the score columns; None detects them.
        decimal: the decimal mark; None detects it.
        keep_last: whether a person's last response replaces the earlier ones.

    Raises:
        Invalid: naming the line or column that is malformed or ambiguous.
    """
    notes: list[str] = []
    header, body, separator = _split_csv(file, text, notes)
    if keep_last:
        body = keep_last_responses(file, header, body, notes)
    scored = (
        _detect_score_columns(file, header, body)
        if columns is None
        else select_named_columns(file, header, columns)
    )
    names = tuple(header[k] for k in scored)
    if len(names) < 2 or len(set(names)) < len(names):
        got = f"{file}: got scores for {format_name_list(names) or 'nothing'}"
        expected = "at least 2 columns of numbers under a header of names, all different"
        remedy = ", or environment.columns = [...] to name the columns with the answers" * (columns is None)
        raise table_error(got, expected + remedy)
    rest = [k for k in range(len(header)) if k not in scored]
    for line, cells in body:
        if summary := next(
            (cells[k] for k in rest if k < scored[0] and SUMMARY_LABEL_PATTERN.fullmatch(cells[k])), None
        ):
            raise table_error(
                f"{file}, line {line}: got a row {format_for_error(summary)}", "only rows of voters"
            )
    voters = find_voter_names(file, header, body, scored)
    notes += list_naming_notices(header, body, scored, voters)
    for k in rest:
        if not any(cells[k] for _, cells in body):
            if header[k] and can_hold_preferences(header[k], ()):
                notes.append(f"column {format_for_error(header[k])} is empty and is not an alternative")
        elif k not in voters.columns:
            notes.append(f"column {format_for_error(header[k] or k + 1)} is not read as scores")
    rows = [(line, [cells[k] for k in scored]) for line, cells in body]
    marks = [parse_approval_mark(cell) for _, cells in rows for cell in cells if cell]
    if marked := marks.count(None) < len(marks) / 2:
        scores = _parse_mark_cells(file, names, rows, notes)
    else:
        scores = _parse_score_cells(
            file, names, _remove_rating_labels(rows, notes), notes, separator, decimal
        )
    if columns is None:
        _check_for_id_columns(file, names, scores, notes)
    voter_column = header[voters.columns[0]] if voters.columns else ""
    return ScoreTable(
        names, tuple(zip(voters.names, scores, strict=True)), voter_column, tuple(notes), marked
    )


def holds_numbers(cells: Sequence[str]) -> bool:
    """Return whether any cell is a number, possibly with a unit or a label."""
    return any(possible_decimal_marks(cell) or NUMBER_WITH_UNIT_PATTERN.fullmatch(cell) for cell in cells)


def is_score(cell: str) -> bool:
    """Return whether a cell is a number, a labelled rating or a mark of approval."""
    rating = possible_decimal_marks(cell) or _LABELLED_RATING.fullmatch(cell)
    return bool(rating) or parse_approval_mark(cell) is not None


def find_row_like_ranks(rows: Sequence[Sequence[float]], ties: int = 1) -> int | None:
    """Return the index of a row that counts 1, 2, ..., if at least half of the rows do, and otherwise None.

    Such a row may have up to ``ties`` ties, and zeros for empty cells. Rows with nothing but a 1 say nothing.
    """
    filled = {k: sorted(filter(None, row)) for k, row in enumerate(rows)}
    filled = {k: row for k, row in filled.items() if row not in ([], [1])}
    counting = [
        k
        for k, row in filled.items()
        if len(set(row)) >= max(2, len(row) - ties)
        and all(1 <= cell <= place and cell.is_integer() for place, cell in enumerate(row, 1))
    ]
    return counting[0] if counting and 2 * len(counting) >= len(filled) else None


def _split_csv(file: str, text: str, notes: list[str]) -> tuple[list[str], Rows, str]:
    """Split CSV text into its header, data rows and cell separator. A row may be shorter than the header
    only if the missing columns hold remarks.
    """
    header, body, separator = split_header_and_rows(file, text, notes)
    while header and not header[-1]:
        header.pop()
    needed = max(
        (k for k, name in enumerate(header, 1) if not REMARK_COLUMN_PATTERN.fullmatch(name)), default=0
    )
    for line, cells in body:
        if len(cells) < needed or any(cells[len(header) :]):
            got = f"{file}, line {line}: got {format_count(len(cells), 'cell')}"
            expected = f"{len(header)}, one for each of {format_name_list(header)}"
            stray = "; if that is not the header, delete the cells above it" * (len(cells) > len(header))
            raise table_error(got, expected + stray)
    return header, pad_rows(header, body), separator


def select_named_columns(file: str, header: list[str], columns: Sequence[str]) -> list[int]:
    """Return the indices of the columns with these headers, each of which must occur once.

    Words that are not a whole header select all columns whose headers contain them.
    """
    found = []
    for name in columns:
        words = re.compile(rf"(?<!\w){re.escape(normalise_name(name))}(?!\w)")
        whole = [k for k, text in enumerate(header) if text == name]
        partial = [k for k, text in enumerate(header) if name.strip() and words.search(normalise_name(text))]
        if len(whole) > 1 or not (whole or partial):
            got = f"{file} has {len(whole)} columns {format_for_error(name)}"
            raise invalid(
                "environment.columns", got, f"one of {format_name_list(header)}{did_you_mean(name, header)}"
            )
        found += whole or partial
    return found


def _detect_score_columns(file: str, header: list[str], body: Rows) -> list[int]:
    """Return the indices of the score columns."""
    columns = {k: [cells[k] for _, cells in body] for k in range(len(header))}
    # Skip a first column without a header, because it is the row index of an exported data frame.
    answers = {
        k: cells
        for k, cells in columns.items()
        if (k or header[k]) and can_hold_preferences(header[k], cells)
    }
    scored = [k for k, cells in answers.items() if holds_numbers(cells)]
    # In a table of numeric scores, a column of "Yes" is not a score. It may record consent, for example.
    marked = [k for k, cells in answers.items() if holds_approval_marks(cells)]
    scored = marked if set(scored) <= set(marked) else scored
    # A column that holds only unexpected words is still an alternative if its neighbours in a grid are.
    siblings = find_grid_siblings(header, scored)
    scored = [
        k
        for k, cells in answers.items()
        if k in scored or (k in siblings and any(cells)) or any(map(is_rejection, cells))
    ]
    grids: dict[str, list[int]] = {}
    for k, cells in answers.items():
        if (k in scored or not any(cells)) and (match := GRID_HEADER.fullmatch(header[k])):
            grids.setdefault(match[1], []).append(k)
    grids = {question: grid for question, grid in grids.items() if len(set(grid) & set(scored)) > 1}
    # Treat headers of the form "question [row]" as a grid question only if timestamps show that the table was
    # exported from an online form. In other tables, a header such as "Monday [am]" is just a name.
    if grids and any(map(holds_only_dates, columns.values())):
        if len(grids) > 1:
            questions = format_name_list([format_for_error(question.strip()) for question in grids])
            raise table_error(f"{file}: got the questions {questions}", _SELECT_COLUMNS_HINT)
        # Keep the columns of the form's grid question (headers "question [row]"). Also keep the column
        # "alone", which holds the score for staying unmatched. The remaining columns answer unrelated
        # questions.
        return sorted([*grids.popitem()[1], *(k for k in scored if normalise_name(header[k]) == "alone")])
    for k in scored:
        if not header[k] or SUMMARY_LABEL_PATTERN.fullmatch(header[k]):
            raise table_error(
                f"{file}: column {format_for_error(header[k] or k + 1)} may not be an alternative",
                _SELECT_COLUMNS_HINT,
            )
    return scored


def _parse_mark_cells(
    file: str, names: Sequence[str], body: Rows, notes: list[str]
) -> list[tuple[float, ...]]:
    """Convert marks of approval, such as "x" and "Maybe", to scores."""
    scores: dict[str, float] = {}
    for line, cells in body:
        for name, cell in zip(names, cells, strict=True):
            score = parse_approval_mark(cell)
            if score is None and not is_placeholder(cell):
                raise cell_error(file, line, name, cell, f"yes, no, maybe or x, or {_SELECT_COLUMNS_HINT}")
            scores[cell] = score or 0.0
    halves = "".join(f"{format_for_error(cell)} as 0.5, " for cell in sorted(scores) if scores[cell] == 0.5)
    notes.append(f"marks such as x or yes are read as 1, {halves}and the other cells as 0")
    return [tuple(scores[cell] for cell in cells) for _, cells in body]


def _remove_rating_labels(body: Rows, notes: list[str]) -> Rows:
    """Replace labelled ratings, such as "1 (poor)", by their numbers."""
    labelled = {
        cell: match[1] for _, cells in body for cell in cells if (match := _LABELLED_RATING.fullmatch(cell))
    }
    if labelled:
        notes.append(f"cells such as {format_for_error(min(labelled))} are read as their numbers")
    return [(line, [labelled.get(cell, cell) for cell in cells]) for line, cells in body]


def _parse_score_cells(
    file: str, names: Sequence[str], body: Rows, notes: list[str], separator: str, decimal: str | None
) -> list[tuple[float, ...]]:
    """Convert cells to numbers. An empty cell is 0, or the lowest score in the table if that is negative."""
    try:
        point = decimal or detect_table_decimal_mark(
            ((f"line {k}", cell) for k, cells in body for cell in cells), separator
        )
    except ValueError as error:
        expected = 'one decimal mark, which environment.decimal = "." or "," can state'
        raise table_error(f"{file}: {error}", expected) from None
    values: dict[str, float] = {}
    empty = []
    for line, cells in body:
        for name, cell in zip(names, cells, strict=True):
            if not cell:
                empty.append(f"line {line}, column {format_for_error(name)}")
            elif cell not in values:
                if not possible_decimal_marks(cell):
                    raise cell_error(file, line, name, cell, f"a number, or {_SELECT_COLUMNS_HINT}")
                try:
                    values[cell] = parse_number(cell, point)
                except ValueError:
                    expected = f"a finite number with the decimal mark {format_for_error(point)}"
                    raise cell_error(file, line, name, cell, expected) from None
    values[""] = min([0.0, *values.values()])
    if empty:
        notes.append(f"{format_count(len(empty), 'empty cell')} read as {values['']:g} (first: {empty[0]})")
    return [tuple(values[cell] for cell in cells) for _, cells in body]


def _check_for_id_columns(
    file: str, names: Sequence[str], scores: Sequence[Sequence[float]], notes: list[str]
) -> None:
    """Raise an error if a score column looks like voter ids: distinct integers that either count the rows or
    are much larger than all other scores. Of only two columns, such a one gets a notice.
    """
    columns = list(zip(*scores, strict=True))
    if len(scores) < 3:
        return
    sizes = [max(map(abs, column)) for column in columns]
    for k, column in enumerate(columns):
        if len(set(column)) < len(column) or not all(value.is_integer() for value in column):
            continue
        others = max(sizes[:k] + sizes[k + 1 :])
        counts = k == 0 and all(value == column[0] + row for row, value in enumerate(column))
        counts = counts and len(columns) > 2 and (len(column) > 4 or column[0] > others)
        if counts or min(column) > (10.0 if len(columns) > 2 else 1000.0) * others > 0.0:
            doubt = f"column {format_for_error(names[k])} may hold voters' numbers, not scores"
            if len(columns) > 2:
                raise table_error(f"{file}: {doubt}", _SELECT_COLUMNS_HINT)
            notes.append(f"{doubt}; if so, select the answers with --columns")
