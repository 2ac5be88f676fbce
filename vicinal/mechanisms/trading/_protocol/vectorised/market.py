"""The bids and links of a group of agents, stored in arrays for vectorised execution. This module also
converts the arrays to and from messages for agents outside the group.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal.mechanisms.trading._protocol.agent import BiddingRoundOutcome
from vicinal.mechanisms.trading._protocol.bidder import LinkBidder
from vicinal.mechanisms.trading._protocol.schema import (
    BidTerms,
    LinkBid,
    NamedPriceReply,
    trading_input,
    trading_rules,
)
from vicinal.mechanisms.trading._protocol.vectorised.bidders import BidderArrays
from vicinal.mechanisms.trading._protocol.vectorised.links import LinkArrays
from vicinal.node.protocol.segments import Segments

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.numbers import Flags


class ClosedRound(NamedTuple):
    """The outcome of one bidding round for a group of agents. ``costs`` has one entry per bid, ``prices`` one
    per link, and the other fields one per agent.
    """

    allocation: list[float]
    costs: list[float]
    prices: list[float]
    could: list[float]
    regret: list[float]


class MarketBatch:
    """The bidders and links of a vectorised group of agents.

    Each round calls ``bids``, ``process_bids``, ``price_replies`` and ``process_replies`` in this order.

    Args:
        configs: the members' configurations, in array order.

    Attributes:
        telling: the members that bid on a link held by another agent.
    """

    def __init__(self, configs: Sequence[AgentConfig]) -> None:
        self._configs = configs
        opening = sorted(
            (k, link, holder, cost)
            for k, config in enumerate(configs)
            for holder, bids in LinkBidder(config).bids_by_recipient().items()
            for link, cost, *_ in bids
        )
        self.telling = {configs[k].agent for k, _, holder, _ in opening if holder != configs[k].agent}
        self._bid_links = [(link, holder) for _, link, holder, _ in opening]
        self._by_bidder = Segments(np.array([bid[0] for bid in opening], dtype=np.intp), len(configs))
        self._bidders = BidderArrays(
            trading_rules(configs[0]), self._by_bidder, np.array([bid[3] for bid in opening])
        )

        hosted = [
            (k, *link) for k, config in enumerate(configs) for link in trading_input(config)["holds"].items()
        ]
        self._names = [name for _, name, _ in hosted]
        self._by_holder = Segments(np.array([k for k, _, _ in hosted], dtype=np.intp), len(configs))
        self._links = LinkArrays(
            trading_rules(configs[0]), np.array([supply for _, _, supply in hosted], dtype=np.float64)
        )

        # Links managed by agents outside this vectorised group are numbered after the group's own links.
        self._number = {(name, configs[k].agent): row for row, (k, name, _) in enumerate(hosted)}
        rows = [self._number.setdefault(link, len(self._number)) for link in self._bid_links]
        self._link_of = np.array(rows, dtype=np.intp)
        self._outside_links, self._is_local = list(self._number)[len(hosted) :], self._link_of < len(hosted)

        self._bids = self._bidders.bids()
        self._before = np.full_like(self._bids, np.nan)
        self._foreign: dict[tuple[int, AgentId], BidTerms] = {}
        self._replies = np.zeros((0, 5))

    def bids(self, k: int) -> dict[AgentId, tuple[LinkBid, ...]]:
        """Return the bids that the group's k-th agent sends, keyed by recipient.

        Each bid goes to the agent that manages its link. Unlike ``LinkBidder.bids_by_recipient``, this omits
        bids that the agent would send to itself.
        """
        by_holder: dict[AgentId, tuple[LinkBid, ...]] = {}
        span = self._by_bidder.slices[k]
        for (link, holder), (cost, *rest) in zip(
            self._bid_links[span], self._bids[span].tolist(), strict=True
        ):
            if holder != self._configs[k].agent:
                bid: Any = (link, _nan_to_free_request(cost), *rest)
                by_holder[holder] = (*by_holder.get(holder, ()), bid)
        return by_holder

    def current_spending(self, k: int) -> tuple[float, ...]:
        """Return what the group's k-th agent currently spends on each link, for stall detection."""
        return tuple(
            _nan_to_free_request(cost) or 0.0 for cost in self._bids[self._by_bidder.slices[k], 0].tolist()
        )

    def disable_momentum(self) -> None:
        """Switch to the safer price update without momentum. This applies only if the scenario leaves the
        choice open (``mechanism.response = "auto"``).
        """
        self._links.disable_momentum()

    def process_bids(self, direct: Iterable[tuple[AgentId, AgentId, Sequence[LinkBid]]]) -> None:
        """Pass this round's bids to the links that the group manages, and update their prices. ``direct``
        holds the validated bids from outside the group, as (sender, recipient, bids).
        """
        foreign = {(self._number[bid[0], i], j): bid[1:] for j, i, bids in direct for bid in bids}
        rows = np.append(self._link_of[self._is_local], np.array([row for row, _ in foreign], dtype=np.intp))
        order, none = np.argsort(rows, kind="stable"), (None,) * 4
        bids, before = (
            np.vstack([local[self._is_local], np.array(outside, dtype=np.float64).reshape(-1, 4)])[order]
            for local, outside in (
                (self._bids, list(foreign.values())),
                (self._before, [self._foreign.get(key, none) for key in foreign]),
            )
        )
        with np.errstate(all="ignore"):  # np.where also evaluates the branch that it discards
            self._links.process_bids(Segments(rows[order], len(self._names)), bids, before)
        self._before = self._bids
        self._foreign = foreign
        self._replies = self._links.price_replies
        if not (finite := np.isfinite(self._replies).all(axis=1)).all():
            raise ValueError(f"the price of link {self._names[int(np.argmin(finite))]} is not finite")

    def price_replies(self, k: int) -> tuple[NamedPriceReply, ...]:
        """Return the price replies that the group's k-th agent broadcasts for the links that it manages. The
        format is that of ``HostedLinks.price_replies``.
        """
        span = self._by_holder.slices[k]
        holder_replies = zip(self._names[span], self._replies[span].tolist(), strict=True)
        return tuple(
            (name, price, paid, rest, supply, bool(fits))
            for name, (price, paid, rest, supply, fits) in holder_replies
        )

    def process_replies(self, messages: Mapping[AgentId, Sequence[NamedPriceReply]]) -> None:
        """Pass the links' price replies to the group's bidders, which then choose new bids. ``messages``
        holds the validated replies from agents outside the group.
        """
        foreign = {
            (reply[0], j): reply[1:] for j, holder_replies in messages.items() for reply in holder_replies
        }
        outside = np.array([foreign[link] for link in self._outside_links], dtype=np.float64).reshape(-1, 5)
        with np.errstate(all="ignore"):
            self._bidders.process_replies(np.vstack([self._replies, outside])[self._link_of])
        self._bids = self._bidders.bids()

    def latest_complete_round(self) -> tuple[ClosedRound, Flags]:
        """Return the most recent complete outcome of a bidding round, and which agents had converged in that
        round.

        That round is the second to last.
        """
        bidders, links = self._bidders, self._links
        columns = bidders.allocation, bidders.costs, links.was, bidders.could, bidders.regret
        converged = bidders.satisfied & ~self._by_holder.any(~links.settled)
        return ClosedRound(*(column.tolist() for column in columns)), converged

    def agent_outcome(self, closed: ClosedRound, k: int) -> BiddingRoundOutcome:
        """Extract the k-th agent's outcome from ``closed``, the group's outcome of one bidding round."""
        span = self._by_bidder.slices[k]
        bids = zip(self._bid_links[span], closed.costs[span], strict=True)
        costs = {link: _nan_to_free_request(cost) for (link, _), cost in bids}
        prices, allocation, _ = self.agent_measurements(closed, k)
        return BiddingRoundOutcome(allocation, costs, prices, closed.could[k])

    def agent_measurements(
        self, closed: ClosedRound, k: int
    ) -> tuple[dict[str, float], tuple[float, ...], float | None]:
        """Extract the k-th agent's link prices, allocation and regret from ``closed``, the whole group's
        outcome of one bidding round.
        """
        hosted, regret = self._by_holder.slices[k], closed.regret[k]
        private_input = trading_input(self._configs[k])
        return (
            dict(zip(self._names[hosted], closed.prices[hosted], strict=True)),
            (closed.allocation[k],) if private_input["needs"] or "idle" in private_input else (),
            None if math.isnan(regret) else regret,
        )


def _nan_to_free_request(cost: float) -> float | None:
    return None if math.isnan(cost) else cost
