"""Central computation of a market's Nash equilibrium and welfare optimum."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional._protocol.agent import RESOURCE
from vicinal.mechanisms.proportional._protocol.bidding import build_player
from vicinal.mechanisms.proportional._protocol.market import Consumer, MarketParameters
from vicinal.mechanisms.proportional._protocol.roots import bracket_root
from vicinal.mechanisms.proportional._protocol.schema import market_inputs, market_rules

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from vicinal.interface.game import Game
    from vicinal.mechanisms.proportional._protocol.market import MarketPlayer


@dataclass(frozen=True, slots=True)
class MarketClearing:
    """A market-clearing price, and how much each player buys or supplies at that price.

    Attributes:
        price: money per unit. At an optimum, this is the Lagrange multiplier.
        amounts: the amount that each player buys or supplies.
        welfare: total valuation minus total cost.
    """

    price: float
    amounts: Mapping[str, float]
    welfare: float


@dataclass(frozen=True, slots=True)
class MarketPlayers:
    """All players of a market.

    Attributes:
        market: the public parameters.
        sides: each player's ``Consumer`` or ``Supplier``.
    """

    market: MarketParameters
    sides: Mapping[str, MarketPlayer]

    @classmethod
    def from_game(cls, game: Game, agents: Iterable[str] | None = None) -> MarketPlayers:
        """Build the players of a game, optionally restricted to ``agents``."""
        there = sorted(game.private if agents is None else agents)
        own = {i: market_inputs(game)[i] for i in there if market_inputs(game)[i]["role"] != RESOURCE}
        capacities = [one.get("capacity", 1.0) for one in own.values() if "cost" in one]
        market = MarketParameters(
            len(capacities), market_rules(game).get("power", 1.0), math.fsum(capacities)
        )
        return cls(market, {i: build_player(one, market) for i, one in own.items()})

    def nash_equilibrium(self) -> MarketClearing:
        """Return the price and the traded amounts at the market's Nash equilibrium.

        The equilibrium without trade is returned only if there are no gains from trade.
        """
        return self._find_clearing_price(lambda side, price: side.strategic_amount(price))

    def optimum(self) -> MarketClearing:
        """Return the welfare optimum, which is also the outcome for price takers."""
        return self._find_clearing_price(lambda side, price: side.price_taking_amount(price))

    def welfare(self, amounts: Mapping[str, float]) -> float:
        """Return total valuation minus total cost, as a correctly rounded sum."""
        return math.fsum(side.value(amounts[i]) for i, side in self.sides.items())

    def _find_clearing_price(self, answer: Callable[[MarketPlayer, float], float]) -> MarketClearing:
        """Find the price at which demand equals supply, to machine precision."""

        def amounts(price: float) -> dict[str, float]:
            return {i: answer(side, price) for i, side in self.sides.items()}

        def excess(price: float) -> float:
            found = amounts(price)
            return math.fsum(x if isinstance(self.sides[i], Consumer) else -x for i, x in found.items())

        highest = max(s.curve.slope(0.0) for s in self.sides.values() if isinstance(s, Consumer))
        (low, wanted), (high, offered) = bracket_root(excess, 0.0, highest)
        # With linear curves, demand or supply jumps at the clearing price, and players are indifferent
        # between all amounts within the jump. Interpolate across the jump so that demand equals supply.
        more, less = amounts(low), amounts(high)
        part = wanted / (wanted - offered) if wanted > offered else 1.0
        mixed = {i: more[i] + part * (less[i] - more[i]) for i in self.sides}
        return MarketClearing(high, mixed, self.welfare(mixed))
