"""Protocols of deviating players, for ``vicinal deviate``."""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.strategies.strategy import StrategyContext
from vicinal.mechanisms.proportional._protocol.agent import market_protocol
from vicinal.mechanisms.proportional._protocol.gossip import run_gossip_player
from vicinal.mechanisms.proportional._protocol.market import Consumer
from vicinal.mechanisms.proportional._protocol.network_agent import run_network_market_agent

if TYPE_CHECKING:
    from vicinal.interface.strategies import Lie, Strategy
    from vicinal.mechanisms.proportional._protocol.curves import ValueCurve
    from vicinal.mechanisms.proportional._protocol.market import MarketPlayer
    from vicinal.node.protocol import Protocol
    from vicinal.node.protocol.agent_config import AgentConfig
    from vicinal.node.protocol.numbers import Vector


@dataclass(frozen=True, slots=True)
class ReportedCurve:
    """A misreported valuation or cost: ``lie.scale`` times the true one, plus ``lie.shift`` per unit."""

    true: ValueCurve
    lie: Lie

    def value(self, x: float) -> float:
        """Return the misreported value or cost of the amount x."""
        return self.lie.scale * self.true.value(x) + self.lie.shift * x

    def slope(self, x: float) -> float:
        """Return the misreported marginal value or cost at x."""
        return self.lie.scale * self.true.slope(x) + self.lie.shift


class DeviatingResponses:
    """The responses of a player that follows a deviation strategy.

    Args:
        side: the player's true model.
        strategy: the deviation.
        me: the player's id.
    """

    def __init__(self, side: MarketPlayer, strategy: Strategy, me: str) -> None:
        lie = strategy.lie(False)
        self._true = side
        self._strategy = strategy
        self._me = me
        self._claimed = side if lie.truth else replace(side, curve=ReportedCurve(side.curve, lie))
        self.round = 0

    def strategic_amount(self, price: float) -> float:
        """Return how much the deviating player asks to trade at ``price``.

        The strategy alters the amount that is optimal for a player who anticipates its own effect on the
        price.
        """
        return self._apply_strategy(self._claimed.strategic_amount(price), price)

    def price_taking_amount(self, price: float) -> float:
        """Return the amount that a price taker would request at ``price``, altered by the deviation
        strategy.
        """
        return self._apply_strategy(self._claimed.price_taking_amount(price), price)

    def best_bid(self, others: float) -> float | None:
        """Return the deviating player's bid, given the other players' total bid.

        The strategy alters the amount that the player would trade with its best response.
        """
        best = self._claimed.best_bid(others)
        if best is None:
            return None
        player, total = self._true, best + others
        amount = player.amount(best, total)
        asked = self._apply_strategy(amount, player.market.price(total))
        return best if asked == amount else self.bid_for_amount(asked, others)

    def bid_for_amount(self, amount: float, others: float) -> float:
        """Return the bid that yields ``amount`` against the others' total bid."""
        r = self._true.market.supply
        if isinstance(self._true, Consumer):
            amount = min(amount, r * (1.0 - 1e-9))  # no finite bid buys the whole supply
            return others * amount / (r - amount)
        return (self._true.capacity - amount) * others / (r - self._true.capacity + amount)

    def _apply_strategy(self, desired: float, price: float) -> float:
        self.round += 1
        context = StrategyContext(self._me, self.round, np.array([price]), _DemandAdapter(self._true))
        asked = float(self._strategy.ask(np.array([desired]), context)[0])
        max_amount = self._true.market.supply if isinstance(self._true, Consumer) else self._true.capacity
        return min(max(asked, 0.0), max_amount)


class _DemandAdapter:
    """An adapter that gives a player the ``demand`` method of a utility function, which deviation strategies
    expect.
    """

    def __init__(self, player: MarketPlayer) -> None:
        self._player = player

    def demand(self, price: Vector, ridge: Vector | float = 0.0) -> Vector:
        """Return the amount that a price taker wants at this price."""
        return np.array([self._player.price_taking_amount(float(price[0]))])


def deviating_market_protocol(config: AgentConfig, resume: object, strategy: Strategy) -> Protocol:
    """Return the protocol of a deviating player in a single-good market, with or without a central agent that
    sums the bids.
    """
    protocol = market_protocol if "resource" in config.rules else run_gossip_player
    return protocol(config, resume, lambda player: DeviatingResponses(player, strategy, config.agent))


def misreporting_network_protocol(config: AgentConfig, resume: object, strategy: Strategy) -> Protocol:
    """Return the protocol of a player that misreports its valuation or cost in a network market."""
    lie = strategy.lie(False)
    return run_network_market_agent(
        config, resume, lambda curve: curve if lie.truth else ReportedCurve(curve, lie)
    )
