"""Taxes that add up to zero and leave the truth as the only equilibrium, with no extra message.

Agents are put in an order. For the first one the truth is best whatever the others report; for each later one
it is best on average over what those before it are, who by then tell the truth, whatever those after it
report. So lies drop out one agent after the other, and no equilibrium has one. Taxes depend on who reports
what: a table of as many numbers as there are profiles of types, times agents. One agent solves for it, and
all others check.
"""

from __future__ import annotations

import functools
import itertools
import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.valuations import PARABOLAS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from vicinal.mechanisms.fair.beliefs import Beliefs
    from vicinal.mechanisms.fair.tables import Table

Row = tuple[dict[int, float], float]
# Numbers of a table that fits into a message many times and is solved for in a second.
MOST = 1 << 12
# How far sums may be from zero, relative to the largest tax that there may be.
BALANCED = 1e-9


def size(types: int, agents: int) -> int:
    """Numbers in the table."""
    return int(types**agents * agents)


def place(types: int, kinds: Sequence[int], agent: int) -> int:
    """Where the tax of an agent stands; ``kinds`` are all reports, ``agent`` counts from 0, ids ascending."""
    profile = functools.reduce(lambda at, kind: at * types + kind, kinds, 0)
    return profile * len(kinds) + agent


def largest(setting: SharingProblem) -> float:
    """What no tax is above: the most that anything is worth to anybody."""
    top = setting.types[-1]
    return top * setting.capacity if setting.form == "linear" else PARABOLAS[setting.form].highest(top)


def payoff(
    setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table, agent: int, own: int, said: int
) -> float:
    """What an agent of type ``own`` expects if it reports ``said`` and all others tell the truth."""
    types = len(setting.types)
    paid = []
    for kinds in itertools.product(range(types), repeat=agents - 1):
        profile = (*kinds[:agent], said, *kinds[agent:])
        share = allocate(setting, tuple(profile.count(k) for k in range(types)))[said]
        worth = setting.value(share, own) - table[place(types, profile, agent)]
        paid.append(math.prod(beliefs.prior[k] for k in kinds) * worth)
    return math.fsum(paid)


@functools.lru_cache(maxsize=4)
def rows(setting: SharingProblem, beliefs: Beliefs, agents: int) -> tuple[Row, ...]:
    """(coefficients of taxes, what they may come to at most): one for each lie that has to lose."""
    return tuple(_rows(setting, beliefs.prior, agents))


def _rows(setting: SharingProblem, prior: Sequence[float], agents: int) -> Iterator[Row]:
    types = len(setting.types)
    every = range(types)

    def worth(kinds: tuple[int, ...], agent: int, true: int) -> float:
        shares = allocate(setting, tuple(kinds.count(k) for k in every))
        return setting.value(shares[kinds[agent]], true)

    for i in range(agents):
        before = [(kinds, math.prod(prior[k] for k in kinds)) for kinds in itertools.product(every, repeat=i)]
        for after in itertools.product(every, repeat=agents - i - 1):
            for true, said in itertools.permutations(every, 2):
                row: dict[int, float] = {}
                more = []
                for kinds, p in before:
                    honest, lie = (*kinds, true, *after), (*kinds, said, *after)
                    row[place(types, honest, i)], row[place(types, lie, i)] = p, -p
                    more.append(p * (worth(honest, i, true) - worth(lie, i, true)))
                yield row, math.fsum(more)


def solve(setting: SharingProblem, beliefs: Beliefs, agents: int, most: float | None = None) -> Table:
    """Such taxes, with as much room for the truth as any have; with less than none if there are none.

    Args:
        most: what |tax| may be at most; None: ``largest``.
    Raises:
        vicinal.mechanisms.fair.program.Unsolved: if the solver gives up.
    """
    from vicinal.mechanisms.fair.program import TaxProgram

    numbers = size(len(setting.types), agents)
    program = TaxProgram(numbers, size=largest(setting) * (1.0 - 1e-6) if most is None else most)
    program.rows = list(rows(setting, beliefs, agents))
    program.sums = [dict.fromkeys(range(at, at + agents), 1.0) for at in range(0, numbers, agents)]
    taxes = program.smallest(largest(setting) if setting.scaled else None)
    for at in range(0, numbers, agents):  # what a solver leaves over is given back in equal parts
        over = math.fsum(taxes[at : at + agents]) / agents
        taxes[at : at + agents] = [t - over for t in taxes[at : at + agents]]
    return tuple(taxes)


def room(setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> float:
    """By how much the best of the lies that have to lose loses; below 0: gains."""
    return min(
        bound - math.fsum(p * table[at] for at, p in row.items())
        for row, bound in rows(setting, beliefs, agents)
    )


def fault(setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> str | None:
    """What is wrong with a table, in words; None if it may be used."""
    most = largest(setting)
    if len(table) != size(len(setting.types), agents):
        return f"{len(table)} taxes; expected {size(len(setting.types), agents)}"
    if (highest := max(map(abs, table))) > most * (1.0 + BALANCED):
        return f"a tax of {highest:.6g}; expected at most {most:.6g}"
    off = max(abs(math.fsum(table[at : at + agents])) for at in range(0, len(table), agents))
    if off > BALANCED * most * agents:
        return f"taxes that add up to {off:.6g}; expected 0"
    if (left := room(setting, beliefs, agents, table)) <= 0.0:
        return f"taxes under which a misreport pays {-left:.6g} more than the truth"
    return None
