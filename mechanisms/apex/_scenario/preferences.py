"""Convert preferences to scores for named alternatives, for ``vicinal decide``. The input may be ballots,
scores, ranks, or lists of choices from an online form.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, format_for_error, format_name_list, invalid
from vicinal.mechanisms.apex._scenario import preference_files, size_limits
from vicinal.mechanisms.apex._scenario.form_export import GRID_HEADER
from vicinal.mechanisms.apex._scenario.poll_table import is_known_mark, parse_poll
from vicinal.mechanisms.apex._scenario.ranking_table import parse_ranking_table
from vicinal.mechanisms.apex._scenario.score_table import find_row_like_ranks
from vicinal.mechanisms.apex._scenario.sections import MAX_ALTERNATIVES
from vicinal.topologies._files.graph_data import format_count
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from argparse import Namespace
    from pathlib import Path

    from vicinal.mechanisms.apex._scenario.capacities import Capacities
    from vicinal.mechanisms.apex._scenario.ranking_table import RankingTable


@dataclass(frozen=True, slots=True)
class Preferences:
    """The alternatives' names, and for each agent its scores and the alternatives that it did not rank.

    In a poll, a mark that counts 0 or less is not ranked. ``ticks`` holds 1 for each alternative that an
    agent chose and 0 for the others, if the agents only chose, without an order or scores.
    """

    names: tuple[str, ...]
    scores: dict[str, list[float]]
    unranked: dict[str, list[str]]
    ticks: dict[str, list[int]]


def read_preferences(
    path: Path,
    arguments: Namespace,
    notes: list[str],
    *,
    named: bool = False,
    capacities: Capacities | None = None,
) -> Preferences:
    """Read the agents' preferences from a file. The first notice that this adds says how the file was read.

    Args:
        named: whether the file must name the agents. Otherwise they may be numbered in file order.
        capacities: the items' places, which can add items that nobody chose.
    """
    table, found = _read_file(path, arguments)
    given = table.voters if table else [i for i, _ in found.table]
    _check_agent_count(path, arguments, len(given) or sum(many for many, _ in found.orders))
    agents = _name_agents(path, found, given, named)
    _check_alternative_count(path, len(found.names), least=1)
    names, remarks = _shorten_grid_headers(found.names), list(found.notes)
    if found.table and arguments.cells == "ranks":
        layout = f"the numbers for {format_name_list(names)} are ranks, so 1 is best"
        if found.marks:
            layout = f"the marks for {format_name_list(names)} are ranked, with yes before maybe"
        elif any(0 < cell < 1 for _, row in found.table for cell in row):
            remarks.append("numbers below 1 rank before 1; if higher is better, leave out --cells ranks")
        cells = zip(agents, found.table, strict=True)
        orders = (_group_by_rank(path, i, row)[:: -1 if found.marks else 1] for i, (_, row) in cells)
        found = replace(found, table=(), orders=tuple((1, order) for order in orders))
    elif found.marks:
        if arguments.ranks:
            raise invalid(path.name, "holds marks", "their scores as in --cells Yes=3,Maybe=1, not --ranks")
        if arguments.decision != "vote" and not arguments.only_ranked:
            remarks.append("an agent can get what it left empty or refused; --only-ranked forbids that")
        layout = f"the marks for {format_name_list(names)} count as scores, so higher is better"
    elif found.table:
        remarks += _check_scores(path, arguments, agents, names, [row for _, row in found.table])
        layout = f"the numbers for {format_name_list(names)} are scores, so higher is better"
    else:
        layout = table.layout if table else "each line is a PrefLib ballot, best first"
    if capacities and (
        unchosen := capacities.find_unchosen_items(names, notes, complete=not table or table.complete)
    ):
        remarks.append(f"nobody chose {format_name_list(unchosen)}, which --capacity adds as a last resort")
        names = (*names, *unchosen)
    width = len(names)
    _check_alternative_count(path, width, least=2)
    if found.table:
        rows = [[*row, *[min(0.0, *row)] * (width - len(row))] for _, row in found.table]
        unranked = [[names[k] for k, x in enumerate(row) if found.marks and x <= 0] for row in rows]
    else:
        ranks = _parse_ranks(arguments.ranks or "linear", found.categories or width)
        if arguments.ranks is None:
            remarks.append("ranks become scores in equal steps; --ranks sets other scores")
        ballots = [order for many, order in found.orders for _ in range(many)]
        rows = [
            preference_files.ranking_to_scores(order, width, ranks, found.categories) for order in ballots
        ]
        unranked = [[names[k] for k in sorted(set(range(width)).difference(*order))] for order in ballots]
    reading = f"{len(agents)} agents and {width} alternatives; {layout}"
    notes += [f"{path.name}: {note}" for note in (reading, *remarks)]
    # Sort a spreadsheet's columns by name, so that their order affects neither ties nor the random outcome.
    kept = sorted(range(width), key=names.__getitem__) if _is_table(path) else range(width)
    ticks = {}
    if found.orders and all(len(order) <= 1 for _, order in found.orders):
        ticks = {
            i: [int(names[k] not in left) for k in kept] for i, left in zip(agents, unranked, strict=True)
        }
    elif found.orders and all(row.count(min(row)) >= width - 1 for row in rows):
        ticks = {i: [int(row[k] > min(row)) for k in kept] for i, row in zip(agents, rows, strict=True)}
    return Preferences(
        tuple(names[k] for k in kept),
        {i: [row[k] for k in kept] for i, row in zip(agents, rows, strict=True)},
        dict(zip(agents, unranked, strict=True)),
        ticks,
    )


def _read_file(
    path: Path, arguments: Namespace
) -> tuple[RankingTable | None, preference_files.PreferenceFile]:
    """Return a file's rankings if its cells hold choices or places, and its preferences in any case."""
    if isinstance(arguments.cells, dict):
        if poll := _read_poll(path, arguments, arguments.cells):
            return None, poll
        got = f"{path.name} has fewer than 2 columns with the marks {format_name_list(list(arguments.cells))}"
        raise invalid(
            "--cells", got, "a table with a column for each alternative, and the words in its cells"
        )
    options = {key: getattr(arguments, key) for key in ("decimal", "encoding", "sheet", "keep_last")}
    try:
        if table := _read_ranking_table(path, arguments):
            # If only one date has any marks, its column looks like a question with the answer "OK" or "Yes".
            answers = table.ballots.names
            marked = arguments.cells != "choices" and all(map(is_known_mark, answers))
            poll = _read_poll(path, arguments, {}) if marked else None
            if poll and ("OK" in answers or all(any(map(str.isdigit, name)) for name in poll.names)):
                return None, poll
            return table, table.ballots
        return None, preference_files.read_preference_file(path, arguments.columns, **options)
    except Invalid:
        # Try a poll last, so that its words, such as "OK", cannot change how another table is read.
        if arguments.cells != "choices" and (poll := _read_poll(path, arguments, {})):
            return None, poll
        raise


def _read_poll(
    path: Path, arguments: Namespace, marks: dict[str, float]
) -> preference_files.PreferenceFile | None:
    if path.suffix.lower() not in preference_files.SUFFIXES or not _is_table(path):
        return None
    notes: list[str] = []
    text = preference_files.read_text(path, notes, arguments.encoding, arguments.sheet)
    return parse_poll(path.name, text, marks, arguments.columns, notes, keep_last=arguments.keep_last)


def _check_agent_count(path: Path, arguments: Namespace, count: int) -> None:
    kind = "alternatives" if arguments.decision == "vote" else "partners"
    kind = "items" if arguments.decision == "assign" or arguments.capacity else kind
    most = size_limits.max_agents(kind, total=arguments.rule == "total")
    if count > most:
        remedy = {
            "alternatives": ", or a scenario file that samples them with environment.file",
            "items": f" in a lottery, or {size_limits.MAX_AGENTS} with --rule total"
            * (arguments.rule != "total"),
            "partners": f" in both files, or {size_limits.MAX_AGENTS} with --rule total --capacity N",
        }[kind]
        got = f"has {count} {'voters' if kind == 'alternatives' else 'agents'}"
        raise invalid(path.name, got, f"at most {most}{remedy}")


def _name_agents(
    path: Path, found: preference_files.PreferenceFile, given: list[str], named: bool
) -> list[str]:
    count = len(given) or sum(many for many, _ in found.orders)
    if any(given):
        return given
    if named:
        raise invalid(path.name, "does not name its agents", 'a table with a column "Name"')
    return [f"voter-{k:0{len(str(count))}}" for k in range(1, count + 1)]


def _check_alternative_count(path: Path, count: int, *, least: int) -> None:
    if not least <= count <= MAX_ALTERNATIVES:
        got = f"has {format_count(count, 'alternative')}"
        raise invalid(path.name, got, f"at least 2 and at most {MAX_ALTERNATIVES}")


def _shorten_grid_headers(names: tuple[str, ...]) -> tuple[str, ...]:
    """Replace "Question [Park]" by "Park" if all alternatives belong to one question."""
    grid = {name: match for name in names if (match := GRID_HEADER.fullmatch(name))}
    others = [name for name in names if name not in grid and normalise_name(name) != "alone"]
    if others or len({match[1] for match in grid.values()}) != 1:
        return names
    short = tuple(grid[name][2] if name in grid else name for name in names)
    return short if len(set(short)) == len(names) else names


def _check_scores(
    path: Path, arguments: Namespace, agents: list[str], names: tuple[str, ...], rows: list[tuple[float, ...]]
) -> list[str]:
    """Raise an error if the options or the numbers suggest that a table holds ranks instead of scores. Return
    a notice if they would be ranks with ties.
    """
    if arguments.ranks or arguments.only_ranked:
        expected = "--cells ranks if 1 is best, and otherwise neither --ranks nor --only-ranked"
        raise invalid(path.name, "is read as scores", expected)
    if arguments.cells is None and (k := find_row_like_ranks(rows, ties=0)) is not None:
        example = f"{agents[k]} has 1 for {format_for_error(names[rows[k].index(1)])}"
        got = f"the rows count 1, 2, ..., so they may hold ranks or scores ({example})"
        raise invalid(path.name, got, "--cells ranks if 1 is best, or --cells scores if 1 is worst")
    doubtful = arguments.cells is None and find_row_like_ranks(rows) is not None
    return ["the rows could also be ranks with ties; if 1 is best, give --cells ranks"] if doubtful else []


def _is_table(path: Path) -> bool:
    return path.suffix.lower() not in (*preference_files.RANKING_FORMATS, preference_files.CATEGORY_SUFFIX)


def _group_by_rank(path: Path, agent: str, row: tuple[float, ...]) -> preference_files.RankOrder:
    """Convert one agent's rank numbers to groups of tied alternatives, best first. A rank of 0 stands for an
    empty cell, and that alternative is left out.
    """
    if min(row) < 0:
        raise invalid(path.name, f"got the rank {min(row):g} for {agent}", "ranks from 1, or empty cells")
    return tuple(tuple(k for k, cell in enumerate(row) if cell == rank) for rank in sorted(set(row) - {0.0}))


def _parse_ranks(text: str, count: int) -> str | list[float]:
    if text in ("linear", "harmonic"):
        return text
    expected = f"linear, harmonic, or up to {count} descending scores such as 5,3,1; later ranks score 0"
    error = invalid("--ranks", f"got {format_for_error(text)}", expected)
    try:
        scores = [float(part) for part in text.split(",")]
    except ValueError:
        raise error from None
    scores += [0.0] * (count - len(scores))
    if len(scores) > count or not all(map(math.isfinite, scores)) or scores != sorted(scores, reverse=True):
        raise error
    return scores


def _read_ranking_table(path: Path, arguments: Namespace) -> RankingTable | None:
    """Return the rankings in a table whose cells hold choices or places; None for other files."""
    if path.suffix.lower() not in preference_files.SUFFIXES or not _is_table(path):
        return None
    notes: list[str] = []
    text = preference_files.read_text(path, notes, arguments.encoding, arguments.sheet)
    table = parse_ranking_table(
        path.name,
        text,
        arguments.columns,
        arguments.cells,
        keep_last=arguments.keep_last,
        vote=arguments.decision == "vote",
    )
    return table and replace(table, ballots=replace(table.ballots, notes=(*notes, *table.ballots.notes)))
