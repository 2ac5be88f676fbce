"""Bound the gain from deviating for many voters at once; see ``SmoothVotingMenu.bound_deviation_gain`` for
the bound.

A voter's certificate has the same bits whether it is computed alone or in a batch. The code therefore uses
only element-wise operations and sums within one voter's data, and no matrix products.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.voting_lottery import MIN_SEARCHED_BID, GainCertificate, VotingMenu

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.apex._protocol.bidding import BiddingParameters
    from vicinal.node.protocol.numbers import Matrix, Vector

# The number of (voter, alternative, round) entries in a batch. Arrays of this size fit the processor's cache.
_BATCH_ENTRIES = 1 << 15
# The tolerance of the search for a bid that exactly spends the budget. The search ends when a step changes
# the bid by less than this fraction.
_BID_PRECISION = 1e-12
# The maximum number of Newton steps in the search for a bid. The search then switches to bisection, so that
# it ends even if rounding errors dominate the charges.
_MAX_NEWTON_STEPS = 12


def certify_voters(
    totals: Matrix,
    bids: Matrix,
    reported: Matrix,
    true: Matrix,
    realised: Sequence[float],
    parameters: BiddingParameters,
    beta: float | Vector,
) -> Iterator[GainCertificate]:
    """Yield each voter's certificate, which bounds what the voter could have gained by deviating.

    Args:
        totals: (rounds, alternatives) the sums over all voters, in units of 1 / UNIT^2.
        bids: (voters, rounds) the bids, in units of 1 / UNIT.
        reported, true: (voters, alternatives) the utilities, from 0 to UNIT.
        realised: each voter's total utility.
        beta: the weight of the entropy, for all rounds or for each.
    """
    budget, size = parameters.budget * parameters.rounds, max(1, _BATCH_ENTRIES // totals.size)
    for first in range(0, len(bids), size):
        batch = slice(first, first + size)
        menus = ConstantBidMenus(totals, bids[batch], reported[batch], true[batch] / UNIT, beta)
        bid, utility, cost = menus.find_affordable_bids(budget, np.median(bids[batch], axis=1) / UNIT)
        bound = (utility + (budget - cost) / bid - realised[batch]) / parameters.rounds
        capped = bid > parameters.cap
        bid[capped] = parameters.cap
        utility[capped] = menus.utility_and_charge(capped, bid[capped])[0]
        fields = np.column_stack(((utility - realised[batch]) / parameters.rounds, bound, bid))
        fields[~true[batch].any(axis=1)] = 0.0
        yield from (GainCertificate(*row) for row in fields.tolist())


class ConstantBidMenus:
    """The utility and the charges that each of several voters would get from a constant truthful bid."""

    def __init__(
        self, totals: Matrix, bids: Matrix, reported: Matrix, true: Matrix, beta: float | Vector
    ) -> None:
        # The axes are (voter, alternative, round). A fixed memory layout fixes the order of summation.
        others = np.multiply(reported[:, :, None], -bids[:, None, :], order="C")
        others += totals.T
        others /= float(UNIT) * UNIT * beta
        others -= others.max(axis=1, keepdims=True)
        self._others = others
        self._true = true[:, :, None]
        self._beta = beta
        self._log_sums = np.log(np.exp(others).sum(axis=1))

    def utility_and_charge(
        self, voters: slice | NDArray[np.bool_ | np.intp], bid: Vector
    ) -> tuple[Vector, Vector, Vector]:
        """Return the total utility, the total charge and the charge's derivative with respect to the bid.

        ``voters`` is a mask or an array of indices, and ``bid`` has one entry for each selected voter.
        """
        true, weights = self._true[voters], self._others[voters]
        weights += true * (bid[:, None] / self._beta)[:, None, :]
        top = weights.max(axis=1)
        weights -= top[:, None]
        weight_sums = np.exp(weights, out=weights).sum(axis=1)
        mean = np.multiply(weights, true, out=weights).sum(axis=1) / weight_sums
        variance = np.multiply(weights, true, out=weights).sum(axis=1) / weight_sums - mean * mean
        costs = self._beta * (self._log_sums[voters] - top - np.log(weight_sums)) + bid[:, None] * mean
        if isinstance(self._beta, np.ndarray):
            slope = (variance / self._beta).sum(axis=1) * bid
        else:
            slope = variance.sum(axis=1) * bid / self._beta
        return mean.sum(axis=1), costs.sum(axis=1), slope

    def find_affordable_bids(self, budget: float, guess: Vector) -> tuple[Vector, Vector, Vector]:
        """Return each voter's largest affordable constant bid, and the total utility and total charge that
        result from this bid.

        Charges are nearly quadratic in the bid, so Newton's method on their logarithms needs about four
        steps. A step that leaves the bracket is replaced by bisection.
        """
        low, high = np.full(len(guess), MIN_SEARCHED_BID), np.full(len(guess), VotingMenu.highest)
        best = high.copy()
        utility, cost, _ = self.utility_and_charge(np.arange(len(guess)), best)
        active = np.flatnonzero(cost > budget)
        bid, steps = np.clip(guess, low, high)[active], 0
        while active.size:
            utility[active], spent, slope = self.utility_and_charge(active, bid)
            best[active], cost[active] = bid, spent
            low[active] = below = np.where(spent <= budget, bid, low[active])
            high[active] = above = np.where(spent <= budget, high[active], bid)
            with np.errstate(all="ignore"):  # an infinite or NaN Newton step is replaced by bisection below
                newton = bid * np.exp(np.log(budget / spent) * spent / (bid * slope))
            usable = (
                (below <= newton) & (newton <= above) & (spent > 0.01 * budget) & (steps < _MAX_NEWTON_STEPS)
            )
            next_bid = np.where(usable, newton, np.sqrt(below * above))
            moving = np.abs(next_bid - bid) > _BID_PRECISION * bid
            active = active[moving]
            bid = next_bid[moving]
            steps = steps + 1
        return best, utility, cost
