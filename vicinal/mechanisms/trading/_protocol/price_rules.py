"""The rules by which a link sets its price from the bids that it receives.

At price q, an amount x of a link costs q x^power, where power = 1 - rho. If all demands fit and every priced
link is fully used, the bids form a welfare-maximising Nash equilibrium. Such prices solve the convex dual of
the planner's problem:

    min over q >= 0 of  sum_j s_j q_j + sum_i phi(P_i)

Here P_i is the sum of q_j over agent i's links, and -phi'(P) = P^(-1/power).
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from vicinal.mechanisms.trading._protocol.bids import saturating_power

# A link's price is set to 0 if the unused fraction of its capacity exceeds this value, and every bidder's
# spending on it is negligible.
FREE_LINK_SLACK = 1e-6
# Spending on a link is negligible below this fraction of a bidder's budget.
NEGLIGIBLE_SPENDING = 1e-9
# Demand for a zero-price link may exceed its capacity by this fraction. Without this margin, rounding could
# make an exactly full link refuse its users.
FREE_CAPACITY_MARGIN = 1e-9
PRICE_ROUNDING = 1e-12


@dataclass(frozen=True, slots=True)
class BidderDemand:
    """A link's information about one bidder.

    Attributes:
        amount: the amount of this link that the bidder can afford.
        weight: this link's share of the bidder's price response. A bidder's weights add up to 1.
        cost: the cost of the bid; 0 for a free request.
        factor: the bidder's coefficient on this link to the power rho. An amount x costs factor q x^power.
    """

    amount: float
    weight: float
    cost: float
    factor: float = 1.0


class LinkPriceRule(Protocol):
    """A rule that updates a link's price.

    Attributes:
        memory: the state that the rule keeps between rounds.
    """

    memory: tuple[float, ...]

    def next_price(self, price: float, paid: float, wanted: Sequence[BidderDemand]) -> float:
        """Return the next price, or 0 if the link is free.

        Args:
            price: the previous price, to which the bids respond.
            paid: (B/s)^power, the price implied by the bids; 0 if none is positive.
            wanted: the demands of all bidders.
        """


class MultiplicativePriceRule:
    """A multiplicative price update: a link's next price is the one that its bidders just paid. This raises
    the price if demand exceeds supply, and lowers it otherwise.

    Each round multiplies the price by (demand / supply)^power.

    By Jensen's inequality with weights q_j / P_i, this minimises an upper bound on the dual objective that is
    tight at the previous prices. The objective therefore never rises, and prices converge from any positive
    start. A relaxation a > 1 multiplies the step in log q by a, and has no convergence proof.
    """

    def __init__(self, supply: float, power: float, relaxation: float = 1.0) -> None:
        self._supply, self._relaxation = supply, relaxation
        self.memory: tuple[float, ...] = (0.0,)  # the link's last price before its price fell to 0

    def next_price(self, price: float, paid: float, wanted: Sequence[BidderDemand]) -> float:
        """Return the next price; see ``LinkPriceRule.next_price``."""
        demand, (last,) = math.fsum(bidder.amount for bidder in wanted), self.memory
        if not price and not last:
            return paid  # the link has never had a positive price
        if not price:
            return last if demand > self._supply * (1.0 + FREE_CAPACITY_MARGIN) else 0.0
        new = price * saturating_power(paid / price, self._relaxation)
        if (
            demand < self._supply * (1.0 - FREE_LINK_SLACK)
            and max(bidder.cost for bidder in wanted) < NEGLIGIBLE_SPENDING
        ):
            self.memory = (new,)
            return 0.0
        return new


class PredictedDemandPriceRule:
    """A price update that sets a link's price so that predicted demand equals supply. Unlike a multiplicative
    update, it can take the price to 0 and raise it again.

    For any weights w_ij > 0 that add up to 1 over an agent's links, convexity bounds phi(P_i) by the sum over
    j of w_ij phi(P_i + (q_j - previous q_j) / w_ij). The bound is tight at the previous prices and separates
    into one convex function per link, which the link minimises exactly by Newton's method. As with
    ``MultiplicativePriceRule``, the dual objective never rises. But a link on the verge of being scarce takes
    steps that are not proportional to its small price.

    Momentum adds Nesterov extrapolation, restarted whenever the link's price changes direction. It has no
    convergence proof, but greatly speeds up slow cases.
    """

    def __init__(self, supply: float, power: float, *, momentum: bool) -> None:
        self._supply = supply
        self._power = power
        self._momentum = momentum
        # The state for Nesterov momentum: (the last price before momentum was added, the momentum parameter).
        self.memory: tuple[float, ...] = (math.nan, 1.0)

    def next_price(self, price: float, paid: float, wanted: Sequence[BidderDemand]) -> float:
        """Return the next price; see ``LinkPriceRule.next_price``."""
        new = self._predicted_clearing_price(price, wanted)
        if not self._momentum:
            return new
        before, last = self.memory
        theta = 0.5 * (1.0 + math.sqrt(1.0 + 4.0 * last**2))
        push, moved = (last - 1.0) / theta, new - before
        if math.isnan(moved) or (price - new) * moved > 0.0:
            theta = 1.0
            push = 0.0
            moved = 0.0
        self.memory = (new, theta)
        return max(new + push * moved, 0.25 * new)

    def _predicted_clearing_price(self, price: float, demands: Sequence[BidderDemand]) -> float:
        """Return the link's next price x >= 0, at which the bidders' predicted demand equals the supply.

        The equation is sum_i (P_i + (x - q) / w_i)^(-1/power) = supply. Here q is the previous price, P_i is
        the sum of the prices of bidder i's links, and w_i is the weight of its bid.

        The result is 0 if the sum is below the supply at x = 0. Both sides are raised to -power, which makes
        the left side concave and almost linear, so Newton's method rises to the root from its second step on.
        """
        power = self._power
        budgets = [saturating_power(bidder.amount, -power) for bidder in demands]
        models = [
            _linear_total_price_model(total, bidder.cost, 1.0 / bidder.weight)
            for total, bidder in zip(budgets, demands, strict=True)
        ]
        models = [
            (rest, slope * bidder.factor) for (rest, slope), bidder in zip(models, demands, strict=True)
        ]
        # Start Newton's method at the highest price that any bidder saw for this link, because every bidder's
        # predicted demand is defined there. In asynchronous mode a bidder may have seen a stale price.
        # Recover that price from its bid, as (fraction of budget spent here) * (total price of its links).
        start = max(
            price,
            *(total * bidder.cost / bidder.factor for total, bidder in zip(budgets, demands, strict=True)),
        )
        target = saturating_power(self._supply, -power)
        lowest = max(-rest / slope for rest, slope in models)
        x = start
        for _ in range(100):
            terms = [(rest + x * slope, slope) for rest, slope in models]
            least = min(term for term, _ in terms)
            # Rounding has pushed the trial price x so low that a bidder's predicted total price is not
            # positive. Its demand is then undefined, so move x back towards the starting price.
            if not least > 0.0:
                x = 0.5 * (x + start)
                continue
            ratios = [
                (saturating_power(term / least, -1.0 / power), least / term * slope) for term, slope in terms
            ]
            count = math.fsum(ratio for ratio, _ in ratios)
            value = least * saturating_power(count, -power)
            slope = saturating_power(count, -power - 1.0) * math.fsum(
                ratio * term_slope for ratio, term_slope in ratios
            )
            new = x + (target - value) / slope
            if new <= max(0.0, lowest):
                if x == 0.0:
                    return 0.0
                new = 0.0 if lowest < 0.0 else 0.5 * (lowest + x)
            if abs(new - x) <= 4e-16 * x:
                return new
            x = new
        return x


def _linear_total_price_model(total: float, cost: float, slope: float) -> tuple[float, float]:
    """Model the total price of all links that a bidder needs as a linear function of this link's price.
    Return the intercept and the slope.

    They are P - q / w and 1 / w, for the total price P, the link's previous price q and the bid's weight w.
    The cost of the bid is q / P.

    For an agent that needs only this link, the difference is pure rounding error. It is set to 0, because it
    could swamp a price that is many orders of magnitude smaller.
    """
    rest = total * (1.0 - cost * slope)
    return (rest if abs(rest) > PRICE_ROUNDING * total else 0.0), slope
