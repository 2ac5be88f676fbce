"""Hold each agent and each shared limit against its own size, because the tolerance is relative to the whole
turnover.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.interface._coarse_answers import (
    CENTRAL_ACCURACY,
    OWN_SIZE_TOLERANCE,
    Tolerance,
    advise_tolerance,
    compute_quiet_error,
    word_coarse_answer,
)
from vicinal.mechanisms.convex._protocol.convex_program import Array, largest_entry

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._evaluation.nearest_optimum import AgentOptimum
    from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner

# A solver that is accurate to ``CENTRAL_ACCURACY`` in money may have only half as many digits of an amount.
# What is below this share of a device's range therefore counts as zero.
_ZERO_SHARE = math.sqrt(CENTRAL_ACCURACY)
# The central solver's own tolerance. The checks cannot confirm a finer one.
_FINEST_NEWTON_TOLERANCE = 1e-11


class _Accuracy(NamedTuple):
    """A quantity's size in the optimum, its error, and the other arguments of ``compute_quiet_error``.

    Attributes:
        source: the agent that contributes most to the error, or None if the limit itself does.
    """

    size: float
    error: float
    rounding: float = -math.inf
    noise: float = 0.0
    source: str | None = None

    def compare_with_quiet_error(self, tolerance: Tolerance) -> float:
        """Return the error as a multiple of the largest one that stays quiet."""
        quiet = float(compute_quiet_error(self.size, tolerance, rounding=self.rounding, noise=self.noise))
        return self.error / quiet if quiet else 0.0


@dataclass(frozen=True)
class Schedule:
    """An agent's normalised variables in the run, beside its part of a central optimum.

    Attributes:
        price: what it pays for a unit in each period, over all its limits.
        regret: what its best response to the prices would save, in money.
    """

    optimum: AgentOptimum
    found: Array
    price: Array
    regret: float

    @cached_property
    def use_accuracy(self) -> _Accuracy:
        """The accuracy of its use. An agent that should stay idle is held against its range instead."""
        program = self.optimum.program
        use, zero = program.use(self.found), _ZERO_SHARE * program.use_scale
        negligible = OWN_SIZE_TOLERANCE * largest_entry(np.abs(use)) / 2
        error = self.optimum.measure_use_error(self.found, negligible=negligible)
        size = largest_entry(np.abs(use - error))
        if size <= zero:
            return _Accuracy(0.0, largest_entry(np.abs(error)), noise=OWN_SIZE_TOLERANCE * program.use_scale)
        return _Accuracy(size, largest_entry(np.abs(error)), noise=zero)

    @cached_property
    def price_accuracy(self) -> _Accuracy:
        """The accuracy of its price, which has the size of the smaller of two prices that it would accept."""
        size = min(largest_entry(np.abs(price)) for price in (self.price, self.optimum.price))
        error = self.optimum.measure_price_error(self.price, negligible=OWN_SIZE_TOLERANCE * size / 2)
        size = min(largest_entry(np.abs(price)) for price in (self.price - error, self.optimum.price))
        return _Accuracy(size, largest_entry(np.abs(error)))

    @cached_property
    def stake(self) -> float:
        """The money that depends on the agent's choice at the optimum, which a fixed load's does not."""
        program, optimal = self.optimum.program, self.optimum.z
        cost, flexible_use = program.cost(optimal), program.U @ optimal
        return min(abs(cost), abs(cost - program.r)) + float(np.abs(self.price) @ np.abs(flexible_use))


def describe_coarse_limits(
    planner: ConvexPlanner, schedules: Mapping[str, Schedule], price: Array, rule: str, stated: float
) -> list[str]:
    """Describe each limit at which a member's use, or the load, prices or turnover are off by over a
    thousandth of their own size. Of the limits that one agent's error spoils, only the worst is described.

    ``price`` has a row for each limit, and ``rule`` has found it with the tolerance ``stated``.
    """
    # The tolerance bounds a sum of money, from which no bound on a single use or price follows.
    tolerance = Tolerance(stated, allowance=math.inf)
    load = planner.sum_loads({i: schedule.found for i, schedule in schedules.items()})
    excess = np.abs(planner.limits.excess(load))
    unused_value = np.abs(planner.limits.monetary_value(price) - price * load)
    use_factors = {
        i: schedule.use_accuracy.compare_with_quiet_error(tolerance)
        for i, schedule in schedules.items()
        if planner.tasks[i].coefficients.any()
    }
    worst_by_source: dict[str | int, tuple[float, str]] = {}
    for k, name in enumerate(planner.limits.names):
        weights = {i: abs(w) for i in schedules if (w := planner.tasks[i].coefficients[k])}
        if not weights:
            continue
        members = {i: schedules[i] for i in weights}
        worst = max(members, key=use_factors.__getitem__)
        quantities = {
            f"{worst}'s use": schedules[worst].use_accuracy._replace(source=worst),
            "a use": _measure_load(members, weights, largest_entry(excess[k])),
            "a price": _measure_prices(members, planner.hours),
            "the turnover": _measure_turnover(members, math.fsum(unused_value[k])),
        }
        factors = {key: each.compare_with_quiet_error(tolerance) for key, each in quantities.items()}
        quantity = next((key for key, factor in factors.items() if factor > 1.0), None)
        if quantity is None:
            continue
        coarse, factor = quantities[quantity], max(factors.values())
        source = k if coarse.source is None else coarse.source
        if source not in worst_by_source or factor > worst_by_source[source][0]:
            cure = advise_tolerance(_estimate_needed_tolerance(factor, rule, stated), current=stated)
            sentence = word_coarse_answer(f"{quantity} of the limit {name}", coarse.size, coarse.error, cure)
            worst_by_source[source] = factor, sentence
    return [sentence for _, sentence in worst_by_source.values()]


def _estimate_needed_tolerance(factor: float, rule: str, tolerance: float) -> float:
    """Return the tolerance that makes an error over ``factor`` times smaller, or else the finest one.

    The errors of "newton" fall in proportion to the tolerance, but it often ends a hundred times below that.
    Those of "admm" fall with its square root, and it stalls sooner, so it is asked for no more than needed.
    """
    if rule == "newton":
        return max(tolerance / (100 * factor), _FINEST_NEWTON_TOLERANCE)
    return max(tolerance / max(100, factor * factor), CENTRAL_ACCURACY)


def _measure_load(members: Mapping[str, Schedule], weights: Mapping[str, float], excess: float) -> _Accuracy:
    """Hold the ``excess`` over a limit, and its members' errors, against the largest use of a member."""
    errors: dict[str | None, float] = {i: weights[i] * s.use_accuracy.error for i, s in members.items()}
    errors[None] = excess
    ranges = [weights[i] * s.optimum.program.use_scale for i, s in members.items()]
    # Flow factors from a matrix inverse have rounding errors in place of zeros. Those set no range.
    least_range = CENTRAL_ACCURACY * max(ranges)
    return _Accuracy(
        max(weights[i] * s.use_accuracy.size for i, s in members.items()),
        max(errors.values()),
        _compute_zero_size(each for each in ranges if each > least_range),
        source=max(errors, key=errors.__getitem__),
    )


def _measure_prices(members: Mapping[str, Schedule], hours: float) -> _Accuracy:
    programs = (s.optimum.program for s in members.values())
    worst = max(members, key=lambda i: members[i].price_accuracy.error)
    return _Accuracy(
        max(s.price_accuracy.size for s in members.values()) / hours,
        members[worst].price_accuracy.error / hours,
        _compute_zero_size(program.cost_scale / (program.use_scale or 1.0) / hours for program in programs),
        source=worst,
    )


def _measure_turnover(members: Mapping[str, Schedule], unused_value: float) -> _Accuracy:
    losses: dict[str | None, float] = {i: s.regret for i, s in members.items()}
    losses[None] = unused_value
    return _Accuracy(
        math.fsum(s.stake for s in members.values()),
        math.fsum(losses.values()),
        _compute_zero_size(s.optimum.program.cost_scale for s in members.values()),
        source=max(losses, key=losses.__getitem__),
    )


def _compute_zero_size(ranges: Iterable[float]) -> float:
    """Return the size up to which a quantity is zero beside the smallest of the members' ``ranges``."""
    return _ZERO_SHARE * min(filter(None, ranges), default=math.inf)
