"""Read a CSV table of scores, as saved by a spreadsheet or an online form."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, invalid, listed, shown
from vicinal.interface.nearest import did_you_mean
from vicinal.topologies.files._tabular import IDENTIFIER, REMARK, SUMMARY, WITH_UNIT, split_table
from vicinal.topologies.files.amounts import _detect_mark, _marks, amount
from vicinal.topologies.files.sheet import Unreadable, counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.topologies.files.cells import Rows

# Headers of columns that identify the voter, in order of preference.
_VOTER = (
    re.compile(r"agent", re.I),
    re.compile(r"((full|your|user) ?)?name|voter|respondent|participant", re.I),
    IDENTIFIER,
)
_SELECT = "environment.columns = [...] to name the columns that hold scores"


@dataclass(frozen=True, slots=True)
class ScoreTable:
    """The voters and their scores, as read from a CSV table.

    Attributes:
        names: the headers of the score columns.
        rows: each voter's name ("" if the table has none) and scores.
        voter_column: the header of the column that names the voters.
        notes: notices about data that was ignored or filled in.
    """

    names: tuple[str, ...]
    rows: tuple[tuple[str, tuple[float, ...]], ...]
    voter_column: str
    notes: tuple[str, ...]


def parse_table(
    file: str, text: str, columns: Sequence[str] | None = None, decimal: str | None = None
) -> ScoreTable:
    """Parse a table with a header and one row per voter.

    Args:
        columns: the headers of the score columns; None detects them.
        decimal: the decimal mark; None detects it.
    Raises:
        Invalid: naming the line or column that is malformed or ambiguous.
    """
    notes: list[str] = []
    header, body, separator = _split(file, text, notes)
    scored = _detect(file, header, body) if columns is None else _select(file, header, columns)
    names = tuple(header[k] for k in scored)
    if len(names) < 2 or len(set(names)) < len(names):
        got = f"{file}: got scores for {listed(names) or 'nothing'}"
        raise _error(got, "at least 2 columns of numbers under a header of names, all different")
    rest = [k for k in range(len(header)) if k not in scored and any(cells[k] for _, cells in body)]
    candidates = [k for pattern in _VOTER for k in rest if pattern.fullmatch(header[k])]
    if 0 in rest and not REMARK.fullmatch(header[0]) and len({cells[0] for _, cells in body}) == len(body):
        candidates.append(0)
    voter = candidates[0] if candidates else None
    notes += [f"column {shown(header[k] or k + 1)} is not read as scores" for k in rest if k != voter]
    seen = set()
    for line, cells in body:
        if summary := next((cells[k] for k in rest if k < scored[0] and SUMMARY.fullmatch(cells[k])), None):
            raise _error(f"{file}, line {line}: got a row {shown(summary)}", "only rows of voters")
        if voter is not None:
            if not cells[voter] or cells[voter] in seen:
                got = f"{file}, line {line}: got {shown(cells[voter])} in column {shown(header[voter])}"
                raise _error(got, "a different name in every row")
            seen.add(cells[voter])
    scores = _scores(
        file, names, [(line, [cells[k] for k in scored]) for line, cells in body], notes, separator, decimal
    )
    if columns is None:
        _refuse_identifiers(file, names, scores)
    voters = ["" if voter is None else cells[voter] for _, cells in body]
    rows = tuple(zip(voters, scores, strict=True))
    return ScoreTable(names, rows, "" if voter is None else header[voter], tuple(notes))


def _split(file: str, text: str, notes: list[str]) -> tuple[list[str], Rows, str]:
    """Split CSV text into its header, data rows and cell separator. Short rows are padded with
    empty cells.
    """
    try:
        header, body, separator = split_table(text, notes)
    except Unreadable as error:
        raise _error(f"{file}, {error}", "a CSV file") from None
    while body and SUMMARY.fullmatch(label := next(filter(None, body[-1][1]))):
        notes.append(f"line {body.pop()[0]} ({label}) is left out")
    if not body:
        raise _error(f"{file}: no voters", "a line of at least 2 names, then one line for each voter")
    while not header[-1]:
        header.pop()
    needed = max((k for k, name in enumerate(header, 1) if not REMARK.fullmatch(name)), default=0)
    for line, cells in body:
        if len(cells) < needed or any(cells[len(header) :]):
            got = f"{file}, line {line}: got {counted(len(cells), 'cell')}"
            raise _error(got, f"{len(header)}, one for each of {listed(header)}")
    return header, [(line, cells + [""] * (len(header) - len(cells))) for line, cells in body], separator


def _select(file: str, header: list[str], columns: Sequence[str]) -> list[int]:
    for name in columns:
        if header.count(name) != 1:
            got = f"{file} has {header.count(name)} columns {shown(name)}"
            raise invalid("environment.columns", got, f"one of {listed(header)}{did_you_mean(name, header)}")
    return [header.index(name) for name in columns]


def _detect(file: str, header: list[str], body: Rows) -> list[int]:
    """Return the indices of the score columns."""
    scored = []
    for k, name in enumerate(header):
        filled = [cells[k] for _, cells in body if cells[k]]
        numbers = [bool(_marks(cell) or WITH_UNIT.fullmatch(cell)) for cell in filled]
        if any(pattern.fullmatch(name) for pattern in (*_VOTER, REMARK)) or (filled and not any(numbers)):
            continue
        # Skip an unnamed column that is the index of a data frame or an empty spacer.
        if not name and (k == 0 or not filled):
            continue
        if not name or SUMMARY.fullmatch(name):
            raise _error(f"{file}: column {shown(name or k + 1)} may not be an alternative", _SELECT)
        scored.append(k)
    return scored


def _scores(
    file: str, names: Sequence[str], body: Rows, notes: list[str], separator: str, decimal: str | None
) -> list[tuple[float, ...]]:
    """Convert cells to numbers. An empty cell is 0, or the lowest score in the table if that is negative."""
    try:
        point = decimal or _detect_mark(
            ((f"line {k}", cell) for k, cells in body for cell in cells), separator
        )
    except ValueError as error:
        expected = 'one decimal mark, which environment.decimal = "." or "," can state'
        raise _error(f"{file}: {error}", expected) from None
    values: dict[str, float] = {}
    empty = []
    for line, cells in body:
        for name, cell in zip(names, cells, strict=True):
            if not cell:
                empty.append(f"line {line}, column {shown(name)}")
            elif cell not in values:
                got = f"{file}, line {line}: got {shown(cell)} in column {shown(name)}"
                if not _marks(cell):
                    raise _error(got, f"a number, or {_SELECT}")
                try:
                    values[cell] = amount(cell, point)
                except ValueError:
                    raise _error(got, f"a finite number with the decimal mark {shown(point)}") from None
    values[""] = min([0.0, *values.values()])
    if empty:
        notes.append(f"{counted(len(empty), 'empty cell')} read as {values['']:g} (first: {empty[0]})")
    return [tuple(values[cell] for cell in cells) for _, cells in body]


def _refuse_identifiers(file: str, names: Sequence[str], scores: Sequence[Sequence[float]]) -> None:
    """Raise an error if a score column looks like voter ids: distinct integers that either count the rows or
    are much larger than all other scores.
    """
    columns = list(zip(*scores, strict=True))
    if len(columns) < 3 or len(scores) < 3:
        return
    sizes = [max(map(abs, column)) for column in columns]
    for k, column in enumerate(columns):
        if len(set(column)) < len(column) or not all(value.is_integer() for value in column):
            continue
        others = max(sizes[:k] + sizes[k + 1 :])
        counts = k == 0 and all(value == column[0] + row for row, value in enumerate(column))
        if (counts and (len(column) > 4 or column[0] > others)) or min(column) > 10.0 * others > 0.0:
            raise _error(f"{file}: column {shown(names[k])} may hold voters' numbers, not scores", _SELECT)


def _error(got: str, expected: str) -> Invalid:
    return invalid("environment.file", got, expected)
