"""The names beside a panel's curves. Import this module only to draw, because it needs matplotlib."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, override

import numpy as np
from matplotlib.text import Annotation, Text

from vicinal._show.figures.canvas import BESIDE_PANEL

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.transforms import Bbox

    from vicinal._show.figures.canvas import CurveLabel

_POINTER = {
    "arrowstyle": "-",
    "color": "#b0b0b0",  # in the curve's colour, it would look like more data
    "linewidth": 0.5,
    "relpos": (0.0, 0.5),
    "patchA": None,  # it starts at the name's edge, and clipping it to the name's box is slow
    "shrinkA": 3,
    "shrinkB": 2,
}
_GAP = 0.04  # between the panel and the names, in widths of the panel


class LabelColumn:
    """The names to the right of a panel. They follow their curves when its limits or its scale change.

    Args:
        size: the font size in points.
        row_height: the height of one line of text, in heights of the panel.
    """

    def __init__(self, axes: Axes, labels: Sequence[CurveLabel], size: float, row_height: float) -> None:
        self._axes = axes
        self._labels = labels
        self._halves = np.array([row_height / 2 * (1 + label.text.count("\n")) for label in labels])
        self._view: object = None
        self._names = [_Name(self, label, size) for label in labels]
        for name in self._names:
            axes.add_artist(name)
            name.set(clip_on=False, transform=axes.transAxes)
        self.arrange()

    def arrange(self) -> None:
        """Put each name near the height at which its curve ends or leaves the panel on the right."""
        axes = self._axes
        view = (axes.get_xlim(), axes.get_ylim(), axes.get_xscale(), axes.get_yscale())
        if view == self._view:
            return
        self._view = view
        to_panel = axes.transScale + axes.transLimits
        ends = np.array([_find_shown_end(axes, label) for label in self._labels])
        places = to_panel.transform(ends)
        shown = np.nan_to_num(places).clip(0, 1)
        order = np.argsort(np.nan_to_num(places[:, 1]), kind="stable")
        for k, height in zip(order, _spread(shown[order, 1], self._halves[order]), strict=True):
            name = self._names[k]
            if name.xyann == name.given_place:  # or else the author has moved it
                name.xyann = name.given_place = (1 + _GAP, height)
            is_inside = np.allclose(places[k], shown[k])
            name.xy = tuple(ends[k] if is_inside else to_panel.inverted().transform(shown[k]))
            if name.arrow_patch is not None:
                name.arrow_patch.set_visible(is_inside)


class _Name(Annotation):
    """A name in a ``LabelColumn``, with a pointer to its curve."""

    def __init__(self, column: LabelColumn, label: CurveLabel, size: float) -> None:
        super().__init__(
            label.text,
            (label.x, label.y),
            xytext=(1 + _GAP, 0.0),
            textcoords="axes fraction",
            arrowprops=_POINTER,
            annotation_clip=False,
            color=label.colour,
            fontsize=size,
            va="center",
            linespacing=1.15,
            label=BESIDE_PANEL,
        )
        self.given_place = self.xyann
        self._column = column

    @override
    def get_window_extent(self, renderer: Any = None, dpi: float | None = None) -> Bbox:
        """Leave out the pointer, which takes long to measure, and lies between the name and the panel."""
        self._column.arrange()
        return Text.get_window_extent(self, renderer, dpi)

    @override
    def update_positions(self, renderer: Any) -> None:
        self._column.arrange()
        super().update_positions(renderer)


def _find_shown_end(axes: Axes, label: CurveLabel) -> tuple[float, float]:
    """Return the point at which a label's curve ends, or else crosses the panel's right edge."""
    if label.line is None:
        return label.x, label.y
    points = np.asarray(label.line.get_path().vertices)
    x, y = points[np.isfinite(points).all(axis=1)].T
    right = max(axes.get_xlim())
    if not x.size or label.x <= right:
        return label.x, float(y[-1]) if x.size and x[-1] == label.x else label.y
    scale = axes.yaxis.get_transform()
    return right, float(
        scale.inverted().transform(np.interp([right], x, scale.transform(y), np.nan, np.nan))[0]
    )


def _spread(heights: Any, halves: Any) -> Any:
    """Push texts at these ascending heights apart, given half of each one's own height."""
    for _ in range(200):  # this usually converges in a few iterations
        heights = np.clip(heights, halves - 0.04, 1.0 - halves)
        overlap = np.maximum(halves[1:] + halves[:-1] - np.diff(heights), 0.0) / 2
        heights[1:] += overlap
        heights[:-1] -= overlap
    return heights
