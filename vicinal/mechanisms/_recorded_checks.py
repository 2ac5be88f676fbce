"""The checks that ``vicinal check`` adds to those of a run, because they need the record or cvxpy."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.comparison import relative_error
from vicinal.interface.checks import Check, measured

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun

CENTRAL_SOLVER = "central-solver"
RECORDED_TAXES = "recorded-taxes"
# Clarabel is asked for twelve digits, and is trusted with half of them.
_SOLVER_TOLERANCE = 1e-6


def compare_central_solvers(relative_gain: float) -> Check:
    """Return the check that cvxpy finds no more welfare than the optimum by which a run is judged."""
    reason = (
        "relative gain in welfare of cvxpy and Clarabel over the optimum that efficiency is measured from"
    )
    return measured(CENTRAL_SOLVER, max(relative_gain, 0.0), _SOLVER_TOLERANCE, reason)


def check_recorded_taxes(
    run: RecordedRun,
    payments: float,
    tolerance: float,
    *,
    allows_surplus: bool = False,
    is_outcome: bool = True,
) -> Iterator[Check]:
    """Yield the check that the last recorded taxes balance, if there are any.

    If their round ``is_outcome``, each must also be the reported one, to half the digits.
    """
    if run.free or run.missing_rounds():
        return
    _, taxes = run.complete("tax")
    if len(taxes):
        total = math.fsum(taxes[-1, :, 0])
        imbalance = min(total, 0.0) if allows_surplus else total
        error = relative_error(imbalance, float(np.abs(taxes[-1]).sum()), payments)
        reason = f"sum of the taxes in the last recorded round ({total:.2e}), relative to all payments"
        reported = np.array([run.results[agent]["tax"] for agent in run.agents])
        gaps = np.abs(taxes[-1, :, 0] - reported)
        flaw = None
        largest_gap = relative_error(float(gaps.max()), float(np.abs(reported).sum()), payments)
        if is_outcome and largest_gap > math.sqrt(tolerance):
            flaw = f"agent {run.agents[gaps.argmax()]} has recorded another tax than it reports"
        yield measured(RECORDED_TAXES, error, tolerance, reason, flaw)
