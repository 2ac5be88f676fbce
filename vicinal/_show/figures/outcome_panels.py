"""Figure panels that show a run's outcome. Allocations and votes are drawn as bars, and lotteries and actions
as grids.
"""

import importlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._results.judge.result import get_units
from vicinal._results.judge.units import add_unit
from vicinal._show.figures.canvas import (
    ORANGE,
    PALETTE,
    UNNAMED_RUN,
    adapt_colour,
    axes_size_inches,
    blank_control_characters,
    choose_look,
    room_beside_panel,
)
from vicinal._show.figures.keys import add_side_legend
from vicinal._show.figures.layout import estimate_margins, label_positions
from vicinal._show.figures.wrapping import measure_height, measure_width
from vicinal._show.outcome_text import get_outcome_table, sort_names
from vicinal.errors import UserError
from vicinal.interface.legend import to_title
from vicinal.interface.suggestions import did_you_mean

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.axis import Axis

    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface.outcome import NamedColumn, OutcomeTable

    # A figure panel: its title, its height in inches, and the function that draws it.
    Drawing = tuple[str, float, Callable[[Any, float], None]]

_BAR_HEIGHT = 2.3  # inches
# A vector with more entries than this is drawn as one grid, instead of one panel per entry.
_MAX_VECTOR_PANELS = 4
_LONGEST_LABEL = 24


def list_outcome_panels(
    runs: Sequence[PlottedRun], agents: Sequence[str], column_name: str | None = None
) -> list[Drawing]:
    """Return the figure panels that show the main outcome, such as the allocation, and the payments. If
    ``column_name`` names a column of the outcome table, return the panels for that column instead.

    Raises:
        UserError: if an agent is unknown.
    """
    if not all(run.ended for run in runs):
        return []
    tables = [get_outcome_table(run.result) for run in runs]
    labels = _label_agents(tables, agents)
    drawings: list[Drawing] = []
    bars: dict[str, list[Mapping[str, Any]]] = {}  # a panel's title -> each run's values
    for k, (run, table) in enumerate(zip(runs, tables, strict=True)):
        units = get_units(run.result)
        for column in _select_columns(table, column_name):
            unit = units.money if column.kind == "payment" else units.of_column(column.name)
            if len(runs) == 1 and _is_common_vector(column):
                drawings.append(_common_vector_panel(table, column, unit))
            elif column.kind in ("lottery", "actions") or len(column.entries) > _MAX_VECTOR_PANELS:
                title, inches, draw = _vector_panels(table, column, labels)
                title = add_unit(title, unit)
                drawings.append((f"{run.label}: {title}" if len(runs) > 1 else title, inches, draw))
            else:
                for entry, cells in column.entries.items():
                    bars.setdefault(_title_bars(column, entry, unit), [{} for _ in runs])[k] = cells
    suppliers = frozenset(i for table in tables for i in table.suppliers)
    for title, values in bars.items():
        draw = partial(_draw_bars, labels, values, suppliers)
        drawings.append((title + ("; hatched: suppliers" if suppliers else ""), _BAR_HEIGHT, draw))
    return drawings


def draw_beliefs_by_stage(run: PlottedRun, agents: Sequence[str], axes: Axes, inches: float) -> None:
    """Draw a dynamic game's public beliefs, at the positions of the stages in its grid of actions."""
    names: list[str] = []
    for agent, label in _label_agents([get_outcome_table(run.result)], agents).items():
        by_type: dict[str, dict[int, float]] = {}
        for row in run.result.numbers["equilibrium"]:
            if row["agent"] == agent:
                by_type.setdefault(row["type"], {})[row["stage"]] = row["belief"]
        for name in list(by_type)[: 1 if len(by_type) == 2 else None]:  # the second of two adds nothing
            look = choose_look(len(names))
            (line,) = axes.plot(list(by_type[name].values()), ".--" if names else "o-", color=look.colour)
            if len(names) >= len(PALETTE):
                line.set(linestyle=look.dashes, marker=look.marker)
            names.append(blank_control_characters(f"{label}: {name}"))
    stages = run.result.numbers["equilibrium"][-1]["stage"]
    axes.set(xlabel="stage", ylabel="probability", xlim=(-0.5, stages - 0.5), ylim=(-0.05, 1.05))
    width = axes_size_inches(axes)[0] - room_beside_panel(axes)
    _label_ticks(axes.xaxis, [str(k + 1) for k in range(stages)], width)
    add_side_legend(axes, list(axes.lines), names)


def _label_agents(tables: Sequence[OutcomeTable], agents: Sequence[str]) -> dict[str, str]:
    """Return the display name of each of the ``agents``, or of all agents if there are none."""
    labels = {i: table.labels.get(i, i) for table in tables for i in table.rows}
    for agent in agents:
        if agent not in labels:
            raise UserError(f"agent {agent}: has no outcome{did_you_mean(agent, labels)}")
    return {i: labels[i] for i in agents or sort_names(labels)}


def _is_common_vector(column: NamedColumn) -> bool:
    """Return whether all agents have the same amounts of several goods, as with public goods."""
    return column.kind == "amounts" and len(column.entries) > 1 and column.unanimous


def _common_vector_panel(table: OutcomeTable, column: NamedColumn, unit: str) -> Drawing:
    names = {name: name for name in column.entries}
    row = column.row(next(iter(table.rows)))
    title = f"{add_unit(to_title(column.name), unit)}, the same for all agents"
    return title, _BAR_HEIGHT, partial(_draw_bars, names, [row], frozenset())


def _title_bars(column: NamedColumn, entry: str, unit: str) -> str:
    name = add_unit(to_title(column.name), unit)
    if column.kind == "payment":
        name = f"Payment ({unit}{'; ' if unit else ''}negative: received)"
    return f"{name}: {entry}" if entry else name


def _select_columns(table: OutcomeTable, column_name: str | None) -> Iterator[NamedColumn]:
    drawable = [column for column in table.named if column.numeric or column.kind == "actions"]
    for k, column in enumerate(drawable):
        if column.name == column_name or (column_name is None and (k == 0 or column.kind == "payment")):
            yield column


def _vector_panels(table: OutcomeTable, column: NamedColumn, labels: Mapping[str, str]) -> Drawing:
    choice = next((c for c in table.named if c.kind in ("choice", "winner")), None)
    drawn = choice.entries[""] if choice else {}
    if choice and choice.kind == "winner" and column.unanimous:
        voter = next(iter(drawn))
        draw = partial(_draw_bars, {name: name for name in column.entries}, [column.row(voter)], frozenset())
        return f"Chance of each alternative; drawn winner: {drawn[voter]}", _BAR_HEIGHT, draw
    title = f"Chance of each {choice.name}; framed: drawn" if choice else to_title(column.name)
    return title, min(7.0, 1.0 + 0.25 * len(labels)), partial(_draw_grid, labels, column, drawn)


def _draw_bars(
    labels: Mapping[str, str],
    runs: Sequence[Mapping[str, object]],
    hatched: frozenset[str],
    axes: Axes,
    inches: float,
) -> None:
    # Draw each run's bars as one PolyCollection, because ``axes.bar`` is slow with thousands of agents.
    polygons = importlib.import_module("matplotlib.collections").PolyCollection
    width = 0.8 / len(runs)
    for k, values in enumerate(runs):
        bars: dict[bool, list[Any]] = {False: [], True: []}
        for position, key in enumerate(labels):
            left, top = position - 0.4 + k * width, values.get(key) or 0.0
            bars[key in hatched].append([(left, 0), (left, top), (left + width, top), (left + width, 0)])
        look = choose_look(k)
        style = {"facecolor": look.colour, "edgecolor": "white", "linewidth": 0}
        axes.add_collection(
            polygons(bars[False], label=f"{UNNAMED_RUN}{k}", hatch=look.hatch or None, **style)
        )
        if bars[True]:
            axes.add_collection(polygons(bars[True], hatch=f"{look.hatch}////", **style))
    axes.autoscale_view()
    axes.axhline(0, color=adapt_colour("black"), linewidth=0.7)
    axes.set_xlim(-0.6, len(labels) - 0.4)
    axes.xaxis.grid(visible=False)
    axes.set_axisbelow(True)
    _label_ticks(axes.xaxis, list(labels.values()), axes_size_inches(axes)[0])


def _draw_grid(
    labels: Mapping[str, str], column: NamedColumn, drawn: Mapping[str, str], axes: Axes, inches: float
) -> None:
    entries = list(column.entries)
    cells: list[list[Any]] = [[column.entries[entry].get(i) for entry in entries] for i in labels]
    style: dict[str, Any] = {"cmap": "Blues", **({"vmin": 0, "vmax": 1} if column.kind == "lottery" else {})}
    actions = []
    if column.kind == "actions":
        actions = sorted({cell for entry in column.entries.values() for cell in entry.values()})
        cells = [[None if cell is None else actions.index(cell) for cell in row] for row in cells]
        colour_map = importlib.import_module("matplotlib").colormaps["cividis"].resampled(len(actions))
        style = {"cmap": colour_map, "vmin": -0.5, "vmax": len(actions) - 0.5}
        axes.set_xlabel("stage")
    values = np.array(cells, float)
    image = axes.imshow(values, aspect="auto", interpolation="nearest", **style)
    axes.grid(visible=False)
    _label_ticks(axes.yaxis, list(labels.values()), inches)
    width = min(axes_size_inches(axes)[0], estimate_margins([axes]).panel)
    has_room = len(entries) * measure_width("100% ") <= width and len(labels) * measure_height("%") <= inches
    if column.kind == "lottery" and has_room:
        for y, x in np.argwhere(values >= 0.005).tolist():
            text_colour = "white" if values[y, x] > 0.6 else "black"
            axes.text(x, y, f"{values[y, x]:.0%}", ha="center", va="center", color=text_colour)
    else:
        bar = axes.figure.colorbar(image, cax=axes.inset_axes((1.015, 0, 0.02, 1)))
        if actions:
            bar.set_ticks(
                range(len(actions)), labels=list(map(blank_control_characters, actions)), parse_math=False
            )
    rectangle = importlib.import_module("matplotlib.patches").Rectangle
    for row, agent in enumerate(labels):
        if drawn.get(agent) in entries:
            corner = (entries.index(drawn[agent]) - 0.5, row - 0.5)
            axes.add_patch(rectangle(corner, 1, 1, fill=False, edgecolor=ORANGE, linewidth=1.6))
    _label_ticks(axes.xaxis, entries, min(width, estimate_margins([axes]).panel))


def _label_ticks(axis: Axis, names: Sequence[str], inches: float) -> None:
    """Label as many positions as fit along the axis. A long name keeps both ends, since either may differ."""
    half = _LONGEST_LABEL // 2
    printable = map(blank_control_characters, names)
    short = [name if len(name) <= _LONGEST_LABEL else f"{name[:half]}…{name[-half:]}" for name in printable]
    label_positions(axis, short, inches)
