"""Convergence plots: the error of a run against rounds or against the number of messages."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.runner.errors import UserError
from vicinal.runner.show.figures import series
from vicinal.runner.show.figures.canvas import (
    BLUE,
    DASHES,
    GREEN,
    GREY,
    ORANGE,
    PURPLE,
    Label,
    halo,
    label_ends,
    name_axis,
    power,
)
from vicinal.runner.show.figures.lines import draw_run
from vicinal.runner.show.figures.measures import (
    Errors,
    deviations,
    largest,
    observed_rate,
    tax_balance,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from matplotlib.axes import Axes
    from numpy.typing import NDArray

    from vicinal.interface.legend import Quantity
    from vicinal.runner.judge.result import Result
    from vicinal.runner.show.figures.run import Run

# Errors are plotted on a logarithmic axis only if the ratio of the largest to the smallest exceeds this
# value. Otherwise the axis is linear and starts at 0.
_WIDE = 100.0


@dataclass(frozen=True, slots=True)
class DistanceCurve:
    """An error curve with its label and line style."""

    errors: Errors
    text: str
    colour: str
    width: float = 1.3
    dashes: Any = "solid"


def distance(run: Run) -> Errors:
    """Return the run's error in each recorded round; the curve is empty if nothing was recorded. The error is
    measured on the quantity that the mechanism lists first, such as the allocation.

    If the quantity is itself a distance, its value is the error. If agents must agree on it (``together``),
    the error is the largest difference within a connected component. Otherwise it is the largest deviation
    from the targets, divided by the largest target if the quantity is ``relative``.
    """
    return _distance(run, run.quantities[0]) if run.quantities else Errors(np.empty(0, np.int64), np.empty(0))


def _distance(run: Run, quantity: Quantity) -> Errors:
    if quantity.read is not None or quantity.log:
        found = series.measured(run, quantity)
        if not found:
            return Errors(np.empty(0, np.int64), np.empty(0))
        off = found[0].values if quantity.log else found[0].values - found[0].targets
        scale = 1.0 if quantity.log else float(np.nanmax(np.abs(found[0].targets), initial=0.0)) or 1.0
        return Errors(found[0].rounds, largest(off) / scale)
    if quantity.together:
        rounds, values, agents = run.record.goods(quantity.name)
        return Errors(rounds, _spread(run.result, values[:, :, 0], agents))
    return deviations(run.record, quantity.name, quantity.targets, relative=quantity.relative)


def _spread(result: Result, estimates: NDArray[np.float64], agents: Sequence[str]) -> NDArray[np.float64]:
    """Return, for each round, the largest difference between the estimates of two agents in the same
    connected component.
    """
    parts = [part.agents for part in result.components] or [tuple(agents)]
    spreads = np.full((len(estimates), len(parts)), np.nan)
    for k, part in enumerate(parts):
        own = estimates[:, [n for n, agent in enumerate(agents) if agent in part]]
        known = ~np.isnan(own)
        high = np.where(known, own, -np.inf).max(axis=1, initial=-np.inf)
        low = np.where(known, own, np.inf).min(axis=1, initial=np.inf)
        spreads[:, k] = np.where(known.any(axis=1), high - low, np.nan)
    return largest(spreads)


def draw_convergence(axes: Axes, run: Run, inches: float) -> None:
    """Draw the error curves of one run and a line at its tolerance."""
    labels: list[Label] = []
    curves = list(_curves(run))
    # Let only the first non-zero error curve decide whether the y axis is logarithmic. The other curves may
    # be just rounding noise.
    _scale(axes, [curve.errors for curve in curves if (curve.errors.values > 0).any()][:1])
    for curve in curves:
        x, y = _shown(axes, curve.errors)
        if not x.size:
            continue
        axes.plot(x, y, color=curve.colour, linewidth=curve.width, linestyle=curve.dashes)
        labels.append(Label(float(x[-1]), float(y[-1]), curve.text, curve.colour))
    labels += _certified(axes, run)
    _promise(axes, run, run.first_round_after_setup)
    name_axis(
        axes, "distance from the optimum (relative)" if run.quantities[0].relative else _what(run), inches
    )
    _grid(axes)
    label_ends(axes, labels, inches)


def draw_convergence_of(axes: Axes, runs: Sequence[Run], inches: float) -> None:
    """Draw one curve per run, showing the largest error over its agents in each round."""
    every = [distance(run) for run in runs]
    _scale(axes, every)
    for k, errors in enumerate(every):
        draw_run(axes, k, *_shown(axes, errors))
    _promises(axes, runs)
    name_axis(axes, _what(runs[0]), inches)
    _grid(axes)


def draw_messages(axes: Axes, runs: Sequence[Run], inches: float) -> None:
    """Plot the largest error against the cumulative number of messages received by all agents.

    The count is exact in synchronous mode, where each link carries one message per round. In asynchronous
    mode, messages are assumed to be spread evenly over the ticks. Only the last epoch is drawn.
    """
    every = [distance(run) for run in runs]
    _scale(axes, every)
    for k, (run, errors) in enumerate(zip(runs, every, strict=True)):
        rounds, y = _shown(axes, errors)
        x = (rounds + 1) * _messages_a_round(run)
        draw_run(axes, k, x, y)
    _promises(axes, runs)
    axes.set_xlim(left=0)
    axes.xaxis.set_major_formatter(lambda value, _: f"{value:,.0f}")
    axes.set_xlabel("total messages received")
    name_axis(axes, _what(runs[0]), inches)
    _grid(axes)
    if len(runs) == 1 and x.size:
        result = runs[0].result
        sent = f"{result.messages:,} messages,\n{_bytes(result.bytes)} in total,"
        text = f"{sent}\n{result.retransmissions:,} retransmissions"
        label_ends(axes, [Label(float(x[-1]), float(y[-1]), text, BLUE)], inches)


def _scale(axes: Axes, every: Sequence[Errors]) -> None:
    """Use a logarithmic y axis if some error curve spans a wide range and has non-integer values."""
    known = [errors.values[errors.values > 0] for errors in every]
    if any(y.size and y.max() > _WIDE * y.min() and (y % 1.0).any() for y in known):
        axes.set_yscale("log")


def _shown(axes: Axes, errors: Errors) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
    """Return the rounds and values that can be plotted: positive ones on a log axis, else finite ones."""
    known = errors.values > 0 if axes.get_yscale() == "log" else np.isfinite(errors.values)
    return errors.rounds[known], errors.values[known]


def _messages_a_round(run: Run) -> float:
    if run.result.synchrony == "free":
        return run.result.messages / run.result.rounds
    there = {agent for part in run.result.components for agent in part.agents} or set(run.loaded.agents)
    graph = run.loaded.graph
    # Count a one-way link in both directions, because control messages also travel in the reverse direction.
    links = {pair for a, b in graph.edges for pair in ((a, b), (b, a))}
    return float(sum(a in there and b in there for a, b in links))


def comparable(runs: Sequence[Run]) -> None:
    """Check that the errors of these runs can share an axis.

    Raises:
        UserError: if the runs measure different kinds of error, or a run recorded none.
    """
    for run in runs:
        if not np.isfinite(distance(run).values).any():
            raise UserError(
                f"{run.label}: no convergence data was recorded; this plot needs "
                "record.every > 0 and a mechanism that records its progress towards a target"
            )
    kinds = {_what(run): run.label for run in runs}
    if len(kinds) > 1:
        (one, first), (other, second) = list(kinds.items())[:2]
        raise UserError(
            f"{first} and {second}: {one} and {other} cannot share an axis; plot these runs separately"
        )


def _curves(run: Run) -> Iterator[DistanceCurve]:
    """Yield the error curves of one run, thickest first so that overlapping curves stay visible."""
    colours, first = iter((ORANGE, PURPLE, ORANGE, GREEN)), run.quantities[0]
    rate = None
    if run.result.synchrony != "free" and first.relative and first.targets:
        rate = observed_rate(run.record, first.targets, first.name)
    text = _what(run).removesuffix(" (relative)")
    yield DistanceCurve(
        distance(run), text + (f"\nobserved × {rate:.4f} per round" if rate is not None else ""), BLUE, 3.2
    )
    for quantity in run.quantities[1:]:
        if quantity.money:
            # Plot the budget imbalance only if the taxes of all agents were recorded, in more than one round.
            if not run.partial_recording_suffix and (balance := tax_balance(run.record)).rounds.size > 1:
                yield DistanceCurve(balance, "|sum of taxes| / sum |taxes|", GREEN, 1.3, DASHES[1])
        # Plot the largest error over all agents only if all were recorded. Otherwise the true maximum could
        # be missing from the data.
        elif quantity.log and not (run.partial_recording_suffix and quantity.distance):
            text = quantity.distance or f"largest {quantity.name}\n({quantity.unit})"
            yield DistanceCurve(_distance(run, quantity), text, PURPLE, 1.3, DASHES[3])
        elif quantity.targets and quantity.distance:
            yield DistanceCurve(_distance(run, quantity), quantity.distance, next(colours, ORANGE))


def _certified(axes: Axes, run: Run) -> list[Label]:
    """Draw the error predicted by the theoretical convergence rate, and return the line's label.

    The line starts at the first positive error. The rate is the result's second eigenvalue if it has one, and
    its contraction bound otherwise.

    The bound applies per round, so nothing is drawn in asynchronous mode.
    """
    key = "second_eigenvalue" if "second_eigenvalue" in run.result.numbers else "contraction_bound"
    bound = run.result.numbers.get(key)
    errors = distance(run)
    if run.result.synchrony == "free" or not (bound and 0 < bound < 1 and (errors.values > 0).any()):
        return []
    first = int(np.argmax(errors.values > 0))
    x0, y0 = int(errors.rounds[first]), float(errors.values[first])
    x1 = max(int(errors.rounds[-1]), x0 + 1)
    y1 = y0 * bound ** (x1 - x0)
    axes.plot([x0, x1], [y0, y1], color=GREY, linewidth=1.1, linestyle=DASHES[2])
    return [Label(x1, y1, key.replace("_", " ") + f"\n× {bound:.6g} per round", GREY)]


def _promise(axes: Axes, run: Run, x: float) -> None:
    tolerance = run.result.numbers.get("tolerance")
    if not tolerance:
        # Some runs have no error tolerance to draw. Their result must either be exact or only lie within a
        # given range.
        return
    promised = run.result.numbers.get("guaranteed", True)
    word = "tolerance" if promised else "tolerance (not guaranteed)"
    axes.axhline(tolerance, color="black", linewidth=1.0, linestyle=(0, (5, 3)))
    text = f"{word} {power(tolerance)}"
    axes.annotate(
        text, (x, tolerance), xytext=(4, 3), textcoords="offset points", path_effects=[halo()], zorder=5
    )


def _promises(axes: Axes, runs: Sequence[Run]) -> None:
    """Draw a line at the runs' error tolerance. Draw nothing if their tolerances differ."""
    if len({run.result.numbers.get("tolerance") for run in runs}) == 1:
        _promise(axes, runs[0], 0)


def _what(run: Run) -> str:
    """Return the axis label for the error that ``distance`` computes."""
    if not run.quantities:
        return "nothing"
    return run.quantities[0].distance or f"largest {run.quantities[0].name} error"


def _grid(axes: Axes) -> None:
    if axes.get_yscale() != "log":
        axes.set_ylim(bottom=0.0)
    axes.grid(axis="y", color="#e6e6e6", linewidth=0.6)
    axes.set_axisbelow(True)


def _bytes(count: int) -> str:
    for unit, size in (("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if count >= size:
            return f"{count / size:.3g} {unit}"
    return f"{count} bytes"
