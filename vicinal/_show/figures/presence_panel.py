"""The panel that shows who is absent in each round under ``links.churn``, with a row for each agent."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from vicinal._results.judge.departures import find_departed_agents
from vicinal._show.absent_agents import AbsentAgents, find_absent_agents
from vicinal._show.figures.canvas import GREY, adapt_colour
from vicinal._show.figures.wrapping import find_font_size
from vicinal.topologies._graphs.agent_names import name_agent

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.record import Integers

PRESENCE_PANEL = "presence"
# More rows or columns would be thinner than a pixel, so evenly spaced ones stand for all.
_MAX_AGENTS = 100
_MAX_ROUNDS = 1000
_MAX_NAME_LENGTH = 16
_NAME_SPACING = 1.7  # in font sizes, before the layout takes room from the panel


def find_absences(run: PlottedRun) -> AbsentAgents | None:
    """Return a run's absences, or None if it has no churn, or a quantity of its own has the panel's name."""
    folder = run.directory or run.result.run_dir
    absences = None if run.in_band else find_absent_agents(run.loaded, Path(folder) if folder else None)
    is_drawable = absences and run.result.rounds and all(x.key != PRESENCE_PANEL for x in run.quantities)
    return absences if is_drawable else None


def draw_presence(
    run: PlottedRun, absences: AbsentAgents, chosen: Sequence[str], axes: Axes, inches: float
) -> None:
    """Shade the rounds in which the ``chosen`` agents are absent, or all agents if there are none."""
    from matplotlib.colors import ListedColormap

    nodes = run.loaded.nodes
    candidates = [agent for agent in nodes if agent in chosen] or list(nodes)
    agents = [candidates[k] for k in _space_evenly(len(candidates), _MAX_AGENTS)]
    rounds = _space_evenly(run.result.rounds, _MAX_ROUNDS)
    is_absent = absences.tabulate(agents, rounds)
    is_absent[np.isin(agents, list(find_departed_agents(run.result)))] = True
    centres = np.asarray(run.locate(rounds), float)
    borders = np.concatenate([centres[:1], (centres[:-1] + centres[1:]) / 2, centres[-1:]])
    colours = ListedColormap(["none", adapt_colour(GREY)])
    rows = np.arange(len(agents) + 1) - 0.5
    axes.pcolormesh(borders, rows, is_absent, cmap=colours, vmin=0, vmax=1, rasterized=True)
    axes.set_ylim(rows[-1], rows[0])
    axes.grid(visible=False)
    _name_rows(axes, [name_agent(agent, nodes) for agent in agents], inches)
    label = ["agent (grey: absent)"]
    if len(agents) < len(candidates):
        label.append(f"{len(agents)} of {len(candidates):,} agents")
    if len(rounds) < run.result.rounds:
        label.append(f"{len(rounds):,} of {run.result.rounds:,} rounds")
    axes.set_ylabel("\n".join(label))


def _space_evenly(count: int, limit: int) -> Integers:
    """Return the indices below ``count``, or ``limit`` of them from the first to the last."""
    return np.linspace(0, count - 1, min(count, limit)).round().astype(np.int64)


def _name_rows(axes: Axes, names: list[str], inches: float) -> None:
    """Label as many rows as fit into a panel of this height, with its title and its axis."""
    room = 72 * inches / (_NAME_SPACING * find_font_size())
    step = int(np.ceil(len(names) / max(room, 1.0)))
    short = [x if len(x) <= _MAX_NAME_LENGTH else f"{x[: _MAX_NAME_LENGTH - 1]}…" for x in names]
    axes.set_yticks(range(0, len(names), step), short[::step], parse_math=False)
