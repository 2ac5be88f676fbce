"""A link's side of the trading post: how it sets its price, from what its own bidders tell it.

The price q of a link is that of its price curve: x of it costs q x^power, power = 1 - rho. At prices at which
all demands fit, and all that costs anything is used up, everybody's bids are a Nash equilibrium with the
largest welfare. So prices solve a convex program, the dual of the planner's:

    min over q >= 0 of  sum_j s_j q_j + sum_i phi(P_i),  P_i = sum of q_j over i's links,  -phi'(P) =
    P^(-1/power)
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from vicinal.mechanisms.trading.bids import raised

if TYPE_CHECKING:
    from collections.abc import Sequence

# A link is free once its supply exceeds what is wanted, and nobody spends more than that on it.
SLACK, WORTHLESS = 1e-6, 1e-9
# What all ask for free may exceed the supply by that: a link that is exactly used up is no reason for a
# penalty.
FITS = 1e-9
ROUNDING = 1e-12


@dataclass(frozen=True, slots=True)
class BidderDemand:
    """What a link knows of one of its bidders.

    Attributes:
        amount: what the bidder can afford of this link.
        weight: how much of its reaction to prices it lends to this link; over its links they add up to 1.
        cost: what its bid costs; 0 for beta.
        factor: its coefficient on this link to the power rho; an amount x costs it factor q x^power.
    """

    amount: float
    weight: float
    cost: float
    factor: float = 1.0


class Rule(Protocol):
    """How a price follows from the last one.

    Attributes:
        memory: all that it keeps from round to round.
    """

    memory: tuple[float, ...]

    def next(self, price: float, paid: float, wanted: Sequence[BidderDemand]) -> float:
        """The next price; 0: the link is free.

        Args:
            price: the last one, to which the bids respond.
            paid: (B/s)^power, the price that the bids themselves come to; 0 if none is positive.
            wanted: of all bidders.
        """
        ...


class Response:
    """The price that bids come to is the next one: q <- q (D/s)^power, D what all demand.

    By Jensen's inequality with the weights q_j / P_i that minimises a bound on the dual program which touches
    it at the last prices, so the program's value never rises, and prices converge from any positive start.
    With a relaxation a > 1 the step is a times as long in log q, which nothing is proved of.
    """

    def __init__(self, supply: float, power: float, relaxation: float = 1.0) -> None:
        self._supply, self._relaxation = supply, relaxation
        self.memory: tuple[float, ...] = (0.0,)  # the price that it had before it was free

    def next(self, price: float, paid: float, wanted: Sequence[BidderDemand]) -> float:
        """See ``Rule``."""
        demand, (last,) = math.fsum(one.amount for one in wanted), self.memory
        if not price and not last:
            return paid  # it has never had one
        if not price:
            return last if demand > self._supply * (1.0 + FITS) else 0.0
        new = price * raised(paid / price, self._relaxation)
        if demand < self._supply * (1.0 - SLACK) and max(one.cost for one in wanted) < WORTHLESS:
            self.memory = (new,)
            return 0.0
        return new


class Curvature:
    """The same with weights that do not vanish with the price, so that it can fall to 0 and come back.

    For any weights w_ij > 0 that add up to 1 over an agent's links, convexity bounds phi(P_i) by the sum over
    j of w_ij phi(P_i + (q_j - last q_j) / w_ij), which touches it at the last prices. The bound falls apart
    into one convex function for each link, which the link minimises exactly, by Newton's iteration. So the
    value of the dual program never rises, as above; but the price of a link that is hardly needed, or hardly
    not needed, takes steps of its own size, and not in proportion to itself.

    With momentum the next price is extrapolated (Nesterov), anew from wherever the own price turns. Nothing
    is proved of that; it is what makes slow cases fast.
    """

    def __init__(self, supply: float, power: float, *, momentum: bool) -> None:
        self._supply, self._power, self._momentum = supply, power, momentum
        # What it came to last without momentum, and how much of that there is.
        self.memory: tuple[float, ...] = (math.nan, 1.0)

    def next(self, price: float, paid: float, wanted: Sequence[BidderDemand]) -> float:
        """See ``Rule``."""
        new = self._minimum(price, wanted)
        if not self._momentum:
            return new
        before, last = self.memory
        theta = 0.5 * (1.0 + math.sqrt(1.0 + 4.0 * last**2))
        push, moved = (last - 1.0) / theta, new - before
        if math.isnan(moved) or (price - new) * moved > 0.0:
            theta, push, moved = 1.0, 0.0, 0.0
        self.memory = (new, theta)
        return max(new + push * moved, 0.25 * new)

    def _minimum(self, price: float, wanted: Sequence[BidderDemand]) -> float:
        """The x >= 0 at which sum_i (P_i + (x - q) / w_i)^(-1/power) is the supply, q the last price; 0 if it
        is less there.

        Both sides to the power -power: the left one is then concave and almost straight in x, so Newton's
        iteration ascends to the root from its second step on.
        """
        power = self._power
        budgets = [raised(one.amount, -power) for one in wanted]
        sides = [_side(total, one.cost, 1.0 / one.weight) for total, one in zip(budgets, wanted, strict=True)]
        sides = [(rest, slope * one.factor) for (rest, slope), one in zip(sides, wanted, strict=True)]
        # The price that a bid answers is its cost by the sum of the agent's prices. Without rounds it may be
        # an older one; from the highest of them on everybody has a budget.
        start = max(
            price, *(total * one.cost / one.factor for total, one in zip(budgets, wanted, strict=True))
        )
        goal = raised(self._supply, -power)
        lowest = max(-rest / slope for rest, slope in sides)
        x = start
        for _ in range(100):
            terms = [(rest + x * slope, slope) for rest, slope in sides]
            least = min(term for term, _ in terms)
            if not least > 0.0:  # by rounding: next to the lowest price that leaves everybody a budget
                x = 0.5 * (x + start)
                continue
            ratios = [(raised(term / least, -1.0 / power), least / term * slope) for term, slope in terms]
            count = math.fsum(ratio for ratio, _ in ratios)
            value = least * raised(count, -power)
            slope = raised(count, -power - 1.0) * math.fsum(ratio * own for ratio, own in ratios)
            new = x + (goal - value) / slope
            if new <= max(0.0, lowest):
                if x == 0.0:
                    return 0.0
                new = 0.0 if lowest < 0.0 else 0.5 * (lowest + x)
            if abs(new - x) <= 4e-16 * x:
                return new
            x = new
        return x


def _side(total: float, cost: float, slope: float) -> tuple[float, float]:
    """P - q / w, and 1 / w, where q / P is what the bid costs. Of an agent that needs this link alone nothing
    is left but rounding, which must not stand beside a price that may be smaller by many decades."""
    rest = total * (1.0 - cost * slope)
    return (rest if abs(rest) > ROUNDING * total else 0.0), slope
