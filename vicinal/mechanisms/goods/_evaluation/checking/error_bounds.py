"""Bounds on an allocation's distance from the optimum, derived from the optimality conditions.

Utilities are strictly concave with known curvature bounds, so an allocation that nearly satisfies the
conditions is near the optimum. The bounds need neither the optimum nor a solver.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities import BoundedUtility

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility

# A solver's share counts as being at a floor or ceiling if it is within this relative distance of it.
AT_BOUND_TOLERANCE = 1e-6


def private_goods_error_bound(
    allocation: Mapping[str, Vector], utilities: Mapping[str, Utility], capacities: Vector
) -> float:
    """Return an upper bound on the distance of any agent's share x_i from its optimal share x_i*, in the
    Euclidean norm over goods.

    Let e_i = grad v_i(x_i) - lambda for any price lambda. Then x_i is the demand at lambda + e_i, so it is
    within |e_i| / low_i of the demand at lambda. Total demand at lambda therefore misses the capacity by at
    most |sum x_i - c| + sum |e_i| / low_i. Total demand falls by at least sum 1/high_i per unit of price.
    This bounds |lambda - lambda*| and hence the remaining error of each x_i.
    """
    agents = sorted(allocation)
    if any(isinstance(utility, BoundedUtility) for utility in utilities.values()):
        return _bounded_shares_error_bound(allocation, utilities, capacities)
    slopes = np.array([utilities[i].gradient(np.asarray(allocation[i])) for i in agents])
    low, high = _curvature_bounds(utilities, agents)
    price = (slopes / low[:, None]).sum(axis=0) / (1.0 / low).sum()
    demand_errors = np.linalg.norm(slopes - price, axis=1) / low
    total = np.array([math.fsum(column) for column in zip(*(allocation[i] for i in agents), strict=True)])
    excess = float(np.linalg.norm(total - capacities)) + math.fsum(demand_errors.tolist())
    return float((demand_errors + excess / (1.0 / high).sum() / low).max())


def _bounded_shares_error_bound(
    allocation: Mapping[str, Vector], utilities: Mapping[str, Utility], capacities: Vector
) -> float:
    """Return an upper bound on the distance of any share x_i from the optimal share x_i*, for problems in
    which some shares have floors or ceilings.

    Let D_i be the demands for one good at any price. As the price moves to the clearing price, all demands
    move in the same direction, so none moves by more than |c - sum D|. Hence x_i* is within |x_i - D_i| + |c
    - sum D| of x_i. The price used is the mean marginal value of the agents that are not at a bound.
    """
    agents = sorted(allocation)
    shares = [np.asarray(allocation[i]) for i in agents]
    slopes = np.array([utilities[i].gradient(x) for i, x in zip(agents, shares, strict=True)])
    typical = np.abs(shares).mean(axis=0)
    free = np.ones(slopes.shape, dtype=bool)
    for k, (i, x) in enumerate(zip(agents, shares, strict=True)):
        if isinstance(utility := utilities[i], BoundedUtility):
            margin = AT_BOUND_TOLERANCE * (typical + np.abs(x))
            free[k] = ~(utility.bound(x - margin) | utility.bound(x + margin))
    price = np.where(free, slopes, 0.0).sum(axis=0) / np.maximum(1, free.sum(axis=0))
    demands = np.array([utilities[i].demand(price) for i in agents])
    excess = np.array([math.fsum(column) for column in demands.T.tolist()]) - capacities
    return float(np.linalg.norm(np.abs(np.array(shares) - demands) + np.abs(excess), axis=1).max())


def public_good_error_bound(x: Vector, utilities: Mapping[str, Utility]) -> float:
    """Return an upper bound on the distance of the public good's level x from the optimum.

    The bound is the norm of the agents' summed gradients at x, divided by the sum of their lowest curvatures.
    """
    agents = sorted(utilities)
    slopes = np.array([utilities[i].gradient(x) for i in agents])
    low, _ = _curvature_bounds(utilities, agents)
    total = np.array([math.fsum(column) for column in slopes.T.tolist()])
    return float(np.linalg.norm(total)) / math.fsum(low.tolist())


def _curvature_bounds(utilities: Mapping[str, Utility], agents: list[str]) -> tuple[Vector, Vector]:
    """Return two arrays with one entry per agent: the lower and upper bounds on its utility's curvature (the
    eigenvalues of the negated Hessian).
    """
    low = np.array([float(utilities[i].curvature[0].min()) for i in agents])
    high = np.array([float(utilities[i].curvature[1].max()) for i in agents])
    return low, high
