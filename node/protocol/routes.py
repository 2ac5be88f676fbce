"""An agent's routing table: its distance and next hop to every agent. The mechanisms that allocate goods need
it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

# The fields of ``Routes`` in order, with the distances and next hops listed in the order of the agents.
type PackedRoutes = tuple[str, tuple[str, ...], tuple[int, ...], tuple[str, ...], int, int]


@dataclass(frozen=True, slots=True)
class Routes:
    """One agent's routing table for a strongly connected graph.

    Attributes:
        me: this agent's id, written i below.
        agents: all N ids, ascending. Arrays indexed by agent use this order.
        distance: r -> d(i, r), the number of hops from i to r along "listens to" edges; d(i, i) = 0.
        hop: r -> n(i, r), the neighbour with the smallest id for which d(n(i,r), r) = d(i,r) - 1. For r = i,
            the neighbour with the shortest path back to i.
        echo: g_i = d(n(i,i), i), at least 1; exactly 1 on undirected graphs.
        diameter: the largest distance between any two agents.
    """

    me: Any
    agents: tuple[Any, ...]
    distance: Mapping[Any, int]
    hop: Mapping[Any, Any]
    echo: int
    diameter: int
    _exponents: Vector = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        # Precompute the result of `exponents()`, which is needed many times while a mechanism's parameters
        # are chosen.
        hops = [max(1, self.distance[r] - 1) for r in self.agents if r != self.me]
        exponents = np.array(hops, dtype=np.float64)
        exponents.flags.writeable = False
        object.__setattr__(self, "_exponents", exponents)

    @property
    def neighbours(self) -> tuple[Any, ...]:
        """The agents that this agent listens to, ascending."""
        return tuple(r for r in self.agents if self.distance[r] == 1)

    def pack(self) -> PackedRoutes:
        """Return the routing table as plain tuples; ``unpack`` is the inverse."""
        distances = tuple(self.distance[r] for r in self.agents)
        hops = tuple(self.hop[r] for r in self.agents)
        return (self.me, self.agents, distances, hops, self.echo, self.diameter)

    @classmethod
    def unpack(cls, values: PackedRoutes) -> Routes:
        """Rebuild a routing table from the output of ``pack``."""
        me, agents, distances, hops, echo, diameter = values
        return cls(
            me,
            agents,
            dict(zip(agents, distances, strict=True)),
            dict(zip(agents, hops, strict=True)),
            echo,
            diameter,
        )

    def exponents(self) -> Vector:
        """Return the exponent max(1, hops - 1) for each other agent, where hops is the distance to that
        agent. The exponents are in the order of ``agents``. The allocation mechanisms use them to account
        for distance.

        They are the exponents e(i, r) of the mechanism's parameter xi.

        A neighbour's proxy of itself carries one factor xi, hence 1 and not 0 at distance one.
        """
        return self._exponents
