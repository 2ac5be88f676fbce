"""Price-taking agents of the network mechanisms: demand at a price, the price by excess demand.

PRICE-TAKING, not strategic (spec of chapters 1-3, section 5): an agent says the demand that is best if prices
stand, and all agents of a link move its price together. Fixed points are exactly the equilibrium messages
with s = 1: y = x*, p = lambda*, rho = r = 1. For the strategic best responses see ``strategic``.

With the rule ``proved`` a demand is held back, and prices answer to where demands are going (Chambolle and
Pock's primal-dual method, preconditioned):

    y_i := argmax over y of v_i(y) - P_i y - (y - y_i)^2 / (2 tau_i)
    p_l := [p_l + sigma_l (A_l (2 y - before) - c_l)]_+,  sigma_l = 1 / sum over i of |A_li| s_i tau_i

with tau_i the mean of 1/|v''| over prices. Nothing in it vanishes, or grows, where a utility saturates.

An entry is a quote of the contract, followed by s, the sum of the agent's coefficients on rows in use, and
1/|v''(y)|: what the step scaled by curvature needs (section 5b, step 2).
"""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network.contracts.links import GUARD
from vicinal.mechanisms.network.contracts.valuations import _gain, _Indifferent, demand, held

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.network.contracts.contract import NetworkContract, Quote, Quotes, Tables
    from vicinal.mechanisms.network.contracts.valuations import Valuation
    from vicinal.mechanisms.network.prices.group_price import OffsetPrices
    from vicinal.mechanisms.network.prices.ring_price import RingPrices
    from vicinal.mechanisms.network.prices.row_price import Dynamics, RowPrice

    Replica = RowPrice | RingPrices | OffsetPrices

# Roundings that a gap is trusted to no better than: two values of v, 1.5 units in the last place each, and P.
ROUNDINGS = 4.0 * sys.float_info.epsilon
# Of the spread by which the proved rule holds demands back, so much: the proof wants a product of steps below
# 1.
HOLD = 0.99
# The least curvature that scales a step, relative to the problem. A saturated utility's underflows to 0.
_FLATTEST = 1e-150


@dataclass(frozen=True, slots=True)
class GapContribution:
    """One agent's side of a proof that an allocation is near the optimum.

    Attributes:
        valuation: its private v.
        price: P, the net price of a unit.
        ideal: the amount in [0, highest] that maximises v - P amount.
        highest: no feasible amount is larger.
        allocation: x of that round, before the guard.
        precise: whether differences of v are computed without cancellation.
    """

    valuation: Valuation
    price: float
    ideal: float
    highest: float
    allocation: float
    precise: bool = False

    def missed(self, x: float) -> float:
        """B(x) = max over amounts of v - P amount, minus v(x) - P x; >= 0, and convex in x."""
        v = self.valuation
        if self.precise:
            return _gain(v, x, self.ideal)[0] - self.price * (self.ideal - x)
        return (v.value(self.ideal) - v.value(x)) - self.price * (self.ideal - x)

    @property
    def rounding(self) -> float:
        """What rounding may add to ``missed``, in money."""
        v = self.valuation
        size = _gain(v, self.allocation, self.ideal)[1] if self.precise else abs(v.value(self.ideal))
        return ROUNDINGS * (size + abs(self.price) * self.ideal)

    def holds(self, gap: float, error: float) -> bool:
        """Whether a duality gap of the whole network proves |x - x*| <= error.

        The sum over agents of B_i(x_i*) is at most the gap, so B_i(x_i*) is; B_i is convex with its minimum
        at the ideal amount, so x_i* lies between the two points where B_i passes the gap.
        """
        if self.precise and (gap == 0.0 or isinstance(self.valuation, _Indifferent)):
            return abs(self.allocation - self.ideal) <= error
        # What is used is the guarded x, a hair below.
        error -= self.allocation * (1.0 - GUARD)
        low, high = self.allocation - error, self.allocation + error
        return (
            low <= self.ideal <= high
            and (low <= 0.0 or self.missed(low) > gap)
            and (high >= self.highest or self.missed(high) > gap)
        )


class Taker(ABC):
    """One agent's behaviour over its contract.

    Attributes:
        contract: the agent's side of the mechanism.
        price: P, the net price of a unit that it faces this round.
        demand: y of this round.
        ideal: the same without the floor of chapter 3: the optimum need not be above it.
        spread: 1/|v''| at y; with the rule ``proved`` tau, that of the whole range on average.
    """

    contract: NetworkContract

    def __init__(self, dynamics: Dynamics) -> None:
        self.dynamics = dynamics
        self.price = self.demand = self.ideal = self.spread = 0.0

    @abstractmethod
    def announce(self, guess: float) -> dict[str, Quote]:
        """This round's entries: channel -> quote, s, 1/|v''|. Call once a round.

        Args:
            guess: rho, the agent's guess of r: that of the round before.
        """

    def read(self, tables: Tables) -> Any:
        """What the agent needs of its tables; ``claim`` and ``update`` take it in their place."""
        return tables

    def summaries(self, tables: Tables) -> dict[str, tuple[Any, ...]]:
        """What this agent has to tell the whole network of its links, as plain values; nothing, but for
        Newton's prices."""
        return {}

    def accepts(self, name: str, packed: Any) -> bool:
        """Whether a value may be what somebody tells the network of a link."""
        return False

    def learn(self, summaries: Mapping[str, tuple[Any, ...]]) -> None:
        """What everybody told the network in this round; for Newton's prices."""
        if summaries:
            raise ValueError(f"{type(self).__name__} moves prices by its own links alone")

    @abstractmethod
    def update(self, tables: Any) -> float:
        """Move the prices of the own channels; the largest projected excess, relative to the capacity."""

    def settle(self, quotes: Quotes) -> Quotes:
        """What the agent says in the settlement; the demands are no matter of choice.

        Args:
            quotes: what the contract's ``settled`` makes of the step that counts.
        """
        return quotes

    @abstractmethod
    def idle_value(self, tables: Any, factor: float) -> float:
        """Price times what is left free, over the channels whose first member this agent is; >= 0."""

    def _replicas(self) -> tuple[Replica, ...]:
        """Everything that has a state, in a fixed order."""
        return ()

    def follow(self, dynamics: Dynamics) -> None:
        """Go on by another rule."""
        self.dynamics = dynamics
        for replica in self._replicas():
            replica.follow(dynamics)

    def state(self) -> tuple[Any, ...]:
        """Between two rounds; plain values."""
        return (self.demand, *(replica.state() for replica in self._replicas()))

    def restore(self, state: tuple[Any, ...]) -> None:
        """Inverse of ``state``."""
        self.demand, *rest = state
        for replica, saved in zip(self._replicas(), rest, strict=True):
            replica.restore(saved)

    def _ask(self, price: float) -> None:
        """Set price, demand and spread."""
        valuation, contract = self.contract.valuation, self.contract
        self.price = price
        self.ideal = demand(valuation, price, 0.0, contract.highest)
        if contract.corners and not valuation.curvature(0.0):
            # The demand of an indifferent agent never moves, but steps need a positive spread.
            self.demand, self.spread = contract.lowest, contract.equal_share**2 / contract.money
            return
        if self.dynamics.held:
            # The slope at 0 may be infinite, or far above every price.
            low, high = 0.5 * contract.equal_share if contract.corners else 0.0, contract.highest
            self.spread = (high - low) / max(
                valuation.slope(low) - valuation.slope(high), _FLATTEST * contract.money / high
            )
            near = min(max(self.demand, contract.lowest), high)
            self.demand = held(valuation, price, near, HOLD * self.spread, contract.lowest, high)
            return
        self.demand = max(self.ideal, contract.lowest)
        curvature = valuation.curvature(self.demand)
        if contract.corners:
            curvature = max(curvature, _FLATTEST * contract.money / contract.highest**2)
            if self.dynamics.rule != "newton" and self.demand in (contract.lowest, contract.highest):
                # A demand at a bound stays there until the price reaches the slope. Without this secant, an
                # agent that is priced out by a wide margin would slow down every link on its route.
                curvature = max(curvature, abs(price - valuation.slope(self.demand)) / contract.highest)
        self.spread = 1.0 / curvature

    def claim(self, tables: Any, least: float) -> tuple[GapContribution, float]:
        """What a proof that this round's allocation is accurate needs of this agent, and its part of the gap.

        The prices z bound the best welfare W* from above by sum max(v_i - P_i x) + sum z_l c_l. The
        allocation is feasible, so W* is at least its welfare. The difference, the duality gap, is the sum
        over agents of what each one misses and what its links leave idle; rounding errors are included. It
        is taken at the factor without guard, or the guard would be all that can be seen near the end.

        Args:
            tables: of this round, or what ``read`` makes of them.
            least: the least limit of the network.
        """
        factor = self.contract.exact(least)
        x = self.contract.allocation(tables, factor)
        claim = GapContribution(
            self.contract.valuation, self.price, self.ideal, self.contract.highest, x, self.contract.corners
        )
        return claim, max(0.0, claim.missed(x)) + self.idle_value(tables, factor) + claim.rounding
