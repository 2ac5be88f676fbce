"""The constraints of the linear mechanism (thesis chapter 3): linear capacity limits (called rows), and
groups of agents that share a public good and so must get equal allocations.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol.agent_config import AgentId


@dataclass(frozen=True, slots=True)
class PublicGoodGroup:
    """The users of a (local) public good, which all get the same amount.

    Attributes:
        name: the group's name.
        members: at least two ids, sorted. Two opposite inequalities tie each member to the next.
    """

    name: str
    members: tuple[AgentId, ...]

    def __post_init__(self) -> None:
        object.__setattr__(self, "members", tuple(sorted(self.members)))
        if len(set(self.members)) != len(self.members) or len(self.members) < 2:
            raise ValueError(
                f"group {self.name}: members {list(self.members)}; expected at least 2 different agents"
            )

    def mean_demand(self, demands: Mapping[AgentId, float]) -> float:
        """Return the members' mean demand, using a correctly rounded sum."""
        return math.fsum(demands[j] for j in self.members) / len(self.members)


@dataclass(frozen=True, slots=True)
class RowConstraint:
    """A linear constraint: a weighted sum of the agents' allocations must not exceed a capacity. Agents that
    share a public good (a group) all have the same allocation.

    Attributes:
        name: the row's name.
        capacity: c > 0.
        coefficients: each agent's nonzero A_j. It may be negative only in a group whose sum is >= 0.
        groups: the groups with a member in the row. A group's reduced coefficient is the sum over its
            members.
        floors: each carrier's minimum demand d_j > 0, equal within a group. Floors must be below the optimal
            amounts, and their total load below the capacity.
        corners: whether floors may be 0, and the row may limit a single amount.
        carriers: the agents whose demands affect the row, sorted: those with a coefficient, and the other
            members of their groups.
        reduced: pairs of a reduced coefficient and the agents that share the amount, sorted by first agent.
        paying: each agent's coefficient in the computation of refunds.
        weights: each carrier's load per unit of demand: an equal share of its group's reduced coefficient.
        base: the load at theta = d/2.
    """

    name: str
    capacity: float
    coefficients: Mapping[AgentId, float]
    floors: Mapping[AgentId, float]
    groups: tuple[PublicGoodGroup, ...] = ()
    corners: bool = False
    carriers: tuple[AgentId, ...] = field(init=False)
    reduced: tuple[tuple[float, tuple[AgentId, ...]], ...] = field(init=False)
    paying: Mapping[AgentId, float] = field(init=False)
    weights: Mapping[AgentId, float] = field(init=False)
    base: float = field(init=False)

    def __post_init__(self) -> None:
        coefficients = {j: float(self.coefficients[j]) for j in sorted(self.coefficients)}
        if not 0.0 < self.capacity < math.inf:
            raise ValueError(f"row {self.name}: capacity {self.capacity}; expected a finite number > 0")
        for j, a in coefficients.items():
            if a == 0.0 or not math.isfinite(a):
                raise ValueError(f"row {self.name}, agent {j}: coefficient {a}; expected a finite one, not 0")
        if len(coefficients) < 2 and not self.corners:
            raise ValueError(
                f"row {self.name}: used by {', '.join(coefficients) or 'nobody'} alone; expected 2 agents"
            )
        grouped = {j: group for group in self.groups for j in group.members}
        carriers = tuple(sorted({*coefficients, *grouped}))
        reduced, paying, weights = [], {}, {}
        for j in carriers:
            members = grouped[j].members if j in grouped else (j,)
            if j != members[0]:
                continue
            a = math.fsum(coefficients.get(i, 0.0) for i in members)
            if a < 0.0:
                whose = f"group {grouped[j].name}" if j in grouped else f"agent {j}"
                raise ValueError(
                    f"row {self.name}, {whose}: reduced coefficient {a}; expected >= 0, so that the radial "
                    "allocation can end at this row"
                )
            reduced.append((a, members))
            weights.update(dict.fromkeys(members, a / len(members)))
            on = [i for i in members if i in coefficients]
            paying.update({i: a / len(on) for i in on})
        if sum(a > 0.0 for a, _ in reduced) < (1 if self.corners else 2):
            raise ValueError(
                f"row {self.name}: constrains only one amount; expected at least 2 groups or single agents, "
                "because otherwise some equilibria are inefficient"
            )
        for j in carriers:
            floor = self.floors.get(j, math.nan)
            if not (0.0 < floor < math.inf or (self.corners and floor == 0.0)):
                raise ValueError(f"row {self.name}, agent {j}: floor {self.floors.get(j)}; expected > 0")
        for name, value in (("coefficients", coefficients), ("carriers", carriers)):
            object.__setattr__(self, name, value)
        object.__setattr__(self, "reduced", tuple(reduced))
        object.__setattr__(self, "paying", {i: paying[i] for i in sorted(paying)})
        object.__setattr__(self, "weights", {i: weights[i] for i in carriers})
        object.__setattr__(self, "base", 0.5 * self.load(self.floors))
        if not 2.0 * self.base < self.capacity:
            raise ValueError(
                f"row {self.name}: the floors alone take {2.0 * self.base}; expected less than the capacity "
                f"{self.capacity}"
            )

    def is_agent_taxed(self, agent: AgentId) -> bool:
        """Return whether the agent is taxed for this constraint. A user is taxed only if the constraint has
        other users, because they set the price that it pays.
        """
        return agent in self.coefficients and len(self.coefficients) > 1

    def load(self, amounts: Mapping[AgentId, float]) -> float:
        """Return the constraint's load, the correctly rounded weighted sum of the agents' amounts. Agents
        that share a public good count with their group's mean amount.
        """
        return math.fsum(weight * amounts[j] for j, weight in self.weights.items())

    def unaveraged_load(self, amounts: Mapping[AgentId, float]) -> float:
        """Return the weighted sum of the agents' individual amounts, without averaging within groups. Price
        updates use this version of the constraint's load.
        """
        return math.fsum(a * amounts[j] for j, a in self.coefficients.items())
