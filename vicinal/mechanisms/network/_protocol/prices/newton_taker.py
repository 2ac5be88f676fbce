"""Agents that update prices by projected Newton steps, using the flooded summaries of all links.

An entry is a quote followed by three numbers: whether y is clipped, 1/|v''|, and the surplus v(y) - P y over
its value at the floor (0 in unicast). Members of a link know each other's routes, which they need for the
off-diagonal Hessian entries. All agents learn the sums, but individual quotes stay within the link.
"""

import math
from abc import abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network._protocol.prices import unicast_taker
from vicinal.mechanisms.network._protocol.prices.newton import LinkNewtonIteration, LinkSummary
from vicinal.mechanisms.network._protocol.prices.price_taker import PriceTaker

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract, Quote, Quotes, Tables
    from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
    from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
    from vicinal.node.protocol.agent_config import AgentId


@dataclass(frozen=True, slots=True)
class PricedConstraint:
    """A constraint that has a price. It is either a capacity limit, or the requirement that two agents
    sharing a public good demand the same amount of it.

    Attributes:
        channel: the channel whose table contains all its members.
        coefficients: each member's A_j. The first member computes the summary.
        capacity: c; 0 for an equality.
        taken: the load A d of the floors.
        signed: whether it is an equality.
    """

    channel: str
    coefficients: Mapping[AgentId, float]
    capacity: float
    taken: float = 0.0
    signed: bool = False


class NewtonTaker(PriceTaker):
    """Base class for unicast and linear agents that update prices by Newton's method.

    Args:
        contract: the agent's contract.
        dynamics: ``start`` is the initial price of every link.
        priced: the agent's constraints, sorted by name.
        routes: channel -> member -> that member's coefficient in each of its constraints.
    """

    def __init__(
        self,
        contract: NetworkContract,
        dynamics: PriceDynamics,
        priced: Mapping[str, PricedConstraint],
        routes: Mapping[str, Mapping[AgentId, Mapping[str, float]]],
    ) -> None:
        super().__init__(dynamics)
        self.contract = contract
        self._priced = priced
        self._routes = routes
        self._prices = {
            name: 0.0 if constraint.signed else dynamics.start for name, constraint in priced.items()
        }
        self._next_prices = self._prices
        self._path = LinkNewtonIteration()

    @abstractmethod
    def _current_quotes(self, guess: float) -> Quotes:
        """Return the demand and prices that the agent quotes in this round, for each of its links and its
        group.
        """

    def announce(self, guess: float) -> dict[str, Quote]:
        """Return this round's message for each of the agent's links and for its group.

        After the demand and prices, it holds whether the demand is at a bound, the inverse curvature of the
        agent's utility, and the agent's surplus.
        """
        contract = self.contract
        coefficients = {
            n: constraint.coefficients[contract.me]
            for n, constraint in self._priced.items()
            if contract.me in constraint.coefficients
        }
        self._respond_to_price(math.fsum(a * self._prices[n] for n, a in coefficients.items()))
        clipped = float(self.demand <= contract.lowest or self.demand >= contract.highest)
        # The surplus is what the agent gains compared with sending its minimum demand. The agent can always
        # send that minimum, so a negative surplus can only be rounding error. Clip the surplus at 0.
        gained = contract.valuation.value(self.demand) - contract.valuation.value(contract.lowest)
        surplus = max(0.0, gained - self.price * (self.demand - contract.lowest))
        tail = (clipped, self.spread, surplus)
        return {name: (*quote, *tail) for name, quote in self._current_quotes(guess).items()}

    def newton_summaries(self, tables: Tables) -> dict[str, tuple[object, ...]]:
        """Return the summaries (price, excess demand and curvature) that this agent floods to the network.
        Each constraint is summarised by its agent with the smallest id.
        """
        summaries: dict[str, tuple[object, ...]] = {}
        for name, constraint in self._priced.items():
            if next(iter(constraint.coefficients)) != self.contract.me:
                continue
            table = tables[constraint.channel]
            routes = self._routes[constraint.channel]
            z = self._prices[name]
            curvature: dict[str, tuple[list[float], list[float]]] = {}
            values = [z * (constraint.capacity - constraint.taken)]
            for j, a in constraint.coefficients.items():
                *_, clipped, spread, surplus = table[j]
                if name == min(routes[j]):
                    values.append(surplus)
                for other, b in routes[j].items():
                    if other >= name:
                        curvature.setdefault(other, ([], []))[int(clipped)].append(a * b * spread)
            sums = {
                m: (math.fsum(free), math.fsum(at_bound)) for m, (free, at_bound) in sorted(curvature.items())
            }
            summaries[name] = LinkSummary(
                z, _excess_demand(constraint, tables), math.fsum(values), sums, constraint.signed
            ).pack()
        return summaries

    def accepts_summary(self, name: str, packed: object) -> bool:
        """Return whether a received value is a well-formed ``LinkSummary`` for the constraint ``name``."""
        return LinkSummary.accepts(name, packed)

    def process_summaries(self, summaries: Mapping[str, tuple[Any, ...]]) -> None:
        """Compute the next prices by a Newton step, using the data that was flooded about every link. The
        new prices take effect when ``update`` is called.
        """
        next_prices = self._path.choose_next_prices(
            {name: LinkSummary.unpack(packed) for name, packed in summaries.items()}
        )
        self._next_prices = {name: next_prices[name] for name in self._priced}

    def update(self, tables: Tables) -> float:
        """Apply the prices from ``process_summaries``, and return the largest relative excess demand."""
        worst = 0.0
        for name, constraint in self._priced.items():
            excess = _excess_demand(constraint, tables)
            if constraint.signed:
                worst = max(worst, abs(excess) / self.contract.highest)
            elif excess > 0.0 or self._prices[name] > 0.0:
                worst = max(worst, abs(excess) / constraint.capacity)
        self._prices = self._next_prices
        return worst

    def state(self) -> tuple[object, ...]:
        """Return the prices of the agent's constraints and the state of the Newton iteration."""
        return (tuple(self._prices.values()), self._path.state())

    def restore(self, state: tuple[Any, ...]) -> None:
        """Restore this object from the snapshot values that ``state`` returned."""
        prices, path = state
        self._prices = dict(zip(self._priced, prices, strict=True))
        self._path.restore(path)


def _excess_demand(constraint: PricedConstraint, tables: Tables) -> float:
    table = tables[constraint.channel]
    return math.fsum((*(a * table[j][0] for j, a in constraint.coefficients.items()), -constraint.capacity))


class UnicastNewtonTaker(NewtonTaker):
    """A unicast flow that updates prices by Newton's method. See ``NewtonTaker`` for the arguments."""

    contract: UnicastContract

    def __init__(
        self,
        contract: UnicastContract,
        dynamics: PriceDynamics,
        routes: Mapping[str, Mapping[AgentId, Mapping[str, float]]],
    ) -> None:
        priced = {
            name: PricedConstraint(name, link.coefficients, link.capacity)
            for name, link in contract.links.items()
        }
        super().__init__(contract, dynamics, priced, routes)

    def _current_quotes(self, guess: float) -> Quotes:
        rho = guess if self.contract.strong else 0.0
        return {name: (self.demand, z, rho) for name, z in self._prices.items()}

    def unused_capacity_value(self, tables: Tables, factor: float) -> float:
        """Return the value of unused capacity at the current prices, a term of the duality gap. To count each
        link once, include only the links on which this agent has the smallest id.
        """
        return unicast_taker.unused_capacity_value(self.contract, self._prices, tables, factor)
