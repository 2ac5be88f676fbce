"""Decide, after each round of bids, which price to post next or which player bids next.

The resource agent, which collects the bids, does this. In a market without one, every player does.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional._protocol.bidding import PRICE_ROUNDING
from vicinal.mechanisms.proportional._protocol.price_posting import FalsePositionSearch
from vicinal.mechanisms.proportional._protocol.price_search import ClearingPriceSearch, PeakErrorStallDetector

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.bidding import MarketReply
    from vicinal.mechanisms.proportional._protocol.schema import MarketRules

# Best-response dynamics have stalled after this many turns per player without progress.
_STALL_TURNS = 200
# The search for the clearing price is stricter than the scenario requires: it multiplies the stopping
# tolerance by this factor. That costs only about one more round, because the search converges superlinearly.
_SEARCH_TOLERANCE_FACTOR = 1e-3


class ClearingState:
    """The state of the market between two rounds of bids.

    Args:
        rules: the public rules.
        opening: the summary of the players' introductions; its price is the largest marginal value.
        players: the ids, in the order of their turns.
        noise: the relative error of a sum of bids.

    Attributes:
        answer: the reply that players respond to next.
        converged: whether the price search, if there is one, has ended.
    """

    def __init__(
        self, rules: MarketRules, opening: MarketReply, players: Sequence[str], noise: float = PRICE_ROUNDING
    ) -> None:
        self.market = opening.market(rules["power"])
        self._players = players
        self._rounds = 0
        self._tolerance = tolerance = rules["stopping"]["tolerance"]
        self.search: FalsePositionSearch | ClearingPriceSearch | None = None
        self._progress = (
            PeakErrorStallDetector(len(players), _STALL_TURNS) if rules.get("safeguarded") else None
        )
        if rules["dynamics"] == "posting" and opening.price > 0.0:
            accuracy = 0.5 * opening.amount_tolerance(tolerance)
            self.search = (
                ClearingPriceSearch(
                    opening.price, accuracy, noise * self.market.supply, _SEARCH_TOLERANCE_FACTOR * tolerance
                )
                if rules.get("safeguarded")
                else FalsePositionSearch(opening.price)
            )
            opening = opening._replace(price=self.search.price)
        self.answer, self.converged = opening, False

    def update(self, total: float) -> None:
        """Process the sum of one round's bids, and prepare the reply to the players in ``self.answer``."""
        previous_reply, search = self.answer, self.search
        reply = previous_reply._replace(total=total, turn=self._players[self._rounds % len(self._players)])
        self._rounds += 1
        if search is None:
            self.converged = True
            if self._progress is not None and self._progress.detect_stall(abs(total - previous_reply.total)):
                reason = f"best bids made no progress in {self._progress.patience} rounds"
                reply = reply._replace(stalled=f'{reason}; use mechanism.dynamics = "posting"')
        else:
            # Derive excess demand by comparing the sum of bids with the sum that would clear the market at
            # the posted price.
            search.update_price(
                self.market.supply * (total / self.market.total_bid_at(previous_reply.price) - 1.0)
            )
            reply, self.converged = reply._replace(price=search.price), search.step <= self._tolerance
            if isinstance(search, ClearingPriceSearch):
                reply = reply._replace(lower=search.lower, weight=search.weight, stalled=search.stalled)
                self.converged = search.converged
        self.answer = reply
