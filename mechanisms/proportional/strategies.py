"""A player that does not answer by the rule: what agents play for ``vicinal deviate``."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.strategies.strategy import StrategyContext
from vicinal.mechanisms.proportional.agent import proportional
from vicinal.mechanisms.proportional.gossip import gossiping
from vicinal.mechanisms.proportional.market import Consumer
from vicinal.mechanisms.proportional.network import sending

if TYPE_CHECKING:
    from vicinal.interface.strategies import Lie, Strategy
    from vicinal.mechanisms.proportional.curves import Curve
    from vicinal.mechanisms.proportional.market import Side
    from vicinal.node.protocol import Protocol
    from vicinal.node.protocol.part import AgentConfig


@dataclass(frozen=True, slots=True)
class ReportedCurve:
    """A curve that is not the player's own: scale times its own, and shift a unit more."""

    true: Curve
    lie: Lie

    def value(self, x: float) -> float:
        """Money."""
        return self.lie.scale * self.true.value(x) + self.lie.shift * x

    def slope(self, x: float) -> float:
        """Its derivative."""
        return self.lie.scale * self.true.slope(x) + self.lie.shift


class DeviatingConduct:
    """What a player wants by a strategy.

    Args:
        side: its true one.
        strategy: what it does.
        me: the own id.
    """

    def __init__(self, side: Side, strategy: Strategy, me: str) -> None:
        lie = strategy.lie(False)
        self._true, self._strategy, self._me = side, strategy, me
        self._claimed = side if lie.truth else replace(side, curve=ReportedCurve(side.curve, lie))
        self.round = 0

    def answer(self, price: float) -> float:
        """At a price."""
        return self._asked(self._claimed.answer(price), price)

    def taking(self, price: float) -> float:
        """At a price taken as given."""
        return self._asked(self._claimed.taking(price), price)

    def best(self, others: float) -> float | None:
        """Against the sum of the others' bids: a bid is bent by the amount that it would come to."""
        best = self._claimed.best(others)
        if best is None:
            return None
        side, total = self._true, best + others
        amount = side.amount(best, total)
        asked = self._asked(amount, side.market.price(total))
        return best if asked == amount else self.bid_for(asked, others)

    def bid_for(self, amount: float, others: float) -> float:
        """The bid that comes to an amount while the others' stand."""
        r = self._true.market.supply
        if isinstance(self._true, Consumer):
            amount = min(amount, r * (1.0 - 1e-9))  # the whole good has no price
            return others * amount / (r - amount)
        return (self._true.capacity - amount) * others / (r - self._true.capacity + amount)

    def _asked(self, wanted: float, price: float) -> float:
        self.round += 1
        seen = StrategyContext(self._me, self.round, np.array([price]), _Taker(self._true))
        asked = float(self._strategy.ask(np.array([wanted]), seen)[0])
        most = self._true.market.supply if isinstance(self._true, Consumer) else self._true.capacity
        return min(max(asked, 0.0), most)


class _Taker:
    """What strategies ask a utility for."""

    def __init__(self, side: Side) -> None:
        self._side = side

    def demand(self, price: Any, ridge: Any = 0.0) -> Any:
        """The amount at a price taken as given."""
        return np.array([self._side.taking(float(price[0]))])


def bidding(part: AgentConfig, resume: Any, strategy: Strategy) -> Protocol:
    """The life of a player with a strategy, with a resource agent or without."""
    life = proportional if "resource" in part.rules else gossiping
    return life(part, resume, lambda side: DeviatingConduct(side, strategy, part.agent))


def claiming(part: AgentConfig, resume: Any, strategy: Strategy) -> Protocol:
    """The life of a player on a network that plays as if its curve were another."""
    lie = strategy.lie(False)
    return sending(part, resume, lambda curve: curve if lie.truth else ReportedCurve(curve, lie))
