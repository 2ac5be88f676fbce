"""Find the errors in those prices of limits that are unique.

An agent sees only the sum of its limits' prices, in which their errors may cancel. But each direction in
which an agent could shift its use either way pins the prices along it. If these directions determine a
limit's price, it must equal the central solver's.
"""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE
from vicinal.mechanisms.convex._protocol.convex_program import Array, largest_entry

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.convex._evaluation.nearest_optimum import AgentOptimum
    from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner

# A limit binds if its room permits a price of at least this share of the largest.
_LEAST_PRICE = 1e-5
# A direction that is pinned less firmly would magnify the central solver's error over a hundred times.
_LEAST_PINNING = 1e-4
# A price is unique if no direction that is not pinned has a larger part along it.
_MOST_FREEDOM = 1e-6


def measure_unique_price_errors(
    planner: ConvexPlanner, optima: Mapping[str, AgentOptimum], found: Array, optimal: Array, gap: float
) -> Array:
    """Return each limit's absolute error in each period, or 0 unless it binds and its price is unique.

    Args:
        found, optimal: the prices of the run and of the central optimum, with a row for each limit.
        gap: the optimum's accuracy in money.
    """
    load = planner.sum_loads({i: optimum.z for i, optimum in optima.items()})
    room = np.minimum(planner.limits.upper - load, load - planner.limits.lower)
    weights = np.abs([task.coefficients for task in planner.tasks.values()]).max(axis=0)[:, None]
    is_binding = _LEAST_PRICE * largest_entry(np.abs(optimal) * weights) * room <= gap * weights
    errors: Array = np.where(is_binding, np.abs(found - optimal), 0.0)
    if (errors <= OWN_SIZE_TOLERANCE * np.abs(optimal)).all():
        return np.zeros(errors.shape)  # this spares the work below
    limits, periods = np.nonzero(is_binding & (weights > 0))
    pinning = np.zeros((len(limits), len(limits)))
    for i, optimum in optima.items():
        if optimum.program.U.any():
            shares = planner.tasks[i].coefficients[limits] / weights[limits, 0]
            shifts = shares[:, None] * optimum.free_shifts[periods]
            pinning += shifts @ shifts.T
    values, directions = np.linalg.eigh(pinning)
    is_free = np.linalg.norm(directions[:, values < _LEAST_PINNING], axis=1) > _MOST_FREEDOM
    errors[limits[is_free], periods[is_free]] = 0.0
    return errors
