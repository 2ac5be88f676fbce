"""Taxes for types that depend on each other: a table that one agent solves for and all others check.

Agents are alike before they know their types, so a table for each way in which reports can turn out does as
well as taxes that depend on who reports what. Solvers differ in the last digits, and in the table where
several are as good; to check one takes sums alone.
"""

from __future__ import annotations

import functools
import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair.allocation import SharingProblem, allocate
from vicinal.mechanisms.fair.beliefs import Beliefs, Counts, drawn, others
from vicinal.mechanisms.fair.interim import expected, gains, joined

if TYPE_CHECKING:
    from collections.abc import Mapping

Table = tuple[float, ...]
# How far taxes may be from a sum of zero, relative to the largest that there may be.
BALANCED = 1e-9
# How exact solvers are, and room that is enough, relative to the most that a share can be worth.
SOLVED, ENOUGH = 1e-6, 0.1


@functools.lru_cache(maxsize=16)
def places(types: int, agents: int) -> Mapping[tuple[Counts, int], int]:
    """(how many report each type, one of them that somebody reports) -> where its tax stands in the table."""
    every = [(n, k) for n in drawn((1.0,) * types, agents) for k in range(types) if n[k]]
    return {key: at for at, key in enumerate(every)}


def size(types: int, agents: int) -> int:
    """Numbers in the table."""
    return len(places(types, agents))


@functools.lru_cache(maxsize=16)
def largest(setting: SharingProblem, agents: int) -> float:
    """What no tax is above: the most that a share can be worth to anybody."""
    types = len(setting.types)
    return max(setting.value(allocate(setting, n)[k], k) for n, k in places(types, agents))


def limits(setting: SharingProblem, agents: int) -> tuple[float, float]:
    """What |tax| and the room may be at most, for a solver that is exact to some digits only."""
    most = largest(setting, agents)
    return most * (1.0 - SOLVED), ENOUGH * most


def solve(setting: SharingProblem, beliefs: Beliefs, agents: int) -> Table:
    """The smallest taxes that add up to zero and leave the truth as much room as any do, or ``ENOUGH``.

    Without an end to the room they would be bets on the others' reports as high as they may be.

    Raises:
        vicinal.mechanisms.fair.program.Unsolved: if the solver gives up.
    """
    from vicinal.mechanisms.fair.program import TaxProgram

    types, at = len(setting.types), places(len(setting.types), agents)
    program, bounds = TaxProgram(len(at), *limits(setting, agents)), gains(setting, beliefs, agents)
    for k in range(types):
        for j in range(types):
            if j != k:
                row: dict[int, float] = {}
                for n, p in others(beliefs, agents, k).items():
                    row[at[joined(n, k), k]] = p
                    row[at[joined(n, j), j]] = -p
                program.rows.append((row, bounds[k][j]))
    every = sorted({n for n, _ in at})
    program.sums = [{at[n, k]: float(m) for k, m in enumerate(n) if m} for n in every]
    taxes = program.smallest(largest(setting, agents) if setting.scaled else None)
    for n in every:  # what a solver leaves over is given back in equal parts
        over = math.fsum(m * taxes[at[n, k]] for k, m in enumerate(n) if m) / agents
        for k, m in enumerate(n):
            if m:
                taxes[at[n, k]] -= over
    return tuple(taxes)


def fault(setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> str | None:
    """What is wrong with a table, in words; None if it may be used."""
    _types, at, most = len(setting.types), places(len(setting.types), agents), largest(setting, agents)
    if len(table) != len(at):
        return f"{len(table)} taxes; expected {len(at)}"
    if (size := max(map(abs, table))) > most * (1.0 + BALANCED):
        return f"a tax of {size:.6g}; expected at most {most:.6g}, the largest value of a share"
    for n in {n for n, _ in at}:
        total = math.fsum(m * table[at[n, k]] for k, m in enumerate(n) if m)
        if abs(total) > BALANCED * most * agents:
            return f"taxes that add up to {total:.6g} where {n} report each type; expected 0"

    if (left := room(setting, beliefs, agents, table)) < -BALANCED * most:
        return f"taxes under which a misreport pays {-left:.6g} more than the truth"
    return None


def room(setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> float:
    """By how much the best lie loses on average; below 0: gains."""
    types, at = range(len(setting.types)), places(len(setting.types), agents)
    bounds = gains(setting, beliefs, agents)

    def paid(k: int, j: int) -> float:
        """What an agent of type k expects to pay if it reports j."""
        return expected(beliefs, agents, k, lambda n: table[at[joined(n, j), j]])

    return min(bounds[k][j] - paid(k, k) + paid(k, j) for k in types for j in types if j != k)


def taxes_of(table: Table, counts: Counts) -> tuple[float, ...]:
    """By type; 0 of one that nobody reports."""
    at = places(len(counts), sum(counts))
    return tuple(table[at[counts, k]] if n else 0.0 for k, n in enumerate(counts))
