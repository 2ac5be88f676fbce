"""Test a best response by the conditions of Karush, Kuhn and Tucker, with sums of the judge's own.

Agents and judge call the same conic solver, so a fault in it would pass a comparison. The judge therefore
takes the solver's multipliers only as a certificate. If they meet the conditions, no schedule is cheaper at
the prices, whoever computed them.
"""

import math
import sys
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._protocol.convex_program import Array, ConvexProgram

# The share of an agent's expense, or of its largest coefficient of money, that the solver may leave
# unresolved. It aims at 1e-11, but can stop short of that.
_SOLVER_NOISE = 1e-7


def find_unmet_condition(
    agent: str, program: ConvexProgram, price: Array, z: Array, multipliers: Array, allowed: float
) -> str | None:
    """Describe why the ``multipliers`` do not prove that ``z`` is a best response, or return None.

    Each sum may be off by a thousandth of its terms, or by the ``allowed`` amount of money if that is more.

    Args:
        program: the agent's normalised program.
        price: what the agent pays for a unit in each period.
        multipliers: those of the rows of ``A`` and then of ``G``, in money.
    """
    rows, bounds = np.vstack([program.A, program.G]), np.concatenate([program.b, program.h])
    multipliers = _make_admissible(program, multipliers)
    linear = program.q + price @ program.U
    money = max(np.abs(linear).max(initial=0.0), np.abs(program.P).max(initial=0.0))
    if not money:
        return None  # all schedules cost the same
    allowed = max(allowed, _SOLVER_NOISE * max(money, np.abs(linear) @ np.abs(z)))

    # Only a constraint that binds may have a multiplier. The rows of a cone count together.
    starts = _list_constraint_starts(program)
    slack_value = np.add.reduceat(multipliers * (bounds - rows @ z), starts)
    bound_value = np.add.reduceat(np.abs(multipliers) * (np.abs(rows) @ np.abs(z)), starts)
    if (error := _measure_excess(slack_value, bound_value, allowed)) is not None:
        return (
            f"the solver's best response for {agent} is not the best: it misses a bound of the device by an "
            f"amount that is worth {error:.3g}"
        )

    # For each variable, the multipliers must offset the marginal cost and the price.
    reach = np.maximum(np.abs(z), 1.0)
    net_slope = program.P @ z + linear + multipliers @ rows
    gross_slope = np.abs(program.P) @ np.abs(z) + np.abs(program.q) + np.abs(price) @ np.abs(program.U)
    if (error := _measure_excess(net_slope * reach, gross_slope * reach, allowed)) is not None:
        return (
            f"the solver's best response for {agent} is not the best: a marginal cost misses the price by an "
            f"amount that is worth {error:.3g}"
        )
    return None


def _measure_excess(errors: Array, sizes: Array, allowed: float) -> float | None:
    """Return the largest of the ``errors`` that are beyond their allowance or not a number, if any is."""
    is_within = np.abs(errors) <= np.maximum(OWN_SIZE_TOLERANCE * sizes, allowed)
    return None if is_within.all() else float(np.abs(errors[~is_within]).max())


def _list_constraint_starts(program: ConvexProgram) -> Array:
    """Return the first row of each constraint, among those of ``A`` and then of ``G``."""
    sizes = np.array([1] * (len(program.b) + program.linear_row_count) + [n for _, n in program.cones], int)
    return np.asarray(sizes.cumsum() - sizes)


def _make_admissible(program: ConvexProgram, multipliers: Array) -> Array:
    """Return the multipliers, moved into their constraints' dual cones. Only there do they prove anything."""
    moved = multipliers.copy()
    start = len(program.b) + program.linear_row_count
    moved[len(program.b) : start] = np.maximum(moved[len(program.b) : start], 0.0)
    for kind, size in program.cones:
        if kind == "second-order":
            moved[start] = max(moved[start], np.linalg.norm(moved[start + 1 : start + size]))
        else:  # the dual of the exponential cone has u < 0 and -u exp(v / u) <= e w
            u = min(moved[start], -sys.float_info.min)
            w = max(moved[start + 2], sys.float_info.min)
            v = max(moved[start + 1], u * (1.0 + math.log(w) - math.log(-u)))
            moved[start : start + size] = u, v, w
        start += size
    return moved
