"""Compute the error per round and the observed convergence rate from a run's recorded measurements."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from vicinal._show.figures.thinning import Thinning
from vicinal.interface._judging.convergence_rate import fit_convergence_rate

if TYPE_CHECKING:
    from vicinal.interface._run_data.record import Record

Vector = NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class ErrorSeries:
    """The distance from the optimum in each recorded round.

    Attributes:
        rounds: round numbers, shape (rounds,), ascending.
        values: non-negative distances, shape (rounds,); NaN where there is no data.
        thinning: what the curve leaves out.
        uncounted_from: the round from which it lacks some agent that has returned, if it does.
    """

    rounds: NDArray[np.int64]
    values: Vector
    thinning: Thinning = field(default_factory=Thinning)
    uncounted_from: int | None = None


def max_error_per_round(
    record: Record, name: str, optimal: Mapping[str, Sequence[float]], *, relative: bool = True
) -> ErrorSeries:
    """Return, for each recorded round, the largest distance of any agent's measurement from its optimal
    value, over all goods.

    Only agents with a row in that round count.

    Args:
        record: a record with the measurement ``name``, or ``name.0``, ``name.1``, ...
        name: the measurement, such as ``allocation`` or ``price``.
        optimal: agent -> target, shape (goods,). Agents without a target of that shape are ignored.
        relative: divide by max |optimum|.
    """
    rounds, values, agents = record.goods(name)
    known = [n for n, agent in enumerate(agents) if len(optimal.get(agent, ())) == values.shape[2]]
    if not known:
        return ErrorSeries(rounds, np.full(rounds.size, np.nan))
    target = np.array([optimal[agents[n]] for n in known], float)
    scale = (float(np.abs(target).max()) or 1.0) if relative else 1.0
    return ErrorSeries(rounds, max_abs_per_row(values[:, known] - target) / scale)


def observed_convergence_rate(
    record: Record, optimal_allocation: Mapping[str, Sequence[float]], name: str = "allocation"
) -> float | None:
    """Estimate the factor by which the allocation error shrank per round; see ``fit_convergence_rate``."""
    errors = max_error_per_round(record, name, optimal_allocation)
    return fit_convergence_rate(errors.rounds, errors.values)


def max_abs_per_row(deviation: Vector) -> Vector:
    """Return the largest absolute value over all axes except the first, or NaN if all entries are NaN."""
    axes = tuple(range(1, deviation.ndim))
    known = ~np.isnan(deviation)
    largest = np.where(known, np.abs(deviation), 0.0).max(axis=axes, initial=0.0)
    return np.where(known.any(axis=axes), largest, np.nan)


def relative_budget_imbalance(record: Record) -> ErrorSeries:
    """Return the budget imbalance in each round: the absolute value of the agents' total tax, divided by the
    sum of their absolute taxes.

    A round in which some agent's tax is missing gives NaN. Agents that never recorded a tax left before this
    epoch and are ignored.
    """
    rounds, taxes, _ = record.series("tax")
    taxes = taxes[:, ~np.isnan(taxes).all(axis=0)]
    with np.errstate(invalid="ignore"):
        return ErrorSeries(rounds, np.abs(taxes.sum(axis=1)) / np.abs(taxes).sum(axis=1))
