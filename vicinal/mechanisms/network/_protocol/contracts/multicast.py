"""The multirate multicast mechanism, in which a group's receivers share one stream (thesis chapter 2).

On every link, sum over groups k of max_{i in k} a_i x_i <= c. Member i of group k quotes (y, q1, q2, rho):
its demand, the price of its own constraint a_i x_i <= m_k, and a price for its successor on the group's ring
on this link (ids ascending, cyclic). With j its predecessor, e its successor, w_k = sum of q1 over the group,
wbar the mean w of the other groups, n_k = max a y, m_k = r n_k:

    r^l = c / sum n_k if two or more groups demand; c/(n_k + 1) if one does
    allocation  x = r y, r the minimum over links
    tax, weak   sum over own links of a x q2_j + (q2_i - q1_e)^2 + (w_k - wbar)^2
                + eta q2_j (q1_i - q2_j)(m_k - a x) + xi wbar (w_k - wbar)(c - sum m);
                in a group of one no second term, wbar in place of q2_j, and q2 = 0
    tax, strong + zeta (rho_i - r)^2 - sum over own links of rhobar/(N^l - 1) sum over the others of a q1 y

The redistribution uses the payers' own q1, as corrected (erratum 1). As printed it uses the q2 of their
predecessors: an agent's q2 then sets its successor's payment, part of which the agent receives.

At an equilibrium, every group's prices add up to the link's multiplier, and a receiver below its group's rate
has the price 0.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.contract import (
    NO_LIMIT,
    AllocationAndTax,
    Quotes,
    Table,
    Tables,
)
from vicinal.mechanisms.network._protocol.contracts.links import LinkContract

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.utilities._valuations import Valuation

# Indices into an agent's message about a link. The message holds a demand, the agent's own price, a price for
# the next member of its multicast group, and a guess of the factor that scales demands to fit.
Y, Q1, Q2, RHO = 0, 1, 2, 3


def group_loads(
    link: LinkConstraint, groups: Mapping[str, Sequence[AgentId]], demands: Mapping[AgentId, float]
) -> dict[str, float]:
    """Return each multicast group's load on the link: the largest coefficient times demand of any member."""
    loads = {}
    for group, members in groups.items():
        largest = None
        for j in members:  # much quicker than ``max`` with a generator, as most groups are small
            load = link.coefficients[j] * demands[j]
            if largest is None or load > largest:
                largest = loads[group] = load
    return loads


def max_scaling_factor(link: LinkConstraint, loads: Mapping[str, float]) -> float:
    """Return the factor by which all demands can be multiplied without exceeding this link's capacity.
    Return ``NO_LIMIT`` (no limit) if all loads are exactly 0.
    """
    positive_loads = [load for load in loads.values() if load > 0.0]
    if not positive_loads:
        return NO_LIMIT
    return min(
        NO_LIMIT,
        link.capacity
        / (math.fsum(positive_loads) if len(positive_loads) > 1 or link.corners else positive_loads[0] + 1.0),
    )


class MulticastContract(LinkContract):
    """One receiver's allocation and tax rule in the multicast mechanism.

    In the settlement, taxes sum to zero for any demands, provided that every q2 equals the successor's q1 and
    q1 has the same sum in all groups. Payments and refunds then both total the sum of q1 a r y.

    Args:
        me: the agent's id.
        valuation: its private valuation v, strictly increasing.
        links: the links on its branch of the multicast tree, at least one. They must have groups.
        strong: whether budget balance at the equilibrium is strong or weak.
        eta, xi: the small positive weights of the two slack terms.
        zeta: the positive weight of the penalty for a wrong guess of r.
    Raises:
        ValueError: naming the agent and the link, if the input violates the mechanism's assumptions.
    """

    guess = RHO

    def __init__(
        self,
        me: AgentId,
        valuation: Valuation,
        links: Sequence[LinkConstraint],
        *,
        strong: bool = True,
        eta: float = 0.02,
        xi: float = 0.02,
        zeta: float = 1.0,
    ) -> None:
        super().__init__(me, valuation, links, strong)
        self.groups = {name: link.users_by_group() for name, link in self.links.items()}
        self.eta = eta
        self.xi = xi
        self.zeta = zeta

    def limits(self, tables: Tables) -> dict[str, float]:
        """Return, for each of the agent's links, the factor by which all demands can be multiplied without
        exceeding the link's capacity.
        """
        return {
            name: max_scaling_factor(link, self._group_loads(name, tables[name]))
            for name, link in self.links.items()
        }

    def allocation(self, tables: Tables, factor: float) -> float:
        """Return the agent's allocation: its demand times the network-wide scaling factor."""
        return factor * tables[self.channels[0]][self.me][Y]

    def share(self, tables: Tables, factor: float) -> AllocationAndTax:
        """Return the agent's allocation and tax."""
        first_quote = tables[self.channels[0]][self.me]
        x = self.allocation(tables, factor)
        terms: list[float] = []
        for name, link in self.links.items():
            if not link.contested:
                continue
            weight, unit = self.price_weight(link.capacity), self.slack_unit(link.capacity)
            table, coefficient = tables[name], link.coefficients[self.me]
            loads, peer_prices, wbar = self._group_loads(name, table), *self._group_price_sums(name, table)
            predecessor, successor = ring_neighbours(self.groups[name], link, self.me)
            quote = table[self.me]
            price = table[predecessor][Q2] if predecessor != self.me else wbar
            price_error = peer_prices + quote[Q1] - wbar
            group_slack = factor * loads[self._own_group(link)] - coefficient * x
            slack = link.capacity - factor * math.fsum(loads.values())
            terms += (
                coefficient * x * price,
                weight * (quote[Q2] - table[successor][Q1]) ** 2 if successor != self.me else 0.0,
                weight * price_error**2,
                weight * unit * self.eta * price * (quote[Q1] - price) * group_slack,
                weight * unit * self.xi * wbar * price_error * slack,
            )
            if self.strong:
                others = len(link.members) - 1
                rho = math.fsum(q[RHO] for j, q in table.items() if j != self.me) / others
                terms.append(-rho * self._others_payments(name, table) / others)
        if self.strong:
            terms.append(self.zeta * self.guess_unit * (first_quote[RHO] - factor) ** 2)
        return AllocationAndTax(x, math.fsum(terms))

    def reply(self, y: float, tables: Tables, factor: float) -> Quotes:
        """Return the messages that minimise the agent's tax if it demands ``y``.

        The agent optimises its own price q1, copies q2 from the q1 of the next member of its group, and sets
        its guess rho to ``factor``.
        """
        quotes: dict[str, tuple[float, ...]] = {}
        for name, link in self.links.items():
            if not link.contested:
                quotes[name] = (y, 0.0, 0.0, factor)
                continue
            unit = self.slack_unit(link.capacity)
            table = {**tables[name], self.me: (y, *tables[name][self.me][1:])}
            loads, peer_prices, wbar = self._group_loads(name, table), *self._group_price_sums(name, table)
            predecessor, successor = ring_neighbours(self.groups[name], link, self.me)
            price = table[predecessor][Q2] if predecessor != self.me else wbar
            group_slack = factor * (loads[self._own_group(link)] - link.coefficients[self.me] * y)
            slack = link.capacity - factor * math.fsum(loads.values())
            q1 = wbar - peer_prices - 0.5 * unit * (self.eta * price * group_slack + self.xi * wbar * slack)
            quotes[name] = (y, max(0.0, q1), table[successor][Q1] if successor != self.me else 0.0, factor)
        return quotes

    def _own_group(self, link: LinkConstraint) -> str:
        assert link.groups is not None
        return link.groups[self.me]

    def _group_loads(self, name: str, table: Table) -> dict[str, float]:
        return group_loads(self.links[name], self.groups[name], {j: quote[Y] for j, quote in table.items()})

    def _group_price_sums(self, name: str, table: Table) -> tuple[float, float]:
        """Sum the prices proposed for a link within each multicast group. Return the sum for this agent's
        group, without the agent's own price, and the mean of the other groups' sums.
        """
        own_group, groups = self._own_group(self.links[name]), self.groups[name]
        peer_prices = math.fsum(table[j][Q1] for j in groups[own_group] if j != self.me)
        others = math.fsum(table[j][Q1] for k, members in groups.items() if k != own_group for j in members)
        return peer_prices, others / (len(groups) - 1)

    def _others_payments(self, name: str, table: Table) -> float:
        """Return what the link's other users would pay for their demands at their proposed prices. This
        agent's tax refund is computed from that amount.
        """
        link = self.links[name]
        return math.fsum(a * table[j][Q1] * table[j][Y] for j, a in link.coefficients.items() if j != self.me)


def ring_neighbours(
    groups: Mapping[str, Sequence[AgentId]], link: LinkConstraint, agent: AgentId
) -> tuple[AgentId, AgentId]:
    """Return the predecessor and successor of ``agent`` in its multicast group on this link.

    The group's users of the link form a ring in order of id. A lone user is its own predecessor and
    successor.
    """
    assert link.groups is not None
    members = groups[link.groups[agent]]
    k = members.index(agent)
    return members[k - 1], members[(k + 1) % len(members)]
