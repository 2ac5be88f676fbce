"""The Python plotting API, ``vicinal.plot``."""

import io
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.user_errors import as_user_error
from vicinal._results.judge.result import Result
from vicinal._show.figures import figure, graph
from vicinal._show.figures.bands import remove_captions
from vicinal._show.figures.canvas import (
    PlotUnavailable,
    make_figure_style,
    require_scale,
    save_figure,
    use_style,
)
from vicinal._show.figures.horizontal_axis import parse_axes
from vicinal._show.figures.plotted_run import open_runs
from vicinal._show.figures.series import apply_combination
from vicinal._show.python_progress import in_notebook
from vicinal.errors import UserError

if TYPE_CHECKING:
    from matplotlib.figure import Figure

    from vicinal._show.figures.plotted_run import PlottedRun

type RunSource = Result | str | Path  # a run, given by its result or its directory
type PlottedRuns = RunSource | Sequence[RunSource] | Mapping[str, RunSource | Sequence[RunSource]]


def plot(
    runs: PlottedRuns,
    what: str | Sequence[str] | None = None,
    *,
    ax: Any = None,
    agents: Sequence[Any] = (),
    nodes: str = graph.DEFAULT_NODE_QUANTITY,
    out: str | os.PathLike[str] | None = None,
    width: float | str | None = None,
    font: str | None = None,
    font_size: float | None = None,
    headline: bool = True,
    scale: str = "auto",
    x: str | Sequence[str] | None = None,
    combine: str | None = None,
) -> Any:
    """Plot a run or compare several runs, as ``vicinal plot`` does.

    The panels are:

    - ``outcome``: allocations and payments as bars, and lotteries and actions as a grid.
    - ``convergence``: the distance from the optimum or the expected answer. ``messages`` draws it against the
      messages received, or those that a protocol function sent. The curve ends in the last round, at the
      result's error. An agent that has returned counts with the error of its return value.
    - ``prices``, ``allocations``, ``taxes``, ``residuals``, ``estimates`` and ``counts``: a line for each
      agent. With more than 60 agents, the median, the 10th to 90th percentiles and the range.
    - ``stages``: the public beliefs in each stage of one dynamic game.
    - ``loads``: the fraction of each link's capacity in use.
    - ``graph``: the communication graph, coloured by the allocation of the first good or by ``nodes``.
      Your own function colours it by its return values. Texts, and up to 20 repeated whole numbers, get a
      colour each; return floats for a continuous scale. If async agents return neither, the nodes show
      an entry of the final ``node.state``, preferably a number. Its key as ``what`` or ``nodes`` selects one.
      The nodes follow their attribute ``pos``. Where their names do not fit, only the extremes are named.

    A comparison shows each run's largest error, largest residual and fullest link. A triangle marks the
    optimum, and the grey area is the set-up phase. A partition is shaded if all runs share it. Only each
    component's last epoch is drawn. Whole numbers are drawn as steps. A panel with more than a million
    values shows their range in each interval, and where a thinned record has only a sample, the agents' lines
    become dots.

    On a logarithmic axis, 0 lies on a line of its own, which the key names. An error lies on that line too if
    it is at most 1e-12 times the panel's largest, and at most a tenth of the tolerance. The curve's data and
    the headline keep its true value.

    The returned figure supports these edits. For all others, draw on axes of your own with ``ax=``.

    - Titles and labels: ``suptitle``, ``set_title``, ``set_xlabel``, ``set_ylabel`` and ``set_xticklabels``.
    - Limits: ``set_xlim`` and ``set_ylim``.
    - Scales: ``set_yscale`` and ``set_xscale``. A logarithmic horizontal axis cannot begin at 0, so follow
      ``set_xscale("log")`` with ``set_xlim(left=1)`` or another positive limit.
    - Legends: ``legend``, and moving the figure's own. Do that before you call ``suptitle``.
    - Added curves. They follow an ``axes.prop_cycle`` that you set before this call, or else get eight
      colours of their own.

    Set the figure's size and font with ``width`` and ``font_size``, because the texts are wrapped for them.
    The default axis of async agents counts samples, although its labels give seconds. So pass ``x="seconds"``
    before you change its limits or scale, or add curves.

    In a notebook, a new figure appears at the end of the cell, unless you have shown or saved it by then.
    Unlike with pyplot, ``plt.close`` does not prevent that. A saved figure appears only if you ask for it: by
    ``display``, or as the value of the cell's last line.

    Threads may call this at once. If they also save or show the returned figures themselves, hold one lock of
    your own around both steps, because matplotlib is not thread-safe.

    An error stands at what all agents had sent by the end of its round, or at the moment at which the last
    agent ended that round. Virtual seconds count from the start of the run, and real seconds of a protocol
    from its first measurement.

    Args:
        runs: a result or a run directory, a sequence of them, or a mapping from legend labels to them. If a
            label has a sequence of runs, such as one per seed, their median is drawn inside their range.
        what: the panels: ``outcome``, ``convergence``, ``graph``, ``messages``, ``rounds_to_tolerance``,
            ``presence`` under churn, or a quantity such as ``allocations``. The default is an overview.
        ax: matplotlib axes on which to draw a single panel. By default a new figure is created. Give
            their figure ``layout="constrained"``, so that it makes room for the labels beside them. If axes
            are shared, the panel that you draw last sets their horizontal range and vertical scale.
        agents: plot only these agents, given by node or id.
        nodes: the quantity shown on the nodes of a graph. A recorded name gives its last value. It adds
            the graph to the overview.
        out: file for the new figure (.pdf, .svg or .png).
        width: width of the new figure in inches, or ``column`` or ``page`` for a two-column paper. Texts
            wrap to it, and the figure grows by their height.
        font, font_size: font family and size. The default is matplotlib's font at 9.5 points, which
            shrinks with a width below 3 inches.
        headline: whether to draw a title.
        scale: ``linear`` or ``log`` for the vertical axes of curves. By default they are logarithmic for
            errors that span decades, and for positive values that end 1,000 times below their peak.
        x: the horizontal axis of curves: ``rounds``, ``messages``, ``bytes``, ``seconds`` or a world's
            ``steps``. Several give a panel each. The default is rounds, and seconds if some run has async
            agents. The k-th action and the world's answer stand at step k, and other rounds in between.
            ``world.NAME`` labels the steps with a number that the world records and that never falls, such
            as its time. Steps that lack it are spaced evenly.
        combine: ``mean`` or ``sum``, to draw that of the agents' latest values, such as a total cost. By
            default a run has a line for each agent, and a comparison shows their median and range.

    Returns:
        ``ax`` if given, otherwise the new figure.

    Raises:
        UserError: if a run, quantity or agent does not exist, or matplotlib is missing.

    Examples:
        Compare the convergence at two tolerances, in a figure that fits one column of a paper:

        >>> import vicinal
        >>> coarse = vicinal.run("star-9", overrides={"stopping.tolerance": 1e-3}, lockstep=True)
        >>> fine = vicinal.run("star-9", lockstep=True)
        >>> runs = {"coarse": coarse, "fine": fine}
        >>> figure = vicinal.plot(runs, "convergence", width="column", out="convergence.pdf")
    """
    require_scale(scale)
    axes = parse_axes(x)
    plotted_runs = apply_combination(_open_labelled_runs(runs), combine)
    panel_names = [what] if isinstance(what, str) else list(what or ())
    if isinstance(agents, Iterator):
        agents = list(agents)
    for name in panel_names:
        figure.require_drawable_panel(name, plotted_runs)
    with as_user_error(PlotUnavailable):
        if ax is not None:
            if conflicting := [
                name for name, value in (("out", out), ("width", width), ("font", font)) if value
            ]:
                raise UserError(
                    f"plot(ax=..., {conflicting[0]}=...): the axes already have a figure; omit one"
                )
            for names in (panel_names, axes):
                if len(names) > 1:
                    raise UserError(f"plot(ax=...): got {', '.join(names)}; expected a single panel")
            # The caller's axes can hold only one plot. Avoid the "outcome" panel if possible, because it may
            # consist of several plots.
            panel_name = min(
                panel_names or figure.default_panel_names(plotted_runs, axes),
                key=lambda name: name == "outcome",
            )
            figure.draw_panel_on_axes(
                ax, plotted_runs, panel_name, agents=agents, nodes=nodes, scale=scale, x=axes
            )
            if plotted_runs[0].in_band and not headline:
                remove_captions([ax])
            return ax
        style = make_figure_style(width, font, font_size, headline=headline, scale=scale)
        panel_names = panel_names or figure.default_panel_names(plotted_runs, axes, nodes)
        new_figure = figure.build_figure(
            plotted_runs, panel_names, agents=agents, nodes=nodes, look=style, x=axes
        )
        if out is not None:
            with use_style(style.rc_params):
                save_figure(new_figure, out, style.dpi)
    return offer_to_notebook(new_figure, is_saved=out is not None)


def offer_to_notebook(new_figure: Figure, *, is_saved: bool) -> Figure:
    """Let a notebook show a figure made without pyplot: at the cell's end, unless it was shown or saved.

    These two hooks into notebooks are final. For anything else, users draw on pyplot's axes with ``ax=``.
    """
    new_figure._repr_png_ = partial(figure_to_png, new_figure)  # type: ignore[attr-defined]
    if in_notebook() and not is_saved:
        ipython = sys.modules["IPython"]
        events = ipython.get_ipython().events
        unshown = [new_figure]  # the hook must not keep a drawn figure alive, with its pixels
        new_figure.canvas.mpl_connect("draw_event", lambda event: unshown.clear())

        def show() -> None:
            events.unregister("post_execute", show)
            if unshown:
                ipython.display.display(unshown.pop())

        events.register("post_execute", show)
    return new_figure


@use_style({})
def figure_to_png(new_figure: Figure) -> bytes:
    buffer = io.BytesIO()
    new_figure.savefig(buffer, format="png")
    return buffer.getvalue()


def _open_labelled_runs(runs: PlottedRuns) -> list[PlottedRun]:
    """Open the runs. If they are given as a mapping, use its keys as labels."""
    if not isinstance(runs, Mapping):
        return open_runs(_list_directories(runs, "plot([])"))
    if not runs:
        raise UserError("plot({}): no run; expected at least one")
    in_band = not all(isinstance(group, Result | str | os.PathLike) for group in runs.values())
    return [
        replace(run, label=str(label), in_band=in_band)
        for label, group in runs.items()
        for run in open_runs(_list_directories(group, f"plot: label {label!r}"))
    ]


def _list_directories(runs: object, where: str) -> list[Path]:
    sources = list(runs) if isinstance(runs, Iterable) and not isinstance(runs, str) else [runs]
    if not sources:
        raise UserError(f"{where}: no run; expected at least one")
    return [_directory(run) for run in sources]


def _directory(run: object) -> Path:
    if isinstance(run, str | os.PathLike):
        return Path(run)
    if not isinstance(run, Result):
        raise UserError(
            f"plot: got a {type(run).__name__} as a run; expected a result or a run directory. For bands, "
            'pass {"label": [run, run, ...]}'
        )
    if run.run_dir is None:
        raise UserError(f"{run!r}: has no run directory to plot; pass a result of `vicinal.run(...)`")
    return Path(run.run_dir)
