"""Convert preferences to scores for named alternatives, for ``vicinal decide``. The input may be ballots,
scores, ranks, or lists of choices from an online form.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error, format_name_list, invalid
from vicinal.mechanisms.apex._scenario import preference_files
from vicinal.mechanisms.apex._scenario.form_export import GRID_HEADER
from vicinal.mechanisms.apex._scenario.ranking_table import parse_ranking_table
from vicinal.topologies._files.table_loading import normalise_name

if TYPE_CHECKING:
    from argparse import Namespace
    from pathlib import Path

# The maximum number of agents. It limits memory use: all agents run in one process, and each stores the sum
# of bids of every round.
_MAX_AGENTS = 5000


@dataclass(frozen=True, slots=True)
class Preferences:
    """The alternatives' names, and for each agent its scores and the alternatives that it did not rank."""

    names: tuple[str, ...]
    scores: dict[str, list[float]]
    unranked: dict[str, list[str]]


def read_preferences(
    path: Path, arguments: Namespace, notes: list[str], *, named: bool = False
) -> Preferences:
    """Read the agents' preferences from a file. If the file does not name the agents, number them in file
    order, or raise an error if ``named`` is true.
    """
    choices = _read_ranking_table(path, arguments)
    options = {key: getattr(arguments, key) for key in ("decimal", "encoding", "sheet")}
    found = (
        choices[0] if choices else preference_files.read_preference_file(path, arguments.columns, **options)
    )
    agents = choices[1] if choices else [name for name, _ in found.table]
    notes += [f"{path.name}: {note}" for note in found.notes]
    count = len(agents) or sum(many for many, _ in found.orders)
    if count > _MAX_AGENTS:
        expected = f"at most {_MAX_AGENTS}, or a scenario with environment.sample = true"
        raise invalid(path.name, f"has {count} voters", expected)
    if not any(agents):
        if named:
            raise invalid(path.name, "does not name its agents", 'a table with a column "Name"')
        agents = [f"voter-{k:0{len(str(count))}}" for k in range(1, count + 1)]
    names, width = found.names, len(found.names)
    grid = {name: match for name in names if (match := GRID_HEADER.fullmatch(name))}
    others = [name for name in names if name not in grid and normalise_name(name) != "alone"]
    if not others and len({match[1] for match in grid.values()}) == 1:
        short = tuple(grid[name][2] if name in grid else name for name in names)
        names = short if len(set(short)) == width else names
    if found.table and arguments.cells == "ranks":
        found = replace(
            found,
            table=(),
            orders=tuple(
                (1, _group_by_rank(path, i, row)) for i, (_, row) in zip(agents, found.table, strict=True)
            ),
        )
    if found.table:
        if arguments.ranks or arguments.only_ranked:
            raise invalid(
                path.name, "is read as scores", "--cells ranks, or neither --ranks nor --only-ranked"
            )
        filled = [sorted(filter(None, row)) for _, row in found.table]
        if (
            arguments.cells is None
            and max(map(len, filled)) > 1
            and all(row == list(range(1, len(row) + 1)) for row in filled)
        ):
            expected = "--cells ranks if 1 is best, or --cells scores if 1 is worst"
            raise invalid(path.name, "every row counts 1, 2, ..., so it may hold ranks or scores", expected)
        notes.append(
            f"{path.name}: the numbers for {format_name_list(names)} are scores, so higher is better"
        )
        rows, unranked = [list(row) for _, row in found.table], [list[str]() for _ in agents]
    else:
        ranks = _parse_ranks(arguments.ranks or "linear", found.categories or width)
        if arguments.ranks is None:
            notes.append(f"{path.name}: ranks become scores in equal steps; --ranks sets other scores")
        orders = [order for many, order in found.orders for _ in range(many)]
        rows = [preference_files.ranking_to_scores(order, width, ranks, found.categories) for order in orders]
        unranked = [[names[k] for k in sorted(set(range(width)).difference(*order))] for order in orders]
    # Sort a spreadsheet's columns by name, so that their order affects neither ties nor the random outcome.
    kept = sorted(range(width), key=names.__getitem__) if _is_table(path) else range(width)
    return Preferences(
        tuple(names[k] for k in kept),
        {i: [row[k] for k in kept] for i, row in zip(agents, rows, strict=True)},
        dict(zip(agents, unranked, strict=True)),
    )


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


def _read_ranking_table(
    path: Path, arguments: Namespace
) -> tuple[preference_files.PreferenceFile, list[str]] | None:
    """Return the ballots and voters of a table whose cells hold words; None for other files."""
    if path.suffix.lower() not in preference_files.SUFFIXES or not _is_table(path):
        return None
    notes: list[str] = []
    text = preference_files.read_text(path, notes, arguments.encoding, arguments.sheet)
    found = parse_ranking_table(path.name, text, arguments.columns, arguments.cells)
    return found and (replace(found[0], notes=(*notes, *found[0].notes)), found[1])
