"""A test problem for the private-goods or public-goods mechanism. It pairs vicinal's allocation and tax rules
with an independent implementation of the same formulas.
"""

import math

import numpy as np

from tests.mechanisms.goods.literal import EXACT, Literal, LiteralPublic
from tests.node.instances import forms, in_neighbours, routes, thesis
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods
from vicinal.node.utilities import build

# The tolerance for rounding errors in a sum of up to 8 demands. Agents scale a demand down each time they
# relay it. Undoing that scaling multiplies the demand's rounding error by at most 4.
ROUNDING = 1e-13
XI = 0.875
CAPACITIES = [5.0, -3.0, 2.0]


class Setting:
    """One test problem with vicinal's contracts (allocation and tax rules) for all agents. For comparison it
    also holds independent implementations in floats and in exact fractions.
    """

    def __init__(self, kind, graph, goods, separable, seed=0, xi=XI):
        self.kind, self.graph, self.goods, self.xi = kind, graph, goods, xi
        self.agents = tuple(sorted(graph))
        n = len(self.agents)
        self.utilities = thesis(graph, seed, goods) if separable else forms(graph, seed, goods, 0.5, 12.0)
        self.c = CAPACITIES[:goods] if kind == "private" else [0.0] * goods
        self.routes, self.in_neighbours = routes(graph), in_neighbours(graph)
        if kind == "private":
            # Choose the mechanism's price scale delta so that the best-response map is a contraction. For n
            # agents this requires delta > n * a / 2, where a is the largest inverse curvature of any utility.
            largest = float((-1 / (2 * self.utilities.theta)).max()) if separable else 2.0
            self.delta = 1.02 * n * largest / 2
            self.contracts = {
                i: PrivateGoods(
                    self.routes[i], self.in_neighbours[i], self.utility(i), self.c, xi, self.delta
                )
                for i in self.agents
            }
            self.literal, self.exact = (
                Literal(graph, self.utilities, self.c, xi, self.delta, number) for number in (float, EXACT)
            )
        else:
            self.delta = 1.02 * 25.0 / (2 * n)
            self.contracts = {
                i: PublicGoods(self.routes[i], self.in_neighbours[i], self.utility(i), goods, xi, self.delta)
                for i in self.agents
            }
            self.literal, self.exact = (
                LiteralPublic(graph, self.utilities, xi, self.delta, number) for number in (float, EXACT)
            )

    def utility(self, i):
        return build(self.utilities.spec(i))

    def random(self, seed, size=50.0):
        rng = np.random.default_rng([seed, 1])
        return {i: rng.normal(0, size, (len(self.agents) + 1, self.goods)) for i in self.agents}

    def view(self, i, messages):
        return self.contracts[i].view({j: messages[j] for j in self.in_neighbours[i]})

    def respond(self, i, messages):
        return self.contracts[i].best_response(self.view(i, messages))

    def outcome(self, i, messages):
        return self.contracts[i].outcome(messages[i], self.view(i, messages))

    def price_size(self, size):
        """Return the typical magnitude of prices when the agents' demands have the magnitude ``size``."""
        return size * (len(self.agents) * self.delta if self.kind == "public" else 1.0 / self.delta)

    def optimum(self):
        """Return the optimal allocations and the equilibrium prices, each of shape (agents, goods)."""
        if self.kind == "private":
            x, multiplier = self.utilities.optimum(self.c)
            return x, np.broadcast_to(multiplier, x.shape)
        x, prices = self.utilities.public_optimum()
        return np.broadcast_to(x, prices.shape), prices

    def nash(self):
        x, p = self.optimum()
        return self.literal.nash(x, p[0]) if self.kind == "private" else self.literal.nash(x[0], p)

    def many(self, i, own, messages):
        """Return agent i's payoff for each message in a batch of alternatives, with the other agents'
        messages fixed. The batch has shape (alternatives, agents + 1, goods).
        """
        m, lit = self.literal.read(messages), self.literal
        s, z, p = (np.array(v) for v in (lit.others(i, m), lit.decoded(i, i, m), lit.price(i, m)))
        n, xi = len(self.agents), self.xi
        hessian, sigma = np.array(lit.hessian[i]), np.array(lit.sigma[i])
        targets = []
        for r in self.agents:
            heard = m[r].y if r in lit.neighbours[i] else m[lit.n[i][r]].q[r]
            targets.append([xi * v for v in heard])
        off = own[:, 1:] - np.array(targets)
        me = self.agents.index(i)
        off[:, me] = own[:, 1 + me] - xi * own[:, 0]
        share = np.array(self.c) / n
        x = own[:, 0] - s / (n - 1) + share if self.kind == "private" else (own[:, 0] + s) / n
        value = 0.5 * np.einsum("mk,kl,ml->m", x, hessian, x) + x @ sigma
        tax = (x - share) @ p + np.square(off).sum(axis=(1, 2))
        if self.kind == "public":
            tax = tax + self.delta / 2 * np.square(xi * z - xi * own[:, 0]).sum(axis=1)
        return value - tax


def deviations(shape, count, seed=0):
    """Yield random changes of size 1e-3 to 30 to an agent's message. Each affects the agent's demand, one
    relayed demand, or the whole message.
    """
    rng = np.random.default_rng([seed, 2])
    for k in range(count):
        step = rng.normal(size=shape) * 10 ** rng.uniform(-3, math.log10(30))
        if k % 3 == 0:
            step[1:] = 0.0
        elif k % 3 == 1:
            keep = int(rng.integers(1, shape[0]))
            step[[row for row in range(shape[0]) if row != keep]] = 0.0
        yield step
