"""Bidding dynamics: a player responds either to a posted price or to the sum of the other bids."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple, Protocol

from vicinal.mechanisms.proportional._protocol.curves import build_curve, resolve_small_amounts
from vicinal.mechanisms.proportional._protocol.market import Consumer, MarketParameters, Supplier

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.market import MarketPlayer
    from vicinal.mechanisms.proportional._protocol.schema import MarketInput, MarketRules
    from vicinal.node.protocol.agent_config import AgentId

CONSUMER = "consumer"
SUPPLIER = "supplier"
# The initial price of best-response dynamics, as a fraction of the consumers' largest marginal value.
START_PRICE_FRACTION = 0.3
# The relative rounding error of a price. With a linear valuation, it causes an error of (total capacity) *
# PRICE_ROUNDING in a player's traded amount. These errors add up over the players, so the convergence test
# must tolerate (number of players) * (total capacity) * PRICE_ROUNDING.
PRICE_ROUNDING = 2.0**-50
# The smallest allowed stopping tolerance. Below it, rounding errors keep players from ever converging.
MIN_TOLERANCE = 1e-12
# The tolerance is relative to the smallest capacity. If that is over this many times the amount traded, the
# players bid again, with the tolerance relative to that amount.
MAX_SCALE_PER_TRADE = 1000.0


class MarketReply(NamedTuple):
    """The reply to one round of bids. The agent that sums the bids sends it to every player.

    Attributes:
        total: the sum of the bids just received.
        consumers, suppliers: the number of players in each role.
        price: the posted price, or the largest marginal value if no prices are posted.
        turn: the next player to bid under sequential dynamics.
        capacity, smallest: the suppliers' total capacity (None: one unit each), and the smallest one.
            The tolerance is relative to ``smallest``, so a much smaller amount traded takes its place.
        lower, weight: players mix in their amount at this lower price with this weight; see
            ``ClearingPriceSearch``.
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

    def to_message(self) -> tuple[object, ...]:
        """Return this reply as a message body. The optional fields are omitted if all have their defaults."""
        return self[:5] if self == MarketReply(*self[:5]) else tuple(self)

    def market(self, power: float = 1.0) -> MarketParameters:
        """Return the public description of the market."""
        return MarketParameters(self.suppliers, power, self.capacity)

    def amount_tolerance(self, tolerance: float) -> float:
        """Return the convergence tolerance: the largest allowed gap between what a player trades and what it
        wants to trade.

        The players' gaps add up to the excess demand. That is monotone in the price, so it bounds the error
        of every amount.
        """
        finest = PRICE_ROUNDING * self.player_count * self.market().supply
        return max(tolerance * self.smallest / (self.player_count + 1), finest)

    @property
    def player_count(self) -> int:
        """The number of consumers and suppliers together."""
        return self.consumers + self.suppliers

    @property
    def can_trade(self) -> bool:
        """Whether trade is possible, which takes at least one consumer and two suppliers. A single supplier
        would raise its bid without limit.
        """
        return self.consumers >= 1 and self.suppliers >= 2


class PlayerResponses(Protocol):
    """The interface through which a player responds to prices and bids. ``Consumer`` and ``Supplier``
    implement it truthfully.
    """

    def strategic_amount(self, price: float) -> float:
        """Return how much the player wants to trade at a price, allowing for its own influence on
        that price.
        """

    def price_taking_amount(self, price: float) -> float:
        """Return how much the player wants to trade at a price that it takes as given."""

    def best_bid(self, others: float) -> float | None:
        """Return the best response to the sum of the other players' bids."""


type ResponsesFactory = Callable[["MarketPlayer"], PlayerResponses]


def build_player(private: MarketInput, market: MarketParameters) -> MarketPlayer:
    """Build a player's ``Consumer`` or ``Supplier`` from its private input."""
    if private["role"] == CONSUMER:
        return Consumer(market, build_curve(private["valuation"]))
    return Supplier(market, build_curve(private["cost"]), private.get("capacity", 1.0))


def resolve_small_trades(player: MarketPlayer, scale: float) -> MarketPlayer:
    """Return the player for a market whose trades are of the size ``scale``, far below its capacities."""
    return replace(player, curve=resolve_small_amounts(player.curve, scale))


def minimum_suppliers(rules: MarketRules) -> int:
    """Return the minimum number of suppliers that the market needs under these rules.

    This is 1 if the rules allow a price-taking monopolist. Otherwise it is 2, because a strategic monopolist
    has no best bid.
    """
    return 1 if rules["answers"] == "price-taking" and rules["power"] == 1.0 else 2


@dataclass(frozen=True, slots=True)
class MarketBidder:
    """A bidder that responds to posted prices.

    Attributes:
        me: this player's id.
        side: the player's true model as a consumer or supplier.
        conduct: the responses that it actually uses.
        taking: whether it takes prices as given.
    """

    me: AgentId
    side: MarketPlayer
    conduct: PlayerResponses
    taking: bool

    def desired_amount(self, price: float) -> float:
        """Return the amount that the player wants at this price."""
        return (
            self.conduct.price_taking_amount(price) if self.taking else self.conduct.strategic_amount(price)
        )

    def next_bid(self, bid: float, answer: MarketReply, *, first: bool, converged: bool = False) -> float:
        """Return the player's bid in response to the posted price. If that price clears the market, the bid
        buys or sells exactly the amount that the player wants.
        """
        amount = self.desired_amount(answer.price)
        if answer.weight:
            amount += answer.weight * (self.desired_amount(answer.lower) - amount)
        return max(0.0, self.side.bid(amount, self.side.market.total_bid_at(answer.price)))

    def residual(self, bid: float, total: float, posted: float) -> float:
        """Return the absolute difference between how much the player trades with ``bid`` and how much it
        wants to trade.
        """
        player = self.side
        if not isinstance(self, SequentialBidder):
            desired = player.amount(bid, player.market.total_bid_at(posted))
        else:
            desired = self.desired_amount(player.market.price(total))
        return abs(desired - player.amount(bid, total))


class SequentialBidder(MarketBidder):
    """A bidder that plays a best response whenever it is its turn."""

    def next_bid(self, bid: float, answer: MarketReply, *, first: bool, converged: bool = False) -> float:
        """Return this player's next bid. First-round bids are chosen so that half of the supply is traded.

        A converged player keeps its bid, so the market does not move between convergence and the stop.
        """
        player = self.side
        if first:
            half = 0.5 * player.market.total_bid_at(START_PRICE_FRACTION * answer.price)
            if isinstance(player, Consumer):
                return half / answer.consumers
            return half * player.capacity / player.market.supply
        return bid if converged else self.updated_bid(bid, answer)

    def updated_bid(self, bid: float, answer: MarketReply) -> float:
        """Return the best-response bid if it is this player's turn, and otherwise the unchanged bid."""
        return self.best_response_bid(bid, answer) if answer.turn == self.me else bid

    def best_response_bid(self, bid: float, answer: MarketReply) -> float:
        """Return the best response to the other players' bids.

        None exists if no other player bids. The player then halves its bid, or returns to its opening bid if
        its bid is 0.
        """
        best = self.conduct.best_bid(max(0.0, answer.total - bid))
        if best is not None:
            return best
        return 0.5 * bid or self.next_bid(bid, answer, first=True)


class DampedBidder(SequentialBidder):
    """A bidder that moves 2/N of the way to its best response in every round, for N players."""

    def updated_bid(self, bid: float, answer: MarketReply) -> float:
        """Return a bid partway to the best response. Bids would oscillate if all players moved all
        the way.
        """
        return bid + 2.0 / answer.player_count * (self.best_response_bid(bid, answer) - bid)


BIDDER_CLASSES: Mapping[str, type[MarketBidder]] = {
    "posting": MarketBidder,
    "sequential": SequentialBidder,
    "damped": DampedBidder,
}


def build_bidder(
    rules: MarketRules, me: AgentId, side: MarketPlayer, behave: ResponsesFactory | None
) -> MarketBidder:
    """Build the bidder for the dynamics that the rules select."""
    responses = side if behave is None else behave(side)
    return BIDDER_CLASSES[rules["dynamics"]](me, side, responses, rules["answers"] == "price-taking")
