"""What agents play where the resource is an agent, too: players bid, it answers with the sum of all bids.

A round of play is two messages on every link: bids one way, the answer the other way. The resource agent is
a participant and no coordinator: it posts a price, or says whose turn it is, and is told bids and nothing
else of what somebody wants. When to stop all find out together, by counters.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.proportional._clearing import Clearing
from vicinal.mechanisms.proportional.bidding import (
    CONSUMER,
    SUPPLIER,
    Answer,
    bidder_of,
    fewest_suppliers,
    side_of,
)
from vicinal.mechanisms.proportional.curves import build
from vicinal.mechanisms.proportional.market import LARGEST, regret
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol.errors import TooFew
from vicinal.node.protocol.shapes import COUNT, POSITIVE, TEXT, optional, real, row, text

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable

    from vicinal.mechanisms.proportional.bidding import Behave
    from vicinal.node.protocol import Protocol
    from vicinal.node.protocol.part import AgentConfig, AgentId

RESOURCE = "resource"
# Everybody is a neighbour of the resource agent.
DIAMETER = 2
_MONEY = real(0.0, LARGEST)
_INTRODUCTION = row(TEXT, _MONEY)
_REQUIRED = (_MONEY, COUNT, COUNT, _MONEY, text(0, 64))
_ANSWER = row(*_REQUIRED)
_FULL_ANSWER = row(*_REQUIRED, optional(POSITIVE), POSITIVE, _MONEY, real(0.0, 1.0), text(0, 200))


@dataclass(frozen=True, slots=True)
class MarketResult:
    """What an agent knows at the end.

    Attributes:
        role: consumer, supplier or resource.
        allocation: what it gets or supplies, one number; 0 of the resource agent.
        price: money a unit. tax: what it pays; negative: is paid.
        bid: its last one that was answered. total: the sum of all bids then.
        regret: the most that another bid would pay it more while the others' stand; from its own numbers.
        agents: N, the resource agent included. diameter: 2. play_rounds: of bidding.
        satisfied: whether it was at rest when all stopped.
        stalled: why play ended without convergence, if it made no more progress.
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


def proportional(part: AgentConfig, resume: Any = None, behave: Behave | None = None) -> Protocol:
    """The life of any agent of such a market.

    Args:
        part: its own.
        resume: never anything but None: there are no snapshots, since few rounds are replayed.
        behave: of a player that does not answer by the rule.
    """
    main = _resource(part) if part.private["role"] == RESOURCE else _player(part, behave)
    return together(lambda _: main, lambda _: counters(DIAMETER))


def _player(part: AgentConfig, behave: Behave | None) -> Generator[Say, Heard, MarketResult]:
    rules, own, resource = part.rules, part.private, part.rules["resource"]
    limit, tolerance = rules["stopping"].get("max_rounds"), rules["stopping"]["tolerance"]
    announced = build(own["valuation"]).slope(0.0) if own["role"] == CONSUMER else own.get("capacity", 0.0)
    yield Say((own["role"], announced), kind="bids", accepts=is_silence)

    def accepts(body: Any, src: AgentId) -> bool:
        return src == resource and is_answer(body, src)

    if resource not in part.in_neighbours:
        raise TooFew(f"the resource agent {resource} is gone, so the market cannot clear")
    bid, posted, rounds, quiet, measured = 0.0, 0.0, 0, False, None
    while True:
        heard = yield Say(None, kind="answers", accepts=accepts, report=quiet, record=measured)
        answer = Answer(*heard.messages[resource])
        if not rounds:
            check(answer, fewest_suppliers(rules))
            side = side_of(own, answer.market(rules["power"]))
            bidder = bidder_of(rules, part.agent, side, behave)
        else:
            price, amount = side.market.price(answer.total), side.amount(bid, answer.total)
            residual = bidder.residual(bid, answer.total, posted)
            quiet = residual <= answer.accuracy(tolerance)
            tax = side.tax(amount, price)
            measured = {"allocation": amount, "price": price, "tax": tax, "residual": residual}
        if heard.decision is not None or rounds == limit or answer.stalled:
            break
        following = bidder.next(bid, answer, first=not rounds, converged=quiet)
        heard = yield Say(following, kind="bids", accepts=is_silence, report=quiet)
        if heard.decision is not None:
            break  # nobody answers this bid, so it does not count
        bid, posted, rounds = following, answer.price, rounds + 1
    return MarketResult(
        role=own["role"],
        allocation=(amount,),
        price=price,
        tax=tax,
        bid=bid,
        total=answer.total,
        regret=regret(side, bid, answer.total - bid),
        agents=answer.players + 1,
        diameter=DIAMETER,
        play_rounds=rounds,
        satisfied=quiet and not answer.stalled,
        stalled=answer.stalled or None,
    )


def _resource(part: AgentConfig) -> Generator[Say, Heard, MarketResult]:
    rules = part.rules
    limit = rules["stopping"].get("max_rounds")
    heard = yield Say(None, kind="bids", accepts=is_introduction)
    players = sorted(
        heard.messages, key=lambda i: (heard.messages[i][0], i)
    )  # consumers first, then suppliers
    clearing = Clearing(rules, opening_answer(heard.messages.values()), players)
    market, rounds, quiet, measured = clearing.market, 0, False, None
    while True:
        answer = clearing.answer
        heard = yield Say(answer.message(), kind="answers", accepts=is_silence, report=quiet, record=measured)
        if not rounds:
            check(answer, fewest_suppliers(rules))
        if heard.decision is not None or rounds == limit or answer.stalled:
            break
        heard = yield Say(None, kind="bids", accepts=is_money, report=quiet)
        if heard.decision is not None:
            break
        total, rounds = math.fsum(heard.messages.values()), rounds + 1
        clearing.update(total)
        quiet, measured = clearing.converged, {"price": market.price(total)}
        if clearing.search is not None:
            measured["posted"], measured["residual"] = answer.price, min(clearing.search.step, 1.0)
    return MarketResult(
        role=RESOURCE,
        allocation=(0.0,),
        price=market.price(answer.total),
        tax=0.0,
        bid=0.0,
        total=answer.total,
        regret=0.0,
        agents=len(players) + 1,
        diameter=DIAMETER,
        play_rounds=rounds,
        satisfied=quiet and not answer.stalled,
        stalled=answer.stalled or None,
    )


def opening_answer(introductions: Iterable[tuple[str, float]]) -> Answer:
    """Summarise the players' introductions. The price is the largest marginal value."""
    announced = list(introductions)
    values = [number for role, number in announced if role == CONSUMER]
    capacities = [number or 1.0 for role, number in announced if role == SUPPLIER]
    answer = Answer(0.0, len(values), len(capacities), max(values, default=0.0), "")
    if all(capacity == 1.0 for capacity in capacities):
        return answer
    return answer._replace(capacity=math.fsum(capacities), smallest=min(capacities))


def check(answer: Answer, fewest: int = 2) -> None:
    """All find out in the same round whether those that are there can trade."""
    if answer.suppliers < fewest:
        left = "one" if answer.suppliers else "no"
        raise TooFew(f"{left} supplier; the market needs 2: a monopolist would raise its bid without limit")
    if answer.consumers < 1:
        raise TooFew("no consumer; the market needs at least 1")


def is_silence(body: Any, src: AgentId) -> bool:
    """Whether nothing is said."""
    return body is None


def is_money(body: Any, src: AgentId) -> bool:
    """Whether it is an amount of money that may be bid."""
    return _MONEY(body)


def is_introduction(body: Any, src: AgentId) -> bool:
    """Whether it is a role and a number: a consumer's largest marginal value, or a supplier's capacity, where
    0 stands for the default of one unit."""
    return _INTRODUCTION(body) and body[0] in (CONSUMER, SUPPLIER)


def is_answer(body: Any, src: AgentId) -> bool:
    """Whether it is what a resource agent says."""
    return _ANSWER(body) or _FULL_ANSWER(body)
