"""What the price would be if somebody knew everybody's curve: in equilibrium, and at the optimum."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional.agent import RESOURCE
from vicinal.mechanisms.proportional.bidding import side_of
from vicinal.mechanisms.proportional.market import Consumer, Market
from vicinal.mechanisms.proportional.roots import bracket

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from vicinal.interface.game import Game
    from vicinal.mechanisms.proportional.market import Side


@dataclass(frozen=True, slots=True)
class MarketClearing:
    """A price, and amounts that clear the market at it.

    Attributes:
        price: money a unit; of an optimum its multiplier.
        amounts: player -> what it gets or supplies.
        welfare: the sum of valuations less that of costs.
    """

    price: float
    amounts: Mapping[str, float]
    welfare: float


@dataclass(frozen=True, slots=True)
class Players:
    """All players of a market.

    Attributes:
        market: what is public.
        sides: player -> its side.
    """

    market: Market
    sides: Mapping[str, Side]

    @classmethod
    def of(cls, game: Game, agents: Iterable[str] | None = None) -> Players:
        """Of a game, or of those who are left of it."""
        there = sorted(game.private if agents is None else agents)
        own = {i: game.private[i] for i in there if game.private[i]["role"] != RESOURCE}
        capacities = [one.get("capacity", 1.0) for one in own.values() if "cost" in one]
        market = Market(len(capacities), game.rules.get("power", 1.0), math.fsum(capacities))
        return cls(market, {i: side_of(one, market) for i, one in own.items()})

    def nash(self) -> MarketClearing:
        """The equilibrium with trade, or without any if nobody would gain."""
        return self._clear(lambda side, price: side.answer(price))

    def optimum(self) -> MarketClearing:
        """The planner's, which is what price takers come to."""
        return self._clear(lambda side, price: side.taking(price))

    def welfare(self, amounts: Mapping[str, float]) -> float:
        """Exactly rounded."""
        return math.fsum(side.value(amounts[i]) for i, side in self.sides.items())

    def _clear(self, answer: Callable[[Side, float], float]) -> MarketClearing:
        """The price at which as much is wanted as offered, to the last bits."""

        def amounts(price: float) -> dict[str, float]:
            return {i: answer(side, price) for i, side in self.sides.items()}

        def excess(price: float) -> float:
            found = amounts(price)
            return math.fsum(x if isinstance(self.sides[i], Consumer) else -x for i, x in found.items())

        highest = max(s.curve.slope(0.0) for s in self.sides.values() if isinstance(s, Consumer))
        (low, wanted), (high, offered) = bracket(excess, 0.0, highest)
        # Straight curves jump from one amount to another at the price itself, where all between are as good.
        more, less = amounts(low), amounts(high)
        part = wanted / (wanted - offered) if wanted > offered else 1.0
        mixed = {i: more[i] + part * (less[i] - more[i]) for i in self.sides}
        return MarketClearing(high, mixed, self.welfare(mixed))
