"""Read a figure's texts, curves and levels, and find the faults that show without knowing its data.

Tests read figures through these functions, so a label that moves breaks one function.
"""

import re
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


def read_curves(axes):
    """Return [x, y] for each line that has data coordinates, unlike the rules across a panel."""
    return [line.get_xydata().T.tolist() for line in axes.lines if line.get_transform() is axes.transData]


def read_dashes(line):
    """Return a line's dash pattern. Matplotlib's getter calls all patterns of one's own "--"."""
    return line._unscaled_dash_pattern


def read_levels(axes):
    """Return the heights of the horizontal rules."""
    return [line.get_ydata()[0] for line in axes.lines if line.get_transform() is axes.get_yaxis_transform()]


def read_zero_level(axes):
    """Return the height of the tick "exactly 0", or of the one that begins with "≤"."""
    ticks = axes.get_yticklabels()
    [level] = [tick.get_position()[1] for tick in ticks if tick.get_text().startswith(("exactly 0", "≤"))]
    return level


def read_key(axes):
    """Return the entries of a panel's key."""
    return [text.get_text().replace("\n", " ") for key in axes.artists for text in key.get_texts()]


def _read_texts(artists):
    return [artist.get_text() for artist in artists]


def read_numbers(text):
    """Return the numbers in a text, including powers of ten in mathtext."""
    plain = text.replace(r" \times 10^{", "e").replace("10^{", "1e").replace("\N{MINUS SIGN}", "-")
    return [float(x) for x in re.findall(r"-?\d+(?:\.\d+)?(?:e[-+]?\d+)?", plain.replace(",", ""))]


def find_notes(axes, word):
    """Return the point and the numbers of each annotation that contains the word."""
    return [(note.xy, read_numbers(note.get_text())) for note in axes.texts if word in note.get_text()]


def read_title(axes):
    return axes.get_title("left")


def read_caption(axes):
    """Return the note above a panel's right corner."""
    return axes.get_title("right")


def read_headline(figure):
    return figure.get_suptitle()


def read_footnote(figure):
    return figure.get_supxlabel()


def read_legend(owner):
    """Return the entries of the legend of a figure or of a panel."""
    [legend] = owner.legends if hasattr(owner, "legends") else [owner.get_legend()]
    return _read_texts(legend.get_texts())


def read_notes(axes):
    """Return the texts in and beside a panel, such as the names of its lines."""
    return _read_texts(axes.texts)


def read_pointers(axes):
    """Draw a panel, and return the point that each name beside it leads to, or None if it has no pointer."""
    axes.figure.draw_without_rendering()
    return {x.get_text(): x.xy if x.arrow_patch.get_visible() else None for x in axes.texts}


def read_ticks(axis):
    return _read_texts(axis.get_ticklabels())


def list_run_lines(axes):
    """Return the line of each compared run or group. Other lines have matplotlib's default label."""
    return [line for line in axes.lines if not line.get_label().startswith("_child")]


def read_drawn_texts(figure):
    """Draw a figure, and return the texts that really appear."""
    return [text for text, _ in _draw_texts(figure)]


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
        inside = ink.clip(np.tile(axes.bbox.min * points, 2), np.tile(axes.bbox.max * points, 2))
        if any(_measure_length_inside(path, inside) > MAX_HIDDEN_LENGTH for path in paths):
            yield f"covers: {text!r}"


def _measure_length_inside(path, box):
    steps = np.diff(path, axis=0)
    dense = path[:-1] + np.linspace(0, 1, 50)[:, None, None] * steps
    return np.nansum(((dense > box[:2]) & (dense < box[2:])).all(axis=2).mean(axis=0) * np.hypot(*steps.T))


def _describe_look(handle):
    if hasattr(handle, "get_marker"):
        return str((handle.get_color(), handle.get_marker(), read_dashes(handle)))
    return str((handle.get_facecolor(), handle.get_hatch()))
