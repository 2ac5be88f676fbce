"""Voting with cardinal preferences: a lottery over alternatives from one sum, and the own charge from own
numbers.

Maximises the weighted sum of utilities and beta times the entropy. The maximiser is a softmax, so nobody
needs a solver, and agents that hold the same integers hold the same lottery.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

import numpy as np

from vicinal.mechanisms.apex.units import UNIT

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.mechanisms.apex.units import Row
    from vicinal.node.protocol.numbers import Matrix, Vector

# A charge is a small difference of large numbers: what rounding may leave of one that is 0.
ROUNDING = 1e-9
_SQUARE = float(UNIT) * UNIT
# No best bid is lower.
LOWEST = 1e-6


def chances(total: Row, beta: float) -> list[float]:
    """X, the probability of each alternative."""
    top = max(total)
    weights = [math.exp((s - top) / _SQUARE / beta) for s in total]
    whole = math.fsum(weights)
    return [w / whole for w in weights]


def charge(total: Row, own: Row, beta: float, chance: Sequence[float]) -> float:
    """What an agent's part ``own`` of the sum costs all others: beta KL(X || X without it), tokens.

    Raises:
        ArithmeticError: if it is less than nothing by more than rounding.
    """
    top = max(total)
    without = [(s - top - w) / _SQUARE / beta for s, w in zip(total, own, strict=True)]
    high = max(without)
    rest = high + math.log(math.fsum(math.exp(z - high) for z in without))
    whole = math.log(math.fsum(math.exp((s - top) / _SQUARE / beta) for s in total))
    worth = math.fsum(w * x for w, x in zip(own, chance, strict=True)) / _SQUARE
    found = beta * (rest - whole) + worth
    if found < -ROUNDING:
        raise ArithmeticError(f"a charge of {found}; expected none below 0")
    return max(0.0, found)


def ceiling(bid: float, beta: float) -> float:
    """The most that a bid can cost: by Hoeffding's lemma a log-mean-exponential is at most so far from its
    mean."""
    return min(bid, bid * bid / (8.0 * beta))


def highest(tokens: float, beta: float) -> float:
    """The largest bid that cannot cost more."""
    return max(tokens, math.sqrt(8.0 * beta * tokens))


@dataclass(frozen=True, slots=True)
class Certificate:
    """How little an agent could have gained, a round, in units of its favourite.

    Attributes:
        regret: by the best constant bid within the cap and the budget, the others' bids as they were.
        bound: by anything at all: any bid, any false preferences, any mixture, round by round.
        bid: the best constant bid.
    """

    regret: float
    bound: float
    bid: float


class SmoothVotingMenu:
    """What an agent could have had in every round, the others' bids as they were, where charges grow evenly.

    Class attributes:
        highest: bids that are tried; beyond, one more token changes next to nothing.
        halvings: of the search for the best bid; whatever it ends with gives a bound.
    """

    highest: ClassVar[float] = 1e6
    halvings: ClassVar[int] = 60

    def __len__(self) -> int:
        """How many rounds."""
        raise NotImplementedError

    def reporting(self, row: Vector, bid: float) -> tuple[Matrix, Vector]:
        """The lotteries (T, k) and the charges (T,) of a report: utilities 0 to 1, and a bid on them."""
        raise NotImplementedError

    def affordable(self, row: Vector, budget: float) -> float:
        """The largest constant bid on these utilities whose charges the budget covers."""
        low, high = LOWEST, self.highest
        if float(self.reporting(row, high)[1].sum()) <= budget:
            return high
        for _ in range(self.halvings):
            middle = math.sqrt(low * high)
            low, high = (middle, high) if self.reporting(row, middle)[1].sum() <= budget else (low, middle)
        return low

    def worth(self, row: Vector, bid: float, true: Vector, budget: float) -> float:
        """Utility a round of bidding so on these utilities, until the budget would not cover another
        round."""
        lottery, costs = self.reporting(row, bid)
        paid = np.cumsum(costs) <= budget * (1.0 + ROUNDING)
        lottery[~paid] = self.reporting(row, 0.0)[0][~paid]
        return float((lottery @ true).mean())

    def certificate(self, row: Vector, had: float, budget: float, cap: float) -> Certificate:
        """Weak duality: whatever is bid, sum u_t <= sum (u_t - c_t/lambda) + B/lambda at the best answers to
        lambda.

        Args:
            row: its true utilities, 0 to 1. had: the sum of its utility. budget: B. cap: the highest bid.
        """
        rounds = len(self)
        if not row.any():
            return Certificate(0.0, 0.0, 0.0)
        bid = self.affordable(row, budget)
        lottery, costs = self.reporting(row, bid)
        dual = float((lottery @ row).sum()) + (budget - float(costs.sum())) / bid
        allowed = min(bid, cap)
        best = float((self.reporting(row, allowed)[0] @ row).sum())
        return Certificate((best - had) / rounds, (dual - had) / rounds, allowed)


class VotingMenu(SmoothVotingMenu):
    """What an agent could have had in every round of a run, the others' bids as they were.

    Args:
        totals: (T, k) sums of all. own: (T, k) its part in them. Both in units of 1 / UNIT^2.
    """

    def __init__(self, totals: Matrix, own: Matrix, beta: float) -> None:
        scores = (totals - own) / _SQUARE / beta
        self._others = scores - scores.max(axis=1, keepdims=True)
        self._rest = np.log(np.exp(self._others).sum(axis=1))
        self._beta = beta

    def __len__(self) -> int:
        """T."""
        return len(self._others)

    def reporting(self, row: Vector, bid: float) -> tuple[Matrix, Vector]:
        """The lotteries (T, k) and the charges (T,) of a report: utilities 0 to 1, and a bid on them."""
        weight = np.multiply.outer(np.broadcast_to(bid, len(self._others)), row)
        scores = self._others + weight / self._beta
        top = scores.max(axis=1, keepdims=True)
        weights = np.exp(scores - top)
        whole = weights.sum(axis=1)
        lottery = weights / whole[:, None]
        costs = self._beta * (self._rest - top[:, 0] - np.log(whole)) + (weight * lottery).sum(axis=1)
        return lottery, costs
