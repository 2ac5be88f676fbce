"""Plot the curves of a sweep, as one median or mean with a band for each combination of parameters."""

from collections.abc import Sequence
from itertools import product
from typing import TYPE_CHECKING

from vicinal._base.spelling import spell_option
from vicinal._show.figures.bands import BandPainter, describe_setbacks
from vicinal._show.figures.canvas import label_y_axis
from vicinal._show.figures.convergence import STILL_RUNNING, explain_different_errors, finish_error_bands
from vicinal._show.figures.figure import note_thinning
from vicinal._show.figures.horizontal_axis import format_horizontal_axis, is_world_axis
from vicinal._show.figures.keys import set_legend_label
from vicinal._show.figures.lines import choose_scale
from vicinal._studies.sweep.options import CURVE_ERROR, CURVE_LABEL, CURVE_TOLERANCE
from vicinal._studies.sweep.plotting.panel_grid import DEFAULT_ARRANGEMENT, PanelGrid, list_legend_groups
from vicinal._studies.sweep.plotting.statistics import (
    describe_error_scale,
    describe_recorded_agents,
)
from vicinal._studies.sweep.running.curves import (
    has_curve,
    keep_curves_on_axis,
    read_ending,
    read_line,
    read_thinning,
)
from vicinal._studies.sweep.running.recorded_columns import (
    FINAL_PREFIX,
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

    from vicinal._show.figures.canvas import FigureStyle
    from vicinal._studies.sweep.plotting.key_roles import Facet, Series
    from vicinal._studies.sweep.plotting.panel_grid import Arrangement, LegendGroup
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
    arrangement: Arrangement = DEFAULT_ARRANGEMENT,
) -> Figure:
    """Return a figure with panels for each curve and axis. Call this inside ``use_style``.

    Args:
        rows: the sweep's rows.
        keys: the grid's keys.
        axes: names from ``X_AXES``. By default the axis is rounds, or seconds if some run has none.
        style: size, fonts and scale.
        metrics: the recorded numbers to draw. By default it is the error, or without one all of them.
        center: the line inside each band, ``median`` or ``mean``.
        arrangement: the user's choice of roles and axes.
    Raises:
        UserError: if the rows have no curves, lack an axis, or cannot share one figure.
    """
    curves = _choose_curves(rows, metrics)
    if not metrics:  # an axis against itself shows nothing
        curves = [name for name in curves if name not in axes or not is_world_axis(name)] or curves
    axes = axes or ["seconds" if _count_runs_without_axis(rows, curves, "rounds") else "rounds"]
    rows = _keep_curves_on_axes(rows, curves, axes)
    layout = arrangement.lay_out(rows, keys)
    layout.require_room()
    facets = layout.split(rows, lambda row: row)
    subjects = list(product(curves, axes))
    grid = PanelGrid(layout, facets, len(subjects), style, arrangement, _PANEL_INCHES * style.height_factor)
    painters = []
    for block, (name, x) in zip(grid.blocks, subjects, strict=True):
        painters.append(_draw_block(block, facets, rows, name, x, style.scale, center))
        _label_block(block, rows, name, x, grid.inches)
    grid.label_outer_panels(has_one_x_axis=False)

    groups = list_legend_groups(layout)
    notes = []
    names_each_line = not (grid.has_facets or layout.roles["style"])
    if names_each_line:
        groups = [_relabel_lines(groups[0], facets[0], curves)]
    if names_each_line and style.headline:
        for [panel], painter in zip(grid.blocks, painters, strict=True):
            painter.write_caption(panel)
    elif not names_each_line:
        notes = _list_notes(painters, rows, curves, style.headline)
    notes += _note_thinned_curves(grid, rows, subjects)
    notes += layout.notes
    if notes:
        grid.add_footnote("; ".join(notes))
    grid.finish(grid.add_legend(groups, grid.gather_keys()), grid.inches)
    return grid.figure


def _keep_curves_on_axes(
    rows: Sequence[MetricsRow], curves: Sequence[str | None], axes: Sequence[str]
) -> Sequence[MetricsRow]:
    """Apply ``keep_curves_on_axis`` for each axis. Raise ``UserError`` if some run lacks one."""
    for x in axes:
        rows = keep_curves_on_axis(rows, x)
        if lacking := _count_runs_without_axis(rows, curves, x):
            raise UserError(f"x {x}: {lacking} of {len(rows)} runs have no {x}; {_HOW_TO_GET[x]}")
    return rows


def _relabel_lines(group: LegendGroup, facet: Facet[MetricsRow], curves: Sequence[str | None]) -> LegendGroup:
    """Return the legend's entries, each with the full name of its line."""
    labels = [_name_line(series, curves) for series in facet.series]
    return [(handle, label) for (handle, _), label in zip(group, labels, strict=True)]


def _note_thinned_curves(
    grid: PanelGrid, rows: Sequence[MetricsRow], subjects: Sequence[tuple[str | None, str]]
) -> list[str]:
    """Note in each panel how its curve was thinned. With facets, return the notes for the footnote instead.

    Args:
        subjects: the curve and the axis of each block of panels.
    """
    if grid.has_facets:
        thinnings = [read_thinning(row, x, name) for name, x in subjects for row in rows]
        return list(dict.fromkeys(note for thinning in thinnings for note in thinning.list_notes()))
    for [panel], (name, x) in zip(grid.blocks, subjects, strict=True):
        note_thinning(panel, [read_thinning(row, x, name) for row in rows])
    return []


def _draw_block(
    panels: Sequence[Axes],
    facets: Sequence[Facet[MetricsRow]],
    rows: Sequence[MetricsRow],
    name: str | None,
    x: str,
    scale: str,
    center: str,
) -> BandPainter:
    """Draw one curve against one axis in the panel of each facet. The name None stands for the error."""
    by_facet = [[[read_line(row, x, name) for row in one.members] for one in f.series] for f in facets]
    lines = [line for groups in by_facet for group in groups for line in group]
    if name is None:
        scale = choose_scale([line.y for line in lines], scale, are_errors=True)
    elif scale == "log" and any((line.y < 0).any() for line in lines):
        raise UserError(f"scale log: {name} has negative values; select other metrics, or use auto")
    painter = BandPainter(lines, scale, center, _list_tolerances(rows) if name is None else ())
    for panel, facet, groups in zip(panels, facets, by_facet, strict=True):
        drawn = painter.draw(panel, groups, [series.look for series in facet.series])
        for line, series in zip(drawn, facet.series, strict=True):
            set_legend_label(line, series.label)
    return painter


def _label_block(
    panels: Sequence[Axes], rows: Sequence[MetricsRow], name: str | None, x: str, inches: float
) -> None:
    sample = describe_recorded_agents(rows)
    label = _label_error(rows) if name is None else _label_recorded(name, rows)
    format_horizontal_axis(panels, x)
    for panel in panels:
        if name is None:
            finish_error_bands(panel, inches, label, _list_tolerances(rows))
        else:
            label_y_axis(panel, label, inches)
        if sample:
            panel.set_ylabel(f"{panel.get_ylabel()}\n({sample})", parse_math=False)
        panel.set_xlabel(panels[-1].get_xlabel(), parse_math=False)
        panel.tick_params(labelbottom=True)


def _list_notes(
    painters: Sequence[BandPainter], rows: Sequence[MetricsRow], curves: Sequence[str | None], headline: bool
) -> list[str]:
    """Return what a legend cannot say of single lines, if it lists only the values of the keys."""
    notes = [painters[0].describe_bands()] if headline else []
    notes += dict.fromkeys(mark for painter in painters for mark in painter.list_marks())
    if runs := _describe_setbacks(rows, curves):
        notes.append(f"runs: {runs}")
    return notes


def _label_recorded(name: str, rows: Sequence[MetricsRow]) -> str:
    is_world = name.startswith(WORLD_PREFIX) and any(f"{WORLD_PREFIX}steps" in row for row in rows)
    is_from_metrics = any(name in row and FINAL_PREFIX + name not in row for row in rows)
    return name if is_world or is_from_metrics else f"{name} (mean over agents)"


def _name_line(series: Series[MetricsRow], curves: Sequence[str | None]) -> str:
    """Return the legend's entry for the runs of one combination."""
    setbacks = _describe_setbacks(series.members, curves)
    return f"{series.label} ({setbacks})" if setbacks else series.label


def _describe_setbacks(rows: Sequence[MetricsRow], curves: Sequence[str | None]) -> str:
    without_curve = sum(not all(has_curve(row, name) for name in curves) for row in rows)
    return describe_setbacks([read_ending(row) for row in rows], without_curve)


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


def _list_tolerances(rows: Sequence[MetricsRow]) -> set[float | None]:
    return {row[CURVE_TOLERANCE] for row in rows if has_curve(row) and row["error"] is None}


def _label_error(rows: Sequence[MetricsRow]) -> str:
    with_curve = [row for row in rows if has_curve(row)]
    label = _find_common_label(with_curve)
    if any(row.get(UNCOUNTED_FROM) for row in with_curve):
        label += STILL_RUNNING
    if divisor := describe_error_scale(with_curve):
        label += f" ({divisor})"
    return label


def _find_common_label(rows: Sequence[MetricsRow]) -> str:
    """Return the kind of error that the runs measure. Those that ended know it best."""
    ended = [row for row in rows if row["error"] is None] or rows
    labels = (str(row[CURVE_LABEL]) for row in ended)
    first, *others = dict.fromkeys(_FORMER_LABELS.get(label, label) for label in labels)
    if others:
        raise UserError(f"curves: {explain_different_errors(first, others[0])}")
    return first
