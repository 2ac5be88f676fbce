"""The Python interface for the figures of a sweep: ``vicinal.plot_sweep``."""

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._base.user_errors import as_user_error, report_unwritable
from vicinal._caller.request.notices import log_notice
from vicinal._show.figures import canvas
from vicinal._show.figures.horizontal_axis import X_AXES, is_world_axis, parse_axes
from vicinal._show.figures.python_api import offer_to_notebook
from vicinal._studies.sweep.frames import from_frame
from vicinal._studies.sweep.options import (
    ASYNC_AGENT_METRICS,
    CONVERGENCE_METRICS,
    CURVE_COLUMNS,
    CURVE_ERROR,
    DEFAULT_METRICS,
    EXPECTED_COLUMN,
    METHOD_COLUMN,
    SENT_METRICS,
)
from vicinal._studies.sweep.plotting.curve_figure import build_curve_figure
from vicinal._studies.sweep.plotting.figure import build_metric_figure, order_keys
from vicinal._studies.sweep.plotting.panel_grid import Arrangement
from vicinal._studies.sweep.plotting.plot_keys import (
    find_replaced_key,
    find_table_labels,
    list_added_columns,
    list_grid_keys,
    list_own_metrics,
    place_rows,
    warn_if_pooled,
)
from vicinal._studies.sweep.plotting.statistics import (
    INTERVAL_METHODS,
    SHARE_METRIC,
    add_partial_counts,
    count_broken_runs,
    has_convergence_metrics,
    is_of_own_agents,
    lead_with_outcome,
    summarise_by_parameters,
)
from vicinal._studies.sweep.running.cell import STATUS_COLUMNS
from vicinal._studies.sweep.running.recorded_columns import FINAL_PREFIX, VALUES_PREFIX, is_curve_column
from vicinal._studies.sweep.storing.stored_table import read_stored_table
from vicinal.errors import UserError
from vicinal.interface.suggestions import did_you_mean

if TYPE_CHECKING:
    import pyarrow as pa
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from vicinal._studies.sweep.running.cell import MetricsRow


def plot_sweep(
    runs: Any,
    metrics: str | Sequence[str] | None = None,
    *,
    x: str | Sequence[str] | None = None,
    hue: str | None = None,
    style: str | None = None,
    col: str | None = None,
    row: str | None = None,
    ax: Any = None,
    interval: str = "student",
    out: str | Path | None = None,
    width: float | str | None = None,
    font: str | None = None,
    font_size: float | None = None,
    headline: bool = True,
    scale: str = "auto",
    center: str | None = None,
) -> Any:
    """Plot a sweep's metrics as means over seeds with 95 % confidence intervals, or its curves, and
    return the matplotlib figure.

    Each key that varies gets one means: a colour, a line style or a panel. By default ``agent`` gets the
    colours, or else the key with the most values. One more key gets line styles, if it has up to four values.
    The others get panels, ``graph`` first, and these share their axes. A key that follows from another, as in
    a table of each algorithm's best step, is named beside it. One that follows from several, as the best step
    for each algorithm and graph, only gets a footnote. A figure has up to 28 colours, and 24 panels for each
    metric. Beyond that, it says which means it leaves out, and refuses curves.

    A curve ends in a circle for each run that has not converged, and in a cross for each that has failed.
    A mean that leaves out runs is hollow, and has a cross above the panel. Those runs are often the slowest,
    so no line joins it. A star marks a mean that is infinite, or over 1e12 and over 1e12 times the smallest
    in its panel.

    Args:
        runs: the frame from ``sweep``, some of its rows, or the sweep's directory, even if the sweep was
            killed. If you join several frames, give each a column with one value, as in
            ``table.assign(n=20)``. It then acts as a key.
        metrics: the columns or recorded names to plot, each in its own panels. Curves are by default those
            of the error. ``kept``, or ``passed``, is the share of the runs that passed, with Wilson's
            interval. A run that raised an error counts as not passed. A column of truth values gets that
            interval too.
        x: the key on the horizontal axis; by default the first besides ``agent`` and ``graph``.
            It may also be ``agents``, a column from the sweep's ``metrics``, or one that you have
            added. A key that only sets that column, as ``n`` sets ``agents``, then gets no means.
            With ``rounds``, ``messages``, ``bytes``, ``seconds`` or ``steps``, or several of them, the figure
            shows the curves of ``sweep(curves=True)`` instead: a median with a band for each combination.
            So it does with ``world.NAME``, a number that the world records, such as its time.
        hue, style, col, row: the key that gets the colours, the line styles, or the columns or rows of
            panels, as in seaborn. It may also be ``agents``, ``seed`` or a column that you have added. The
            keys that you do not name take the means that remain. Columns wrap if the figure is too narrow.
        ax: matplotlib axes to draw on, or as many as there are panels, which are filled row by row. The
            first gets the legend, and they share what you have made them share. On the axes of one figure,
            a value keeps its colour from call to call. The function then returns ``ax``.
        interval: ``student`` or ``bootstrap``.
        out: the file to write (.pdf, .svg or .png).
        width, font, font_size, headline, scale: as for ``plot``.
        center: ``mean`` draws the mean of each combination's curves instead of their median.
    Raises:
        UserError: if the sweep, a metric or a key does not exist, or matplotlib is missing.

    Examples:
        Sweep the step size of your own algorithm. Draw the rounds that it needs, and its error curves:

        >>> import networkx as nx
        >>> import vicinal
        >>> def average(config):
        ...     x = config.private
        ...     for _ in range(100):
        ...         heard = yield vicinal.Say(x, record={"estimate": x})
        ...         x += config.rules["step"] * sum(y - x for y in heard.broadcasts.values())
        ...     return x
        >>> table = vicinal.sweep(
        ...     nx.path_graph(3),
        ...     average,
        ...     grid={"rules.step": [0.2, 0.3, 0.5]},
        ...     private={0: 1.0, 1: 2.0, 2: 9.0},
        ...     expected=4.0,
        ...     curves=True,
        ... )
        >>> figure = vicinal.plot_sweep(table, "rounds_to_tolerance", out="steps.png")
        >>> figure = vicinal.plot_sweep(table, x="rounds", out="curves.png")
    """
    table = _read_table(runs)
    names = table.column_names
    if not (table.num_rows and {"cell", "seed", "error", "kept"} <= set(names)):
        raise UserError("plot_sweep: expected at least one row of a sweep, with all its columns")
    _require_choice("interval", interval, INTERVAL_METHODS)
    _require_choice("center", center, ("median", "mean"))
    metrics = [metrics] if isinstance(metrics, str) else metrics
    arrangement = Arrangement(_read_roles(table, hue=hue, style=style, col=col, row=row), _list_axes(ax))
    if ax is not None:
        _refuse_figure_options(out=out, width=width, font=font, font_size=font_size)
    if x is None or (isinstance(x, str) and not _means_curves(table, x, metrics or ())):
        if center == "median":
            raise UserError('center median: metrics are drawn as means; it is for curves, as with x="rounds"')
        title = Path(runs).resolve().name if isinstance(runs, str | Path) else "Sweep"
        if not metrics and len(arrangement.axes) == 1:
            metrics = _choose_default_metrics(table)[:1]
        build = partial(_build_means, table, x, _select_metrics(table, metrics), interval, title)
    else:
        build = partial(_build_curves, table, parse_axes(x), metrics or (), center or "median")
    with report_unwritable(out), as_user_error(canvas.PlotUnavailable):
        look = canvas.make_figure_style(width, font, font_size, headline=headline, scale=scale)
        with canvas.use_style(look.rc_params if ax is None else {}):
            figure = build(look, arrangement)
            if out is not None:
                canvas.save_figure(figure, out, look.dpi)
    return offer_to_notebook(figure, is_saved=out is not None) if ax is None else ax


def _read_roles(table: pa.Table, **roles: str | None) -> Mapping[str, str]:
    """Return the user's key for each role that has one. Raise ``UserError`` if the table lacks it."""
    sizes = ["agents"] if "agents" in table.column_names else []
    for role, key in roles.items():
        _require_choice(role, key, [*list_grid_keys(table), *list_added_columns(table), *sizes, "seed"])
    return {role: key for role, key in roles.items() if key is not None}


def _list_axes(ax: Any) -> list[Axes]:
    if ax is None:
        return []
    from matplotlib.axes import Axes

    listed = list(np.ravel(ax))
    if not listed or not all(isinstance(axes, Axes) for axes in listed):
        raise UserError(f"ax: got {ax!r:.100}; expected matplotlib's axes, or a list or array of them")
    return listed


def _refuse_figure_options(**options: object) -> None:
    for name, value in options.items():
        if value is not None:
            raise UserError(f"plot_sweep(ax=..., {name}=...): the axes already have a figure; omit one")


def _means_curves(table: pa.Table, x: str, metrics: Sequence[str]) -> bool:
    """Return whether ``x`` is an axis of curves. A key of that name wins unless there are curves to draw."""
    if is_world_axis(x):
        return x not in (*list_grid_keys(table), *list_added_columns(table))
    if x not in X_AXES or x not in list_grid_keys(table):
        return x in X_AXES
    curves = [CURVE_ERROR, *(VALUES_PREFIX + name.removeprefix(FINAL_PREFIX) for name in metrics)]
    return set(curves) <= set(table.column_names)


def _build_curves(
    table: pa.Table,
    axes: Sequence[str],
    metrics: Sequence[str],
    center: str,
    style: canvas.FigureStyle,
    arrangement: Arrangement,
) -> Figure:
    rows, keys = table.to_pylist(), list_grid_keys(table)
    keys += find_table_labels(rows, keys, list_added_columns(table), None)
    warn_if_pooled(rows, [*keys, *arrangement.chosen.values()])
    return build_curve_figure(rows, keys, axes, style, metrics, center, arrangement)


def _build_means(
    table: pa.Table,
    x: str | None,
    metrics: Sequence[str],
    interval: str,
    title: str,
    style: canvas.FigureStyle,
    arrangement: Arrangement,
) -> Figure:
    rows, keys, added = table.to_pylist(), list_grid_keys(table), list_added_columns(table)
    curve_axes = X_AXES if CURVE_COLUMNS[0] in table.column_names else ()
    sizes = ["agents"] if "agents" in table.column_names else []
    _require_choice("x", x, [*keys, *added, *sizes, *list_own_metrics(table), *curve_axes])
    table_labels = find_table_labels(rows, keys, [name for name in added if name not in metrics], x)
    keys += sorted(table_labels, key=lambda name: isinstance(rows[0][name], str))  # numbers suit an axis
    if x is not None and x not in keys:
        rows = place_rows(rows, keys, x)
        if x in list_own_metrics(table):  # its values come in no order, and a line would zigzag
            rows.sort(key=lambda row: row[x])
        if (replaced := find_replaced_key(rows, keys, x)) is not None:
            keys.remove(replaced)
            title += f" over {replaced}"
        keys.append(x)
    # By default, a key that the user has given another means does not stand on the axis.
    free = [key for key in order_keys(keys) if key not in arrangement.chosen.values()]
    keys = order_keys(list(dict.fromkeys([*keys, *arrangement.chosen.values()])), x or next(iter(free), None))
    is_pooled = warn_if_pooled(rows, keys)
    shares = [column.name for column in table.schema if str(column.type) == "bool"]
    summary = summarise_by_parameters(rows, keys, metrics, interval, shares=shares)
    labels, unit = _name_own_metrics(rows, metrics), "run" if is_pooled else "seed"
    return build_metric_figure(
        title,
        summary,
        keys,
        metrics,
        interval,
        style,
        rows=rows,
        labels=labels,
        unit=unit,
        arrangement=arrangement,
    )


def _select_metrics(table: pa.Table, metrics: Sequence[str] | None) -> list[str]:
    """Return the metrics that the user named, or the defaults. Raise ``UserError`` if the sweep lacks one."""
    names = table.column_names
    no_metrics = (EXPECTED_COLUMN, METHOD_COLUMN, *STATUS_COLUMNS)
    known = [
        name
        for name in names[names.index("seed") + 1 :]
        if name not in no_metrics and not is_curve_column(name)
    ]
    selected_metrics = [_find_column(name, known) for name in metrics or _choose_default_metrics(table)]
    for name in selected_metrics:
        if name in ("gain", *SENT_METRICS) and name not in known:
            option = choose_spelling(command=f"--metric {name}", python=f"{name.partition('.')[0]}=True")
            raise UserError(f"metric {name}: not measured; repeat the sweep with {option}")
        if name not in (*known, SHARE_METRIC):
            raise UserError(_describe_unknown_metric(table, name, known))
    return selected_metrics


def _describe_unknown_metric(table: pa.Table, name: str, known: Sequence[str]) -> str:
    choices = [*(column for column in known if table[column].null_count < table.num_rows), SHARE_METRIC]
    text = f"metric {name}: expected one of {', '.join(choices)}{did_you_mean(name, choices)}"
    if not any(map(is_curve_column, table.column_names)):
        text += (
            f". A sweep keeps the numbers that your function records only with {spell_option('curves', True)}"
        )
    return text


def _name_own_metrics(rows: Sequence[MetricsRow], metrics: Sequence[str]) -> dict[str, str]:
    """Return the labels that say what a metric means for a user's agents. Give a notice if passing may mean
    no more than finishing.
    """
    if not all(map(is_of_own_agents, rows)):
        return {}
    labels = {"mean": "mean of the\nreturned values", "diameter": "largest diameter of\na connected part"}
    # A table does not show whether there were conditions, unless one of them has failed.
    may_be_unchecked = not count_broken_runs(rows) and not all(
        row.get(EXPECTED_COLUMN) for row in rows if row["error"] is None
    )
    if SHARE_METRIC in metrics and may_be_unchecked:
        labels[SHARE_METRIC] = "share of runs\nthat raised no error\n(no expected answer)"
        text = (
            "plot_sweep: without expected=, a run passes whatever the agents return, unless it breaks a "
            "condition. None has, so the figure shows only the share of runs that raised no error"
        )
        log_notice(Notice("doubtful-record", text))
    return labels


def _find_column(metric: str, known: Sequence[str]) -> str:
    """Return the column that a metric's name means. The user's own columns and records take precedence."""
    for column in (metric, f"{FINAL_PREFIX}{metric}"):
        if column in known:
            return column
    return SHARE_METRIC if metric == "passed" else metric


def _choose_default_metrics(table: pa.Table) -> Sequence[str]:
    rows = table.to_pylist()
    if has_convergence_metrics(rows):
        return CONVERGENCE_METRICS
    has_counts = {"rounds", "messages"} <= set(table.column_names)
    if has_counts and table["messages"].null_count < table["rounds"].null_count:
        return lead_with_outcome(ASYNC_AGENT_METRICS, rows)
    return lead_with_outcome(add_partial_counts(DEFAULT_METRICS, rows), rows)


def _require_choice(argument: str, value: str | None, choices: Sequence[str]) -> None:
    if value is not None and value not in choices:
        raise UserError(
            f"{argument} {value}: expected one of {', '.join(choices)}{did_you_mean(value, choices)}"
        )


def _read_table(runs: object) -> pa.Table:
    if not isinstance(runs, str | Path):
        return from_frame(runs)
    return read_stored_table(Path(runs))
