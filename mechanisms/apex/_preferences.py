"""Convert ballots, scores, ranks or a form's lists of choices to scores by name, for ``vicinal decide``."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import invalid, listed, shown
from vicinal.mechanisms.apex import ballots
from vicinal.mechanisms.apex._score_table import _VOTER
from vicinal.topologies.files._tabular import fold, split_table
from vicinal.topologies.files.sheet import Unreadable

if TYPE_CHECKING:
    from argparse import Namespace
    from pathlib import Path

_ORDINALS = ("first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth")
_CHOICE = re.compile(
    rf"\b({'|'.join(_ORDINALS)}|\d\d?)(?:st|nd|rd|th|\.)?[ _](?:choice|preference)"
    r"|(?:choice|preference)[ _#]*(\d\d?)\b"
)
# Online forms export a grid question as several columns, each with a header "question [row]".
_GRID = re.compile(r"(.*)\[(.+)\]")
# The maximum number of agents. It limits memory use: all agents run in one process, and each stores the sum
# of bids of every round.
_MOST_AGENTS = 5000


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
    choices = None if arguments.columns else _read_choices(path, arguments)
    options = {key: getattr(arguments, key) for key in ("decimal", "encoding", "sheet")}
    found = choices[0] if choices else ballots.read(path, arguments.columns, **options)
    agents = choices[1] if choices else [name for name, _ in found.table]
    notes += [f"{path.name}: {note}" for note in found.notes]
    count = len(agents) or sum(many for many, _ in found.orders)
    if count > _MOST_AGENTS:
        expected = f"at most {_MOST_AGENTS}, or a scenario with environment.sample = true"
        raise invalid(path.name, f"has {count} voters", expected)
    if not any(agents):
        if named:
            raise invalid(path.name, "does not name its agents", 'a table with a column "Name"')
        agents = [f"voter-{k:0{len(str(count))}}" for k in range(1, count + 1)]
    names, width = found.names, len(found.names)
    grid = [match for name in names if (match := _GRID.fullmatch(name))]
    if len(grid) == width and len({match[1] for match in grid}) == 1:
        names = tuple(match[2] for match in grid)
    if found.table and arguments.cells == "ranks":
        found = replace(
            found,
            table=(),
            orders=tuple((1, _order(path, i, row)) for i, (_, row) in zip(agents, found.table, strict=True)),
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
        notes.append(f"{path.name}: numbers are read as scores, so higher is better")
        rows, unranked = [list(row) for _, row in found.table], [list[str]() for _ in agents]
    else:
        ranks = _parse_ranks(arguments.ranks or "linear", found.categories or width)
        if arguments.ranks is None:
            notes.append(f"{path.name}: ranks become scores in equal steps; --ranks sets other scores")
        orders = [order for many, order in found.orders for _ in range(many)]
        rows = [ballots.worth(order, width, ranks, found.categories) for order in orders]
        unranked = [[names[k] for k in sorted(set(range(width)).difference(*order))] for order in orders]
    # Sort a spreadsheet's columns by name, so that their order affects neither ties nor the random outcome.
    kept = sorted(range(width), key=names.__getitem__) if _is_table(path) else range(width)
    return Preferences(
        tuple(names[k] for k in kept),
        {i: [row[k] for k in kept] for i, row in zip(agents, rows, strict=True)},
        dict(zip(agents, unranked, strict=True)),
    )


def _is_table(path: Path) -> bool:
    return path.suffix.lower() not in (*ballots.ORDERS, ballots.CATEGORIES)


def _order(path: Path, agent: str, row: tuple[float, ...]) -> ballots.Order:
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
    error = invalid("--ranks", f"got {shown(text)}", expected)
    try:
        scores = [float(part) for part in text.split(",")]
    except ValueError:
        raise error from None
    scores += [0.0] * (count - len(scores))
    if len(scores) > count or not all(map(math.isfinite, scores)) or scores != sorted(scores, reverse=True):
        raise error
    return scores


def _read_choices(path: Path, arguments: Namespace) -> tuple[ballots.Ballots, list[str]] | None:
    """Return the ballots and voters of a table with columns like "First choice"; None for other files."""
    if not _is_table(path):
        return None
    notes: list[str] = []
    try:
        header, body, _ = split_table(ballots._load(path, notes, arguments.encoding, arguments.sheet), notes)
    except Unreadable as error:
        raise invalid(path.name, f"cannot be read: {error}", "a table or a PrefLib file") from None
    words = {
        k: match[1] or match[2] for k, name in enumerate(header) if (match := _CHOICE.search(name.lower()))
    }
    if not words:
        return None
    rank = {k: int(word) if word.isdecimal() else _ORDINALS.index(word) + 1 for k, word in words.items()}
    if len(set(rank.values())) < len(rank):
        raise invalid(path.name, f"got the columns {listed([header[k] for k in rank])}", "one for each rank")
    voter = next((k for pattern in _VOTER for k, name in enumerate(header) if pattern.fullmatch(name)), None)
    if voter is None:
        voter = next(
            (
                k
                for k, name in enumerate(header)
                if k not in rank and fold(name) != "timestamp" and k < min(rank)
            ),
            None,
        )
    columns = sorted(rank, key=rank.__getitem__)
    notes.append(f"the columns {listed([header[k] for k in columns])} name each agent's choices, best first")
    notes += [f"column {shown(name)} is not read" for k, name in enumerate(header) if k not in (*rank, voter)]
    spelling: dict[str, str] = {}
    agents, orders = list[str](), []
    for line, cells in body:
        cells = cells + [""] * (len(header) - len(cells))
        if voter is not None and (not cells[voter] or cells[voter] in agents):
            got = f"line {line}: got {shown(cells[voter])} in column {shown(header[voter])}"
            raise invalid(path.name, got, "a different name in every row")
        agents.append("" if voter is None else cells[voter])
        chosen = [spelling.setdefault(cells[k].casefold(), cells[k]) for k in columns if cells[k]]
        if len(set(chosen)) < len(chosen):
            notes.append(f"line {line} repeats a choice, which keeps its best rank")
        orders.append(dict.fromkeys(chosen))
    names = tuple(spelling.values())
    if len(names) < 2:
        raise invalid(path.name, f"got the choices {listed(names) or 'nothing'}", "at least 2 different ones")
    ranked = tuple((1, tuple((names.index(name),) for name in order)) for order in orders)
    return ballots.Ballots(names, ranked, notes=tuple(notes)), agents
