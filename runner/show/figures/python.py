"""The Python plotting API, ``vicinal.plot``."""

from __future__ import annotations

import io
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.runner.errors import UserError
from vicinal.runner.judge.result import Result
from vicinal.runner.show.figures import figure, graph
from vicinal.runner.show.figures.canvas import PlotUnavailable, look_of, matplotlib_or_say, save
from vicinal.runner.show.figures.run import open_runs

if TYPE_CHECKING:
    import os

    from matplotlib.figure import Figure

    from vicinal.runner.show.figures.run import Run

Source = Result | str | Path  # a run, given by its result or its directory


def plot(
    runs: Source | Sequence[Source] | Mapping[str, Source],
    what: str | Sequence[str] | None = None,
    *,
    ax: Any = None,
    agents: Sequence[str] = (),
    nodes: str = graph.USUAL,
    out: str | os.PathLike[str] | None = None,
    width: float | str | None = None,
    font: str | None = None,
    font_size: float | None = None,
    headline: bool = True,
) -> Any:
    """Plot a run or compare several runs, as ``vicinal plot`` does.

    Args:
        runs: a result or a run directory, a sequence of them, or a mapping from legend labels to them.
        what: the panels: ``outcome``, ``convergence``, ``graph``, ``messages`` or a quantity such as
            ``allocations``. The default is an overview.
        ax: matplotlib axes on which to draw a single panel. By default a new figure is created.
        agents: plot only these agents.
        nodes: the quantity shown on the nodes of a graph.
        out: file for the new figure (.pdf, .svg or .png).
        width: width of the new figure in inches, or ``column`` or ``page`` for a two-column paper.
        font, font_size: font family and size. The default is matplotlib's font at 9.5 points.
        headline: whether to draw a title.

    Returns:
        ``ax`` if given, otherwise the new figure, which notebooks display inline.

    Raises:
        UserError: if a run, quantity or agent does not exist, or matplotlib is missing.
    """
    opened = _opened(runs)
    asked = [what] if isinstance(what, str) else list(what or ())
    for name in asked:
        figure.known(name, opened)
    try:
        if ax is not None:
            if given := [name for name, value in (("out", out), ("width", width), ("font", font)) if value]:
                raise UserError(f"plot(ax=..., {given[0]}=...): the axes already have a figure; omit one")
            if len(asked) > 1:
                raise UserError(f"plot(ax=...): got {', '.join(asked)}; expected a single panel")
            # The caller's axes can hold only one plot. Avoid the "outcome" panel if possible, because it may
            # consist of several plots.
            shown = min(asked or figure._default_panels(opened), key=lambda name: name == "outcome")
            figure.draw_on(ax, opened, shown, agents=agents, nodes=nodes)
            return ax
        look = look_of(width, font, font_size, headline=headline)
        asked = asked or figure._default_panels(opened)
        drawn = figure.drawn(opened, asked, agents=agents, nodes=nodes, look=look)
        if out is not None:
            with matplotlib_or_say().rc_context(look.rc_params):
                save(drawn, out, look.dpi)
    except PlotUnavailable as error:
        raise UserError(str(error)) from None
    # Notebooks need this to show a figure made without pyplot.
    drawn._repr_png_ = partial(_png, drawn)  # type: ignore[attr-defined]
    return drawn


def _png(drawn: Figure) -> bytes:
    written = io.BytesIO()
    drawn.savefig(written, format="png")
    return written.getvalue()


def _opened(runs: Source | Sequence[Source] | Mapping[str, Source]) -> list[Run]:
    """Open the runs. If they are given as a mapping, use its keys as labels."""
    if isinstance(runs, Mapping):
        opened = open_runs([_directory(run) for run in runs.values()])
        return [replace(run, label=str(name)) for run, name in zip(opened, runs, strict=True)]
    several = [runs] if isinstance(runs, Result | str | Path) else list(runs)
    if not several:
        raise UserError("plot([]): no run; expected at least one")
    return open_runs([_directory(run) for run in several])


def _directory(run: Source) -> Path:
    if not isinstance(run, Result):
        return Path(run)
    if run.run_dir is None:
        raise UserError(f"{run!r}: has no run directory to plot; pass a result of `vicinal.run(...)`")
    return Path(run.run_dir)
