"""How far an allocation can be from the optimum at most, read off the conditions of the optimum.

Utilities are strictly concave with known bounds on their curvature, so whoever nearly satisfies the
conditions of the optimum is near it. Neither the optimum nor a solver is needed.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities import BoundedUtility

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility

# A share so near to a bound, relative to its size, may be at it for a solver.
NEAR = 1e-6


def private_goods(
    allocation: Mapping[str, Vector], utilities: Mapping[str, Utility], capacities: Vector
) -> float:
    """A bound on max_i |x_i - x_i*| (Euclidean over goods).

    With e_i = grad v_i(x_i) - lambda for any lambda, x_i is the demand at the price lambda + e_i, so within
    |e_i| / low_i of that at lambda. All demands at lambda thus miss the capacity by |f| + sum |e_i| / low_i
    at most, f = sum x_i - c; total demand falls by sum 1/high_i at least for a unit of price, which bounds
    |lambda - lambda*| and with it what is left of each x_i.
    """
    agents = sorted(allocation)
    if any(isinstance(utility, BoundedUtility) for utility in utilities.values()):
        return _between_bounds(allocation, utilities, capacities)
    slopes = np.array([utilities[i].gradient(np.asarray(allocation[i])) for i in agents])
    low, high = _bounds(utilities, agents)
    price = (slopes / low[:, None]).sum(axis=0) / (1.0 / low).sum()
    off = np.linalg.norm(slopes - price, axis=1) / low
    total = np.array([math.fsum(column) for column in zip(*(allocation[i] for i in agents), strict=True)])
    missed = float(np.linalg.norm(total - capacities)) + math.fsum(off.tolist())
    return float((off + missed / (1.0 / high).sum() / low).max())


def _between_bounds(
    allocation: Mapping[str, Vector], utilities: Mapping[str, Utility], capacities: Vector
) -> float:
    """The same where some shares have floors and ceilings, good by good.

    At any price all demands move the same way until they add up to c, so none of them by more than what is
    missing there: x_i* is within |x_i - D_i| + |c - sum D| of x_i. The price taken is the slope of who is
    between its bounds.
    """
    agents = sorted(allocation)
    shares = [np.asarray(allocation[i]) for i in agents]
    slopes = np.array([utilities[i].gradient(x) for i, x in zip(agents, shares, strict=True)])
    typical = np.abs(shares).mean(axis=0)
    free = np.ones(slopes.shape, dtype=bool)
    for k, (i, x) in enumerate(zip(agents, shares, strict=True)):
        if isinstance(utility := utilities[i], BoundedUtility):
            near = NEAR * (typical + np.abs(x))
            free[k] = ~(utility.bound(x - near) | utility.bound(x + near))
    price = np.where(free, slopes, 0.0).sum(axis=0) / np.maximum(1, free.sum(axis=0))
    demands = np.array([utilities[i].demand(price) for i in agents])
    missed = np.array([math.fsum(column) for column in demands.T.tolist()]) - capacities
    return float(np.linalg.norm(np.abs(np.array(shares) - demands) + np.abs(missed), axis=1).max())


def public_goods(x: Vector, utilities: Mapping[str, Utility]) -> float:
    """A bound on |x - x*|: |sum of grad v_i(x)| / sum of low_i."""
    agents = sorted(utilities)
    slopes = np.array([utilities[i].gradient(x) for i in agents])
    low, _ = _bounds(utilities, agents)
    total = np.array([math.fsum(column) for column in slopes.T.tolist()])
    return float(np.linalg.norm(total)) / math.fsum(low.tolist())


def _bounds(utilities: Mapping[str, Utility], agents: list[str]) -> tuple[Vector, Vector]:
    """Bounds on the eigenvalues of -Hess v_i, shape (N,) each."""
    low = np.array([float(utilities[i].curvature[0].min()) for i in agents])
    high = np.array([float(utilities[i].curvature[1].max()) for i in agents])
    return low, high
