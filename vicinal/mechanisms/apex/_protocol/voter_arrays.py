"""Compute the bids and charges of all voters with arrays. The results are bit-identical to those of the
per-voter code in ``TokenBudget`` and ``voting_lottery.compute_vcg_charge``.

Exponentials, logarithms, powers and sums go through ``math``, because NumPy's may differ in the last bit.
"""

import math
from collections.abc import Callable, Sequence
from itertools import repeat
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol import voting_lottery
from vicinal.mechanisms.apex._protocol.bidding import BIDDING_RULES, MIN_BID
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.voting import create_token_budget

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.bidding import BiddingParameters
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.node.protocol.numbers import Matrix, Vector

_UNIT_SQUARED = float(UNIT) * UNIT


class VoterArrays:
    """The state of all voters in a vote. The rules ``root`` and ``steady`` are vectorised; others run voter
    by voter.

    Attributes:
        rows: (alternatives, voters) the utilities, from 0 to UNIT.
        bids, charges, utilities: (rounds, voters) the history, filled in as rounds start and settle.
        totals: the bid-weighted sum of utilities in each round that has started.
    """

    def __init__(
        self, rows: Sequence[FixedPointRow], rule: str, parameters: BiddingParameters, beta: float
    ) -> None:
        self.rows = np.array(rows, np.int64).T.copy()
        shape = parameters.rounds, len(rows)
        self.bids = np.zeros(shape, np.int64)
        self.charges = np.zeros(shape)
        self.utilities = np.zeros(shape)
        self.totals: list[FixedPointRow] = []
        self._parameters, self._beta = parameters, beta
        self._rule, vectorised = rule, rule in ("root", "steady")
        self._budgets = [] if vectorised else [create_token_budget(rule, parameters, beta) for _ in rows]
        self._wanted: Vector = np.full(len(rows), min(max(parameters.start, MIN_BID), parameters.cap))
        # The sum and the number of the charges that the bidding rule has processed.
        self._spent, self._counted = np.zeros(len(rows)), 0

    def compute_bids(self) -> None:
        """Start the next round: compute every voter's bid, and the bid-weighted sum of their utilities."""
        t = len(self.totals)
        self.bids[t] = [budget.next_bid() for budget in self._budgets] or self._compute_bids_together(t)
        self.totals.append(tuple((self.rows @ self.bids[t]).tolist()))

    def charge_voters(self, t: int) -> list[float]:
        """Charge every voter for round ``t``, and return that round's lottery.

        Raises:
            ArithmeticError: if a charge is negative beyond rounding error.
        """
        total = self.totals[t]
        beta = self._beta
        contributions = self.rows * self.bids[t]
        lottery, top = voting_lottery.compute_lottery(total, beta), max(total)
        chance = np.array(lottery)[:, None]
        without = (np.array(total, np.int64)[:, None] - top - contributions) / _UNIT_SQUARED / beta
        high = without.max(axis=0)
        log_sum_without = high + _apply_elementwise(
            math.log, sum_columns_exactly(_apply_elementwise(math.exp, without - high))
        )
        log_sum = math.log(math.fsum(math.exp((s - top) / _UNIT_SQUARED / beta) for s in total))
        charges = (
            beta * (log_sum_without - log_sum) + sum_columns_exactly(contributions * chance) / _UNIT_SQUARED
        )
        if charges.min() < -voting_lottery.CHARGE_TOLERANCE:
            raise ArithmeticError(f"a charge of {charges.min()}; expected none below 0")
        self.charges[t] = np.where(charges > 0.0, charges, 0.0)
        self.utilities[t] = sum_columns_exactly(self.rows / UNIT * chance)
        for k, budget in enumerate(self._budgets):
            budget.record_charge(self.charges.item(t, k), self.utilities.item(t, k))
        return lottery

    def _apply_rule(self, charge: Vector, lag: int) -> Vector:
        """Return the next bids under ``SteadyBidder`` or ``SquareRootBidder``, before any limit."""
        parameters = self._parameters
        step = (BIDDING_RULES[self._rule].eta if parameters.eta is None else parameters.eta) / lag
        if self._rule == "steady":
            return self._wanted + step * (parameters.budget - charge)
        per_round = (parameters.budget * parameters.rounds - self._spent) / (
            parameters.rounds - self._counted
        )
        target = np.clip(per_round, 0.5 * parameters.budget, 2.0 * parameters.budget)
        factor = _apply_elementwise(math.pow, target / np.maximum(charge, 1e-9 * target), 0.5 * step)
        return self._wanted * np.clip(factor, 0.5, 2.0)

    def _compute_bids_together(self, t: int) -> Vector:
        """Return the bids of round ``t``, reduced to fit the remaining tokens."""
        parameters, beta = self._parameters, self._beta
        budget, lag = parameters.budget * parameters.rounds, parameters.feedback_delay(t)
        if t - lag >= self._counted:
            charge = self.charges[self._counted]
            self._spent += charge
            self._counted += 1
            self._wanted = np.clip(self._apply_rule(charge, lag), MIN_BID, parameters.cap)
        remaining, pending = budget - self._spent, self.bids[self._counted : t] / UNIT
        risks, left = np.minimum(pending, pending * pending / (8.0 * beta)), remaining / lag
        # Correctly rounded sums are slow. Compute them only for voters whose earlier, not yet charged bids
        # might limit this round's bid.
        tight = remaining - 1.001 * risks.sum(axis=0) < left
        left[tight] = np.minimum(remaining[tight] - sum_columns_exactly(risks[:, tight]), left[tight])
        left = np.maximum(left, 0.0)
        bids: Vector = np.floor(np.minimum(self._wanted, np.maximum(left, np.sqrt(8.0 * beta * left))) * UNIT)
        return bids


def sum_columns_exactly(values: Matrix) -> Vector:
    """Return the correctly rounded sum of each column."""
    if not len(values):
        return np.zeros(values.shape[1])
    return np.fromiter(
        map(math.fsum, zip(*(row.data for row in values), strict=True)), float, values.shape[1]
    )


def _apply_elementwise(function: Callable[..., float], values: Vector, *constants: float) -> Vector:
    results = map(function, values.ravel().data, *map(repeat, constants))
    return np.fromiter(results, float, values.size).reshape(values.shape)
