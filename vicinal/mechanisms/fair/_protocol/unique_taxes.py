"""Budget-balanced taxes that make truthful reporting the unique equilibrium. Agents need to report nothing
but their types.

The agents are ordered. Truth is a dominant strategy for the first. For each later agent, truth is optimal in
expectation over the earlier, truthful agents, regardless of the later agents' reports. Iterated elimination
therefore removes all misreports. The taxes are not anonymous: the table has one entry per type profile and
agent. One agent computes it, and the others verify it.
"""

import functools
import itertools
import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair._protocol.valuations import QUADRATIC_VALUATIONS

if TYPE_CHECKING:
    from vicinal.mechanisms.fair._protocol.beliefs import CommonPrior
    from vicinal.mechanisms.fair._protocol.correlated_taxes import TaxTable

type ConstraintRow = tuple[dict[int, float], float]
# The maximum number of entries in a tax table. A table of this size easily fits in a message and takes about
# a second to compute.
MAX_TABLE_ENTRIES = 1 << 12
# The tolerance for the taxes summing to zero, relative to the largest tax allowed.
BALANCE_TOLERANCE = 1e-9


def table_size(types: int, agents: int) -> int:
    """Return the number of entries in the tax table."""
    return int(types**agents * agents)


def tax_index(types: int, kinds: Sequence[int], agent: int) -> int:
    """Return the index of one agent's tax in the flat tax table. ``kinds`` holds all agents' reported types
    in id order, and ``agent`` is a position in that order.
    """
    profile = functools.reduce(lambda index, kind: index * types + kind, kinds, 0)
    return profile * len(kinds) + agent


def largest_allowed_tax(setting: SharingProblem) -> float:
    """Return the largest absolute tax allowed, which is the highest valuation that any agent can have."""
    top = setting.types[-1]
    if setting.form == "linear":
        return top * setting.capacity
    return QUADRATIC_VALUATIONS[setting.form].highest(top)


def expected_report_payoff(
    setting: SharingProblem,
    beliefs: CommonPrior,
    agents: int,
    table: TaxTable,
    agent: int,
    own: int,
    said: int,
) -> float:
    """Return the expected payoff of type ``own`` for reporting ``said`` when all others are truthful."""
    types = len(setting.types)
    weighted_payoffs = []
    for kinds in itertools.product(range(types), repeat=agents - 1):
        profile = (*kinds[:agent], said, *kinds[agent:])
        share = fair_shares_by_type(setting, tuple(profile.count(k) for k in range(types)))[said]
        payoff = setting.value(share, own) - table[tax_index(types, profile, agent)]
        weighted_payoffs.append(math.prod(beliefs.prior[k] for k in kinds) * payoff)
    return math.fsum(weighted_payoffs)


@functools.lru_cache(maxsize=4)
def incentive_constraints(
    setting: SharingProblem, beliefs: CommonPrior, agents: int
) -> tuple[ConstraintRow, ...]:
    """Return the linear constraints on the taxes that make misreporting a type unprofitable. There is one per
    misreport, given as (coefficients of the taxes, upper bound).
    """
    return tuple(_cached_incentive_constraints(setting, beliefs.prior, agents))


def _cached_incentive_constraints(
    problem: SharingProblem, prior: Sequence[float], agents: int
) -> Iterator[ConstraintRow]:
    types = len(problem.types)
    type_indices = range(types)

    def worth(kinds: tuple[int, ...], agent: int, true: int) -> float:
        shares = fair_shares_by_type(problem, tuple(kinds.count(k) for k in type_indices))
        return problem.value(shares[kinds[agent]], true)

    for i in range(agents):
        before = [
            (kinds, math.prod(prior[k] for k in kinds)) for kinds in itertools.product(type_indices, repeat=i)
        ]
        for after in itertools.product(type_indices, repeat=agents - i - 1):
            for true, reported in itertools.permutations(type_indices, 2):
                row: dict[int, float] = {}
                advantages = []
                for kinds, p in before:
                    honest, misreport = (*kinds, true, *after), (*kinds, reported, *after)
                    row[tax_index(types, honest, i)], row[tax_index(types, misreport, i)] = p, -p
                    advantages.append(p * (worth(honest, i, true) - worth(misreport, i, true)))
                yield row, math.fsum(advantages)


def solve_tax_table(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, most: float | None = None
) -> TaxTable:
    """Return the tax table that best deters agents from misreporting their types.

    The table maximises the smallest loss from a misreport. That loss is negative if no taxes make truthful
    reporting optimal.

    Args:
        most: the limit on |tax|; None uses ``largest_allowed_tax``.

    Raises:
        vicinal.mechanisms.fair._protocol.tax_program.TaxProgramUnsolved: if the solver fails.
    """
    from vicinal.mechanisms.fair._protocol.tax_program import TaxProgram

    tax_count = table_size(len(setting.types), agents)
    program = TaxProgram(
        tax_count, size=largest_allowed_tax(setting) * (1.0 - 1e-6) if most is None else most
    )
    program.rows = list(incentive_constraints(setting, beliefs, agents))
    program.sums = [dict.fromkeys(range(index, index + agents), 1.0) for index in range(0, tax_count, agents)]
    taxes = program.smallest_optimal_taxes(largest_allowed_tax(setting))
    # The solver's taxes sum to zero only approximately. Spread the remainder equally over the agents.
    for index in range(0, tax_count, agents):
        remainder = math.fsum(taxes[index : index + agents]) / agents
        taxes[index : index + agents] = [t - remainder for t in taxes[index : index + agents]]
    return tuple(taxes)


def smallest_misreport_loss(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, table: TaxTable
) -> float:
    """Return the smallest loss from misreporting a type under the taxes in ``table``. It is negative if a
    misreport is profitable.
    """
    return min(
        bound - math.fsum(p * table[index] for index, p in row.items())
        for row, bound in incentive_constraints(setting, beliefs, agents)
    )


def why_table_is_invalid(
    setting: SharingProblem, beliefs: CommonPrior, agents: int, table: TaxTable
) -> str | None:
    """Describe why a tax table is invalid; return None if it is valid."""
    max_tax = largest_allowed_tax(setting)
    if len(table) != table_size(len(setting.types), agents):
        return f"{len(table)} taxes; expected {table_size(len(setting.types), agents)}"
    if (highest := max(map(abs, table))) > max_tax * (1.0 + BALANCE_TOLERANCE):
        return f"a tax of {highest:.6g}; expected at most {max_tax:.6g}"
    imbalance = max(abs(math.fsum(table[index : index + agents])) for index in range(0, len(table), agents))
    if imbalance > BALANCE_TOLERANCE * max_tax * agents:
        return f"taxes that add up to {imbalance:.6g}; expected 0"
    if (loss := smallest_misreport_loss(setting, beliefs, agents, table)) <= 0.0:
        return f"taxes under which a misreport pays {-loss:.6g} more than the truth"
    return None
