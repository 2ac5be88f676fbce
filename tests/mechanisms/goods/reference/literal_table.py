"""Reference formulas for the private-goods and public-goods mechanisms (docs/design/goods-theory.md).

Each message holds a copy of every agent's demand, called a proxy. Each agent that relays a demand multiplies
it by the damping factor xi.

A message profile is a pair (Y, Q) of shapes (N, K) and (N, N, K). Y[i] is y_i, and Q[i, r] is q_i^r, agent
i's proxy of y_r. Methods take a whole profile and return values for all agents.
"""

from dataclasses import dataclass
from functools import cached_property

import numpy as np

from tests.mechanisms.goods.reference.model import Array, Net, Utilities

Profile = tuple[Array, Array]
# All agents' messages are stored together in a tuple of arrays. This type locates one part of a message, such
# as a demand, as (index of the array, index within it).
Cell = tuple[int, tuple[int, ...]]


@dataclass(frozen=True)
class Table:
    """Base class of the reference mechanisms for private and public goods.

    Attributes:
        net: the graph with distances, next hops n(i,r) and echoes g_i.
        v: all agents' utilities.
        xi, delta: public constants.
        printed: take (4.16b) and (4.26) as printed, with exponent 1 instead of g_i (erratum E1).
    """

    net: Net
    v: Utilities
    xi: float
    delta: float
    printed: bool = False

    @property
    def goods(self) -> int:
        return self.v.s.shape[1]

    @property
    def echo(self) -> Array:
        """For each agent, the exponent g in xi^g, where xi is the damping factor. A neighbour sends the
        agent's own demand back to it scaled by xi^g, and the agent divides by xi^g to recover the demand.
        """
        return np.ones(self.net.size) if self.printed else self.net.g

    @cached_property
    def _powers(self) -> tuple[Array, Array]:
        """The factors by which demands have been scaled when they reach each agent. They are powers of the
        damping factor xi, because a demand is multiplied by xi each time it is forwarded.

        The first array, xi^e(i,r) of shape (N, N, 1), is for the other agents' demands. The second, xi^g_i of
        shape (N, 1), is for an agent's own.
        """
        return (self.xi**self.net.e)[:, :, None], (self.xi**self.echo)[:, None]

    def zero(self) -> Profile:
        n = self.net.size
        return np.zeros((n, self.goods)), np.zeros((n, n, self.goods))

    def random(self, rng: np.random.Generator, size: float) -> Profile:
        Y, Q = self.zero()
        return rng.normal(0, size, Y.shape), rng.normal(0, size, Q.shape)

    def said_by(self, i: int) -> list[Cell]:
        """Return the positions of agent i's message within the arrays that hold all messages. The first
        position is that of the agent's own demand, and the others are those of its copies of every agent's
        demand.
        """
        return [(0, (i,)), *((1, (i, r)) for r in range(self.net.size))]

    def decoded(self, Q: Array) -> tuple[Array, Array]:
        """Recover the demands from ``Q``, the scaled-down copies that agents forward to each other.

        Return each agent's own demand as echoed back to it, and its sum of the others' demands. Both have
        shape (agents, goods).
        """
        n = self.net.size
        Z = Q[self.net.hop, np.arange(n)] / self._powers[0]
        own = Q[self.net.hop.diagonal(), np.arange(n)] / self._powers[1]
        Z[np.arange(n), np.arange(n)] = 0.0
        return own, Z.sum(axis=1)

    def squares(self, i: int, Y: Array, Q: Array) -> float:
        """Return the penalty that agent i pays for forwarding demands inaccurately.

        The penalty sums the squared errors in its copies of its own demand, its neighbours' demands and all
        other demands.
        """
        total = np.square(Q[i, i] - self.xi * Y[i]).sum()
        for r in range(self.net.size):
            if r in self.net.near[i]:
                total += np.square(Q[i, r] - self.xi * Y[r]).sum()
            elif r != i:
                total += np.square(Q[i, r] - self.xi * Q[self.net.hop[i, r], r]).sum()
        return float(total)

    def demand(self, own: Array, S: Array) -> Array:
        """Return each agent's best-response demand. ``own`` is its own demand as echoed by a neighbour, and
        ``S`` is the other agents' total demand.
        """
        raise NotImplementedError

    def best_response(self, m: Profile) -> Profile:
        new = self.demand(*self.decoded(m[1]))
        return new, self.proxies(*m, new)

    def proxies(self, Y: Array, Q: Array, new: Array) -> Array:
        """Return the copies of all demands that each agent forwards in its best response.

        Each copy is multiplied by the damping factor xi. ``new`` holds the agents' own best-response demands.
        """
        n = self.net.size
        # Agent i learns agent r's demand from its neighbour on a shortest path to r. Entry (i, r) is that
        # neighbour's copy of the demand.
        farther = Q[self.net.hop, np.arange(n)]
        R = np.where(self.net.listens[:, :, None], Y[None], farther)
        R[np.arange(n), np.arange(n)] = new
        return self.xi * R

    def nash_of(self, Y: Array) -> Profile:
        """Return the message profile in which the agents demand Y and relay all demands accurately.

        The relayed copies are q_i^r = xi^d(i,r) y_r and q_i^i = xi y_i.
        """
        power = self.xi ** np.where(np.eye(self.net.size, dtype=bool), 1, self.net.d)
        return Y, power[:, :, None] * Y[None]


@dataclass(frozen=True)
class Private(Table):
    """The reference mechanism for private goods. ``c`` holds one capacity per good.

    ``without_share`` selects thesis (4.63) as printed, which lacks the term -c/N (erratum E3).
    """

    c: Array = None  # type: ignore[assignment]
    without_share: bool = False

    def allocation(self, m: Profile) -> Array:
        Y, Q = m
        n = self.net.size
        _, S = self.decoded(Q)
        return Y - S / (n - 1) + self.c / n

    def price(self, m: Profile) -> Array:
        own, S = self.decoded(m[1])
        return (own + S) / self.delta

    def tax(self, m: Profile) -> Array:
        share = self.c / self.net.size
        linear = (self.price(m) * (self.allocation(m) - share)).sum(axis=1)
        return linear + [self.squares(i, *m) for i in range(self.net.size)]

    def demand(self, own: Array, S: Array) -> Array:
        n = self.net.size
        new = S / (n - 1) + self.v.demand((own + S) / self.delta)
        return new if self.without_share else new - self.c / n

    def nash(self, x: Array, multiplier: Array) -> Profile:
        """Return the equilibrium messages for the optimal allocation x* and the clearing prices lambda*.

        The demands are y_i = ((N-1)/N)(x_i* - c/N) + delta lambda*/N (erratum E4).
        """
        n = self.net.size
        return self.nash_of((n - 1) / n * (x - self.c / n) + self.delta * multiplier / n)


@dataclass(frozen=True)
class Public(Table):
    """The reference mechanism for a public good."""

    def allocation(self, m: Profile) -> Array:
        Y, Q = m
        return (Y + self.decoded(Q)[1]) / self.net.size

    def price(self, m: Profile) -> Array:
        own, S = self.decoded(m[1])
        return self.delta * ((self.net.size - 1) * own - S)

    def tax(self, m: Profile) -> Array:
        own, _ = self.decoded(m[1])
        fifth = self.delta / 2 * np.square(self.xi * own - self.xi * m[0]).sum(axis=1)
        linear = (self.price(m) * self.allocation(m)).sum(axis=1)
        return linear + [self.squares(i, *m) for i in range(self.net.size)] + fifth

    def demand(self, own: Array, S: Array) -> Array:
        n, xi, delta = self.net.size, self.xi, self.delta
        b = delta * ((n - 1) * own - S) - n * delta * xi**2 * (own + S)
        return n * self.v.demand(b, n**2 * delta * xi**2) - S

    def nash(self, x: Array, mu: Array) -> Profile:
        """Return the equilibrium messages for the optimal level x* and the personal prices mu*.

        The demands are y_i = x* + mu_i*/(delta N).
        """
        return self.nash_of(x + mu / (self.delta * self.net.size))
