"""Fit a figure's texts around its panels.

Matplotlib's constrained layout places the texts, but takes their room from the panels, and lets wide ones run
off the figure. So each text is first wrapped to the room that it will have, and the figure grows by its
height. The sizes are estimates, because a trial layout would take a third of the time of drawing.
"""

import math
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal._show.figures.canvas import AROUND_PANEL, BESIDE_PANEL, axes_size_inches
from vicinal._show.figures.keys import move_key
from vicinal._show.figures.wrapping import find_font_size, measure_height, measure_width, wrap_text

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.axis import Axis
    from matplotlib.figure import Figure
    from matplotlib.legend import Legend
    from matplotlib.text import Text
    from matplotlib.transforms import Transform

# All of these are in inches.
MARGIN = 0.06  # at each edge of a figure, and around each of its parts
_TICK_INCHES = 0.1  # between a panel and the labels of its ticks
_TITLE_GAP = 0.08
_COLUMN_GAP = 0.2  # between panels that stand side by side
_UPRIGHT_NAME_INCHES = 1.5  # a longer name below a panel wraps, if its neighbours leave room

_NAME_SPACING = 1.15  # the least distance between the names along an axis, in lines
_MIN_LABEL_FACTOR = 0.8  # of the font size; a panel grows rather than have smaller labels beside it


class Margins(NamedTuple):
    """The inches between the sides of a figure and its panels, and the width of the panels."""

    left: float
    right: float
    panel: float


def estimate_margins(panels: Sequence[Axes]) -> Margins:
    """Return the room that the labels on either side will leave each of the panels, which are aligned."""
    left = MARGIN + max(map(_measure_left_side, panels))
    right = MARGIN + max(map(_measure_right_side, panels))
    width = panels[0].figure.bbox.width / panels[0].figure.dpi
    columns = _count_columns(panels[0])
    room = max(width - left - right - (columns - 1) * _COLUMN_GAP, width / 4)
    return Margins(left, right, room / columns)


def _count_columns(axes: Axes) -> int:
    grid = axes.get_gridspec()
    return 1 if grid is None else grid.ncols


def _find_row(axes: Axes) -> int:
    cell = axes.get_subplotspec()
    return 0 if cell is None else cell.rowspan.start


def fit_texts(
    figure: Figure, panels: Sequence[Axes], heights: Sequence[float], above: Sequence[float] = ()
) -> None:
    """Wrap the texts of a finished figure, and heighten it so that its panels keep these heights.

    Args:
        above: for each panel, the inches of anything else that lies directly above it.
    """
    margins = estimate_margins(panels)
    inches = 2 * MARGIN + sum(map(measure_legend, figure.legends))
    for text in figure.texts:
        inches += MARGIN + _wrap(text, figure.get_figwidth() - 2 * MARGIN)
    around: dict[int, float] = {}  # by the row of panels
    needed: dict[int, float] = {}
    for axes, height, taken in zip(panels, heights, above or [0.0] * len(panels), strict=True):
        row = _find_row(axes)
        texts = 2 * MARGIN + _fit_above(axes, margins, taken) + _fit_below(axes, margins)
        around[row] = max(around.get(row, 0.0), texts)
        needed[row] = max(needed.get(row, 0.0), _find_needed_height(axes, height))
    if (grid := panels[0].get_gridspec()) is not None:
        grid.set_height_ratios(list(needed.values()))
    figure.set_figheight(max(figure.get_figheight(), inches + sum(around.values()) + sum(needed.values())))


def label_positions(axis: Axis, names: Sequence[str], inches: float) -> None:
    """Name the positions 0, 1, ... of an axis that is this long, or as many of them as fit.

    Names below a panel wrap between their words. They stand upright if the words are too wide for that.
    """
    step = max(1, math.ceil(len(names) * _NAME_SPACING * measure_height("x") / inches))
    room = step * inches / len(names) - measure_width("  ")
    shown = names[::step]
    is_below = axis is axis.axes.xaxis
    is_upright = is_below and any(measure_width(word) > room for name in shown for word in name.split())
    if is_upright:
        rows = max(1, int(room / measure_height("x")))
        shown = [_wrap_into_rows(name, rows) for name in shown]
    elif is_below:
        shown = [wrap_text(name, room) for name in shown]
    axis.set_ticks(range(0, len(names), step), shown, rotation=90 if is_upright else 0, parse_math=False)


def _wrap_into_rows(name: str, rows: int) -> str:
    wrapped = wrap_text(name, _UPRIGHT_NAME_INCHES)
    return wrapped if wrapped.count("\n") < rows else name


def shift_above(axes: Axes, inches: float) -> Transform:
    """Return the coordinates of a panel, raised by so many inches."""
    from matplotlib.transforms import ScaledTranslation

    return axes.transAxes + ScaledTranslation(0, inches, axes.figure.dpi_scale_trans)


def _fit_above(axes: Axes, margins: Margins, taken: float) -> float:
    """Stack a panel's key, caption and title above what has ``taken`` some inches, and return the height."""
    inches = taken + _measure_around(axes, "bottom")
    if axes.yaxis.get_major_formatter().get_offset():
        inches += measure_height("1e6")
    room = axes.figure.bbox.width / axes.figure.dpi - margins.left - 2 * MARGIN
    if _count_columns(axes) > 1:
        room = margins.panel
    caption = find_title(axes, "right")
    caption_inches = _wrap(caption, margins.panel)
    caption_row = inches
    place = {"bbox_to_anchor": (0.0, 1.0), "bbox_transform": shift_above(axes, inches), "borderaxespad": 0.1}
    if key := move_key(axes, room, loc="lower left", max_columns=4, **place):
        inches += measure_legend(key)
        # Where there is room, the caption shares a row with the key.
        if key.get_window_extent().width / axes.figure.dpi > margins.panel - _width(caption) - 2 * MARGIN:
            caption_row = inches
    caption.set_transform(shift_above(axes, caption_row + _TITLE_GAP))
    if caption_inches:
        inches = max(inches, caption_row + caption_inches)
    for side in ("left", "center"):
        find_title(axes, side).set_transform(shift_above(axes, inches + _TITLE_GAP))
    return inches + _wrap(find_title(axes, "left"), room) + _TITLE_GAP


def find_title(axes: Axes, side: str) -> Text:
    """Return the panel's title on that side, which may be empty. Matplotlib has no getter for it."""
    from matplotlib.text import Text

    titles = (x for x in axes.get_children() if isinstance(x, Text) and x not in axes.texts)
    return dict(zip(("center", "left", "right"), titles, strict=True))[side]


def _fit_below(axes: Axes, margins: Margins) -> float:
    """Wrap a panel's horizontal label, thin out ticks that would collide, and return their height."""
    inches = _measure_around(axes, "top")
    if not axes.axison:
        return inches
    labels = axes.get_xticklabels()
    if any(label.get_rotation() for label in labels):
        inches += max(map(_width, labels))
    else:
        inches += max(map(_height, labels), default=0.0)
        _thin_ticks(axes, margins.panel)
    room = margins.panel + 2 * (min(margins.left, margins.right) - MARGIN)
    return inches + _TICK_INCHES + _wrap(axes.xaxis.label, room)


def _thin_ticks(axes: Axes, inches: float) -> None:
    """Keep every second or third tick, and so on, if the labels of all would touch on an axis this long."""
    from vicinal._show.figures.planned_ticks import plan_ticks

    if axes.get_xscale() != "linear":
        return
    start, end = axes.get_xlim()
    ticks = np.array([tick for tick in axes.get_xticks() if start <= tick <= end])
    texts = axes.xaxis.get_major_formatter().format_ticks(ticks.tolist())
    widths = np.array([measure_width(f"{text} ") for text in texts])
    places = inches * (ticks - start) / (end - start)
    step = 1
    while (np.diff(places[::step]) < (widths[::step][1:] + widths[::step][:-1]) / 2).any():
        step += 1
    if step > 1:
        plan_ticks(axes, ticks[::step].tolist())


def _find_needed_height(axes: Axes, inches: float) -> float:
    """Return a panel's height, enlarged for the texts at its sides. Its end labels grow with it."""
    labels = _list_end_labels(axes)
    smallest = min((float(label.get_fontsize()) for label in labels), default=math.inf)
    growth = max(1.0, _MIN_LABEL_FACTOR * find_font_size() / smallest)
    for label in labels:
        label.set_fontsize(growth * smallest)
    needed = [growth * inches]
    if (legend := _find_side_legend(axes)) is not None:
        needed.append(measure_legend(legend))
    if axes.axison:
        names = axes.get_yticklabels()
        needed.append(_width(axes.yaxis.label))
        if any("\n" in name.get_text() for name in names):
            needed.append(len(names) * (max(map(_height, names)) + MARGIN))
    return max(needed)


def _measure_left_side(axes: Axes) -> float:
    if not axes.axison:
        return 0.0
    ticks = max(map(_width, axes.get_yticklabels()), default=0.0)
    return _TICK_INCHES + ticks + MARGIN + _height(axes.yaxis.label)


def _measure_right_side(axes: Axes) -> float:
    if (legend := _find_side_legend(axes)) is not None:
        return float(legend.get_window_extent().width / axes.figure.dpi) + MARGIN
    if labels := _list_end_labels(axes):
        return 0.04 * axes_size_inches(axes)[0] + max(map(_width, labels))
    bars = [bar.get_yticklabels() for bar in axes.child_axes]  # the colour bar of a grid
    return _TICK_INCHES + max((2 * _TICK_INCHES + _width(x) for bar in bars for x in bar), default=0.0)


def _list_end_labels(axes: Axes) -> list[Text]:
    return [text for text in axes.texts if text.get_label() == BESIDE_PANEL]


def _find_side_legend(axes: Axes) -> Legend | None:
    legend = axes.get_legend()
    return legend if legend is not None and legend.get_label() == BESIDE_PANEL else None


def _measure_around(axes: Axes, alignment: str) -> float:
    """Return the height of a panel's own texts above or below it, given their vertical alignment."""
    texts: Iterable[Text] = (x for x in axes.texts if x.get_label() == AROUND_PANEL)
    return max((_height(x) + MARGIN for x in texts if x.get_verticalalignment() == alignment), default=0.0)


def measure_legend(legend: Legend) -> float:
    """Return a legend's height in inches."""
    return float(legend.get_window_extent().height / legend.figure.dpi) + MARGIN / 2


def _wrap(text: Text, inches: float) -> float:
    """Wrap a text to this width, and return its height."""
    text.set_text(wrap_text(text.get_text(), inches, float(text.get_fontsize())))
    return _height(text)


def _width(text: Text) -> float:
    return measure_width(text.get_text(), float(text.get_fontsize()))


def _height(text: Text) -> float:
    return measure_height(text.get_text(), float(text.get_fontsize()))
