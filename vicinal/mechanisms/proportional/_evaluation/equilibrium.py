"""Central computation of a market's Nash equilibrium and welfare optimum."""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional._protocol.agent import RESOURCE
from vicinal.mechanisms.proportional._protocol.bidding import (
    MAX_SCALE_PER_TRADE,
    MIN_TOLERANCE,
    build_player,
    resolve_small_trades,
)
from vicinal.mechanisms.proportional._protocol.market import Consumer, MarketParameters
from vicinal.mechanisms.proportional._protocol.roots import bracket_root
from vicinal.mechanisms.proportional._protocol.schema import market_inputs, market_rules

if TYPE_CHECKING:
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
        agent_ids = sorted(game.private if agents is None else agents)
        private_inputs = {
            i: market_inputs(game)[i] for i in agent_ids if market_inputs(game)[i]["role"] != RESOURCE
        }
        capacities = [
            private_input.get("capacity", 1.0)
            for private_input in private_inputs.values()
            if "cost" in private_input
        ]
        market = MarketParameters(
            len(capacities), market_rules(game).get("power", 1.0), math.fsum(capacities)
        )
        return cls(
            market, {i: build_player(private_input, market) for i, private_input in private_inputs.items()}
        )

    def nash_equilibrium(self) -> MarketClearing:
        """Return the price and the traded amounts at the market's Nash equilibrium.

        The equilibrium without trade is returned only if there are no gains from trade.
        """
        return self._find_clearing_price(lambda player, price: player.strategic_amount(price))

    def optimum(self) -> MarketClearing:
        """Return the welfare optimum, which is also the outcome for price takers."""
        return self._find_clearing_price(lambda player, price: player.price_taking_amount(price))

    def measure_excess_demand(self, price: float, *, price_taking: bool) -> float:
        """Return demand minus supply at a posted price."""
        net_demands = []
        for player in self.sides.values():
            amount = player.price_taking_amount(price) if price_taking else player.strategic_amount(price)
            net_demands.append(amount if isinstance(player, Consumer) else -amount)
        return math.fsum(net_demands)

    def welfare(self, amounts: Mapping[str, float]) -> float:
        """Return total valuation minus total cost, as a correctly rounded sum."""
        return math.fsum(player.value(amounts[i]) for i, player in self.sides.items())

    def _find_clearing_price(self, amount_at: Callable[[MarketPlayer, float], float]) -> MarketClearing:
        """Find the price at which demand equals supply, however far the capacities exceed the trade."""
        clearing = self._solve_for_price(amount_at)
        traded = max(clearing.amounts.values())
        if MAX_SCALE_PER_TRADE * traded >= self.market.supply:
            return clearing
        scale = traded or MIN_TOLERANCE * self.market.supply
        sides = {i: resolve_small_trades(player, scale) for i, player in self.sides.items()}
        return replace(self, sides=sides)._solve_for_price(amount_at)

    def _solve_for_price(self, amount_at: Callable[[MarketPlayer, float], float]) -> MarketClearing:
        """Find the price at which demand equals supply, to machine precision."""

        def amounts(price: float) -> dict[str, float]:
            return {i: amount_at(player, price) for i, player in self.sides.items()}

        def excess(price: float) -> float:
            traded = amounts(price)
            return math.fsum(x if isinstance(self.sides[i], Consumer) else -x for i, x in traded.items())

        highest = max(s.curve.slope(0.0) for s in self.sides.values() if isinstance(s, Consumer))
        (low, excess_at_low), (high, excess_at_high) = bracket_root(excess, 0.0, highest)
        # With linear curves, demand or supply jumps at the clearing price, and players are indifferent
        # between all amounts within the jump. Interpolate across the jump so that demand equals supply.
        amounts_at_low, amounts_at_high = amounts(low), amounts(high)
        fraction = excess_at_low / (excess_at_low - excess_at_high) if excess_at_low > excess_at_high else 1.0
        mixed = {
            i: amounts_at_low[i] + fraction * (amounts_at_high[i] - amounts_at_low[i]) for i in self.sides
        }
        return MarketClearing(high, mixed, self.welfare(mixed))
