"""Keep each run's error curve in its row of a sweep, and read it back as a line against an axis."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.runner._record.parquet import read_downsampled_record
from vicinal.runner._show.figures.bands import RunLine
from vicinal.runner._show.figures.convergence import error_axis_label, trace_error_line
from vicinal.runner._show.figures.horizontal_axis import (
    X_AXES,
    MissingAxis,
    explain_missing_axis,
    place_on_axis,
)
from vicinal.runner._show.figures.plotted_run import PlottedRun, build_placeholder_result
from vicinal.runner._sweep.options import (
    CURVE_ENDING,
    CURVE_ERROR,
    CURVE_ERROR_IN_TIME,
    CURVE_LABEL,
    CURVE_TOLERANCE,
)
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from vicinal.runner._judge.result import Result
    from vicinal.runner._record.columns import Integers
    from vicinal.runner._show.figures.bands import RunEnding
    from vicinal.runner._sweep.cell import MetricsRow
    from vicinal.topologies import LoadedScenario

# The most points of a stored curve. That is about one for each pixel, and at most 60 kB for a run.
MAX_POINTS = 1000


def require_curves(scenarios: Sequence[LoadedScenario], axes: Sequence[str], *, lockstep: bool) -> None:
    """Check, before a sweep runs, that its scenarios can have error curves against these axes.

    Raises:
        UserError: if they cannot, saying how to get them.
    """
    for loaded in scenarios:
        if not loaded.spec.record.every:
            raise UserError("curves: record.every = 0 records no error; set it to 1, or omit the curves")
        is_users_function = loaded.spec.mechanism.name == "protocol" or loaded._has_async_agents
        if is_users_function and loaded._expected is None:
            raise UserError(
                f"curves: {loaded.spec.mechanism.function} has no error without mechanism.expected; set it, "
                "and record `estimate`"
            )
        for x in axes:
            if reason := explain_missing_axis(loaded, x, lockstep=lockstep):
                raise UserError(f"x {x}: {reason}")


def extract_curve(folder: Path, loaded: LoadedScenario, result: Result | None, mode: str) -> MetricsRow:
    """Return the columns of the error curve of a run that was recorded in ``folder``, as JSON data.

    ``result`` is None if the run failed before its end. Columns that the run lacks are left out.
    """
    record = read_downsampled_record(folder)
    if not len(record):
        return {}
    plotted_result = result if result is not None else build_placeholder_result("", mode, record, loaded)
    run = PlottedRun("", plotted_result, record, loaded, ended=result is not None, directory=folder)
    by_round = trace_error_line(run)
    if not by_round.x.size:
        return {}
    indices = _choose_points(by_round.x.size)
    columns = {
        CURVE_ERROR: by_round.y[indices].tolist(),
        CURVE_LABEL: error_axis_label(run),
        CURVE_TOLERANCE: plotted_result.numbers.get("tolerance"),
        CURVE_ENDING: run.ending,
    }
    for x in X_AXES:
        try:
            placed = place_on_axis(run, x)
        except MissingAxis:
            continue
        if x == "seconds" and plotted_result.synchrony == "free" and not loaded._has_async_agents:
            in_time = trace_error_line(placed)
            moments = _choose_points(in_time.x.size)
            columns[CURVE_ERROR_IN_TIME] = in_time.y[moments].tolist()
            positions = in_time.x[moments]
        else:
            positions = placed.locate(by_round.x[indices].astype(np.int64))
        columns[f"curve.{x}"] = positions.astype(float if x == "seconds" else np.int64).tolist()
    return columns


def _choose_points(count: int) -> Integers:
    """Return the indices of at most ``MAX_POINTS`` of a curve's points, including the first and the last.

    Half are spread evenly. The others favour the start, where a much shorter run is compared with it.
    """
    if count <= MAX_POINTS:
        return np.arange(count)
    even = np.linspace(0, count - 1, MAX_POINTS // 2)
    early = np.geomspace(1, count - 1, MAX_POINTS // 2)
    return np.unique(np.concatenate([even, early]).round().astype(np.int64))


def read_ending(row: MetricsRow) -> RunEnding:
    """Return how the run of a sweep's row ended."""
    if row["kept"]:
        return "passed"
    return "not converged" if row.get(CURVE_ENDING) == "not converged" else "failed"


def read_line(row: MetricsRow, x: str) -> RunLine:
    """Return the curve in a sweep's row against an axis. It has no points if the run lacks either."""
    ending = read_ending(row)
    positions = row.get(f"curve.{x}")
    if not positions:
        return RunLine(np.empty(0), np.empty(0), ending)
    errors = (row.get(CURVE_ERROR_IN_TIME) if x == "seconds" else None) or row[CURVE_ERROR]
    return RunLine(np.array(positions, float), np.array(errors, float), ending)
