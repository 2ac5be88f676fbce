"""Find which assumptions of the published mechanisms are violated at a problem's optimum, and which
guarantees therefore do not apply.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_name_list
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract

if TYPE_CHECKING:
    from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract

# An allocation below this fraction of the largest allocation counts as 0. The central solver reaches only
# this relative accuracy if the optimum is degenerate (has a tie).
ZERO_AMOUNT_FRACTION = 1e-6
# An agent counts as a link's only user if it leaves less than this fraction of the capacity to the others.
MONOPOLY_REMAINDER = 1e-3


def find_monopolists(contracts: Mapping[str, NetworkContract], optimum: NetworkOptimum) -> list[str]:
    """Return the unicast or multicast agents that get the whole capacity of one link and also use another
    link.

    Such an agent can inflate its demand without changing its own share. That shrinks the other shares on the
    second link, and the slack term rewards it, however small eta is.
    """
    return [
        i
        for i, contract in sorted(contracts.items())
        if contract.corners
        and not isinstance(contract, LinearContract)
        and len(contract.channels) > 1
        and optimum.allocation[i] >= (1.0 - MONOPOLY_REMAINDER) * contract.highest
    ]


def find_waived_guarantees(
    contracts: Mapping[str, NetworkContract], optimum: NetworkOptimum
) -> dict[str, str]:
    """Return the guarantees that do not apply to this problem, each with a one-line reason."""
    if not all(contract.corners for contract in contracts.values()):
        return {}
    x = optimum.allocation
    reasons = []
    waivers = {}
    zero = ZERO_AMOUNT_FRACTION * outcome_measures.allocation_error_scale(contracts, x)
    linear = {i: contract for i, contract in contracts.items() if isinstance(contract, LinearContract)}
    single_user_rows = {
        name
        for contract in linear.values()
        for name, row in contract.rows.items()
        if sum(a > 0.0 for a, _ in row.reduced) < 2
    }
    if uncontested := sorted({*single_user_rows, *outcome_measures.uncontested_links(contracts, x, zero)}):
        reasons.append(f"fewer than two users share {format_name_list(uncontested)} (A4)")
    if idle := [i for i in linear if x[i] <= zero]:
        reasons.append(f"the optimal share of {format_name_list(idle)} is 0 (A2)")
    if steep := [i for i, contract in contracts.items() if math.isinf(contract.valuation.slope(0.0))]:
        reasons.append(f"the utility of {format_name_list(steep)} has an infinite slope at 0")
    if flat := [i for i, contract in contracts.items() if not contract.valuation.curvature(0.0)]:
        reasons.append(f"the utility of {format_name_list(flat)} is constant")
    if reasons:
        waivers["full-implementation"] = f"other equilibria may be inefficient: {'; '.join(reasons)}"
    if monopolists := find_monopolists(contracts, optimum):
        waivers["lone-user-deviation"] = (
            f"best-deviation leaves out {format_name_list(monopolists)}: "
            "an agent that fills a link alone may gain by "
            "inflating its demand (A4)"
        )
    return waivers
