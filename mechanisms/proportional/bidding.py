"""How a player answers what the resource agent says: to a posted price, or by a best bid."""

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
# Bids only: where the price starts, as a part of the highest that anybody would pay for a first unit.
START = 0.3
# A straight valuation turns the last bit of a price into K of an amount, and those of N players into N of a
# price. Below that players would never be at rest.
ROUNDING = 2.0**-50


class Answer(NamedTuple):
    """What the resource agent says in every round.

    Attributes:
        total: the sum of the bids just heard.
        consumers, suppliers: how many there are.
        price: the posted one; without posting the highest that anybody would pay for a first unit.
        turn: whose turn it is, where players bid one after the other.
        capacity, smallest: the suppliers' total capacity (None: one unit each), and the smallest one.
        lower, weight: players mix in their amount at this lower price with this weight; see ``PriceSearch``.
        stalled: why play ends without convergence; empty while it goes on.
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
        """All."""
        return self.consumers + self.suppliers

    @property
    def trades(self) -> bool:
        """Whether those that are there can make a market: one supplier alone would raise his bid for ever."""
        return self.consumers >= 1 and self.suppliers >= 2


class Conduct(Protocol):
    """What a player wants. ``Consumer`` and ``Supplier`` are what the rule asks for."""

    def answer(self, price: float) -> float:
        """The amount at a price that it knows to influence."""
        ...

    def taking(self, price: float) -> float:
        """The amount at a price that it takes as given."""
        ...

    def best(self, others: float) -> float | None:
        """The bid against the sum of the others'."""
        ...


Behave = Callable[["Side"], Conduct]


def side_of(own: Mapping[str, Any], market: Market) -> Side:
    """A player's side of the market, from what it alone is told."""
    if own["role"] == CONSUMER:
        return Consumer(market, build(own["valuation"]))
    return Supplier(market, build(own["cost"]), own.get("capacity", 1.0))


def fewest_suppliers(rules: Mapping[str, Any]) -> int:
    """Return how many suppliers the market needs. A strategic monopolist would raise his bid for ever."""
    return (
        1 if rules.get("safeguarded") and rules["answers"] == "price-taking" and rules["power"] == 1.0 else 2
    )


@dataclass(frozen=True, slots=True)
class MarketBidder:
    """Answers posted prices.

    Attributes:
        me: the own id.
        side: of the market.
        conduct: what it wants.
        taking: whether it takes prices as given.
        safeguarded: false under the rules of version 0.1.
    """

    me: AgentId
    side: Side
    conduct: Conduct
    taking: bool
    safeguarded: bool = False

    def wanted(self, price: float) -> float:
        """The amount at a price."""
        return self.conduct.taking(price) if self.taking else self.conduct.answer(price)

    def next(self, bid: float, answer: Answer, *, first: bool, converged: bool = False) -> float:
        """The bid that gets the amount that is wanted, if the posted price clears the market."""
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
    """The best bid against the others', whenever it is this player's turn."""

    def next(self, bid: float, answer: Answer, *, first: bool, converged: bool = False) -> float:
        """All begin with half of the supply traded. A converged player keeps its bid, so that the market
        stands still between the round in which all have converged and the one in which they stop."""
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
        """Whoever bids alone has no best bid. It halves its bid, or opens the market again if that is 0."""
        best = self.conduct.best(max(0.0, answer.total - bid))
        if best is not None:
            return best
        return (0.5 * bid or self.next(bid, answer, first=True)) if self.safeguarded else bid


class DampedBidder(SequentialBidder):
    """All at once, each the part 2/(Q+R) of the way to its best bid."""

    def move(self, bid: float, answer: Answer) -> float:
        """Undamped ones oscillate."""
        return bid + 2.0 / answer.players * (self.best(bid, answer) - bid)


DYNAMICS: Mapping[str, type[MarketBidder]] = {
    "posting": MarketBidder,
    "sequential": SequentialBidder,
    "damped": DampedBidder,
}


def bidder_of(rules: Mapping[str, Any], me: AgentId, side: Side, behave: Behave | None) -> MarketBidder:
    """How a player bids by these rules."""
    conduct = side if behave is None else behave(side)
    return DYNAMICS[rules["dynamics"]](
        me, side, conduct, rules["answers"] == "price-taking", rules.get("safeguarded", False)
    )
