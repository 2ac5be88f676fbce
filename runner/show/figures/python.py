"""Figures of runs from a program: drawn on its own axes, into a file, or shown by a notebook."""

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

    from vicinal.runner.show.figures.run import Run

Source = Result | str | Path  # a run: its result, or its directory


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
    """Draw a run, or several to compare them; what ``vicinal plot`` draws, too.

    Args:
        runs: a result or a run's directory, several of them, or name -> one of them.
        what: ``convergence``, ``graph``, ``messages``, or what the mechanism measures, as ``allocations``; a
            panel each. None: convergence, and of one run what belongs to it.
        ax: axes of matplotlib to draw one panel on, in their style; without them there is a new figure.
        agents: only these agents' lines.
        nodes: what stands on the agents of a graph.
        out: where to write the new figure: .pdf, .svg or .png.
        width: of the new figure in inches, or ``column`` or ``page`` of a paper in two columns.
        font, font_size: its letters; None: matplotlib's usual ones, 9.5 points.
        headline: whether it has a title.
    Returns:
        ``ax``, or the new figure, which a notebook shows and ``savefig`` writes.
    Raises:
        UserError: for what there is not; if matplotlib is missing.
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
            shown = asked[0] if asked else "convergence"
            figure.draw_on(ax, opened, shown, agents=agents, nodes=nodes)
            return ax
        look = look_of(width, font, font_size, headline=headline)
        asked = asked or (list(figure.overview(opened[0])) if len(opened) == 1 else ["convergence"])
        drawn = figure.drawn(opened, asked, agents=agents, nodes=nodes, look=look)
        if out is not None:
            with matplotlib_or_say().rc_context(look.style):
                save(drawn, out, look.dpi)
    except PlotUnavailable as error:
        raise UserError(str(error)) from None
    drawn._repr_png_ = partial(_png, drawn)  # notebooks ask for it; figures of pyplot alone are shown anyway
    return drawn


def _png(drawn: Any) -> bytes:
    written = io.BytesIO()
    drawn.savefig(written, format="png")
    return written.getvalue()


def _opened(runs: Source | Sequence[Source] | Mapping[str, Source]) -> list[Run]:
    """The runs, with the names that they are given."""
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
