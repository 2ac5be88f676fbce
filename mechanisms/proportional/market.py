"""The market for one resource from a player's side: bids, shares in proportion to them, and best answers.

R suppliers have K units in all. All bids together are T money, so u = T/K is bid for every unit there is. A
consumer who bids b gets b/u; a supplier with k units keeps that back and supplies k - b/u. Everybody pays
or is paid the price p = u^c a unit. c = 1 is the proportional mechanism, where p = u and a consumer pays her
bid; larger c make the smooth market-clearing family. Each player matters to the others through T alone.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional.roots import crossing

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional.curves import Curve

# No honest bid is larger, nor what anybody pays for a first unit. All players together may bid 65,536 times
# as much; to the power of 10, the largest, that still is a double.
LARGEST, _MOST = 2.0**80, 2.0**96


@dataclass(frozen=True, slots=True)
class Market:
    """What is public.

    Attributes:
        suppliers: R.
        power: c, from 1 to 10.
        capacity: the suppliers' total capacity; None if each has one unit.
    """

    suppliers: int
    power: float = 1.0
    capacity: float | None = None

    @property
    def supply(self) -> float:
        """K, the most that can be supplied."""
        return float(self.suppliers) if self.capacity is None else self.capacity

    def price(self, total: float) -> float:
        """p, where all bids together are ``total``."""
        unit = total / self.supply
        return unit if self.power == 1.0 else float(min(unit, _MOST) ** self.power)

    def total(self, price: float) -> float:
        """The inverse."""
        unit = price if self.power == 1.0 else price ** (1.0 / self.power)
        return float(self.supply * unit)


@dataclass(frozen=True, slots=True)
class Consumer:
    """A buyer. Amounts are what she gets, d in [0, K]."""

    market: Market
    curve: Curve

    def amount(self, bid: float, total: float) -> float:
        """What a bid gets; nothing where nobody bids."""
        return self.market.supply * bid / total if total > 0.0 else 0.0

    def bid(self, amount: float, total: float) -> float:
        """The inverse, at this sum of all bids."""
        return amount * total / self.market.supply

    def value(self, amount: float) -> float:
        """V(d)."""
        return self.curve.value(amount)

    def tax(self, amount: float, price: float) -> float:
        """What she pays."""
        return price * amount

    def answer(self, price: float) -> float:
        """What she wants if the price will be this one, and she knows that it rises with her bid.

        V'(d)(1 - d/K) = p (1 + (c-1) d/K), the condition of a best response at its own clearing price.
        """
        r, more, slope = self.market.supply, self.market.power - 1.0, self.curve.slope
        return crossing(lambda d: slope(d) * (1.0 - d / r) - price * (1.0 + more * d / r), 0.0, r)

    def taking(self, price: float) -> float:
        """What she wants if she takes the price as given: V'(d) = p."""
        slope = self.curve.slope
        return crossing(lambda d: slope(d) - price, 0.0, self.market.supply)

    def best(self, others: float) -> float | None:
        """The best bid where all others bid ``others`` together; None if there is none, for whoever bids
        alone gets everything for as little as she likes."""
        if not others > 0.0:
            return None
        r, c, slope = self.market.supply, self.market.power, self.curve.slope

        def gain(d: float) -> float:
            wanted = slope(d) * (1.0 - d / r) ** (1.0 + c)
            return float(wanted - (others / r) ** c * (1.0 + (c - 1.0) * d / r))

        d = crossing(gain, 0.0, r)
        return others * d / (r - d) if d < r else None


@dataclass(frozen=True, slots=True)
class Supplier:
    """A seller. Amounts are what he supplies, s <= k; below 0 he buys, which never is a best answer."""

    market: Market
    curve: Curve
    capacity: float = 1.0

    def amount(self, bid: float, total: float) -> float:
        """What a bid leaves to be supplied; nothing where nobody bids. Not clipped, or more would be supplied
        than is consumed."""
        return self.capacity - self.market.supply * bid / total if total > 0.0 else 0.0

    def bid(self, amount: float, total: float) -> float:
        """The inverse, at this sum of all bids."""
        return (self.capacity - amount) * total / self.market.supply

    def value(self, amount: float) -> float:
        """-C(s); what he buys costs him nothing but its price."""
        return -self.curve.value(amount) if amount > 0.0 else 0.0

    def tax(self, amount: float, price: float) -> float:
        """What he is paid, negative."""
        return 0.0 - price * amount  # never -0

    def answer(self, price: float) -> float:
        """What he supplies if the price will be this one, and he knows that it falls with his supply.

        C'(s) = p (1 - c s/(K-k+s)), clipped to [0, k].
        """
        r, c, slope = self.market.supply, self.market.power, self.curve.slope
        return crossing(
            lambda s: price * (1.0 - c * s / (r - self.capacity + s)) - slope(s), 0.0, self.capacity
        )

    def taking(self, price: float) -> float:
        """What he supplies if he takes the price as given: C'(s) = p."""
        slope = self.curve.slope
        return crossing(lambda s: price - slope(s), 0.0, self.capacity)

    def best(self, others: float) -> float | None:
        """The best bid where all others bid ``others`` together; None for a monopolist, who has none."""
        if self.market.suppliers == 1:
            return None
        r, c, slope = self.market.supply, self.market.power, self.curve.slope

        def gain(s: float) -> float:
            rest = r - self.capacity + s
            return float((others / rest) ** c * (1.0 - c * s / rest) - slope(s))

        s = crossing(gain, 0.0, self.capacity)
        return (self.capacity - s) * others / (r - self.capacity + s)


Side = Consumer | Supplier


def payoff(side: Side, bid: float, others: float) -> float:
    """What is left to a player who bids so much where the others bid ``others`` together."""
    total = bid + others
    amount = side.amount(bid, total)
    return side.value(amount) - side.tax(amount, side.market.price(total))


def regret(side: Side, bid: float, others: float) -> float:
    """What the best bid would pay more, in money: from a player's own numbers."""
    others = max(others, 0.0)
    if (best := side.best(others)) is not None:
        most = payoff(side, best, others)
    else:  # a lone consumer gets everything for nothing, and a monopolist all the others' money
        most = side.value(side.market.supply) if isinstance(side, Consumer) else others
    return max(0.0, most - payoff(side, bid, others))
