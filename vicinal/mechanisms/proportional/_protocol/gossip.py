"""The market protocol in which no single agent collects the bids. Players sum their bids by exchanging
messages with their neighbours.

Every player runs the price search on bit-identical inputs, so all arrive at the same price independently. The
sum of bids is computed either by gossip averaging or exactly, over a spanning tree that the players elect.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.proportional._protocol.agent import MarketResult, check_enough_players
from vicinal.mechanisms.proportional._protocol.bidding import (
    PRICE_ROUNDING,
    SUPPLIER,
    MarketReply,
    build_bidder,
    build_player,
    minimum_suppliers,
)
from vicinal.mechanisms.proportional._protocol.clearing import ClearingState
from vicinal.mechanisms.proportional._protocol.curves import build_curve
from vicinal.mechanisms.proportional._protocol.market import MAX_MONEY, MarketParameters, regret_of_bid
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
    part: AgentConfig, resume: object = None, behave: ResponsesFactory | None = None
) -> Protocol:
    """Run one consumer or supplier in a market whose players sum their bids among themselves.

    Args:
        part: the agent's configuration.
        resume: always None, because the protocol takes no snapshots.
        behave: replaces the truthful responses of a deviating player.
    """
    rules, private_input = market_rules(part), market_input(part)
    limit, tolerance = rules["stopping"].get("max_rounds"), rules["stopping"]["tolerance"]
    routes = yield from survey(part.agent)
    players = len(routes.agents)
    if players <= minimum_suppliers(rules):
        raise ComponentTooSmall(f"{players} players; the market needs at least 3: a consumer and 2 suppliers")
    opening = yield from _agree_on_market(part, routes)
    check_enough_players(opening, minimum_suppliers(rules))
    market = opening.market(rules["power"])
    player = build_player(private_input, market)
    bidder = build_bidder(rules, part.agent, player, behave)
    accuracy = min(1.0, tolerance * opening.smallest / (4.0 * players * market.supply))
    aggregator = _BidAggregator(part, routes, market, accuracy)
    noise = PRICE_ROUNDING if rules["sums"] == "tree" else max(accuracy, MIN_GOSSIP_ERROR)
    clearing = ClearingState(rules, opening, routes.agents, noise)
    bid = 0.0
    rounds = 0
    has_converged = False
    measurements = dict[str, float]()
    while True:
        posted = price_estimate = clearing.answer.price
        bid = bidder.next_bid(bid, clearing.answer, first=not rounds, converged=has_converged)
        if bidder.safeguarded and clearing.search is None and rules["sums"] == "gossip":
            # Gossip needs an estimate of the price to decide how accurately to sum the bids. Best-response
            # dynamics post no price, so estimate the price from the largest bid.
            (largest,) = yield from maximum((bid,), routes.diameter)
            price_estimate = market.price(largest)
        total, unconverged = yield from aggregator.sum_bids(
            bid, float(not has_converged), price_estimate, measurements
        )
        clearing.update(total)
        price = market.price(total)
        amount = player.amount(bid, total)
        rounds = rounds + 1
        residual = bidder.residual(bid, total, posted)
        # Normally a player counts as converged only if it trades nearly the amount that it wants. Skip that
        # test when ``ClearingPriceSearch`` sets the price. The search converges only when excess demand is
        # small, and then every player already trades nearly what it wants.
        bounded = bidder.safeguarded and clearing.search is not None
        has_converged = clearing.converged and (bounded or residual <= opening.amount_tolerance(tolerance))
        tax = player.tax(amount, price)
        measurements = {"allocation": amount, "price": price, "tax": tax, "residual": residual, "bid": bid}
        # Stop if every player had converged in the previous round (``unconverged`` is 0). Converged players
        # keep their bids, so the outcome has not changed since.
        if not unconverged or rounds == limit or clearing.answer.stalled:
            break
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
    private_input, safeguarded = market_input(config), market_rules(config).get("safeguarded", False)
    sells = private_input["role"] == SUPPLIER
    value = 0.0 if sells else build_curve(private_input["valuation"]).slope(0.0)
    capacity, width = private_input.get("capacity", 1.0) if sells else 0.0, 2 if safeguarded else 1
    extremes = yield from maximum((value, -(capacity or MAX_MONEY))[:width], routes.diameter)
    sums = (yield from tree_sum(config.agent, (float(sells), capacity)[:width])).total
    suppliers = round(sums[0])
    reply = MarketReply(0.0, len(routes.agents) - suppliers, suppliers, extremes[0], "")
    return reply._replace(capacity=sums[1], smallest=-extremes[1]) if safeguarded else reply


class _BidAggregator:
    """The distributed summation of bids, which gives every player a bit-identical total.

    Args:
        config: the agent's configuration.
        routes: the result of discovery.
        market: the public parameters.
        accuracy: the relative accuracy of the sum.
    """

    def __init__(
        self, config: AgentConfig, routes: Routes, market: MarketParameters, accuracy: float
    ) -> None:
        self._config = config
        self._routes = routes
        self._market = market
        self._accuracy = max(accuracy, MIN_GOSSIP_ERROR)
        self._exactly = market_rules(config)["sums"] == "tree"
        self._sells = float(market_input(config)["role"] == SUPPLIER)

    def sum_bids(
        self, bid: float, unconverged: float, price: float, measurements: Mapping[str, float]
    ) -> Generator[Say, Heard, tuple[float, float]]:
        """Return the sum of all bids, and a number that is positive if any player has not converged.

        Args:
            bid: this player's bid.
            unconverged: 1 if this player has not converged, otherwise 0.
            price: an estimate of the market price, which sets the scale of the accuracy.
            measurements: measurements to record with the first message.
        """
        if self._exactly:
            gathered = yield from _with_measurements(
                tree_sum(self._config.agent, (bid, unconverged)), measurements
            )
            return gathered.total[0], gathered.total[1]
        # Gossip computes (sum of bids) / (sum of weights). Giving suppliers weight 1 and consumers weight 0
        # makes this the sum of bids per supplier.
        tolerance = self._accuracy * self._market.total_bid_at(price) / self._market.suppliers
        averaged = yield from _with_measurements(
            together(
                lambda _: ratio(bid, self._config.hears, self._sells),
                lambda _: windows(self._routes.diameter, tolerance),
            ),
            measurements,
        )
        estimate = averaged.estimate or 0.0
        unit, any_unconverged = yield from maximum((estimate, unconverged), self._routes.diameter)
        return self._market.suppliers * unit, any_unconverged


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
