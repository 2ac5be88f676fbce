"""Chebyshev acceleration that estimates the second eigenvalue while it runs.

Agents average one pseudo-random probe number along with their data, and the stopping rule tells all of them
its spread. If ``rho`` bounds the eigenvalues, p steps shrink the probe by about 1 / T_p(1 / rho), with the
Chebyshev polynomial T_p. A larger eigenvalue L leaves T_p(L / rho) times as much. Agents solve this for L and
restart the recursion in the same round. A wrong estimate costs only speed.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.node.consensus.metropolis import next_omega

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

FIRST_GUESS = 0.5
LEAST_DECAY = 3.0  # a guess is evaluated once it predicts a reduction by cosh of this
ACCEPTED = 0.7  # a guess is kept if it achieves this fraction of the predicted rate
LARGEST_STEP = 16.0  # one update shrinks 1 - rho by at most this factor
MARGIN = 0.8  # the factor on the estimated 1 - rho, because too small a rho costs more than too large a one
NOISE = 1e-12  # a smaller spread of the probe may be rounding


class Chebyshev:
    """The two-step recursion, with a given ``rho`` or, for None, an estimated one."""

    def __init__(self, rho: float | None, mass: Vector) -> None:
        self._adapts, self._rho = rho is None, FIRST_GUESS if rho is None else rho
        self._before, self._omega, self._steps, self._first_spread = mass, 1.0, 0, 0.0

    def extrapolate(self, now: Vector, mixed: Vector) -> Vector:
        """Return the next iterate, given the current one and its Metropolis average."""
        result = self._omega * (mixed - self._before) + self._before
        self._before, self._omega = now, next_omega(self._omega, self._rho**2, self._steps)
        self._steps += 1
        return result

    def observe(self, spread: float, age: int) -> None:
        """Update the estimate from the spread that the probe had ``age`` rounds ago."""
        steps = self._steps - age
        if not steps:
            self._first_spread = spread
        if not self._adapts or min(spread, self._first_spread) < NOISE:
            return
        decay = steps * math.acosh(1.0 / self._rho)
        # Work with logarithms, using cosh(t) ~ exp(t) / 2, because cosh overflows in long windows.
        predicted, achieved = decay - math.log(2.0), math.log(self._first_spread / spread)
        if decay < LEAST_DECAY or achieved >= ACCEPTED * predicted:
            return
        eigenvalue = self._rho * math.cosh((decay - achieved) / steps)
        self._rho = 1.0 - max(MARGIN * (1.0 - eigenvalue), (1.0 - self._rho) / LARGEST_STEP)
        self._omega, self._steps = 1.0, 0
