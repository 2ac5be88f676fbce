"""Choose what the horizontal axis of curves measures: rounds, messages, bytes, seconds, steps, or a number
that a world records, such as its time.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import spell_option
from vicinal._caller.request.limits import LOCKSTEP_MIN_AGENTS
from vicinal._results.record.run_files.machines import list_unsteady_clocks
from vicinal._show.figures.canvas import is_narrow
from vicinal._show.figures.convergence import find_result_point
from vicinal._show.figures.round_axis import choose_ticks, label_start
from vicinal.errors import UserError
from vicinal.interface.suggestions import did_you_mean
from vicinal.node.protocol._rules.world import STEP_LENGTHS, WORLD, WORLD_PREFIX

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._results.record.run_files.timeline import ClockKind
    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.record import Integers, Vector
    from vicinal.node.protocol._rules.world import StepLengths
    from vicinal.topologies import LoadedScenario

X_AXES = ("rounds", "messages", "bytes", "seconds", "steps")
_LABELS = {
    "rounds": "round",
    "messages": "messages sent by all agents",
    "bytes": "bytes sent by all agents",
    "steps": "step of the world",
}


class MissingAxis(UserError):
    """Raised when a run lacks the quantity of an axis. The message says how to get it."""


def is_world_axis(x: object) -> bool:
    """Return whether an axis is a number that a world records. It relabels the steps."""
    return isinstance(x, str) and x.startswith(WORLD_PREFIX)


def parse_axes(x: str | Sequence[str] | None, option: str = "") -> tuple[str, ...]:
    """Return the axes that the user named, without duplicates. ``option`` prefixes the option's name.

    Raises:
        UserError: if one is neither in ``X_AXES`` nor a world's.
    """
    if x is None:
        return ()
    names = [str(x)] if isinstance(x, str) or not hasattr(x, "__iter__") else list(x)
    for name in names:
        if name not in X_AXES and not is_world_axis(name):
            raise UserError(
                f"{option}x {name}: expected {', '.join(X_AXES)}, or world.NAME for a number that a world "
                f"records{did_you_mean(str(name), X_AXES)}"
            )
    return tuple(dict.fromkeys("steps" if name == f"{WORLD_PREFIX}steps" else name for name in names))


def explain_missing_axis(loaded: LoadedScenario, x: str, *, lockstep: bool) -> str | None:
    """Return why a run of this scenario cannot have the axis and what to do, or None if it can."""
    if x == "seconds":
        if not lockstep:
            return None
        advice = "run it in virtual time or in processes"
        if len(loaded.agents) >= LOCKSTEP_MIN_AGENTS:
            advice += f"; from {LOCKSTEP_MIN_AGENTS:,} agents on, virtual time needs a section [faults]"
        return f"no seconds, because lockstep has no clock; {advice}"
    if x == "steps" or is_world_axis(x):
        return None if loaded._worlds else f"no {x}, because it has no world; omit {spell_option('x')}"
    if loaded._has_async_agents:
        reason = (
            "async agents have none" if x == "rounds" else "they are counted only for a protocol function"
        )
        return f"no {x}, because {reason}; use {spell_option('x', 'seconds')}"
    if x != "rounds" and loaded.spec.mechanism.name != "protocol":
        return (
            f"no {x}, because they are counted by round only for a protocol function; use "
            f"{spell_option('x', 'rounds')} or seconds, or plot one run with "
            f"{spell_option('what', 'messages')} for the messages received"
        )
    return None


def place_on_axis(run: PlottedRun, x: str, step_lengths: StepLengths | None = None) -> PlottedRun:
    """Return the run with ``locate`` mapping its record's rounds to positions on the axis ``x``.

    ``step_lengths`` are those of its world, if the run has no directory that holds them.

    Raises:
        MissingAxis: if the run lacks that quantity.
        UserError: if its file of costs or of the clock is damaged.
    """
    if reason := explain_missing_axis(run.loaded, x, lockstep=run.result.mode == "lockstep"):
        raise MissingAxis(f"{run.label}: {reason}")
    if x == "rounds":
        return run
    if x == "steps":
        return _place_by_steps(run, _find_reading_rounds(run, step_lengths))
    if is_world_axis(x):
        return _place_by_world_number(run, x)
    return _place_in_time(run) if x == "seconds" else _place_by_costs(run, x)


def _place_by_steps(run: PlottedRun, readings: Integers) -> PlottedRun:
    """Place the first readings at 0, the k-th action and its readings at k, and other rounds in between."""
    rounds = np.column_stack([readings - 1, readings]).ravel()
    steps = np.arange(readings.size).repeat(2)

    def locate(recorded: Integers) -> Vector:
        return np.asarray(np.interp(recorded, rounds, steps))

    # The record begins with round 0, so it has the first readings there, perhaps beside the first actions.
    return replace(run, locate=locate, locate_world=lambda recorded: locate(recorded - (recorded == 0)))


def _place_by_world_number(run: PlottedRun, x: str) -> PlottedRun:
    """Place each step at the value that the world has recorded for ``x``."""
    if x not in run.record.names:
        raise MissingAxis(f"{run.label}: {explain_unrecorded_axis(x, run.record.names)}")
    rounds, values, agents = run.record.series(x)
    try:
        readings = _find_reading_rounds(run)
        final = run.result.world
    except MissingAxis:  # as after a failure; the rounds of the number itself then serve as steps
        readings = rounds - (rounds == 0)
        final = {}
    in_steps = _place_by_steps(run, readings)
    try:
        relabel = fit_world_axis(
            x,
            in_steps.locate_rounds(rounds, of_world=True),
            values[:, agents.index(WORLD)],
            last_step=final.get("steps"),
            last_number=final.get(x.removeprefix(WORLD_PREFIX)),
        )
    except MissingAxis as error:
        raise MissingAxis(f"{run.label}: {error}") from None
    return replace(
        run,
        locate=lambda rounds: relabel(in_steps.locate(rounds)),
        locate_world=lambda rounds: relabel(in_steps.locate_rounds(rounds, of_world=True)),
    )


def explain_unrecorded_axis(x: str, recorded: Sequence[str]) -> str:
    """Return why a run that has recorded these names lacks the world's axis ``x``, and what to do."""
    names = [name for name in recorded if is_world_axis(name)]
    return (
        f"no {x}, because the world has recorded no single number of that name{did_you_mean(x, names)}; "
        f"expected Say(to=readings, record={{{x.removeprefix(WORLD_PREFIX)!r}: number}}) in the world"
    )


def fit_world_axis(
    x: str, steps: Vector, numbers: Vector, *, last_step: int | None, last_number: object
) -> Callable[[Vector], Vector]:
    """Return the map from steps to a world's number. It is linear between the ``steps`` that have one of the
    ``numbers``, and goes on at their mean rate for one more gap at each end.

    Args:
        last_step, last_number: those of the result, which the record may lack. A failed run has neither.
    Raises:
        MissingAxis: if the number falls, never grows, or is missing for longer at one end.
    """
    is_later = isinstance(last_number, int | float) and last_number != numbers[-1]
    if is_later and last_step and last_step > steps[-1]:
        steps = np.append(steps, last_step)
        numbers = np.append(numbers, np.array(last_number))
    require_no_fall(x, numbers)
    use_steps = f"use {spell_option('x', 'steps')}"
    if numbers[0] == numbers[-1]:
        raise MissingAxis(f"no {x}, because its only recorded value is {numbers[0]:g}; {use_steps}")
    if max(steps[0], (last_step or 0) - steps[-1]) > np.diff(steps).max():
        raise MissingAxis(
            f"no {x}, because it is recorded only from step {steps[0]:,.0f} to step {steps[-1]:,.0f}; let "
            f"the world record it from its first readings to its last, or {use_steps}"
        )
    rate = (numbers[-1] - numbers[0]) / (steps[-1] - steps[0])
    return lambda at: np.interp(at, steps, numbers) + rate * (at - np.clip(at, steps[0], steps[-1]))


def require_no_fall(x: str, numbers: Vector) -> None:
    """Raise ``MissingAxis`` if one of the values of the world's number ``x`` is below the previous one."""
    if (falls := np.flatnonzero(numbers[1:] < numbers[:-1])).size:
        before, after = numbers[falls[0] : falls[0] + 2].tolist()
        raise MissingAxis(
            f"no {x}, because it falls from {before} to {after}; expected a number that never falls, such as "
            f"a time, or {spell_option('x', 'steps')}"
        )


def _find_reading_rounds(run: PlottedRun, step_lengths: StepLengths | None = None) -> Integers:
    """Return the round in which the world measured each step. For step 0, that is round -1."""
    if step_lengths is None:
        reports = run.read_reports().values()
        step_lengths = next((report[STEP_LENGTHS] for report in reports if STEP_LENGTHS in report), None)
    if step_lengths is not None:
        lengths, counts = np.array(step_lengths, np.int64).reshape(-1, 2).T
        last_rounds: Integers = np.append(0, lengths.repeat(counts).cumsum()) - 1
        return last_rounds
    if not run.ended:
        raise MissingAxis(
            f"{run.label}: no steps, because a run stores their rounds only at its end, which this one has "
            f"not reached; use {spell_option('x', 'rounds')}, or world.NAME for a time that the world records"
        )
    # Runs before version 0.11 have not stored the lengths, but most worlds record something in each step.
    record = run.record
    is_world = np.array([agent == WORLD for agent in record.agents], bool)[record.agent]
    recorded = np.unique(record.round[is_world & (record.epoch == record.epoch.max(initial=0))])
    if recorded.size != run.result.world["steps"] + 1:
        raise MissingAxis(
            f"{run.label}: no steps, because it has not stored their rounds; a run does so "
            f"from version 0.11 on, so repeat it, or use {spell_option('x', 'rounds')}"
        )
    return np.append(-1, recorded[1:])


def _place_by_costs(run: PlottedRun, x: str) -> PlottedRun:
    costs = run.read_costs()
    if costs is None:
        raise MissingAxis(
            f"{run.label}: no {x}, because it has no costs.parquet; a run writes that file when it ends, "
            "from version 0.6 on, so repeat the run"
        )

    def locate(rounds: Integers) -> Vector:
        messages, sizes = costs.sent_until(rounds)
        return (messages if x == "messages" else sizes).astype(float)

    return replace(run, locate=locate)


def _place_in_time(run: PlottedRun) -> PlottedRun:
    clock = run.clock
    if clock is None and (agents := list_unsteady_clocks(run.directory)):
        raise MissingAxis(
            f"{run.label}: no seconds, because {agents[0]} rebooted or its clock was set; "
            f"use {spell_option('x', 'rounds')}"
        )
    if clock is None:
        raise MissingAxis(
            f"{run.label}: no seconds, because its record does not hold virtual time; a run records that "
            "from version 0.6 on, so repeat the run"
        )
    record = run.record
    if not len(record):
        return run
    if tick := clock.tick:
        return replace(run, locate=lambda samples: (samples * tick).round(6))
    if run.result.synchrony == "free":
        record, seconds = clock.resample(replace(record, _read_pieces=None))
        numbers = np.arange(seconds.size)
    else:
        numbers, seconds = clock.date_rounds(record)
        point = find_result_point(run)
        if point and point[0] > numbers[-1] and clock.kind == "virtual" and run.result.seconds:
            # As for ``seconds_to_tolerance``, the end of the run dates its result.
            numbers = np.append(numbers, point[0])
            seconds = np.append(seconds, run.result.seconds)
    return replace(run, record=record, locate=lambda rounds: np.asarray(np.interp(rounds, numbers, seconds)))


def require_common_clock(runs: Sequence[PlottedRun]) -> ClockKind:
    """Return the kind of clock of runs that all have one.

    Raises:
        UserError: if some ran in virtual and some in real time.
    """
    labels = {run.clock.kind: run.label for run in runs if run.clock is not None}
    if len(labels) > 1:
        raise UserError(
            f"{labels['virtual']} has virtual seconds and {labels['real']} real ones, which cannot share an "
            "axis; run both in the same mode, or plot them separately"
        )
    return next(iter(labels))


def format_horizontal_axis(all_axes: Sequence[Axes], x: str, clock: ClockKind = "virtual") -> None:
    """Give panels the same horizontal axis ``x``, and label it below the last one."""
    from matplotlib.ticker import EngFormatter

    start = min(0.0, *(axes.dataLim.x0 for axes in all_axes))  # initial values are in round -1
    end = max(axes.dataLim.x1 for axes in all_axes)
    limits = start, 1.02 * end if end > 0 else 1.0
    if is_world_axis(x):  # a plant's time may start anywhere
        start = min(axes.dataLim.x0 for axes in all_axes)
        limits = (start, end + 0.02 * (end - start)) if start < end else limits
    is_count = x in _LABELS
    for axes in all_axes:
        axes.set_xlim(*limits)
        choose_ticks(axes, nbins=4 if is_narrow(axes) else 8, integer=is_count)
        if x == "bytes":
            axes.xaxis.set_major_formatter(EngFormatter(unit="B"))
        elif is_count:
            axes.xaxis.set_major_formatter("{x:,.0f}")
        if x == "rounds":
            label_start(axes)
        axes.tick_params(labelbottom=axes is all_axes[-1])
    label = f"{clock} seconds" if x == "seconds" else _LABELS.get(x, x.removeprefix(WORLD_PREFIX))
    all_axes[-1].set_xlabel(label, parse_math=False)
