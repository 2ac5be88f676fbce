"""An agent's side of the trading post: what its money buys, and its exact best response.

Source: Plaut, "Optimal Nash equilibria for bandwidth allocation". A bid b on a link costs b^(1-rho), and all
bids of an agent cost 1 at most. Bids are told by what they cost: near rho = 1 the bids themselves underflow.
``power`` is 1 - rho. ``None`` instead of a cost is the special bid beta: "I want it, for free".
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

Link = str
Costs = dict[Link, float | None]

# What a bid costs that is there only to be positive.
TOKEN = 1e-12
# Beyond that an amount is the supply itself, to the last bit, or none.
FAR = 700.0
# Finite, and so are sums of it and a product of two.
_HUGE = 1e150


def raised(base: float, exponent: float) -> float:
    """A power that never overflows: near rho = 1 first guesses of prices lead far off, and what neighbours
    say may be anything."""
    try:
        return math.pow(base, exponent) if base > 0.0 else (0.0 if exponent > 0.0 else _HUGE)
    except OverflowError:
        return _HUGE


def pooled(costs: Iterable[float | None], power: float) -> float:
    """What one bid costs that is as high as these together: (sum of c^(1/power))^power."""
    every = [cost for cost in costs if cost]
    top = max(every, default=0.0)
    if not top:
        return 0.0
    return top * raised(math.fsum(raised(cost / top, 1.0 / power) for cost in every), power)


def share(cost: float, price: float, supply: float, power: float) -> float:
    """What a bid gets of a link: b / B s, where (B / s)^power is the price."""
    return min(raised(cost / price, 1.0 / power), supply)


def affordable(prices: Iterable[float], power: float) -> float:
    """The amount of every link that the whole budget buys where x of one costs price x^power."""
    return raised(math.fsum(prices), -1.0 / power)


def split(prices: Mapping[Link, float]) -> Costs:
    """What is bid to buy it: the price response; beta on what is free."""
    total = math.fsum(prices.values())
    return {link: price / total if price else None for link, price in prices.items()}


class Offer(NamedTuple):
    """A link as one agent sees it.

    Attributes:
        supply: s > 0.
        others: what one bid costs that is as high as those of all others together; 0 if none is positive.
    """

    supply: float
    others: float

    def cost(self, amount: float, power: float) -> float:
        """What it takes to get this amount, which is less than the supply."""
        return self.others * raised(amount / (self.supply - amount), power)


def most(offers: Iterable[Offer], power: float) -> float:
    """t*: the supremum of what an agent can get of all these links at once, whatever it bids.

    On contested links it is what the budget buys; of all others any bid, however small, gets the supply.
    """
    every = list(offers)
    contested = [offer for offer in every if offer.others]
    cap = min((offer.supply for offer in every if not offer.others), default=math.inf)
    return min(cap, _bought(contested, power)[0]) if contested else cap


def _bought(offers: list[Offer], power: float) -> tuple[float, list[float]]:
    """The amount t at which the costs add up to 1, and the costs.

    By Newton's iteration in t = s sigmoid(z), s the least supply: t may be nearer to s than numbers can tell.
    """
    least = min(offer.supply for offer in offers)
    logs = [(math.log(offer.others), offer.supply - least) for offer in offers]
    low, high, z = -FAR, FAR, 0.0
    costs: list[float] = []
    for _ in range(100):
        left = least / (1.0 + math.exp(z))  # of the least supply
        amount = least / (1.0 + math.exp(-z))
        terms = [log + power * (math.log(amount) - math.log(more + left)) for log, more in logs]
        top = max(terms)
        weights = [math.exp(term - top) for term in terms]
        total = math.fsum(weights)
        costs = [weight / total for weight in weights]
        off = top + math.log(total)
        low, high = (z, high) if off < 0.0 else (low, z)
        slope = power * math.fsum(
            w * (left / least) * (least + more) / (more + left)
            for w, (_, more) in zip(weights, logs, strict=True)
        )
        step = off * total / slope if slope else math.inf
        new = z - step if low < z - step < high else 0.5 * (low + high)
        if abs(new - z) <= 1e-15 * max(1.0, abs(z)):
            break
        z = new
    return least / (1.0 + math.exp(-z)), costs


@dataclass(frozen=True, slots=True)
class BestBids:
    """A best response.

    Attributes:
        amount: the supremum of what an agent can get.
        costs: bids that get it, or almost.
        attained: whether they get it; where beta does not fit a token stands in its place.
    """

    amount: float
    costs: Costs
    attained: bool


def best_response(
    offers: Mapping[Link, Offer],
    power: float,
    fits: Callable[[Link, Costs], bool] = lambda link, costs: False,
) -> BestBids:
    """The best bids against those of the others.

    An agent that cannot get more than the whole supply of a link that nobody else bids on is thrifty: it bids
    what that much costs elsewhere, and the rest of its budget there. Otherwise it could waste money on
    others' links at no loss to itself, and equilibria would not all be optimal.

    Args:
        offers: of the links that the agent needs, names ascending.
        power: 1 - rho.
        fits: whether a link can be had by beta if the agent bids this: nobody bids money there, and what all
            ask for is there.
    """
    contested = [j for j, offer in offers.items() if offer.others]
    free = [j for j in offers if j not in contested]
    cap = min((offers[j].supply for j in free), default=math.inf)
    bought, paid = _bought([offers[j] for j in contested], power) if contested else (math.inf, [])
    costs: Costs = dict.fromkeys(offers)
    capped = ""
    if cap < bought:
        costs |= {j: offers[j].cost(cap, power) for j in contested}
        capped = next(j for j in free if offers[j].supply == cap)
        costs[capped] = max(1.0 - math.fsum(cost for cost in costs.values() if cost), TOKEN)
    else:
        costs |= dict(zip(contested, paid, strict=True))
    tokens = [j for j, cost in costs.items() if cost is None and not fits(j, costs)]
    if tokens:  # out of what is left over, or else out of all bids
        payers = [capped] if capped else contested
        spent = math.fsum(costs[j] or 0.0 for j in payers)
        kept = max(1.0 - TOKEN * len(tokens) / spent, 0.5)
        costs |= {j: (costs[j] or 0.0) * kept for j in payers} | dict.fromkeys(tokens, TOKEN)
    return BestBids(min(cap, bought), costs, attained=not tokens or bool(capped))
