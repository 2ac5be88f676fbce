"""The legends of a figure: the names of its lines, and each panel's key to its rules, spans and marks."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import BESIDE_PANEL, room_beside_panel
from vicinal._show.figures.wrapping import find_font_size, measure_width, wrap_text

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.legend import Legend

_KEY = "_key"  # the label by which a panel's key is found among its artists
_KEY_FONT_FACTOR = 0.88
# Distances within a legend, in font sizes.
_HANDLE_GAP = 0.6
_COLUMN_GAP = 1.2
_BORDER = 0.2


def build_legend(
    create: Callable[..., Legend],
    handles: Sequence[Any],
    names: Sequence[str],
    inches: float,
    *,
    max_columns: int = 3,
    handle_length: float = 2.0,
    size: float | None = None,
    formulas: bool = False,
    **placement: Any,
) -> Legend:
    """Return a legend that is at most this wide, with as many columns as fit.

    Args:
        create: the function that makes it, such as ``axes.legend``.
        handle_length: in font sizes.
        formulas: whether ``$`` starts a formula in the names. By default they are shown verbatim.
    """
    size = find_font_size(size)
    handle_inches = (handle_length + _HANDLE_GAP) * size / 72
    room = inches - 2 * _BORDER * size / 72
    names = [wrap_text(name, room - handle_inches, size) for name in names]
    widths = [handle_inches + measure_width(name, size) for name in names]
    legend = create(
        handles,
        ["name"] * len(handles),  # matplotlib would hide a name that begins with an underscore
        ncols=_count_columns(widths, room, _COLUMN_GAP * size / 72, max_columns),
        fontsize=size,
        frameon=False,
        handlelength=handle_length,
        handletextpad=_HANDLE_GAP,
        columnspacing=_COLUMN_GAP,
        borderpad=_BORDER,
        labelspacing=0.35,
        **placement,
    )
    for text, name in zip(legend.get_texts(), names, strict=True):
        text.set(parse_math=formulas, text=name)
    legend.get_title().set_parse_math(formulas)
    return legend


def measure_columns(names: Sequence[str], columns: int, handle_length: float) -> float:
    """Return the inches that ``build_legend`` needs to put these names in so many columns."""
    texts = sum(map(max, np.array_split([measure_width(name) for name in names], columns)))
    spaces = columns * (handle_length + _HANDLE_GAP) + (columns - 1) * _COLUMN_GAP + 2 * _BORDER
    return float(texts + spaces * find_font_size() / 72)


def _count_columns(widths: Sequence[float], room: float, gap: float, max_columns: int) -> int:
    """Return the most columns in which entries of these widths fit into the room."""
    for count in range(min(max_columns, len(widths)), 1, -1):
        columns = np.array_split(widths, count)  # as matplotlib fills them
        if sum(map(max, columns)) + (count - 1) * gap <= room:
            return count
    return 1


def set_legend_label(artist: Any, name: str) -> None:
    """Label an artist, so that matplotlib's ``legend()`` shows this name verbatim."""
    artist.set_label(name.replace("$", r"\$") if name.count("$") > 1 else name)


def add_side_legend(axes: Axes, handles: Sequence[Any], names: Sequence[str], **options: Any) -> None:
    """Put a legend to the right of a panel. ``options`` are those of ``build_legend``."""
    for handle, name in zip(handles, names, strict=True):
        set_legend_label(handle, name)
    defaults: dict[str, Any] = {"loc": "upper left", "bbox_to_anchor": (1, 1), "max_columns": 1}
    build_legend(axes.legend, handles, names, room_beside_panel(axes), **defaults | options).set_label(
        BESIDE_PANEL
    )


def add_to_key(axes: Axes, text: str, **style: Any) -> None:
    """Explain a rule, span or mark in the panel's key. ``style`` is that of a line, and ``text`` mathtext.

    The key lies where it covers the least, until ``move_key`` gives it a place of its own.
    """
    from matplotlib.lines import Line2D

    style = {"solid_capstyle": "butt"} | style
    entries = take_key_entries(axes) | {text: Line2D([], [], **style)}
    _draw_key(axes, entries, max_columns=1, inches=np.inf, loc="best").set_in_layout(False)


def rename_in_key(axes: Axes, old: str, new: str) -> None:
    """Replace the text of an entry of the panel's key."""
    for text in key.texts if (key := _find_key(axes)) else ():
        if text.get_text().replace("\n", " ") == old:
            text.set_text(new)


def move_key(axes: Axes, inches: float, **placement: Any) -> Legend | None:
    """Draw a panel's key anew at another place, at most this wide. Return it, or None if there is none."""
    entries = take_key_entries(axes)
    return _draw_key(axes, entries, inches=inches, **placement) if entries else None


def _find_key(axes: Axes) -> Legend | None:
    from matplotlib.legend import Legend

    return next((x for x in axes.artists if isinstance(x, Legend) and x.get_label() == _KEY), None)


def take_key_entries(axes: Axes) -> dict[str, Any]:
    """Remove a panel's key, and return its handles by their texts."""
    if (key := _find_key(axes)) is None:
        return {}
    key.remove()
    return {text.get_text(): x for text, x in zip(key.texts, key.legend_handles, strict=True)}


def _draw_key(axes: Axes, entries: dict[str, Any], **options: Any) -> Legend:
    from matplotlib.legend import Legend

    size = _KEY_FONT_FACTOR * find_font_size()
    key = build_legend(
        partial(Legend, axes), list(entries.values()), list(entries), size=size, formulas=True, **options
    )
    key.set_label(_KEY)
    axes.add_artist(key)
    key.set_clip_on(False)
    return key
