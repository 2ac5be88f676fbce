"""Root bracketing for a sum of non-increasing functions, which may be flat, jump or be infinite.

For a private good the variable is the price and each agent replies with its demand. For a public good the
variable is the level and each agent replies with its marginal value. Decisions depend only on the totals,
so all agents take the same steps.
"""

import math
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal.mechanisms.goods._protocol.level_floors import find_level_origins, read_level_floors
from vicinal.mechanisms.goods._protocol.scales import share_bounds

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.goods._protocol.scales import ProblemScales
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility

CANDIDATES_PER_BATCH = 25
# An agent's demand or marginal value may be infinite. So that it can still be summed over agents, it is
# encoded as three numbers. The first is its finite part. The second is its sign if it is infinite, and 0
# otherwise. The third is the absolute value of the first.
REPLY_ROWS = 3
_RESOLUTION = 16 * sys.float_info.epsilon
# Fitted slopes have about this relative error, so a first unit that gains less is not worth its cost.
_FIRST_UNIT_RESOLUTION = 1e-11
# The smallest magnitude of a root that the search considers, as a multiple of the typical price or amount.
_MIN_ROOT_RATIO = 2.0**-70
# The largest such magnitude.
_MAX_ROOT_RATIO = 2.0**60


class _EvaluatedCandidate(NamedTuple):
    position: float
    # The sum of all agents' replies at this point, with shape (REPLY_ROWS,).
    total: Vector
    # This agent's demand or marginal value at this point, encoded as ``REPLY_ROWS`` numbers. When the search
    # runs centrally, the array has one column per agent.
    reply: Matrix


class _PriceBracket:
    """An interval that shrinks around the market-clearing price of one good.

    For a public good, it brackets the optimal level of one feature instead. If there are several roots, it
    finds the one nearest to zero.

    The root lies beyond ``near`` and not beyond ``far``, seen from zero.

    Args:
        is_guess: whether ``unit`` may be off by many orders, so that it must not limit the search.
        floor: the least level of a public good, which is at most 0.
        has_fitted_slopes: whether the replies are the slopes of functions.
        origin: the level that the position 0 stands for. Its rounding limits the resolution.
    """

    def __init__(
        self,
        target: float,
        unit: float,
        at_most: bool,
        is_guess: bool = False,
        floor: float = -math.inf,
        has_fitted_slopes: bool = False,
        origin: float = 0.0,
    ) -> None:
        self.resolution = _MIN_ROOT_RATIO * (min(unit, 1.0) if is_guess else unit)
        self.resolution = max(self.resolution, _RESOLUTION * origin)
        self.reach = _MAX_ROOT_RATIO * (max(unit, 1.0) if is_guess else unit)
        self.target = target
        self.unit = unit
        self.at_most = at_most or floor == 0.0
        self.floor = floor
        self.has_fitted_slopes = has_fitted_slopes
        self.is_at_floor = False
        self.direction = 0.0
        self.near: _EvaluatedCandidate | None = None
        self.far: _EvaluatedCandidate | None = None
        self.done = False

    def candidates(self) -> Vector:
        points = self._spread_candidates()
        return np.maximum(points, self.floor) if self.floor < 0.0 else points

    def _spread_candidates(self) -> Vector:
        near, far = self.near, self.far
        if near is None:
            half = CANDIDATES_PER_BATCH // 2
            around_zero: Vector = np.arange(-half, half + 1.0) * (self.unit / 8.0)
            return around_zero
        if far is None:
            return near.position * np.arange(2.0, CANDIDATES_PER_BATCH + 2.0)
        width = far.position - near.position
        # Try two sets of points. An evenly spaced grid guarantees that the search interval shrinks 16-fold.
        # Extra points near the root's linear interpolation end the search early if the function is smooth.
        grid = near.position + width * np.arange(1, 16) / 16.0
        root = near.position + width * self._fraction(near, far, _RESOLUTION)
        step = _RESOLUTION * root
        offsets = np.array([1e-3 * width, 1e-6 * width, 6.0 * step, 0.4 * step])
        tiny = self.direction * _MIN_ROOT_RATIO * self.unit
        points = np.concatenate([grid, root - offsets, root + offsets, [root, tiny]])
        return np.asarray(np.clip(points, min(near.position, far.position), max(near.position, far.position)))

    def narrow(self, points: list[_EvaluatedCandidate]) -> None:
        if self.near is None:
            self.near = next(point for point in points if point.position == 0.0)
            self.direction = self._excess_demand_sign(self.near)
            if self.direction == 0.0 or (self.at_most and self.direction < 0.0):
                self.direction = 0.0
                self.far = self.near
                self.is_at_floor = self.floor == 0.0
                self.done = True
                return
        for point in sorted(points, key=lambda point: abs(point.position)):
            if self.direction * point.position <= abs(self.near.position):
                continue
            if self._excess_demand_sign(point) != self.direction:
                self.far = point
                break
            self.near = point
        if self.far is None and self.direction < 0.0 and self.near.position == self.floor:
            self.far = self.near
            self.is_at_floor = self.done = True
        elif self.far is None:
            self.done = not abs(self.near.position) < self.reach
        else:
            width = abs(self.far.position - self.near.position)
            self.done = not width > max(_RESOLUTION * abs(self.far.position), self.resolution)

    def estimate(self) -> tuple[float, Any]:
        """Return the estimated clearing price and this agent's demand at that price.

        For a public good, return the good's estimated level and this agent's marginal value.

        Both numbers are interpolated between the bracket's ends, so that all agents' values sum to the
        target.
        """
        assert self.near is not None
        near, far = self.near, self.far or self.near
        fraction = self._fraction(near, far)
        reply = near.reply[0] + fraction * (far.reply[0] - near.reply[0])
        missing = self.target - (near.total[0] + fraction * (far.total[0] - near.total[0]))
        for end in (near, far):
            # Agents with unlimited demand share the unallocated capacity equally.
            if end.total[1] * missing > 0.0:
                reply = reply + missing * end.reply[1] / end.total[1]
                break
        if self.is_at_floor and near.total[2]:
            # Nobody wants more at personal prices above the marginal values, and these add up to zero.
            reply = reply + missing * near.reply[2] / near.total[2]
        if self.done and near.position == 0.0:
            return 0.0, reply
        return near.position + fraction * (far.position - near.position), reply

    def _excess_demand_sign(self, point: _EvaluatedCandidate) -> float:
        """Return the sign of the excess demand at a candidate price: 1, -1, or 0 if it is within rounding
        error.

        The excess is the agents' total demand minus ``self.target``. For a public good, marginal values take
        the place of demands.
        """
        finite, infinite, size = point.total
        if infinite:
            return math.copysign(1.0, infinite)
        excess = finite - self.target
        resolution = _FIRST_UNIT_RESOLUTION if self.has_fitted_slopes and not point.position else _RESOLUTION
        return math.copysign(1.0, excess) if abs(excess) > resolution * size else 0.0

    def _fraction(self, near: _EvaluatedCandidate, far: _EvaluatedCandidate, slack: float = 0.0) -> float:
        drop = near.total[0] - far.total[0]
        excess = near.total[0] - self.target - self.direction * slack * near.total[2]
        return float(min(1.0, max(0.0, excess / drop))) if drop else 0.0


class RootSearch:
    """A search for the equilibrium prices of all goods at once, with one shrinking interval per good.

    For a public good, it searches for the level of each feature instead.
    """

    def __init__(self, rules: GoodsRules, scales: ProblemScales) -> None:
        self._public = "features" in rules
        units = (scales.amount if self._public else scales.price).tolist()
        targets = rules.get("capacities", [0.0] * len(units))
        at_most = bool(rules.get("at_most"))
        is_guess = bool(rules.get("unscaled_level") and rules.get("own_scales"))
        has_fitted_slopes = bool(rules.get("unscaled_level"))
        self._origins = find_level_origins(rules) if self._public else np.zeros(len(units))
        floors = read_level_floors(rules) if self._public else np.full(len(units), -math.inf)
        self._brackets = [
            _PriceBracket(c, max(unit, origin), at_most, is_guess, floor - origin, has_fitted_slopes, origin)
            for c, unit, floor, origin in zip(
                targets, units, floors.tolist(), self._origins.tolist(), strict=True
            )
        ]

    @property
    def done(self) -> bool:
        """Whether the search has converged or stalled for every good."""
        return all(bracket.done for bracket in self._brackets)

    @property
    def stalled(self) -> str | None:
        """Why the finished search found no root, or None."""
        for k, bracket in enumerate(self._brackets):
            if bracket.far is None:
                if self._public:
                    return f"no level of feature {k} makes the marginal values add up to 0"
                return f"no price makes the demands for good {k} add up to {bracket.target:g}"
        return None

    def candidates(self) -> Matrix:
        """Return the prices (or levels of a public good) to try next, with one row per candidate and one
        column per good.
        """
        positions = np.column_stack([bracket.candidates() for bracket in self._brackets])
        return np.asarray(positions + self._origins)

    def narrow(self, candidates: Matrix, total: Matrix, replies: Matrix) -> None:
        """Shrink each good's search interval, given the agents' replies to the candidate prices.

        For a public good, the candidates are levels of the good. ``total`` is the sum of all replies and
        ``replies`` is this agent's. Both have the shape that ``evaluate_candidates`` returns.
        """
        positions = candidates - self._origins
        for k, bracket in enumerate(self._brackets):
            if not bracket.done:
                bracket.narrow(list(map(_EvaluatedCandidate, positions[:, k].tolist(), total[k], replies[k])))

    def estimate(self) -> tuple[Vector, Matrix]:
        """Return each good's estimated price and this agent's demand at that price. For a public good, return
        the estimated levels and this agent's marginal values.
        """
        roots, replies = zip(*(bracket.estimate() for bracket in self._brackets), strict=True)
        return np.array(roots) + self._origins, np.array(replies)

    def used_capacities(self) -> Vector:
        """Return how much of each capacity the agents use: all of it, unless the price is 0."""
        return np.array([b.near.total[0] if b.near and not b.direction else b.target for b in self._brackets])

    def allocation_uncertainty(self) -> float:
        """Return the width of the range in which this agent's final allocation may still lie.

        This is the largest difference, over all goods, between its allocations at the two ends of the search
        interval.
        """
        ends = [(b.near, b.far) for b in self._brackets if b.near and b.far]
        gaps = (a.position - b.position if self._public else a.reply[0] - b.reply[0] for a, b in ends)
        return max((abs(float(gap)) for gap in gaps), default=0.0)


def evaluate_candidates(utility: Utility, respond: Callable[[Vector], Vector], candidates: Matrix) -> Matrix:
    """Evaluate an agent's demand or marginal value (``respond``) at all candidate prices or levels.

    The result has shape (goods, candidates, REPLY_ROWS). Its last axis encodes each reply, which may be
    infinite, as finite numbers.
    """
    values = np.array([respond(candidate) for candidate in candidates])
    low, high = share_bounds(utility)
    base = np.where(np.isfinite(low), low, np.where(np.isfinite(high), high, 0.0))
    unlimited = np.isinf(values)
    finite = np.where(unlimited, base, values)
    return np.stack([finite.T, (np.sign(values) * unlimited).T, np.abs(finite).T], axis=-1)
