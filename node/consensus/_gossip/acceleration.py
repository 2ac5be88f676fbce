"""Chebyshev acceleration of averaging, which estimates the weight matrix's second eigenvalue while it runs.

Agents average one pseudo-random probe number along with their data, and the stopping rule tells all of them
its spread. If ``rho`` bounds the eigenvalues, p steps shrink the probe by about 1 / T_p(1 / rho), with the
Chebyshev polynomial T_p. A larger eigenvalue L leaves T_p(L / rho) times as much. Agents solve this for L and
restart the recursion in the same round. A wrong estimate costs only speed.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus.metropolis import next_chebyshev_weight

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

INITIAL_EIGENVALUE = 0.5
# An eigenvalue estimate is tested by comparing predicted and observed convergence. The test is made only once
# the estimate predicts that the differences between the agents' values have shrunk by the factor
# cosh(MIN_DECAY).
MIN_DECAY = 3.0
# An eigenvalue estimate is kept if averaging achieves this fraction of the predicted convergence rate.
ACCEPTED_RATE_FRACTION = 0.7
# One update of the eigenvalue estimate divides (1 - estimate) by at most this number. This limits how fast
# the estimate approaches 1.
MAX_ESTIMATE_STEP = 16.0
# Overestimating the eigenvalue slows convergence less than underestimating it. Each new estimate is therefore
# moved towards 1, by multiplying (1 - estimate) by this factor.
GAP_SAFETY_FACTOR = 0.8
# The smallest difference between agents' values that is used to estimate the eigenvalue. Smaller differences
# are ignored because they may be rounding errors.
SPREAD_NOISE_FLOOR = 1e-12


class ChebyshevAccelerator:
    """The two-step Chebyshev recursion that accelerates averaging. ``rho`` bounds the weight matrix's second
    eigenvalue; if it is None, the bound is estimated during the run.
    """

    def __init__(self, rho: float | None, mass: Vector) -> None:
        self._adapts, self._rho = rho is None, INITIAL_EIGENVALUE if rho is None else rho
        self._before = mass
        self._omega = 1.0
        self._steps = 0
        self._first_spread = 0.0

    def extrapolate(self, current: Vector, mixed: Vector) -> Vector:
        """Take one Chebyshev step, and return the agent's next value. ``current`` is its current value, and
        ``mixed`` is the result of one Metropolis averaging step with its neighbours.
        """
        result = self._omega * (mixed - self._before) + self._before
        self._before, self._omega = current, next_chebyshev_weight(self._omega, self._rho**2, self._steps)
        self._steps += 1
        return result

    def update_eigenvalue_estimate(self, spread: float, age: int) -> None:
        """Update the estimate of the weight matrix's second eigenvalue from the observed speed of
        convergence.

        To measure that speed, the agents average random test numbers along with their data. ``spread`` is the
        range that those numbers had ``age`` rounds ago.
        """
        steps = self._steps - age
        if not steps:
            self._first_spread = spread
        if not self._adapts or min(spread, self._first_spread) < SPREAD_NOISE_FLOOR:
            return
        decay = steps * math.acosh(1.0 / self._rho)
        # Work with logarithms, using cosh(t) ~ exp(t) / 2, because cosh overflows after many steps.
        predicted, achieved = decay - math.log(2.0), math.log(self._first_spread / spread)
        if decay < MIN_DECAY or achieved >= ACCEPTED_RATE_FRACTION * predicted:
            return
        eigenvalue = self._rho * math.cosh((decay - achieved) / steps)
        self._rho = 1.0 - max(GAP_SAFETY_FACTOR * (1.0 - eigenvalue), (1.0 - self._rho) / MAX_ESTIMATE_STEP)
        self._omega, self._steps = 1.0, 0


def create_accelerator(rules: Mapping[str, Any], mass: Vector) -> ChebyshevAccelerator | None:
    """Return the recursion that starts from ``mass``, or None if the rules ask for no acceleration."""
    is_accelerated = "accelerate" in rules or rules.get("rho") is not None
    return ChebyshevAccelerator(rules.get("rho"), mass) if is_accelerated else None
