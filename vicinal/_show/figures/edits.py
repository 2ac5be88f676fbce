"""Prepare a finished figure for the edits that its author makes with matplotlib.

A few of matplotlib's methods would undo a part of the figure, so each is wrapped on the object itself. The
figure and its panels thus keep their exact types, and can be pickled.
"""

import re
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.layout import MARGIN, find_title, measure_legend

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.legend import Legend
    from matplotlib.lines import Line2D
    from matplotlib.text import Text
    from numpy.typing import NDArray

# The colours of added curves. They differ from the palette's, and can be seen on white and on black.
_SPARE_COLOURS = ("#8E44E0", "#999933", "#E6194B", "#8C564B", "#3CC832", "#F032E6", "#2B3BE0", "#00C8C0")
# In sizes of a panel: how far a mark may reach over its edge, and how high the rows of marks above it may go.
_OVERHANG = 0.035
_ROWS_TOP = 5.0
# A formula is told from sums of money as in Pandoc: no blank just inside the signs, and no digit after them.
# Nor is a unit such as ($) or $/kWh one of its ends.
_FORMULA = re.compile(r"\$(?![\s)\]/,])[^$]+(?<![\s(\[/])\$(?!\d)")


def prepare_for_edits(figure: Figure, panels: Sequence[Axes]) -> None:
    """Let the author add curves, and change titles, labels and scales. Call this after ``fit_texts``."""
    from matplotlib import rcParams, rcParamsDefault

    if figure.legends:
        legend = figure.legends[0]
        place = _locate_legend(legend)
        vars(figure)["suptitle"] = partial(_set_title_above_legend, figure, legend, own_place=place)
    has_own_cycle = rcParams["axes.prop_cycle"] != rcParamsDefault["axes.prop_cycle"]
    for axes in panels:
        if has_own_cycle:
            axes.set_prop_cycle(None)  # it begins again
        else:
            axes.set_prop_cycle(color=_SPARE_COLOURS)
        if axes.axison:
            clip = partial(_clip_marks, [line for line in axes.lines if not line.get_clip_on()])
            axes.callbacks.connect("xlim_changed", clip)
            axes.callbacks.connect("ylim_changed", clip)
        title = find_title(axes, "left")
        vars(axes)["set_title"] = partial(_replace_title, axes, title.get_text())
        vars(axes)["set_yscale"] = partial(_set_scale_keeping_zero, axes)
        for text in (title, axes.xaxis.label, axes.yaxis.label):
            if not text.get_parse_math():
                vars(text)["set_text"] = partial(_set_text_or_formula, text)


def keep_ticks_true(panels: Sequence[Axes]) -> None:
    """Give a panel its own tick labels while its horizontal limits differ from those of the last panel."""
    labelled: set[int] = set()
    for axes in panels:
        vars(axes)["set_xlim"] = partial(_set_limits_with_ticks, axes, list(panels), labelled)


def _set_limits_with_ticks(
    axes: Axes, panels: Sequence[Axes], labelled: set[int], /, *arguments: Any, **options: Any
) -> tuple[float, float]:
    """Do as ``Axes.set_xlim``. ``labelled`` holds the numbers of the panels that have got labels from it."""
    limits = type(axes).set_xlim(axes, *arguments, **options)
    differing = {k for k, panel in enumerate(panels) if panel.get_xlim() != panels[-1].get_xlim()}
    for k, panel in enumerate(panels):
        if k in differing and not panel.xaxis.majorTicks[0].label1.get_visible():
            panel.tick_params(labelbottom=True)
            labelled.add(k)
        elif k in labelled and k not in differing:
            panel.tick_params(labelbottom=False)
            labelled.remove(k)
    return limits


def _set_text_or_formula(text: Text, /, s: Any) -> None:
    """Do as ``Text.set_text`` for a text that was verbatim, and let the author's formulas be typeset."""
    # Older versions of matplotlib set the same text again while they draw.
    if str(s) != text.get_text() and not text.get_parse_math():
        text.set_parse_math(_FORMULA.search(str(s)) is not None)
    type(text).set_text(text, s)


def _clip_marks(marks: Sequence[Line2D], axes: Axes) -> None:
    """Cut off the marks that may stand on or above the panel's edge, if new limits put them further out."""
    from matplotlib.transforms import Bbox, TransformedBbox

    for line in marks:
        top = 1 + _OVERHANG if line.get_transform() is axes.transData else _ROWS_TOP
        box = Bbox.from_extents(-_OVERHANG, -_OVERHANG, 1 + _OVERHANG, top)
        line.set(clip_on=True, clip_box=TransformedBbox(box, axes.transAxes))


def _replace_title(axes: Axes, own_text: str, /, *arguments: Any, **options: Any) -> Text:
    """Do as ``Axes.set_title``, above the key. A title in the centre removes the panel's own on the left."""
    left, centre, right = (find_title(axes, side) for side in ("left", "center", "right"))
    rows = {text: text.get_transform() for text in (left, centre, right)}
    title = type(axes).set_title(axes, *arguments, **options)
    rows[title] = title.get_transform() if options.keys() & {"y", "pad"} else rows[left]
    for text, row in rows.items():
        text.set_transform(row)
    if title is centre and left.get_text() == own_text:
        left.set_text("")
    return title


def _set_title_above_legend(
    figure: Figure,
    legend: Legend,
    /,
    *arguments: Any,
    own_place: NDArray[np.float64],
    **options: Any,
) -> Text:
    """Do as ``Figure.suptitle``, and move the legend below it. The layout would give both the same row.

    A legend that is no longer at its ``own_place`` stays where the author has put it.
    """
    from matplotlib.layout_engine import ConstrainedLayoutEngine
    from matplotlib.transforms import ScaledTranslation

    title = type(figure).suptitle(figure, *arguments, **options)
    engine = figure.get_layout_engine()
    is_in_place = legend in figure.legends and np.allclose(_locate_legend(legend), own_place, atol=MARGIN / 2)
    if is_in_place and isinstance(engine, ConstrainedLayoutEngine):
        inches = title.get_window_extent().height / figure.dpi + MARGIN
        lowered = figure.transFigure + ScaledTranslation(0, -inches, figure.dpi_scale_trans)
        legend.set_bbox_to_anchor((0, 0, 1, 1), lowered)
        engine.set(rect=(0, 0, 1, 1 - (measure_legend(legend) + MARGIN) / figure.get_figheight()))
        own_place[:] = _locate_legend(legend)
    return title


def _locate_legend(legend: Legend) -> NDArray[np.float64]:
    """Return the inches from the upper left corner of a figure to that of its legend."""
    box = legend.get_window_extent()
    return np.array([box.x0, legend.figure.bbox.y1 - box.y1]) / legend.figure.dpi


def _set_scale_keeping_zero(axes: Axes, value: Any, **options: Any) -> None:
    """Do as ``Axes.set_yscale``. A logarithmic axis keeps its place for 0, also after ``semilogy``."""
    from vicinal._show.figures.zero_level import restore_zero_level

    type(axes).set_yscale(axes, value, **options)
    if value == "log" and options.get("base", 10) == 10:
        restore_zero_level(axes)
