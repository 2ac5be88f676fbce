"""What agents play where the resource is an agent, too: players bid, it answers with the sum of all bids.

A round of play is two messages on every link: bids one way, the answer the other way. The resource agent is
a participant and no coordinator: it posts a price, or says whose turn it is, and is told bids and nothing
else of what somebody wants. When to stop all find out together, by counters.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.proportional.bidding import CONSUMER, Answer, bidder_of, side_of
from vicinal.mechanisms.proportional.curves import build
from vicinal.mechanisms.proportional.market import LARGEST, Market, regret
from vicinal.mechanisms.proportional.posting import FalsePosition
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol.errors import TooFew
from vicinal.node.protocol.shapes import COUNT, TEXT, real, row, text

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.mechanisms.proportional.bidding import Behave
    from vicinal.node.protocol import Protocol
    from vicinal.node.protocol.part import AgentId, Part

RESOURCE = "resource"
# Everybody is a neighbour of the resource agent.
DIAMETER = 2
# A straight valuation turns the last bit of a price into R of an amount, and those of N players into N of a
# price. Below that players would never be at rest.
ROUNDING = 2.0**-50
_MONEY = real(0.0, LARGEST)
_INTRODUCTION = row(TEXT, _MONEY)
_ANSWER = row(_MONEY, COUNT, COUNT, _MONEY, text(0, 64))


@dataclass(frozen=True, slots=True)
class Traded:
    """What an agent knows at the end.

    Attributes:
        role: consumer, supplier or resource.
        allocation: what it gets or supplies, one number; 0 of the resource agent.
        price: money a unit. tax: what it pays; negative: is paid.
        bid: its last one that was answered. total: the sum of all bids then.
        regret: the most that another bid would pay it more while the others' stand; from its own numbers.
        agents: N, the resource agent included. diameter: 2. play_rounds: of bidding.
        satisfied: whether it was at rest when all stopped.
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


def proportional(part: Part, resume: Any = None, behave: Behave | None = None) -> Protocol:
    """The life of any agent of such a market.

    Args:
        part: its own.
        resume: never anything but None: there are no snapshots, since few rounds are replayed.
        behave: of a player that does not answer by the rule.
    """
    main = _resource(part) if part.utility["role"] == RESOURCE else _player(part, behave)
    return together(lambda _: main, lambda _: counters(DIAMETER))


def _player(part: Part, behave: Behave | None) -> Generator[Say, Heard, Traded]:
    rules, own, resource = part.contract, part.utility, part.contract["resource"]
    limit, tolerance = rules["stopping"].get("max_rounds"), rules["stopping"]["tolerance"]
    highest = build(own["valuation"]).slope(0.0) if own["role"] == CONSUMER else 0.0
    yield Say((own["role"], highest), kind="bids", accepts=is_silence)

    def accepts(body: Any, src: AgentId) -> bool:
        return src == resource and is_answer(body, src)

    if resource not in part.hears:
        raise TooFew(f"the resource agent {resource} is gone; nobody clears the market")
    bid, rounds, quiet, measured = 0.0, 0, False, None
    while True:
        heard = yield Say(None, kind="answers", accepts=accepts, report=quiet, record=measured)
        answer = Answer(*heard.said[resource])
        if not rounds:
            check(answer)
            side = side_of(own, Market(answer.suppliers, rules["power"]))
            bidder = bidder_of(rules, part.agent, side, behave)
        else:
            price, amount = side.market.price(answer.total), side.amount(bid, answer.total)
            residual = abs(bidder.wanted(price) - amount)
            # Amounts are as near to the equilibrium as all residuals come to: docs/two-sided-markets.md.
            finest = ROUNDING * answer.players * answer.suppliers
            quiet = residual <= max(tolerance / (answer.players + 1), finest)
            tax = side.tax(amount, price)
            measured = {"allocation": amount, "price": price, "tax": tax, "residual": residual}
        if heard.verdict is not None or rounds == limit:
            break
        following = bidder.next(bid, answer, first=not rounds)
        heard = yield Say(following, kind="bids", accepts=is_silence, report=quiet)
        if heard.verdict is not None:
            break  # nobody answers this bid, so it does not count
        bid, rounds = following, rounds + 1
    return Traded(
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
        satisfied=quiet,
    )


def _resource(part: Part) -> Generator[Say, Heard, Traded]:
    rules = part.contract
    limit, tolerance = rules["stopping"].get("max_rounds"), rules["stopping"]["tolerance"]
    heard = yield Say(None, kind="bids", accepts=is_introduction)
    players = sorted(heard.said, key=lambda i: (heard.said[i][0], i))  # consumers first, then suppliers
    suppliers = sum(role != CONSUMER for role, _ in heard.said.values())
    highest = max((price for _, price in heard.said.values()), default=0.0)
    posting = FalsePosition(highest) if rules["dynamics"] == "posting" and highest > 0.0 else None
    total, rounds, quiet, measured = 0.0, 0, False, None
    while True:
        price = posting.price if posting is not None else highest
        turn = players[(rounds - 1) % len(players)] if players and rounds else ""
        answer = Answer(total, len(players) - suppliers, suppliers, price, turn)
        heard = yield Say(tuple(answer), kind="answers", accepts=is_silence, report=quiet, record=measured)
        if not rounds:
            check(answer)
            market = Market(suppliers, rules["power"])
        if heard.verdict is not None or rounds == limit:
            break
        heard = yield Say(None, kind="bids", accepts=is_money, report=quiet)
        if heard.verdict is not None:
            break
        total, rounds = math.fsum(heard.said.values()), rounds + 1
        measured = {"price": market.price(total)}
        if posting is None:
            quiet = True
        else:
            # What all want at the posted price, less what they offer, follows from the sum of bids.
            posting.hear(suppliers * (total / market.total(price) - 1.0))
            quiet = posting.step <= tolerance
            measured["posted"], measured["residual"] = price, min(posting.step, 1.0)
    return Traded(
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
        satisfied=quiet,
    )


def check(answer: Answer) -> None:
    """All find out in the same round whether those that are there can trade."""
    if answer.suppliers < 2:
        left = "one" if answer.suppliers else "no"
        raise TooFew(f"{left} supplier; the market needs 2: one alone would raise his bid for ever")
    if answer.consumers < 1:
        raise TooFew("no consumer; the market needs at least 1")


def is_silence(body: Any, src: AgentId) -> bool:
    """Whether nothing is said."""
    return body is None


def is_money(body: Any, src: AgentId) -> bool:
    """Whether it is an amount of money that may be bid."""
    return _MONEY(body)


def is_introduction(body: Any, src: AgentId) -> bool:
    """Whether a player says who it is: a consumer also what she would pay at most for a first unit."""
    return _INTRODUCTION(body) and body[0] == ("consumer" if body[1] else "supplier")


def is_answer(body: Any, src: AgentId) -> bool:
    """Whether it is what a resource agent says."""
    return _ANSWER(body)
