"""Newton price updates for the linear mechanism. They cover the capacity constraints, and the constraints
that agents sharing a public good get equal amounts.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.contracts.linear import (
    DOWN_LAST,
    DOWN_NEXT,
    UP_LAST,
    UP_NEXT,
    LinearContract,
    group_neighbours,
)
from vicinal.mechanisms.network._protocol.prices import linear_taker
from vicinal.mechanisms.network._protocol.prices.newton_taker import NewtonTaker, PricedConstraint

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import Quote, Quotes, Tables
    from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
    from vicinal.node.protocol.agent_config import AgentId


def equality_constraint_name(group: str, position: int) -> str:
    """Return a name for the constraint that two consecutive members of a group get equal amounts. A scenario
    names its groups so that no link has this name.
    """
    return f"{group}|{position}"


class LinearNewtonTaker(NewtonTaker):
    """An agent of the linear mechanism that updates prices by Newton's method.

    Each pair of adjacent group members has one signed price: that of x_m <= x_{m+1} minus that of the
    reverse.

    The arguments are those of ``NewtonTaker``, except that ``routes`` lists only each member's rows. Its
    pairs are derived from the groups.
    """

    contract: LinearContract

    def __init__(
        self,
        contract: LinearContract,
        dynamics: PriceDynamics,
        routes: Mapping[str, Mapping[AgentId, Mapping[str, float]]],
    ) -> None:
        priced = {
            name: PricedConstraint(name, row.coefficients, row.capacity, 2.0 * row.base)
            for name, row in contract.rows.items()
        }
        groups = {group.name: group for row in contract.rows.values() for group in row.groups}
        if contract.group is not None:
            groups[contract.group.name] = contract.group
        ties: dict[AgentId, dict[str, float]] = {}
        for group in groups.values():
            for k, (first, second) in enumerate(zip(group.members, group.members[1:], strict=False)):
                name = equality_constraint_name(group.name, k)
                ties.setdefault(first, {})[name], ties.setdefault(second, {})[name] = 1.0, -1.0
                if group == contract.group:
                    priced[name] = PricedConstraint(group.name, {first: 1.0, second: -1.0}, 0.0, 0.0, True)
        full_routes = {
            name: {j: {**route, **ties.get(j, {})} for j, route in members.items()}
            for name, members in routes.items()
        }
        super().__init__(contract, dynamics, {name: priced[name] for name in sorted(priced)}, full_routes)

    def _current_quotes(self, guess: float) -> Quotes:
        contract = self.contract
        quotes: dict[str, Quote] = {}
        for name, row in contract.rows.items():
            quotes[name] = (self.demand, self._prices[name] if contract.me in row.coefficients else 0.0)
        if contract.group is not None:
            prices = dict.fromkeys((UP_NEXT, DOWN_NEXT, UP_LAST, DOWN_LAST), 0.0)
            k = contract.group.members.index(contract.me)
            last, after = group_neighbours(contract.group, contract.me)
            if after is not None:
                q = self._prices[equality_constraint_name(contract.group.name, k)]
                prices[UP_NEXT], prices[DOWN_NEXT] = max(q, 0.0), max(-q, 0.0)
            if last is not None:
                q = self._prices[equality_constraint_name(contract.group.name, k - 1)]
                prices[UP_LAST], prices[DOWN_LAST] = max(q, 0.0), max(-q, 0.0)
            quotes[contract.group.name] = (self.demand, *prices.values())
        return {name: quotes[name] for name in contract.channels}

    def unused_capacity_value(self, tables: Tables, factor: float) -> float:
        """Return the value of unused capacity at the current prices, a term of the duality gap. Each
        constraint is counted only by its user with the smallest id.
        """
        return linear_taker.unused_capacity_value(self.contract, self._prices, tables, factor)
