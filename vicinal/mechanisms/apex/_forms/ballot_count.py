"""Count the ballots of a table whose answers have been found: each row once, or as often as it says."""

import itertools
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_count
from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.mechanisms.apex._forms import form_export
from vicinal.mechanisms.apex._forms.cell_words import is_yes
from vicinal.mechanisms.apex._forms.form_export import cell_error, table_error
from vicinal.mechanisms.apex._forms.missing_header import require_header
from vicinal.mechanisms.apex._forms.summary_rows import parse_numbers
from vicinal.mechanisms.apex._forms.table_options import NO_NAMES
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.spreadsheet_errors import is_error_value
from vicinal.topologies._files.table_loading import count_filled

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._forms.form_export import Responses, VoterNames

_MAX_BALLOTS = 1_000_000
_COUNT = re.compile(r"(\d{1,9})(?:[.,]00?)?")
# These may head the counts of ballots, but also another question.
_DOUBTFUL_COUNT_HEADER = re.compile(
    r"n|freq(uency)?|weight|tally|quantity|people|how many\??|anzahl|stimmen|voix|votos|voti|aantal", re.I
)


@dataclass(frozen=True, slots=True)
class BallotCount:
    """Who has cast the ballots of a table.

    Attributes:
        copies: how many people have cast the ballot of each row.
        summary: says how many rows were read and counted, and which columns were not used.
    """

    voters: VoterNames
    copies: list[int]
    summary: str

    def repeat[T](self, rows: Sequence[T]) -> tuple[T, ...]:
        """Return an entry for each ballot, given one for each row."""
        return tuple(row for row, copies in zip(rows, self.copies, strict=True) for _ in range(copies))


def count_ballots(responses: Responses, answers: Sequence[int]) -> BallotCount:
    """Return the ballots of a padded table, whose columns ``answers`` hold the preferences.

    Raises:
        Invalid: if a ballot may be lost or counted twice, or it is unclear whether a column counts them.
    """
    require_header(responses, answers)
    voters = form_export.find_voter_names(responses, answers)
    _refuse_error_values(responses, [*voters.columns, *answers])
    if responses.names is None:
        _require_distinct_addresses(responses, voters)
    unused = [
        k
        for k in range(len(responses.header))
        if k not in (*answers, *voters.columns) and any(responses.column(k))
    ]
    counts = _find_column_of_counts(responses, voters, answers, unused)
    copies = [1] * len(responses.body) if counts is None else _parse_counts(responses, counts)
    summary = f"{format_count(responses.row_count, 'row')} read, {len(copies)} counted"
    if counts is not None:
        heading = format_for_error(responses.header[counts])
        summary += f" as {format_count(sum(copies), 'ballot')} by column {heading}"
    headings = [*(responses.header[k] or k + 1 for k in unused if k != counts), *responses.cut_columns]
    listed = format_name_list(list(map(format_for_error, headings)), len(headings)) if headings else "none"
    return BallotCount(voters, copies, f"{summary}; columns not used: {listed}")


def _refuse_error_values(responses: Responses, columns: Sequence[int]) -> None:
    for k in columns:
        cells = responses.column(k)
        if errors := set(filter(is_error_value, set(cells))):
            line, cell = next((line, row[k]) for line, row in responses.body if row[k] in errors)
            expected = "no error of a spreadsheet; correct or empty that cell"
            raise cell_error(responses.file, line, responses.header[k], cell, expected)


def _require_distinct_addresses(responses: Responses, voters: VoterNames) -> None:
    """Refuse two responses from one email address, whichever column names the voters."""
    k = form_export.find_address_column(responses)
    if k is None:
        return
    headings = [responses.header[column] for column in voters.columns]
    first_lines: dict[str, int] = {}
    for line, row in responses.body:
        first = first_lines.setdefault(row[k].casefold(), line)
        if "@" not in row[k] or first == line:
            continue
        remedy = form_export.KEEP_LAST_HINT
        if headings and not form_export.may_number_responses(headings[0]):
            remedy = f"for one person the same name in both rows, and {remedy}"
        names = " ".join(f"--names {shlex.quote(heading)}" for heading in headings or [NO_NAMES])
        raise table_error(
            f"{responses.file}, line {line}: got the address {format_for_error(row[k])}, as in line {first}",
            f"one response from each address, or {remedy}; if these are two people, give {names}, or call "
            'the column "Contact email"',
        )


def _find_column_of_counts(
    responses: Responses, voters: VoterNames, answers: Sequence[int], unused: Sequence[int]
) -> int | None:
    """Return the column that says how many people have cast each ballot, or None.

    Raises:
        Invalid: if it may also be another question, as in a table that has names or further columns.
    """
    if responses.names:
        _refuse_alternative_called_count(responses, answers, unused)
        return None
    for k in (*unused, *voters.columns):
        heading, cells = responses.header[k], responses.column(k)
        has_other_names = any(column != k for column in voters.columns)
        if form_export.counts_ballots(heading, cells):
            stands_alone = unused == [k] and not has_other_names
            if responses.names == () or (stands_alone and not _has_other_reading(responses, answers, k)):
                return k
            as_counts = f"--names {NO_NAMES}"
        elif _may_count_ballots(heading, cells) and not has_other_names:
            as_counts = 'the heading "Count"'
        else:
            continue
        if set(cells) != {"1"}:
            raise table_error(
                f"{responses.file}: column {format_for_error(heading)} may say how many people have cast "
                "each ballot",
                f'{as_counts} if it does, and otherwise another heading, such as "Note"',
            )
    return None


def _may_count_ballots(heading: str, cells: Sequence[str]) -> bool:
    """Can a column under a less plain heading count ballots? Under "Number", which mostly tells members
    apart, the numbers must descend, as those of a tally do.
    """
    if not all(map(_COUNT.fullmatch, cells)) or _numbers_rows(numbers := parse_numbers(cells)):
        return False
    if heading.casefold() == "number":
        return len(numbers) > 2 and numbers == sorted(numbers, reverse=True)
    return bool(_DOUBTFUL_COUNT_HEADER.fullmatch(heading))


def _has_other_reading(responses: Responses, answers: Sequence[int], k: int) -> bool:
    """Can the column ``k`` number the voters, sum up each row's answers, or be one more alternative?"""
    numbers = parse_numbers(responses.column(k))
    rows = [[row[column] for column in answers] for _, row in responses.body]
    sums = [sum(parse_numbers(row)) + sum(is_yes(x) for x in row if not x.isdecimal()) for row in rows]
    ranks = [*range(1, len(answers) + 2)]
    completes_ranks = all(
        sorted([*parse_numbers(row), x]) == ranks for row, x in zip(rows, numbers, strict=True)
    )
    return _numbers_rows(numbers) or numbers == sums or completes_ranks or min(answers) < k < max(answers)


def _numbers_rows(numbers: Sequence[float]) -> bool:
    """Do these numbers count up, mostly by one? Some rows may have been deleted."""
    steps = [b - a for a, b in itertools.pairwise(numbers)]
    return len(steps) > 1 and min(steps) > 0 and 2 * steps.count(1) >= len(steps)


def _refuse_alternative_called_count(
    responses: Responses, answers: Sequence[int], unused: Sequence[int]
) -> None:
    """Refuse to pass over a column such as "Count" beside the scores of named voters."""
    for k in unused:
        if form_export.counts_ballots(responses.header[k], responses.column(k)) and any(
            map(possible_decimal_marks, responses.column(answers[0]))
        ):
            raise table_error(
                f"{responses.file}: column {format_for_error(responses.header[k])} may be an alternative",
                "--columns with all alternatives",
            )


def _parse_counts(responses: Responses, k: int) -> list[int]:
    counts = []
    for line, row in responses.body:
        if (count := _COUNT.fullmatch(row[k])) is None:
            raise cell_error(responses.file, line, responses.header[k], row[k], "a whole number of ballots")
        counts.append(int(count[1]))
    line, last_row = responses.body[-1]
    if len(counts) > 2 and counts[-1] == sum(counts[:-1]) and count_filled(last_row) == 1:
        got = f"{responses.file}: line {line} can count empty ballots, or sum up the others"
        raise table_error(got, "only ballots; delete that line, or move it up if it counts empty ones")
    if not 0 < sum(counts) <= _MAX_BALLOTS:
        got = f"{responses.file}: column {format_for_error(responses.header[k])} counts {sum(counts)} ballots"
        raise table_error(got, f"at least 1 and at most {_MAX_BALLOTS}")
    return counts
