"""Hold each agent and each shared limit against its own size, because the tolerance is relative to the whole
turnover.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.interface._coarse_answers import OWN_SIZE_TOLERANCE, describe_coarse_answer
from vicinal.mechanisms._money_tolerance import CENTRAL_ACCURACY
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
    """A quantity's size in the optimum, its error, and the error that stays quiet however small it is."""

    size: float
    error: float
    allowed: float = 0.0

    @property
    def factor(self) -> float:
        """The error as a multiple of the largest one that stays quiet."""
        quiet = max(OWN_SIZE_TOLERANCE * self.size, self.allowed)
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
            return _Accuracy(0.0, largest_entry(np.abs(error)), OWN_SIZE_TOLERANCE * program.use_scale)
        return _Accuracy(size, largest_entry(np.abs(error)), zero)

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
    planner: ConvexPlanner, schedules: Mapping[str, Schedule], price: Array, rule: str, tolerance: float
) -> Iterator[str | None]:
    """Yield for each limit a sentence if a member's use, or its load, prices or turnover are off by over a
    thousandth of their own size. ``price`` has a row for each limit, and ``rule`` has found it.
    """
    load = planner.sum_loads({i: schedule.found for i, schedule in schedules.items()})
    excess = np.abs(planner.limits.excess(load))
    unused_value = np.abs(planner.limits.monetary_value(price) - price * load)
    for k, name in enumerate(planner.limits.names):
        weights = {i: abs(w) for i in schedules if (w := planner.tasks[i].coefficients[k])}
        if not weights:
            continue
        members = {i: schedules[i] for i in weights}
        worst = max(members, key=lambda i: schedules[i].use_accuracy.factor)
        quantities = {
            f"{worst}'s use": schedules[worst].use_accuracy,
            "a use": _measure_load(members, weights, largest_entry(excess[k])),
            "a price": _measure_prices(list(members.values()), planner.hours),
            "the turnover": _measure_turnover(list(members.values()), math.fsum(unused_value[k])),
        }
        cure = _advise_tolerance(max(1.0, *(each.factor for each in quantities.values())), rule, tolerance)
        sentences = (
            describe_coarse_answer(
                f"{quantity} of the limit {name}",
                size + error,
                size,
                cure=cure,
                rounding=-1.0,
                allowed=allowed,
            )
            for quantity, (size, error, allowed) in quantities.items()
        )
        yield next(filter(None, sentences), None)


def _advise_tolerance(factor: float, rule: str, tolerance: float) -> str:
    """Return the setting that makes an error over ``factor`` times smaller.

    The errors of "newton" fall in proportion to the tolerance, but it often ends a hundred times below that.
    Those of "admm" fall with its square root, and it stalls sooner, so it is asked for no more than needed.
    """
    if rule == "newton":
        needed = max(tolerance / (100 * factor), _FINEST_NEWTON_TOLERANCE)
    else:
        needed = max(tolerance / max(100, factor * factor), CENTRAL_ACCURACY)
    return f"stopping.tolerance = 1e{math.floor(math.log10(needed))}"


def _measure_load(members: Mapping[str, Schedule], weights: Mapping[str, float], excess: float) -> _Accuracy:
    """Hold the ``excess`` over a limit, and its members' errors, against the largest use of a member."""
    return _ignore_zero(
        max(weights[i] * s.use_accuracy.size for i, s in members.items()),
        max(excess, *(weights[i] * s.use_accuracy.error for i, s in members.items())),
        (weights[i] * s.optimum.program.use_scale for i, s in members.items()),
    )


def _measure_prices(members: list[Schedule], hours: float) -> _Accuracy:
    programs = (s.optimum.program for s in members)
    return _ignore_zero(
        max(s.price_accuracy.size for s in members) / hours,
        max(s.price_accuracy.error for s in members) / hours,
        (program.cost_scale / (program.use_scale or 1.0) / hours for program in programs),
    )


def _measure_turnover(members: list[Schedule], unused_value: float) -> _Accuracy:
    return _ignore_zero(
        math.fsum(s.stake for s in members),
        math.fsum([unused_value, *(s.regret for s in members)]),
        (s.optimum.program.cost_scale for s in members),
    )


def _ignore_zero(size: float, error: float, ranges: Iterable[float]) -> _Accuracy:
    """Allow any error of a quantity that is zero beside the smallest of the members' ``ranges``."""
    is_zero = size <= _ZERO_SHARE * min(filter(None, ranges), default=math.inf)
    return _Accuracy(size, error, math.inf if is_zero else 0.0)
