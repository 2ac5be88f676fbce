"""Plot a sweep's metrics against its first parameter, with confidence intervals."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.runner._show.figures.canvas import (
    DASHES,
    FAINT,
    MARKERS,
    PALETTE,
    WIDTH,
    blank_control_characters,
    figure_saved_on_exit,
)

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from vicinal.runner._sweep.statistics import MeanEstimate, ParameterGroup

# Use a logarithmic axis if the largest value exceeds the smallest by more than this factor.
LOG_AXIS_RATIO = 20.0
MAX_LINES = len(PALETTE)


def save_sweep_figure(
    name: str,
    summary: Sequence[ParameterGroup],
    keys: Sequence[str],
    metrics: Sequence[str],
    interval: str,
    path: Path,
) -> None:
    """Plot each metric's mean against the first swept parameter, with one line for each combination of the
    other parameters.

    Args:
        name: the scenario's name.
        summary: the result of ``statistics.summarise_by_parameters``.
        keys: the grid's keys. If empty, each panel has a single point.
        metrics: one or more metrics, each plotted in its own panel.
        interval: the kind of confidence interval that the error bars show.
        path: the output file, whose suffix selects the format.
    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    with figure_saved_on_exit(path, (WIDTH, 1.4 + 2.0 * len(metrics))) as figure:
        draw_metric_panels(figure, name, summary, keys, metrics, interval)


def draw_metric_panels(
    figure: Figure,
    name: str | None,
    summary: Sequence[ParameterGroup],
    keys: Sequence[str],
    metrics: Sequence[str],
    interval: str,
) -> None:
    """Draw one panel per metric on an empty figure. Add a title unless ``name`` is None."""
    first = keys[0] if keys else None
    lines: dict[tuple[object, ...], list[ParameterGroup]] = {}
    for entry in summary:
        lines.setdefault(tuple(entry["parameters"][key] for key in keys[1:]), []).append(entry)
    places: list[Any] = (
        list(dict.fromkeys(entry["parameters"][first] for entry in summary)) if first else [""]
    )
    numeric = all(isinstance(value, int | float) for value in places)
    panels = figure.subplots(len(metrics), 1, sharex=True, squeeze=False)[:, 0]
    for axes, metric in zip(panels, metrics, strict=True):
        shown = 0
        for k, (values, entries) in enumerate(list(lines.items())[:MAX_LINES]):
            shown += _draw_metric_line(
                axes, k, _label(keys[1:], values), entries, first, metric, places, numeric
            )
        axes.set_ylabel(metric)
        axes.grid(axis="y", color=FAINT, linewidth=0.6)
        axes.set_axisbelow(True)
        if not shown:
            axes.text(0.5, 0.5, f"no run has {metric}", transform=axes.transAxes, ha="center")
        elif _needs_log_axis([e["metrics"][metric] for e in summary]):
            axes.set_yscale("log")
    figure.align_ylabels()
    bottom = panels[-1]
    if numeric and min(places) > 0 and max(places) > LOG_AXIS_RATIO * min(places):
        bottom.set_xscale("log")
    if not numeric:
        bottom.set_xticks(
            range(len(places)), [blank_control_characters(str(place)) for place in places], parse_math=False
        )
        bottom.set_xlim(-0.5, len(places) - 0.5)
    bottom.set_xlabel(first or "all runs")
    runs = max(entry["runs"] for entry in summary)
    if all(isinstance(place, int) for place in places) and bottom.get_xscale() == "linear":
        bottom.locator_params(axis="x", integer=True)
    if name is not None:
        fewest = min(entry["metrics"][metric].runs or runs for entry in summary for metric in metrics)
        count = f"{fewest} to {runs}" if fewest < runs else runs
        title = f"{name}: means over {count} seed{'s' if runs > 1 else ''}, 95 % intervals ({interval})"
        figure.suptitle(title, wrap=True, fontsize="medium")
    if keys[1:]:
        longest = max(len(_label(keys[1:], values)) for values in lines)
        # Give the legend as many columns as fit, up to three. Assume that 12 characters take one inch.
        columns = min(3, max(1, int(12 * figure.get_figwidth() / (longest + 6))))
        legend = panels[0].legend(
            loc="lower left", bbox_to_anchor=(0.0, 1.0), ncols=columns, frameon=False, borderaxespad=0.1
        )
        for text in legend.get_texts():
            text.set_parse_math(False)  # a $ in a value must not start a formula
    if len(lines) > MAX_LINES:
        bottom.annotate(
            f"the first {MAX_LINES} of {len(lines)} combinations",
            (1.0, 0.0),
            xycoords="axes fraction",
            ha="right",
        )


def _draw_metric_line(
    axes: Axes,
    k: int,
    label: str,
    entries: Sequence[ParameterGroup],
    first: str | None,
    metric: str,
    places: Sequence[object],
    numeric: bool,
) -> bool:
    """Plot one metric's means with error bars as a line, and return whether the line has any points."""
    x, y, below, above = [], [], [], []
    for entry in entries:
        found: MeanEstimate = entry["metrics"][metric]
        if found.mean is None:
            continue
        place = entry["parameters"][first] if first else ""
        x.append(place if numeric and isinstance(place, int | float) else places.index(place))
        y.append(found.mean)
        below.append(found.mean - found.low if found.low is not None else 0.0)
        above.append(found.high - found.mean if found.high is not None else 0.0)
    axes.errorbar(
        x,
        y,
        yerr=(below, above),
        label=label,
        color=PALETTE[k],
        marker=MARKERS[k],
        linestyle=DASHES[k],
        linewidth=1.6,
        markersize=5.5,
        capsize=3,
        elinewidth=1.1,
    )
    return bool(x)


def _label(keys: Sequence[str], values: Sequence[object]) -> str:
    return ", ".join(f"{key.rpartition('.')[2]} = {value}" for key, value in zip(keys, values, strict=True))


def _needs_log_axis(estimates: Sequence[MeanEstimate]) -> bool:
    means = [e.mean for e in estimates if e.mean is not None]
    return bool(means) and min(means) > 0.0 and max(means) > LOG_AXIS_RATIO * min(means)
