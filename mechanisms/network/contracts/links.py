"""Links: the public facts of one capacity, as all agents on it know them; and what anybody on some does."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms.network.contracts._scales import ScaledContract
from vicinal.mechanisms.network.contracts.contract import FREE

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.mechanisms.network.contracts.contract import Quotes
    from vicinal.mechanisms.network.contracts.valuations import Valuation
    from vicinal.node.protocol.part import AgentId

# Rounding can carry r Y an ulp or two over the capacity; so much is left free (spec, section 7, (iv)).
GUARD = 1.0 - 1e-12


@dataclass(frozen=True, slots=True)
class LinkConstraint:
    """sum over members j of a_j x_j <= c (unicast); with groups, sum over groups of max a_j x_j <= c.

    Attributes:
        name: the link's.
        capacity: c > 0.
        coefficients: member -> a_j > 0; ids ascending, so that sums have one order.
        groups: member -> its multicast group; None for unicast.
        corners: whether a single user may fill the link. The published rule (1.8) forbids that.
        members: the ids, ascending.
        contested: whether at least two agents (groups) use the link. Other links are free of charge.
    """

    name: str
    capacity: float
    coefficients: Mapping[AgentId, float]
    groups: Mapping[AgentId, str] | None = None
    corners: bool = False
    members: tuple[AgentId, ...] = field(init=False)
    contested: bool = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "members", tuple(sorted(self.coefficients)))
        object.__setattr__(self, "coefficients", {j: float(self.coefficients[j]) for j in self.members})
        if not 0.0 < self.capacity < math.inf:
            raise ValueError(f"link {self.name}: capacity {self.capacity}; expected a finite number > 0")
        for j, a in self.coefficients.items():
            if not 0.0 < a < math.inf:
                raise ValueError(
                    f"link {self.name}, agent {j}: coefficient {a}; expected a finite number > 0"
                )
        rivals = self.members if self.groups is None else set(self.groups.values())
        object.__setattr__(self, "contested", len(rivals) > 1)
        if len(self.members) < 2 and not self.corners:
            raise ValueError(
                f"link {self.name}: used by {', '.join(self.members) or 'nobody'} alone; expected at least "
                "2 agents, so that no agent sets its own price"
            )
        if self.groups is None:
            return
        if set(self.groups) != set(self.members):
            raise ValueError(f"link {self.name}: groups for {sorted(self.groups)}, members {self.members}")
        if not self.contested and not self.corners:
            raise ValueError(
                f"link {self.name}: used by group {next(iter(self.groups.values()))} alone; "
                "expected at least 2 groups"
            )

    def load(self, amounts: Mapping[AgentId, float]) -> float:
        """sum of a_j amount_j, correctly rounded: the same bits whoever adds it up."""
        return math.fsum(a * amounts[j] for j, a in self.coefficients.items())

    def of_group(self) -> dict[str, tuple[AgentId, ...]]:
        """Group -> its members on this link in ring order (ids ascending); groups ascending.

        Raises:
            ValueError: for a unicast link.
        """
        if self.groups is None:
            raise ValueError(f"link {self.name} has no groups")
        found: dict[str, list[AgentId]] = {k: [] for k in sorted(set(self.groups.values()))}
        for j in self.members:
            found[self.groups[j]].append(j)
        return {k: tuple(members) for k, members in found.items()}


class LinkContract(ScaledContract):
    """An agent's side of a mechanism in which whoever demands something on its links gets r times that.

    Args:
        me: the agent.
        valuation: its private v, strictly increasing.
        links: its own, at least one.
        strong: strong budget balance at the equilibrium, else weak.
        weights: of the terms of the tax, > 0.
    Raises:
        ValueError: naming the agent and the link, for what section 0 rejects.

    Class attributes:
        guess: where a quote has rho, behind demand and prices.
    """

    guess: ClassVar[int]
    lowest = 0.0

    def __init__(
        self,
        me: AgentId,
        valuation: Valuation,
        links: Sequence[LinkConstraint],
        strong: bool,
        **weights: float,
    ) -> None:
        if not links:
            raise ValueError(f"agent {me}: on no link; expected at least one")
        if not valuation.increasing:
            raise ValueError(
                f"agent {me}: utility {type(valuation).__name__} is not strictly increasing; this mechanism "
                "fills the links, so use an increasing utility or the linear mechanism"
            )
        for name, number in weights.items():
            if not 0.0 < number < math.inf:
                raise ValueError(f"expected {name} > 0 and finite, got {number}")
        for link in links:
            if me not in link.coefficients:
                raise ValueError(f"agent {me}: not on link {link.name}")
        self.me, self.valuation, self.strong = me, valuation, strong
        self.links = {link.name: link for link in sorted(links, key=lambda link: link.name)}
        self.channels = tuple(self.links)
        self.highest = min(link.capacity / link.coefficients[me] for link in links)
        self.reach = max(link.capacity / link.coefficients[me] for link in links)
        self.equal_share = min(link.capacity / link.coefficients[me] / len(link.members) for link in links)
        self.corners = all(link.corners for link in links)

    def factor(self, least: float) -> float:
        """r, a hair below the exact one so that rounding cannot exceed a capacity; 0 if nobody demands."""
        return least * GUARD if least < FREE else 0.0

    def exact(self, least: float) -> float:
        """r itself."""
        return least if least < FREE else 0.0

    def unsettled(self, tables: Any, factor: float) -> float:
        """0: see ``settled``."""
        return 0.0

    def settled(self, quotes: Quotes, allocation: float, factor: float) -> Quotes:
        """The same demand and prices, rho = r, which is best for who says it: only (rho - r)^2 concerns it.
        Taxes then add up to zero, whatever the demands: the mechanisms say why."""
        rho = factor if self.strong else 0.0
        return {name: (*quote[: self.guess], rho) for name, quote in quotes.items()}

    def closing(self, factor: float) -> float:
        """The same: demands are."""
        return factor


def without(numbers: Mapping[AgentId, float], me: AgentId) -> float:
    """The sum over all others, correctly rounded; not a difference of sums, which would lose digits."""
    return math.fsum(number for j, number in numbers.items() if j != me)
