"""Reference formulas for all variants of the summary mechanism, in which agents exchange sums of demands
along a tree (docs/design/goods-theory.md).

A message profile is a triple (y, n, q). y has shape (N, K). n[e] is n_i^j for the directed edge e = (i, j),
in the order of ``Tree.edges``. q[i] is q_{phi(i)}^i, the echo of i's demand that phi(i) sends.
"""

from dataclasses import dataclass

import numpy as np

from tests.mechanisms.goods.reference.model import Array, Tree, Utilities

Profile = tuple[Array, Array, Array]
# All agents' messages are stored together in a tuple of arrays. This type locates one part of a message, such
# as a demand, as (index of the array, index within it).
Cell = tuple[int, tuple[int, ...]]


@dataclass(frozen=True)
class Summary:
    """An independent implementation of the summary mechanism's "plain" variant, in which all agents have the
    same weight. ``c`` holds one capacity per good.

    Attributes:
        tree, v: the network.
        delta: price scale (thesis: 1).
        c: capacities.
    """

    tree: Tree
    v: Utilities
    delta: float
    c: Array

    @property
    def size(self) -> int:
        return self.tree.size

    def zero(self) -> Profile:
        goods = self.v.s.shape[1]
        return (
            np.zeros((self.size, goods)),
            np.zeros((len(self.tree.edges), goods)),
            np.zeros((self.size, goods)),
        )

    def random(self, rng: np.random.Generator, size: float) -> Profile:
        return tuple(rng.normal(0, size, part.shape) for part in self.zero())  # type: ignore[return-value]

    def said_by(self, i: int) -> list[Cell]:
        """Return where the parts of agent i's message are stored in the arrays of all agents' messages.

        Its demand y_i comes first, then its subtree sums n_i^j, then its copies q_i^j of demands, each in
        ascending order of the neighbour j.
        """
        edges = [(1, (self.tree.at[i, j],)) for j in self.tree.near[i]]
        return [(0, (i,)), *edges, *((2, (int(j),)) for j in np.flatnonzero(self.tree.phi == i))]

    def B(self, m: Profile) -> Array:
        """For every tree edge (i, j), return the total demand that agent j reports for its side of the tree.

        The formula is B_i^j = y_j + sum over k in N(j), k != i of n_j^k.
        """
        y, n, _ = m
        result = y[self.tree.head].copy()
        np.add.at(result, self.tree.into, n[self.tree.out_of])
        return result

    def A(self, m: Profile) -> Array:
        """Return each agent's estimate of the other agents' total demand. It is the sum of the subtree totals
        that its neighbours report (see ``B``).
        """
        result = np.zeros_like(m[0])
        np.add.at(result, self.tree.tail, self.B(m))
        return result

    def allocation(self, m: Profile) -> Array:
        return m[0] - self.A(m) / (self.size - 1) + self.c / self.size

    def price(self, m: Profile) -> Array:
        return self.price_at(self.A(m), m[2])

    def price_at(self, A: Array, q: Array) -> Array:
        return (q + A) / self.delta

    def linear(self, m: Profile) -> Array:
        """Return every agent's payment: its price times the quantity that it gets beyond an equal share."""
        return (self.price(m) * (self.allocation(m) - self.c / self.size)).sum(axis=1)

    def squares(self, m: Profile) -> Array:
        """Return the penalty that each agent pays for forwarding other agents' demands inaccurately.

        The penalty is the total squared error in its sums of demands over subtrees and in its copies of
        neighbours' demands.
        """
        total = np.zeros(self.size)
        np.add.at(total, self.tree.tail, np.square(m[1] - self.B(m)).sum(axis=1))
        np.add.at(total, self.tree.phi, np.square(m[2] - m[0]).sum(axis=1))
        return total

    def tax(self, m: Profile) -> Array:
        return self.linear(m) + self.squares(m)

    def demand(self, A: Array, q: Array) -> Array:
        """Return each agent's best-response demand. ``A`` is the other agents' total demand, and ``q`` is the
        agent's own demand as echoed by a neighbour.
        """
        return A / (self.size - 1) - self.c / self.size + self.v.demand(self.price_at(A, q))

    def best_response(self, m: Profile) -> Profile:
        return self.demand(self.A(m), m[2]), self.B(m), m[0].copy()

    def nash_of(self, y: Array) -> Profile:
        """Return the message profile in which the agents demand ``y``, and all forwarded demands and sums
        of demands are exact.
        """
        return y, np.array([y[behind].sum(axis=0) for behind in self.tree.behind]), y.copy()

    def nash(self, x: Array, multiplier: Array) -> Profile:
        n = self.size
        return self.nash_of((n - 1) / n * (x - self.c / n) + self.delta * multiplier / n)


@dataclass(frozen=True)
class Weighted(Summary):
    """The summary mechanism with weights but no anchor. ``w`` holds one weight per agent; the weights lie in
    (0, 1/2) and sum to 1.
    """

    w: Array = None  # type: ignore[assignment]

    @property
    def W(self) -> Array:
        return self.w[:, None]

    def allocation(self, m: Profile) -> Array:
        return (1 - self.W) * m[0] - self.W * self.A(m) + self.c / self.size

    def demand(self, A: Array, q: Array) -> Array:
        return (self.v.demand(self.price_at(A, q)) - self.c / self.size + self.W * A) / (1 - self.W)

    def nash(self, x: Array, multiplier: Array) -> Profile:
        return self.nash_of(x - self.c / self.size + self.W * self.delta * multiplier)


@dataclass(frozen=True)
class AnchoredPrivate(Weighted):
    """The "anchored" variant of the summary mechanism for private goods. It adds a tax on the squared gap
    between an agent's demand and a neighbour's copy of that demand.
    """

    @property
    def rho(self) -> Array:
        return (1 - self.w) / self.delta

    def tax(self, m: Profile) -> Array:
        return self.linear(m) + self.squares(m) + self.rho / 2 * np.square(m[2] - m[0]).sum(axis=1)

    def demand(self, A: Array, q: Array) -> Array:
        share, D = self.c / self.size, self.delta * (1 - self.w)
        x = self.v.demand((A - share) / D[:, None], 1 / D)
        return (x + self.W * A - share) / (1 - self.W)


@dataclass(frozen=True)
class AnchoredPublic(AnchoredPrivate):
    """The summary mechanism's "anchored" variant for public goods. The inherited capacities c are unused and
    should be zero.
    """

    @property
    def rho(self) -> Array:
        return self.delta * (1 - self.w)

    def allocation(self, m: Profile) -> Array:
        return m[0] + self.A(m)

    def price_at(self, A: Array, q: Array) -> Array:
        return self.delta * ((1 - self.W) * q - self.W * A)

    def linear(self, m: Profile) -> Array:
        return (self.price(m) * self.allocation(m)).sum(axis=1)

    def demand(self, A: Array, q: Array) -> Array:
        return self.v.demand(-self.delta * A, self.delta * (1 - self.w)) - A

    def nash(self, x: Array, mu: Array) -> Profile:
        return self.nash_of(self.W * x + mu / self.delta)


def water_filling(a: Array, cap: float) -> Array:
    """Return agent weights that sum to 1 and are proportional to ``a``, except that none exceeds ``cap``."""
    a = np.asarray(a, dtype=float)
    capped = np.zeros(len(a), dtype=bool)
    while True:
        s = (1 - cap * capped.sum()) / a[~capped].sum()
        over = ~capped & (s * a > cap)
        if not over.any():
            return np.where(capped, cap, s * a)
        capped |= over
