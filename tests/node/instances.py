"""Seeded graphs and utilities for tests, with routes and optima computed independently of vicinal.

From the code under test, this module uses only plain data types such as ``AgentConfig`` and ``Routes``.
"""

import copy
from dataclasses import dataclass, field
from typing import Any

import networkx as nx
import numpy as np

from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.node.protocol.routes import Routes

ETA = 25.0


def named(graph: nx.Graph) -> nx.DiGraph:
    """Convert a graph to a digraph with ids n00, n01, ..., where i -> j means that i listens to j."""
    nodes = sorted(graph)
    names = {node: f"n{index:02d}" for index, node in enumerate(nodes)}
    result = nx.DiGraph()
    result.add_nodes_from(names[node] for node in nodes)
    result.add_edges_from((names[a], names[b]) for a, b in nx.DiGraph(graph).edges)
    return result


def both_ways(edges: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return these edges together with their reverses."""
    return [*edges, *((b, a) for a, b in edges)]


def tree(n: int) -> nx.DiGraph:
    """Return the full binary tree with n nodes, filled from the left."""
    return named(nx.full_rary_tree(2, n))


def ring(n: int) -> nx.DiGraph:
    return named(nx.cycle_graph(n))


def erdos_renyi(n: int, p: float, seed: int) -> nx.DiGraph:
    """Return a connected Erdős–Rényi graph, trying further seeds if necessary."""
    while not nx.is_connected(graph := nx.gnp_random_graph(n, p, seed=seed)):
        seed += 1000
    return named(graph)


def one_way_ring(n: int, chords: tuple[tuple[int, int], ...] = ()) -> nx.DiGraph:
    """Return a directed ring with optional shortcut edges.

    Unlike on an undirected graph, a reply to a neighbour may need several hops.
    """
    graph = nx.DiGraph([(i, (i + 1) % n) for i in range(n)])
    graph.add_edges_from(chords)
    return named(graph)


def random_graph(n: int, seed: int, directed: bool) -> nx.DiGraph:
    """Return a random tree (undirected) or cycle (directed) with random extra edges."""
    rng = np.random.default_rng([n, seed, directed])
    order = [int(i) for i in rng.permutation(n)]
    graph: nx.Graph = nx.DiGraph() if directed else nx.Graph()
    graph.add_nodes_from(range(n))
    if directed:
        graph.add_edges_from((order[i], order[(i + 1) % n]) for i in range(n))
    else:
        graph.add_edges_from((order[i], order[int(rng.integers(i))]) for i in range(1, n))
    density = rng.choice([0.0, 0.05, 0.2, 0.5]) if n > 2 else 0.0
    graph.add_edges_from((i, j) for i in range(n) for j in range(n) if i != j and rng.random() < density)
    return named(graph)


DIRECTED = one_way_ring(7, ((0, 3), (4, 1)))

GRAPHS = {
    "tree": tree(7),
    "er": erdos_renyi(8, 0.4, seed=3),
    "ring": ring(6),
    "one-way ring": one_way_ring(6),
    "one-way ring with chords": DIRECTED,
    "directed": random_graph(8, seed=4, directed=True),
}


def in_neighbours(graph: nx.DiGraph) -> dict[str, tuple[str, ...]]:
    return {i: tuple(sorted(graph.successors(i))) for i in sorted(graph)}


def routes(graph: nx.DiGraph) -> dict[str, Routes]:
    """Compute every agent's routes with networkx, by the definitions in docs/design/goods-theory.md."""
    d = dict(nx.all_pairs_shortest_path_length(graph))
    agents = tuple(sorted(graph))
    result = {}
    for i in agents:
        near = sorted(graph.successors(i))
        hop = {r: next(j for j in near if d[j][r] == d[i][r] - 1) for r in agents if r != i}
        echo = min(d[j][i] for j in near)
        hop[i] = next(j for j in near if d[j][i] == echo)
        result[i] = Routes(
            me=i,
            agents=agents,
            distance={r: d[i][r] for r in agents},
            hop={r: hop[r] for r in agents},
            echo=echo,
            diameter=max(max(row.values()) for row in d.values()),
        )
    return result


@dataclass(frozen=True)
class Quadratics:
    """The quadratic utilities of all agents, in which x units of a good are worth theta x^2 + sigma x. The
    coefficients have one row per agent, in order of ids, and one column per good.
    """

    agents: tuple[str, ...]
    theta: np.ndarray
    sigma: np.ndarray

    def spec(self, agent: str) -> dict[str, Any]:
        i = self.agents.index(agent)
        return {"family": "quadratic", "theta": self.theta[i].tolist(), "sigma": self.sigma[i].tolist()}

    def optimum(self, capacities: list[float]) -> tuple[np.ndarray, np.ndarray]:
        """Return the optimal allocation of private goods and the clearing prices. Every agent's marginal
        value then equals the price, and the shares add up to the capacity.
        """
        n, goods = self.theta.shape
        x, multiplier = np.empty((n, goods)), np.empty(goods)
        for k in range(goods):
            system = np.zeros((n + 1, n + 1))
            system[:n, :n] = np.diag(2 * self.theta[:, k])
            system[:n, n], system[n, :n] = -1.0, 1.0
            solution = np.linalg.solve(system, np.append(-self.sigma[:, k], capacities[k]))
            x[:, k], multiplier[k] = solution[:n], solution[n]
        return x, multiplier

    def public_optimum(self) -> tuple[np.ndarray, np.ndarray]:
        """Return the optimal level of the public good and each agent's marginal value at that level."""
        x = -self.sigma.sum(axis=0) / (2 * self.theta.sum(axis=0))
        return x, 2 * self.theta * x + self.sigma


@dataclass(frozen=True)
class Forms:
    """The non-separable quadratic utilities x'H_i x/2 + sigma_i'x of N agents over K goods. ``hessian`` has
    shape (N, K, K) and ``sigma`` has shape (N, K).
    """

    agents: tuple[str, ...]
    hessian: np.ndarray
    sigma: np.ndarray

    def spec(self, agent: str) -> dict[str, Any]:
        i = self.agents.index(agent)
        return {
            "family": "quadratic-form",
            "hessian": self.hessian[i].tolist(),
            "sigma": self.sigma[i].tolist(),
        }

    def optimum(self, capacities: list[float]) -> tuple[np.ndarray, np.ndarray]:
        """Return the optimal allocation of private goods and the clearing prices, by solving the linear
        optimality (KKT) conditions.
        """
        n, goods = self.sigma.shape
        system = np.zeros(((n + 1) * goods, (n + 1) * goods))
        for i in range(n):
            rows = slice(i * goods, (i + 1) * goods)
            system[rows, rows] = self.hessian[i]
            system[rows, n * goods :] = -np.eye(goods)
            system[n * goods :, rows] = np.eye(goods)
        solution = np.linalg.solve(system, np.append(-self.sigma.ravel(), capacities))
        return solution[: n * goods].reshape(n, goods), solution[n * goods :]

    def public_optimum(self) -> tuple[np.ndarray, np.ndarray]:
        """Return the optimal level of the public good and each agent's marginal value at that level."""
        x = np.linalg.solve(self.hessian.sum(axis=0), -self.sigma.sum(axis=0))
        return x, self.hessian @ x + self.sigma


def forms(graph: nx.DiGraph, seed: int, goods: int, lowest: float, highest: float) -> Forms:
    """Sample quadratic forms with random eigenvectors. Every agent's curvatures span [lowest, highest]."""
    rng = np.random.default_rng([seed, goods, 7])
    agents = tuple(sorted(graph))
    hessians = []
    for _ in agents:
        turn, _ = np.linalg.qr(rng.normal(size=(goods, goods)))
        curvature = np.array([lowest, highest, *rng.uniform(lowest, highest, goods)])[:goods]
        form = -(turn * curvature) @ turn.T
        hessians.append((form + form.T) / 2)
    return Forms(agents, np.array(hessians), rng.uniform(10, 20, (len(agents), goods)))


def thesis(graph: nx.DiGraph, seed: int, goods: int = 1, eta: float = ETA) -> Quadratics:
    """Sample quadratic utilities as in thesis section 5.2."""
    rng = np.random.default_rng(seed)
    agents = tuple(sorted(graph))
    shape = (len(agents), goods)
    theta = rng.uniform(-eta / 2, -1 / (2 * eta), shape)
    return Quadratics(agents, theta, rng.uniform(10, 20, shape))


def parts(
    graph: nx.DiGraph, utilities: Quadratics | Forms, contract: dict[str, Any]
) -> dict[str, AgentConfig]:
    return {
        i: AgentConfig(
            agent=i,
            run="test",
            in_neighbours=tuple(sorted(graph.successors(i))),
            out_neighbours=tuple(sorted(graph.predecessors(i))),
            private=utilities.spec(i),
            rules=contract,
            record_every=0,
        )
        for i in sorted(graph)
    }


@dataclass
class Transcript:
    """The log of a run by the function ``step``. It holds each agent's result or error, its last round
    (counted from 1), and the messages that it sent and received.
    """

    results: dict[str, Any] = field(default_factory=dict)
    left: dict[str, int] = field(default_factory=dict)
    failed: dict[str, tuple[int, Exception]] = field(default_factory=dict)
    said: dict[str, list[Any]] = field(default_factory=dict)
    heard: dict[str, list[Heard]] = field(default_factory=dict)


def copied(value: Any) -> Any:
    """Return a deep copy. This is faster than ``copy.deepcopy`` because most values are immutable."""
    if type(value) in (str, int, float, bool, type(None)):
        return value
    if type(value) is tuple:
        return tuple(map(copied, value))
    if type(value) is dict:
        return {key: copied(item) for key, item in value.items()}
    if type(value) in (Say, Heard):
        return type(value)(*[copied(getattr(value, name)) for name in value.__slots__])
    return copy.deepcopy(value)


def step(
    protocols: dict[str, Any], listens: dict[str, tuple[str, ...]], order: list[str], rounds: int = 10_000
) -> Transcript:
    """Run the agents' protocols round by round, advancing the agents in the given order. Return a log with a
    copy of every message.
    """
    log = Transcript(said={i: [] for i in order}, heard={i: [] for i in order})
    now = {i: next(protocols[i]) for i in order}
    for k in range(1, rounds + 1):
        for i in order:
            if i in now:
                log.said[i].append(copied(now[i]))
        new = {}
        for i in [agent for agent in order if agent in now]:
            heard = Heard(
                {j: copied(now[j].body) for j in sorted(listens[i]) if j in now},
                {j: now[j].to[i] for j in sorted(listens[i]) if j in now and i in now[j].to},
            )
            log.heard[i].append(copied(heard))
            try:
                new[i] = protocols[i].send(heard)
            except StopIteration as stop:
                log.results[i], log.left[i] = stop.value, k
            except ValueError as error:
                log.failed[i] = (k, error)
        now = new
        if not now:
            return log
    raise AssertionError(f"{sorted(now)} still talk after {rounds} rounds")
