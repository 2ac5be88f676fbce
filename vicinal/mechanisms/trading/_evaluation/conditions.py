"""Test a trading post's amounts and prices by the conditions of equilibrium, without the agents' code."""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.mechanisms.trading._evaluation.central_post import BidProfile, CentralTradingPost

# The relative error of the amounts that a link's price sells. Near rho = 1, a price's rounding is amplified.
_SALES_ROUNDING = 1e-6
# A price below this is close to underflow, and has too few digits to be tested.
_LEAST_PRICE = 1e-290


def list_unaffordable_amounts(
    post: CentralTradingPost, amounts: Mapping[str, float], prices: Mapping[str, float], allowance: float
) -> Iterator[str]:
    """Yield a message for each agent whose amount is not what its budget buys at the prices, and for each
    link that has room although its price holds somebody back. Otherwise the amounts maximise the welfare.

    Args:
        allowance: the relative error that an amount may have.
    """
    loads = dict.fromkeys(prices, 0.0)
    held_back = {}
    for i, demand in post.coefficients.items():
        if i not in post.needs:
            continue
        total = math.fsum(units * prices[link] for link, units in demand.items())
        error = math.log(amounts[i]) + math.log(total) / post.power if amounts[i] and total else math.inf
        if abs(error) > allowance:
            yield f"{i} gets {amounts[i]:.6g}, which is not what its budget buys at the prices"
        for link, units in demand.items():
            loads[link] += units * amounts[i]
            if units * prices[link] > -math.expm1(-allowance * post.power) * total:
                held_back[link] = i
    for link, i in held_back.items():
        if loads[link] < (1.0 - allowance) * post.supplies[link]:
            yield f"the price of link {link} holds {i} back, although only {loads[link]:.6g} of it is used"


def list_uncleared_links(
    post: CentralTradingPost, bids: BidProfile, prices: Mapping[str, float]
) -> Iterator[str]:
    """Yield a message for each link of which the bids do not buy the whole supply at its price."""
    sold = {link: 0.0 for link, price in prices.items() if price > _LEAST_PRICE}
    for i, costs in bids.items():
        for link, cost in costs.items():
            if cost and link in sold:
                units = post.coefficients[i][link]
                jobs = (math.log(cost) - math.log(units) - math.log(prices[link])) / post.power
                sold[link] += math.exp(min(jobs + math.log(units / post.supplies[link]), 1.0))
    for link, share in sold.items():
        if abs(share - 1.0) > _SALES_ROUNDING:
            yield f"at its price {prices[link]:.6g}, the bids buy {share:.6g} times the supply of link {link}"
