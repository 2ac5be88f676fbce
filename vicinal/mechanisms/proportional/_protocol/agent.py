"""The market protocol in which one agent, the resource agent, collects all bids and replies with their sum.

A bidding round takes two messages per link: a bid and a reply. The resource agent is a participant, not a
coordinator. It posts a price or announces whose turn it is, and it sees bids but not the players' curves. All
agents decide together when to stop, using the ``counters`` protocol.
"""

import math
from collections.abc import Generator, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.proportional._protocol.bidding import (
    CONSUMER,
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
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.node.protocol.shapes import COUNT, POSITIVE, TEXT, optional, real, row, text

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.bidding import ResponsesFactory
    from vicinal.node.protocol import Protocol
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

RESOURCE = "resource"
# The diameter of the communication graph, which is a star around the agent that sums the bids.
STAR_DIAMETER = 2
_MONEY_SHAPE = real(0.0, MAX_MONEY)
_INTRODUCTION_SHAPE = row(TEXT, _MONEY_SHAPE)
_REQUIRED_REPLY_FIELDS = (_MONEY_SHAPE, COUNT, COUNT, _MONEY_SHAPE, text(0, 64))
_SHORT_REPLY_SHAPE = row(*_REQUIRED_REPLY_FIELDS)
_FULL_REPLY_SHAPE = row(
    *_REQUIRED_REPLY_FIELDS, optional(POSITIVE), POSITIVE, _MONEY_SHAPE, real(0.0, 1.0), text(0, 200)
)


@dataclass(frozen=True, slots=True)
class MarketResult:
    """One agent's result of a market.

    Attributes:
        role: consumer, supplier or resource.
        allocation: one number, the amount bought or supplied; 0 for the resource agent.
        price: money per unit.
        tax: the agent's payment; negative if it receives money.
        bid: the agent's last bid that received a reply.
        total: the sum of all bids in that round.
        regret: the gain from a best response to the others' bids, as computed by the agent.
        agents, diameter: the size and diameter of the graph, including any resource agent.
        play_rounds: the number of bidding rounds.
        satisfied: whether the agent had converged when the run stopped.
        stalled: the reason for giving up, if bidding stopped making progress.
    """

    role: str
    allocation: tuple[float, ...]
    price: float
    tax: float
    bid: float
    total: float
    regret: float
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    stalled: str | None = None


def market_protocol(
    config: AgentConfig, resume: object = None, behave: ResponsesFactory | None = None
) -> Protocol:
    """Return the protocol for the agent's role: a consumer, a supplier, or the resource agent that sums bids.

    Args:
        config: the agent's configuration.
        resume: always None. The protocol takes no snapshots, because its few rounds are cheap to replay.
        behave: replaces the truthful responses of a deviating player.
    """
    main = (
        _run_resource_agent(config)
        if market_input(config)["role"] == RESOURCE
        else _run_player(config, behave)
    )
    return together(lambda _: main, lambda _: counters(STAR_DIAMETER))


def _run_player(
    config: AgentConfig, responses_factory: ResponsesFactory | None
) -> Generator[Say, Heard, MarketResult]:
    rules = market_rules(config)
    private_input = market_input(config)
    resource = market_rules(config)["resource"]
    limit, tolerance = rules["stopping"].get("max_rounds"), rules["stopping"]["tolerance"]
    announced = (
        build_curve(private_input["valuation"]).slope(0.0)
        if private_input["role"] == CONSUMER
        else private_input.get("capacity", 0.0)
    )
    yield Say((private_input["role"], announced), kind="bids", accepts=is_empty_body)

    def accepts(body: object, src: AgentId) -> bool:
        return src == resource and is_valid_reply(body, src)

    if resource not in config.in_neighbours:
        raise ComponentTooSmall(f"the resource agent {resource} is gone, so the market cannot clear")
    bid = 0.0
    posted = 0.0
    rounds = 0
    has_converged = False
    measurements = None
    while True:
        heard = yield Say(None, kind="answers", accepts=accepts, report=has_converged, record=measurements)
        reply = MarketReply(*heard.messages[resource])
        if not rounds:
            check_enough_players(reply, minimum_suppliers(rules))
            player = build_player(private_input, reply.market(rules["power"]))
            bidder = build_bidder(rules, config.agent, player, responses_factory)
            scale = reply.smallest
        else:
            price, amount = player.market.price(reply.total), player.amount(bid, reply.total)
            residual = bidder.residual(bid, reply.total, posted)
            has_converged = residual <= reply.amount_tolerance(tolerance)
            tax = player.tax(amount, price)
            measurements = {
                "allocation": amount,
                "price": price,
                "tax": tax,
                "residual": residual,
                "bid": bid,
            }
        if heard.decision is not None or rounds == limit or reply.stalled:
            break
        if reply.smallest < scale:
            scale = reply.smallest
            bidder = build_bidder(rules, config.agent, resolve_small_trades(player, scale), responses_factory)
        next_bid = bidder.next_bid(bid, reply, first=not rounds, converged=has_converged)
        heard = yield Say(next_bid, kind="bids", accepts=is_empty_body, report=has_converged)
        if heard.decision is not None:
            break  # the run ends before this bid is answered, so the previous bid is the final one
        bid = next_bid
        posted = reply.price
        rounds = rounds + 1
    return MarketResult(
        role=private_input["role"],
        allocation=(amount,),
        price=price,
        tax=tax,
        bid=bid,
        total=reply.total,
        regret=regret_of_bid(player, bid, reply.total - bid),
        agents=reply.player_count + 1,
        diameter=STAR_DIAMETER,
        play_rounds=rounds,
        satisfied=has_converged and not reply.stalled,
        stalled=reply.stalled or None,
    )


def _run_resource_agent(config: AgentConfig) -> Generator[Say, Heard, MarketResult]:
    rules = market_rules(config)
    limit = rules["stopping"].get("max_rounds")
    heard = yield Say(None, kind="bids", accepts=is_valid_introduction)
    players = sorted(
        heard.messages, key=lambda i: (heard.messages[i][0], i)
    )  # consumers first, then suppliers
    consumers = [i for i in players if heard.messages[i][0] == CONSUMER]
    clearing = ClearingState(rules, build_opening_reply(heard.messages.values()), players)
    market = clearing.market
    rounds = 0
    has_converged = False
    measurements = None
    while True:
        reply = clearing.answer
        heard = yield Say(
            reply.to_message(),
            kind="answers",
            accepts=is_empty_body,
            report=has_converged,
            record=measurements,
        )
        if not rounds:
            check_enough_players(reply, minimum_suppliers(rules))
        if heard.decision is not None or rounds == limit or reply.stalled:
            break
        heard = yield Say(None, kind="bids", accepts=is_valid_bid, report=has_converged)
        if heard.decision is not None:
            break
        total, rounds = math.fsum(heard.messages.values()), rounds + 1
        clearing.update(total)
        if clearing.converged and total > 0.0:
            bought = market.supply * math.fsum(heard.messages[i] for i in consumers) / total
            if clearing.is_too_coarse_for(traded := max(bought, abs(clearing.excess))):
                clearing.search_again(traded)
        has_converged, measurements = clearing.converged, {"price": market.price(total)}
        if clearing.search is not None:
            measurements["posted"], measurements["residual"] = reply.price, min(clearing.search.step, 1.0)
    return MarketResult(
        role=RESOURCE,
        allocation=(0.0,),
        price=market.price(reply.total),
        tax=0.0,
        bid=0.0,
        total=reply.total,
        regret=0.0,
        agents=len(players) + 1,
        diameter=STAR_DIAMETER,
        play_rounds=rounds,
        satisfied=has_converged and not reply.stalled,
        stalled=reply.stalled or None,
    )


def build_opening_reply(introductions: Iterable[tuple[str, float]]) -> MarketReply:
    """Build the message that opens the bidding, from what the players announced about themselves.

    Each player announces its role, and its marginal value (consumers) or capacity (suppliers). The message's
    price is the largest of those marginal values.
    """
    announced = list(introductions)
    values = [number for role, number in announced if role == CONSUMER]
    capacities = [number or 1.0 for role, number in announced if role == SUPPLIER]
    reply = MarketReply(0.0, len(values), len(capacities), max(values, default=0.0), "")
    if all(capacity == 1.0 for capacity in capacities):
        return reply
    return reply._replace(capacity=math.fsum(capacities), smallest=min(capacities))


def check_enough_players(answer: MarketReply, fewest: int) -> None:
    """Raise ``ComponentTooSmall`` if the market has too few players to trade. Every agent detects this in the
    same round.
    """
    if answer.suppliers < fewest:
        count_word = "one" if answer.suppliers else "no"
        raise ComponentTooSmall(
            f"{count_word} supplier; the market needs 2: a monopolist would raise its bid without limit"
        )
    if answer.consumers < 1:
        raise ComponentTooSmall("no consumer; the market needs at least 1")


def is_empty_body(body: object, src: AgentId) -> bool:
    """Return whether the message body is empty."""
    return body is None


def is_valid_bid(body: object, src: AgentId) -> bool:
    """Return whether the message body is a valid bid."""
    return _MONEY_SHAPE(body)


def is_valid_introduction(body: Any, src: AgentId) -> bool:
    """Return whether the body is a valid first message from a player: its market role and a number.

    The number is a consumer's largest marginal value, or a supplier's capacity (0 means one unit).
    """
    return _INTRODUCTION_SHAPE(body) and body[0] in (CONSUMER, SUPPLIER)


def is_valid_reply(body: object, src: AgentId) -> bool:
    """Return whether the message body is a valid reply from the agent that sums the bids."""
    return _SHORT_REPLY_SHAPE(body) or _FULL_REPLY_SHAPE(body)
