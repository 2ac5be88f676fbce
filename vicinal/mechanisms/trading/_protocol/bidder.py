"""A bidder's state in the trading post: its bids, the bandwidth that they buy, and its regret."""

import math
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.mechanisms.trading._protocol.bids import (
    TOKEN_BID_COST,
    BidCosts,
    LinkOffer,
    affordable_bandwidth,
    amount_bought,
    best_response,
    max_attainable_bandwidth,
    saturating_power,
    split_budget,
)
from vicinal.mechanisms.trading._protocol.schema import LinkBid, NamedPriceReply, trading_input, trading_rules
from vicinal.mechanisms.trading._protocol.strategies import claimed_links
from vicinal.node.protocol.shapes import AMOUNT, FLAG, POSITIVE, TEXT, many, row

if TYPE_CHECKING:
    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol.agent_config import AgentConfig

# A link's reply to its bidders has five fields: the next price, the price paid in this round, the combined
# cost of all bids except the highest, the link's supply, and whether it granted all requests for free use.
type PriceReply = tuple[float, float, float, float, bool]
_REPLIES_SHAPE = many(row(TEXT, AMOUNT, AMOUNT, AMOUNT, POSITIVE, FLAG))


class _BidderRound(NamedTuple):
    """One round's bids and the links' replies.

    Attributes:
        costs: the cost of each bid.
        bought: the amount bought on each link; None for a free request, which is decided a round later.
        offers: each link's supply and competing bids.
        price: the sum of the links' prices.
    """

    costs: BidCosts
    bought: Mapping[str, float | None]
    offers: Mapping[str, LinkOffer]
    price: float

    @property
    def free_link_request(self) -> float:
        """The bandwidth that the agent requests on zero-price links. It asks only for what it can use: the
        smallest bandwidth that it bought on its other links.
        """
        paid = [amount for amount in self.bought.values() if amount is not None]
        if not paid:
            return 0.0
        return min([*paid, *(self.offers[j].supply for j, amount in self.bought.items() if amount is None)])


class LinkBidder:
    """The bidding state of one agent.

    Attributes:
        allocation, costs: the outcome of the second to last round, the latest that is fully known.
        could: the amount that a best response would have yielded in that round.
        regret: the relative gain from that best response; None if the agent's amount was 0.
        satisfied: whether that round passed this agent's convergence test.
    """

    def __init__(self, config: AgentConfig, strategy: Strategy | None = None) -> None:
        private_input, rules = trading_input(config), trading_rules(config)
        self._power, self._best = 1.0 - rules["rho"], rules["response"] == "best"
        self._tolerance = rules["stopping"]["tolerance"]
        self._needs = tuple(private_input["needs"])
        claimed = claimed_links(private_input, strategy)
        # A link is unusable if its managing agent has left. An agent needs all its links together, so it bids
        # on none if one is unusable.
        reachable = all(holder in (config.agent, *config.in_neighbours) for holder in claimed.values())
        self._links: dict[str, str] = dict(sorted(claimed.items())) if reachable else {}
        self._costs: BidCosts = _opening_budget_split(
            self._links, private_input.get("opening", {}), self._power
        )
        coefficients = private_input.get("coefficients", {})
        self._coefficients = (
            {j: coefficients.get(j, 1.0) for j in self._links} if "coefficients" in rules else {}
        )
        self._amount = 1.0
        self._last: _BidderRound | None = None
        self.allocation: tuple[float, ...] = (0.0,) if self._needs or "idle" in private_input else ()
        self.costs: BidCosts = {}
        self.could, self.satisfied = 0.0, not self._links
        self.regret: float | None = 0.0

    @property
    def state(self) -> tuple[object, ...]:
        """The mutable state as plain values, for saving and restoring snapshots."""
        closed = self.allocation, self.costs, self.could, self.satisfied, self.regret
        return self._costs, self._amount, self._last, closed

    @state.setter
    def state(self, state: tuple[Any, ...]) -> None:
        self._costs, self._amount, last, closed = state
        self.allocation, self.costs, self.could, self.satisfied, self.regret = closed
        if last is not None:
            costs, bought, offers, price = last
            last = _BidderRound(costs, bought, {j: LinkOffer(*offer) for j, offer in offers.items()}, price)
        self._last = last

    def bids_by_recipient(self) -> dict[str, tuple[LinkBid, ...]]:
        """Return this agent's bids, grouped by recipient. Each bid goes to the agent that manages its link.

        A bid holds the link's name, the bid's cost, the amount that this agent can afford, the bid's weight
        in the price update, and this agent's amount in the previous round.
        """
        bids: dict[str, tuple[LinkBid, ...]] = {}
        claim = self._last.free_link_request if self._last is not None else 0.0
        for link, holder in self._links.items():
            cost = self._costs[link]
            weight = 0.5 * (min(cost or 0.0, 1.0) + 1.0 / len(self._links))
            bid: LinkBid = (link, cost, self._amount, weight, claim)
            if self._coefficients:
                bid = (link, cost, self._amount, weight, claim, self._coefficients[link])
            bids[holder] = (*bids.get(holder, ()), bid)
        return bids

    def current_spending(self) -> tuple[float, ...]:
        """Return what this agent currently spends on each link, for stall detection."""
        return tuple(cost or 0.0 for cost in self._costs.values())

    def accepts(self, body: Any, src: str) -> bool:
        """Return whether ``body`` is a valid message of link prices from the agent ``src``.

        Of the links that this agent bids on, the message must cover exactly those that ``src`` manages.
        """
        if not _REPLIES_SHAPE(body) or any(self._links.get(reply[0], src) != src for reply in body):
            return False
        return {link for link, holder in self._links.items() if holder == src} <= {reply[0] for reply in body}

    def process_replies(self, messages: Mapping[str, Sequence[NamedPriceReply]]) -> None:
        """Process the links' replies: evaluate the previous round and choose new bids."""
        if not self._links:
            return
        link_replies = {
            reply[0]: reply[1:]
            for holder_replies in messages.values()
            for reply in holder_replies
            if reply[0] in self._links
        }
        # This agent counts its allocation in jobs, and one job uses ``need`` units of a link. Convert each
        # link's prices and capacity from link units to jobs.
        for j, need in self._coefficients.items():
            price, paid, others, supply, fits = link_replies[j]
            link_replies[j] = (
                need * price,
                need * paid,
                others * saturating_power(need, 1.0 - self._power),
                supply / need,
                fits,
            )
        if self._last is not None:
            self._evaluate_round(
                self._last, all(link_replies[j][4] for j, cost in self._last.costs.items() if cost is None)
            )
        self._last = self._summarise_round(link_replies)
        prices = {j: link_replies[j][0] for j in self._links}
        if not any(prices.values()):  # all prices are zero only if some link's manager is dishonest
            prices = dict.fromkeys(prices, 1.0)
        if self._best:
            self._move_towards_best_response(prices)
        else:
            self._costs = split_budget(prices)
            self._amount = affordable_bandwidth(prices.values(), self._power)

    def _summarise_round(self, link_replies: Mapping[str, PriceReply]) -> _BidderRound:
        bought: dict[str, float | None] = {}
        offers = {}
        for j, cost in self._costs.items():
            _, paid, rest, supply, _ = link_replies[j]
            amount = amount_bought(cost, paid, supply, self._power) if cost and paid else 0.0
            # Work out the competing bids by subtracting this agent's share from the total. That loses
            # precision if the agent buys over half of the link, so in that case use the value from the link's
            # reply.
            others = rest if 2.0 * amount > supply else paid * saturating_power(supply - amount, self._power)
            bought[j] = None if cost is None and not paid else amount
            offers[j] = LinkOffer(supply, others)
        return _BidderRound(self._costs, bought, offers, math.fsum(link_replies[j][1] for j in self._costs))

    def _evaluate_round(self, last: _BidderRound, fits: bool) -> None:
        """Compute the outcome of a round and test it for convergence.

        The bids form an equilibrium if no agent can gain. If in addition no amount is worth more than it
        costs, the links can bound the shortfall in welfare.
        """
        amount = last.free_link_request if fits else 0.0
        amounts = [last.bought.get(j, 0.0) for j in self._needs]
        self.allocation = (
            (min(amount if x is None else x for x in amounts) if fits else 0.0,) if amounts else ()
        )
        self.costs = last.costs
        self.could = max_attainable_bandwidth(last.offers.values(), self._power)
        self.regret = self.could / amount - 1.0 if amount else None
        is_priced_fully = saturating_power(amount, -self._power) <= (1.0 + 0.5 * self._tolerance) * last.price
        self.satisfied = self.regret is not None and self.regret <= self._tolerance and is_priced_fully

    def _move_towards_best_response(self, prices: Mapping[str, float]) -> None:
        """Move the bids halfway to the best response, on a logarithmic scale. Full steps could cycle."""
        assert self._last is not None
        best = best_response(self._last.offers, self._power)
        costs = {j: cost or TOKEN_BID_COST for j, cost in best.costs.items()}
        half = {j: math.sqrt(cost * (self._costs[j] or cost)) for j, cost in costs.items() if prices[j]}
        total = math.fsum(half.values())
        self._costs = {j: half[j] / total if j in half else None for j in costs}
        self._amount = best.amount


def _opening_budget_split(links: Collection[str], logs: Mapping[str, float], power: float) -> BidCosts:
    """Return the fraction of the budget to spend on each link in the first round.

    ``logs`` gives the bids' relative sizes as logarithms. If it is empty, the budget is split evenly.
    """
    costs = {j: math.exp(power * logs.get(j, 0.0)) for j in links}
    total = math.fsum(costs.values())
    return {j: cost / total for j, cost in costs.items()}
