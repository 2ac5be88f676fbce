"""A link in play: what it hears of its bidders, the price that it says, and whether it could stop here."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.trading.bids import pooled, raised
from vicinal.mechanisms.trading.prices import FITS, WORTHLESS, BidderDemand, Curvature, Response

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.mechanisms.trading.prices import Rule
    from vicinal.node.protocol.part import AgentConfig

# Rounding of costs that add up to 1.
BUDGET = 1e-9
# Nobody needs half a million links.
LIGHTEST = 1e-6
LARGEST = 1e145


def rule_of(contract: Mapping[str, Any], supply: float) -> Rule:
    """How the public rules have a link set its price."""
    power, response = 1.0 - contract["rho"], contract["response"]
    if response in ("auto", "curvature", "momentum"):
        return Curvature(supply, power, momentum=response != "curvature")
    return Response(supply, power, contract.get("relaxation", 1.0))


class LinkMarket:
    """One link.

    Args:
        contract: the public rules.
        supply: > 0.
        lasting: whether it always keeps a price, if only one that hardly anybody spends anything on. Where
            bids do not all answer the same price some would be for free, and get nothing beside one of money.

    Attributes:
        was: the price that the bids of the round before the last came to; 0: it was free.
        settled: whether that round could be the outcome, as far as this link can tell.
    """

    def __init__(self, contract: Mapping[str, Any], supply: float, *, lasting: bool = False) -> None:
        self._lasting = lasting
        self._supply, self._power, self._rho = supply, 1.0 - contract["rho"], contract["rho"]
        self._tolerance = 0.5 * contract["stopping"]["tolerance"]
        self._rule = rule_of(contract, supply)
        self._bids: Mapping[str, Sequence[Any]] = {}
        self._price, self._paid, self._rest, self._fits = math.nan, 0.0, 0.0, True
        self.was, self.settled = 0.0, False
        self._automatic = contract["response"] == "auto"
        if lasting:
            self._fall_back()  # momentum overshoots if bids answer old prices

    def _fall_back(self) -> None:
        """Continue without momentum, if the response is ``"auto"``."""
        if self._automatic:
            self._rule = Curvature(self._supply, self._power, momentum=False)

    @property
    def state(self) -> tuple[Any, ...]:
        """All that changes, as plain values; it may be set."""
        known = self._price, self._paid, self._rest, self._fits, self.was, self.settled
        return self._bids, known, self._rule.memory

    @state.setter
    def state(self, state: tuple[Any, ...]) -> None:
        self._bids, known, self._rule.memory = state
        self._price, self._paid, self._rest, self._fits, self.was, self.settled = known

    def accepts(self, bid: Sequence[Any]) -> bool:
        """Whether a bid is within the budget, and its claim within the supply."""
        cost, *rest = bid
        if not (cost is None or (type(cost) is float and 0.0 <= cost <= 1.0 + BUDGET)):
            return False
        if not all(type(number) is float for number in rest):
            return False
        amount, weight, claim = rest[:3]
        coefficient = _coefficient(bid)
        if not 1.0 / LARGEST < coefficient < LARGEST:
            return False
        most = self._supply / coefficient * (1.0 + FITS)
        if not (amount > 0.0 and LIGHTEST <= weight <= 1.0 and 0.0 <= claim <= most):
            return False
        # What it is raised to must leave room for sums and products.
        # A claim may be worth arbitrarily little: near rho = 1 honest agents get next to nothing.
        worth = [raised(amount, -self._power), max(raised(claim, self._rho), 1.0) if claim else 1.0]
        if coefficient != 1.0:
            worth += [raised(coefficient * amount, -self._power), raised(coefficient, self._rho)]
        return all(1.0 / LARGEST < number < LARGEST for number in worth)

    def hear(self, bids: Mapping[str, Sequence[Any]]) -> None:
        """Take the bids of a round, which tell what came of those of the round before.

        Args:
            bids: agent -> cost or None, the amount that it can afford, its weight, and what it got last.
                If needs have coefficients, amounts count jobs and the coefficient follows.
        """
        self._close(
            {i: float(bid[3]) for i, bid in bids.items()},
            {i: _coefficient(bid) * bid[3] for i, bid in bids.items()},
        )
        self._bids = bids
        wanted = [self._read(bid) for bid in bids.values()]
        costs = [one.cost / one.factor for one in wanted]
        size = raised(self._supply, self._power)
        top = max(costs, default=0.0)
        rest = list(costs)
        if rest:
            rest.remove(top)
        self._paid, self._rest = pooled(costs, self._power) / size, pooled(rest, self._power)
        # In free mode an opening bid can be read twice. Its amount is a placeholder, not a demand.
        opening = self._automatic and self._lasting and any(b[1] == 1.0 and not b[3] for b in bids.values())
        if math.isnan(self._price) or opening:
            self._price = self._paid  # nobody has responded to anything yet
        elif bids:
            self._price = self._rule.next(self._price, self._paid, wanted)
            if self._lasting:
                least = min(raised(one.amount, -self._power) / one.factor for one in wanted)
                self._price = max(self._price, WORTHLESS * least)

    def _read(self, bid: Sequence[Any]) -> BidderDemand:
        """Convert a bid to the unit of this link."""
        coefficient = _coefficient(bid)
        return BidderDemand(coefficient * bid[1], bid[2], bid[0] or 0.0, raised(coefficient, self._rho))

    @property
    def grant(self) -> tuple[float, float, float, float, bool]:
        """What all hear: the next price; the price that the bids came to; what one bid costs that is as high
        as all but the highest; the supply; and whether what was asked for without money last time was there.
        """
        return self._price, self._paid, self._rest, self._supply, self._fits

    def _close(self, got: Mapping[str, float], loads: Mapping[str, float]) -> None:
        """Judge the last round.

        A link with a price is to be used up, or hardly anybody's budget goes there. That brings the amounts
        near to the optimum. What is proved is the welfare: with v_i = u_i^rho, what is spent on a link is
        worth the sum of c_ij v_i; nowhere may the supply be worth more than that and a part of the amounts of
        its users. Summed up over all links that bounds what is missing: docs/trading.md.
        """
        there = {i: bid for i, bid in self._bids.items() if i in got}
        free = math.fsum(loads[i] for i, bid in there.items() if bid[0] is None)
        self.was, self._fits = self._paid, bool(self._paid) or free <= self._supply * (1.0 + FITS)
        if not all(got[i] > 0.0 for i in there):
            self.settled = False
            return
        worth = {i: raised(got[i], self._rho) for i in there}
        spent = math.fsum((there[i][0] or 0.0) * v for i, v in worth.items())
        allowed = math.fsum(there[i][2] * v for i, v in worth.items())
        used = math.fsum(loads.values()) >= self._supply * (1.0 - self._tolerance)
        dear = any((cost or 0.0) > self._tolerance for cost, *_ in there.values())
        worthy = self._paid * self._supply <= spent + self._tolerance * allowed
        self.settled = self._fits and (used or not dear) and worthy


def _coefficient(bid: Sequence[Any]) -> float:
    """Return how much of the link one job of the bidder needs."""
    return float(bid[4]) if len(bid) > 4 else 1.0


class HostedLinks:
    """All links that one agent holds; none for most."""

    def __init__(self, part: AgentConfig) -> None:
        self._me, self._fields = part.agent, 6 if "coefficients" in part.rules else 5
        self._links = {
            name: LinkMarket(part.rules, supply, lasting=part.free)
            for name, supply in part.private["holds"].items()
        }

    @property
    def state(self) -> tuple[Any, ...]:
        """Of all links that it holds; it may be set."""
        return tuple(link.state for link in self._links.values())

    @state.setter
    def state(self, state: tuple[Any, ...]) -> None:
        for link, own in zip(self._links.values(), state, strict=True):
            link.state = own

    def _fall_back(self) -> None:
        """Continue without momentum, if the response is ``"auto"``."""
        for link in self._links.values():
            link._fall_back()

    def accepts(self, told: Any, src: str) -> bool:
        """Whether what a neighbour tells are well-formed bids on links that are here."""
        return type(told) is tuple and all(
            type(bid) is tuple
            and len(bid) == self._fields
            and type(bid[0]) is str
            and bid[0] in self._links
            and self._links[bid[0]].accepts(bid[1:])
            for bid in told
        )

    def hear(self, told: Mapping[str, Any], own: Any) -> None:
        """Take what neighbours tell, and the own bids; a sum over them has one order."""
        bids: dict[str, dict[str, Any]] = {name: {} for name in self._links}
        for src, every in sorted({**told, self._me: own}.items()):
            for name, *bid in every:
                bids[name][src] = bid
        for name, link in self._links.items():
            link.hear(bids[name])

    @property
    def grants(self) -> tuple[Any, ...]:
        """What all neighbours hear of every link."""
        return tuple((name, *link.grant) for name, link in self._links.items())

    @property
    def prices(self) -> dict[str, float]:
        """Of the round before the last."""
        return {name: link.was for name, link in self._links.items()}

    @property
    def settled(self) -> bool:
        """Whether all could stop with that round."""
        return all(link.settled for link in self._links.values())
