"""Compute a table of taxes for all possible type reports when the agents' types are correlated. One agent
computes the table, and the others verify it.

Agents are symmetric ex ante, so taxes by type counts are as good as taxes by identity. Solvers differ in
rounding and in their choice among optimal tables, whereas verification needs only sums.
"""

import functools
import math
from collections.abc import Mapping

from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.beliefs import (
    CommonPrior,
    Counts,
    multinomial_type_counts,
    others_count_distribution,
)
from vicinal.mechanisms.fair._protocol.interim import (
    counts_with_agent,
    interim_expectation,
    truthful_advantages,
)

type TaxTable = tuple[float, ...]
# The tolerance for the taxes summing to zero, relative to the largest tax allowed.
BALANCE_TOLERANCE = 1e-9
# The accuracy of the linear-programming solver, as a fraction of the highest value of a share.
SOLVER_TOLERANCE = 1e-6
# The expected loss that suffices to deter a misreport, in the same unit. The solver aims no higher.
SUFFICIENT_MARGIN = 0.1


@functools.lru_cache(maxsize=16)
def tax_indices(types: int, agents: int) -> Mapping[tuple[Counts, int], int]:
    """Return the index of each entry in the flat tax table. An entry's key is (number of agents of each type,
    type of the paying agent).
    """
    keys = [(n, k) for n in multinomial_type_counts((1.0,) * types, agents) for k in range(types) if n[k]]
    return {key: index for index, key in enumerate(keys)}


def table_size(types: int, agents: int) -> int:
    """Return the number of entries in the tax table."""
    return len(tax_indices(types, agents))


@functools.lru_cache(maxsize=16)
def largest_allowed_tax(setting: SharingProblem, agents: int) -> float:
    """Return the largest absolute tax allowed, which is the highest value that any share can have."""
    types = len(setting.types)
    return max(setting.value(fair_shares_by_type(setting, n)[k], k) for n, k in tax_indices(types, agents))


def tax_and_margin_limits(setting: SharingProblem, agents: int) -> tuple[float, float]:
    """Return two limits for the linear program: the largest absolute tax, and the expected loss that is
    enough to deter a misreport.

    The tax limit is lowered slightly to allow for the solver's inaccuracy.
    """
    max_tax = largest_allowed_tax(setting, agents)
    return max_tax * (1.0 - SOLVER_TOLERANCE), SUFFICIENT_MARGIN * max_tax


def solve_tax_table(setting: SharingProblem, beliefs: CommonPrior, agents: int) -> TaxTable:
    """Return budget-balanced taxes that best deter agents from misreporting their types.

    The taxes maximise the smallest expected loss from a misreport, up to the cap ``SUFFICIENT_MARGIN``. Among
    such taxes, the smallest in magnitude are chosen.

    Without the cap, the taxes would be maximal bets on the other agents' reports.

    Raises:
        vicinal.mechanisms.fair._protocol.tax_program.TaxProgramUnsolved: if the solver fails.
    """
    from vicinal.mechanisms.fair._protocol.tax_program import TaxProgram

    types, indices = len(setting.types), tax_indices(len(setting.types), agents)
    program = TaxProgram(len(indices), *tax_and_margin_limits(setting, agents))
    bounds = truthful_advantages(setting, beliefs, agents)
    for k in range(types):
        for j in range(types):
            if j != k:
                row: dict[int, float] = {}
                for n, p in others_count_distribution(beliefs, agents, k).items():
                    row[indices[counts_with_agent(n, k), k]] = p
                    row[indices[counts_with_agent(n, j), j]] = -p
                program.rows.append((row, bounds[k][j]))
    all_counts = sorted({n for n, _ in indices})
    program.sums = [{indices[n, k]: float(m) for k, m in enumerate(n) if m} for n in all_counts]
    taxes = program.smallest_optimal_taxes(largest_allowed_tax(setting, agents))
    # The solver's taxes sum to zero only approximately. Spread the remainder equally over the agents.
    for n in all_counts:
        remainder = math.fsum(m * taxes[indices[n, k]] for k, m in enumerate(n) if m) / agents
        for k, m in enumerate(n):
            if m:
                taxes[indices[n, k]] -= remainder
    return tuple(taxes)


def why_table_is_invalid(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, table: TaxTable
) -> str | None:
    """Describe why a tax table is invalid; return None if it is valid."""
    _types = len(setting.types)
    indices = tax_indices(len(setting.types), agents)
    max_tax = largest_allowed_tax(setting, agents)
    if len(table) != len(indices):
        return f"{len(table)} taxes; expected {len(indices)}"
    if (size := max(map(abs, table))) > max_tax * (1.0 + BALANCE_TOLERANCE):
        return f"a tax of {size:.6g}; expected at most {max_tax:.6g}, the largest value of a share"
    for n in {n for n, _ in indices}:
        total = math.fsum(m * table[indices[n, k]] for k, m in enumerate(n) if m)
        if abs(total) > BALANCE_TOLERANCE * max_tax * agents:
            return f"taxes that add up to {total:.6g} where {n} report each type; expected 0"

    if (loss := smallest_misreport_loss(setting, beliefs, agents, table)) < -BALANCE_TOLERANCE * max_tax:
        return f"taxes under which a misreport pays {-loss:.6g} more than the truth"
    return None


def smallest_misreport_loss(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, table: TaxTable
) -> float:
    """Return the smallest expected loss from a misreport. It is negative if a misreport is profitable."""
    types, indices = range(len(setting.types)), tax_indices(len(setting.types), agents)
    bounds = truthful_advantages(setting, beliefs, agents)

    def expected_tax(k: int, j: int) -> float:
        """Return the expected tax of type k when it reports j."""
        return interim_expectation(beliefs, agents, k, lambda n: table[indices[counts_with_agent(n, j), j]])

    return min(bounds[k][j] - expected_tax(k, k) + expected_tax(k, j) for k in types for j in types if j != k)


def look_up_taxes(table: TaxTable, counts: Counts) -> tuple[float, ...]:
    """Look up the tax of each type. A type that no agent reports gets 0."""
    indices = tax_indices(len(counts), sum(counts))
    return tuple(table[indices[counts, k]] if n else 0.0 for k, n in enumerate(counts))
