"""Fit the factor by which an error changes per round."""

from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

# The convergence rate is fitted to the middle of the error curve, because rounding distorts small errors and
# the initial transient distorts large ones. These limits are fractions of the range of log(error).
_FIT_FROM = 0.15
_FIT_TO = 0.75
_FIT_POINTS = 8


def fit_convergence_rate(rounds: NDArray[np.int64], errors: NDArray[np.float64]) -> float | None:
    """Estimate the factor by which an error shrank per round.

    The estimate is a least-squares fit of log(error) against the round. It uses the consecutive rounds after
    the peak in which log(error) falls from 75 % to 15 % of its range. Earlier rounds mix several rates, and
    later ones may be limited by rounding.

    Returns:
        The rate, or None if there are fewer than eight such rounds or the error fell less than tenfold.
    """
    positive = errors > 0  # false for NaN
    times, logs = rounds[positive].astype(float), np.log(errors[positive])
    if logs.size < _FIT_POINTS:
        return None
    times, logs = times[logs.argmax() :], logs[logs.argmax() :]
    low, span = logs.min(), np.ptp(logs)
    if span < np.log(10.0):
        return None
    begin = int(np.argmax(logs <= low + _FIT_TO * span))
    end = int(np.argmax(logs <= low + _FIT_FROM * span))
    if end - begin < _FIT_POINTS:
        return None
    slope = np.polyfit(times[begin:end] - times[begin], logs[begin:end], 1)[0]
    return float(np.exp(slope))


def fit_growth_rate(rounds: NDArray[np.int64], errors: NDArray[np.float64]) -> float | None:
    """Estimate the factor by which an error grew per round, by fitting the curve backwards from its peak."""
    backwards = fit_convergence_rate(-rounds[::-1], errors[::-1])
    return 1.0 / backwards if backwards else None
