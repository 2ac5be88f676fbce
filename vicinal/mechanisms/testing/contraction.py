"""Describe a mechanism's claim that its best responses are a contraction mapping, and in which norm."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector


@dataclass(frozen=True, slots=True)
class Contraction:
    """A mechanism's claim that its best responses are a contraction mapping with the factor ``bound``.

    Take any two message profiles (one message per agent). One round of best responses multiplies their
    distance by at most ``bound``.

    The norm is the maximum of |row| / weight over the rows of all messages.

    Attributes:
        bound: the contraction factor.
        weights: each agent's positive row weights, shape (rows,); None means all 1.
        block: whether |row| is the Euclidean norm instead of the maximum norm. For one good they are equal.
    """

    bound: float
    weights: Mapping[AgentId, Vector] | None = None
    block: bool = False

    def scale(self, agent: AgentId, message: Matrix) -> Vector:
        """Return the weights that the norm uses for an agent's message. A message is a 2-D array with one
        column per good, and each of its rows is divided by one weight.
        """
        if self.weights is None:
            return np.ones(len(message))
        return np.asarray(self.weights[agent], dtype=np.float64)

    def norm(self, profile: Mapping[AgentId, Matrix]) -> float:
        """Return the weighted maximum norm of one array per agent, such as the changes in their messages."""
        return max(
            float((self._lengths(message) / self.scale(i, message)).max(initial=0.0))
            for i, message in profile.items()
        )

    def _lengths(self, message: Matrix) -> Vector:
        if self.block:
            return np.asarray(np.sqrt(np.square(message).sum(axis=1)))
        return np.asarray(np.abs(message).max(axis=1, initial=0.0))
