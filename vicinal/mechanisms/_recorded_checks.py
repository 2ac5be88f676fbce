"""The checks that ``vicinal check`` adds to those of a run, because they need the record or cvxpy."""

import math
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.comparison import relative_error
from vicinal.interface.checks import Check, measured

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.node.protocol.numbers import Matrix, Vector

CENTRAL_SOLVER = "central-solver"
RECORDED_TAXES = "recorded-taxes"
ANY_SUM = (-math.inf, math.inf)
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
    list_flaws: Callable[[Matrix, Vector], Iterator[str]],
    *,
    allowed_sums: tuple[float, float] = (0.0, 0.0),
) -> Iterator[Check]:
    """Yield the check that the last recorded taxes balance, if there are any.

    ``list_flaws`` gets that round's amounts and taxes by agent, and finds the errors that cancel in the sum.
    ``allowed_sums`` has the least and the largest sum that count as balanced.
    """
    if run.free or run.missing_rounds():
        return
    (_, amounts), (_, taxes) = run.complete("allocation"), run.complete("tax")
    if len(taxes) and len(amounts):
        last = taxes[-1, :, 0]
        total = math.fsum(last)
        imbalance = total - float(np.clip(total, *allowed_sums))
        error = relative_error(imbalance, float(np.abs(last).sum()), payments)
        reason = f"sum of the taxes in the last recorded round ({total:.2e}), relative to all payments"
        if allowed_sums == ANY_SUM:
            reason = "each tax in the last recorded round; their sum need not balance there"
        yield measured(RECORDED_TAXES, error, tolerance, reason, next(list_flaws(amounts[-1], last), None))
