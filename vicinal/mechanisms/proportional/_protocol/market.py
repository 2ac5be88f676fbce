"""The allocation rule of a market for one resource, and the players' best responses.

R suppliers have K units in total. If the bids add up to T, the bid per unit is u = T/K. A consumer that bids
b gets b/u. A supplier with k units withholds b/u and supplies k - b/u. All trade at the price p = u^c. The
proportional mechanism has c = 1, so a consumer pays its bid; larger c give a family of smooth market-clearing
mechanisms. Players affect each other only through T.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.proportional._protocol.roots import find_decreasing_root

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.curves import ValueCurve

# The limit on an honest bid or marginal value, which prevents overflow.
MAX_MONEY = 2.0**80
# The limit on the sum of bids divided by the total capacity. The price is this ratio raised to an exponent of
# at most 10, and the tenth power of this limit fits into a double.
MAX_PRICE_BASE = 2.0**96


@dataclass(frozen=True, slots=True)
class MarketParameters:
    """The public parameters of a market.

    Attributes:
        suppliers: the number of suppliers, R.
        power: the exponent c of the price, from 1 to 10.
        capacity: the suppliers' total capacity; None if each has one unit.
    """

    suppliers: int
    power: float = 1.0
    capacity: float | None = None

    @property
    def supply(self) -> float:
        """The suppliers' total capacity, K."""
        return float(self.suppliers) if self.capacity is None else self.capacity

    def price(self, total: float) -> float:
        """Return the price when the bids add up to ``total``."""
        unit = total / self.supply
        return unit if self.power == 1.0 else float(min(unit, MAX_PRICE_BASE) ** self.power)

    def total_bid_at(self, price: float) -> float:
        """Return the sum of bids that gives this price."""
        unit = price if self.power == 1.0 else price ** (1.0 / self.power)
        return float(self.supply * unit)


@dataclass(frozen=True, slots=True)
class Consumer:
    """A buyer in the market. The amount that it buys, d, lies between 0 and the suppliers' total capacity."""

    market: MarketParameters
    curve: ValueCurve

    def amount(self, bid: float, total: float) -> float:
        """Return the amount that a bid buys, or 0 if all bids are 0."""
        return self.market.supply * bid / total if total > 0.0 else 0.0

    def bid(self, amount: float, total: float) -> float:
        """Return the bid that buys ``amount`` when all bids add up to ``total``."""
        return amount * total / self.market.supply

    def value(self, amount: float) -> float:
        """Return the consumer's valuation of buying this amount."""
        return self.curve.value(amount)

    def tax(self, amount: float, price: float) -> float:
        """Return the consumer's payment."""
        return price * amount

    def strategic_amount(self, price: float) -> float:
        """Return the demand at this clearing price, given that a higher bid raises the price.

        V'(d)(1 - d/K) = p (1 + (c-1) d/K), the condition of a best response at its own clearing price.
        """
        r = self.market.supply
        excess_power = self.market.power - 1.0
        slope = self.curve.slope
        return find_decreasing_root(
            lambda d: slope(d) * (1.0 - d / r) - price * (1.0 + excess_power * d / r), 0.0, r
        )

    def price_taking_amount(self, price: float) -> float:
        """Return a price taker's demand: the amount at which its marginal value equals the price."""
        slope = self.curve.slope
        return find_decreasing_root(lambda d: slope(d) - price, 0.0, self.market.supply)

    def best_bid(self, others: float) -> float | None:
        """Return the best response to the others' total bid.

        If that total is 0, any positive bid buys everything, so there is no best one and the result is None.
        """
        if not others > 0.0:
            return None
        r = self.market.supply
        c = self.market.power
        slope = self.curve.slope

        def gain(d: float) -> float:
            marginal_value = slope(d) * (1.0 - d / r) ** (1.0 + c)
            return float(marginal_value - (others / r) ** c * (1.0 + (c - 1.0) * d / r))

        d = find_decreasing_root(gain, 0.0, r)
        return others * d / (r - d) if d < r else None


@dataclass(frozen=True, slots=True)
class Supplier:
    """A seller in the market. The amount that it supplies, s, is at most its capacity k.

    A negative s means buying, which is never a best response.
    """

    market: MarketParameters
    curve: ValueCurve
    capacity: float = 1.0

    def amount(self, bid: float, total: float) -> float:
        """Return the amount supplied with this bid, or 0 if all bids are 0.

        Negative amounts are not clipped, because supply would then exceed consumption.
        """
        return self.capacity - self.market.supply * bid / total if total > 0.0 else 0.0

    def bid(self, amount: float, total: float) -> float:
        """Return the bid that supplies ``amount`` when all bids add up to ``total``."""
        return (self.capacity - amount) * total / self.market.supply

    def value(self, amount: float) -> float:
        """Return minus the cost of supplying this amount, or 0 if the amount is negative."""
        return -self.curve.value(amount) if amount > 0.0 else 0.0

    def tax(self, amount: float, price: float) -> float:
        """Return the supplier's revenue as a negative payment."""
        return 0.0 - price * amount  # subtracting from 0.0 avoids a negative zero

    def strategic_amount(self, price: float) -> float:
        """Return the supply at this clearing price, given that supplying more lowers the price.

        C'(s) = p (1 - c s/(K-k+s)), clipped to [0, k].
        """
        r = self.market.supply
        c = self.market.power
        slope = self.curve.slope
        return find_decreasing_root(
            lambda s: price * (1.0 - c * s / (r - self.capacity + s)) - slope(s), 0.0, self.capacity
        )

    def price_taking_amount(self, price: float) -> float:
        """Return a price taker's supply: the amount at which its marginal cost equals the price."""
        slope = self.curve.slope
        return find_decreasing_root(lambda s: price - slope(s), 0.0, self.capacity)

    def best_bid(self, others: float) -> float | None:
        """Return the best response to the others' total bid, or None for a monopolist, which has none."""
        if self.market.suppliers == 1:
            return None
        r = self.market.supply
        c = self.market.power
        slope = self.curve.slope

        def gain(s: float) -> float:
            other_capacity = r - self.capacity + s
            return float((others / other_capacity) ** c * (1.0 - c * s / other_capacity) - slope(s))

        s = find_decreasing_root(gain, 0.0, self.capacity)
        return (self.capacity - s) * others / (r - self.capacity + s)


type MarketPlayer = Consumer | Supplier


def payoff_of_bid(side: MarketPlayer, bid: float, others: float) -> float:
    """Return a player's value minus its payment, given its bid and the others' total bid."""
    total = bid + others
    amount = side.amount(bid, total)
    return side.value(amount) - side.tax(amount, side.market.price(total))


def regret_of_bid(side: MarketPlayer, bid: float, others: float) -> float:
    """Return the player's gain in money from switching to its best response."""
    others = max(others, 0.0)
    if (best := side.best_bid(others)) is not None:
        best_payoff = payoff_of_bid(side, best, others)
    # A player without competition has no best bid, so use the payoff that it can approach. A consumer that
    # bids alone can get the whole supply almost for free. A sole supplier can collect all the money that the
    # others bid.
    else:
        best_payoff = side.value(side.market.supply) if isinstance(side, Consumer) else others
    return max(0.0, best_payoff - payoff_of_bid(side, bid, others))
