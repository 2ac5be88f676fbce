"""Plot a sweep's metrics against its first parameter, with confidence intervals."""

import itertools
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from vicinal._show.figures import canvas
from vicinal._show.figures.bands import find_divergence_limit
from vicinal._show.figures.canvas import (
    FAINT,
    MAX_LOOKS,
    adapt_colour,
    blank_control_characters,
    choose_look,
)
from vicinal._show.figures.edits import prepare_for_edits
from vicinal._show.figures.glyphs import warn_of_missing_glyphs
from vicinal._show.figures.keys import build_legend, set_legend_label
from vicinal._show.figures.layout import (
    MARGIN,
    estimate_margins,
    fit_texts,
    label_positions,
    measure_legend,
    shift_above,
)
from vicinal._show.figures.lines import mark_zero
from vicinal._studies.sweep.options import (
    AGENT_KEY,
    COUNTS,
    FUNCTION_KEYS,
    GRAPH_KEY,
    LOST_COLUMN,
    PARTIAL_COUNTS,
    SENT_METRICS,
)
from vicinal._studies.sweep.planning.grid_values import drop_module_names
from vicinal._studies.sweep.plotting.statistics import (
    SHARE_METRIC,
    comes_from_record,
    describe_error_scale,
    describe_overheads,
    describe_recorded_agents,
)
from vicinal._studies.sweep.running.recorded_columns import FINAL_PREFIX

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from vicinal._studies.sweep.plotting.statistics import MeanEstimate, ParameterGroup

# Use a logarithmic axis if the largest value exceeds the smallest by more than this factor.
LOG_AXIS_RATIO = 20.0
_EVIDENT_LOG_RATIO = 1000.0  # such an axis has at least three powers of ten as ticks
MAX_LINES = MAX_LOOKS  # a figure says so if it leaves out further ones
_COUNT_METRICS = frozenset(
    {*COUNTS, *SENT_METRICS, *PARTIAL_COUNTS, LOST_COLUMN, "rounds_to_tolerance", "bytes_to_tolerance"}
)
_MIN_PANEL_INCHES = 1.4  # a plain choice, which leaves room for four ticks
_COVERED_FRACTION = 0.015  # of a panel's height, which is about a quarter of a marker
_MARK_ROW_INCHES = 0.1
_DIGITS_PER_INCH = 12  # about so many in the default font


def build_metric_figure(
    name: str,
    summary: Sequence[ParameterGroup],
    keys: Sequence[str],
    metrics: Sequence[str],
    interval: str,
    style: canvas.FigureStyle,
    *,
    rows: Sequence[dict[str, Any]] = (),
    labels: Mapping[str, str] | None = None,
    unit: str = "seed",
) -> Figure:
    """Plot each metric's mean against the first swept parameter, with one line for each combination of the
    other parameters.

    Args:
        name: begins the title.
        summary: the result of ``statistics.summarise_by_parameters``.
        keys: the grid's keys. If empty, each panel has a single point.
        metrics: one or more metrics, each plotted in its own panel.
        interval: the kind of confidence interval that the error bars show.
        style: the size, the scale, and whether there is a title.
        rows: the summarised runs, which tell what the metrics include.
        labels: replaces the names of some metrics.
        unit: what the title calls the rows behind each mean.
    """
    figure = canvas.create_empty_figure((style.width, style.height_factor * (1.4 + 2.0 * len(metrics))))
    sample, overheads = describe_recorded_agents(rows), describe_overheads(rows)
    x_axis = _ParameterAxis(keys[0] if keys else None, summary)
    lines = _group_into_lines(summary, keys[1:], x_axis)
    panels = figure.subplots(len(metrics), 1, sharex=True, squeeze=False)[:, 0]
    for axes, metric in zip(panels, metrics, strict=True):
        label = (labels or {}).get(metric) or _name_metric(metric, sample, overheads)
        if metric == "distance" and (divisor := describe_error_scale(rows)):
            label += f"\n({divisor})"
        _draw_panel(axes, metric, label, lines, x_axis, style.scale)
    figure.align_ylabels()
    panel_inches = estimate_margins(list(panels)).panel
    x_axis.draw(panels[-1], panel_inches, has_log_values=all(axes.get_yscale() == "log" for axes in panels))
    for axes, metric in zip(panels, metrics, strict=True):
        _enlarge_covered_points(axes, metric, lines[:MAX_LINES], x_axis)
    if style.headline:
        title = f"{name}: means over {_count_rows(summary, metrics, unit)}"
        if methods := _list_interval_methods(summary, metrics, interval):
            title += f", 95 % intervals ({'; '.join(methods)})"
        if failed := sum(group.get("failed", 0) + group.get("broken", 0) for group in summary):
            title += f"; {failed:,} of {sum(group['runs'] for group in summary):,} runs failed"
        figure.suptitle(title.replace("$", r"\$"), fontsize="medium")
    if len(lines) > MAX_LINES:
        note = f"Only the first {MAX_LINES} of {len(lines)} combinations are drawn."
        figure.supxlabel(note, x=MARGIN / figure.get_figwidth(), ha="left", size="medium")
    above = [_MARK_ROW_INCHES * len(_list_marked_lines(axes)) for axes in panels]
    if len(keys) > 1:
        above[0] += _draw_legend(panels[0], lines[:MAX_LINES], panel_inches)
    fit_texts(figure, list(panels), [_MIN_PANEL_INCHES] * len(panels), above)
    warn_of_missing_glyphs(figure)
    prepare_for_edits(figure, list(panels))
    return figure


def order_keys(keys: Sequence[str], x: str | None = None) -> list[str]:
    """Return the keys with that of the horizontal axis first. By default, agents and graphs get lines."""
    return sorted(keys, key=lambda key: (key != x, key == AGENT_KEY, key == GRAPH_KEY))


class _ParameterAxis:
    """The horizontal axis, with the values of the parameter ``key``. Without a key it has one position."""

    def __init__(self, key: str | None, summary: Sequence[ParameterGroup]) -> None:
        self._key = key
        self.lists_kinds = key in (*FUNCTION_KEYS, GRAPH_KEY)  # nothing lies between two of those
        self._values = list(dict.fromkeys(map(self._value_of, summary)))
        self._numeric = all(type(x) in (int, float) and math.isfinite(x) for x in self._values)

    def _value_of(self, group: ParameterGroup) -> Any:
        return group["parameters"][self._key] if self._key else ""

    def position_of(self, group: ParameterGroup) -> Any:
        value = self._value_of(group)
        return value if self._numeric else self._values.index(value)

    def order(self, groups: list[ParameterGroup]) -> list[ParameterGroup]:
        """Return the groups of a line in an order in which it does not turn back."""
        ascending = sorted(groups, key=self.position_of)
        return groups if groups == ascending[::-1] else ascending

    def draw(self, axes: Axes, inches: float, *, has_log_values: bool) -> None:
        """Label the axis of a panel that is about this wide."""
        values = self._values
        are_whole = all(type(value) is int for value in values)
        # Beside logarithmic values, a linear axis would bend every power of a size downwards.
        may_be_sizes = are_whole and "." not in str(self._key) and 0 < min(values) < max(values)
        if not self._numeric:
            label_positions(axes.xaxis, [blank_control_characters(str(value)) for value in values], inches)
            axes.set_xlim(-0.5, len(values) - 0.5)
        elif _needs_log_axis(values) or (may_be_sizes and has_log_values):
            axes.set_xscale("log")
            if are_whole and _have_room_for_labels(values, inches):
                axes.set_xticks(values, [f"{value:,}" for value in values])
                axes.set_xticks([], minor=True)
        elif are_whole:
            axes.locator_params(axis="x", integer=True)
        label = blank_control_characters(self._key or "all runs")
        axes.set_xlabel(f"{label} (log scale)" if axes.get_xscale() == "log" else label, parse_math=False)


def _have_room_for_labels(sizes: Sequence[int], inches: float) -> bool:
    """Return whether each of these positive numbers has room for a label on a logarithmic axis."""
    positions = sorted(map(math.log, sizes))
    smallest_gap = min(high - low for low, high in itertools.pairwise(positions))
    room = inches * smallest_gap / (positions[-1] - positions[0])
    return room * _DIGITS_PER_INCH > len(f"{max(sizes):,}")


class _Line(NamedTuple):
    """The groups of runs that differ only in the first parameter."""

    label: str
    groups: list[ParameterGroup]


def _group_into_lines(
    summary: Sequence[ParameterGroup], keys: Sequence[str], x_axis: _ParameterAxis
) -> list[_Line]:
    """Return one line for each combination of the values of ``keys``."""
    groups: dict[tuple[object, ...], list[ParameterGroup]] = {}
    for group in summary:
        groups.setdefault(tuple(group["parameters"][key] for key in keys), []).append(group)
    labels = name_combinations(keys, list(groups))
    return [
        _Line(label, x_axis.order(members)) for label, members in zip(labels, groups.values(), strict=True)
    ]


def _name_metric(metric: str, sample: str, overheads: Mapping[str, str]) -> str:
    if metric == SHARE_METRIC:
        return "share of runs\nthat passed"
    if metric.startswith(FINAL_PREFIX):
        return f"last {metric.removeprefix(FINAL_PREFIX)}\n(mean over {sample or 'agents'})"
    if sample and comes_from_record(metric):
        return f"{metric}\n({sample})"
    return f"{metric},\nincluding {overheads[metric]}" if metric in overheads else metric


def _draw_panel(
    axes: Axes, metric: str, label: str, lines: Sequence[_Line], x_axis: _ParameterAxis, scale: str
) -> None:
    estimates = [group["metrics"][metric] for line in lines[:MAX_LINES] for group in line.groups]
    means = [estimate.mean for estimate in estimates if estimate.mean is not None]
    limit = find_divergence_limit(filter(math.isfinite, means))
    bounded = [mean for mean in means if abs(mean) <= limit]
    for k, line in enumerate(lines[:MAX_LINES]):
        _draw_metric_line(axes, k, line, metric, x_axis, limit)
    if _mark_incomplete_means(axes, metric, lines[:MAX_LINES], x_axis):
        label += "\n(×, hollow: runs left out)"
    if len(bounded) < len(means):
        label += "\n(★: diverged)"
    axes.grid(axis="y", color=adapt_colour(FAINT), linewidth=0.6)
    axes.set_axisbelow(True)
    if not means:
        axes.text(0.5, 0.5, f"no run has {metric}", transform=axes.transAxes, ha="center", parse_math=False)
    elif not bounded:
        axes.set_yticks([])
    elif scale != "auto":
        axes.set_yscale(scale)
    elif any(estimate.is_share for estimate in estimates):
        axes.set_ylim(-0.05, 1.05)
    elif _needs_log_axis(bounded):
        axes.set_yscale("log")
    if axes.get_yscale() == "log":
        mark_zero(axes, [np.array(bounded)])
        label += _describe_log_axis(axes, estimates)
    axes.set_ylabel(label, parse_math=False)


def _describe_log_axis(axes: Axes, estimates: Sequence[MeanEstimate]) -> str:
    """Return the lines of a label that say what the ticks and bars of a logarithmic axis do not show."""
    bottom, top = axes.get_ylim()
    notes = "\n(log scale)" if top < _EVIDENT_LOG_RATIO * bottom else ""
    if any(estimate.low is not None and estimate.low <= 0 for estimate in estimates):
        notes += "\n(an interval includes 0)"
    return notes


def _enlarge_covered_points(axes: Axes, metric: str, lines: Sequence[_Line], x_axis: _ParameterAxis) -> None:
    """Draw a larger marker beneath each mean that those of later lines would hide."""
    low, high = axes.get_ylim()
    to_height = axes.transScale + axes.transLimits
    later: dict[Any, list[float]] = {}  # the heights at each position, from 0 to 1
    for k, line in reversed(list(enumerate(lines))):
        for group in line.groups:
            x, estimate = x_axis.position_of(group), group["metrics"][metric]
            if estimate.mean is None or not low <= estimate.mean <= high:
                continue
            height = to_height.transform((x, estimate.mean))[1]
            if covers := sum(abs(height - other) < _COVERED_FRACTION for other in later.get(x, ())):
                look = choose_look(k)
                fill = look.colour if estimate.runs == group["runs"] else adapt_colour("white")
                style: dict[str, Any] = {"marker": look.marker, "facecolors": fill, "edgecolors": look.colour}
                axes.scatter(x, estimate.mean, (7 + 2 * covers) ** 2, zorder=1.5 + k / 100, **style)
            later.setdefault(x, []).append(height)


def _mark_incomplete_means(axes: Axes, metric: str, lines: Sequence[_Line], x_axis: _ParameterAxis) -> bool:
    """Put a cross above the panel wherever some run lacks the metric. Return whether there is any."""
    has_any = any(group["metrics"][metric].runs for line in lines for group in line.groups)
    is_marked = False
    for k, line in enumerate(lines):
        incomplete = [
            x_axis.position_of(group)
            for group in line.groups
            # A metric that no run has does not apply, unless the runs failed.
            if group["metrics"][metric].runs < group["runs"]
            and (has_any or group["failed"] or group["broken"])
        ]
        if incomplete:
            _draw_marks(axes, k, incomplete, "x")
            is_marked = True
    return is_marked


def _draw_marks(axes: Axes, k: int, positions: Sequence[Any], marker: str) -> None:
    """Mark positions of the k-th line in a row above the panel. Inside it, they would read as values."""
    from matplotlib.transforms import blended_transform_factory

    label = f"_marks of line {k}"
    row = [*_list_marked_lines(axes), label].index(label) + 1
    transform = blended_transform_factory(axes.transData, shift_above(axes, row * _MARK_ROW_INCHES))
    style: dict[str, Any] = {"linestyle": "none", "markersize": 9 if marker == "*" else 6, "clip_on": False}
    style |= {"marker": marker, "color": choose_look(k).colour, "label": label}
    axes.plot(positions, [1.0] * len(positions), transform=transform, **style)


def _list_marked_lines(axes: Axes) -> list[object]:
    """Return the label of each row of marks above the panel, from the lowest."""
    return list(dict.fromkeys(line.get_label() for line in axes.lines if not line.get_clip_on()))


def _list_interval_methods(
    summary: Sequence[ParameterGroup], metrics: Sequence[str], interval: str
) -> list[str]:
    """Return the names of the kinds of interval that the panels show."""
    methods = []
    shares = {metric for metric in metrics for group in summary if group["metrics"][metric].is_share}
    if set(metrics) - shares and any(group["runs"] > 1 for group in summary):
        methods.append(interval)
    if shares:
        methods.append("Wilson for the share" if methods else "Wilson")
    return methods


def _count_rows(summary: Sequence[ParameterGroup], metrics: Sequence[str], unit: str) -> str:
    """Return the number of rows behind each mean, such as "3 to 5 seeds"."""
    max_runs = max(group["runs"] for group in summary)
    min_runs = min(group["metrics"][metric].runs or max_runs for group in summary for metric in metrics)
    count = f"{min_runs} to {max_runs}" if min_runs < max_runs else max_runs
    return f"{count} {unit}{'s' if max_runs > 1 else ''}"


def _draw_legend(axes: Axes, lines: Sequence[_Line], inches: float) -> float:
    """Put the legend above a panel that is this wide, and return its height in inches."""
    legend = build_legend(
        axes.legend,
        axes.containers,
        [line.label for line in lines],
        inches,
        loc="lower left",
        bbox_to_anchor=(0.0, 1.0),
        bbox_transform=shift_above(axes, (len(_list_marked_lines(axes)) + 0.4) * _MARK_ROW_INCHES),
        borderaxespad=0.1,
    )
    return measure_legend(legend)


def _draw_metric_line(
    axes: Axes, k: int, line: _Line, metric: str, x_axis: _ParameterAxis, limit: float
) -> None:
    """Plot one metric's means with error bars as the k-th line, and those beyond ``limit`` as stars.

    Only means of all runs are joined. The others are hollow, because they often lack the slowest runs.
    """
    floor = 0.0 if metric in _COUNT_METRICS else -math.inf  # Student's interval may reach below what can be
    x, y = [], []
    below, above = [], []
    is_complete = []
    joined = []  # for each group, its mean or NaN
    for group in line.groups:
        estimate: MeanEstimate = group["metrics"][metric]
        joined.append(math.nan)
        if estimate.mean is None:
            continue
        if abs(estimate.mean) > limit or math.isnan(estimate.mean):
            _draw_marks(axes, k, [x_axis.position_of(group)], "*")
            continue
        x.append(x_axis.position_of(group))
        y.append(estimate.mean)
        lowest = floor if estimate.mean >= floor else -math.inf  # the user may have subtracted a baseline
        below.append(estimate.mean - max(estimate.low, lowest) if estimate.low is not None else 0.0)
        above.append(estimate.high - estimate.mean if estimate.high is not None else 0.0)
        is_complete.append(estimate.runs == group["runs"])
        if is_complete[-1] and not x_axis.lists_kinds:
            joined[-1] = estimate.mean
    look = choose_look(k)
    style: dict[str, Any] = {"color": look.colour, "linewidth": 1.6, "markersize": 5.5}
    has_gaps = joined != y
    bars = axes.errorbar(
        x,
        y,
        yerr=(below, above),
        marker=look.marker,
        linestyle="none" if has_gaps else look.dashes,
        capsize=3,
        elinewidth=1.1,
        **style,
    )
    set_legend_label(bars, line.label)
    if has_gaps:
        axes.plot(list(map(x_axis.position_of, line.groups)), joined, linestyle=look.dashes, **style)
        hollow = [n for n, complete in enumerate(is_complete) if not complete]
        style |= {
            "marker": look.marker,
            "markerfacecolor": adapt_colour("white"),
            "linestyle": "none",
            "zorder": 3,
        }
        axes.plot([x[n] for n in hollow], [y[n] for n in hollow], **style)


def name_combinations(keys: Sequence[str], combinations: Sequence[tuple[object, ...]]) -> list[str]:
    """Return a short name for each combination, such as ``choco, step = 0.1``."""
    short_keys = [key.rpartition(".")[2] for key in keys]
    columns = []
    for k, key in enumerate(keys):
        values = [str(combination[k]) for combination in combinations]
        if key in FUNCTION_KEYS:
            columns.append(drop_module_names(values))
        elif key == GRAPH_KEY:
            columns.append(values)
        else:
            name = short_keys[k] if short_keys.count(short_keys[k]) == 1 else key
            columns.append([f"{name} = {value}" for value in values])
    names = [blank_control_characters(", ".join(words)) for words in zip(*columns, strict=True)]
    return names or ["all runs"]


def _needs_log_axis(values: Sequence[float]) -> bool:
    return min(values) > 0 and max(values) > LOG_AXIS_RATIO * min(values)
