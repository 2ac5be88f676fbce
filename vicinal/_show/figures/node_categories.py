"""Give the nodes of a graph one colour for each value, if the values are texts or labels and no amounts."""

import colorsys
import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from enum import Enum
from typing import TYPE_CHECKING, Any

from vicinal._show.figures.canvas import PALETTE, blank_control_characters, room_beside_panel
from vicinal._show.figures.keys import add_side_legend
from vicinal._show.figures.wrapping import wrap_text
from vicinal.node._arrays.references import list_files

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun

Colour = tuple[float, float, float, float]
type Categories = Sequence[Mapping[str, Any]]  # for each run, agent -> its value

MAX_CATEGORIES = 20  # the size of matplotlib's largest palette of distinct colours
_MAX_NAME_LENGTH = 24  # in the legend, which must leave room for the graph
_LEGEND_ROWS_PER_INCH = 4
_HUE_STEP = (math.sqrt(5) - 1) / 2  # the golden ratio keeps successive hues far apart


def find_returned_categories(runs: Sequence[PlottedRun]) -> Categories:
    """Return the agents' values if they are texts, truth values, nodes or a few repeated whole numbers."""
    returned = [_read_return_values(run) for run in runs]
    values = [value for by_agent in returned for value in by_agent.values()]
    if any(type(value) is int and abs(value) >= 10**_MAX_NAME_LENGTH for value in values):
        return []
    nodes = {node for run in runs for node in run.loaded.nodes.values()}
    others = [value for value in values if type(value) not in (int, float)]
    if others:
        are_names = all(isinstance(x, str | bool | Enum) or _is_tuple_node(x, nodes) for x in others)
        numbers = {value for value in values if type(value) in (int, float)}
        return returned if are_names and len(numbers) <= MAX_CATEGORIES else []
    are_whole = all(type(value) is int or math.isinf(value) for value in values)
    return returned if are_whole and _are_few_and_repeated(returned) else []


def _read_return_values(run: PlottedRun) -> dict[str, Any]:
    """Return what a user's function returned by agent id, without None. Files of arrays are not loaded."""
    stored = run.result.numbers.get("values") if run.loaded._runs_function else None
    if not stored or list_files(stored):
        return {}
    ids = {node: agent for agent, node in run.loaded.nodes.items()}
    return {ids.get(node, node): x for node, x in run.result.values.items() if x is not None}


def _is_tuple_node(value: object, nodes: Collection[object]) -> bool:
    try:
        return isinstance(value, tuple) and value in nodes
    except TypeError:  # it holds a list or the like, so it has no hash
        return False


def _are_few_and_repeated(categories: Categories) -> bool:
    distinct = {value for by_agent in categories for value in by_agent.values()}
    is_repeated = any(len(set(by_agent.values())) < len(by_agent) for by_agent in categories)
    return is_repeated and 1 < len(distinct) <= MAX_CATEGORIES


def choose_colours(categories: Categories) -> dict[Any, Colour]:
    """Return a different colour for each value, in ascending order. Names of colours get those colours."""
    from matplotlib.colors import CSS4_COLORS, to_rgba

    distinct = {value for by_agent in categories for value in by_agent.values()}
    numbers = {value for value in distinct if isinstance(value, int | float)}
    values = [*sorted(numbers), *sorted(distinct - numbers, key=repr)]
    colours: dict[Any, Colour] = {}
    for value in values:
        code = CSS4_COLORS.get((str(value.name) if isinstance(value, Enum) else str(value)).lower())
        if code and to_rgba(code) not in colours.values():
            colours[value] = to_rgba(code)
    palette = [to_rgba(colour) for colour in _choose_palette(len(values))]
    if colours:  # the other values get the colours that differ most from the named ones
        palette.sort(key=lambda colour: -min(math.dist(colour, named) for named in colours.values()))
    unused = iter(palette)
    return {value: colours.get(value) or next(unused) for value in values}


def _choose_palette(count: int) -> Sequence[Any]:
    from matplotlib import colormaps

    if count <= len(PALETTE):
        return PALETTE
    if count <= MAX_CATEGORIES:
        pairs = [colormaps["tab20"](k) for k in range(MAX_CATEGORIES)]
        return pairs[::2] + pairs[1::2]  # the dark shade of each hue first
    return [colorsys.hsv_to_rgb(k * _HUE_STEP % 1, 0.7, 0.9) for k in range(count)]


def add_category_legend(axes: Axes, categories: Categories, title: str, inches: float) -> None:
    """List the most frequent values with their colours, beside a panel of this height."""
    from matplotlib.patches import Patch

    counts = Counter(value for by_agent in categories for value in by_agent.values())
    frequent = dict(counts.most_common(MAX_CATEGORIES))
    colours = {value: colour for value, colour in choose_colours(categories).items() if value in frequent}
    if len(counts) > len(colours):
        title += f"\n({len(colours)} of {len(counts):,})"
    printable = [blank_control_characters(str(value)) for value in colours]
    add_side_legend(
        axes,
        [Patch(facecolor=colour, edgecolor="#333333", linewidth=0.6) for colour in colours.values()],
        [x if len(x) <= _MAX_NAME_LENGTH else f"{x[: _MAX_NAME_LENGTH - 1]}…" for x in printable],
        title=wrap_text(title, room_beside_panel(axes)),
        max_columns=math.ceil(len(colours) / (_LEGEND_ROWS_PER_INCH * inches)),
        handle_length=1.0,
    )
