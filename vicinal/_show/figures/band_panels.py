"""Panels for labelled groups of runs, such as the seeds of several algorithms."""

import warnings
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal._show.figures import convergence
from vicinal._show.figures.bands import RunLine, describe_group, draw_bands
from vicinal._show.figures.canvas import label_y_axis
from vicinal._show.figures.lines import choose_scale
from vicinal._show.figures.series import describe_run_line, read_drawn_series, series_by_key
from vicinal.errors import UserError

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal._show.figures.series import QuantitySeries
    from vicinal._show.figures.thinning import Thinning

    Drawing = Callable[[Axes, float], None]  # takes the axes and their height in inches


def group_by_label(runs: Sequence[PlottedRun]) -> dict[str, list[PlottedRun]]:
    """Return the runs of each label, in order of first appearance."""
    groups: dict[str, list[PlottedRun]] = {}
    for run in runs:
        groups.setdefault(run.label, []).append(run)
    return groups


def list_legend_entries(runs: Sequence[PlottedRun]) -> list[str]:
    """Return each group's label, with the number of its runs that failed or did not converge."""
    groups = group_by_label(runs)
    return [describe_group(label, [run.ending for run in group]) for label, group in groups.items()]


def prepare_error_bands(runs: Sequence[PlottedRun], scale: str) -> Drawing:
    """Return the drawing of each group's error.

    Raises:
        UserError: if the runs measure different kinds of error, or one recorded none.
    """
    convergence.require_comparable_errors([replace(run, label=str(run.directory)) for run in runs])
    groups = [list(map(convergence.trace_whole_error_line, group)) for group in group_by_label(runs).values()]
    tolerances = {convergence.find_curve_tolerance(run.result) for run in runs if run.ended}
    return partial(
        convergence.draw_error_bands,
        groups=groups,
        scale=scale,
        label=convergence.label_errors(runs),
        tolerances=tolerances,
    )


def prepare_quantity_bands(
    runs: Sequence[PlottedRun], key: str, agents: Sequence[str], scale: str
) -> list[tuple[str, Drawing, list[Thinning]]]:
    """Return the title, the drawing and the runs' thinning of a recorded quantity, or of each of its entries.

    A run's line is the median over its agents, or the maximum for errors and links.

    Raises:
        UserError: if a run has no such curves, or the runs differ in the number of entries.
    """
    groups = [
        [(run, _select_series(run, key, agents)) for run in group] for group in group_by_label(runs).values()
    ]
    if len({len(series) for group in groups for _, series in group}) > 1:
        raise UserError(f"{key}: the runs differ in the number of entries; expected the same in all")
    drawings: list[tuple[str, Drawing, list[Thinning]]] = []
    for k, first in enumerate(groups[0][0][1]):
        lines = [[_summarise_agents(series[k], run) for run, series in group] for group in groups]
        if scale == "log" and any((line.y < 0).any() for group in lines for line in group):
            raise UserError(f"scale log: {first.axis} has negative values; select other panels, or use auto")
        chosen = choose_scale([line.y for group in lines for line in group], scale, are_errors=first.log)
        draw = partial(_draw_quantity, lines, first.axis, chosen)
        run_series = [series[k] for group in groups for _, series in group]
        drawings.append((describe_run_line(run_series, "median"), draw, [x.thinning for x in run_series]))
    return drawings


def _select_series(run: PlottedRun, key: str, agents: Sequence[str]) -> list[QuantitySeries]:
    if not (series := read_drawn_series(run, key, agents)):
        recorded = [quantity.key for quantity in run.quantities if series_by_key(run, quantity.key)]
        choices = ", ".join(["convergence", *recorded])
        raise UserError(
            f"{run.label}: no {key} to draw as a band; expected one of {choices}, or one run for each label"
        )
    return series


def _is_maximised(series: QuantitySeries) -> bool:
    return series.log or series.of == "link"


def _summarise_agents(series: QuantitySeries, run: PlottedRun) -> RunLine:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", RuntimeWarning)  # a round without data is all NaN
        values = np.nanquantile(series.values, 1.0 if _is_maximised(series) else 0.5, axis=1)
    known = np.isfinite(values)
    return RunLine(series.rounds[known].astype(float), values[known], run.ending)


def _draw_quantity(
    groups: Sequence[Sequence[RunLine]], label: str, scale: str, axes: Axes, inches: float
) -> None:
    draw_bands(axes, groups, scale)
    label_y_axis(axes, label, inches)
