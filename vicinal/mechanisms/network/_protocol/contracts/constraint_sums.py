"""The totals of demands and prices that an agent of the linear mechanism needs for one constraint.

As in ``link_sums``, a full table and a convergecast of exact partial sums give the same bits. Groups need
individual quotes, so their members flood a separate table.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.summed_table import SummedTable

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import Quote, Table
    from vicinal.mechanisms.network._protocol.contracts.linear_constraints import RowConstraint
    from vicinal.node.protocol.agent_config import AgentId

# Indices of the quantities that are summed over a constraint's agents.
# LOAD, RAW: coefficient times demand. LOAD uses each group's mean demand, and RAW the individual demands.
# PRICE, PAID, WORTH: the inputs of the tax refund. PRICE is the proposed price, PAID is the demand times its
# coefficient in ``RowConstraint.paying``, and WORTH is the product of the two.
# SHARED, ALONE: the sensitivities of demand to price that set the step size; see ``ConstraintPrice.update``.
LOAD, RAW, PRICE, PAID, WORTH, SHARED, ALONE = range(7)
CONSTRAINT_TERM_COUNT = 7
# With balance = "everywhere", refunds also need these sums of prices p and loads z: p^2, z^2, p^2 z, p z^2
# and (p z)^2.
PRICE2, PAID2, PRICE2_PAID, PRICE_PAID2, WORTH2 = range(7, 12)
EXTENDED_TERM_COUNT = 12


def constraint_total_terms(row: RowConstraint, agent: AgentId, entry: Quote, more: bool) -> tuple[float, ...]:
    """Return the terms that one agent adds to a constraint's totals, such as its load and its price.

    Args:
        row: the row's public parameters.
        agent: one of ``row.carriers``. If it has no coefficient, it only affects its group's mean demand.
        entry: (y, p), followed by s and 1/|v''| in rounds that update prices.
        more: whether to include the five terms for balance "everywhere".
    """
    y, p = entry[:2]
    load = row.weights[agent] * y
    a = row.coefficients.get(agent)
    if a is None:
        return (load, *(0.0,) * ((EXTENDED_TERM_COUNT if more else CONSTRAINT_TERM_COUNT) - 1))
    s, spread = entry[2:4] if len(entry) > 2 else (0.0, 0.0)
    z = row.paying[agent] * y
    terms = (load, a * y, p, z, z * p, abs(a) * s * spread, a * a * spread)
    return (*terms, p * p, z * z, p * p * z, p * z * z, (p * z) ** 2) if more else terms


@dataclass(frozen=True, slots=True)
class RowSums:
    """The totals of the agents' loads and prices for one linear constraint, and this agent's part in them.

    Attributes:
        own: the agent's own entry.
        mine: its contribution to each term, indexed by this module's constants.
        parts: for each term, numbers whose exact sum is the total over all carriers.
    """

    own: Quote
    mine: Sequence[float]
    parts: Sequence[Sequence[float]]

    def total(self, term: int) -> float:
        """Return the correctly rounded sum of a term over all agents."""
        return math.fsum(self.parts[term])

    def total_of_others(self, term: int) -> float:
        """Return the other agents' total of one quantity, such as load or price. The total is rounded only
        once, to avoid cancellation.
        """
        return math.fsum((*self.parts[term], -self.mine[term]))


# The input from which the linear mechanism computes taxes: all agents' demands and prices, by constraint or
# group. For a constraint, their totals may be given instead.
type ConstraintTablesOrSums = Mapping[str, "Table | RowSums"]


def constraint_sums_from_table(row: RowConstraint, me: AgentId, table: Table, more: bool) -> RowSums:
    """Compute a constraint's total load, total price and other sums from the demands and prices of all its
    agents.
    """
    if isinstance(table, SummedTable):
        return RowSums(table[me], constraint_total_terms(row, me, table[me], more), table.parts)
    columns = list(zip(*(constraint_total_terms(row, j, table[j], more) for j in row.carriers), strict=True))
    return RowSums(table[me], constraint_total_terms(row, me, table[me], more), columns)
