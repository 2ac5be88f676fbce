"""Welfare maximisation problems that measure how far an allocation is from being feasible and optimal.

No optimum is computed. Utilities are strongly concave, so the marginal values at an allocation bound its
distance from the optimum.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility


class Problem(Protocol):
    """The welfare maximisation problem that a mechanism is meant to solve."""

    def infeasibility(self, allocation: Mapping[AgentId, Vector]) -> float:
        """Return the allocation's constraint violation relative to its size; 0 if it is feasible."""

    def inefficiency(
        self, allocation: Mapping[AgentId, Vector], utilities: Mapping[AgentId, Utility]
    ) -> float:
        """Return an upper bound on the allocation's distance from the optimum, relative to its size.

        An infeasible allocation is compared with the best one of the same total; see also ``infeasibility``.
        """

    def outside(self, agent: AgentId, agents: int) -> Vector:
        """Return the amount of each good that an agent gets if it opts out. ``agents`` is the number of
        agents.
        """


class Shares:
    """The private-goods problem: divide a fixed capacity of each good among the agents so as to maximise
    their total utility (thesis equation 4.4).

    An agent that opts out gets c/N.

    Args:
        capacities: the capacity c of each of the K goods.
    """

    def __init__(self, capacities: Sequence[float]) -> None:
        self.capacities = np.asarray(capacities, dtype=np.float64)

    def infeasibility(self, allocation: Mapping[AgentId, Vector]) -> float:
        """Return the largest mismatch between a good's total allocation and its capacity, relative to the
        size of the allocation.
        """
        rows = np.array([allocation[i] for i in sorted(allocation)])
        total = np.array([math.fsum(column) for column in rows.T.tolist()])
        return float(np.abs(total - self.capacities).max()) / _allocation_scale(rows)

    def inefficiency(
        self, allocation: Mapping[AgentId, Vector], utilities: Mapping[AgentId, Utility]
    ) -> float:
        """Return an upper bound on the allocation's relative distance from the optimum, based on how much the
        agents' marginal values differ.

        Let x* be the optimum, and g_i = grad v_i(x_i) the marginal values.

        With h_i the least curvature of v_i and d = x - x*, sum h_i |d_i|^2 <= sum (lambda - g_i).d_i for any
        lambda, since the d_i sum to 0. So |d_i|^2 h_i <= sum |g_i - lambda|^2 / h_i (Cauchy and Schwarz).
        """
        agents = sorted(allocation)
        slopes = np.array([utilities[i].gradient(allocation[i]) for i in agents])
        min_curvature = np.array([utilities[i].curvature[0].min() for i in agents])
        middle = (slopes / min_curvature[:, None]).sum(axis=0) / (1 / min_curvature).sum()
        spread = math.sqrt(float((np.square(slopes - middle).sum(axis=1) / min_curvature).sum()))
        return (
            spread
            / math.sqrt(float(min_curvature.min()))
            / _allocation_scale(np.array([allocation[i] for i in agents]))
        )

    def outside(self, agent: AgentId, agents: int) -> Vector:
        """Return what an agent gets if it opts out: an equal share of each good, free of charge."""
        return np.asarray(self.capacities / agents)


class Common:
    """The public-goods problem: choose one level of the good, common to all agents, that maximises their
    total utility (thesis equation 4.6).

    An agent that opts out gets 0.

    Args:
        features: the dimension P of the public good.
    """

    def __init__(self, features: int) -> None:
        self.features = features

    def infeasibility(self, allocation: Mapping[AgentId, Vector]) -> float:
        """Return the largest relative difference between two agents' levels of the good."""
        rows = np.array([allocation[i] for i in sorted(allocation)])
        return float(np.ptp(rows, axis=0).max()) / _allocation_scale(rows)

    def inefficiency(
        self, allocation: Mapping[AgentId, Vector], utilities: Mapping[AgentId, Utility]
    ) -> float:
        """Return an upper bound on the relative distance between the agents' mean level of the public good
        and the optimum.

        The bound is based on |sum of marginal values| / sum of least curvatures.
        """
        agents = sorted(allocation)
        rows = np.array([allocation[i] for i in agents])
        middle = rows.mean(axis=0)
        slopes = np.array([utilities[i].gradient(middle) for i in agents])
        total = np.array([math.fsum(column) for column in slopes.T.tolist()])
        min_curvature = math.fsum(float(utilities[i].curvature[0].min()) for i in agents)
        return float(np.linalg.norm(total)) / min_curvature / _allocation_scale(rows)

    def outside(self, agent: AgentId, agents: int) -> Vector:
        """Return what an agent gets if it opts out: none of the public good."""
        return np.zeros(self.features)


def _allocation_scale(rows: Vector) -> float:
    return max(1.0, float(np.abs(rows).max()))
