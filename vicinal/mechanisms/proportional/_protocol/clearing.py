"""Decide, after each round of bids, which price to post next or which player bids next.

The resource agent, which collects the bids, does this. In a market without one, every player does.
"""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional._protocol.bidding import MAX_SCALE_PER_TRADE, PRICE_ROUNDING
from vicinal.mechanisms.proportional._protocol.price_search import ClearingPriceSearch, PeakErrorStallDetector

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.bidding import MarketReply
    from vicinal.mechanisms.proportional._protocol.schema import MarketRules

# Best-response dynamics have stalled after this many turns per player without progress.
_STALL_TURNS = 200
# The search for the clearing price is stricter than the scenario requires: it multiplies the stopping
# tolerance by this factor. That costs only about one more round, because the search converges superlinearly.
_SEARCH_TOLERANCE_FACTOR = 1e-3
# Players bid again only if the round limit is this many times the rounds so far. A finer search takes longer,
# and a run that reaches the limit fails.
_SEARCHES_WITHIN_LIMIT = 5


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
        excess: demand minus supply at the latest posted price.
    """

    def __init__(
        self, rules: MarketRules, opening: MarketReply, players: Sequence[str], noise: float = PRICE_ROUNDING
    ) -> None:
        self.market = opening.market(rules["power"])
        self._players = players
        self._rounds = 0
        self._tolerance = rules["stopping"]["tolerance"]
        self._highest = opening.price
        self._may_search_again = rules.get("own_scales", False)
        self._limit = rules["stopping"].get("max_rounds") or math.inf
        self.search: ClearingPriceSearch | None = None
        self._progress = PeakErrorStallDetector(len(players), _STALL_TURNS)
        if rules["dynamics"] == "posting" and opening.price > 0.0:
            self.search = self._create_search(opening, noise)
            opening = opening._replace(price=self.search.price)
        self.answer, self.converged = opening, False
        self.excess = 0.0

    def _create_search(self, reply: MarketReply, noise: float) -> ClearingPriceSearch:
        accuracy = 0.5 * reply.amount_tolerance(self._tolerance)
        return ClearingPriceSearch(
            self._highest, accuracy, noise * self.market.supply, _SEARCH_TOLERANCE_FACTOR * self._tolerance
        )

    def is_too_coarse_for(self, traded: float) -> bool:
        """Return whether the search has ended with a tolerance that hides a trade of this size, and the round
        limit leaves room for another.
        """
        if not (self._may_search_again and self.converged and self.search is not None):
            return False
        if _SEARCHES_WITHIN_LIMIT * self._rounds > self._limit:
            return False
        rounding = self.answer.amount_tolerance(0.0)
        return rounding < traded < self.answer.smallest / MAX_SCALE_PER_TRADE

    def search_again(self, traded: float, noise: float = PRICE_ROUNDING) -> None:
        """Begin a new search for the price, with the tolerance relative to the amount ``traded``."""
        reply = self.answer._replace(smallest=traded, lower=0.0, weight=0.0)
        self.search = self._create_search(reply, noise)
        self.answer = reply._replace(price=self.search.price)
        self.converged = False

    def update(self, total: float) -> None:
        """Process the sum of one round's bids, and prepare the reply to the players in ``self.answer``."""
        previous_reply, search = self.answer, self.search
        reply = previous_reply._replace(total=total, turn=self._players[self._rounds % len(self._players)])
        self._rounds += 1
        if search is None:
            self.converged = True
            if self._progress.detect_stall(abs(total - previous_reply.total)):
                reason = f"best bids made no progress in {self._progress.patience} rounds"
                reply = reply._replace(stalled=f'{reason}; use mechanism.dynamics = "posting"')
        else:
            # Derive excess demand by comparing the sum of bids with the sum that would clear the market at
            # the posted price.
            self.excess = self.market.supply * (total / self.market.total_bid_at(previous_reply.price) - 1.0)
            search.update_price(self.excess)
            reply = reply._replace(
                price=search.price, lower=search.lower, weight=search.weight, stalled=search.stalled
            )
            self.converged = search.converged
        self.answer = reply
