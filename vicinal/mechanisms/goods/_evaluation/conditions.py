"""Test an outcome by the conditions for an optimum, using only the stated problem and the utilities' values.

The agents and the central optimum share slopes and demands, and often the search, so their agreement cannot
show a fault in those. The conditions are tested in amounts, because a slope may be very steep: a price is
right for an agent if it lies between the slopes a little above and a little below the agent's amount.
"""

import sys
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms._chords import bound_slope
from vicinal.mechanisms.game.outcome import allocation_error_scale
from vicinal.mechanisms.goods._protocol.level_floors import read_level_floors
from vicinal.mechanisms.goods._protocol.scales import ProblemScales, fill_promised_scale
from vicinal.node.utilities import build
from vicinal.node.utilities.batch import join_quadratics

if TYPE_CHECKING:
    from vicinal.interface.game import Results
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.node.protocol.numbers import Matrix

# Testing one good takes four values of all goods, so utilities other than theta and sigma get a sample.
MAX_TESTED_GOODS = 20
# The relative rounding error of a quadratic utility's slope, with room for terms that cancel.
_ROUNDING = 64 * sys.float_info.epsilon
# The share of a price by which slopes may disagree. The check ``slopes`` allows as much.
_SLOPE_NOISE = 1e-6
# A finer tolerance promises nothing about prices, which lose digits in the messages. The number is arbitrary.
_FINEST_TOLERANCE = 1e-9


def promises_conditions(rules: GoodsRules, results: Results) -> bool:
    """Return whether the agents of a component have converged with a guarantee.

    Functions of several goods have their own conditions, in ``bundle_regret``.
    """
    has_converged = all(result.get("satisfied") and result["guaranteed"] for result in results.values())
    return has_converged and not rules.get("joint_prices")


class OptimalityConditions:
    """The conditions for the results of all agents of one component. Matrices have a row for each agent.

    ``scales`` only tells what the run's tolerance allows. Without ``names``, the goods go by their numbers.
    """

    def __init__(
        self,
        rules: GoodsRules,
        private: Mapping[str, Mapping[str, Any]],
        results: Results,
        scales: ProblemScales,
        names: Sequence[str] = (),
    ) -> None:
        self._rules, self._agents = rules, list(results)
        self._is_public = "features" in rules
        tables = [private[i] for i in results]
        self._x = np.array([result["allocation"] for result in results.values()], np.float64)
        self._prices = np.array([result["price"] for result in results.values()], np.float64)
        self._parameters = next(iter(results.values()))["parameters"]
        self._names = names or range(self._x.shape[1])

        size = np.abs(self._x).max(axis=0)
        scale = allocation_error_scale(fill_promised_scale(rules, scales, float(size.max())), len(tables))
        self._accuracy = max(rules["stopping"]["tolerance"], _FINEST_TOLERANCE) * max(scale, size.max())
        self._allowance = np.maximum(OWN_SIZE_TOLERANCE * size, self._accuracy)
        self._floors = read_level_floors(rules) if self._is_public else np.full(size.size, -np.inf)
        self._typical_curvature = scales.at_levels(np.copysign(size, self._x[0]), rules).penalty
        self._lowest, self._highest = self._find_price_ranges(tables)

    def _find_price_ranges(self, tables: list[Mapping[str, Any]]) -> tuple[Matrix, Matrix]:
        """Return the lowest and the highest price at which each agent wants its amount, to the allowance."""
        if (joined := join_quadratics(tables)) is not None:
            theta, sigma = joined.theta.reshape(self._x.shape), joined.sigma.reshape(self._x.shape)
            above, below = self._x + self._allowance, self._x - self._allowance
            rounding = _ROUNDING * np.abs(sigma)
            highest = np.where(below > self._floors, 2.0 * theta * below + sigma + rounding, np.inf)
            return 2.0 * theta * above + sigma - rounding, highest
        ranges = np.array([self._measure_chords(*row) for row in zip(tables, self._x, strict=True)])
        return ranges[:, 0], ranges[:, 1]

    def _measure_chords(self, table: Mapping[str, Any], amounts: Matrix) -> Matrix:
        """Return the slopes of the chords beyond the allowance, above an agent's amounts and below them.

        They enclose the slopes within the allowance, as the utility is concave. At a bound, one is infinite.
        """
        utility, goods = build(table), amounts.size
        low = np.asarray(table.get("floor", self._floors))
        high = np.asarray(table.get("ceiling", np.full(goods, np.inf)))
        # An error in the other goods shifts a slope that depends on them.
        coupling = 0.0 if utility.separable else goods * float(utility.curvature[1].max()) * self._accuracy
        chords = np.array([np.full(goods, -np.inf), np.full(goods, np.inf)])
        bundle = np.clip(amounts, low, high)

        def value_with(good: int, amount: float) -> float:
            changed = bundle.copy()
            changed[good] = amount
            return utility.value(changed)

        for k in np.linspace(0, goods - 1, min(goods, MAX_TESTED_GOODS), dtype=int):
            for row, (side, bound) in enumerate(((1.0, high[k]), (-1.0, low[k]))):
                near = bundle[k] + side * self._allowance[k]
                far = near + side * min(self._allowance[k], 0.5 * side * (bound - near))
                if side * (far - near) > 0.0:
                    chords[row, k] = bound_slope(partial(value_with, k), near, far) - side * coupling
        return chords

    def find_allocation_flaw(self) -> str | None:
        """Say why no prices support the amounts, or return None. The reported prices may be any."""
        slack = _SLOPE_NOISE * np.abs(self._prices).sum(axis=0)
        if self._is_public:
            if (k := _find_first(np.ptp(self._x, axis=0) > 2.0 * self._allowance)) is not None:
                return f"the agents have different levels of feature {k}"
            gain = np.maximum(self._lowest.sum(axis=0), -self._highest.sum(axis=0))
            if (k := _find_first(gain > slack)) is not None:
                return f"by the utilities' values, {self._x[0, k]:.6g} is not the best level of feature {k}"
            return None
        total = self._x.sum(axis=0)
        spare = self._rules["capacities"] - total
        allowed = np.maximum(self._allowance, len(self._agents) * self._accuracy)
        lowest, highest = self._lowest.max(axis=0), self._highest.min(axis=0)
        if self._rules.get("at_most"):  # the price is not negative, and is 0 if some capacity is spare
            lowest = np.maximum(lowest, 0.0)
            highest = np.where(spare > allowed, np.minimum(highest, 0.0), highest)
            spare = np.minimum(spare, 0.0)
        if (k := _find_first(np.abs(spare) > allowed)) is not None:
            capacity = self._rules["capacities"][k]
            return f"the shares of good {self._names[k]} add up to {total[k]:.6g}, not to {capacity:.6g}"
        if (k := _find_first(lowest > highest + slack / len(self._agents))) is not None:
            return f"by the utilities' values, no price of good {self._names[k]} makes all want their shares"
        return None

    def find_price_flaw(self) -> str | None:
        """Say why a reported price is not the one that supports the amounts, or return None."""
        prices = self._prices
        size = np.abs(prices).max(axis=0)
        allowed = np.maximum(OWN_SIZE_TOLERANCE * size, 2.0 * self._accuracy * self._bound_price_response())
        excess = np.maximum(self._lowest - prices, prices - self._highest)
        if (k := _find_first(excess.max(axis=0) > allowed)) is not None:
            row = excess[:, k].argmax()
            lowest, highest = self._lowest[row, k], self._highest[row, k]
            return (
                f"agent {self._agents[row]} reports price = {prices[row].tolist()}; by its utility's values, "
                f"it wants {self._x[row, k]:.6g} only at {lowest:.6g} to {highest:.6g}"
            )
        if self._is_public:
            if (k := _find_first(np.abs(prices.mean(axis=0)) > allowed)) is not None:
                return f"the personal prices of feature {k} add up to {prices[:, k].sum():.6g}, not to 0"
        elif (k := _find_first(np.ptp(prices, axis=0) > 2.0 * allowed)) is not None:
            lowest, highest = prices[:, k].min(), prices[:, k].max()
            return f"the prices of good {self._names[k]} differ, from {lowest:.6g} to {highest:.6g}"
        return None

    def _bound_price_response(self) -> Matrix:
        """Return by how much a price may move if every demand is off by one unit."""
        deltas = np.array([x for name, x in self._parameters.items() if name.startswith("delta")])
        if not deltas.size or not deltas.all():  # masked sums have no demands, and only a false report has 0
            return self._typical_curvature
        agents = len(self._agents)
        if not self._is_public:
            response = agents / deltas
        else:
            response = deltas if "variant" in self._rules else agents * deltas
        return np.asarray(np.maximum(response, self._typical_curvature))


def _find_first(violated: Any) -> int | None:
    """Return the first good for which a condition is violated, or None."""
    return int(violated.argmax()) if violated.any() else None
