"""One notice on the characters that a figure's font lacks, in place of matplotlib's warning for each."""

from __future__ import annotations

import contextlib
import logging
import warnings
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.broker._spelling import choose_spelling
from vicinal.interface.errors import format_name_list
from vicinal.node._notice import Notice
from vicinal.runner._request.notices import log_notice

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from matplotlib.text import Text

FALLBACK_FONT = "DejaVu Sans"  # it comes with matplotlib, and has the signs in vicinal's own texts
_PLACEHOLDER_FONT = "Last Resort"  # it has a box for every character


@contextlib.contextmanager
def hide_glyph_warnings() -> Iterator[None]:
    """Drop matplotlib's warnings on missing glyphs. Those from a text with a formula go to a logger."""

    def has_other_subject(record: logging.LogRecord) -> bool:
        return "does not have a glyph" not in record.getMessage()

    logger = logging.getLogger("matplotlib.mathtext")
    logger.addFilter(has_other_subject)
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Glyph .* missing from|Matplotlib currently does not support")
            yield
    finally:
        logger.removeFilter(has_other_subject)


def warn_of_missing_glyphs(figure: Figure, warn: Callable[[str], None] = log_notice) -> None:
    """Give one notice if the fonts of a figure lack some of its characters."""
    from matplotlib.text import Text

    texts = (text for text in figure.findobj(Text) if not text.get_text().isascii())
    if missing := list(dict.fromkeys(character for text in texts for character in _list_missing(text))):
        problem = f"the figure shows boxes for {format_name_list(missing, 3)}, which its font lacks"
        warn(Notice("missing-glyphs", f"{problem}. {_advise_font(missing)}", advisory=True))


def _list_missing(text: Text) -> list[str]:
    from matplotlib.cbook import is_math_text
    from matplotlib.font_manager import FontProperties, findfont

    paths = []
    for family in text.get_fontfamily():
        with contextlib.suppress(ValueError):  # a style may list fonts that are not installed
            paths.append(findfont(FontProperties(family=[family]), fallback_to_default=False))
    paths = paths or [findfont(FALLBACK_FONT)]
    if text.get_parse_math() and is_math_text(text.get_text()):
        # A text with a formula falls back on one font alone, and with Computer Modern on none.
        paths[1:] = [] if text.get_math_fontfamily() == "cm" else [findfont("STIXGeneral")]
    characters = (character for character in text.get_text() if character.isprintable())
    return [character for character in characters if not any(_has_glyphs(path, character) for path in paths)]


def _has_glyphs(font_path: str, characters: Sequence[str]) -> bool:
    from matplotlib.font_manager import get_font

    font = get_font(font_path)
    return all(font.get_char_index(ord(character)) for character in characters)


def _advise_font(characters: Sequence[str]) -> str:
    """Say how to draw with a font that has these characters, or how to get one."""
    from matplotlib import get_cachedir
    from matplotlib.font_manager import fontManager

    fonts = sorted((font.name, font.fname) for font in fontManager.ttflist if Path(font.fname).is_file())
    for name, path in fonts:
        if not name.startswith(_PLACEHOLDER_FONT) and _has_glyphs(path, characters):
            option = choose_spelling(command=f'--font "{name}" to vicinal plot', python=f'font="{name}"')
            return f'Pass {option}, or write "font.family: {name}, {FALLBACK_FONT}" into a file matplotlibrc'
    return (
        "Install a font that has them, such as one of Noto, and delete matplotlib's list of fonts, "
        f"{Path(get_cachedir(), 'fontlist-*.json')}. This notice will then say how to select the font"
    )
