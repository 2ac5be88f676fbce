"""Find the faults of a figure that can be seen without knowing its data, by drawing it as saving does."""

from itertools import combinations
from unittest import mock

import numpy as np
from matplotlib.text import Text

# All of these are in points.
OVERHANG = 2  # a text's box is larger than its ink
INK_MARGINS = (1, 1.5, -1, -1.5)
MIN_PANEL_HEIGHT = 43
MAX_HIDDEN_LENGTH = 8
MIN_PANEL_FRACTION = 0.35  # of the figure's width


def list_layout_faults(figure):
    """Return a sentence for each text that is cut off or lies on something, and for each cramped panel."""
    boxes = _draw_texts(figure)
    size = figure.get_size_inches() * 72
    faults = [f"cut: {text!r}" for text, box in boxes if min(*box[:2], *(size - box[2:])) < -OVERHANG]
    inks = [(text, box + INK_MARGINS) for text, box in boxes]
    for (one, a), (other, b) in combinations(inks, 2):
        if min(np.minimum(a[2:], b[2:]) - np.maximum(a[:2], b[:2])) > 0.5:
            faults.append(f"overlap: {one!r} and {other!r}")
    for axes in figure.axes:
        if axes.get_label() != "<colorbar>":
            faults += _inspect_panel(axes, inks)
    for legend in figure.legends:
        looks = list(map(_describe_look, legend.legend_handles))
        if len(set(looks)) < len(looks):
            faults.append(f"alike: {looks}")
    return faults


def _draw_texts(figure):
    """Return each text that is really drawn with its box. A figure also holds those of unused ticks."""
    drawn, draw = {}, Text.draw
    with mock.patch.object(Text, "draw", lambda text, renderer: drawn.setdefault(text, draw(text, renderer))):
        figure.draw_without_rendering()
    visible = [text for text in drawn if text.get_visible() and text.get_text().strip()]
    return [(text.get_text(), Text.get_window_extent(text).extents * 72 / figure.dpi) for text in visible]


def _inspect_panel(axes, inks):
    points = 72 / axes.figure.dpi
    width, height = axes.bbox.size * points
    is_flat = axes.axison and height < MIN_PANEL_HEIGHT and not axes.containers
    if is_flat or width < MIN_PANEL_FRACTION * axes.figure.bbox.width * points:
        yield f"squeezed: {width:.0f} by {height:.0f} points"
    if not any([axes.lines, axes.collections, axes.images, axes.containers, axes.patches, axes.texts]):
        yield f"empty: {axes.get_ylabel()!r}"
    curves = [x for x in axes.lines if x.get_transform() == axes.transData and x.get_linestyle() != "None"]
    paths = [axes.transData.transform(curve.get_path().vertices) * points for curve in curves]
    for text, ink in inks if axes.axison else ():
        if any(_measure_length_inside(path, ink) > MAX_HIDDEN_LENGTH for path in paths):
            yield f"covers: {text!r}"


def _measure_length_inside(path, box):
    steps = np.diff(path, axis=0)
    dense = path[:-1] + np.linspace(0, 1, 50)[:, None, None] * steps
    return np.nansum(((dense > box[:2]) & (dense < box[2:])).all(axis=2).mean(axis=0) * np.hypot(*steps.T))


def _describe_look(handle):
    if hasattr(handle, "get_marker"):
        return str((handle.get_color(), handle.get_marker()))
    return str((handle.get_facecolor(), handle.get_hatch()))
