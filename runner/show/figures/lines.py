"""Line plots of a quantity against rounds: one line per agent, quantile bands, or one line per run."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING

import numpy as np

from vicinal.runner.show.figures.canvas import (
    DASHES,
    GREY,
    MARKERS,
    PALETTE,
    Label,
    label_ends,
    name_axis,
    shades,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from matplotlib.axes import Axes
    from numpy.typing import ArrayLike, NDArray

    from vicinal.runner.show.figures.series import Series

FEW = len(PALETTE)  # up to this many lines are labelled individually
MANY = 60  # Above this many lines, quantile bands are drawn instead.
# The quantiles drawn for more than MANY agents, with their labels.
SPREAD = (
    (1.0, "largest"),
    (0.9, "90th percentile"),
    (0.5, "median"),
    (0.1, "10th percentile"),
    (0.0, "smallest"),
)
_DARK, _PALE = "#08306b", "#9ecae1"
_ALIKE = 1e-3  # Lines share a label if their ends differ by less than this fraction of the largest value.
# Use a symmetric logarithmic axis if the curves peak above this multiple of their final values.
_OVERSHOOT = 10


def draw_series(axes: Axes, series: Series, inches: float) -> None:
    """Plot one quantity of one run against rounds, with labels at the ends of the lines."""
    _scale(axes, [series])
    rounds, values = series.rounds, series.values
    if series.log:
        values = np.where(values > 0, values, np.nan)  # a log axis needs positive values
    if not np.isfinite(values).any():
        axes.set_yscale("linear")
        axes.text(0.5, 0.5, "0 throughout", transform=axes.transAxes, ha="center", color=GREY)
        return
    count = len(series.names)
    labels = _spread(axes, rounds, values) if count > MANY else _each(axes, series, values)
    if (
        count > FEW
        and not series.log
        and np.ptp([label.y for label in labels]) < _ALIKE * np.nanmax(np.abs(values))
    ):
        labels = [Label(labels[0].x, labels[0].y, f"all {count} overlap", _DARK)]
    _targets(axes, series)
    name_axis(axes, series.axis, inches)
    label_ends(axes, labels, inches)


def draw_runs(axes: Axes, every: Sequence[Series], inches: float) -> None:
    """Plot one quantity for several runs, showing each run's median and range over its agents. For error
    measures and per-link quantities, show only each run's maximum.
    """
    _scale(axes, every)
    largest = every[0].log or every[0].of == "link"
    for k, series in enumerate(every):
        values = np.where(series.values > 0, series.values, np.nan) if series.log else series.values
        low, middle, high = _quantiles(values, (0.0, 0.5, 1.0))
        line = high if largest else middle
        draw_run(axes, k, series.rounds, line)
        if not largest:
            axes.fill_between(series.rounds, low, high, color=PALETTE[k % FEW], alpha=0.13, linewidth=0)
    name_axis(axes, every[0].axis, inches)


def draw_run(axes: Axes, k: int, x: ArrayLike, y: NDArray[np.float64]) -> None:
    """Draw the line of the k-th run with its own colour, dash pattern and marker."""
    axes.plot(
        x,
        y,
        label=f"run {k}",  # the legend replaces this with the run's name
        color=PALETTE[k % FEW],
        linestyle=DASHES[(k + k // FEW) % len(DASHES)],
        linewidth=1.5,
        marker=MARKERS[k % len(MARKERS)],
        markevery=(0.03 * (k % 4), 0.12),  # space markers evenly, with an offset per run
        markersize=4,
    )


def _each(axes: Axes, series: Series, values: NDArray[np.float64]) -> list[Label]:
    rounds, count = series.rounds, len(series.names)
    ends = [_end(rounds, values[:, k]) for k in range(count)]
    order = sorted(range(count), key=lambda k: (np.nan_to_num(ends[k][1]), k))
    tints = shades(count)
    labels: list[Label] = []
    for rank, k in enumerate(order):
        few = count <= FEW
        colour = PALETTE[k] if few else tints[rank]
        axes.plot(
            rounds,
            values[:, k],
            color=colour,
            linestyle=DASHES[k] if few else "solid",
            linewidth=1.4 if few else 0.8,
            alpha=1.0 if few else 0.85,
        )
        if few or rank in (0, count - 1):
            labels.append(Label(*ends[k], series.names[k], colour if few else "#333333"))
    # Drop the labels of lines that have no plotted point, such as an all-zero line on a logarithmic axis.
    labels = [label for label in labels if np.isfinite(label.y)]
    if count > FEW and len(labels) == 2:
        first, last = labels[0], labels[-1]
        labels = [
            Label(first.x, first.y, f"{first.text}\n(lowest of {count})", first.colour),
            Label(last.x, last.y, f"{last.text}\n(highest of {count})", last.colour),
        ]
    return labels


def _end(rounds: NDArray[np.int64], line: NDArray[np.float64]) -> tuple[float, float]:
    known = np.flatnonzero(~np.isnan(line))
    at = known[-1] if known.size else 0
    return float(rounds[at]), float(line[at])


def _spread(axes: Axes, rounds: NDArray[np.int64], values: NDArray[np.float64]) -> list[Label]:
    """Draw the median, the 10th to 90th percentile band and the full range. Return their labels."""
    top, upper, middle, lower, bottom = _quantiles(values, [share for share, _ in SPREAD])
    axes.fill_between(rounds, bottom, top, color=_PALE, alpha=0.45, linewidth=0)
    axes.fill_between(rounds, lower, upper, color=_PALE, linewidth=0)
    axes.plot(rounds, middle, color=_DARK, linewidth=1.6)
    for line, dashes in ((top, DASHES[2]), (bottom, DASHES[2]), (upper, DASHES[1]), (lower, DASHES[1])):
        axes.plot(rounds, line, color=_DARK, linewidth=0.7, linestyle=dashes)
    ends = (top, upper, middle, lower, bottom)
    return [Label(*_end(rounds, line), text, _DARK) for line, (_, text) in zip(ends, SPREAD, strict=True)]


def _quantiles(values: NDArray[np.float64], shares: Sequence[float]) -> NDArray[np.float64]:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", RuntimeWarning)  # a round without data is all NaN
        return np.nanquantile(values, shares, axis=1)


def _scale(axes: Axes, every: Sequence[Series]) -> None:
    if every[0].log:
        axes.set_yscale("log")
        return
    ends = [abs(y) for s in every for y in s.values[-1] if np.isfinite(y)]
    size = max(ends, default=0.0) or 1.0
    if max(float(np.nanmax(np.abs(s.values), initial=0.0)) for s in every) > _OVERSHOOT * size:
        axes.set_yscale("symlog", linthresh=size)


def shows_targets(series: Series) -> bool:
    """Return whether the plot should mark the values that its lines should converge to.

    At least one such value must be known, and at most ``MANY`` may be distinct.
    """
    return 0 < np.unique(series.targets[np.isfinite(series.targets)]).size <= MANY


def _targets(axes: Axes, series: Series) -> None:
    """Draw markers at the values that the lines should converge to. They are placed at the last round."""
    if shows_targets(series):
        wanted = np.unique(series.targets[np.isfinite(series.targets)])
        x = np.full(wanted.size, series.rounds[-1])
        axes.plot(x, wanted, ">", color="black", markersize=4, clip_on=False, zorder=4)
