"""Find the smallest allocation error that the agents' stopping rule can prove in double precision.

The proof uses the duality gap, which cannot fall below the rounding error of the agents' sums. If a utility
is nearly flat, very different shares can differ in value by less than that error.
"""

import math
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import replace
from statistics import fmean
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.prices.price_taker import GapContribution

if TYPE_CHECKING:
    from vicinal.mechanisms.network._evaluation.optimum import NetworkOptimum
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
    from vicinal.node.protocol.agent_config import AgentId

# An allocation below this fraction of the largest allocation counts as 0. Agents with such allocations are
# skipped, because accuracy is easier to prove for an allocation at its lower bound.
NEGLIGIBLE_ALLOCATION = 1e-9


def smallest_provable_error(
    contracts: Mapping[AgentId, NetworkContract], optimum: NetworkOptimum
) -> tuple[float, AgentId]:
    """Return the smallest allocation error that the agents can prove, relative to the largest allocation.
    Also return the agent whose accuracy is hardest to prove.

    This is a lower bound, because no run has a smaller duality gap than the one assumed here.
    """
    shares, valuations = optimum.allocation, {i: contract.valuation for i, contract in contracts.items()}
    largest = max(shares.values())
    prices = {i: valuations[i].slope(x) for i, x in shares.items()}
    claims = {
        i: GapContribution(valuations[i], prices[i], x, contracts[i].highest, x, contracts[i].corners)
        for i, x in shares.items()
    }
    gap, hardest = len(shares) * max(claim.rounding_bound for claim in claims.values()), (0.0, min(shares))
    for i, x in shares.items():
        high = contracts[i].highest
        if not NEGLIGIBLE_ALLOCATION * largest < x < (1.0 - NEGLIGIBLE_ALLOCATION) * high:
            continue
        unprovable, provable = 1e-16 * largest, high
        while provable > 1.01 * unprovable:
            middle = math.sqrt(unprovable * provable)
            unprovable, provable = (
                (unprovable, middle) if claims[i].proves_accuracy(gap, middle) else (middle, provable)
            )
        hardest = max(hardest, (unprovable / largest, i))
    return hardest


def floors_prevent_proof(
    contracts: Mapping[AgentId, LinearContract], optimum: NetworkOptimum, error: float
) -> bool:
    """Return whether floors above optimal amounts keep the duality gap too wide to prove this error.

    The agents take the largest lost surplus, times their number, as the gap. An agent at its floor keeps
    losing surplus, however accurate the prices are.
    """
    losses: dict[object, list[float]] = defaultdict(list)
    claims = []
    for i, contract in contracts.items():
        valuation, x = contract.valuation, optimum.allocation[i]
        price = math.fsum(row.coefficients[i] * optimum.prices[name] for name, row in contract.rows.items())
        claim = GapContribution(valuation, price, x, contract.highest, x, contract.corners)
        members = i if contract.group is None else contract.group.members
        losses[members].append(claim.lost_surplus(max(x, contract.lowest)))
        # Prices within a group make each member want the group's amount. They cancel in its mean loss.
        claims.append(claim if contract.group is None else replace(claim, price=valuation.slope(x)))
    gap = len(contracts) * max(map(fmean, losses.values()))
    return not all(claim.proves_accuracy(gap, error) for claim in claims)
