"""Compute a vote's lottery over alternatives, each voter's charge, and bounds on its gain from deviating.

The lottery maximises the bid-weighted sum of utilities plus beta times the entropy. The maximiser is a
softmax of that sum, so no solver is needed, and agents with the same integer sum get the same lottery. An
agent computes its charge from the sum and its own contribution.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

import numpy as np

from vicinal.mechanisms.apex._protocol.fixed_point import UNIT

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.node.protocol.numbers import Matrix, Vector

# The rounding error tolerated in a voter's charge. Rounding matters because the charge is computed as a small
# difference of large numbers.
CHARGE_TOLERANCE = 1e-9
_UNIT_SQUARED = float(UNIT) * UNIT
# The smallest bid tried when searching for the bid that would have served a voter best.
MIN_SEARCHED_BID = 1e-6


def compute_lottery(total: FixedPointRow, beta: float) -> list[float]:
    """Return the probability of each alternative, given the bid-weighted sum of utilities."""
    top = max(total)
    weights = [math.exp((s - top) / _UNIT_SQUARED / beta) for s in total]
    weight_sum = math.fsum(weights)
    return [w / weight_sum for w in weights]


def compute_vcg_charge(
    total: FixedPointRow, own: FixedPointRow, beta: float, chance: Sequence[float]
) -> float:
    """Return a voter's VCG charge in tokens. ``own`` holds its bid-weighted utilities, and ``total`` holds
    their sum over all voters.

    The charge is beta KL(X || Y), where X and Y are the lotteries with and without the contribution.

    Raises:
        ArithmeticError: if the charge is negative beyond rounding error.
    """
    top = max(total)
    without = [(s - top - w) / _UNIT_SQUARED / beta for s, w in zip(total, own, strict=True)]
    high = max(without)
    log_sum_without = high + math.log(math.fsum(math.exp(z - high) for z in without))
    log_sum = math.log(math.fsum(math.exp((s - top) / _UNIT_SQUARED / beta) for s in total))
    value = math.fsum(w * x for w, x in zip(own, chance, strict=True)) / _UNIT_SQUARED
    charge = beta * (log_sum_without - log_sum) + value
    if charge < -CHARGE_TOLERANCE:
        raise ArithmeticError(f"a charge of {charge}; expected none below 0")
    return max(0.0, charge)


def charge_upper_bound(bid: float, beta: float) -> float:
    """Return an upper bound on the charge for a bid, from Hoeffding's lemma."""
    return min(bid, bid * bid / (8.0 * beta))


def largest_safe_bid(tokens: float, beta: float) -> float:
    """Return the largest bid whose charge cannot exceed ``tokens``."""
    return max(tokens, math.sqrt(8.0 * beta * tokens))


@dataclass(frozen=True, slots=True)
class GainCertificate:
    """Bounds on how much utility per round an agent could have gained by deviating.

    Utilities are scaled so that the agent's favourite outcome is worth 1.

    Attributes:
        regret: the gain from the best constant bid within the cap and budget, with the other bids fixed.
        bound: an upper bound on the gain from any sequence of bids, misreports or mixtures of them.
        bid: the best constant bid.
    """

    regret: float
    bound: float
    bid: float


class SmoothVotingMenu:
    """Base class for computing the lotteries and charges that an agent would have got with other bids, while
    the other agents' bids stay fixed. Charges must be smooth in the bid.

    Class attributes:
        highest: the largest bid tried. Higher bids barely change the lottery.
        halvings: the bisection steps in the search for the best bid. Any result gives a valid bound.
    """

    highest: ClassVar[float] = 1e6
    halvings: ClassVar[int] = 60

    def __len__(self) -> int:
        """Return the number of rounds."""
        raise NotImplementedError

    def lotteries_and_charges(self, row: Vector, bid: float) -> tuple[Matrix, Vector]:
        """Return each round's lottery and the agent's charge, if the agent reports the utilities ``row`` and
        bids ``bid``.

        Utilities range from 0 to 1. The results have the shapes (rounds, outcomes) and (rounds,).
        """
        raise NotImplementedError

    def largest_affordable_bid(self, row: Vector, budget: float) -> float:
        """Return the largest bid that the agent can afford in every round if it reports the utilities
        ``row``.
        """
        low, high = MIN_SEARCHED_BID, self.highest
        if float(self.lotteries_and_charges(row, high)[1].sum()) <= budget:
            return high
        for _ in range(self.halvings):
            middle = math.sqrt(low * high)
            low, high = (
                (middle, high)
                if self.lotteries_and_charges(row, middle)[1].sum() <= budget
                else (low, middle)
            )
        return low

    def utility_of_report(self, row: Vector, bid: float, true: Vector, budget: float) -> float:
        """Return the agent's true utility per round from a possibly false report and a constant bid.

        The agent reports the utilities ``row``, and bids ``bid`` until its budget runs out.
        """
        lottery, costs = self.lotteries_and_charges(row, bid)
        paid = np.cumsum(costs) <= budget * (1.0 + CHARGE_TOLERANCE)
        lottery[~paid] = self.lotteries_and_charges(row, 0.0)[0][~paid]
        return float((lottery @ true).mean())

    def bound_deviation_gain(self, row: Vector, had: float, budget: float, cap: float) -> GainCertificate:
        """Return bounds on the utility per round that the agent could have gained by deviating. The upper
        bound follows from weak duality.

        For any bids within the budget B, sum u_t <= sum (u_t - c_t/lambda) + B/lambda, where the right side
        uses the utilities u_t and charges c_t of the best responses to lambda.

        Args:
            row: the agent's true utilities, from 0 to 1.
            had: its total realised utility.
            budget: B.
            cap: the highest bid allowed.
        """
        rounds = len(self)
        if not row.any():
            return GainCertificate(0.0, 0.0, 0.0)
        bid = self.largest_affordable_bid(row, budget)
        lottery, costs = self.lotteries_and_charges(row, bid)
        dual = float((lottery @ row).sum()) + (budget - float(costs.sum())) / bid
        allowed = min(bid, cap)
        best = float((self.lotteries_and_charges(row, allowed)[0] @ row).sum())
        return GainCertificate((best - had) / rounds, (dual - had) / rounds, allowed)


class VotingMenu(SmoothVotingMenu):
    """The lotteries that a voter could have obtained in each round by bidding differently, while the other
    voters keep their bids.

    Args:
        totals: (rounds, alternatives) the sums over all voters, in units of 1 / UNIT^2.
        own: (rounds, alternatives) this voter's contribution, in the same units.
        beta: the weight of the entropy, for all rounds or for each.
    """

    def __init__(self, totals: Matrix, own: Matrix, beta: float | Vector) -> None:
        scores = (totals - own) / _UNIT_SQUARED / np.reshape(beta, (-1, 1))
        self._others = scores - scores.max(axis=1, keepdims=True)
        self._rest = np.log(np.exp(self._others).sum(axis=1))
        self._beta = beta

    def __len__(self) -> int:
        """Return the number of rounds."""
        return len(self._others)

    def lotteries_and_charges(self, row: Vector, bid: float | Vector) -> tuple[Matrix, Vector]:
        """Return each round's lottery and the voter's charge, if the voter reports the utilities ``row`` and
        bids ``bid``.

        Utilities range from 0 to 1. The results have the shapes (rounds, alternatives) and (rounds,).
        """
        weight = np.multiply.outer(np.broadcast_to(bid, len(self._others)), row)
        scores = self._others + weight / np.reshape(self._beta, (-1, 1))
        top = scores.max(axis=1, keepdims=True)
        weights = np.exp(scores - top)
        weight_sum = weights.sum(axis=1)
        lottery = weights / weight_sum[:, None]
        costs = self._beta * (self._rest - top[:, 0] - np.log(weight_sum)) + (weight * lottery).sum(axis=1)
        return lottery, costs
