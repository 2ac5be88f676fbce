"""The market protocol in which no single agent collects the bids. Players sum their bids by exchanging
messages with their neighbours.

Every player runs the price search on bit-identical inputs, so all arrive at the same price independently. The
sum of bids is computed either by gossip averaging or exactly, over a spanning tree that the players elect.
"""

from collections.abc import Generator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import format_count
from vicinal.mechanisms.proportional._protocol.agent import MarketResult, check_enough_players
from vicinal.mechanisms.proportional._protocol.bidding import (
    MAX_SCALE_PER_TRADE,
    PRICE_ROUNDING,
    SUPPLIER,
    MarketReply,
    build_bidder,
    build_player,
    minimum_suppliers,
    resolve_small_trades,
)
from vicinal.mechanisms.proportional._protocol.clearing import ClearingState
from vicinal.mechanisms.proportional._protocol.curves import build_curve
from vicinal.mechanisms.proportional._protocol.market import MAX_MONEY, regret_of_bid
from vicinal.mechanisms.proportional._protocol.schema import market_input, market_rules
from vicinal.node.consensus.extremes import maximum
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.windows import windows
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol.errors import ComponentTooSmall

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.bidding import ResponsesFactory
    from vicinal.node.protocol import Protocol
    from vicinal.node.protocol.agent_config import AgentConfig
    from vicinal.node.protocol.routes import Routes

# The smallest relative error that gossip averaging can reach, given rounding in the transmitted sums.
MIN_GOSSIP_ERROR = 1e-12


def run_gossip_player(
    config: AgentConfig, resume: object = None, behave: ResponsesFactory | None = None
) -> Protocol:
    """Run one consumer or supplier in a market whose players sum their bids among themselves.

    Args:
        config: the agent's configuration.
        resume: always None, because the protocol takes no snapshots.
        behave: replaces the truthful responses of a deviating player.
    """
    rules, private_input = market_rules(config), market_input(config)
    limit, tolerance = rules["stopping"].get("max_rounds"), rules["stopping"]["tolerance"]
    routes = yield from survey(config.agent)
    players = len(routes.agents)
    if players <= minimum_suppliers(rules):
        raise ComponentTooSmall(
            f"{format_count(players, 'player')}; the market needs at least 3: a consumer and 2 suppliers"
        )
    opening = yield from _agree_on_market(config, routes)
    check_enough_players(opening, minimum_suppliers(rules))
    market = opening.market(rules["power"])
    player = build_player(private_input, market)
    bidder = build_bidder(rules, config.agent, player, behave)
    aggregator = _BidAggregator(config, routes, opening)
    clearing = ClearingState(rules, opening, routes.agents, aggregator.noise)
    bid = 0.0
    vote = 1.0
    rounds = 0
    has_converged = False
    measurements = dict[str, float]()
    while True:
        posted = price_estimate = clearing.answer.price
        bid = bidder.next_bid(bid, clearing.answer, first=not rounds, converged=has_converged)
        if clearing.search is None and rules["sums"] == "gossip":
            # Gossip needs an estimate of the price to decide how accurately to sum the bids. Best-response
            # dynamics post no price, so estimate the price from the largest bid.
            (largest,) = yield from maximum((bid,), routes.diameter)
            price_estimate = market.price(largest)
        total, votes = yield from aggregator.sum_bids(bid, vote, price_estimate, measurements)
        clearing.update(total)
        price = market.price(total)
        amount = player.amount(bid, total)
        rounds = rounds + 1
        residual = bidder.residual(bid, total, posted)
        # Normally a player counts as converged only if it trades nearly the amount that it wants. Skip that
        # test when ``ClearingPriceSearch`` sets the price. The search converges only when excess demand is
        # small, and then every player already trades nearly what it wants.
        bounded = clearing.search is not None
        has_converged = clearing.converged and (bounded or residual <= opening.amount_tolerance(tolerance))
        tax = player.tax(amount, price)
        measurements = {"allocation": amount, "price": price, "tax": tax, "residual": residual, "bid": bid}
        if votes < 0.0 and clearing.is_too_coarse_for(traded := aggregator.read_trade(votes)):
            aggregator = _BidAggregator(config, routes, opening._replace(smallest=traded))
            clearing.search_again(traded, aggregator.noise)
            bidder = build_bidder(rules, config.agent, resolve_small_trades(player, traded), behave)
            has_converged = False
        # Stop if every player had converged in the previous round. Converged players keep their bids, so the
        # outcome has not changed since.
        elif votes <= 0.0 or rounds == limit or clearing.answer.stalled:
            break
        vote = float(not has_converged)
        if has_converged and bounded:  # then all players have converged, so no vote is positive
            vote = aggregator.vote_on_trade(max(abs(amount), abs(clearing.excess)))
    return MarketResult(
        role=private_input["role"],
        allocation=(amount,),
        price=price,
        tax=tax,
        bid=bid,
        total=total,
        regret=regret_of_bid(player, bid, total - bid),
        agents=players,
        diameter=routes.diameter,
        play_rounds=rounds,
        satisfied=has_converged and not clearing.answer.stalled,
        stalled=clearing.answer.stalled or None,
    )


def _agree_on_market(config: AgentConfig, routes: Routes) -> Generator[Say, Heard, MarketReply]:
    """Agree on the number of suppliers, their capacities and the largest marginal value."""
    private_input = market_input(config)
    sells = private_input["role"] == SUPPLIER
    value = 0.0 if sells else build_curve(private_input["valuation"]).slope(0.0)
    capacity = private_input.get("capacity", 1.0) if sells else 0.0
    extremes = yield from maximum((value, -(capacity or MAX_MONEY)), routes.diameter)
    sums = (yield from tree_sum(config.agent, (float(sells), capacity))).total
    suppliers = round(sums[0])
    reply = MarketReply(0.0, len(routes.agents) - suppliers, suppliers, extremes[0], "")
    return reply._replace(capacity=sums[1], smallest=-extremes[1])


class _BidAggregator:
    """The distributed summation of bids, which gives every player a bit-identical total.

    Args:
        config: the agent's configuration.
        routes: the result of discovery.
        opening: the summary of the players' introductions.

    Attributes:
        noise: the relative error of a sum.
    """

    def __init__(self, config: AgentConfig, routes: Routes, opening: MarketReply) -> None:
        rules = market_rules(config)
        self._config = config
        self._routes = routes
        self._market = opening.market(rules["power"])
        tolerance = rules["stopping"]["tolerance"] * opening.smallest
        accuracy = min(1.0, tolerance / (4.0 * len(routes.agents) * self._market.supply))
        self._accuracy = max(accuracy, MIN_GOSSIP_ERROR)
        self._exactly = rules["sums"] == "tree"
        self._sells = float(market_input(config)["role"] == SUPPLIER)
        self._small_trade = opening.smallest / MAX_SCALE_PER_TRADE if rules.get("own_scales") else 0.0
        self.noise = PRICE_ROUNDING if self._exactly else self._accuracy

    def vote_on_trade(self, amount: float) -> float:
        """Return a converged player's vote: 0, or minus what its amount lacks to be worth the tolerance."""
        return min(0.0, amount - self._small_trade)

    def read_trade(self, votes: float) -> float:
        """Return the size of the trade, if all players have voted that their amounts are small."""
        return votes + self._small_trade * (len(self._routes.agents) if self._exactly else 1)

    def sum_bids(
        self, bid: float, vote: float, price: float, measurements: Mapping[str, float]
    ) -> Generator[Say, Heard, tuple[float, float]]:
        """Return the sum of all bids, and the sum or, with gossip, the maximum of all votes.

        Args:
            bid: this player's bid.
            vote: 1 if this player has not converged, and otherwise at most 0.
            price: an estimate of the market price, which sets the scale of the accuracy.
            measurements: measurements to record with the first message.
        """
        if self._exactly:
            gathered = yield from _with_measurements(tree_sum(self._config.agent, (bid, vote)), measurements)
            return gathered.total[0], gathered.total[1]
        # Gossip computes (sum of bids) / (sum of weights). Giving suppliers weight 1 and consumers weight 0
        # makes this the sum of bids per supplier.
        tolerance = self._accuracy * self._market.total_bid_at(price) / self._market.suppliers
        averaged = yield from _with_measurements(
            together(
                lambda _: ratio(bid, self._config.in_neighbours, self._sells),
                lambda _: windows(self._routes.diameter, tolerance),
            ),
            measurements,
        )
        estimate = averaged.estimate or 0.0
        unit, votes = yield from maximum((estimate, vote), self._routes.diameter)
        return self._market.suppliers * unit, votes


def _with_measurements(protocol: Protocol, measurements: Mapping[str, float]) -> Generator[Say, Heard, Any]:
    """Run a sub-protocol, but record ``measurements`` instead of the sub-protocol's own measurements.
    ``measurements`` is attached only to the first message.
    """
    say, pending_record = next(protocol), measurements or None
    while True:
        say.record, pending_record = pending_record, None
        heard = yield say
        try:
            say = protocol.send(heard)
        except StopIteration as stop:
            return stop.value
