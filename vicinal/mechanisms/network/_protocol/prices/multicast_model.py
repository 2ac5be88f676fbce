"""Compute a Newton step for multicast prices, by minimising a quadratic approximation of the dual function.

The variables are the receivers' prices mu_il >= 0, which must sum to lambda_l in every group on link l:

    min  sum over receivers of -y_i dP_i + s_i dP_i^2 / 2  +  sum over links of c_l lambda_l,
    dP_i = sum over i's links of a_il mu_il - P_i

This is the dual of maximising the sum of P_i x_i - (x_i - y_i)^2 / (2 s_i) subject to a_il x_i <= m_kl and
sum over k of m_kl <= c_l. ``interior_point`` solves both problems and so identifies the zero prices. The
other prices then follow from linear equations. If prices are not unique, the method returns a central
solution.

As in ``active_set``, Python floats are used in a fixed order so that all agents get the same bits.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.prices.active_set import solve_by_full_pivoting
from vicinal.mechanisms.network._protocol.prices.interior_point import (
    InteriorPointSolver,
    ReceiverLinkIndex,
    ValueCurvature,
)

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId

# The iteration limit of the interior-point method, which typically takes about ten steps.
MAX_ITERATIONS = 60
# The interior-point prices are refined by solving linear equations. Accept that refinement only if no price
# changes by more than this fraction of the largest price.
MAX_POLISH_CHANGE = 1e-5


@dataclass(frozen=True, slots=True)
class MulticastLink:
    """A multicast link's capacity and its receivers.

    Attributes:
        amount: c > 0.
        groups: group -> receiver -> a > 0.
    """

    amount: float
    groups: Mapping[str, Mapping[AgentId, float]]


def index_receivers_and_links(agents: list[AgentId], links: Mapping[str, MulticastLink]) -> ReceiverLinkIndex:
    """Number the receivers, links and groups for the solver. The (receiver, link) pairs are ordered by link,
    then group, then receiver.
    """
    index_of = {i: k for k, i in enumerate(agents)}
    pairs = ReceiverLinkIndex(agents, [link.amount for link in links.values()], of=[[] for _ in agents])
    for number, link in enumerate(links.values()):
        pairs.groups.append([])
        for members in link.groups.values():
            pairs.groups[-1].append(len(pairs.link))
            pairs.members.append([])
            for i, a in members.items():
                pairs.of[index_of[i]].append(len(pairs.a))
                pairs.members[-1].append(len(pairs.a))
                pairs.who.append(index_of[i])
                pairs.group.append(len(pairs.link))
                pairs.a.append(a)
            pairs.link.append(number)
    return pairs


def minimise_multicast_dual(
    bends: Mapping[AgentId, ValueCurvature], links: Mapping[str, MulticastLink]
) -> dict[str, dict[AgentId, float]]:
    """Return the prices that minimise the quadratic model of the multicast dual function, as link -> receiver
    -> price.

    Receivers and links must be sorted, and every receiver must be on a link. Inactive prices are exactly 0,
    and all groups on a link have the same price sum up to rounding.
    """
    pairs, receivers = index_receivers_and_links(list(bends), links), list(bends.values())
    solver = InteriorPointSolver(receivers, pairs)
    solver.solve(MAX_ITERATIONS)
    size = max(pairs.capacities)
    used = [p * size >= t * solver.scale for p, t in zip(solver.price, solver.t, strict=True)]
    price = [p if use else 0.0 for p, use in zip(solver.price, used, strict=True)]
    mu = [0.0] * len(pairs.a)
    for group_pairs, number in zip(pairs.members, pairs.link, strict=True):
        # A receiver that takes less than its group's rate should have price 0, but the solver's prices are
        # never exactly 0. So divide the receiver's price by a typical price, and its shortfall from the
        # group's rate by a typical rate. Set the price to 0 if the first ratio is the smaller one.
        kept = [q for q in group_pairs if solver.mu[q] * size >= solver.u[q] * solver.scale] or group_pairs
        total = math.fsum(solver.mu[q] for q in kept)
        for q in kept:
            mu[q] = price[number] * solver.mu[q] / total
    mu = _polish_receiver_prices(receivers, pairs, mu, solver.m, price)
    prices: dict[str, dict[AgentId, float]] = {}
    for number, name in enumerate(links):
        link_prices = {
            pairs.agents[pairs.who[q]]: mu[q] for k in pairs.groups[number] for q in pairs.members[k]
        }
        prices[name] = dict(sorted(link_prices.items()))
    return prices


def _polish_receiver_prices(
    curvatures: list[ValueCurvature],
    pairs: ReceiverLinkIndex,
    mu: list[float],
    m: list[float],
    price: list[float],
) -> list[float]:
    """Refine the receivers' prices (mu) by solving the active constraints as linear equations.

    With x = y + s (P - sum of a mu), these are a x = m where mu > 0 and, on each link with lambda > 0, sum of
    m = c and sum of mu = lambda in every group.
    """
    for _ in range(2):
        free, groups, links = _find_active_unknowns(pairs, mu, price)
        matrix, right = _build_active_equations(curvatures, pairs, mu, m, price)
        change = solve_by_full_pivoting(matrix, right)
        new = list(mu)
        for n, q in enumerate(free):
            new[q] += change[n]
        if max(map(abs, change[: len(free)]), default=0.0) > MAX_POLISH_CHANGE * max(mu) or min(new) < 0.0:
            return mu
        m = list(m)
        price = list(price)
        mu = new
        for n, k in enumerate(groups, len(free)):
            m[k] += change[n]
        for n, number in enumerate(links, len(free) + len(groups)):
            price[number] += change[n]
    return mu


def _find_active_unknowns(
    pairs: ReceiverLinkIndex, mu: list[float], price: list[float]
) -> tuple[list[int], list[int], list[int]]:
    """Return the pairs with a positive price, the groups on links with one, and those links."""
    free = [q for q, value in enumerate(mu) if value > 0.0]
    links = [number for number, value in enumerate(price) if value > 0.0]
    groups = [k for number in links for k in pairs.groups[number]]
    return free, groups, links


def _build_active_equations(
    curvatures: list[ValueCurvature],
    pairs: ReceiverLinkIndex,
    mu: list[float],
    m: list[float],
    price: list[float],
) -> tuple[list[list[float]], list[float]]:
    """Return the matrix and the right side for the changes of the active unknowns, in their order."""
    free, groups, links = _find_active_unknowns(pairs, mu, price)
    column = {("mu", q): n for n, q in enumerate(free)}
    column |= {("m", k): len(column) + n for n, k in enumerate(groups)}
    column |= {("price", number): len(column) + n for n, number in enumerate(links)}
    matrix = [[0.0] * len(column) for _ in column]
    right: list[float] = []
    for n, q in enumerate(free):
        i = pairs.who[q]
        b, priced_pairs = curvatures[i], [p for p in pairs.of[i] if mu[p] > 0.0]
        for p in priced_pairs:
            matrix[n][column["mu", p]] = pairs.a[q] * pairs.a[p] * b.spread
        matrix[n][column["m", pairs.group[q]]] = 1.0
        x = b.demand + b.spread * math.fsum((b.price, *(-pairs.a[p] * mu[p] for p in priced_pairs)))
        right.append(pairs.a[q] * x - m[pairs.group[q]])
    for n, k in enumerate(groups, len(free)):
        for q in pairs.members[k]:
            if mu[q] > 0.0:
                matrix[n][column["mu", q]] = 1.0
        matrix[n][column["price", pairs.link[k]]] = -1.0
        right.append(math.fsum((price[pairs.link[k]], *(-mu[q] for q in pairs.members[k]))))
    for n, number in enumerate(links, len(free) + len(groups)):
        for k in pairs.groups[number]:
            matrix[n][column["m", k]] = 1.0
        right.append(math.fsum((pairs.capacities[number], *(-m[k] for k in pairs.groups[number]))))
    return matrix, right
