"""Plot the error curves of a sweep, as one median with a band for each combination of parameters."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.runner._show.figures.bands import describe_group, remove_captions
from vicinal.runner._show.figures.canvas import blank_control_characters, create_empty_figure
from vicinal.runner._show.figures.convergence import draw_error_bands
from vicinal.runner._show.figures.figure import MAX_RUNS, add_figure_legend
from vicinal.runner._show.figures.horizontal_axis import format_horizontal_axis
from vicinal.runner._sweep.curves import read_ending, read_line
from vicinal.runner._sweep.options import CURVE_ERROR, CURVE_LABEL, CURVE_TOLERANCE
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from matplotlib.figure import Figure

    from vicinal.runner._show.figures.canvas import FigureStyle
    from vicinal.runner._sweep.cell import MetricsRow

_PANEL_INCHES = 3.4
_FUNCTION_KEY = "mechanism.function"
_HOW_TO_GET = {
    "rounds": "async agents have none, so use seconds",
    "messages": "they are counted only for a protocol function",
    "bytes": "they are counted only for a protocol function",
    "seconds": "lockstep has no clock, so repeat the sweep without it, into another directory",
}


def build_curve_figure(
    rows: Sequence[MetricsRow], keys: Sequence[str], axes: Sequence[str], style: FigureStyle
) -> Figure:
    """Return a figure with a panel for each of ``axes``. Call this inside the style's ``rc_context``.

    Args:
        rows: the sweep's rows.
        keys: the grid's keys.
        axes: names from ``X_AXES``. By default the axis is rounds, or seconds if some run has none.
        style: size, fonts and scale.
    Raises:
        UserError: if the rows have no curves, lack an axis, or cannot share one figure.
    """
    with_curve = [row for row in rows if row.get(CURVE_ERROR)]
    axes = axes or ["rounds" if all(row.get("curve.rounds") for row in with_curve) else "seconds"]
    _require_curves_on_axes(rows, axes)
    label = _find_common_label(with_curve)
    groups = _group_by_combination(rows, keys)
    require_few_combinations(len(groups))
    tolerances = {row[CURVE_TOLERANCE] for row in with_curve if row["error"] is None}
    tolerance = tolerances.pop() if len(tolerances) == 1 else None

    inches = _PANEL_INCHES * style.height_factor
    figure = create_empty_figure((style.width, 0.3 + 0.1 * len(groups) + (inches + 0.5) * len(axes)))
    panels = list(figure.subplots(len(axes), 1, squeeze=False)[:, 0])
    for panel, x in zip(panels, axes, strict=True):
        lines = [[read_line(row, x) for row in group] for group in groups.values()]
        draw_error_bands(panel, inches, groups=lines, scale=style.scale, label=label, tolerance=tolerance)
        format_horizontal_axis([panel], x)
    if not style.headline:
        remove_captions(panels)
    entries = [
        describe_group(
            name, [read_ending(row) for row in group], sum(not row.get(CURVE_ERROR) for row in group)
        )
        for name, group in zip(_name_combinations(keys, list(groups)), groups.values(), strict=True)
    ]
    add_figure_legend(figure, panels, entries)
    return figure


def require_few_combinations(count: int) -> None:
    """Raise ``UserError`` if one figure cannot show the curves of that many combinations."""
    if count > MAX_RUNS:
        raise UserError(
            f"curves: {count} combinations, but at most {MAX_RUNS} lines can be told apart; pass some of the "
            "sweep's rows to vicinal.plot_sweep"
        )


def _require_curves_on_axes(rows: Sequence[MetricsRow], axes: Sequence[str]) -> None:
    with_curve = [row for row in rows if row.get(CURVE_ERROR)]
    if not any(CURVE_ERROR in row for row in rows):
        raise UserError("the sweep has no curves; repeat it with --curves, or curves=True in Python")
    if not with_curve:
        raise UserError(
            "curves: no run recorded an error; a function of yours must record `estimate`, with the length "
            "of mechanism.expected"
        )
    for x in axes:
        if lacking := sum(not row.get(f"curve.{x}") for row in with_curve):
            raise UserError(f"x {x}: {lacking} of {len(rows)} runs have no {x}; {_HOW_TO_GET[x]}")


def _find_common_label(rows: Sequence[MetricsRow]) -> str:
    """Return the kind of error that the runs measure. Those that ended know it best."""
    ended = [row for row in rows if row["error"] is None] or rows
    first, *others = dict.fromkeys(str(row[CURVE_LABEL]) for row in ended)
    if others:
        raise UserError(f"curves: {first} and {others[0]} cannot share an axis; plot these runs separately")
    return first


def _group_by_combination(
    rows: Sequence[MetricsRow], keys: Sequence[str]
) -> dict[tuple[object, ...], list[MetricsRow]]:
    groups: dict[tuple[object, ...], list[MetricsRow]] = {}
    for row in rows:
        groups.setdefault(tuple(row[key] for key in keys), []).append(row)
    return groups


def _name_combinations(keys: Sequence[str], combinations: Sequence[tuple[object, ...]]) -> list[str]:
    """Return a short name for each combination, such as ``choco, step = 0.1``."""
    short_keys = [key.rpartition(".")[2] for key in keys]
    columns = []
    for k, key in enumerate(keys):
        values = [str(combination[k]) for combination in combinations]
        if key == _FUNCTION_KEY:
            functions = [value.rpartition(":")[2] for value in values]
            columns.append(functions if len(set(functions)) == len(set(values)) else values)
        else:
            name = short_keys[k] if short_keys.count(short_keys[k]) == 1 else key
            columns.append([f"{name} = {value}" for value in values])
    return [blank_control_characters(", ".join(words)) for words in zip(*columns, strict=True)] or [
        "all runs"
    ]
