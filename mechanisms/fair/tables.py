"""Compute a table of taxes for all possible type reports when the agents' types are correlated. One agent
computes the table, and the others verify it.

Agents are symmetric ex ante, so taxes by type counts are as good as taxes by identity. Solvers differ in
rounding and in their choice among optimal tables, whereas verification needs only sums.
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
# The tolerance for the taxes summing to zero, relative to the largest tax allowed.
BALANCED = 1e-9
# SOLVED is the accuracy of the linear-programming solver. ENOUGH is the expected loss that suffices to deter
# a misreport, so the solver aims no higher. Both are fractions of the most that a share can be worth.
SOLVED, ENOUGH = 1e-6, 0.1


@functools.lru_cache(maxsize=16)
def places(types: int, agents: int) -> Mapping[tuple[Counts, int], int]:
    """Return the index of each entry in the flat tax table. An entry's key is (number of agents of each type,
    type of the paying agent).
    """
    every = [(n, k) for n in drawn((1.0,) * types, agents) for k in range(types) if n[k]]
    return {key: at for at, key in enumerate(every)}


def size(types: int, agents: int) -> int:
    """Return the number of entries in the tax table."""
    return len(places(types, agents))


@functools.lru_cache(maxsize=16)
def largest(setting: SharingProblem, agents: int) -> float:
    """Return the largest absolute tax allowed, which is the highest value that any share can have."""
    types = len(setting.types)
    return max(setting.value(allocate(setting, n)[k], k) for n, k in places(types, agents))


def limits(setting: SharingProblem, agents: int) -> tuple[float, float]:
    """Return two limits for the linear program: the largest absolute tax, and the expected loss that is
    enough to deter a misreport.

    The tax limit is lowered slightly to allow for the solver's inaccuracy.
    """
    most = largest(setting, agents)
    return most * (1.0 - SOLVED), ENOUGH * most


def solve(setting: SharingProblem, beliefs: Beliefs, agents: int) -> Table:
    """Return budget-balanced taxes that best deter agents from misreporting their types.

    The taxes maximise the smallest expected loss from a misreport, up to the cap ``ENOUGH``. Among such
    taxes, the smallest in magnitude are chosen.

    Without the cap, the taxes would be maximal bets on the other agents' reports.

    Raises:
        vicinal.mechanisms.fair.program.Unsolved: if the solver fails.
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
    taxes = program.smallest_optimal_taxes(largest(setting, agents) if setting.scaled else None)
    # The solver's taxes sum to zero only approximately. Spread the remainder equally over the agents.
    for n in every:
        over = math.fsum(m * taxes[at[n, k]] for k, m in enumerate(n) if m) / agents
        for k, m in enumerate(n):
            if m:
                taxes[at[n, k]] -= over
    return tuple(taxes)


def fault(setting: SharingProblem, beliefs: Beliefs, agents: int, table: Table) -> str | None:
    """Describe why a tax table is invalid; return None if it is valid."""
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
    """Return the smallest expected loss from a misreport. It is negative if a misreport is profitable."""
    types, at = range(len(setting.types)), places(len(setting.types), agents)
    bounds = gains(setting, beliefs, agents)

    def paid(k: int, j: int) -> float:
        """Return the expected tax of type k when it reports j."""
        return expected(beliefs, agents, k, lambda n: table[at[joined(n, j), j]])

    return min(bounds[k][j] - paid(k, k) + paid(k, j) for k in types for j in types if j != k)


def taxes_of(table: Table, counts: Counts) -> tuple[float, ...]:
    """Look up the tax of each type. A type that no agent reports gets 0."""
    at = places(len(counts), sum(counts))
    return tuple(table[at[counts, k]] if n else 0.0 for k, n in enumerate(counts))
