"""Read rankings from a table whose cells hold words: the names of choices, or ranks such as "2nd"."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.mechanisms.apex._scenario import cell_words
from vicinal.mechanisms.apex._scenario.answer_columns import check_choice_columns, find_answer_columns
from vicinal.mechanisms.apex._scenario.form_export import (
    cell_error,
    find_grid_siblings,
    find_voter_names,
    holds_only_dates,
    is_name_header,
    list_naming_notices,
    pad_rows,
    split_header_and_rows,
    table_error,
)
from vicinal.mechanisms.apex._scenario.preference_files import PreferenceFile
from vicinal.mechanisms.apex._scenario.repeated_responses import keep_last_responses
from vicinal.mechanisms.apex._scenario.score_table import holds_numbers, is_score, select_named_columns
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from vicinal.interface.errors import Invalid
    from vicinal.topologies._files.cells import Rows

_NUMBER_LIST = re.compile(r"\d+(, ?\d+)+,?")
_FORMULA_ERROR = re.compile(r"#(DIV/0!|REF!|VALUE!|NAME\?|NUM!|NULL!)")
# Data frames write whole numbers as "3.0" in a column that has empty cells.
_WHOLE_NUMBER = re.compile(r"(\d+)(?:[.,]00?)?")

# One voter's groups of equally good choices, best first.
Ranking = list[list[str]]


@dataclass(frozen=True, slots=True)
class RankingTable:
    """The rankings in a table.

    Attributes:
        voters: the voters' names, each "" if the table has none.
        layout: a description of how the table was read.
        complete: whether the table declares its alternatives. Otherwise only the chosen ones are known.
    """

    ballots: PreferenceFile
    voters: list[str]
    layout: str
    complete: bool


@dataclass(frozen=True, slots=True)
class _Table:
    """A table, the user's options, and the cells of the columns that may hold preferences, by index."""

    file: str
    header: list[str]
    body: Rows
    columns: dict[int, list[str]]
    selected: bool
    cells: str | None

    def list_headers(self, used: Sequence[int]) -> str:
        return format_name_list([self.header[k] for k in used])

    def first_cell_error(self, used: Sequence[int], expected: str) -> Invalid:
        line, k, cell = next((line, k, row[k]) for line, row in self.body for k in used if row[k])
        return cell_error(self.file, line, self.header[k], cell, expected)


def parse_ranking_table(
    file: str,
    text: str,
    selected: Sequence[str] | None,
    cells: str | None,
    *,
    keep_last: bool = False,
    vote: bool = False,
) -> RankingTable | None:
    """Return the rankings in a table, or None if the table holds numbers or marks for each alternative.

    Args:
        selected: the headers of the columns that hold preferences; None detects them.
        cells: the option ``--cells``.
        keep_last: whether a person's last response replaces the earlier ones.
        vote: whether the table holds a vote, in which "None" can be an answer to a single question.

    Raises:
        Invalid: naming the line or column that is malformed or ambiguous.
    """
    notes: list[str] = []
    header, body, _ = split_header_and_rows(file, text, notes)
    body = pad_rows(header, keep_last_responses(file, header, body, notes) if keep_last else body)
    indices = select_named_columns(file, header, selected) if selected else range(len(header))
    columns = {k: [row[k] for _, row in body] for k in indices}
    answers, dates = (indices, []) if selected else find_answer_columns(header, columns)
    table = _Table(file, header, body, {k: columns[k] for k in answers}, bool(selected), cells)
    names: list[str] = []
    if used := _find_place_columns(table):
        names, rankings = [header[k] for k in used], _parse_places(table, used, notes)
        layout = f"the columns {format_name_list(names)} give each agent's place for that choice"
    elif used := (
        _find_choice_columns(table)
        or _find_wish_columns(table)
        or _find_unlabelled_columns(table := _add_dates(table, {k: columns[k] for k in dates}), notes)
    ):
        if len(used) == 1 and cell_words.parse_choice_header(header[used[0]]) is None:
            rankings, layout = _parse_list_answers(table, used[0])
            if header[used[0]] in columns[used[0]]:
                notes.append("the header is also an answer; if its line is a voter, put a header above it")
        else:
            rankings = _parse_choices(table, used, notes)
            layout = f"the columns {table.list_headers(used)} name each agent's choices, best first"
        rankings = _remove_placeholders(rankings, notes, keep_none=vote and len(used) == 1)
    else:
        return None
    voters = find_voter_names(file, header, body, used)
    notes += list_naming_notices(header, body, used, voters)
    if blank := [str(line) for (line, _), ranking in zip(body, rankings, strict=True) if not any(ranking)]:
        notes.append(f"agents without any choice count as indifferent (line {format_name_list(blank)})")

    def holds_dates(k: int) -> bool:
        return k in dates or (k in answers and holds_only_dates(columns[k]))

    for k, name in enumerate(header):
        if k not in (*used, *voters.columns) and any(row[k] for _, row in body):
            remedy = "; to decide on its dates, select it with --columns" * holds_dates(k)
            notes.append(f"column {format_for_error(name)} is not read{remedy}")
    complete = bool(names)
    if not complete:
        names, rankings = _unify_spellings(rankings, body, notes)
    if not names or len(set(names)) < len(names):
        raise table_error(
            f"{file}: got the choices {format_name_list(names) or 'nothing'}", "at least 2, all different"
        )
    index = {name: k for k, name in enumerate(names)}
    orders = tuple((1, tuple(tuple(index[name] for name in tie) for tie in each)) for each in rankings)
    ballots = PreferenceFile(tuple(names), orders, notes=tuple(notes))
    return RankingTable(ballots, voters.names, layout, complete)


def _parse_choices(table: _Table, used: Sequence[int], notes: list[str]) -> list[Ranking]:
    """Read the columns that name each agent's first, second and later choices."""
    for line, row in table.body:
        for k in used:
            if _FORMULA_ERROR.fullmatch(row[k]):
                raise cell_error(table.file, line, table.header[k], row[k], "a choice, or an empty cell")
    rows = [[_strip_decimals(row[k]) for k in used if row[k]] for _, row in table.body]
    # An item can have the number 0, but nobody would choose it twice.
    if any(row[-2:] == ["0", "0"] for row in rows):
        notes.append('"0" is read as no choice')
        rows = [[cell for cell in row if cell != "0"] for row in rows]
    choices = {cell for row in rows for cell in row if not cell_words.is_placeholder(cell)}
    words = sorted(format_for_error(cell) for cell in choices if not cell.isdecimal())
    if 0 < 2 * len(words) < len(choices):
        notes.append(f"most choices are numbers, but these are choices too: {format_name_list(words)}")
    return [[[cell] for cell in row] for row in rows]


def _strip_decimals(cell: str) -> str:
    return cell[:-2] if cell.endswith(".0") and cell[:-2].isdecimal() else cell


def _find_place_columns(table: _Table) -> list[int]:
    """Return the indices of the alternatives' columns if the cells hold places such as "2nd"."""
    found = [k for k, column in table.columns.items() if any(map(cell_words.parse_rank_cell, column))]
    cells = [cell for k in found for cell in table.columns[k] if cell and not cell_words.is_placeholder(cell)]
    places = [cell for cell in cells if cell_words.parse_rank_cell(cell)]
    if table.cells == "choices" or len(found) < 2 or 2 * len(places) <= len(cells):
        return []
    found += find_grid_siblings(table.header, found)
    return [
        k
        for k, column in table.columns.items()
        if table.selected or k in found or any(map(cell_words.is_rejection, column))
    ]


def _parse_places(table: _Table, used: Sequence[int], notes: list[str]) -> list[Ranking]:
    rankings, unranked = [], set()
    for line, row in table.body:
        places: dict[int, list[str]] = {}
        for k in used:
            if (
                place := int(row[k])
                if row[k].isdecimal() and len(row[k]) < 3
                else cell_words.parse_rank_cell(row[k])
            ):
                places.setdefault(place, []).append(table.header[k])
            elif cell_words.is_placeholder(row[k]):
                unranked.add(row[k])
            elif row[k]:
                expected = 'a place such as "2nd", an empty cell, or --columns with the alternatives'
                raise cell_error(table.file, line, table.header[k], row[k], expected)
        rankings.append([places[place] for place in sorted(places)])
    notes += [f"{format_for_error(cell)} is read as unranked" for cell in sorted(unranked)]
    return rankings


def _find_choice_columns(table: _Table) -> list[int]:
    """Return the indices of the columns whose headers name a rank, best first, if their cells name choices.

    Raises:
        Invalid: if the headers may just as well name alternatives.
    """
    if used := _order_by_header(table, cell_words.parse_choice_header):
        if table.selected and table.cells in ("ranks", "choices") and len(used) < len(table.columns):
            return list(table.columns)
        # "Choice 1" is the name of an alternative only if the user's options suggest so.
        scores = table.cells == "scores" or (
            table.selected and table.cells != "choices" and not _may_name_choices(table, used)
        )
        return [] if scores and len(used) > 1 and _holds_scores(table, used) else used
    used = _order_by_counting_header(table, cell_words.parse_rank_header)
    names_ranks = len(used) > 1
    if not names_ranks:
        used = _order_by_counting_header(table, cell_words.parse_option_header)
    if len(used) < 2 or (table.selected and len(used) < len(table.columns)):
        return []
    scores = _holds_scores(table, used)
    if table.cells == "choices" or (names_ranks and (table.cells == "ranks" or not scores)):
        return used
    if table.cells is None and scores and _may_name_choices(table, used):
        expected = (
            "--cells choices if the numbers name items, best first. If the columns are the items: "
            "--cells scores if higher is better"
        )
        raise table.first_cell_error(
            used, expected + ("" if names_ranks else ", or --cells ranks if 1 is best")
        )
    return []


def _find_wish_columns(table: _Table) -> list[int]:
    """Return the indices of columns such as "Erstwunsch" and "Zweitwunsch", best first, unless the user's
    options or the cells show that the table holds scores.

    Raises:
        Invalid: if two questions have such columns, or their numbers may also be scores.
    """
    rank = {k: place for k in table.columns if (place := cell_words.parse_wish_header(table.header[k]))}
    used = sorted(rank, key=rank.__getitem__)
    if len(set(rank.values())) < 2 or set(rank.values()) != set(range(1, max(rank.values()) + 1)):
        return []
    if table.selected and (table.cells or len(used) < len(table.columns)):
        return []
    if table.cells != "choices":
        rivals = [k for k in table.columns if k not in rank and any(table.columns[k])]
        rivals = [k for k in rivals if _holds_scores(table, [k])]
        rated = len(rivals) > (1 if table.cells or find_grid_siblings(table.header, rivals) else 2)
        rows = [[row[k] for k in used if row[k]] for _, row in table.body]
        rows = [[cell for cell in row if not cell_words.is_placeholder(cell)] for row in rows]
        marked = any(cell_words.is_yes(cell) for row in rows for cell in row)
        if (
            rated
            or marked
            or table.cells == "scores"
            or 2 * sum(len({*r}) < len(r) for r in rows) >= len(rows)
        ):
            return []
        if _holds_scores(table, used):
            if table.cells or table.selected or not _may_name_choices(table, used):
                return []
            expected = (
                "--cells choices if the numbers name items, or --cells scores if the columns are the items"
            )
            raise table.first_cell_error(used, expected)
    if len(set(rank.values())) < len(rank):
        got = format_name_list([f'"{table.header[k]}"' for k in used if rank[k] == 1])
        expected = "--columns with words that occur only in the headers of one question"
        raise table_error(
            f"{table.file}: got several columns for one rank; the first choices are {got}", expected
        )
    return used


def _add_dates(table: _Table, dates: dict[int, list[str]]) -> _Table:
    """Return the table with these columns of dates as answers, if it has too few other answers."""
    filled = {k for k, column in table.columns.items() if any(column)}
    if dates and len(filled) < 4:
        filled -= {*find_voter_names(table.file, table.header, table.body, [max(*dates, *filled, 0)]).columns}
        if any(len({*column}) < len(column) for column in dates.values()):
            filled = {k for k in filled if not _may_name_voters(table, k)}
        if not filled or (table.cells == "choices" and len(filled) < 2 <= len(dates)):
            return replace(table, columns=dict(sorted((table.columns | dates).items())))
    return table


def _may_name_voters(table: _Table, k: int) -> bool:
    """Return whether a column without repetitions, under unknown headers, may name the voters."""
    return not any(map(is_name_header, table.header)) and len({*table.columns[k]}) == len(table.body)


def _order_by_header(table: _Table, parse: Callable[[str], int | None]) -> list[int]:
    rank = {k: place for k in table.columns if (place := parse(table.header[k])) is not None}
    if len(set(rank.values())) < len(rank):
        raise table_error(
            f"{table.file}: got the columns {table.list_headers(list(rank))}", "one for each rank"
        )
    return sorted(rank, key=rank.__getitem__)


def _order_by_counting_header(table: _Table, parse: Callable[[str], int | None]) -> list[int]:
    """Return the indices of the columns whose headers count from 0 or 1, and [] for "5th" and "7th"."""
    used = _order_by_header(table, parse)
    ranks = [parse(table.header[k]) for k in used]
    return used if ranks in ([*range(len(used))], [*range(1, len(used) + 1)]) else []


def _holds_scores(table: _Table, used: Sequence[int]) -> bool:
    """Return whether at least half of the filled cells in these columns are numbers or marks of approval."""
    cells = Counter(
        cell for k in used for cell in table.columns[k] if cell and not cell_words.is_placeholder(cell)
    )
    scores = sum(count for cell, count in cells.items() if is_score(cell))
    return 2 * scores >= cells.total()


def _may_name_choices(table: _Table, used: Sequence[int]) -> bool:
    """Return whether the cells can be the numbers of items: whole numbers that hardly any row repeats."""
    rows = [
        [row[k] for k in used if row[k] and not cell_words.is_placeholder(row[k])] for _, row in table.body
    ]
    odd = sum(len(set(row)) < len(row) or not all(map(_WHOLE_NUMBER.fullmatch, row)) for row in rows)
    return any(rows) and odd <= max(1, len(rows) // 10) and odd < len(rows)


def _find_unlabelled_columns(table: _Table, notes: list[str]) -> list[int]:
    """Return the indices of the columns that name choices although no header says so, best first.

    Raises:
        Invalid: if several columns hold text, and no option says that they hold choices.
    """
    filled = [k for k, column in table.columns.items() if any(column)]
    numbers = [k for k in filled if holds_numbers(table.columns[k])]
    marks = [k for k in filled if cell_words.holds_approval_marks(table.columns[k])]
    in_order = table.cells == "choices" or (
        table.cells == "ranks" and table.selected and not _holds_scores(table, filled)
    )
    if not filled or (not in_order and max(len(numbers), len(marks)) > 1):
        return []
    if not table.selected:
        voters = find_voter_names(table.file, table.header, table.body, [max(filled)])
        filled = [k for k in filled if k not in voters.columns]
        if in_order and len(filled) > 1:
            check_choice_columns(table.file, table.header, {k: table.columns[k] for k in filled}, notes)
    if in_order or (
        len(filled) == 1 and not (table.selected and len(table.columns) > 1 and (numbers or marks))
    ):
        return filled
    others = [k for k in filled if not holds_only_dates(table.columns[k])]
    if len(others) == 1 and not table.selected and not _may_name_voters(table, others[0]):
        return others  # the caller's notice says how to decide on the dates instead
    if len(filled) == 1 or (numbers and _holds_scores(table, numbers)):
        return []  # the parser of score tables reads a selected empty column, or reports too few alternatives
    raise table_error(
        f"{table.file}: got no numbers, and text in the columns {table.list_headers(filled)}",
        "--columns with the question to decide; --columns FIRST SECOND ... --cells choices if the cells name "
        "a first and a second choice; or scores as in --cells Good=2,Fair=1 if they rate the headers",
    )


def _parse_list_answers(table: _Table, k: int) -> tuple[list[Ranking], str]:
    """Read the answers to one question: a single choice, ticked boxes, or a ranking such as "B;C;A;".

    Return the rankings and a description of the layout.
    """
    column, name = table.columns[k], format_for_error(table.header[k])
    lists = _split_lists(table, k)
    longest = max(lists, key=len)
    settled = table.cells == "choices" or (table.cells is not None and len(longest) > 1)
    if not settled and holds_numbers(column) and _holds_scores(table, [k]):
        expected = "scores in at least 2 columns, or --cells choices if the numbers name choices, best first"
        raise table.first_cell_error([k], expected)
    if len(longest) < 2:
        return [[each] if each else [] for each in lists], f"column {name} names each agent's only choice"
    # Online forms always list ticked boxes in the same order. If all answers hold the same choices but in
    # different orders, they must therefore be rankings.
    reordered = (
        len({frozenset(each) for each in lists if each}) == 1 < len({(*each,) for each in lists if each})
    )
    if table.cells is None and not reordered:
        raise table_error(
            f"{table.file}: column {name} lists several choices in a cell, "
            f"such as {format_for_error(longest)}",
            "--cells ranks if the first is best, or --cells scores if they are equally good",
        )
    if table.cells == "scores":
        layout = f"column {name} lists the choices that each agent approves of"
        return [[each] if each else [] for each in lists], layout
    layout = f"column {name} lists each agent's choices, best first"
    return [[[choice] for choice in each] for each in lists], layout


def _split_lists(table: _Table, k: int) -> list[list[str]]:
    """Split each cell of a column at its semicolons or commas."""
    column = table.columns[k]
    # A comma may be part of a choice's name. Treat commas as separators only between numbers, or if one of
    # the resulting parts also occurs in a different answer.
    parts = Counter(part for cell in set(column) for part in set(cell_words.split_at_commas(cell)))
    commas = not any(";" in cell for cell in column) and (
        max(parts.values()) > 1 or any(map(_NUMBER_LIST.fullmatch, column))
    )
    split = (cell_words.split_at_commas(cell) if commas else cell.split(";") for cell in column)
    lists = [[*filter(None, map(str.strip, each))] for each in split]
    known = {choice for each in lists for choice in each}
    for (line, row), each in zip(table.body, lists, strict=True):
        if any(
            len(inner) > 1 and known.intersection(inner) for inner in map(cell_words.split_at_commas, each)
        ):
            raise cell_error(
                table.file, line, table.header[k], row[k], '";" between choices, as in other rows'
            )
    return lists


def _remove_placeholders(rankings: Sequence[Ranking], notes: list[str], *, keep_none: bool) -> list[Ranking]:
    """Remove answers such as "N/A" from the rankings. With ``keep_none``, "None" remains a choice."""
    names = {name for ranking in rankings for tie in ranking for name in tie}
    blank = {
        name
        for name in names
        if cell_words.is_placeholder(name) and not (keep_none and name.lower() == "none")
    }
    notes += [f"{format_for_error(name)} is read as no choice" for name in sorted(blank)]
    return [[[name for name in tie if name not in blank] for tie in ranking] for ranking in rankings]


def _unify_spellings(
    rankings: Sequence[Ranking], body: Rows, notes: list[str]
) -> tuple[list[str], list[Ranking]]:
    """Return the distinct choices, and the rankings with one spelling of each choice and no repetitions.

    Typed answers that differ only in case, accents or final punctuation get the most frequent spelling.
    """
    counts = Counter(name for ranking in rankings for tie in ranking for name in tie)
    usual: dict[str, str] = {}
    spelling = {
        name: usual.setdefault(normalise_name(name).rstrip(".!,; "), name)
        for name in sorted(counts, key=lambda name: (-counts[name], name))
    }
    notes += [
        f"{format_for_error(name)} is read as {format_for_error(other)}"
        for name, other in spelling.items()
        if name != other
    ]
    unified = []
    for (line, _), ranking in zip(body, rankings, strict=True):
        best: dict[str, int] = {}
        for rank, tie in enumerate(ranking):
            for name in tie:
                best.setdefault(spelling[name], rank)
        if len(best) < sum(map(len, ranking)):
            notes.append(f"line {line} repeats a choice, which keeps its best rank")
        unified.append([[name for name in best if best[name] == k] for k in sorted(set(best.values()))])
    return list(usual.values()), unified
