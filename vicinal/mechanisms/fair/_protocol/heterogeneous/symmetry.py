"""Find identical agents, and give them identical taxes. Arrays are laid out as in the module ``taxes``."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

# Values and probabilities count as equal if they differ by at most this fraction of the largest one.
_ROUNDING = 1e-12


@dataclass(frozen=True, slots=True)
class AgentSwap:
    """An exchange of the roles of two agents that have the same possible types.

    Attributes:
        first, second: the agents' indices.
        forward: for each type of ``first``, its index among the types of ``second``.
    """

    first: int
    second: int
    forward: tuple[int, ...]

    def partner(self, agent: int) -> int:
        """Return the agent that takes the role of ``agent``."""
        return {self.first: self.second, self.second: self.first}.get(agent, agent)

    def apply(self, table: Vector) -> Vector:
        """Exchange the two agents' reports in a table with one axis per agent."""
        swapped = table.swapaxes(self.first, self.second)
        return swapped.take(self.forward, self.first).take(np.argsort(self.forward), self.second)


def find_identical_agents(
    types: Sequence[Sequence[float]], worth: Sequence[Vector], beliefs: Sequence[Vector]
) -> list[AgentSwap]:
    """Return every exchange of two agents that leaves all agents' values and beliefs unchanged. The order in
    which an agent lists its types does not matter.
    """
    # Only an agent's belief about the others, given its own type, affects its incentives.
    conditional_beliefs = [
        belief / belief.sum(axis=tuple(j for j in range(len(types)) if j != i), keepdims=True)
        for i, belief in enumerate(beliefs)
    ]
    by_type = [
        dict(zip(agent_entry, tables, strict=True)) for agent_entry, tables in zip(types, worth, strict=True)
    ]
    candidates = (
        AgentSwap(first, second, tuple(map(types[second].index, types[first])))
        for second in range(len(types))
        for first in range(second)
        if set(types[first]) == set(types[second])
    )
    return [
        swap
        for swap in candidates
        if all(
            _is_close(agent_entry, swap.apply(conditional_beliefs[swap.partner(i)]))
            for i, agent_entry in enumerate(conditional_beliefs)
        )
        and all(
            _is_close(table, swap.apply(by_type[swap.partner(i)][theta]))
            for i, agent_entry in enumerate(by_type)
            for theta, table in agent_entry.items()
        )
    ]


def symmetrise_taxes(taxes: Vector, swaps: Sequence[AgentSwap]) -> Vector:
    """Return the mean of the taxes over all permutations of identical agents.

    The tax program is convex and symmetric, so the mean is as balanced, truthful and small as the original.
    A permutation of k agents is one of the first k - 1, followed by at most one exchange with agent k. The
    mean therefore needs only one term per exchange.
    """
    for agent in range(len(taxes)):
        swapped = [
            np.array([swap.apply(taxes[swap.partner(i)]) for i in range(len(taxes))])
            for swap in swaps
            if swap.second == agent
        ]
        taxes = sum(swapped, taxes) / (len(swapped) + 1)
    return taxes


def _is_close(first: Vector, second: Vector) -> bool:
    return bool(np.abs(first - second).max() <= _ROUNDING * np.abs(first).max())
