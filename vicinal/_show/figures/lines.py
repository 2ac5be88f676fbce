"""Line plots of a quantity against rounds: one line per agent, quantile bands, or one line per run."""

import warnings
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import (
    DASHES,
    GREY,
    UNNAMED_RUN,
    CurveLabel,
    SeriesLook,
    adapt_colour,
    choose_look,
    dark_to_light_colours,
    label_curve_ends,
    label_y_axis,
)
from vicinal._show.figures.keys import add_to_key
from vicinal._show.outcome_text import sort_names
from vicinal.errors import UserError

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.lines import Line2D
    from numpy.typing import ArrayLike, NDArray

    from vicinal._show.figures.series import QuantitySeries

MAX_LABELLED_LINES = 10  # up to this many lines are labelled individually
MAX_INDIVIDUAL_LINES = 60  # Above this many lines, quantile bands are drawn instead.
# The quantiles drawn for more than MAX_INDIVIDUAL_LINES agents, with their labels.
BAND_QUANTILES = (
    (1.0, "largest"),
    (0.9, "90th percentile"),
    (0.5, "median"),
    (0.1, "10th percentile"),
    (0.0, "smallest"),
)
_DARK, _PALE = "#08306b", "#9ecae1"
_SHARED_LABEL_TOLERANCE = (
    1e-3  # Lines share a label if their ends differ by less than this fraction of the largest value.
)
_EARLY_FRACTION = 0.15  # A line that lacks this arbitrary part of the axis is named in the key.
_ERROR_RATIO = 100.0  # An error gets a logarithmic axis if it changes by more than this factor.
_ROUNDING_FRACTION = 1e-12  # of a panel's largest error; float64 keeps only four digits of a smaller one
_FALL_RATIO = 1000.0  # Any other curve gets one only if it ends this factor below its peak.


def draw_series(axes: Axes, series: QuantitySeries, inches: float, scale: str = "auto") -> None:
    """Plot one quantity of one run against rounds, with labels at the ends of the lines."""
    _choose_y_scale(axes, [series], scale)
    rounds, values = series.rounds, series.values
    count = len(series.names)
    labels = (
        _draw_quantile_bands(axes, rounds, values)
        if count > MAX_INDIVIDUAL_LINES
        else _draw_individual_lines(axes, series, values)
    )
    if (
        count > MAX_LABELLED_LINES
        and not series.departures
        and not _find_early_ends(rounds, [_line_end(rounds, line) for line in values.T])
        and axes.get_yscale() != "log"
        and np.ptp([label.y for label in labels]) < _SHARED_LABEL_TOLERANCE * np.nanmax(np.abs(values))
    ):
        labels = [replace(labels[0], text=f"all {count} overlap", colour=adapt_colour(_DARK))]
    _draw_target_markers(axes, series)
    label_y_axis(axes, series.axis, inches)
    label_curve_ends(axes, labels, inches)


def draw_series_comparison(
    axes: Axes, every: Sequence[QuantitySeries], inches: float, scale: str = "auto"
) -> None:
    """Plot one quantity for several runs, showing each run's median and range over its agents. For error
    measures and per-link quantities, show only each run's maximum.
    """
    _choose_y_scale(axes, every, scale)
    largest = every[0].log or every[0].of == "link"
    for k, series in enumerate(every):
        low, middle, high = _quantiles(series.values, (0.0, 0.5, 1.0))
        line = high if largest else middle
        draw_styled_run_line(axes, k, series.rounds, line).set_drawstyle(series.drawstyle)
        if not largest:
            axes.fill_between(
                series.rounds,
                low,
                high,
                color=choose_look(k).colour,
                alpha=0.13,
                linewidth=0,
                step=None if series.drawstyle == "default" else "post",
            )
    label_y_axis(axes, every[0].axis, inches)


def draw_styled_run_line(
    axes: Axes, k: int, x: ArrayLike, y: NDArray[np.float64], look: SeriesLook | None = None
) -> Line2D:
    """Draw and return the line of the k-th run, by default with its own colour, dash pattern and marker."""
    look = look or choose_look(k)
    (line,) = axes.plot(
        x,
        y,
        label=f"{UNNAMED_RUN}{k}",
        color=look.colour,
        linestyle=look.dashes,
        linewidth=1.5,
        marker=look.marker,
        markevery=(0.03 * (k % 4), 0.12),  # space markers evenly, with an offset per run
        markersize=4,
    )
    if len(y) and np.ptp(np.asarray(line.get_xdata(orig=False))) == 0:
        # A run without links spends neither bytes nor time, so it has no line. Mark where it ends.
        line.set_data(np.asarray(x)[-1:], y[-1:])
        line.set(markevery=None, markersize=7, clip_on=False, zorder=4)
    return line


def _draw_individual_lines(
    axes: Axes, series: QuantitySeries, values: NDArray[np.float64]
) -> list[CurveLabel]:
    """Draw a line for each agent, and return the labels that belong at the edge."""
    rounds, count = series.rounds, len(series.names)
    ends = [_line_end(rounds, values[:, k]) for k in range(count)]
    order = _order_by_last_value(series, ends)
    few = count <= MAX_LABELLED_LINES
    shades = dark_to_light_colours(count)
    is_whole = not (values[np.isfinite(values)] % 1.0).any()  # ids, flags and counts have nothing in between
    if is_whole and axes.get_yscale() == "linear":
        axes.locator_params(axis="y", integer=True)
    drawstyle = "steps-post" if few and is_whole else series.drawstyle
    drawn = {}
    for rank, k in enumerate(order):
        colour = choose_look(k).colour if few else shades[rank]
        (line,) = axes.plot(
            rounds[: series.dense_rows],
            values[: series.dense_rows, k],
            color=colour,
            linestyle=choose_look(k).dashes if few else "solid",
            linewidth=1.4 if few else 0.8,
            alpha=1.0 if few else 0.85,
            drawstyle=drawstyle,
        )
        drawn[k] = line
        if series.thinning.has_ranges:
            line.set(linestyle="solid", drawstyle="default")  # a swing then fills its range
        if series.dense_rows is not None:  # a line through a sample of a cycle would show false beats
            sparse = slice(series.dense_rows, None)
            axes.plot(rounds[sparse], values[sparse, k], ".", color=colour, markersize=2.5)
    return _label_lines(axes, series, ends, drawn, has_steps=drawstyle == "steps-post")


def _label_lines(
    axes: Axes,
    series: QuantitySeries,
    ends: Sequence[tuple[float, float]],
    drawn: Mapping[int, Line2D],
    *,
    has_steps: bool,
) -> list[CurveLabel]:
    """Mark the lines that end early, and return the labels of the others. ``drawn`` has the lowest first.

    A label at the edge comes with a line to it, as though the agent's values went on.
    """
    few = len(ends) <= MAX_LABELLED_LINES
    early = _find_early_ends(series.rounds, ends)
    at_edge = []
    for k, curve in drawn.items():
        colour = curve.get_color()
        name, (x, y) = series.labels[k].replace("$", r"\$"), ends[k]
        if departure := series.departures.get(series.names[k]):
            marker = "x"
            text = f"{name} {departure}" if few else departure
        elif k in early:
            marker = "o"
            text = f"last value of {name}" if few else "last value"
            if has_steps:  # the last step reaches to the next round
                x = float(series.rounds[series.rounds > x][0])
        else:
            at_edge.append(CurveLabel(x, y, name, colour if few else adapt_colour("#333333"), curve))
            continue
        axes.scatter(x, y, s=25 if departure else 16, marker=marker, color=colour, zorder=4)
        line = {"color": colour, "linestyle": choose_look(k).dashes} if few else {"color": GREY, "lw": 0}
        add_to_key(axes, text, marker=marker, markersize=5, **line)
    remaining = len(at_edge)
    if not few:
        del at_edge[1:-1]
    return _finish_labels(at_edge, len(ends), remaining)


def _find_early_ends(rounds: NDArray[np.int64], ends: Sequence[tuple[float, float]]) -> list[int]:
    """Return the indices of the lines that end so early that a pointer from the edge would look like data."""
    drawn = {k: x for k, (x, y) in enumerate(ends) if np.isfinite(y)}
    last = max(drawn.values(), default=0.0)
    return [k for k, x in drawn.items() if last - x > _EARLY_FRACTION * (last - rounds[0])]


def _order_by_last_value(series: QuantitySeries, ends: Sequence[tuple[float, float]]) -> list[int]:
    """Return the indices of the lines, from the lowest end to the highest. Names decide ties."""
    by_name = [series.names.index(name) for name in sort_names(series.names)]
    return sorted(by_name, key=lambda k: np.nan_to_num(ends[k][1]))


def _finish_labels(labels: list[CurveLabel], count: int, remaining: int) -> list[CurveLabel]:
    """Return the labels to draw. Among many lines, they name the extremes of the agents that remain."""
    labels = [label for label in labels if np.isfinite(label.y)]  # the others have no line
    if count > MAX_LABELLED_LINES and len(labels) == 2:
        first, last = labels[0], labels[-1]
        labels = [
            replace(first, text=f"{first.text}\n(lowest of {remaining})"),
            replace(last, text=f"{last.text}\n(highest of {remaining})"),
        ]
    return labels


def _line_end(rounds: NDArray[np.int64], line: NDArray[np.float64]) -> tuple[float, float]:
    known = np.flatnonzero(~np.isnan(line))
    last = known[-1] if known.size else 0
    return float(rounds[last]), float(line[last])


def _draw_quantile_bands(
    axes: Axes, rounds: NDArray[np.int64], values: NDArray[np.float64]
) -> list[CurveLabel]:
    """Draw the median, the 10th to 90th percentile band and the full range. Return their labels."""
    top, upper, middle, lower, bottom = _quantiles(values, [level for level, _ in BAND_QUANTILES])
    dark = adapt_colour(_DARK)
    pale = adapt_colour(_PALE)
    axes.fill_between(rounds, bottom, top, color=pale, alpha=0.45, linewidth=0)
    axes.fill_between(rounds, lower, upper, color=pale, linewidth=0)
    drawn = {0.5: axes.plot(rounds, middle, color=dark, linewidth=1.6)[0]}
    for level, y, dashes in ((1.0, top, 2), (0.0, bottom, 2), (0.9, upper, 1), (0.1, lower, 1)):
        (drawn[level],) = axes.plot(rounds, y, color=dark, linewidth=0.7, linestyle=DASHES[dashes])
    add_to_key(axes, "median", color=dark, linewidth=1.6)
    add_to_key(axes, "10th to 90th percentile", color=pale, linewidth=8)
    add_to_key(axes, f"range of all {values.shape[1]:,}", color=pale, alpha=0.45, linewidth=8)
    ends = (top, upper, middle, lower, bottom)
    return [
        CurveLabel(*_line_end(rounds, y), text, dark, drawn[level])
        for y, (level, text) in zip(ends, BAND_QUANTILES, strict=True)
    ][::-1]  # labels at the same height are stacked upwards


def _quantiles(values: NDArray[np.float64], levels: Sequence[float]) -> NDArray[np.float64]:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", RuntimeWarning)  # a round without data is all NaN
        return np.nanquantile(values, levels, axis=1)


def choose_scale(curves: Sequence[NDArray[np.float64]], scale: str, *, are_errors: bool = False) -> str:
    """Return the user's scale, or else "log" if an error spans decades or another curve falls by decades.

    Signed values, whole numbers and curves that start from 0 stay linear.
    """
    if scale != "auto":
        return scale
    if any((y < 0).any() for y in curves):
        return "linear"
    return "log" if any(map(_spans_decades if are_errors else _falls_by_decades, curves)) else "linear"


def _spans_decades(y: NDArray[np.float64]) -> bool:
    positive = y[y > 0]
    return bool((positive % 1.0).any() and positive.max() / _ERROR_RATIO > positive.min())


def _falls_by_decades(y: NDArray[np.float64]) -> bool:
    positive = y[y > 0]
    return bool((positive % 1.0).any() and y[0] != 0 and positive.max() / _FALL_RATIO > positive[-1])


def mark_zero(axes: Axes, curves: Sequence[NDArray[np.float64]], tolerances: Collection[Any] = ()) -> float:
    """Return the value that stands for 0 on a logarithmic axis: a decade below all others and the tolerances.

    If some curve has a 0, the axis gets a level for it. Errors come with their runs' ``tolerances``. Those
    that are mere rounding lie on that level too, unless some run has no tolerance.
    """
    from vicinal._show.figures.zero_level import place_zero_level

    positive = [y[y > 0] for y in curves if (y > 0).any()]
    smallest = min((float(y.min()) for y in positive), default=1.0)
    largest = max((float(y.max()) for y in positive), default=1.0)
    negligible = min(_ROUNDING_FRACTION * largest, min((x or 0.0 for x in tolerances), default=0.0) / 10)
    has_zero = any((y == 0).any() for y in curves)
    smallest = min([smallest, *filter(None, tolerances)])
    return place_zero_level(axes, smallest, has_zero=has_zero, negligible=negligible)


def _choose_y_scale(axes: Axes, all_series: Sequence[QuantitySeries], scale: str) -> None:
    is_signed = any((series.values < 0).any() for series in all_series)
    if scale == "log" and is_signed:
        raise UserError(
            f"scale log: {all_series[0].axis} has negative values; select other panels, or use auto"
        )
    # An epidemic starts from 0, although one agent does not.
    starts_from_zero = all(np.mean(series.values[:1] == 0) > 0.5 for series in all_series)
    if not any((series.values > 0).any() for series in all_series):
        scale = "linear"
    elif scale == "auto" and all_series[0].log:
        scale = "log"
    elif scale == "auto" and (is_signed or starts_from_zero or np.isfinite(all_series[0].targets).any()):
        scale = "linear"
    largest = [np.fmax.reduce(series.values, axis=1, initial=np.nan) for series in all_series]
    axes.set_yscale(choose_scale(largest, scale))
    if axes.get_yscale() == "log":
        mark_zero(axes, [series.values for series in all_series])


def shows_targets(series: QuantitySeries) -> bool:
    """Return whether the plot should mark the values that its lines should converge to.

    At least one such value must be known, and at most ``MAX_INDIVIDUAL_LINES`` may be distinct.
    """
    return 0 < np.unique(series.targets[np.isfinite(series.targets)]).size <= MAX_INDIVIDUAL_LINES


def _draw_target_markers(axes: Axes, series: QuantitySeries) -> None:
    """Draw markers at the values that the lines should converge to. They are placed at the last round."""
    if shows_targets(series):
        targets = np.unique(series.targets[np.isfinite(series.targets)])
        x = np.full(targets.size, series.rounds[-1])
        axes.plot(x, targets, ">", color=adapt_colour("black"), markersize=4, clip_on=False, zorder=4)
