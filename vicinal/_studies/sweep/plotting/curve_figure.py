"""Plot the curves of a sweep, as one median or mean with a band for each combination of parameters."""

from collections.abc import Sequence
from itertools import product
from typing import TYPE_CHECKING

from vicinal._base.spelling import spell_option
from vicinal._show.figures.bands import describe_group, draw_bands, remove_captions
from vicinal._show.figures.canvas import create_empty_figure, label_y_axis
from vicinal._show.figures.convergence import STILL_RUNNING, draw_error_bands, explain_different_errors
from vicinal._show.figures.edits import prepare_for_edits
from vicinal._show.figures.figure import MAX_RUNS, add_figure_legend, note_thinning
from vicinal._show.figures.glyphs import warn_of_missing_glyphs
from vicinal._show.figures.horizontal_axis import format_horizontal_axis, is_world_axis
from vicinal._show.figures.layout import fit_texts
from vicinal._studies.sweep.options import CURVE_ERROR, CURVE_LABEL, CURVE_TOLERANCE
from vicinal._studies.sweep.plotting.figure import name_combinations
from vicinal._studies.sweep.plotting.statistics import (
    describe_error_scale,
    describe_recorded_agents,
    group_by_combination,
)
from vicinal._studies.sweep.running.curves import (
    has_curve,
    keep_curves_on_axis,
    read_ending,
    read_line,
    read_thinning,
)
from vicinal._studies.sweep.running.recorded_columns import (
    UNCOUNTED_FROM,
    VALUES_PREFIX,
    find_recorded_name,
    list_recorded_names,
)
from vicinal.errors import UserError
from vicinal.node.protocol._rules.world import WORLD_PREFIX

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from vicinal._show.figures.bands import RunLine
    from vicinal._show.figures.canvas import FigureStyle
    from vicinal._studies.sweep.running.cell import MetricsRow

_PANEL_INCHES = 3.4
# Sweeps up to version 0.18 have stored this label for the trading post and max-min fairness.
_FORMER_LABELS = {"error of amounts (relative)": "allocation error (relative)"}
_HOW_TO_GET = {
    "rounds": "async agents have none, so use seconds",
    "messages": "they are counted only for a protocol function",
    "bytes": "they are counted only for a protocol function",
    "seconds": "lockstep has no clock, so repeat the sweep without it, into another directory",
}


def build_curve_figure(
    rows: Sequence[MetricsRow],
    keys: Sequence[str],
    axes: Sequence[str],
    style: FigureStyle,
    metrics: Sequence[str] = (),
    center: str = "median",
) -> Figure:
    """Return a figure with a panel for each curve and axis. Call this inside ``use_style``.

    Args:
        rows: the sweep's rows.
        keys: the grid's keys.
        axes: names from ``X_AXES``. By default the axis is rounds, or seconds if some run has none.
        style: size, fonts and scale.
        metrics: the recorded numbers to draw. By default it is the error, or without one all of them.
        center: the line inside each band, ``median`` or ``mean``.
    Raises:
        UserError: if the rows have no curves, lack an axis, or cannot share one figure.
    """
    curves = _choose_curves(rows, metrics)
    if not metrics:  # an axis against itself shows nothing
        curves = [name for name in curves if name not in axes or not is_world_axis(name)] or curves
    axes = axes or ["seconds" if _count_runs_without_axis(rows, curves, "rounds") else "rounds"]
    for x in axes:
        rows = keep_curves_on_axis(rows, x)
        if lacking := _count_runs_without_axis(rows, curves, x):
            raise UserError(f"x {x}: {lacking} of {len(rows)} runs have no {x}; {_HOW_TO_GET[x]}")
    groups = group_by_combination(rows, keys)
    require_few_combinations(len(groups))

    inches = _PANEL_INCHES * style.height_factor
    count = len(curves) * len(axes)
    figure = create_empty_figure((style.width, inches * count))
    panels = list(figure.subplots(count, 1, squeeze=False)[:, 0])
    for panel, (name, x) in zip(panels, product(curves, axes), strict=True):
        lines = [[read_line(row, x, name) for row in group] for group in groups.values()]
        if name is None:
            _draw_error(panel, inches, lines, rows, style.scale, center)
        else:
            _draw_recorded(panel, lines, name, style.scale, center)
            label_y_axis(panel, _label_recorded(name, rows), inches)
        if sample := describe_recorded_agents(rows):
            panel.set_ylabel(f"{panel.get_ylabel()}\n({sample})", parse_math=False)
        format_horizontal_axis([panel], x)
        note_thinning(panel, [read_thinning(row, x, name) for row in rows])
    if not style.headline:
        remove_captions(panels)
    labelled = zip(name_combinations(keys, list(groups)), groups.values(), strict=True)
    add_figure_legend(figure, panels, [_describe_runs(label, group, curves) for label, group in labelled])
    fit_texts(figure, panels, [inches] * count)
    warn_of_missing_glyphs(figure)
    prepare_for_edits(figure, panels)
    return figure


def _label_recorded(name: str, rows: Sequence[MetricsRow]) -> str:
    is_world = name.startswith(WORLD_PREFIX) and any(f"{WORLD_PREFIX}steps" in row for row in rows)
    return name if is_world else f"{name} (mean over agents)"


def _describe_runs(label: str, group: Sequence[MetricsRow], curves: Sequence[str | None]) -> str:
    """Return the legend's entry for the runs of one combination."""
    without_curve = sum(not all(has_curve(row, name) for name in curves) for row in group)
    return describe_group(label, [read_ending(row) for row in group], without_curve)


def require_few_combinations(count: int) -> None:
    """Raise ``UserError`` if one figure cannot show the curves of that many combinations."""
    if count > MAX_RUNS:
        raise UserError(
            f"curves: {count} combinations, but at most {MAX_RUNS} lines can be told apart; pass some of the "
            "sweep's rows to vicinal.plot_sweep"
        )


def _choose_curves(rows: Sequence[MetricsRow], metrics: Sequence[str]) -> Sequence[str | None]:
    """Return the recorded names to draw. None stands for the error."""
    if not any(CURVE_ERROR in row for row in rows):
        raise UserError(f"the sweep has no curves; repeat it with {spell_option('curves', True)}")
    _refuse_curves_as_text(rows)
    recorded = list_recorded_names(rows)
    if metrics:
        return [find_recorded_name(metric, rows) for metric in metrics]
    if any(map(has_curve, rows)):
        return [None]
    if not recorded and all(row["error"] is not None for row in rows):
        raise UserError(f"curves: there are none, because every run failed; the first: {rows[0]['error']}")
    if not recorded:
        raise UserError(
            "curves: no run recorded a curve; a function of yours must record a number such as a loss, or "
            "an `estimate` that has the length of the expected answer"
        )
    return recorded


def _refuse_curves_as_text(rows: Sequence[MetricsRow]) -> None:
    for row in rows:
        for column, value in row.items():
            if isinstance(value, str) and (column == CURVE_ERROR or column.startswith(VALUES_PREFIX)):
                raise UserError(
                    f"plot_sweep: the column {column} holds text instead of lists, as after to_csv; pass the "
                    "sweep's directory, or save the table with to_parquet"
                )


def _count_runs_without_axis(rows: Sequence[MetricsRow], curves: Sequence[str | None], x: str) -> int:
    return sum(
        any(has_curve(row, name) and not read_line(row, x, name).x.size for name in curves) for row in rows
    )


def _draw_error(
    panel: Axes,
    inches: float,
    groups: Sequence[Sequence[RunLine]],
    rows: Sequence[MetricsRow],
    scale: str,
    center: str,
) -> None:
    with_curve = [row for row in rows if has_curve(row)]
    tolerances = {row[CURVE_TOLERANCE] for row in with_curve if row["error"] is None}
    label = _find_common_label(with_curve)
    if any(row.get(UNCOUNTED_FROM) for row in with_curve):
        label += STILL_RUNNING
    if divisor := describe_error_scale(with_curve):
        label += f" ({divisor})"
    draw_error_bands(
        panel, inches, groups=groups, scale=scale, label=label, tolerances=tolerances, center=center
    )


def _draw_recorded(
    panel: Axes, groups: Sequence[Sequence[RunLine]], name: str, scale: str, center: str
) -> None:
    if scale == "log" and any((line.y < 0).any() for lines in groups for line in lines):
        raise UserError(f"scale log: {name} has negative values; select other metrics, or use auto")
    draw_bands(panel, groups, scale, center)


def _find_common_label(rows: Sequence[MetricsRow]) -> str:
    """Return the kind of error that the runs measure. Those that ended know it best."""
    ended = [row for row in rows if row["error"] is None] or rows
    labels = (str(row[CURVE_LABEL]) for row in ended)
    first, *others = dict.fromkeys(_FORMER_LABELS.get(label, label) for label in labels)
    if others:
        raise UserError(f"curves: {explain_different_errors(first, others[0])}")
    return first
