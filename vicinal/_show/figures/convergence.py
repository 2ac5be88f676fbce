"""Convergence plots: the error of a run along the horizontal axis, or against the messages received."""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, count
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import format_count
from vicinal._caller.request.notices import log_notice
from vicinal._functions.estimate_errors import ERROR_LABEL, NEVER_FINITE, EstimateComparison
from vicinal._results.record.damage import describe_missing_costs
from vicinal._show.cost_text import format_bytes
from vicinal._show.figures import series
from vicinal._show.figures.bands import RunLine, draw_bands
from vicinal._show.figures.canvas import (
    BLUE,
    DASHES,
    FAINT,
    GREEN,
    GREY,
    ORANGE,
    PURPLE,
    CurveLabel,
    adapt_colour,
    choose_look,
    format_scientific,
    label_curve_ends,
    label_y_axis,
)
from vicinal._show.figures.error_measures import (
    ErrorSeries,
    max_abs_per_row,
    max_error_per_round,
    observed_convergence_rate,
    relative_budget_imbalance,
)
from vicinal._show.figures.keys import add_to_key
from vicinal._show.figures.lines import choose_scale, draw_styled_run_line, mark_zero
from vicinal._show.figures.plotted_run import lacks_return_rounds
from vicinal._show.figures.thinning import find_gaps, has_more_on_disk, read_whole_curves
from vicinal._show.returned_agents import find_uncounted, include_return_values
from vicinal.errors import UserError
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol._measuring.long_estimate import ESTIMATE, ESTIMATE_ERROR

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from numpy.typing import NDArray

    from vicinal._results.judge.result import Result
    from vicinal._results.record.measurements.costs import Costs
    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.record import Record
    from vicinal.interface.legend import Quantity

# A pale stripe behind the curves, which are thin lines with dashes and markers.
_TOLERANCE_STYLE: dict[str, Any] = {"color": "#bbbbbb", "linewidth": 2.5, "zorder": 1.8}
_FIRST_SPARE_LOOK = 5  # the usual curves of one run have the colours of the earlier looks
_DEEPEST_FALL = 1e-30  # a predicted error ends at this factor, far below rounding, and before it underflows
# The end of the label of an error that lacks some agent which has returned.
STILL_RUNNING = " of the agents that still run"


@dataclass(frozen=True, slots=True)
class ErrorCurve:
    """An error curve with its label and line style."""

    errors: ErrorSeries
    text: str
    colour: str
    width: float = 1.3
    dashes: Any = "solid"


def error_per_round(run: PlottedRun) -> ErrorSeries:
    """Return the run's error in each recorded round; the curve is empty if nothing was recorded. The error is
    measured on the quantity that the mechanism lists first, such as the allocation.

    If the quantity is itself a distance, its value is the error. If agents must agree on it (``together``),
    the error is the largest difference within a connected component. Otherwise it is the largest deviation
    from the targets, divided by the largest target if the quantity is ``relative``.
    """
    if not run.quantities:
        return ErrorSeries(np.empty(0, np.int64), np.empty(0))
    if "error" not in run.cache:
        run.cache["error"] = _quantity_errors(run, run.quantities[0])
    return run.cache["error"]


def partial_error_per_round(run: PlottedRun) -> ErrorSeries:
    """Return the error of the estimates that have begun, in the rounds before all have, unless it stays 0."""
    error_per_round(run)  # fills the cache
    return run.cache.get("partial", ErrorSeries(np.empty(0, np.int64), np.empty(0)))


def trace_error_line(run: PlottedRun) -> RunLine:
    """Return a run's known errors, at their positions on the horizontal axis."""
    errors = error_per_round(run) if len(run.record) else ErrorSeries(np.empty(0, np.int64), np.empty(0))
    known = ~np.isnan(errors.values)
    finite = errors.values[known].clip(max=np.finfo(float).max)
    return RunLine(run.locate(errors.rounds[known]).astype(float), finite, run.ending)


def find_result_point(run: PlottedRun) -> tuple[int, float] | None:
    """Return a run's last round and the error of its result, unless its recorded errors end there.

    The record has no row for that round, because no message follows it.
    """
    errors = error_per_round(run) if len(run.record) else None
    if errors is None or not errors.rounds.size or (error := _find_error_of_result(run)) is None:
        return None
    last_round = max(int(errors.rounds[-1]), run.result.rounds - 1)
    return None if (errors.rounds[-1], errors.values[-1]) == (last_round, error) else (last_round, error)


def _find_error_of_result(run: PlottedRun) -> float | None:
    """Return the error of a run's result if it measures the same as the curve, or else None."""
    result, first = run.result, run.quantities[0]
    error = find_final_error(result)
    if run.loaded._runs_function:
        return error if first.name in (ESTIMATE, ESTIMATE_ERROR) else None
    if not is_bundled(result.family, "mechanisms"):  # a user's mechanism may mean anything by its numbers
        return None
    if first.together:
        spread: float | None = result.numbers.get("spread")
        return spread
    # Other curves count what is still missing, which is nothing once the result is exact.
    return error if first.name in (ESTIMATE, "allocation") or error == 0 else None


def trace_whole_error_line(run: PlottedRun) -> RunLine:
    """Do as ``trace_error_line``, and end at the error of the run's result."""
    line = trace_error_line(run)
    if (point := find_result_point(run)) is None:
        return line
    last_round, error = point
    return RunLine(
        np.append(line.x, run.locate(np.array([last_round]))), np.append(line.y, error), line.ending
    )


def _quantity_errors(run: PlottedRun, quantity: Quantity) -> ErrorSeries:
    if quantity.targets and run.loaded._runs_function:
        return _estimate_errors(run, quantity)
    return _measure_all_rounds(run, quantity, partial(_measure_errors, run, quantity))


def _measure_all_rounds(
    run: PlottedRun, quantity: Quantity, measure: Callable[[Record], ErrorSeries]
) -> ErrorSeries:
    """Return the errors that ``measure`` finds in a quantity, also in the rounds that a sample leaves out."""

    def tabulate(piece: Record) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
        errors = measure(piece)
        return errors.rounds, errors.values[:, None]

    sample = measure(run.record)
    thinning = find_gaps(sample.rounds, run.record.thinned_from)
    if thinning.gaps_from is None or quantity.read is not None or not has_more_on_disk(run):
        return replace(sample, thinning=thinning)
    rounds, values, thinning = read_whole_curves(run, quantity.name, sample.rounds[-1], tabulate)
    return ErrorSeries(rounds, values[:, 0], thinning)


def _measure_errors(run: PlottedRun, quantity: Quantity, record: Record) -> ErrorSeries:
    if quantity.read is not None or quantity.log:
        all_series = series.series_of_quantity(run, quantity, record)
        if not all_series:
            return ErrorSeries(np.empty(0, np.int64), np.empty(0))
        deviations = all_series[0].values if quantity.log else all_series[0].values - all_series[0].targets
        scale = 1.0 if quantity.log else float(np.nanmax(np.abs(all_series[0].targets), initial=0.0)) or 1.0
        return ErrorSeries(all_series[0].rounds, max_abs_per_row(deviations) / scale)
    if quantity.together:
        rounds, values, agents = record.goods(quantity.name)
        return ErrorSeries(rounds, _disagreement_per_round(run.result, values[:, :, 0], agents))
    errors = max_error_per_round(record, quantity.name, quantity.targets, relative=quantity.relative)
    return errors if quantity.relative else ErrorSeries(errors.rounds, errors.values / quantity.scale)


def _estimate_errors(run: PlottedRun, quantity: Quantity) -> ErrorSeries:
    """Return the error of a user's estimates. It has no value while some estimate is not yet finite."""
    never_finite = run.result.numbers.get(NEVER_FINITE, ())
    is_old = lacks_return_rounds(run.directory, run.result)
    comparison = EstimateComparison.of_result(run.result.numbers, ends_with_rows=is_old)
    if comparison is None:  # the run has no result
        comparison = EstimateComparison(quantity.name, quantity.targets, quantity.scale, never_finite)
    table = comparison.measure(run.record, sampled=not has_more_on_disk(run))
    if run.counts_return_values:
        table = include_return_values(table, run.result.numbers)
    lacking = table.rounds[find_uncounted(table).any(axis=1)]
    rounds = table.rounds
    errors = table.largest
    if errors[table.is_partial].any():
        run.cache["partial"] = ErrorSeries(rounds[table.is_partial], errors[table.is_partial])
    errors[table.is_partial] = np.nan
    if never_finite and rounds.size and run.result.numbers["error"] is not None:
        # Only the return values have a finite error.
        last_round = rounds[-1] + 1 if run.result.synchrony == "free" else run.result.rounds - 1
        rounds = np.append(rounds, last_round)
        errors = np.append(errors, run.result.numbers["error"])
    thinning = find_gaps(table.rounds, table.thinned_from)
    return ErrorSeries(rounds, errors, thinning, int(lacking[0]) if lacking.size else None)


def _disagreement_per_round(
    result: Result, estimates: NDArray[np.float64], agents: Sequence[str]
) -> NDArray[np.float64]:
    """Return, for each round, the largest difference between the estimates of two agents in the same
    connected component.
    """
    components = [component.agents for component in result.components] or [tuple(agents)]
    spreads = np.full((len(estimates), len(components)), np.nan)
    for k, component in enumerate(components):
        component_estimates = estimates[:, [n for n, agent in enumerate(agents) if agent in component]]
        known = ~np.isnan(component_estimates)
        high = np.where(known, component_estimates, -np.inf).max(axis=1, initial=-np.inf)
        low = np.where(known, component_estimates, np.inf).min(axis=1, initial=np.inf)
        spreads[:, k] = np.where(known.any(axis=1), high - low, np.nan)
    return max_abs_per_row(spreads)


def draw_convergence(
    axes: Axes, run: PlottedRun, inches: float, scale: str = "auto", *, in_rounds: bool = True
) -> None:
    """Draw the error curves of one run and a line at its tolerance, and ``in_rounds`` its predicted rate."""
    labels: list[CurveLabel] = []
    curves = list(_error_curves(run))
    # Let only the first non-zero error curve decide whether the y axis is logarithmic. The other curves may
    # be just rounding noise.
    deciding = [curve.errors for curve in curves if (curve.errors.values > 0).any()][:1]
    deciding.append(partial_error_per_round(run))
    axes.set_yscale(choose_scale([errors.values for errors in deciding], scale, are_errors=True))
    all_errors = [*(curve.errors for curve in curves), partial_error_per_round(run)]
    *points, partial_points = _plottable_points(axes, all_errors, [run])
    for curve, (rounds, y) in zip(curves, points, strict=True):
        if not rounds.size:
            continue
        x = run.locate(rounds)
        marker = "o" if x.size == 1 else None
        (line,) = axes.plot(x, y, marker=marker, color=curve.colour, lw=curve.width, linestyle=curve.dashes)
        labels.append(CurveLabel(float(x[-1]), float(y[-1]), curve.text, curve.colour, line))
    if run.loaded._runs_function:
        _draw_partial_errors(axes, run, *partial_points)
    if in_rounds:
        labels += _draw_predicted_error(axes, run)
    _draw_common_tolerance(axes, [run])
    label_y_axis(
        axes,
        "distance from the optimum (relative)" if run.quantities[0].relative else label_errors([run]),
        inches,
    )
    _draw_grid(axes)
    label_curve_ends(axes, labels, inches)


def _draw_partial_errors(
    axes: Axes, run: PlottedRun, rounds: NDArray[np.int64], y: NDArray[np.float64]
) -> None:
    """Shade the rounds before every estimate has a finite value, and draw the error of those that have."""
    errors = error_per_round(run)
    unknown = int(np.isnan(errors.values).cumprod().sum())
    if not unknown:
        return
    start, end = run.locate(errors.rounds[[0, min(unknown, errors.rounds.size - 1)]])
    axes.axvspan(start, end, color=BLUE, alpha=0.12, linewidth=0)
    add_to_key(axes, "some estimate is not yet recorded or finite", color=BLUE, alpha=0.12, linewidth=8)
    if rounds.size:
        style: dict[str, Any] = {"color": BLUE, "linewidth": 1.3, "linestyle": DASHES[1]}
        axes.plot(run.locate(rounds), y, **style)
        add_to_key(axes, "partial error", **style)


def draw_convergence_comparison(
    axes: Axes, runs: Sequence[PlottedRun], inches: float, scale: str = "auto"
) -> None:
    """Draw one curve per run, showing the largest error over its agents in each round."""
    all_errors = [_extend_to_result(run) for run in runs]
    axes.set_yscale(choose_scale([errors.values for errors in all_errors], scale, are_errors=True))
    for k, (run, (rounds, y)) in enumerate(zip(runs, _plottable_points(axes, all_errors, runs), strict=True)):
        draw_styled_run_line(axes, k, run.locate(rounds), y)
    _draw_common_tolerance(axes, runs)
    label_y_axis(axes, label_errors(runs), inches)
    _draw_grid(axes)


def draw_error_bands(
    axes: Axes,
    inches: float,
    *,
    groups: Sequence[Sequence[RunLine]],
    scale: str,
    label: str,
    tolerances: set[float | None],
) -> None:
    """Draw each group's errors as a median with a band, and a line at any common tolerance."""
    scale = choose_scale([x.y for lines in groups for x in lines], scale, are_errors=True)
    draw_bands(axes, groups, scale, "median", tolerances)
    finish_error_bands(axes, inches, label, tolerances)


def finish_error_bands(axes: Axes, inches: float, label: str, tolerances: set[float | None]) -> None:
    """Give a panel of errors its label, its grid, and a line at any common tolerance."""
    if len(tolerances) == 1:
        _draw_tolerance(axes, *tolerances)
    label_y_axis(axes, label, inches)
    _draw_grid(axes)


def draw_error_against_messages(
    axes: Axes, runs: Sequence[PlottedRun], inches: float, scale: str = "auto"
) -> None:
    """Plot the largest error against the cumulative number of messages received by all agents.

    If all runs have their costs, it counts what their protocol functions sent. Otherwise it counts one
    message per link and round, and in asynchronous mode spreads the total evenly over the ticks. Only the
    last epoch is drawn.
    """
    costs = [run_costs for run in runs if (run_costs := run.read_costs()) is not None]
    for run in runs:
        if run.directory is not None and (notice := describe_missing_costs(run.directory)):
            log_notice(notice)
    has_costs = len(costs) == len(runs)
    all_errors = [_extend_to_result(run) for run in runs]
    axes.set_yscale(choose_scale([errors.values for errors in all_errors], scale, are_errors=True))
    for k, (run, (rounds, y)) in enumerate(zip(runs, _plottable_points(axes, all_errors, runs), strict=True)):
        x = costs[k].sent_until(rounds)[0] if has_costs else (rounds + 1) * _messages_per_round(run)
        line = draw_styled_run_line(axes, k, x, y)
    _draw_common_tolerance(axes, runs)
    axes.set_xlim(left=0)
    axes.xaxis.set_major_formatter("{x:,.0f}")
    axes.set_xlabel("messages sent by all agents" if has_costs else "total messages received")
    label_y_axis(axes, label_errors(runs), inches)
    _draw_grid(axes)
    if len(runs) == 1 and x.size:
        text = _describe_traffic(runs[0].result, costs[0] if has_costs else None)
        label_curve_ends(axes, [CurveLabel(float(x[-1]), float(y[-1]), text, BLUE, line)], inches)


def _describe_traffic(result: Result, costs: Costs | None) -> str:
    if costs is not None:
        messages = format_count(int(costs.messages.sum()), "message")
        return f"{messages},\n{format_bytes(int(costs.bytes.sum()))} in total"
    if result.mode == "lockstep":  # it counts no bytes
        return format_count(result.messages, "message")
    sent = f"{format_count(result.messages, 'message')},\n{format_bytes(result.bytes)} in total,"
    return f"{sent}\n{format_count(result.retransmissions, 'retransmission')}"


def _plottable_points(
    axes: Axes, curves: Sequence[ErrorSeries], runs: Sequence[PlottedRun]
) -> list[tuple[Any, Any]]:
    """Return the rounds and values to draw of each curve of these runs."""
    points = []
    for curve in curves:
        known = np.isfinite(curve.values)
        points.append((curve.rounds[known], curve.values[known]))
    tolerances = [find_curve_tolerance(run.result) for run in runs]
    floor = mark_zero(axes, [y for _, y in points], tolerances) if axes.get_yscale() == "log" else 0.0
    return [(rounds, y.clip(floor)) for rounds, y in points]


def _messages_per_round(run: PlottedRun) -> float:
    if run.result.synchrony == "free":
        return run.result.messages / run.result.rounds
    present = {agent for component in run.result.components for agent in component.agents} or set(
        run.loaded.agents
    )
    graph = run.loaded.graph
    # Count a one-way link in both directions, because control messages also travel in the reverse direction.
    links = {pair for a, b in graph.edges for pair in ((a, b), (b, a))}
    return float(sum(a in present and b in present for a, b in links))


def require_comparable_errors(runs: Sequence[PlottedRun]) -> None:
    """Check that the errors of these runs can share an axis.

    Raises:
        UserError: if the runs measure different kinds of error, or a run recorded none.
    """
    for run in runs:
        if not np.isfinite(error_per_round(run).values).any():
            raise UserError(
                f"{run.label}: no convergence data was recorded; this plot needs "
                "record.every > 0 and a mechanism that records its progress towards a target"
            )
    kinds = {error_axis_label(run): run.label for run in runs}
    if len(kinds) > 1:
        (first_kind, first_label), (second_kind, second_label) = list(kinds.items())[:2]
        raise UserError(
            f"{first_label} and {second_label}: {explain_different_errors(first_kind, second_kind)}"
        )


def explain_different_errors(first: str, second: str) -> str:
    """Say that the errors with these labels cannot share an axis, and what to do."""
    text = f"{first} and {second} cannot share an axis; plot these runs separately"
    if ERROR_LABEL in (first, second):
        text += ", or compare your function with vicinal.averages:metropolis, :ratio or :flow"
    return text


def _error_curves(run: PlottedRun) -> Iterator[ErrorCurve]:
    """Yield the error curves of one run, thickest first so that overlapping curves stay visible."""
    spare = ((look.colour, look.dashes) for look in map(choose_look, count(_FIRST_SPARE_LOOK)))
    residual_looks = chain([(PURPLE, DASHES[3])], spare)
    error_looks = chain([(ORANGE, "solid"), (PURPLE, "solid")], spare)
    rate = _find_observed_rate(run)
    text = error_axis_label(run).removesuffix(" (relative)")
    errors = _extend_to_result(run)
    if rate is not None:
        text += f"\nobserved × {rate:.4f} per round"
        if _levels_off(errors, rate, find_curve_tolerance(run.result)):
            text += ",\nthen levels off"
    yield ErrorCurve(errors, text, BLUE, 3.2)
    for quantity in run.quantities[1:]:
        if quantity.money:
            # Plot the budget imbalance only if the taxes of all agents were recorded, in more than one round.
            # Under weak balance they need not sum to zero.
            if not run.partial_recording_suffix and run.result.numbers.get("balance") != "weak":
                balance = _measure_all_rounds(run, quantity, relative_budget_imbalance)
                if balance.rounds.size > 1:
                    yield ErrorCurve(balance, "|sum of taxes| / sum |taxes|", GREEN, 1.3, DASHES[1])
        # Plot the largest error over all agents only if all were recorded. Otherwise the true maximum could
        # be missing from the data.
        elif quantity.log and not (run.partial_recording_suffix and quantity.distance):
            text = quantity.distance or f"largest {quantity.name}\n({quantity.unit})"
            colour, dashes = next(residual_looks)
            yield ErrorCurve(_quantity_errors(run, quantity), text, colour, dashes=dashes)
        elif quantity.targets and quantity.distance:
            colour, dashes = next(error_looks)
            yield ErrorCurve(_extend_to_values(run, quantity), quantity.distance, colour, dashes=dashes)


def _levels_off(errors: ErrorSeries, rate: float, tolerance: float | None) -> bool:
    """Return whether a falling error ends above the tolerance, and gains in the last quarter of the run less
    than a tenth of the digits that its rate would give.
    """
    if not tolerance or rate >= 1 or not errors.values[-1] > tolerance:
        return False
    begin = 3 * len(errors.rounds) // 4
    rounds = errors.rounds[-1] - errors.rounds[begin]
    return bool(errors.values[-1] > np.fmax.reduce(errors.values[begin:]) * rate ** (rounds / 10))


def _extend_to_result(run: PlottedRun) -> ErrorSeries:
    """Return a run's errors, ending in the last round at the error of its result."""
    errors = error_per_round(run)
    point = find_result_point(run)
    return errors if point is None else _append_point(errors, *point)


def _extend_to_values(run: PlottedRun, quantity: Quantity) -> ErrorSeries:
    """Return the errors of a further quantity, ending in the last round at that of its final values."""
    errors = _quantity_errors(run, quantity)
    names = [name for name, x in quantity.targets.items() if len(quantity.values.get(name, ())) == len(x)]
    if not (run.ended and names and errors.rounds.size and errors.rounds[-1] < run.result.rounds - 1):
        return errors
    values = np.concatenate([quantity.values[name] for name in names])
    targets = np.concatenate([quantity.targets[name] for name in names])
    is_relative = quantity.relative or quantity.read is not None
    scale = (np.abs(targets).max() or 1.0) if is_relative else quantity.scale
    return _append_point(errors, run.result.rounds - 1, np.abs(values - targets).max() / scale)


def _append_point(errors: ErrorSeries, round_: int, error: float) -> ErrorSeries:
    return replace(errors, rounds=np.append(errors.rounds, round_), values=np.append(errors.values, error))


def find_final_error(result: Result) -> float | None:
    """Return the error of a run's outcome, or None if the mechanism has none."""
    error: float | None = result.numbers.get("allocation_error", result.numbers.get("error"))
    return error


def find_curve_tolerance(result: Result) -> float | None:
    """Return a run's tolerance in the unit of its error curve, or None if it has none.

    The errors of a market are amounts, but its tolerance is relative to ``amount_scale``.
    """
    tolerance: float | None = result.numbers.get("tolerance")
    if tolerance and result.family._extends_bundled:
        return float(tolerance * result.numbers.get("amount_scale", 1.0))
    return tolerance


def _find_observed_rate(run: PlottedRun) -> float | None:
    first = run.quantities[0]
    if run.result.synchrony == "free" or not first.targets:
        return None
    if first.relative:
        return observed_convergence_rate(run.record, first.targets, first.name)
    rate: float | None = run.result.numbers.get("observed_rate")
    return rate


def _draw_predicted_error(axes: Axes, run: PlottedRun) -> list[CurveLabel]:
    """Draw the error predicted by the theoretical convergence rate, and return the line's label.

    The line starts at the first positive error. The rate is the result's second eigenvalue if it has one, and
    its contraction bound otherwise.

    The bound applies per round, so nothing is drawn in asynchronous mode.
    """
    key = "second_eigenvalue" if "second_eigenvalue" in run.result.numbers else "contraction_bound"
    bound = run.result.numbers.get(key)
    errors = error_per_round(run)
    if run.result.synchrony == "free" or not (bound and 0 < bound < 1 and (errors.values > 0).any()):
        return []
    first = int(np.argmax(errors.values > 0))
    x0, y0 = int(errors.rounds[first]), float(errors.values[first])
    length = max(1, min(int(errors.rounds[-1]) - x0, math.ceil(math.log(_DEEPEST_FALL, bound))))
    # The line bends on other scales. It falls most at first, so its points are densest there.
    steps = np.append(0, np.geomspace(0.01, length, 200))
    x, y = x0 + steps, y0 * bound**steps
    (line,) = axes.plot(x, y, color=GREY, linewidth=1.1, linestyle=DASHES[2])
    return [CurveLabel(x[-1], y[-1], key.replace("_", " ") + f"\n× {bound:.6g} per round", GREY, line)]


def _draw_tolerance(axes: Axes, tolerance: float | None, *, guaranteed: bool = True) -> None:
    """Draw a line at the tolerance. A result that must be exact, or only lie within a range, has none."""
    if tolerance:
        label = "tolerance" if guaranteed else "tolerance (not guaranteed)"
        axes.axhline(tolerance, **_TOLERANCE_STYLE)
        add_to_key(axes, f"{label} {format_scientific(tolerance)}", **_TOLERANCE_STYLE)


def _draw_common_tolerance(axes: Axes, runs: Sequence[PlottedRun]) -> None:
    """Draw a line at the runs' error tolerance. Draw nothing if their tolerances differ."""
    tolerance, *others = {find_curve_tolerance(run.result) for run in runs}
    if not others:
        _draw_tolerance(axes, tolerance, guaranteed=runs[0].result.numbers.get("guaranteed", True))


def error_axis_label(run: PlottedRun) -> str:
    """Return the axis label for the error that ``error_per_round`` computes."""
    if not run.quantities:
        return "nothing"
    return run.quantities[0].distance or f"largest {run.quantities[0].name} error"


def label_errors(runs: Sequence[PlottedRun]) -> str:
    """Return the ``error_axis_label`` of runs, with the divisor of a function's errors, unless that is 1."""
    label = error_axis_label(runs[0])
    if any(error_per_round(run).uncounted_from is not None for run in runs):
        label += STILL_RUNNING
    scales = {run.result.numbers.get("error_scale", run.quantities[0].scale) for run in runs}
    if scales == {1.0} or not any(run.loaded._runs_function for run in runs):
        return label
    return (
        f"{label} (relative to {format_amount(scales.pop(), 4)})"
        if len(scales) == 1
        else f"{label} (relative)"
    )


def _draw_grid(axes: Axes) -> None:
    if axes.get_yscale() != "log":
        axes.set_ylim(bottom=0.0)
    axes.grid(axis="y", color=adapt_colour(FAINT), linewidth=0.6)
    axes.set_axisbelow(True)
