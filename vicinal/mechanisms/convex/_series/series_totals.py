"""Recognise a meter's running total, and turn its readings into the energy that was used between them."""

from array import array
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import Invalid, invalid
from vicinal.mechanisms.convex._series.series_columns import MIN_TOTAL_RISES
from vicinal.mechanisms.convex._series.series_flaws import Flaw
from vicinal.mechanisms.convex._series.time_series import format_time

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal.mechanisms.convex._series.time_series import TimeSeries

# A total may be reset now and then, but it rises so many times as often as it falls.
_RISES_PER_FALL = 20


def resembles_total(series: TimeSeries) -> bool:
    """Return whether values rise like a meter's readings. The higher they begin, the fewer rises do."""
    values = np.asarray(series.values)
    changes = np.diff(values)
    rises = np.count_nonzero(changes > 0)
    if len(values) < 3 or _RISES_PER_FALL * np.count_nonzero(changes < 0) > rises:
        return False
    growth = changes.clip(0).sum()
    return bool(rises >= (1 if values[0] > 100 * growth else 3 if values[0] > growth else MIN_TOTAL_RISES))


def subtract_readings(
    key: str, series: TimeSeries, times: NDArray[np.float64]
) -> tuple[TimeSeries, list[Flaw]]:
    """Return the use between readings that were taken at ``times``, and a flaw for each reading that falls.

    Raises:
        Invalid: if there is only one reading.
    """
    uses = np.diff(series.values)
    if not uses.size:
        raise invalid(f"{key}.cumulative", f"{series.source} has one reading", "at least two")
    # After a single wrong reading, the rise back to the true total is as wrong as the fall.
    flaws = [
        Flaw(times[k], times[min(k + 2, len(uses))], partial(_explain_fall, key, series, k, times[k + 1]))
        for k in np.flatnonzero(uses < 0).tolist()
    ]
    used = replace(series, edges=array("d", times.tobytes()), values=array("d", uses.tobytes()), gaps=())
    return used, flaws


def _explain_fall(key: str, series: TimeSeries, index: int, time: float) -> Invalid:
    before, after = series.values[index : index + 2]
    got = f"{series.source}: the total falls from {before:.12g} to {after:.12g}"
    expected = "readings that never fall, because cumulative is true; correct or remove that row"
    return invalid(key, f"{got} at {format_time(time, series.zone)}", expected)
