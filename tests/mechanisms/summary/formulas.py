"""Reference formulas for the summary mechanism (docs/design/goods-theory.md).

Nothing here uses the code under test; the tree is networkx's, messages are dictionaries. ``Literal.array``
and ``Literal.message`` translate to and from the layout of the code.
"""

from dataclasses import dataclass, field
from typing import Any

import networkx as nx
import numpy as np


@dataclass
class Message:
    """One agent's message. ``y`` is its own demand, ``n[j]`` is the total demand in neighbour j's subtree,
    and ``q[j]`` is a copy of neighbour j's demand. Each value has one entry per good.
    """

    y: np.ndarray
    n: dict[str, np.ndarray] = field(default_factory=dict)
    q: dict[str, np.ndarray] = field(default_factory=dict)


def spanning_tree(graph: nx.DiGraph) -> nx.Graph:
    """Return the breadth-first tree from the smallest id. Ties between parents go to the smallest id."""
    root = min(graph)
    hops = nx.single_source_shortest_path_length(graph, root)
    tree: nx.Graph = nx.Graph()
    tree.add_nodes_from(sorted(graph))
    for i in graph:
        if i != root:
            tree.add_edge(i, min(j for j in graph.successors(i) if hops[j] == hops[i] - 1))
    return tree


class Literal:
    """An independent implementation of the summary mechanism's allocation and tax rules for all agents. The
    variant is "plain", "anchored" or "public".

    Args:
        tree: undirected.
        values: agent -> v_i as a function of x, shape (K,).
        weights: agent -> w_i, shape (K,); ignored by "plain".
        delta: shape (K,).
        capacities: c, shape (K,).
    """

    def __init__(self, tree, values, weights, delta, capacities, variant):
        self.tree, self.values, self.variant = tree, values, variant
        self.agents = sorted(tree)
        self.count = len(self.agents)
        self.w, self.delta, self.c = weights, np.asarray(delta, float), np.asarray(capacities, float)
        self.neighbours = {i: sorted(tree[i]) for i in self.agents}
        root = min(self.agents)
        towards = nx.predecessor(tree, root)
        self.phi = {i: towards[i][0] if i != root else min(tree[root]) for i in self.agents}
        self.carried = {i: [k for k in self.neighbours[i] if self.phi[k] == i] for i in self.agents}

    def behind(self, i, j):
        """Return the agents that i reaches through its neighbour j."""
        found, ahead = [], [(i, j)]
        while ahead:
            back, at = ahead.pop()
            found.append(at)
            ahead.extend((at, k) for k in self.neighbours[at] if k != back)
        return sorted(found)

    # -- Allocation and tax rules. The profile m maps each agent to its Message --------------------------

    def b(self, i, j, m):
        total = m[j].y.copy()
        for k in self.neighbours[j]:
            if k != i:
                total += m[j].n[k]
        return total

    def a(self, i, m):
        return sum(self.b(i, j, m) for j in self.neighbours[i])

    def echo(self, i, m):
        return m[self.phi[i]].q[i]

    def allocation(self, i, m):
        a, n = self.a(i, m), self.count
        if self.variant == "public":
            return m[i].y + a
        if self.variant == "plain":
            return m[i].y - a / (n - 1) + self.c / n
        return (1 - self.w[i]) * m[i].y - self.w[i] * a + self.c / n

    def price(self, i, m):
        a, q = self.a(i, m), self.echo(i, m)
        if self.variant == "public":
            return self.delta * ((1 - self.w[i]) * q - self.w[i] * a)
        return (q + a) / self.delta

    def tax(self, i, m):
        x, p = self.allocation(i, m), self.price(i, m)
        share = 0 if self.variant == "public" else self.c / self.count
        t = float(p @ (x - share))
        t += sum(float(np.sum((m[i].n[j] - self.b(i, j, m)) ** 2)) for j in self.neighbours[i])
        t += sum(float(np.sum((m[i].q[j] - m[j].y) ** 2)) for j in self.carried[i])
        off = self.echo(i, m) - m[i].y
        if self.variant == "anchored":
            t += float(np.sum((1 - self.w[i]) / self.delta * off**2)) / 2
        if self.variant == "public":
            t += float(np.sum(self.delta * (1 - self.w[i]) * off**2)) / 2
        return t

    def utility(self, i, m):
        return self.values[i](self.allocation(i, m)) - self.tax(i, m)

    # -- equilibrium and layout ----------------------------------------------------------------------------

    def nash(self, x, prices):
        """Return the equilibrium messages in closed form from each agent's optimal share and price."""
        n = self.count
        if self.variant == "public":
            y = {i: self.w[i] * x[i] + prices[i] / self.delta for i in self.agents}
        elif self.variant == "plain":
            y = {i: (n - 1) / n * (x[i] - self.c / n) + self.delta * prices[i] / n for i in self.agents}
        else:
            y = {i: x[i] - self.c / n + self.w[i] * self.delta * prices[i] for i in self.agents}
        return {
            i: Message(
                y[i],
                {j: sum(y[r] for r in self.behind(i, j)) for j in self.neighbours[i]},
                {j: y[j] for j in self.carried[i]},
            )
            for i in self.agents
        }

    def array(self, i, message):
        """Convert a message to vicinal's array layout: the agent's demand, then its sums of demands over
        subtrees, then its copies of neighbours' demands.
        """
        rows = [message.n[j] for j in self.neighbours[i]] + [message.q[j] for j in self.carried[i]]
        return np.array([message.y, *rows])

    def message(self, i, array):
        near = self.neighbours[i]
        return Message(
            array[0].copy(),
            {j: array[1 + k].copy() for k, j in enumerate(near)},
            {j: array[1 + len(near) + k].copy() for k, j in enumerate(self.carried[i])},
        )

    def read(self, arrays: dict[str, Any]):
        return {i: self.message(i, arrays[i]) for i in self.agents}

    # -- the norm ------------------------------------------------------------------------------------------

    def norm_weights(self, i, kappa):
        """Return the weights of agent i's message entries in the weighted maximum norm, for a single good.

        They come in three parts: for the agent's demand, for its sums over subtrees, and for its copies of
        neighbours' demands.
        """
        w = {r: 1.0 if self.variant == "plain" else float(self.w[r][0]) for r in self.agents}
        d = nx.single_source_shortest_path_length(self.tree, i)
        return (
            w[i],
            {j: sum(w[r] * kappa ** d[r] for r in self.behind(i, j)) for j in self.neighbours[i]},
            {j: kappa * w[j] for j in self.carried[i]},
        )
