"""Formulas for a bidder at the trading post, including its exact best response.

Source: Plaut, "Optimal Nash equilibria for bandwidth allocation". A bid b costs b^power, where ``power`` is 1
- rho, and each agent has a budget of 1. Bids are represented by their costs, because the bids themselves
underflow near rho = 1. A cost of ``None`` is the special bid beta, which requests a link for free.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

Link = str
type BidCosts = dict[Link, float | None]

# What an agent spends to win a link on which nobody else bids money. Any positive amount would do.
TOKEN_BID_COST = 1e-12
# The best-response search runs over z = logit(bandwidth / link capacity), and this constant limits |z|.
# Beyond it, the bandwidth is effectively zero or the whole capacity.
MAX_LOGIT = 700.0
# The finite value that replaces ``base ** exponent`` if that overflows. Adding such values, or multiplying
# two of them, still gives a finite number.
_OVERFLOW_VALUE = 1e150


def saturating_power(base: float, exponent: float) -> float:
    """Return ``base ** exponent``, or a large finite value on overflow.

    Extreme inputs come from early prices near rho = 1, and from faulty neighbours.
    """
    try:
        return math.pow(base, exponent) if base > 0.0 else (0.0 if exponent > 0.0 else _OVERFLOW_VALUE)
    except OverflowError:
        return _OVERFLOW_VALUE


def pooled_bid_cost(costs: Iterable[float | None], power: float) -> float:
    """Return what the sum of several bids would cost if placed as a single bid. ``costs`` holds the cost of
    each separate bid.

    A bid b costs b^power, so the result is (sum of cost^(1/power))^power.
    """
    positive = [cost for cost in costs if cost]
    top = max(positive, default=0.0)
    if not top:
        return 0.0
    return top * saturating_power(
        math.fsum(saturating_power(cost / top, 1.0 / power) for cost in positive), power
    )


def amount_bought(cost: float, price: float, supply: float, power: float) -> float:
    """Return the amount of a link that a bid with this ``cost`` buys at ``price``.

    A bid b among bids that total B buys the share b / B of the supply s, and the price is (B / s)^power.
    """
    return min(saturating_power(cost / price, 1.0 / power), supply)


def affordable_bandwidth(prices: Iterable[float], power: float) -> float:
    """Return the bandwidth that an agent can afford on all its links together, with its budget of 1.

    For a bandwidth x, each link charges price * x^power.
    """
    return saturating_power(math.fsum(prices), -1.0 / power)


def split_budget(prices: Mapping[Link, float]) -> BidCosts:
    """Split the budget over the links in proportion to their prices. A link with price 0 gets None, which is
    a request to use it for free.
    """
    total = math.fsum(prices.values())
    return {link: price / total if price else None for link, price in prices.items()}


class LinkOffer(NamedTuple):
    """A link's supply, and the competing bids that one bidder faces on it.

    Attributes:
        supply: the link's positive supply.
        others: the cost of a single bid equal to the sum of all other bids; 0 if none is positive.
    """

    supply: float
    others: float

    def cost(self, amount: float, power: float) -> float:
        """Return the cost of buying ``amount`` of this link's bandwidth, which must be less than
        its supply.
        """
        return self.others * saturating_power(amount / (self.supply - amount), power)


def max_attainable_bandwidth(offers: Iterable[LinkOffer], power: float) -> float:
    """Return the most bandwidth that an agent could get by changing only its own bids.

    The agent must get this bandwidth on every one of these links. The value is a supremum, so it may not be
    attainable.

    The budget limits the amount on contested links. On other links, any positive bid buys the whole supply.
    """
    all_offers = list(offers)
    contested = [offer for offer in all_offers if offer.others]
    cap = min((offer.supply for offer in all_offers if not offer.others), default=math.inf)
    return min(cap, _bandwidth_for_whole_budget(contested, power)[0]) if contested else cap


def _bandwidth_for_whole_budget(offers: list[LinkOffer], power: float) -> tuple[float, list[float]]:
    """Return the bandwidth t that the agent gets on every link by spending its whole budget of 1. Also return
    how much it spends on each link.

    Newton's method runs on z, where t = s sigmoid(z) and s is the smallest supply, because t may be closer to
    s than a double can resolve.
    """
    least = min(offer.supply for offer in offers)
    logs = [(math.log(offer.others), offer.supply - least) for offer in offers]
    low = -MAX_LOGIT
    high = MAX_LOGIT
    z = 0.0
    costs: list[float] = []
    for _ in range(100):
        left = least / (1.0 + math.exp(z))  # the smallest link's supply minus what the agent buys
        amount = least / (1.0 + math.exp(-z))
        terms = [log + power * (math.log(amount) - math.log(extra + left)) for log, extra in logs]
        top = max(terms)
        weights = [math.exp(term - top) for term in terms]
        total = math.fsum(weights)
        costs = [weight / total for weight in weights]
        error = top + math.log(total)
        low, high = (z, high) if error < 0.0 else (low, z)
        slope = power * math.fsum(
            w * (left / least) * (least + extra) / (extra + left)
            for w, (_, extra) in zip(weights, logs, strict=True)
        )
        step = error * total / slope if slope else math.inf
        new = z - step if low < z - step < high else 0.5 * (low + high)
        if abs(new - z) <= 1e-15 * max(1.0, abs(z)):
            break
        z = new
    return least / (1.0 + math.exp(-z)), costs


@dataclass(frozen=True, slots=True)
class BestBids:
    """A bidder's best response.

    Attributes:
        amount: the supremum of the amount that the agent can get.
        costs: bids that yield this amount, or almost if a token bid replaces a free request that would be
            refused.
    """

    amount: float
    costs: BidCosts


def best_response(
    offers: Mapping[Link, LinkOffer],
    power: float,
    fits: Callable[[Link, BidCosts], bool] = lambda link, costs: False,
) -> BestBids:
    """Return the best response to the other agents' bids.

    An agent limited by the supply of an uncontested link buys only that amount elsewhere, and spends the rest
    of its budget on the uncontested link. Otherwise it could waste money on shared links at no loss to
    itself, and some equilibria would not be optimal.

    Args:
        offers: the links that the agent needs, sorted by name.
        power: 1 - rho.
        fits: returns whether a link would be granted for free given these bids, which requires that no agent
            pays for it and that its supply covers all requests.
    """
    contested = [j for j, offer in offers.items() if offer.others]
    free = [j for j in offers if j not in contested]
    cap = min((offers[j].supply for j in free), default=math.inf)
    bought, paid = (
        _bandwidth_for_whole_budget([offers[j] for j in contested], power) if contested else (math.inf, [])
    )
    costs: BidCosts = dict.fromkeys(offers)
    capped = ""
    if cap < bought:
        costs |= {j: offers[j].cost(cap, power) for j in contested}
        capped = next(j for j in free if offers[j].supply == cap)
        costs[capped] = max(1.0 - math.fsum(cost for cost in costs.values() if cost), TOKEN_BID_COST)
    else:
        costs |= dict(zip(contested, paid, strict=True))
    tokens = [j for j, cost in costs.items() if cost is None and not fits(j, costs)]
    # A zero-price link can be used without paying only if all requests fit its capacity. Where they do not,
    # secure the link with a tiny bid. Pay for it from any spare budget, or else by reducing all other bids.
    if tokens:
        payers = [capped] if capped else contested
        spent = math.fsum(costs[j] or 0.0 for j in payers)
        kept = max(1.0 - TOKEN_BID_COST * len(tokens) / spent, 0.5)
        costs |= {j: (costs[j] or 0.0) * kept for j in payers} | dict.fromkeys(tokens, TOKEN_BID_COST)
    return BestBids(min(cap, bought), costs)
