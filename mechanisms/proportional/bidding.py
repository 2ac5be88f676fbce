"""Bidding dynamics: a player responds either to a posted price or to the sum of the other bids."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from vicinal.mechanisms.proportional.curves import build
from vicinal.mechanisms.proportional.market import Consumer, Market, Supplier

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.proportional.market import Side
    from vicinal.node.protocol.part import AgentId

CONSUMER, SUPPLIER = "consumer", "supplier"
# The initial price of best-response dynamics, as a fraction of the largest marginal value.
START = 0.3
# Relative rounding error of a price. A linear valuation amplifies it by the total capacity K, and the errors
# of N players add up. Players could never converge to a finer accuracy.
ROUNDING = 2.0**-50


class Answer(NamedTuple):
    """The resource agent's reply in each round.

    Attributes:
        total: the sum of the bids just received.
        consumers, suppliers: the number of players in each role.
        price: the posted price, or the largest marginal value if no prices are posted.
        turn: the next player to bid under sequential dynamics.
        capacity, smallest: the suppliers' total capacity (None: one unit each), and the smallest one.
        lower, weight: players mix in their amount at this lower price with this weight; see ``PriceSearch``.
        stalled: the reason for ending without convergence; empty while bidding continues.
    """

    total: float
    consumers: int
    suppliers: int
    price: float
    turn: str
    capacity: float | None = None
    smallest: float = 1.0
    lower: float = 0.0
    weight: float = 0.0
    stalled: str = ""

    def message(self) -> tuple[Any, ...]:
        """Return the body to send. The optional fields are left out if all have their defaults."""
        return self[:5] if self == Answer(*self[:5]) else tuple(self)

    def market(self, power: float = 1.0) -> Market:
        """Return the public description of the market."""
        return Market(self.suppliers, power, self.capacity)

    def accuracy(self, tolerance: float) -> float:
        """Return the residual below which a player has converged; see docs/two-sided-markets.md."""
        finest = ROUNDING * self.players * self.market().supply
        return max(tolerance * self.smallest / (self.players + 1), finest)

    @property
    def players(self) -> int:
        """The number of consumers and suppliers together."""
        return self.consumers + self.suppliers

    @property
    def trades(self) -> bool:
        """Whether there are enough players to trade. A monopolist would raise its bid without limit."""
        return self.consumers >= 1 and self.suppliers >= 2


class Conduct(Protocol):
    """A player's responses to prices and bids. ``Consumer`` and ``Supplier`` give the truthful ones."""

    def answer(self, price: float) -> float:
        """Return the desired amount at a price, allowing for the player's influence on that price."""
        ...

    def taking(self, price: float) -> float:
        """Return the desired amount at a price that the player takes as given."""
        ...

    def best(self, others: float) -> float | None:
        """Return the best response to the sum of the other players' bids."""
        ...


Behave = Callable[["Side"], Conduct]


def side_of(own: Mapping[str, Any], market: Market) -> Side:
    """Build a player's ``Consumer`` or ``Supplier`` from its private input."""
    if own["role"] == CONSUMER:
        return Consumer(market, build(own["valuation"]))
    return Supplier(market, build(own["cost"]), own.get("capacity", 1.0))


def fewest_suppliers(rules: Mapping[str, Any]) -> int:
    """Return how many suppliers the market needs. A strategic monopolist has no best bid."""
    return (
        1 if rules.get("safeguarded") and rules["answers"] == "price-taking" and rules["power"] == 1.0 else 2
    )


@dataclass(frozen=True, slots=True)
class MarketBidder:
    """A bidder that responds to posted prices.

    Attributes:
        me: this player's id.
        side: the player's true model as a consumer or supplier.
        conduct: the responses that it actually uses.
        taking: whether it takes prices as given.
        safeguarded: false under the rules of version 0.1.
    """

    me: AgentId
    side: Side
    conduct: Conduct
    taking: bool
    safeguarded: bool = False

    def wanted(self, price: float) -> float:
        """Return the amount that the player wants at this price."""
        return self.conduct.taking(price) if self.taking else self.conduct.answer(price)

    def next(self, bid: float, answer: Answer, *, first: bool, converged: bool = False) -> float:
        """Return the bid that yields the desired amount if the posted price clears the market."""
        amount = self.wanted(answer.price)
        if answer.weight:
            amount += answer.weight * (self.wanted(answer.lower) - amount)
        return max(0.0, self.side.bid(amount, self.side.market.total(answer.price)))

    def residual(self, bid: float, total: float, posted: float) -> float:
        """Return the distance between the amount that the bid gets and the one that the player wants."""
        side = self.side
        if self.safeguarded and not isinstance(self, SequentialBidder):
            wanted = side.amount(bid, side.market.total(posted))
        else:
            wanted = self.wanted(side.market.price(total))
        return abs(wanted - side.amount(bid, total))


class SequentialBidder(MarketBidder):
    """A bidder that plays a best response whenever it is its turn."""

    def next(self, bid: float, answer: Answer, *, first: bool, converged: bool = False) -> float:
        """Return the next bid. The opening bids trade half of the supply.

        A converged player keeps its bid, so the market does not move between convergence and the stop.
        """
        side = self.side
        if first:
            half = 0.5 * side.market.total(START * answer.price)
            return (
                half / answer.consumers
                if isinstance(side, Consumer)
                else half * side.capacity / side.market.supply
            )
        return bid if converged and self.safeguarded else self.move(bid, answer)

    def move(self, bid: float, answer: Answer) -> float:
        """Return the next bid of a player that has not converged."""
        return self.best(bid, answer) if answer.turn == self.me else bid

    def best(self, bid: float, answer: Answer) -> float:
        """Return the best response. A sole bidder has none, so it halves its bid, or reopens from 0."""
        best = self.conduct.best(max(0.0, answer.total - bid))
        if best is not None:
            return best
        return (0.5 * bid or self.next(bid, answer, first=True)) if self.safeguarded else bid


class DampedBidder(SequentialBidder):
    """A bidder that moves 2/N of the way to its best response in every round, for N players."""

    def move(self, bid: float, answer: Answer) -> float:
        """Return a damped step towards the best response. Full simultaneous steps would oscillate."""
        return bid + 2.0 / answer.players * (self.best(bid, answer) - bid)


DYNAMICS: Mapping[str, type[MarketBidder]] = {
    "posting": MarketBidder,
    "sequential": SequentialBidder,
    "damped": DampedBidder,
}


def bidder_of(rules: Mapping[str, Any], me: AgentId, side: Side, behave: Behave | None) -> MarketBidder:
    """Build the bidder for the dynamics that the rules select."""
    conduct = side if behave is None else behave(side)
    return DYNAMICS[rules["dynamics"]](
        me, side, conduct, rules["answers"] == "price-taking", rules.get("safeguarded", False)
    )
