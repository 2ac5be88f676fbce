"""Plot a sweep's metrics against its first parameter, with confidence intervals."""

import itertools
import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures import canvas
from vicinal._show.figures.bands import find_divergence_limit
from vicinal._show.figures.canvas import FAINT, adapt_colour, blank_control_characters
from vicinal._show.figures.keys import set_legend_label
from vicinal._show.figures.layout import estimate_margins, label_positions, measure_legend, shift_above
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
from vicinal._studies.sweep.plotting.panel_grid import (
    DEFAULT_ARRANGEMENT,
    PanelGrid,
    draw_legend,
    list_legend_groups,
)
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
    from matplotlib.legend import Legend

    from vicinal._studies.sweep.plotting.key_roles import KeyLayout, Series
    from vicinal._studies.sweep.plotting.panel_grid import Arrangement, LegendGroup
    from vicinal._studies.sweep.plotting.statistics import MeanEstimate, ParameterGroup

# Use a logarithmic axis if the largest value exceeds the smallest by more than this factor.
LOG_AXIS_RATIO = 20.0
_EVIDENT_LOG_RATIO = 1000.0  # such an axis has at least three powers of ten as ticks
_COUNT_METRICS = frozenset(
    {*COUNTS, *SENT_METRICS, *PARTIAL_COUNTS, LOST_COLUMN, "rounds_to_tolerance", "bytes_to_tolerance"}
)
_MIN_PANEL_INCHES = 1.4  # arbitrary; it leaves room for four ticks
_COVERED_FRACTION = 0.015  # of a panel's height, which is about a quarter of a marker
_MARK_ROW_INCHES = 0.1
_DIGITS_PER_INCH = 12  # about so many in the default font

type _Line = Series[ParameterGroup]  # the groups of runs that differ only in the first parameter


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
    arrangement: Arrangement = DEFAULT_ARRANGEMENT,
) -> Figure:
    """Plot each metric's mean against the first swept parameter, with colours, line styles and panels for
    the other parameters.

    Args:
        name: begins the title.
        summary: the result of ``statistics.summarise_by_parameters``.
        keys: the grid's keys. If empty, each panel has a single point.
        metrics: one or more metrics, each plotted in its own panels.
        interval: the kind of confidence interval that the error bars show.
        style: the size, the scale, and whether there is a title.
        rows: the summarised runs, which tell what the metrics include.
        labels: replaces the names of some metrics.
        unit: what the title calls the rows behind each mean.
        arrangement: the user's choice of roles and axes.
    """
    combinations = [group["parameters"] for group in summary]
    layout = arrangement.lay_out(combinations, keys[1:], axis=keys[:1], has_loose_points=True)
    facets = layout.split(summary, lambda group: group["parameters"])
    x_axis = _ParameterAxis(keys[0] if keys else None, summary)
    by_facet = [[replace(x, members=x_axis.order(x.members)) for x in facet.series] for facet in facets]
    inches = style.height_factor * (1.4 + 2.0 * len(metrics)) / len(metrics)
    grid = PanelGrid(layout, facets, len(metrics), style, arrangement, inches)
    if grid.is_own:
        for first, *_ in grid.blocks[1:]:
            first.sharex(grid.panels[0])
    for block, metric in zip(grid.blocks, metrics, strict=True):
        _draw_block(block, metric, _label_metric(metric, rows, labels), by_facet, x_axis, style.scale)
    panel_inches = _measure_panel_width(grid)
    has_log_values = all(axes.get_yscale() == "log" for axes in grid.panels)
    for axes in grid.panels:
        x_axis.draw(axes, panel_inches, has_log_values=has_log_values)
    for block, metric in zip(grid.blocks, metrics, strict=True):
        for axes, lines in zip(block, by_facet, strict=True):
            _enlarge_covered_points(axes, metric, lines, x_axis)
    grid.label_outer_panels(has_one_x_axis=True)
    if grid.is_own:
        grid.figure.align_ylabels()
    if grid.is_own and style.headline:
        title = _write_title(name, summary, metrics, interval, unit)
        grid.figure.suptitle(title.replace("$", r"\$"), fontsize="medium")
    if notes := _list_footnotes(layout, by_facet, len(summary)):
        grid.add_footnote("; ".join(notes))
    _finish_with_legend(grid, layout, panel_inches)
    return grid.figure


def _label_metric(metric: str, rows: Sequence[dict[str, Any]], labels: Mapping[str, str] | None) -> str:
    """Return the label of a metric's vertical axis. ``labels`` replaces the names of some metrics."""
    label = (labels or {}).get(metric) or _name_metric(metric, rows)
    if metric == "distance" and (divisor := describe_error_scale(rows)):
        label += f"\n({divisor})"
    return label


def _measure_panel_width(grid: PanelGrid) -> float:
    """Return the width of one panel, in inches."""
    if grid.is_own:
        return estimate_margins(grid.panels).panel
    return canvas.axes_size_inches(grid.panels[0])[0]


def _list_footnotes(layout: KeyLayout, by_facet: Sequence[Sequence[_Line]], combinations: int) -> list[str]:
    """Return the layout's notes, and one more if the lines leave out some combinations of parameters."""
    notes = list(layout.notes)
    drawn = sum(len(line.members) for lines in by_facet for line in lines)
    if drawn < combinations:
        notes.append(f"Only the first {drawn} of {combinations} combinations are drawn.")
    return notes


def _finish_with_legend(grid: PanelGrid, layout: KeyLayout, panel_inches: float) -> None:
    """Add the legend, and lay out the figure with room for it and for the marks above the panels."""
    above = []
    for block in grid.blocks:
        above += [_MARK_ROW_INCHES * max(len(_list_marked_lines(axes)) for axes in block)] * len(block)
    has_names = bool(layout.roles["hue"] or layout.roles["style"])
    groups = list_legend_groups(layout, has_loose_points=True) if has_names else []
    rules = grid.gather_keys()
    legend = None
    if groups and grid.is_own and not (grid.has_facets or layout.roles["style"]):
        legend = _draw_legend_above(grid.panels[0], groups, panel_inches)
        above[0] += measure_legend(legend)
    elif groups or rules:
        legend = grid.add_legend(groups, rules)
    grid.finish(legend, _MIN_PANEL_INCHES, above)


def _write_title(
    name: str, summary: Sequence[ParameterGroup], metrics: Sequence[str], interval: str, unit: str
) -> str:
    title = f"{name}: means over {_count_rows(summary, metrics, unit)}"
    if methods := _list_interval_methods(summary, metrics, interval):
        title += f", 95 % intervals ({'; '.join(methods)})"
    if failed := sum(group.get("failed", 0) + group.get("broken", 0) for group in summary):
        title += f"; {failed:,} of {sum(group['runs'] for group in summary):,} runs failed"
    return title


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


def _name_metric(metric: str, rows: Sequence[dict[str, Any]]) -> str:
    sample, overheads = describe_recorded_agents(rows), describe_overheads(rows)
    if metric == SHARE_METRIC:
        return "share of runs\nthat passed"
    if metric.startswith(FINAL_PREFIX):
        return f"last {metric.removeprefix(FINAL_PREFIX)}\n(mean over {sample or 'agents'})"
    if sample and comes_from_record(metric):
        return f"{metric}\n({sample})"
    return f"{metric},\nincluding {overheads[metric]}" if metric in overheads else metric


def _draw_block(
    panels: Sequence[Axes],
    metric: str,
    label: str,
    by_facet: Sequence[Sequence[_Line]],
    x_axis: _ParameterAxis,
    scale: str,
) -> None:
    """Draw one metric in the panel of each facet, on one scale."""
    estimates = [group["metrics"][metric] for lines in by_facet for line in lines for group in line.members]
    means = [estimate.mean for estimate in estimates if estimate.mean is not None]
    limit = find_divergence_limit(filter(math.isfinite, means))
    bounded = [mean for mean in means if abs(mean) <= limit]
    is_incomplete = False
    for axes, lines in zip(panels, by_facet, strict=True):
        for k, line in enumerate(lines):
            _draw_metric_line(axes, k, line, metric, x_axis, limit)
        is_incomplete |= _mark_incomplete_means(axes, metric, lines, x_axis, applies=bool(means))
    if is_incomplete:
        label += "\n(×, hollow: runs left out)"
    if len(bounded) < len(means):
        label += "\n(★: diverged)"
    for axes in panels:
        axes.grid(axis="y", color=adapt_colour(FAINT), linewidth=0.6)
        axes.set_axisbelow(True)
        if not means:
            text = f"no run has {metric}"
            axes.text(0.5, 0.5, text, transform=axes.transAxes, ha="center", parse_math=False)
        elif not bounded:
            axes.set_yticks([])
        elif scale != "auto":
            axes.set_yscale(scale)
        elif any(estimate.is_share for estimate in estimates):
            axes.set_ylim(-0.05, 1.05)
        elif _needs_log_axis(bounded):
            axes.set_yscale("log")
        is_log = axes.get_yscale() == "log"
        if is_log:
            mark_zero(axes, [np.array(bounded)])
        axes.set_ylabel(label + (_describe_log_axis(axes, estimates) if is_log else ""), parse_math=False)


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
        for group in line.members:
            x, estimate = x_axis.position_of(group), group["metrics"][metric]
            if estimate.mean is None or not low <= estimate.mean <= high:
                continue
            height = to_height.transform((x, estimate.mean))[1]
            if covers := sum(abs(height - other) < _COVERED_FRACTION for other in later.get(x, ())):
                look = line.look
                fill = look.colour if estimate.runs == group["runs"] else adapt_colour("white")
                style: dict[str, Any] = {"marker": look.marker, "facecolors": fill, "edgecolors": look.colour}
                axes.scatter(x, estimate.mean, (7 + 2 * covers) ** 2, zorder=1.5 + k / 100, **style)
            later.setdefault(x, []).append(height)


def _mark_incomplete_means(
    axes: Axes, metric: str, lines: Sequence[_Line], x_axis: _ParameterAxis, *, applies: bool
) -> bool:
    """Put a cross above the panel wherever some run lacks the metric. Return whether there is any."""
    is_marked = False
    for k, line in enumerate(lines):
        incomplete = [
            x_axis.position_of(group)
            for group in line.members
            # A metric that no run has does not apply, unless the runs failed.
            if group["metrics"][metric].runs < group["runs"]
            and (applies or group["failed"] or group["broken"])
        ]
        if incomplete:
            _draw_marks(axes, k, line, incomplete, "x")
            is_marked = True
    return is_marked


def _draw_marks(axes: Axes, k: int, line: _Line, positions: Sequence[Any], marker: str) -> None:
    """Mark positions of the k-th line in a row above the panel. Inside it, they would read as values."""
    from matplotlib.transforms import blended_transform_factory

    label = f"_marks of line {k}"
    row = [*_list_marked_lines(axes), label].index(label) + 1
    transform = blended_transform_factory(axes.transData, shift_above(axes, row * _MARK_ROW_INCHES))
    style: dict[str, Any] = {"linestyle": "none", "markersize": 9 if marker == "*" else 6, "clip_on": False}
    style |= {"marker": marker, "color": line.look.colour, "label": label}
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


def _draw_legend_above(axes: Axes, groups: Sequence[LegendGroup], inches: float) -> Legend:
    """Put the legend above a panel that is this wide."""
    return draw_legend(
        axes.legend,
        groups,
        inches,
        loc="lower left",
        bbox_to_anchor=(0.0, 1.0),
        bbox_transform=shift_above(axes, (len(_list_marked_lines(axes)) + 0.4) * _MARK_ROW_INCHES),
        borderaxespad=0.1,
    )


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
    for group in line.members:
        estimate: MeanEstimate = group["metrics"][metric]
        joined.append(math.nan)
        if estimate.mean is None:
            continue
        if abs(estimate.mean) > limit or math.isnan(estimate.mean):
            _draw_marks(axes, k, line, [x_axis.position_of(group)], "*")
            continue
        x.append(x_axis.position_of(group))
        y.append(estimate.mean)
        lowest = floor if estimate.mean >= floor else -math.inf  # the user may have subtracted a baseline
        below.append(estimate.mean - max(estimate.low, lowest) if estimate.low is not None else 0.0)
        above.append(estimate.high - estimate.mean if estimate.high is not None else 0.0)
        is_complete.append(estimate.runs == group["runs"])
        if is_complete[-1] and not x_axis.lists_kinds:
            joined[-1] = estimate.mean
    look = line.look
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
        axes.plot(list(map(x_axis.position_of, line.members)), joined, linestyle=look.dashes, **style)
        hollow = [n for n, complete in enumerate(is_complete) if not complete]
        style |= {
            "marker": look.marker,
            "markerfacecolor": adapt_colour("white"),
            "linestyle": "none",
            "zorder": 3,
        }
        axes.plot([x[n] for n in hollow], [y[n] for n in hollow], **style)


def _needs_log_axis(values: Sequence[float]) -> bool:
    return min(values) > 0 and max(values) > LOG_AXIS_RATIO * min(values)
