"""The planner's problem in units in which amounts, coefficients and slopes are near 1."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.network.contracts.valuations import Quadratic, _Indifferent

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.network.contracts.valuations import Valuation
    from vicinal.mechanisms.network.judging.optimum import Program
    from vicinal.node.protocol.numbers import Vector


@dataclass(frozen=True, slots=True)
class _RescaledValuation:
    """A valuation in other units. Iterates may fall slightly below 0, where v need not be defined."""

    original: Valuation
    amount: float
    price: float

    @property
    def increasing(self) -> bool:
        return self.original.increasing

    def value(self, x: float) -> float:
        return self.original.value(max(x, 0.0) * self.amount) / (self.price * self.amount)

    def slope(self, x: float) -> float:
        return self.original.slope(max(x, 0.0) * self.amount) / self.price

    def curvature(self, x: float) -> float:
        return self.original.curvature(max(x, 0.0) * self.amount) * self.amount / self.price

    def wanted(self, price: float) -> float:
        return self.original.wanted(price * self.price) / self.amount


def rescale(
    problem: Program, valuations: Mapping[str, Valuation]
) -> tuple[Program, dict[str, Valuation], float, Vector]:
    """Return the rescaled problem and valuations, the unit of amounts, and the unit of each row's price.

    Units are powers of two, so the conversion is exact. Indifferent agents are given a falling utility, which
    selects the optimum at which they get nothing.
    """
    start = {i: x for on, x in zip(problem.sharing, problem.start.tolist(), strict=True) for i in on}
    amount = _power_of_two(max(start.values()))
    price = _power_of_two(
        max(abs(valuations[i].slope(x)) + valuations[i].curvature(x) * x for i, x in start.items())
    )
    sizes = np.array([_power_of_two(size) for size in np.abs(problem.rows).max(axis=1)])
    scaled = replace(
        problem,
        rows=problem.rows / sizes[:, None],
        limits=problem.limits / sizes / amount,
        start=problem.start / amount,
    )
    utilities: dict[str, Valuation] = {
        i: Quadratic(-1e-3, -1e-3) if isinstance(v, _Indifferent) else _RescaledValuation(v, amount, price)
        for i, v in valuations.items()
    }
    return scaled, utilities, amount, price / sizes


def _power_of_two(size: float) -> float:
    return math.ldexp(0.5, math.frexp(size)[1])
