"""Vectorised bidders. See ``vicinal.mechanisms.trading._protocol.bidder``."""

from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.mechanisms.trading._protocol.vectorised.bids import max_attainable_bandwidth, saturating_power

if TYPE_CHECKING:
    from vicinal.mechanisms.trading._protocol.schema import TradingRules
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.protocol.segments import Segments


class _BatchRound(NamedTuple):
    """The bidders' data from one round. ``claim`` and ``price`` have one entry per agent, and the other
    arrays have one entry per bid.
    """

    costs: Vector
    supply: Vector
    others: Vector
    claim: Vector
    price: Vector


class BidderArrays:
    """The bidding state of n agents with m bids in total, stored in arrays.

    A bid whose cost is nan is a request to use the link for free (Plaut's special bid beta).

    Args:
        rules: the public rules.
        agents: the owner of each bid; some agents have no bids.
        opening: the costs of the first bids, shape (m,).

    Attributes:
        costs: the costs in the second to last round, shape (m,).
        allocation, could, regret, satisfied: that round's outcome, shape (n,). An undefined regret is nan.
    """

    def __init__(self, rules: TradingRules, agents: Segments, opening: Vector) -> None:
        self._power, self._tolerance = 1.0 - rules["rho"], rules["stopping"]["tolerance"]
        self._agents = agents
        self._costs = opening
        self._amount = np.ones(agents.count)
        self._last: _BatchRound | None = None
        self.costs = opening
        self.allocation = self.could = self.regret = np.zeros(agents.count)
        self.satisfied = self._idle = agents.sizes == 0

    def bids(self) -> Matrix:
        """Return the current bids as an array of shape (m, 4), with one row per bid.

        The columns are the bid's cost, the amount that the bidder can afford, the bid's weight in the price
        update, and the bidder's amount in the previous round.
        """
        owner = self._agents.owner
        weight = 0.5 * (np.minimum(np.nan_to_num(self._costs), 1.0) + 1.0 / self._agents.sizes[owner])
        claim = self._last.claim[owner] if self._last is not None else np.zeros(len(owner))
        return np.column_stack([self._costs, self._amount[owner], weight, claim])

    def process_replies(self, grants: Matrix) -> None:
        """Process the links' replies: evaluate the previous round and choose new bids. ``grants`` has one row
        per bid, with the five fields of the reply to that bid.
        """
        agents = self._agents
        prices, paid, rest, supply, fits = grants.T
        if self._last is not None:
            self._evaluate_round(self._last, fits)
        self._last = self._summarise_round(paid, rest, supply)
        prices = np.where(agents.any(prices != 0.0)[agents.owner], prices, 1.0)
        total = agents.sum(prices)
        self._costs = np.where(prices != 0.0, prices / total[agents.owner], np.nan)
        self._amount = saturating_power(total, -1.0 / self._power)

    def _summarise_round(self, paid: Vector, rest: Vector, supply: Vector) -> _BatchRound:
        agents, costs = self._agents, self._costs
        bought = np.where((costs > 0.0) & (paid != 0.0), costs / paid, 0.0)
        amount = np.minimum(saturating_power(bought, 1.0 / self._power), supply)
        others = np.where(2.0 * amount > supply, rest, paid * saturating_power(supply - amount, self._power))
        free = np.isnan(costs) & (paid == 0.0)
        claim = np.where(agents.any(~free), agents.min(np.where(free, supply, amount)), 0.0)
        return _BatchRound(costs, supply, others, claim, agents.sum(paid))

    def _evaluate_round(self, last: _BatchRound, fits: Vector) -> None:
        agents, idle = self._agents, self._idle
        amount = np.where(agents.any(np.isnan(last.costs) & (fits == 0.0)), 0.0, last.claim)
        self.allocation, self.costs = amount, last.costs
        self.could = np.where(
            idle, 0.0, max_attainable_bandwidth(agents, last.supply, last.others, self._power)
        )
        self.regret = np.where(idle, 0.0, np.where(amount != 0.0, self.could / amount - 1.0, np.nan))
        is_priced_fully = saturating_power(amount, -self._power) <= (1.0 + 0.5 * self._tolerance) * last.price
        self.satisfied = idle | ((self.regret <= self._tolerance) & is_priced_fully)
