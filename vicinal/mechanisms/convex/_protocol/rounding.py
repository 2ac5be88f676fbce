"""Turn one period of a convex plan into shares that are 0 or at least each charger's minimum power.

All amounts are whole rounding units (steps), with one entry for each shared limit. The members exchange only
sums. Rounding errors are not tracked, because the next claim starts from the energy that is still missing.

If all members' requests fit, they are granted. Otherwise each car claims what its plan needs now, raised
to its minimum. Its laxity is the number of periods for which it could pause. Claims are granted in this
order: other devices, cars with a laxity below 2, running cars, waiting cars, and cars that will get less than
half of their request. Within a class the least laxity wins, and lots break ties. Refused cars try again with
their minimum. What is left goes to the admitted cars, in proportion to their unmet requests.
"""

from collections.abc import Generator
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.consensus._tree_aggregation import TreeAggregation

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.convex_program import Array
    from vicinal.node.consensus._tree_aggregation import AggregationReply

# A car is urgent if it can pause for fewer periods than this. Urgent cars are ranked by half periods.
_URGENT_LAXITY = 2
# The number of ranks for the other running cars, and again for the waiting ones.
_LAXITY_BANDS = 30
# The rank of cars that ask for far more than they can get. Rounding thus costs them, and not the others.
LAST_RANK = 1 + 2 * _URGENT_LAXITY + 2 * _LAXITY_BANDS
# The number of lots that break ties within a rank.
LOTS = 256


@dataclass(frozen=True)
class PowerClaim:
    """What one member asks for in this interval, with ``least <= planned <= wanted``.

    Attributes:
        least: the smallest share that the device can use, other than 0.
        planned: the share that its plan needs now.
        wanted: the share that it can use now at no extra cost.
        rank: low ranks are admitted first. Rank 0 is for devices other than cars.
        lot: its position among the claims of the same rank, below ``LOTS``.
    """

    least: Array
    planned: Array
    wanted: Array
    rank: int = 0
    lot: int = 0


def rank_vehicle(laxity: float, periods: int, *, running: bool) -> int:
    """Return the rank of a car that could pause for ``laxity`` of the horizon's ``periods``. Urgent cars come
    first. Running cars precede waiting ones, which keeps the number of starts low.
    """
    if laxity < _URGENT_LAXITY:
        return 1 + int(2 * max(laxity, 0.0))
    band = min(int(_LAXITY_BANDS * laxity / periods), _LAXITY_BANDS - 1)
    return 1 + 2 * _URGENT_LAXITY + band + (0 if running else _LAXITY_BANDS)


def divide_scarce_pool(
    claim: PowerClaim, pool: Array
) -> Generator[TreeAggregation, AggregationReply, tuple[Array, Array]]:
    """Return this member's share of a pool that does not cover all requests, and the sum of all shares.

    Planned claims are admitted in order, and refused cars try once more with their minimum. The rest goes to
    the members that run, in proportion to their unmet requests. This takes at most seven tree aggregations.
    """
    share = claim.planned * (yield from _admit(claim, claim.planned, pool))
    room = pool - (yield from sum_over_members(share))
    retry = claim.least * (not share.any() and bool((claim.least <= room).all()))
    share = share + retry * (yield from _admit(claim, retry, room))
    unmet = (claim.wanted - share) * bool((share >= claim.least).all())
    used, total_unmet = yield from sum_over_members(np.array([share, unmet]))
    fraction = np.min((pool - used)[unmet > 0] / total_unmet[unmet > 0], initial=1.0)
    share = share + np.floor(unmet * fraction)
    return share, (yield from sum_over_members(share))


def _admit(
    claim: PowerClaim, amount: Array, room: Array
) -> Generator[TreeAggregation, AggregationReply, bool]:
    """Return whether ``amount`` fits into ``room`` together with all amounts that are ahead of it or tied."""
    by_rank = np.zeros((LAST_RANK + 1, len(room)))
    by_rank[claim.rank] = amount
    totals = yield from sum_over_members(by_rank)
    whole = np.cumsum(totals, axis=0) <= room
    marginal = whole.sum(axis=0)  # for each limit, the first rank that does not fit in full
    fits = claim.rank < marginal
    if not whole.all():
        by_lot = np.zeros((LOTS, len(room)))
        by_lot[claim.lot] = amount * (claim.rank == marginal)
        ahead = np.cumsum((yield from sum_over_members(by_lot)), axis=0)[claim.lot]
        fits |= (claim.rank == marginal) & (ahead <= room - (totals * whole).sum(axis=0))
    return bool((fits | (amount == 0)).all())


def sum_over_members(array: Array) -> Generator[TreeAggregation, AggregationReply, Array]:
    """Return the sum of all members' arrays, in one tree aggregation."""
    (total,), _ = yield TreeAggregation([array])
    return total
