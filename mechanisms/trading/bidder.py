"""An agent in play: what it bids on its links, what it gets, and whether it could gain by other bids."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.mechanisms.trading.bids import (
    TOKEN,
    Costs,
    Offer,
    affordable,
    best_response,
    most,
    raised,
    share,
    split,
)
from vicinal.mechanisms.trading.strategies import claimed
from vicinal.node.protocol.shapes import AMOUNT, FLAG, POSITIVE, TEXT, many, row

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol.part import AgentConfig

# Next price, price paid, the bids below the highest as one, supply, whether all had what they asked for free.
Grant = tuple[float, float, float, float, bool]
_GRANTS = many(row(TEXT, AMOUNT, AMOUNT, AMOUNT, POSITIVE, FLAG))


class _Round(NamedTuple):
    """A round of bids, and what the links said to them.

    Attributes:
        costs: of the bids.
        got: link -> what a positive bid got there; None for beta, where that is known a round later.
        offers: the links as they are beside the others' bids.
        price: what a unit of all links together costs: the sum of their prices.
    """

    costs: Costs
    got: Mapping[str, float | None]
    offers: Mapping[str, Offer]
    price: float

    @property
    def claim(self) -> float:
        """What can be used of a link that is free: the least that the money gets elsewhere."""
        paid = [amount for amount in self.got.values() if amount is not None]
        if not paid:
            return 0.0
        return min([*paid, *(self.offers[j].supply for j, amount in self.got.items() if amount is None)])


class LinkBidder:
    """One agent's bids, round by round.

    Attributes:
        allocation, costs: of the round before the last, which is known now.
        could: the most that other bids would have got then. regret: how much more, relative to the amount;
            None if there was none.
        satisfied: whether that round could be the outcome, as far as this agent can tell.
    """

    def __init__(self, part: AgentConfig, strategy: Strategy | None = None) -> None:
        own, rules = part.private, part.rules
        self._power, self._best = 1.0 - rules["rho"], rules["response"] == "best"
        self._tolerance = rules["stopping"]["tolerance"]
        self._needs = tuple(own["needs"])
        played = claimed(own, strategy)
        # A link whose holder is gone carries nothing, and whoever needs it has no use for the others either.
        there = all(holder in (part.agent, *part.in_neighbours) for holder in played.values())
        self._links: dict[str, str] = dict(sorted(played.items())) if there else {}
        self._costs: Costs = _opening(self._links, own.get("opening", {}), self._power)
        given = own.get("coefficients", {})
        self._coefficients = {j: given.get(j, 1.0) for j in self._links} if "coefficients" in rules else {}
        self._amount = 1.0
        self._last: _Round | None = None
        self.allocation: tuple[float, ...] = (0.0,) if self._needs or "idle" in own else ()
        self.costs: Costs = {}
        self.could, self.satisfied = 0.0, not self._links
        self.regret: float | None = 0.0

    @property
    def state(self) -> tuple[Any, ...]:
        """All that changes, as plain values; it may be set."""
        closed = self.allocation, self.costs, self.could, self.satisfied, self.regret
        return self._costs, self._amount, self._last, closed

    @state.setter
    def state(self, state: tuple[Any, ...]) -> None:
        self._costs, self._amount, last, closed = state
        self.allocation, self.costs, self.could, self.satisfied, self.regret = closed
        if last is not None:
            costs, got, offers, price = last
            last = _Round(costs, got, {j: Offer(*offer) for j, offer in offers.items()}, price)
        self._last = last

    def bids(self) -> dict[str, tuple[tuple[Any, ...], ...]]:
        """Holder -> what it is told: link, cost, affordable amount, weight, what came of the last bids."""
        said: dict[str, tuple[tuple[Any, ...], ...]] = {}
        claim = self._last.claim if self._last is not None else 0.0
        for link, holder in self._links.items():
            cost = self._costs[link]
            weight = 0.5 * (min(cost or 0.0, 1.0) + 1.0 / len(self._links))
            coefficient = (self._coefficients[link],) if self._coefficients else ()
            said[holder] = (*said.get(holder, ()), (link, cost, self._amount, weight, claim, *coefficient))
        return said

    def _position(self) -> tuple[float, ...]:
        """Return the costs of the current bids, for stall detection."""
        return tuple(cost or 0.0 for cost in self._costs.values())

    def accepts(self, body: Any, src: str) -> bool:
        """Whether a neighbour says well-formed prices: of all links that this agent wants of it, and of none
        that somebody else holds."""
        if not _GRANTS(body) or any(self._links.get(grant[0], src) != src for grant in body):
            return False
        return {link for link, holder in self._links.items() if holder == src} <= {grant[0] for grant in body}

    def hear(self, said: Mapping[str, Any]) -> None:
        """Take the links' answers: close the last round, see what comes of this one, and bid again."""
        if not self._links:
            return
        grants = {name: rest for own in said.values() for name, *rest in own if name in self._links}
        for j, need in self._coefficients.items():  # from here on, all amounts count jobs
            price, paid, others, supply, fits = grants[j]
            grants[j] = [
                need * price,
                need * paid,
                others * raised(need, 1.0 - self._power),
                supply / need,
                fits,
            ]
        if self._last is not None:
            self._close(self._last, all(grants[j][4] for j, cost in self._last.costs.items() if cost is None))
        self._last = self._seen(grants)
        prices = {j: grants[j][0] for j in self._links}
        if not any(prices.values()):  # no honest links say so
            prices = dict.fromkeys(prices, 1.0)
        if self._best:
            self._approach(prices)
        else:
            self._costs, self._amount = split(prices), affordable(prices.values(), self._power)

    def _seen(self, grants: Mapping[str, Any]) -> _Round:
        got: dict[str, float | None] = {}
        offers = {}
        for j, cost in self._costs.items():
            _, paid, rest, supply, _ = grants[j]
            mine = share(cost, paid, supply, self._power) if cost and paid else 0.0
            # Of the highest bid hardly anything may be left: then the link has added up the others.
            others = rest if 2.0 * mine > supply else paid * raised(supply - mine, self._power)
            got[j] = None if cost is None and not paid else mine
            offers[j] = Offer(supply, others)
        return _Round(self._costs, got, offers, math.fsum(grants[j][1] for j in self._costs))

    def _close(self, last: _Round, fits: bool) -> None:
        """What came of a round, and whether it could be the last.

        Its bids are those of an equilibrium if nobody could gain by others; and if nobody's amount is worth
        more than it costs, the links know what welfare may be missing.
        """
        amount = last.claim if fits else 0.0
        own = [last.got.get(j, 0.0) for j in self._needs]
        self.allocation = (min(amount if x is None else x for x in own) if fits else 0.0,) if own else ()
        self.costs = last.costs
        self.could = most(last.offers.values(), self._power)
        self.regret = self.could / amount - 1.0 if amount else None
        dear = raised(amount, -self._power) <= (1.0 + 0.5 * self._tolerance) * last.price
        self.satisfied = self.regret is not None and self.regret <= self._tolerance and dear

    def _approach(self, prices: Mapping[str, float]) -> None:
        """Half of the way to the best response, in logarithms: the whole way may lead round in circles."""
        assert self._last is not None
        best = best_response(self._last.offers, self._power)
        costs = {j: cost or TOKEN for j, cost in best.costs.items()}
        half = {j: math.sqrt(cost * (self._costs[j] or cost)) for j, cost in costs.items() if prices[j]}
        total = math.fsum(half.values())
        self._costs = {j: half[j] / total if j in half else None for j in costs}
        self._amount = best.amount


def _opening(links: Collection[str], logs: Mapping[str, float], power: float) -> Costs:
    """First bids, told by their logarithms, scaled to the budget; without any it is split evenly."""
    costs = {j: math.exp(power * logs.get(j, 0.0)) for j in links}
    total = math.fsum(costs.values())
    return {j: cost / total for j, cost in costs.items()}
