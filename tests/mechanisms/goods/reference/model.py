"""Graphs, trees and utilities for the reference mechanisms, in the notation of docs/design/goods-theory.md.

Agents are 0..N-1. The edge i -> j means "i listens to j". Arrays over agents have N rows and K columns
(goods or features). Nothing of the project is used.
"""

import math
from collections import deque
from dataclasses import dataclass
from functools import cached_property

import networkx as nx
import numpy as np

Array = np.ndarray
ETA = 25.0


def hops(listens: list[list[int]], start: int) -> list[float]:
    """Return the distances from ``start`` to all agents, by breadth-first search along "listens to" edges."""
    distance = [math.inf] * len(listens)
    distance[start] = 0
    queue = deque([start])
    while queue:
        i = queue.popleft()
        for j in listens[i]:
            if distance[j] == math.inf:
                distance[j] = distance[i] + 1
                queue.append(j)
    return distance


class Net:
    """A directed graph with the shortest paths along which agents forward each other's demands.

    It holds the distances, the next hops, and the delay until each agent's demand is echoed back to it. Ties
    between next hops go to the smallest id.
    """

    def __init__(self, graph: nx.Graph) -> None:
        both = nx.DiGraph(graph)
        assert sorted(both) == list(range(len(both)))
        self.size = n = len(both)
        self.near = [sorted(both.successors(i)) for i in range(n)]
        self.d = np.array([hops(self.near, i) for i in range(n)])
        assert np.isfinite(self.d).all(), "not strongly connected"
        self.listens = self.d == 1
        self.hop = np.empty((n, n), dtype=int)
        for i in range(n):
            for r in range(n):
                if r == i:
                    self.hop[i, i] = min(self.near[i], key=lambda j, i=i: (self.d[j, i], j))
                else:
                    self.hop[i, r] = min(j for j in self.near[i] if self.d[j, r] == self.d[i, r] - 1)
        # A demand is multiplied by a damping factor each time it is forwarded. e[i, r] is the number of
        # multiplications on the way from agent r to agent i. g[i] is the number for agent i's own demand,
        # which a neighbour sends back to i.
        self.g = np.array([self.d[self.hop[i, i], i] for i in range(n)])
        self.e = np.maximum(1, self.d - 1)
        self.diameter = int(self.d.max())


class Tree:
    """A spanning tree along which agents send sums of demands. It also gives each directed edge an index
    into the array that stores those sums.

    Each agent i has one neighbour phi(i) that sends i's demand back to it.

    Attributes:
        edges: all (i, j) with j in N(i), sorted: the index of n_i^j.
        phi: phi(i), by default the smallest neighbour. q_{phi(i)}^i is stored at i: one number per agent.
    """

    def __init__(self, graph: nx.Graph, phi: list[int] | None = None) -> None:
        assert nx.is_tree(graph)
        self.size = len(graph)
        self.near = [sorted(graph[i]) for i in range(self.size)]
        self.phi = np.array([near[0] for near in self.near] if phi is None else phi)
        self.edges = [(i, j) for i in range(self.size) for j in self.near[i]]
        index = {edge: k for k, edge in enumerate(self.edges)}
        self.at = index
        self.tail = np.array([i for i, _ in self.edges])  # The agent i of each edge (i, j).
        self.head = np.array([j for _, j in self.edges])  # The neighbour j of each edge (i, j).
        # Each edge (i, j) carries the total demand on j's side of the tree. That total includes the totals of
        # j's other edges (j, k), so list all pairs of edges (i, j) and (j, k) for the summation.
        pairs = [(index[i, j], index[j, k]) for i, j in self.edges for k in self.near[j] if k != i]
        self.into = np.array([a for a, _ in pairs], dtype=int)
        self.out_of = np.array([b for _, b in pairs], dtype=int)

    @cached_property
    def d(self) -> Array:
        return np.array([hops(self.near, i) for i in range(self.size)])

    @property
    def diameter(self) -> int:
        # Two breadth-first searches suffice: the node farthest from any node ends a longest path.
        far = int(np.argmax(hops(self.near, 0)))
        return int(max(hops(self.near, far)))

    @cached_property
    def behind(self) -> list[list[int]]:
        """For every tree edge (i, j), the agents on j's side of that edge, including j."""
        result = []
        for i, j in self.edges:
            seen, stack = {i, j}, [j]
            while stack:
                for k in self.near[stack.pop()]:
                    if k not in seen:
                        seen.add(k)
                        stack.append(k)
            result.append(sorted(seen - {i}))
        return result


# Utilities of all agents at once -------------------------------------------------------------------------


@dataclass(frozen=True)
class Quadratics:
    """The quadratic utility functions of all agents.

    Agent i has v_i(x) = x'H_i x / 2 + s_i.x. H is negative definite of shape (N, K, K); s is (N, K).
    """

    H: Array
    s: Array

    @property
    def curvature(self) -> tuple[Array, Array]:
        """Each agent's lowest and highest curvature: the extreme eigenvalues of its utility's negated
        Hessian.
        """
        eigenvalues = np.linalg.eigvalsh(-self.H)
        return eigenvalues[:, 0], eigenvalues[:, -1]

    def value(self, X: Array) -> Array:
        return 0.5 * np.einsum("ik,ikl,il->i", X, self.H, X) + (self.s * X).sum(axis=1)

    def gradient(self, X: Array) -> Array:
        return np.einsum("ikl,il->ik", self.H, X) + self.s

    def demand(self, P: Array, ridge: Array | float = 0.0) -> Array:
        """Return each agent's demand at the prices ``P``. The demand is the allocation x that maximises
        utility - payment - ridge * |x|^2 / 2, where ``ridge`` weights an optional penalty.
        """
        ridge = np.broadcast_to(np.asarray(ridge, dtype=float), (len(P),))
        if P.shape[1] == 1:
            return (P - self.s) / (self.H[:, :, 0] - ridge[:, None])
        system = self.H - ridge[:, None, None] * np.eye(P.shape[1])
        return np.linalg.solve(system, (P - self.s)[:, :, None])[:, :, 0]


@dataclass(frozen=True)
class LogCosh:
    """Non-quadratic utility functions for all agents, with curvatures in (low, high].

    Agent i has v_i(x) = sum_k s x - low x^2 / 2 - (high - low) log cosh x.
    """

    low: Array
    high: Array
    s: Array

    @property
    def curvature(self) -> tuple[Array, Array]:
        return self.low.min(axis=1), self.high.max(axis=1)

    def value(self, X: Array) -> Array:
        log_cosh = np.logaddexp(X, -X) - math.log(2.0)
        return (self.s * X - self.low * X**2 / 2 - (self.high - self.low) * log_cosh).sum(axis=1)

    def gradient(self, X: Array) -> Array:
        return self.s - self.low * X - (self.high - self.low) * np.tanh(X)

    def demand(self, P: Array, ridge: Array | float = 0.0) -> Array:
        """Return all demands to full precision, by Newton's method safeguarded with bisection."""
        low = self.low + np.broadcast_to(np.asarray(ridge, dtype=float), (len(P),))[:, None]
        bend, target = self.high - self.low, self.s - P
        # The demand x solves the first-order condition low * x + bend * tanh(x) = target. Bracket the root
        # using |tanh(x)| < 1.
        left, right = (target - bend) / low, (target + bend) / low
        x = target / (low + bend)
        for _ in range(200):
            tanh = np.tanh(x)
            off = low * x + bend * tanh - target
            left, right = np.where(off < 0, x, left), np.where(off > 0, x, right)
            new = x - off / (low + bend * (1 - tanh**2))
            new = np.where((new > left) & (new < right), new, 0.5 * (left + right))
            new = np.where(off == 0, x, new)
            if (np.abs(new - x) <= 1e-16 * np.abs(x)).all():
                break
            x = new
        return x


Utilities = Quadratics | LogCosh


def thesis(n: int, seed: int, goods: int = 1, eta: float = ETA) -> Quadratics:
    """Sample utilities v = theta x^2 + sigma x with uniform parameters, as in thesis section 5.2."""
    rng = np.random.default_rng(seed)
    theta = rng.uniform(-eta / 2, -1 / (2 * eta), (n, goods))
    sigma = rng.uniform(10, 20, (n, goods))
    return diagonal(theta, sigma)


def diagonal(theta: Array, sigma: Array) -> Quadratics:
    H = np.zeros((*theta.shape, theta.shape[1]))
    for k in range(theta.shape[1]):
        H[:, k, k] = 2 * theta[:, k]
    return Quadratics(H, sigma)


def rotated(n: int, goods: int, low: float, high: float, seed: int) -> Quadratics:
    """Sample quadratics with random eigenvectors and curvatures evenly spaced from low to high."""
    rng = np.random.default_rng([seed, 7])
    H = np.empty((n, goods, goods))
    for i in range(n):
        basis, _ = np.linalg.qr(rng.normal(size=(goods, goods)))
        H[i] = -(basis * np.linspace(low, high, goods)) @ basis.T
    return Quadratics((H + H.transpose(0, 2, 1)) / 2, rng.uniform(10, 20, (n, goods)))


# Optimal allocations, computed from the first-order conditions -------------------------------------------


def private_optimum(v: Utilities, c: Array) -> tuple[Array, Array]:
    """Return the optimal allocation x* of private goods and the clearing prices lambda*. Every agent's
    marginal value equals lambda*, and the shares add up to the capacities c.

    Newton's method on lambda needs one step for quadratic utilities.
    """
    price = np.zeros(len(c))
    for _ in range(100):
        X = v.demand(np.tile(price, (len(v.s), 1)))
        step = np.linalg.solve(_slopes(v, X), X.sum(axis=0) - c)
        price = price + step
        if np.abs(step).max() <= 1e-15 * (1 + np.abs(price).max()):
            break
    return v.demand(np.tile(price, (len(v.s), 1))), price


def _slopes(v: Utilities, X: Array) -> Array:
    """Return the matrix of rates at which total demand falls as prices rise. It is the sum of the inverses of
    the utilities' negated Hessians.
    """
    if isinstance(v, Quadratics):
        return np.linalg.inv(-v.H).sum(axis=0)
    h = v.low + (v.high - v.low) * (1 - np.tanh(X) ** 2)
    return np.diag((1 / h).sum(axis=0))


def public_optimum(v: Utilities) -> tuple[Array, Array]:
    """Return the optimal level x* of a public good and the agents' marginal values mu* at that level, which
    sum to zero. The solver is a damped Newton method.
    """
    n, goods = v.s.shape
    x = np.zeros(goods)
    for _ in range(200):
        X = np.tile(x, (n, 1))
        slope = v.gradient(X).sum(axis=0)
        if isinstance(v, Quadratics):
            hessian = -v.H.sum(axis=0)
        else:
            hessian = np.diag((v.low + (v.high - v.low) * (1 - np.tanh(X) ** 2)).sum(axis=0))
        step = np.linalg.solve(hessian, slope)
        while v.value(np.tile(x + step, (n, 1))).sum() < v.value(X).sum() - 1e-12 * abs(v.value(X).sum()):
            step = step / 2
        x = x + step
        if np.abs(step).max() <= 1e-15 * (1 + np.abs(x).max()):
            break
    X = np.tile(x, (n, 1))
    return x, v.gradient(X)


# Graphs --------------------------------------------------------------------------------------------------


def binary_tree(n: int) -> nx.Graph:
    return nx.full_rary_tree(2, n)


def erdos_renyi(n: int, p: float, seed: int) -> nx.Graph:
    """Return a connected Erdős–Rényi graph, trying further seeds if necessary."""
    while not nx.is_connected(graph := nx.gnp_random_graph(n, p, seed=seed)):
        seed += 1000
    return graph


def random_tree(n: int, seed: int) -> nx.Graph:
    """Return a tree in which each agent attaches to a random earlier one, with shuffled ids."""
    rng = np.random.default_rng([n, seed])
    name = rng.permutation(n)
    graph = nx.Graph()
    graph.add_nodes_from(range(n))
    graph.add_edges_from((int(name[i]), int(name[rng.integers(i)])) for i in range(1, n))
    return graph


def strong_digraph(n: int, extra: float, seed: int) -> nx.DiGraph:
    """Return a random directed cycle through all agents, plus each other edge with probability ``extra``."""
    rng = np.random.default_rng([n, seed, 1])
    order = [int(i) for i in rng.permutation(n)]
    graph = nx.DiGraph()
    graph.add_nodes_from(range(n))
    graph.add_edges_from((order[k], order[(k + 1) % n]) for k in range(n))
    graph.add_edges_from((i, j) for i in range(n) for j in range(n) if i != j and rng.random() < extra)
    return graph


def breadth_first_tree(graph: nx.Graph) -> nx.Graph:
    """Return a shortest-path tree rooted at the graph centre with the smallest id."""
    root = min(nx.center(graph, usebounds=True))
    tree = nx.Graph()
    tree.add_nodes_from(graph)
    tree.add_edges_from((i, parents[0]) for i, parents in nx.predecessor(graph, root).items() if parents)
    return tree
