"""The mechanism as somebody sees it who knows all bids: who gets what, and whether anybody could gain.

Source: Plaut, "Optimal Nash equilibria for bandwidth allocation", section 4. Two things that the paper leaves
open are settled: who asks for a link for free gets the least that its money gets elsewhere, and no more than
the supply. Bids are told by what they cost, as in ``bids``.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vicinal.mechanisms.trading.bids import Costs, Offer, best_response, most, pooled, raised, share
from vicinal.mechanisms.trading.prices import FITS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.mechanisms.trading.bids import BestBids

Bids = dict[str, Costs]


@dataclass(frozen=True, slots=True)
class Post:
    """ATP(rho).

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
        """What a bid is raised to in the constraint on an agent's bids."""
        return 1.0 - self.rho

    def _need(self, agent: str, link: str) -> float:
        return self.coefficients[agent].get(link, 1.0) if agent in self.coefficients else 1.0

    def _weigh(self, agent: str, link: str, cost: float | None) -> float:
        """Return what the same bid would cost an agent whose coefficient is 1."""
        return cost / raised(self._need(agent, link), self.rho) if cost else 0.0

    def _offer(self, agent: str, link: str, costs: Mapping[str, float | None]) -> Offer:
        """Return a link in the agent's own units, given the costs of everybody's bids on it."""
        others = pooled((self._weigh(i, link, cost) for i, cost in costs.items() if i != agent), self.power)
        need = self._need(agent, link)
        return Offer(self.supplies[link] / need, others * raised(need, self.rho))

    def prices(self, bids: Bids) -> dict[str, float]:
        """Link -> the factor q of its price curve q x^power; 0 where nobody bids money."""
        every: dict[str, list[float | None]] = {j: [] for j in self.supplies}
        for i, own in bids.items():
            for j, cost in own.items():
                every[j].append(self._weigh(i, j, cost))
        return {
            j: pooled(costs, self.power) / raised(self.supplies[j], self.power) for j, costs in every.items()
        }

    def allocate(self, bids: Bids) -> dict[str, dict[str, float]]:
        """Agent -> link -> what it gets."""
        prices = self.prices(bids)
        got: dict[str, dict[str, float]] = {}
        asked: dict[str, float] = dict.fromkeys(self.supplies, 0.0)
        for i, own in bids.items():
            room = {j: self.supplies[j] / self._need(i, j) for j in own}
            paid = {
                j: share(c, self._need(i, j) * prices[j], room[j], self.power) for j, c in own.items() if c
            }
            free = [j for j, cost in own.items() if cost is None and not prices[j]]
            claim = min([*paid.values(), *(room[j] for j in free)]) if paid else 0.0
            got[i] = {**dict.fromkeys(own, 0.0), **paid, **dict.fromkeys(free, claim)}
            for j in free:
                asked[j] += self._need(i, j) * claim
        over = {j for j, amount in asked.items() if amount > self.supplies[j] * (1.0 + FITS)}
        for i, own in bids.items():
            if any(cost is None and j in over for j, cost in own.items()):
                got[i] = dict.fromkeys(own, 0.0)
        return got

    def utilities(self, bids: Bids) -> dict[str, float]:
        """Agent -> the least that it gets of a link that it needs."""
        got = self.allocate(bids)
        return {i: min(got[i].get(j, 0.0) for j in self.needs[i]) for i in bids}

    def offers(self, bids: Bids, agent: str) -> dict[str, Offer]:
        """An agent's links beside the bids of all others; sums, not differences."""
        return {
            j: self._offer(agent, j, {i: own[j] for i, own in bids.items() if j in own})
            for j in sorted(self.needs[agent])
        }

    def best(self, bids: Bids, agent: str) -> BestBids:
        """An agent's exact best response."""

        def fits(link: str, costs: Costs) -> bool:
            if any(own.get(link) for i, own in bids.items() if i != agent):
                return False
            got = self.allocate({**bids, agent: costs})
            return any(got[agent].values())

        return best_response(self.offers(bids, agent), self.power, fits)

    def regrets(self, bids: Bids) -> dict[str, float]:
        """Agent -> the most that it could gain by other bids, relative to what it gets; inf if that is 0."""
        users: dict[str, dict[str, float | None]] = {j: {} for j in self.supplies}
        for i, own in bids.items():
            for j, cost in own.items():
                users[j][i] = cost
        found = {}
        for i, amount in self.utilities(bids).items():
            offers = [self._offer(i, j, users[j]) for j in self.needs[i]]
            found[i] = max(most(offers, self.power) / amount - 1.0, 0.0) if amount else math.inf
        return found

    def is_equilibrium(self, bids: Bids, tolerance: float = 1e-9) -> bool:
        """Whether nobody can gain more than that part of what it gets."""
        return max(self.regrets(bids).values()) <= tolerance

    def is_certified(self, bids: Bids, tolerance: float = 1e-9) -> bool:
        """Three conditions that imply an equilibrium with the largest welfare: everybody gets something; the
        same of every link that somebody pays for, and nothing of others; and its budget is spent.

        The paper has the last two, and takes them for equivalent to an equilibrium (docs/errata.md).
        """
        got, prices = self.allocate(bids), self.prices(bids)
        for i, amount in self.utilities(bids).items():
            if not amount > 0.0:
                return False
            wanted = {
                j: amount if j in self.needs[i] else 0.0 for j in {*bids[i], *self.needs[i]} if prices[j]
            }
            if any(abs(got[i].get(j, 0.0) - x) > tolerance * amount for j, x in wanted.items()):
                return False
            if abs(math.fsum(cost or 0.0 for cost in bids[i].values()) - 1.0) > tolerance:
                return False
        return True
