"""The constraints of the linear mechanism (thesis chapter 3): linear capacity limits (called rows), and
groups of agents that share a public good and so must get equal allocations.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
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
        object.__setattr__(self, "coefficients", coefficients)
        self._check_capacity_and_coefficients()
        grouped = {j for group in self.groups for j in group.members}
        object.__setattr__(self, "carriers", tuple(sorted({*coefficients, *grouped})))
        object.__setattr__(self, "reduced", self._reduce_coefficients())
        self._check_floors()

        weights = {}
        paying = {}
        for coefficient, members in self.reduced:
            weights.update(dict.fromkeys(members, coefficient / len(members)))
            users = [i for i in members if i in coefficients]
            paying.update({i: coefficient / len(users) for i in users})
        object.__setattr__(self, "paying", dict(sorted(paying.items())))
        object.__setattr__(self, "weights", dict(sorted(weights.items())))
        object.__setattr__(self, "base", 0.5 * self.load(self.floors))
        if not 2.0 * self.base < self.capacity:
            raise ValueError(
                f"row {self.name}: the floors alone take {2.0 * self.base}; expected less than the capacity "
                f"{self.capacity}"
            )

    def _check_capacity_and_coefficients(self) -> None:
        if not 0.0 < self.capacity < math.inf:
            raise ValueError(f"row {self.name}: capacity {self.capacity}; expected a finite number > 0")
        for j, a in self.coefficients.items():
            if a == 0.0 or not math.isfinite(a):
                raise ValueError(f"row {self.name}, agent {j}: coefficient {a}; expected a finite one, not 0")
        if len(self.coefficients) < 2 and not self.corners:
            user = ", ".join(self.coefficients) or "nobody"
            raise ValueError(f"row {self.name}: used by {user} alone; expected 2 agents")

    def _reduce_coefficients(self) -> tuple[tuple[float, tuple[AgentId, ...]], ...]:
        """Return the sum of the coefficients and the members, for each group and each agent without one."""
        group_of = {j: group for group in self.groups for j in group.members}
        reduced = []
        for j in self.carriers:
            members = group_of[j].members if j in group_of else (j,)
            if j != members[0]:
                continue
            a = math.fsum(self.coefficients.get(i, 0.0) for i in members)
            if a < 0.0:
                label = f"group {group_of[j].name}" if j in group_of else f"agent {j}"
                raise ValueError(
                    f"row {self.name}, {label}: reduced coefficient {a}; expected >= 0, so that the radial "
                    "allocation can end at this row; the mechanism clearing takes coefficients of both "
                    "signs, as in docs/mechanisms/dispatch.md"
                )
            reduced.append((a, members))
        if sum(a > 0.0 for a, _ in reduced) < (1 if self.corners else 2):
            raise ValueError(
                f"row {self.name}: constrains only one amount; expected at least 2 groups or single agents, "
                "because otherwise some equilibria are inefficient"
            )
        return tuple(reduced)

    def _check_floors(self) -> None:
        for j in self.carriers:
            floor = self.floors.get(j, math.nan)
            if not (0.0 < floor < math.inf or (self.corners and floor == 0.0)):
                raise ValueError(f"row {self.name}, agent {j}: floor {self.floors.get(j)}; expected > 0")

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
