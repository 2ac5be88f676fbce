"""Vectorised links and price rules. The modules ``link`` and ``price_rules`` have the ordinary ones."""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.trading._protocol.price_rules import (
    FREE_CAPACITY_MARGIN,
    FREE_LINK_SLACK,
    NEGLIGIBLE_SPENDING,
    PRICE_ROUNDING,
)
from vicinal.mechanisms.trading._protocol.vectorised.bids import pooled_bid_cost, saturating_power

if TYPE_CHECKING:
    from vicinal.mechanisms.trading._protocol.schema import TradingRules
    from vicinal.node.protocol.numbers import Flags, Matrix, Vector
    from vicinal.node.protocol.segments import Segments


class LinkArrays:
    """The prices and convergence state of n links, stored in arrays.

    Args:
        rules: the public rules.
        supply: the positive supplies, shape (n,).

    Attributes:
        was, settled: the price in the second to last round, and whether that round converged; shape (n,).
    """

    def __init__(self, rules: TradingRules, supply: Vector) -> None:
        self._supply = supply
        self._power = 1.0 - rules["rho"]
        self._rho = rules["rho"]
        self._tolerance = 0.5 * rules["stopping"]["tolerance"]
        self._response, self._relaxation = rules["response"], rules.get("relaxation", 1.0)
        self._price: Vector | None = None
        self.was = self._paid = self._rest = np.zeros(len(supply))
        self._fits, self.settled = np.ones(len(supply), dtype=bool), np.zeros(len(supply), dtype=bool)
        # The history that the price updates need, per link. ``_dormant`` is the last price before the link
        # became free. ``_before`` is the last price before Nesterov momentum was added, and ``_theta`` is the
        # momentum parameter.
        self._dormant = np.zeros(len(supply))
        self._before, self._theta = np.full(len(supply), np.nan), np.ones(len(supply))

    @property
    def price_replies(self) -> Matrix:
        """Each link's reply to its bidders, as a row with the five fields of ``LinkMarket.price_reply``. It
        is available only after the first bids have arrived.
        """
        assert self._price is not None
        return np.column_stack([self._price, self._paid, self._rest, self._supply, self._fits])

    def process_bids(self, links: Segments, bids: Matrix, before: Matrix) -> None:
        """Process one round's bids and update the links' prices.

        Args:
            links: the link of each bid.
            bids: shape (m, 4), as returned by ``BidderArrays.bids``.
            before: the same bidders' previous bids, with a row of nan where there was none.
        """
        costs, amount, weight = np.nan_to_num(bids[:, 0]), bids[:, 1], bids[:, 2]
        self._test_convergence(links, bids[:, 3], before)
        highest = np.flatnonzero(costs == links.max(costs)[links.owner])
        rest = costs.copy()
        # Leave out each link's highest bid, to compute the competition that the highest bidder faces. In a
        # tie, leave out only one bid.
        rest[highest[np.unique(links.owner[highest], return_index=True)[1]]] = 0.0
        self._paid = pooled_bid_cost(links, costs, self._power) / saturating_power(self._supply, self._power)
        self._rest = pooled_bid_cost(links, rest, self._power)
        if self._price is None:
            self._price = self._paid.copy()
            return
        has_bids = links.sizes > 0
        links, price = links.select_lists(has_bids)[0], self._price[has_bids]
        if self._response == "price":
            new = self._multiplicative_prices(has_bids, price, links.sum(amount), links.max(costs))
        else:
            new = _predicted_clearing_prices(
                links, price, self._supply[has_bids], (costs, amount, weight), self._power
            )
        pushed = self._response in ("auto", "momentum")
        self._price[has_bids] = self._add_momentum(has_bids, price, new) if pushed else new

    def disable_momentum(self) -> None:
        """Switch to the safer price update without momentum. This applies only if the scenario leaves the
        choice open (``mechanism.response = "auto"``).
        """
        if self._response == "auto":
            self._response = "curvature"

    def _test_convergence(self, links: Segments, claims: Vector, before: Matrix) -> None:
        supply, tolerance = self._supply, self._tolerance
        stayed = ~np.isnan(before[:, 1])
        remaining = links.filter_items(stayed)
        amounts = claims[stayed]
        last = before[stayed]
        free = remaining.sum(np.where(np.isnan(last[:, 0]), amounts, 0.0))
        self.was = self._paid
        self._fits = (self._paid != 0.0) | (free <= supply * (1.0 + FREE_CAPACITY_MARGIN))
        costs, values = np.nan_to_num(last[:, 0]), saturating_power(amounts, self._rho)
        used = links.sum(claims) >= supply * (1.0 - tolerance)
        is_price_justified = self._paid * supply <= remaining.sum(costs * values) + tolerance * remaining.sum(
            last[:, 2] * values
        )
        self.settled = (
            ~remaining.any(amounts <= 0.0)
            & self._fits
            & (used | ~remaining.any(costs > tolerance))
            & is_price_justified
        )

    def _multiplicative_prices(self, has_bids: Flags, price: Vector, demand: Vector, top: Vector) -> Vector:
        """Return the next price of each link that has bidders. This is ``MultiplicativePriceRule.next_price``
        on arrays.
        """
        supply = self._supply[has_bids]
        paid = self._paid[has_bids]
        last = self._dormant[has_bids]
        priced = price != 0.0
        new = price * saturating_power(np.where(priced, paid / price, 0.0), self._relaxation)
        freed = priced & (demand < supply * (1.0 - FREE_LINK_SLACK)) & (top < NEGLIGIBLE_SPENDING)
        self._dormant[has_bids] = np.where(freed, new, last)
        return np.select(
            [freed, priced, last == 0.0, demand > supply * (1.0 + FREE_CAPACITY_MARGIN)],
            [0.0, new, paid, last],
        )

    def _add_momentum(self, has_bids: Flags, price: Vector, new: Vector) -> Vector:
        """Extrapolate the new prices with momentum, as ``PredictedDemandPriceRule.next_price`` does."""
        last, moved = self._theta[has_bids], new - self._before[has_bids]
        theta = 0.5 * (1.0 + np.sqrt(1.0 + 4.0 * saturating_power(last, 2.0)))
        restart = np.isnan(moved) | ((price - new) * moved > 0.0)
        self._before[has_bids], self._theta[has_bids] = new, np.where(restart, 1.0, theta)
        extrapolated: Vector = np.maximum(
            new + np.where(restart, 0.0, (last - 1.0) / theta * moved), 0.25 * new
        )
        return extrapolated


def _predicted_clearing_prices(
    links: Segments, price: Vector, supply: Vector, bids: tuple[Vector, Vector, Vector], power: float
) -> Vector:
    """Return the next price of each link, at which its bidders' predicted demand equals its supply.

    This is ``PredictedDemandPriceRule._predicted_clearing_price`` on arrays. A link is dropped from the
    arrays once its Newton iteration has converged.
    """
    costs, amount, weight = bids
    budgets, slopes = saturating_power(amount, -power), 1.0 / weight
    rests = budgets * (1.0 - costs * slopes)
    rests = np.where(np.abs(rests) > PRICE_ROUNDING * budgets, rests, 0.0)
    start, target = links.max(budgets * costs, price), saturating_power(supply, -power)
    lowest = links.max(-rests / slopes)
    prices, searching = start.copy(), np.arange(links.count)
    for _ in range(100):
        if not links.count:
            break
        x, owner = prices[searching], links.owner
        terms = rests + x[owner] * slopes
        least = links.min(terms)
        valid = least > 0.0
        terms, least = np.where(valid[owner], terms, 1.0), np.where(valid, least, 1.0)
        ratios = saturating_power(terms / least[owner], -1.0 / power)
        count = links.sum(ratios)
        slope = saturating_power(count, -power - 1.0) * links.sum(ratios * (least[owner] / terms * slopes))
        new = x + (target - least * saturating_power(count, -power)) / slope
        below = new <= np.maximum(0.0, lowest)
        new = np.where(below, np.where((lowest < 0.0) | (x == 0.0), 0.0, 0.5 * (lowest + x)), new)
        prices[searching] = np.where(valid, new, 0.5 * (x + start))
        active = ~(valid & (np.abs(new - x) <= 4e-16 * x))
        if not active.all():
            links, items = links.select_lists(active)
            searching = searching[active]
            start = start[active]
            target = target[active]
            lowest = lowest[active]
            rests, slopes = rests[items], slopes[items]
    return prices
