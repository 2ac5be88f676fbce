"""Hold each shared limit against its own size, because the tolerance is relative to the whole turnover.

Optimal schedules and prices need not be unique, so only what is the same in all optima is compared.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._coarse_answers import describe_coarse_answer
from vicinal.mechanisms._money_tolerance import CENTRAL_ACCURACY, advise_tolerance
from vicinal.mechanisms.convex._protocol.convex_program import Array, ConvexProgram, largest_entry

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner

# A solver that is accurate to ``CENTRAL_ACCURACY`` in money may have only half as many digits of an amount.
# What is below this share of a device's range therefore counts as zero.
_ZERO_SHARE = math.sqrt(CENTRAL_ACCURACY)
# The solver stays slightly inside the constraints that bind, so one with less slack counts as binding.
_LEAST_SLACK = 1e-3


@dataclass(frozen=True)
class Schedule:
    """An agent's normalised variables in the run and in a central optimum.

    Attributes:
        price: what it pays for a unit in each period, over all its limits.
        regret: what its best response to the prices would save, in money.
    """

    program: ConvexProgram
    found: Array
    optimal: Array
    price: Array
    regret: float

    @cached_property
    def largest_use(self) -> float:
        """The agent's largest use in any period of the optimum."""
        return largest_entry(np.abs(self.program.use(self.optimal)))

    @cached_property
    def use_error(self) -> float:
        """The largest error of its use through the variables in which the cost is strictly convex."""
        square = self.program.P
        is_unique = (square.diagonal() > 0) & (np.count_nonzero(square, axis=0) == 1)
        return largest_entry(np.abs(self.program.U @ np.where(is_unique, self.found - self.optimal, 0.0)))

    @cached_property
    def price_error(self) -> float:
        """The largest distance of the agent's price from a marginal cost at the optimum. Only variables
        that no constraint holds say what the price must be.
        """
        program = self.program
        is_tight = program.h - program.G @ self.optimal < _LEAST_SLACK
        is_tight[program.linear_row_count :] = True
        reach = np.abs(program.U).sum(axis=0)
        is_free = (reach > 0) & ~program.G[is_tight].any(axis=0) & ~program.A.any(axis=0)
        slope = program.P @ self.optimal + program.q + self.price @ program.U
        return largest_entry(np.abs(slope[is_free]) / reach[is_free])

    @cached_property
    def stake(self) -> float:
        """The money that depends on the agent's choice at the optimum, which a fixed load's does not."""
        cost, flexible_use = self.program.cost(self.optimal), self.program.U @ self.optimal
        return min(abs(cost), abs(cost - self.program.r)) + float(np.abs(self.price) @ np.abs(flexible_use))


def describe_coarse_limits(
    planner: ConvexPlanner, schedules: Mapping[str, Schedule], price: Array, turnover: float, tolerance: float
) -> Iterator[str | None]:
    """Yield for each limit a sentence if its members' uses, prices or turnover are off by over a thousandth
    of their own size. ``price`` has a row for each limit.
    """
    load = planner.sum_loads({i: schedule.found for i, schedule in schedules.items()})
    excess = np.abs(planner.limits.excess(load))
    unused_value = np.abs(planner.limits.monetary_value(price) - price * load)
    for k, name in enumerate(planner.limits.names):
        members = [(abs(w), s) for i, s in schedules.items() if (w := planner.tasks[i].coefficients[k])]
        if not members:
            continue
        # Each quantity has a size, an error, and the smallest range among the members.
        uses = (
            max(weight * s.largest_use for weight, s in members),
            largest_entry(excess[k], *(weight * s.use_error for weight, s in members)),
            _smallest_positive(weight * s.program.use_scale for weight, s in members),
        )
        prices = (
            max(largest_entry(np.abs(s.price)) for _, s in members) / planner.hours,
            max(s.price_error for _, s in members) / planner.hours,
            _smallest_positive(s.program.cost_scale / (s.program.use_scale or 1.0) for _, s in members)
            / planner.hours,
        )
        money = (
            math.fsum(s.stake for _, s in members),
            math.fsum([*unused_value[k], *(s.regret for _, s in members)]),
            _smallest_positive(s.program.cost_scale for _, s in members),
        )
        # An amount may have half as many digits as the money. With nearly linear costs it has even fewer,
        # and its error falls only in proportion to the tolerance.
        shrinking = uses[0] / uses[1] if uses[0] and uses[1] else math.inf
        cure = advise_tolerance(min(1e-3 * money[0] / turnover, tolerance * shrinking), tolerance)
        sentences = (
            describe_coarse_answer(
                f"{quantity} of the limit {name}", size + error, size, cure=cure, rounding=_ZERO_SHARE * least
            )
            for quantity, (size, error, least) in {
                "a use": uses,
                "a price": prices,
                "the turnover": money,
            }.items()
        )
        yield next(filter(None, sentences), None)


def _smallest_positive(sizes: Iterable[float]) -> float:
    return min(filter(None, sizes), default=math.inf)
