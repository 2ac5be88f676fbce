"""Central computation of the trading post's allocation and best responses from all bids.

Source: Plaut, "Optimal Nash equilibria for bandwidth allocation", section 4. Two details that the paper
leaves open are fixed here: a free request gets the smallest amount that the agent buys elsewhere, and never
more than the supply. Bids are represented by their costs, as in ``bids``.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal.mechanisms.trading._protocol.bids import (
    BidCosts,
    LinkOffer,
    amount_bought,
    best_response,
    max_attainable_bandwidth,
    pooled_bid_cost,
    saturating_power,
)
from vicinal.mechanisms.trading._protocol.price_rules import FREE_CAPACITY_MARGIN

if TYPE_CHECKING:
    from vicinal.mechanisms.trading._protocol.bids import BestBids

type BidProfile = dict[str, BidCosts]


@dataclass(frozen=True, slots=True)
class CentralTradingPost:
    """The augmented trading post, called ATP(rho) in Plaut's paper.

    Attributes:
        supplies: link -> s_j > 0.
        needs: agent -> its links, at least one.
        rho: < 1.
        coefficients: agent -> link -> how much of it one job needs; 1 where absent. All amounts count jobs,
            and u jobs cost coefficient q u^power on a link.
    """

    supplies: Mapping[str, float]
    needs: Mapping[str, Sequence[str]]
    rho: float
    coefficients: Mapping[str, Mapping[str, float]] = field(default_factory=dict)

    @property
    def power(self) -> float:
        """The exponent 1 - rho in the cost of a bid: a bid b costs b^power."""
        return 1.0 - self.rho

    def _units_per_job(self, agent: str, link: str) -> float:
        return self.coefficients[agent].get(link, 1.0) if agent in self.coefficients else 1.0

    def _normalised_cost(self, agent: str, link: str, cost: float | None) -> float:
        """Normalise a bid's cost, so that bids can be compared between agents that need different amounts of
        the link.

        The result is what the same bid would cost an agent that needs one unit of the link per job.
        """
        return cost / saturating_power(self._units_per_job(agent, link), self.rho) if cost else 0.0

    def _offer_facing(self, agent: str, link: str, costs: Mapping[str, float | None]) -> LinkOffer:
        """Return the link capacity and the competing bids that ``agent`` faces. Both are rescaled so that one
        unit of the link is what the agent needs for one job.
        """
        others = pooled_bid_cost(
            (self._normalised_cost(i, link, cost) for i, cost in costs.items() if i != agent), self.power
        )
        need = self._units_per_job(agent, link)
        return LinkOffer(self.supplies[link] / need, others * saturating_power(need, self.rho))

    def prices(self, bids: BidProfile) -> dict[str, float]:
        """Return each link's price q, or 0 if no agent pays for the link. A bandwidth x costs q x^power."""
        link_costs: dict[str, list[float | None]] = {j: [] for j in self.supplies}
        for i, agent_bids in bids.items():
            for j, cost in agent_bids.items():
                link_costs[j].append(self._normalised_cost(i, j, cost))
        return {
            j: pooled_bid_cost(costs, self.power) / saturating_power(self.supplies[j], self.power)
            for j, costs in link_costs.items()
        }

    def allocate(self, bids: BidProfile) -> dict[str, dict[str, float]]:
        """Return the amount that each agent gets of each link."""
        prices = self.prices(bids)
        allocation: dict[str, dict[str, float]] = {}
        asked: dict[str, float] = dict.fromkeys(self.supplies, 0.0)
        for i, agent_bids in bids.items():
            room = {j: self.supplies[j] / self._units_per_job(i, j) for j in agent_bids}
            paid = {
                j: amount_bought(c, self._units_per_job(i, j) * prices[j], room[j], self.power)
                for j, c in agent_bids.items()
                if c
            }
            free = [j for j, cost in agent_bids.items() if cost is None and not prices[j]]
            claim = min([*paid.values(), *(room[j] for j in free)]) if paid else 0.0
            allocation[i] = {**dict.fromkeys(agent_bids, 0.0), **paid, **dict.fromkeys(free, claim)}
            for j in free:
                asked[j] += self._units_per_job(i, j) * claim
        oversubscribed = {
            j for j, amount in asked.items() if amount > self.supplies[j] * (1.0 + FREE_CAPACITY_MARGIN)
        }
        for i, agent_bids in bids.items():
            if any(cost is None and j in oversubscribed for j, cost in agent_bids.items()):
                allocation[i] = dict.fromkeys(agent_bids, 0.0)
        return allocation

    def utilities(self, bids: BidProfile) -> dict[str, float]:
        """Return each agent's utility, which is its smallest bandwidth on any link that it needs."""
        allocation = self.allocate(bids)
        return {i: min(allocation[i].get(j, 0.0) for j in self.needs[i]) for i in bids}

    def offers(self, bids: BidProfile, agent: str) -> dict[str, LinkOffer]:
        """Return the supply and the competing bids on each link that ``agent`` needs. The other bids are
        summed directly, because subtracting the agent's bid from the total would lose precision.
        """
        return {
            j: self._offer_facing(
                agent, j, {i: agent_bids[j] for i, agent_bids in bids.items() if j in agent_bids}
            )
            for j in sorted(self.needs[agent])
        }

    def best(self, bids: BidProfile, agent: str) -> BestBids:
        """Return an agent's exact best response."""

        def fits(link: str, costs: BidCosts) -> bool:
            if any(agent_bids.get(link) for i, agent_bids in bids.items() if i != agent):
                return False
            allocation = self.allocate({**bids, agent: costs})
            return any(allocation[agent].values())

        return best_response(self.offers(bids, agent), self.power, fits)

    def regrets(self, bids: BidProfile) -> dict[str, float]:
        """Return the fraction by which each agent could raise its bandwidth with a best response. The
        fraction is infinite for an agent without bandwidth.
        """
        users: dict[str, dict[str, float | None]] = {j: {} for j in self.supplies}
        for i, agent_bids in bids.items():
            for j, cost in agent_bids.items():
                users[j][i] = cost
        regrets = {}
        for i, amount in self.utilities(bids).items():
            offers = [self._offer_facing(i, j, users[j]) for j in self.needs[i]]
            regrets[i] = (
                max(max_attainable_bandwidth(offers, self.power) / amount - 1.0, 0.0) if amount else math.inf
            )
        return regrets

    def is_equilibrium(self, bids: BidProfile, tolerance: float = 1e-9) -> bool:
        """Return whether no agent can raise its bandwidth by more than the fraction ``tolerance``."""
        return max(self.regrets(bids).values()) <= tolerance

    def is_certified(self, bids: BidProfile, tolerance: float = 1e-9) -> bool:
        """Return whether the bids meet sufficient conditions for a welfare-maximising equilibrium.

        Every agent gets a positive amount. Among priced links, it gets exactly that amount of those it needs
        and nothing of the others. It spends its whole budget. The paper states only the last two and treats
        them as equivalent to an equilibrium (docs/design/errata.md).
        """
        allocation, prices = self.allocate(bids), self.prices(bids)
        for i, amount in self.utilities(bids).items():
            if not amount > 0.0:
                return False
            wanted = {
                j: amount if j in self.needs[i] else 0.0 for j in {*bids[i], *self.needs[i]} if prices[j]
            }
            if any(abs(allocation[i].get(j, 0.0) - x) > tolerance * amount for j, x in wanted.items()):
                return False
            if abs(math.fsum(cost or 0.0 for cost in bids[i].values()) - 1.0) > tolerance:
                return False
        return True
