"""Test a market's outcome by the conditions of its equilibrium, without the players' slopes and solvers.

A single market is a network of one edge. Marginal values and costs are bounded by chords of the curves.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms._chords import bound_slope_above, bound_slope_below
from vicinal.mechanisms.proportional._protocol.bidding import MAX_SCALE_PER_TRADE
from vicinal.mechanisms.proportional._protocol.curves import LEAST_AMOUNT_FRACTION, build_curve
from vicinal.mechanisms.proportional._protocol.schema import market_inputs, market_rules

if TYPE_CHECKING:
    from vicinal.interface.game import Game

# The name of a single market's only edge.
SINGLE_EDGE = ""
# What the reason of a check says about these conditions.
TESTED_CONDITIONS = "each marginal value and cost, from the curve's values, must also match the prices"
# An amount may be off by this fraction of an edge's capacity. That covers the rounding of sums by gossip, and
# leaves a chord wide enough to have digits.
_CAPACITY_ROUNDING = 1e-10


class MarketConditions:
    """The conditions under which every player trades what it wants at the prices.

    Args:
        game: one connected component.
        prices: the price of each edge that has enough players to trade; 0 if it is closed.
        amounts: the flow or supply of each player that reported.
        loads: what each of them buys or supplies on each of its edges.

    Attributes:
        allowance: by how much an amount may differ from the one that its player wants.
    """

    def __init__(
        self,
        game: Game,
        prices: Mapping[str, float],
        amounts: Mapping[str, float],
        loads: Mapping[str, Mapping[str, float]],
    ) -> None:
        rules = market_rules(game)
        self.inputs = market_inputs(game)
        self.prices = prices
        self.amounts = amounts
        self.loads = loads
        self.power = rules.get("power", 1.0)
        self.takes_prices = rules.get("answers") == "price-taking"
        self.capacities: dict[str, dict[str, float]] = {edge: {} for edge in prices}
        for i, own in self.inputs.items():
            if "cost" in own and (edge := own.get("edge", SINGLE_EDGE)) in prices:
                self.capacities[edge][i] = own.get("capacity", 1.0)
        self.supplies = {edge: math.fsum(sizes.values()) for edge, sizes in self.capacities.items()}
        tolerance = rules["stopping"]["tolerance"]
        # Excess demand within the tolerance moves the price of the bids away from the posted one.
        self.price_margin = 1.0 + max(OWN_SIZE_TOLERANCE, 2.0 * self.power * tolerance)
        bids_again = bool(rules.get("own_scales")) and rules.get("dynamics") == "posting"
        is_limited = "max_rounds" in rules["stopping"]
        self.allowance = self._find_allowance(tolerance, bids_again=bids_again and not is_limited)

    def _find_allowance(self, tolerance: float, *, bids_again: bool) -> float:
        smallest = min((min(sizes.values()) for sizes in self.capacities.values()), default=1.0)
        largest = max(self.supplies.values(), default=1.0)
        traded = max(map(abs, self.amounts.values()), default=0.0)
        scale = smallest
        if bids_again and traded > LEAST_AMOUNT_FRACTION * largest:
            scale = min(smallest, MAX_SCALE_PER_TRADE * len(self.inputs) * traded)
        # Players do not tell amounts apart that are this close to 0, where a slope may be infinite.
        least = LEAST_AMOUNT_FRACTION * largest * scale / smallest
        return max(OWN_SIZE_TOLERANCE * traded, tolerance * scale, least, _CAPACITY_ROUNDING * largest)

    def find_violation(self) -> str | None:
        """Describe the first player whose amount violates a condition, or return None."""
        offers = {edge: price or self._bound_closed_price(edge) for edge, price in self.prices.items()}
        for i, amount in self.amounts.items():
            if "cost" in self.inputs[i]:
                wish = self._find_suppliers_wish(i)
            elif "routes" in self.inputs[i] and (flaw := next(self._list_flow_flaws(i), None)):
                return flaw
            else:
                wish = self._find_consumers_wish(i, offers)
            if wish is not None:
                return f"by the values of its curve, {i} would rather trade {wish} than {amount:.6g}"
        return None

    def _list_flow_flaws(self, consumer: str) -> Iterator[str]:
        """Yield the nodes at which a consumer's purchases do not carry its flow from source to sink."""
        own, flow = self.inputs[consumer], self.amounts[consumer]
        surplus = {own["source"]: flow, own["sink"]: -flow}
        for edge, load in self.loads[consumer].items():
            start, end = own["arcs"][edge]
            surplus[start] = surplus.get(start, 0.0) - load
            surplus[end] = surplus.get(end, 0.0) + load
        rounding = self._sum_tolerated_errors(consumer)
        for node, amount in surplus.items():
            if abs(amount) > rounding:
                yield f"the purchases of {consumer} miss its flow {flow:.6g} by {abs(amount):.3g} at {node}"

    def _sum_tolerated_errors(self, consumer: str) -> float:
        """Return the allowed error of a flow, in which the errors of parallel routes add up."""
        own = self.inputs[consumer]
        if "routes" not in own:
            return self.allowance
        ends = Counter(end for edge in self.loads[consumer] for end in own["arcs"][edge])
        return self.allowance * max(ends.values(), default=1)

    def _find_consumers_wish(self, consumer: str, prices: Mapping[str, float]) -> str | None:
        """Return "more" or "less" if the consumer would gain by changing its flow on some route."""
        own, flow, loads = self.inputs[consumer], self.amounts[consumer], self.loads[consumer]
        value, step = build_curve(own["valuation"]).value, self._sum_tolerated_errors(consumer)
        least_value = bound_slope_above(value, flow, step, self._find_largest_flow(consumer))
        most_value = bound_slope_below(value, flow, step)
        for route in own.get("routes", [[SINGLE_EDGE]]):
            if not all(edge in loads and edge in prices for edge in route):
                continue
            if all(loads[edge] + step < self.supplies[edge] for edge in route):
                cost = sum(self._mark_up(edge, loads[edge] + step) * prices[edge] for edge in route)
                if least_value > cost * self.price_margin:
                    return "more"
            if all(loads[edge] > step for edge in route):
                cost = sum(self._mark_up(edge, loads[edge] - step) * prices[edge] for edge in route)
                if most_value * self.price_margin < cost:
                    return "less"
        return None

    def _find_largest_flow(self, consumer: str) -> float:
        """Return the flow that can leave the consumer's source. Its curve need not be defined beyond."""
        first_edges = {route[0] for route in self.inputs[consumer].get("routes", [[SINGLE_EDGE]])}
        return math.fsum(self.supplies.get(edge, 0.0) for edge in first_edges)

    def _mark_up(self, edge: str, bought: float) -> float:
        """Return a consumer's marginal payment as a multiple of the price, which its own bid raises."""
        share = 0.0 if self.takes_prices else bought / self.supplies[edge]
        return (1.0 + (self.power - 1.0) * share) / (1.0 - share)

    def _mark_down(self, edge: str, supplier: str, sold: float) -> float:
        """Return a supplier's marginal revenue as a multiple of the price, which its own supply lowers."""
        if self.takes_prices:
            return 1.0
        return 1.0 - self.power * sold / (self.supplies[edge] - self.capacities[edge][supplier] + sold)

    def _find_suppliers_wish(self, supplier: str) -> str | None:
        """Return "more" or "less" if the supplier would gain by changing its amount."""
        edge = self.inputs[supplier].get("edge", SINGLE_EDGE)
        if not (price := self.prices.get(edge)):
            return None
        sold = max(self.amounts[supplier], 0.0)
        if price > self._bound_price_of_supply(edge, supplier, sold) * self.price_margin:
            return "more"
        if sold <= self.allowance:
            return None
        cost = build_curve(self.inputs[supplier]["cost"]).value
        least_cost = -bound_slope_below(lambda x: -cost(x), sold, self.allowance)
        revenue = price * self._mark_down(edge, supplier, sold - self.allowance)
        return "less" if revenue * self.price_margin < least_cost else None

    def _bound_price_of_supply(self, edge: str, supplier: str, sold: float) -> float:
        """Return a price above which the supplier would sell more than ``sold`` plus the allowance."""
        cost = build_curve(self.inputs[supplier]["cost"]).value
        most_cost = -bound_slope_above(
            lambda x: -cost(x), sold, self.allowance, self.capacities[edge][supplier]
        )
        mark_down = self._mark_down(edge, supplier, sold + self.allowance)
        return most_cost / mark_down if mark_down > 0.0 else math.inf

    def _bound_closed_price(self, edge: str) -> float:
        """Return the highest price at which an edge's suppliers are content to sell nothing."""
        return min(self._bound_price_of_supply(edge, supplier, 0.0) for supplier in self.capacities[edge])
