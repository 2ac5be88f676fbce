"""Keep each run's curves in its row of a sweep, and read them back as lines against an axis."""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import compress
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal._base.spelling import spell_option
from vicinal._functions.agent_sample import count_sample, describe_sample
from vicinal._functions.expected_answer import find_excepted_agents
from vicinal._functions.measurements import ESTIMATE
from vicinal._show.figures.bands import RunLine
from vicinal._show.figures.convergence import (
    error_axis_label,
    error_per_round,
    find_curve_tolerance,
    find_result_point,
    trace_error_line,
)
from vicinal._show.figures.horizontal_axis import (
    X_AXES,
    MissingAxis,
    explain_missing_axis,
    explain_unrecorded_axis,
    fit_world_axis,
    is_world_axis,
    place_on_axis,
    require_no_fall,
)
from vicinal._show.figures.plotted_run import PlottedRun, build_placeholder_result
from vicinal._show.figures.thinning import Thinning, find_gaps, select_extremes
from vicinal._studies.sweep.options import (
    CURVE_ENDING,
    CURVE_ERROR,
    CURVE_ERROR_IN_TIME,
    CURVE_LABEL,
    CURVE_TOLERANCE,
)
from vicinal._studies.sweep.running.recorded_columns import (
    EXTREMES_PREFIX,
    FINAL_PREFIX,
    GAPS_PREFIX,
    MAX_RECORDED_NAMES,
    PLACES_PREFIX,
    RETURNED_PREFIX,
    STEPS_PREFIX,
    UNCOUNTED_FROM,
    VALUES_PREFIX,
    is_curve_column,
    list_recorded_names,
)
from vicinal.errors import UserError
from vicinal.node.protocol._rules.world import WORLD, WORLD_PREFIX

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._results.record.measurements.costs import Costs
    from vicinal._results.record.recording.temporary_record import TemporaryRecord
    from vicinal._show.figures.plotted_run import RunEnding
    from vicinal._studies.sweep.running.cell import MetricsRow
    from vicinal.interface._run_data.record import Integers, Record, Vector
    from vicinal.topologies import LoadedScenario

# The most points of a stored curve. That is about one for each pixel, and at most 100 kB for a run.
MAX_POINTS = 1000
# The end of a name such as ``recall@0.1``, whose dot is a decimal point.
_THRESHOLD = re.compile(r"[@=<>≤≥] ?-?\d+\.\d+$")


@dataclass(frozen=True)
class _SweptRun(PlottedRun):
    """A run whose costs are in memory, and not in its directory."""

    costs: Costs | None = None
    counts_return_values = False  # the stored curves agree with ``rounds_to_tolerance``

    def read_costs(self) -> Costs | None:
        return self.costs


def require_curves(scenarios: Sequence[LoadedScenario], axes: Sequence[str], *, lockstep: bool) -> None:
    """Check, before a sweep runs, that its scenarios can have curves against these axes.

    Raises:
        UserError: if they cannot, saying how to get them.
    """
    for loaded in scenarios:
        if not loaded.spec.record.every:
            raise UserError("curves: record.every = 0 records no error; set it to 1, or omit the curves")
        for x in axes:
            if reason := explain_missing_axis(loaded, x, lockstep=lockstep):
                raise UserError(f"x {x}: {reason}")


def extract_curves(
    temporary: TemporaryRecord,
    loaded: LoadedScenario,
    result: Result | None,
    mode: str,
    warn: Callable[[str], None],
) -> MetricsRow:
    """Return the columns of the curves of a run that was recorded in ``temporary``, as JSON data.

    ``result`` is None if the run failed before its end. Columns that the run lacks are left out.
    """
    record = temporary.read_rows()
    if not len(record):
        return {}
    plotted_result = result if result is not None else build_placeholder_result("", mode, record, loaded)
    run, placed = _place_on_axes(temporary, record, loaded, plotted_result, has_ended=result is not None)
    if sample := count_sample(loaded):
        warn(describe_sample(sample))
    if not loaded._runs_function:
        return _extract_error(run, placed)
    columns = _extract_error(run, placed) if loaded._expected is not None else {}
    names = _list_scalar_names(run.record)
    excepted = find_excepted_agents(loaded) if loaded._expected is None else loaded._expected.left_out
    for name in names[:MAX_RECORDED_NAMES]:
        columns |= _extract_recorded(run, placed, name, excepted)
    if others := names[MAX_RECORDED_NAMES:]:
        warn(
            Notice(
                "doubtful-record",
                f"a sweep keeps {MAX_RECORDED_NAMES} recorded numbers, so it left out {', '.join(others)}",
            )
        )
    return columns


def _place_on_axes(
    temporary: TemporaryRecord, record: Record, loaded: LoadedScenario, result: Result, *, has_ended: bool
) -> tuple[PlottedRun, dict[str, PlottedRun]]:
    """Return a run, and that run on each axis that it has."""
    run = _SweptRun("", result, record, loaded, has_ended, temporary.folder, costs=temporary.costs)
    placed = {}
    for x in X_AXES:
        with suppress(MissingAxis):
            placed[x] = place_on_axis(run, x, temporary.step_lengths)
    return run, placed


def store_own_curves(
    temporary: TemporaryRecord,
    loaded: LoadedScenario,
    result: Result,
    curves: Mapping[str, tuple[Integers, Vector]],
) -> MetricsRow:
    """Return the columns of the curves from the user's ``metrics``, given the rounds and values of each."""
    run, placed = _place_on_axes(temporary, temporary.read_rows(), loaded, result, has_ended=True)
    columns: MetricsRow = {CURVE_ENDING: run.ending}
    for name, (rounds, values) in curves.items():
        is_finite = np.isfinite(values)
        if is_finite.any():
            columns |= _store_curve(run, placed, name, rounds[is_finite], values[is_finite])
    return columns


def describe_vectors(record: Record, loaded: LoadedScenario) -> Notice | None:
    """Return a notice of the recorded vectors that have no curve. The error is that of ``estimate``."""
    entries = set(record.names).difference(_list_scalar_names(record))
    vectors = {re.sub(r"(\.\d+)+$", "", name) for name in entries}
    if loaded._expected is not None:
        vectors.discard(ESTIMATE)
    if not (vectors and loaded._runs_function):
        return None
    text = (
        f"a curve has one number for each round, so the sweep keeps none of {', '.join(sorted(vectors))}; to "
        'draw a vector, let metrics reduce result.to_frame(of="record") to a list, or record its norm'
    )
    return Notice("unused-input", text)


def _extract_error(run: PlottedRun, placed: Mapping[str, PlottedRun]) -> MetricsRow:
    """Return the columns of the error curve. ``placed`` holds the run on each axis that it has."""
    by_round = trace_error_line(run)
    if not by_round.x.size:
        return {}
    indices = _choose_points(by_round.x.size)
    thinning = find_gaps(by_round.x.astype(np.int64), run.record.thinned_from)
    columns = {
        **_store_values(CURVE_ERROR, by_round.y, indices, thinning),
        CURVE_LABEL: error_axis_label(run),
        CURVE_TOLERANCE: find_curve_tolerance(run.result),
        CURVE_ENDING: run.ending,
    }
    returned = find_result_point(run)
    for x, on_axis in placed.items():
        if x == "seconds" and _has_separate_ticks(run):
            in_time = trace_error_line(on_axis)
            moments = _choose_points(in_time.x.size)
            columns |= _store_values(CURVE_ERROR_IN_TIME, in_time.y, moments, thinning)
            positions = in_time.x[moments]
        else:
            positions = on_axis.locate(by_round.x[indices].astype(np.int64))
        columns[f"curve.{x}"] = positions.astype(float if x in ("seconds", "steps") else np.int64).tolist()
        if returned:
            last_round, error = returned
            end = np.append(positions, on_axis.locate(np.array([last_round]))).max()
            columns[RETURNED_PREFIX + x] = [float(end), error]
    if (uncounted_from := error_per_round(run).uncounted_from) is not None:
        columns[UNCOUNTED_FROM] = [float(uncounted_from)]
    return columns


def _extract_recorded(
    run: PlottedRun, placed: Mapping[str, PlottedRun], name: str, excepted: Collection[str]
) -> MetricsRow:
    """Return the columns of one recorded number's mean over the agents that are not ``excepted``.

    An agent counts until it departs. A run that did not end has no final value.
    """
    record = run.filled_record
    rounds, values, agents = record.series(name)
    if excepted:
        is_counted = [agent not in excepted for agent in agents]
        has_value = ~np.isnan(run.record.series(name)[1][:, is_counted]).all(axis=1)
        rounds, values = rounds[has_value], values[has_value][:, is_counted]
        agents = tuple(compress(agents, is_counted))
    if not rounds.size:  # only an earlier epoch or an excepted agent has it
        return {}
    means = _average_agents(values)
    final = float(means[-1]) if run.ended else None
    if run.ended and record.departed:  # one of them may have recorded the last row
        remaining = values[-1:, [agent not in record.departed for agent in agents]]
        final = None if np.isnan(remaining).all() else float(_average_agents(remaining)[0])
    if run.ended and run.loaded._worlds and name.startswith(WORLD_PREFIX):
        # The record may lack the last step, or end before a value that is not finite.
        last = run.result.numbers[WORLD].get(name.removeprefix(WORLD_PREFIX), final)
        last = last[0] if isinstance(last, list) else last  # a vector with one entry
        final = float(last) if isinstance(last, int | float) else None
    return {
        FINAL_PREFIX + name: final,
        **_store_curve(run, placed, name, rounds, means),
        CURVE_ENDING: run.ending,
    }


def _store_curve(
    run: PlottedRun, placed: Mapping[str, PlottedRun], name: str, rounds: Integers, values: Vector
) -> MetricsRow:
    """Return the columns of a named curve's values, and of their positions on each axis."""
    indices = _choose_points(rounds.size)
    columns = _store_values(VALUES_PREFIX + name, values, indices, find_gaps(rounds, run.record.thinned_from))
    rounds = rounds[indices]
    for x, on_axis in placed.items():
        if x == "seconds" and run.clock is not None and _has_separate_ticks(run):
            positions = np.interp(rounds, *run.clock.date_rounds(run.record))
        else:
            positions = on_axis.locate_rounds(rounds, of_world=name.startswith(WORLD_PREFIX))
        columns[f"curve.{x}.{name}"] = positions.astype(
            float if x in ("seconds", "steps") else np.int64
        ).tolist()
    return columns


def _has_separate_ticks(run: PlottedRun) -> bool:
    """Return whether each agent counts its own ticks, so that equal numbers do not mean equal times."""
    return run.result.synchrony == "free" and not run.loaded._has_async_agents


def _average_agents(latest: Vector) -> Vector:
    """Return the mean of the agents' latest values in each round, given shape (rounds, agents)."""
    counts = (~np.isnan(latest)).sum(axis=1, keepdims=True)
    with np.errstate(over="ignore", invalid="ignore"):
        means: Vector = np.nanmean(latest, axis=1)
        # The sum of a diverging run can overflow although its mean does not.
        overflows = ~np.isfinite(means)
        means[overflows] = np.nan_to_num(np.nansum(latest / counts, axis=1))[overflows]
    return means


def _list_scalar_names(record: Record) -> list[str]:
    """Return the recorded names other than the entries ``x.0``, ``x.1``, ... of arrays."""
    names = set(record.names)

    def is_entry(name: str) -> bool:
        stem, _, suffix = name.rpartition(".")
        return suffix.isdecimal() and {f"{stem}.0", f"{stem}.1"} <= names and not _THRESHOLD.search(name)

    return [name for name in record.names if not is_entry(name)]


def _choose_points(count: int) -> Integers:
    """Return the indices of at most ``MAX_POINTS`` of a curve's points, including the first and the last.

    Half are spread evenly. The others favour the start, where a much shorter run is compared with it. They
    do not depend on the values, so that programs can average the curves of equally long runs.
    """
    if count <= MAX_POINTS:
        return np.arange(count)
    even = np.linspace(0, count - 1, MAX_POINTS // 2)
    early = np.geomspace(1, count - 1, MAX_POINTS // 2)
    return np.unique(np.concatenate([even, early]).round().astype(np.int64))


def _store_values(column: str, y: Vector, kept: Integers, thinning: Thinning) -> MetricsRow:
    """Return the column of a curve's ``kept`` points, and those that say what it leaves out.

    The kept points of a cycle have false beats, so figures draw the extremes between them instead.
    """
    columns = {column: y[kept].tolist()}
    if kept.size < y.size:
        extremes = select_extremes(y, kept[::2])
        columns[EXTREMES_PREFIX + column] = y[extremes].tolist()
        columns[PLACES_PREFIX + column] = np.interp(extremes, kept, np.arange(kept.size)).tolist()
    if thinning.gaps_from is not None:
        columns[GAPS_PREFIX + column] = [thinning.gaps_from]
    return columns


def read_ending(row: MetricsRow) -> RunEnding:
    """Return how the run of a sweep's row ended."""
    if row["kept"]:
        return "passed"
    return "not converged" if row.get(CURVE_ENDING) == "not converged" else "failed"


def has_curve(row: MetricsRow, name: str | None = None) -> bool:
    """Return whether a row has the curve of a recorded number, or without ``name`` that of the error."""
    return bool(row.get(CURVE_ERROR if name is None else VALUES_PREFIX + name))


def read_line(row: MetricsRow, x: str, name: str | None = None) -> RunLine:
    """Return a row's curve of a recorded number against an axis, or without ``name`` that of the error.

    It has no points if the run lacks the curve or the axis.
    """
    if is_world_axis(x):
        line = read_line(row, "steps", name)
        return replace(line, x=_read_world_axis(row, x)(line.x)) if line.x.size else line
    ending = read_ending(row)
    positions: Any = row.get(f"curve.{x}" if name is None else f"curve.{x}.{name}")
    if not positions:
        return RunLine(np.empty(0), np.empty(0), ending)
    column = _find_values_column(row, x, name)
    if places := row.get(PLACES_PREFIX + column):
        positions = np.interp(places, np.arange(len(positions)), positions)
        column = EXTREMES_PREFIX + column
    values = row[column]
    if name is None and (returned := row.get(RETURNED_PREFIX + x)):
        end, error = returned
        positions = [*positions, end]
        values = [*values, error]
    return RunLine(np.array(positions, float), np.array(values, float), ending)


def _read_world_axis(row: MetricsRow, x: str) -> Callable[[Vector], Vector]:
    """Return the map from steps to a world's number, from that number's own curve.

    Raises:
        MissingAxis: if the row lacks that curve, or the number cannot be an axis.
    """
    if not has_curve(row, x):
        names = list_recorded_names([row])
        if len(names) == MAX_RECORDED_NAMES and (x in row or row["error"] is not None):
            raise MissingAxis(
                f"no {x}, because a sweep keeps only {len(names)} recorded numbers; record fewer"
            )
        raise MissingAxis(explain_unrecorded_axis(x, names))
    require_no_fall(x, read_line(row, "steps", x).y)  # this has the extremes between the kept points
    steps = np.array(row[f"{STEPS_PREFIX}.{x}"])
    numbers = np.array(row[VALUES_PREFIX + x])
    last_step: Any = row.get(f"{WORLD_PREFIX}steps")
    return fit_world_axis(x, steps, numbers, last_step=last_step, last_number=row.get(FINAL_PREFIX + x))


def keep_curves_on_axis(rows: Sequence[MetricsRow], x: str) -> Sequence[MetricsRow]:
    """Return the rows, without the curves of the failed runs that lack ``x``, if that is a world's axis.

    Raises:
        UserError: if a run that has ended lacks it, or all do, with the reason.
    """
    if x != "steps" and not is_world_axis(x):
        return rows
    reasons = {k: _explain_missing_world_axis(row, x) for k, row in enumerate(rows) if row.get(CURVE_ENDING)}
    lacking = [k for k, reason in reasons.items() if reason]
    refused = [k for k in lacking if rows[k]["error"] is None or len(lacking) == len(reasons)]
    if refused:
        raise UserError(f"x {x}: {len(lacking)} of {len(rows)} runs have {reasons[refused[0]]}")
    return [_remove_curves(row) if k in lacking else row for k, row in enumerate(rows)]


def _explain_missing_world_axis(row: MetricsRow, x: str) -> str | None:
    """Return why the curves of a row cannot stand on ``steps`` or a world's number, or None if they can."""
    if not any(column.startswith(STEPS_PREFIX) and row[column] for column in row):
        if row.get(f"{WORLD_PREFIX}steps") is None and not any(
            map(is_world_axis, list_recorded_names([row]))
        ):
            return f"no {x}, because they have no world; use {spell_option('x', 'rounds')}"
        return f"no {x}, because sweeps before version 0.18 may lack the steps; sweep into a new directory"
    try:
        if is_world_axis(x):
            _read_world_axis(row, x)
    except MissingAxis as error:
        return str(error)
    return None


def _remove_curves(row: MetricsRow) -> MetricsRow:
    return {column: None if is_curve_column(column) else value for column, value in row.items()}


def read_thinning(row: MetricsRow, x: str, name: str | None = None) -> Thinning:
    """Return what the line of ``read_line`` leaves out."""
    column = _find_values_column(row, x, name)
    gaps = row.get(GAPS_PREFIX + column)
    return Thinning(int(gaps[0]) if gaps else None, has_ranges=bool(row.get(PLACES_PREFIX + column)))


def _find_values_column(row: MetricsRow, x: str, name: str | None) -> str:
    if name is not None:
        return VALUES_PREFIX + name
    return CURVE_ERROR_IN_TIME if x == "seconds" and row.get(CURVE_ERROR_IN_TIME) else CURVE_ERROR
