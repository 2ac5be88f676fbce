"""Sample graphs, routes and utilities for conformance checks."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import AgentId, Routes, lockstep
from vicinal.node.utilities import LogCosh, Quadratic, QuadraticForm

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.instance import InNeighbourMap


def graph(edges: Iterable[tuple[int, int]], directed: bool = False) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return each agent's in-neighbours, with ids n00, n01, ...

    The edge (i, j) means that i receives from j and, unless ``directed``, that j receives from i.
    """
    links = set(edges)
    if not directed:
        links |= {(j, i) for i, j in links}
    names = {k: f"n{k:02d}" for k in sorted({end for link in links for end in link})}
    return {name: tuple(names[j] for j in sorted(b for a, b in links if a == i)) for i, name in names.items()}


def ring(agents: int) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return the in-neighbours of an undirected ring."""
    return graph((k, (k + 1) % agents) for k in range(agents))


def one_way_ring(agents: int) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return the in-neighbours of a directed ring, in which each agent receives only from the next."""
    return graph(((k, (k + 1) % agents) for k in range(agents)), directed=True)


def star(agents: int) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return the in-neighbours of a star with centre n00."""
    return graph((0, k) for k in range(1, agents))


def binary_tree(agents: int) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return the in-neighbours of a complete binary tree with root n00."""
    return graph(((k - 1) // 2, k) for k in range(1, agents))


def complete(agents: int) -> dict[AgentId, tuple[AgentId, ...]]:
    """Return the in-neighbours of a complete graph."""
    return graph((i, j) for i in range(agents) for j in range(i))


def routes(in_neighbours: InNeighbourMap) -> Mapping[AgentId, Routes]:
    """Run graph discovery, and return each agent's distances and next hops."""
    results: Mapping[AgentId, Routes] = lockstep.run(
        {i: survey(i) for i in in_neighbours}, in_neighbours
    ).results
    return results


def quadratics(
    agents: Iterable[AgentId], goods: int = 1, *, eta: float = 25.0, seed: int = 0
) -> dict[AgentId, Quadratic]:
    """Sample a quadratic utility function, theta x^2 + sigma x for the allocation x, for each agent (thesis
    section 5.2).

    Args:
        agents: the agents' ids.
        goods: the number of goods K.
        eta: > 1; -v'' = -2 theta is uniform in [1/eta, eta], sigma in [10, 20].
        seed: the random seed.
    """
    rng, names = np.random.default_rng(seed), sorted(agents)
    theta = rng.uniform(-eta / 2, -1 / (2 * eta), (len(names), goods))
    sigma = rng.uniform(10, 20, (len(names), goods))
    return {i: Quadratic(theta[k], sigma[k]) for k, i in enumerate(names)}


def sample_log_cosh_utilities(
    agents: Iterable[AgentId], goods: int = 1, *, eta: float = 4.0, seed: int = 0
) -> dict[AgentId, LogCosh]:
    """Sample log-cosh utilities, whose curvature lies in [1/eta, eta] and peaks at a random centre.

    Args:
        agents: the agents' ids.
        goods: the number of goods K.
        eta: the bound on the curvature, > 1.
        seed: the random seed.
    """
    rng, names = np.random.default_rng([seed, 1]), sorted(agents)
    ends = np.sort(eta ** rng.uniform(-1, 1, (2, len(names), goods)), axis=0)
    sigma, centre = rng.uniform(10, 20, (len(names), goods)), rng.uniform(-3, 3, (len(names), goods))
    return {
        i: LogCosh(ends[0, k], ends[1, k], sigma[k], centre[k], np.ones(goods)) for k, i in enumerate(names)
    }


def sample_coupled_quadratics(
    agents: Iterable[AgentId], goods: int = 2, *, eta: float = 2.0, seed: int = 0
) -> dict[AgentId, QuadraticForm]:
    """Sample quadratic utilities that couple the goods, with random eigenvectors for each agent.

    Args:
        agents: the agents' ids.
        goods: the number of goods K >= 2.
        eta: > 1; the eigenvalues of -Hess v are spread from 1/eta to eta.
        seed: the random seed.
    """
    rng, utilities = np.random.default_rng([seed, 2]), {}
    for i in sorted(agents):
        basis, _ = np.linalg.qr(rng.normal(size=(goods, goods)))
        hessian = -(basis * np.geomspace(1 / eta, eta, goods)) @ basis.T
        utilities[i] = QuadraticForm(0.5 * (hessian + hessian.T), rng.uniform(10, 20, goods))
    return utilities
