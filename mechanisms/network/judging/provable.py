"""Which accuracy of shares can be proved at all, in double precision.

Agents prove by the duality gap, which is never below the rounding errors of their own sums. Where a utility
hardly bends, shares that differ a lot differ in worth by less than that.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.mechanisms.network.prices.taker import GapContribution

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.network.contracts.contract import NetworkContract
    from vicinal.mechanisms.network.judging.optimum import NetworkOptimum
    from vicinal.node.protocol.part import AgentId

# Of the largest share: an agent that gets less counts as one that gets nothing, of which more can be proved.
NOTHING = 1e-9


def least(contracts: Mapping[AgentId, NetworkContract], optimum: NetworkOptimum) -> tuple[float, AgentId]:
    """The least error of a share, relative to the largest, that a proof can exclude, and whose share it is.

    It is a lower bound: no run can prove less, as the gap of none is below what is taken here.
    """
    shares, worth = optimum.allocation, {i: c.valuation for i, c in contracts.items()}
    largest = max(shares.values())
    prices = {i: worth[i].slope(x) for i, x in shares.items()}
    claims = {
        i: GapContribution(worth[i], prices[i], x, contracts[i].highest, x, contracts[i].corners)
        for i, x in shares.items()
    }
    gap, found = len(shares) * max(claim.rounding for claim in claims.values()), (0.0, min(shares))
    for i, x in shares.items():
        high = contracts[i].highest
        if not NOTHING * largest < x < (1.0 - NOTHING) * high:
            continue
        no, yes = 1e-16 * largest, high
        while yes > 1.01 * no:
            middle = math.sqrt(no * yes)
            no, yes = (no, middle) if claims[i].holds(gap, middle) else (middle, yes)
        found = max(found, (no / largest, i))
    return found
