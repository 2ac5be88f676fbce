"""Drawing of the communication graph, with nodes coloured by each agent's final value."""

import importlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.amounts import format_amount, format_decimals, zero_noise
from vicinal._base.spelling import spell_option
from vicinal._results.judge.departures import find_departed_agents
from vicinal._show.figures import node_categories
from vicinal._show.figures.canvas import (
    AROUND_PANEL,
    GREY,
    ORANGE,
    SHADE_COLOUR_MAP,
    axes_size_inches,
    label_y_axis,
    white_text_outline,
)
from vicinal._show.figures.graph_edges import DrawnNodes, draw_edges
from vicinal._show.figures.node_states import is_amount, list_state_keys, read_state_columns
from vicinal._show.figures.wrapping import find_font_size, measure_width, wrap_text
from vicinal._show.graph_layout import lay_out_graph as spots_of
from vicinal._show.graph_layout import read_given_positions
from vicinal.errors import UserError
from vicinal.interface.suggestions import did_you_mean
from vicinal.topologies._graphs.agent_names import name_agent

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.colors import Normalize
    from matplotlib.transforms import Bbox
    from numpy.typing import NDArray

    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface.legend import Quantity

DEFAULT_NODE_QUANTITY = "allocations"  # the quantity shown on the nodes by default
_RETURNED = (DEFAULT_NODE_QUANTITY, "values")  # for a user's function, both mean its return values
MAX_LABELLED_NODES = 40  # label every node in graphs with at most this many agents
MIN_PANEL_INCHES = 1.5  # the height that the colour bar and its label need beside a flat graph
_MIN_LABELLED_DIAMETER = (
    17.0  # The smallest node diameter, in points, at which a value can be written inside the node.
)
_NAME_POINTS = 7.5  # the font size of the names below the nodes
_MIN_VALUE_POINTS = 4.5  # the smallest font size of the values in the nodes
_BAR_FRACTION = 0.14  # of a figure's width, for the colour bar
_BAR_FONT_SIZES = 7.5  # the least room of the colour bar with its labels
_LEGEND_FRACTION = 0.33  # of a figure's width, for the legend of categories
_MAX_EXACT_LABEL = 1000  # smaller whole numbers fit inside a node
_MAX_DIAMETER = 30.0  # of a node, in points
_MIN_DIAMETER = 2.2  # of a node, in points
_GAP = 0.25  # the gap between graphs, as a fraction of a graph's width
_MARGIN = 0.17  # the outer margin, as a fraction of a graph's width
_LOG_COLOUR_RATIO = 20  # use a logarithmic colour scale if a value exceeds this multiple of the median
EQUAL_WITHIN = 1e-4  # values whose relative range is smaller get the same colour


def final_values(run: PlottedRun, what: str) -> tuple[str, dict[str, float]]:
    """Return the label of a quantity, such as the allocation, and each agent's final value of it. For a
    vector, only the first entry is used.

    Args:
        what: the quantity's key. If the run lacks the default (``DEFAULT_NODE_QUANTITY``), its first quantity
            is used.

    Raises:
        UserError: if the agents have no final values for this key.
    """
    quantities = list_node_quantities(run, what)
    keys = [*quantities, *read_state_columns(run)]
    if keys and what not in keys and what != DEFAULT_NODE_QUANTITY:
        choices = f"{', '.join(keys)}{did_you_mean(what, keys)}"
        raise UserError(
            f"{spell_option('nodes', what)}: {run.label} has no such values; expected one of {choices}"
        )
    quantity = next(iter(quantities.values()), None) if what == DEFAULT_NODE_QUANTITY else None
    quantity = quantities.get(what, quantity)
    if quantity is None:
        return "nothing to show", {}
    goods = max(len(x) for x in quantity.values.values())
    entry_suffix = f", {quantity.each} 0 of {goods}" if goods > 1 else ""
    return f"{quantity.name}{entry_suffix} ({quantity.unit})", {
        i: x[0] for i, x in quantity.values.items() if x
    }


def list_node_quantities(run: PlottedRun, what: str) -> dict[str, Quantity]:
    """Return the quantities that nodes can show, by key. They include ``what`` if it has final values."""
    quantities = {q.key: q for q in run.quantities if q.of == "agent" and q.values}
    if what not in quantities and what != DEFAULT_NODE_QUANTITY:
        quantities = _list_recorded_quantities(run, what) | quantities
    return quantities


def _list_recorded_quantities(run: PlottedRun, what: str) -> dict[str, Quantity]:
    """Return the agents' recorded quantities by key, with the last values of ``what`` if it is one."""
    quantities = {q.key: q for q in run.quantities if q.of == "agent" and q.name in run.record.measurements}
    if (quantity := quantities.pop(what, None)) is not None:
        departed = find_departed_agents(run.result)
        if values := {i: x for i, x in run.record.latest_vectors(quantity.name).items() if i not in departed}:
            quantities[what] = replace(quantity, values=values)
    return quantities


@dataclass(frozen=True, slots=True)
class GraphLayout:
    """The layout of graphs drawn side by side, each in a unit square.

    Attributes:
        runs: one run per graph.
        what: name and unit of the node values.
        values: for each run, agent -> value.
        spots: for each run, the node positions, shape (agents, 2), in the graph's node order.
        categories: for each run, agent -> value, if each value has its own colour. Otherwise it is empty.
    """

    runs: Sequence[PlottedRun]
    what: str
    values: list[dict[str, float]]
    spots: list[Any]
    categories: node_categories.Categories = ()

    @property
    def size(self) -> tuple[float, float]:
        """The total width and height, including margins and titles."""
        height = max(float(np.ptp(positions[:, 1])) for positions in self.spots)
        return len(self.runs) + (len(self.runs) - 1) * _GAP + _MARGIN, height + _MARGIN + self.title_height

    @property
    def title_height(self) -> float:
        """The height reserved for titles, which is 0 for a single graph."""
        return 0.1 if len(self.runs) > 1 else 0.0


def lay_out_graphs(runs: Sequence[PlottedRun], what: str) -> GraphLayout:
    """Compute the node positions and values for the graph of each run.

    Args:
        runs: at least one.
        what: the key of a quantity or of the agents' states. The default falls back on the states.
    Raises:
        UserError: for an unknown ``what``.
    """
    positions = [
        _fit_to_unit_square(_place_nodes(run)) + np.array([k * (1 + _GAP), 0.0]) for k, run in enumerate(runs)
    ]
    if what in _RETURNED and (returned := node_categories.find_returned_categories(runs)):
        return GraphLayout(runs, "value", _select_short_numbers(returned), positions, returned)
    named = [final_values(run, what) for run in runs]
    values = [by_agent for _, by_agent in named]
    if not any(values) and (keys := list_state_keys(runs)) and what in (DEFAULT_NODE_QUANTITY, *keys):
        return _lay_out_states(runs, what if what in keys else keys[0], positions)
    return GraphLayout(runs, named[0][0], values, positions)


def _place_nodes(run: PlottedRun) -> NDArray[np.float64]:
    """Return the nodes' ``pos``, as on the page, or else a layout."""
    graph = run.loaded.graph
    given = read_given_positions(run.loaded._stored_attributes, tuple(graph))
    return spots_of(graph, tuple(graph)) if given is None else given


def find_drawing_width(placed: GraphLayout, inches: float) -> float:
    """Return how much of this width the colour bar or the legend leaves to the graphs."""
    fraction = _LEGEND_FRACTION if placed.categories else _BAR_FRACTION
    return max(inches - max(fraction * inches, _BAR_FONT_SIZES * find_font_size() / 72), inches / 3)


def _lay_out_states(runs: Sequence[PlottedRun], key: str, positions: list[Any]) -> GraphLayout:
    """Show one key of the states: amounts on a scale, or else each value, such as infinity, in its colour."""
    columns = [read_state_columns(run)[key] for run in runs]
    label = f"{key} (final state)"
    if all(is_amount(x) for column in columns for x in column.values()):
        return GraphLayout(runs, label, [{i: float(x) for i, x in c.items()} for c in columns], positions)
    names = [{i: x if is_amount(x) else str(x) for i, x in column.items()} for column in columns]
    return GraphLayout(runs, label, _select_short_numbers(names), positions, names)


def _select_short_numbers(categories: node_categories.Categories) -> list[dict[str, float]]:
    """Return the whole numbers that fit inside a node."""
    return [
        {i: x for i, x in by_agent.items() if type(x) is int and abs(x) < _MAX_EXACT_LABEL}
        for by_agent in categories
    ]


def draw_graphs(axes: Axes, placed: GraphLayout, inches: float) -> None:
    """Draw the graphs with a shared colour scale.

    Args:
        axes: axes used only for the graphs.
        placed: the layout from ``lay_out_graphs``.
        inches: side length of each graph's square.
    """
    norm = _colour_norm(placed.values)
    colour_map = importlib.import_module("matplotlib").colormaps[SHADE_COLOUR_MAP]
    colour_of = node_categories.choose_colours(placed.categories)
    notes = []
    for k in range(len(placed.runs)):
        if placed.categories:
            colours = {i: colour_of[x] for i, x in placed.categories[k].items()}
        else:
            colours = {i: colour_map(norm(x)) for i, x in placed.values[k].items()}
        notes += _draw_labelled_graph(axes, placed, k, colours, inches)
    width, height = placed.size
    panel_inches = max(MIN_PANEL_INCHES, inches * height)
    if placed.categories:
        node_categories.add_category_legend(axes, placed.categories, placed.what, panel_inches)
    elif norm.vmin is not None and norm.vmax is not None and norm.vmax > norm.vmin:
        mappable = importlib.import_module("matplotlib.cm").ScalarMappable(norm, colour_map)
        bar = axes.figure.colorbar(mappable, ax=axes, shrink=0.8, pad=0.02, aspect=28)
        label_y_axis(bar.ax, placed.what, panel_inches)
        bar.outline.set_linewidth(0.6)
    elif norm.vmin is not None and any(placed.values):
        lacks_values = any(
            len(x) < len(run.loaded.graph) for x, run in zip(placed.values, placed.runs, strict=True)
        )
        exception = " but at the white nodes" if lacks_values else ""
        notes.append(f"{placed.what}: {format_amount(norm.vmin)} everywhere{exception}")
    else:
        notes.append("no colours: the agents have no final number or text")
    if notes:
        room = max(inches * width, find_drawing_width(placed, axes_size_inches(axes)[0]))
        _write_notes(axes, wrap_text("\n".join(notes), room))
    bottom = min(float(positions[:, 1].min()) for positions in placed.spots) - _MARGIN / 2
    # Without these anchors, the layout would count on free space around the graph, and cut texts off.
    has_side = bool(placed.categories) or axes.get_anchor() != "C"  # a colour bar moves the anchor
    axes.set_aspect("equal", anchor="NE" if has_side else "N")
    axes.set_axis_off()
    axes.set_xlim(-0.5 - _MARGIN / 2, -0.5 - _MARGIN / 2 + width)
    axes.set_ylim(bottom, bottom + height)


def _write_notes(axes: Axes, text: str) -> None:
    """Write a text below the room that the layout gives the panel, which a flat graph does not fill."""
    axes.annotate(
        text,
        (0.5, 0.0),
        (0, -1.5 * _NAME_POINTS),  # it clears the lowest names
        xycoords=("axes fraction", partial(_find_room, axes)),
        textcoords="offset points",
        ha="center",
        va="top",
        parse_math=False,
        label=AROUND_PANEL,
    )


def _find_room(axes: Axes, renderer: object) -> Bbox:
    return axes.get_position(original=True).transformed(axes.figure.transSubfigure)


def _draw_labelled_graph(
    axes: Axes, placed: GraphLayout, k: int, colours: Mapping[str, Sequence[float]], inches: float
) -> list[str]:
    """Draw the k-th graph with the labels that fit, and return the notes that stand below the panel."""
    run, values = placed.runs[k], placed.values[k]
    position_of = dict(zip(run.loaded.graph, placed.spots[k], strict=True))
    names = {i: name_agent(i, run.loaded.nodes) for i in position_of}
    size = _node_diameter(placed.spots[k], inches)
    are_labelled = len(names) <= MAX_LABELLED_NODES and size >= _MIN_LABELLED_DIAMETER
    have_values = are_labelled and _choose_value_font(values, size) >= _MIN_VALUE_POINTS
    have_names = have_values and _do_names_fit(
        placed.spots[k] - (k * (1 + _GAP), 0), list(names.values()), size, inches
    )
    nodes = DrawnNodes(position_of, size, inches, have_names)
    _draw_graph(axes, run, nodes, colours)
    if have_values:
        _label_nodes(axes, nodes, names, values, colours)
    notes = [] if have_names or placed.categories else _name_extremes(axes, nodes, names, values)
    if len(placed.runs) == 1:
        return notes
    top = max(float(positions[:, 1].max()) for positions in placed.spots) + placed.title_height
    title = wrap_text(run.label, inches * (1 + _MARGIN))
    axes.text(k * (1 + _GAP), top, title, ha="center", va="bottom", parse_math=False, label=AROUND_PANEL)
    return [f"{run.label}, {note}" for note in notes]


def _draw_graph(
    axes: Axes, run: PlottedRun, nodes: DrawnNodes, colours: Mapping[str, Sequence[float]]
) -> None:
    graph, directed = run.loaded.graph, run.loaded.directed
    draw_edges(axes, graph.reverse(copy=False), nodes, directed=directed)
    position_of, size = nodes.position_of, nodes.diameter
    suppliers = set(run.result.presentation.get("suppliers", ()))
    for marker, scale, supplying in (("o", 1.0, False), ("s", 0.9, True)):
        if agents := [i for i in graph if (i in suppliers) == supplying]:
            x, y = np.array([position_of[i] for i in agents]).T
            axes.scatter(
                x,
                y,
                s=(scale * size) ** 2,
                c=[colours.get(i, "white") for i in agents],
                marker=marker,
                edgecolors="#333333" if size > 6 else "none",
                linewidths=0.6,
                zorder=2,
            )


def _colour_norm(values: Sequence[dict[str, float]]) -> Normalize:
    """Return the matplotlib norm that maps values to colours. It is normally linear. If there are
    outliers, it is logarithmic for values above the median.
    """
    colors = importlib.import_module("matplotlib.colors")
    all_values = np.array([x for run_values in values for x in run_values.values()] or [0.0])
    low, high = float(all_values.min()), float(all_values.max())
    if 0 < high - low < EQUAL_WITHIN * abs(high):  # do not spread the colours over a solver's residual error
        low, high = low - 0.1 * abs(high), high + 0.1 * abs(high)
    median = float(np.median(np.abs(all_values)))
    has_outliers = median > 0 and float(np.abs(all_values).max()) > _LOG_COLOUR_RATIO * median
    norm: Normalize = (
        colors.SymLogNorm(median, vmin=low, vmax=high) if has_outliers else colors.Normalize(low, high)
    )
    return norm


def _fit_to_unit_square(positions: NDArray[np.float64]) -> NDArray[np.float64]:
    """Scale the positions into a unit square centred on the origin."""
    low, high = positions.min(0), positions.max(0)
    return np.asarray((positions - (low + high) / 2) / (float((high - low).max()) or 1.0))


def _node_diameter(positions: NDArray[np.float64], inches: float) -> float:
    """Return a node diameter, in points, at which most nodes do not overlap."""
    if len(positions) > 2000:
        return _MIN_DIAMETER
    gaps = np.linalg.norm(positions[:, None] - positions[None], axis=2)
    np.fill_diagonal(gaps, np.inf)
    spacing = float(np.quantile(gaps.min(axis=1), 0.1)) * inches * 72
    max_diameter = 0.9 * _MARGIN * inches * 72  # keeps nodes at the border from being clipped
    return float(np.clip(0.8 * spacing, _MIN_DIAMETER, min(_MAX_DIAMETER, max_diameter)))


def _do_names_fit(positions: NDArray[np.float64], names: Sequence[str], size: float, inches: float) -> bool:
    """Return whether the name below each node keeps clear of the other names and values, and of the sides.

    ``size`` is a node's diameter in points, and ``inches`` the length of one unit of the ``positions``.
    """
    points = 72 * inches * positions
    half_widths = np.array([36 * measure_width(name, _NAME_POINTS) for name in names])
    across, down = np.moveaxis(points[:, None] - points[None], 2, 0)
    on_name = (np.abs(across) < half_widths[:, None] + half_widths) & (np.abs(down) < _NAME_POINTS)
    np.fill_diagonal(on_name, False)
    is_level_with_value = np.abs(down - (size + _NAME_POINTS) / 2 - 1) < _NAME_POINTS
    on_value = (np.abs(across) < half_widths[:, None] + size / 3) & is_level_with_value
    is_outside = np.abs(points[:, 0]) + half_widths > 72 * inches * (1 + _GAP) / 2
    return not (on_name.any() or on_value.any() or is_outside.any())


def _choose_value_font(values: Mapping[str, float], diameter: float) -> float:
    """Return the font size at which all values fit into nodes of this diameter, both in points."""
    largest = max(map(abs, values.values()), default=0.0)
    widths = [72 * measure_width(_format_compactly(x, largest), 1.0) for x in values.values()]  # at 1 point
    return min(8.5, 0.36 * diameter, diameter / max(widths, default=1.0))


def _label_nodes(
    axes: Axes,
    nodes: DrawnNodes,
    names: Mapping[str, str],
    values: Mapping[str, float],
    colours: Mapping[str, Sequence[float]],
) -> None:
    """Write the values into the nodes, and any names below them."""
    points: dict[str, Any] = {"textcoords": "offset points", "ha": "center"}
    largest = max(map(abs, values.values()), default=0.0)
    font = _choose_value_font(values, nodes.diameter)
    for i, position in nodes.position_of.items():
        if i in values:
            dark = np.dot(colours[i][:3], (0.299, 0.587, 0.114)) < 0.5
            axes.annotate(
                _format_compactly(values[i], largest),
                tuple(position),
                (0, 0),
                va="center",
                color="white" if dark else "black",
                fontsize=font,
                **points,
            )
        if nodes.have_names:
            axes.annotate(
                names[i].replace("$", r"\$"),
                tuple(position),
                (0, -nodes.diameter / 2 - 1),
                va="top",
                color=GREY,
                fontsize=_NAME_POINTS,
                path_effects=[white_text_outline()],
                **points,
            )


def _name_extremes(
    axes: Axes, nodes: DrawnNodes, names: Mapping[str, str], values: Mapping[str, float]
) -> list[str]:
    """Frame the nodes with the largest and the smallest value by triangles, and return the notes on them."""
    if not values or max(values.values()) == min(values.values()):
        return []
    notes = []
    for label, marker, pick in (("△ largest", "^", max), ("▽ smallest", "v", min)):
        i = pick(sorted(values), key=lambda agent: values[agent])
        # The triangle lies behind a node that is large enough to hold its value, and else in front of all.
        layer = 1.5 if nodes.diameter >= _MIN_LABELLED_DIAMETER else 2.5
        style: dict[str, Any] = {"markerfacecolor": "none", "markeredgecolor": ORANGE, "clip_on": False}
        axes.plot(
            *nodes.position_of[i], marker=marker, markersize=1.1 * nodes.diameter + 6, zorder=layer, **style
        )
        notes.append(f"{label}: {names[i]}, " + format_amount(values[i], 4).replace("-", "−"))
    return notes


def _format_compactly(value: float, largest: float = 1.0) -> str:
    """Format a value to fit inside a node. ``largest`` is the largest magnitude of any node's value."""
    decimals = 2 if value % 1 and abs(value) < 100 else 0
    return format_decimals(zero_noise(value, largest), decimals).replace("-", "−")
