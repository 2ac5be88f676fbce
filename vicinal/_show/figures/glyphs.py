"""A second font for the characters that a figure's font lacks, and one notice on those that remain.

matplotlib takes each character of a plain text from the first font that has it. A text with a formula, such
as the headline or a number on a logarithmic axis, gets only the first font of the list.
"""

import contextlib
import logging
import re
import string
import warnings
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling
from vicinal._caller.request.notices import log_notice
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from matplotlib.text import Text

FALLBACK_FONT = "DejaVu Sans"  # it comes with matplotlib, and has the signs in vicinal's own texts
_PLACEHOLDER_FONT = "Last Resort"  # it has a box for every character
_LATIN = string.ascii_letters + string.digits
_AXIS_SIGNS = "−×"  # the numbers on a logarithmic axis need these too
_FORMULA = re.compile(r"(?<!\\)\$.*?(?<!\\)\$")


def add_fallback_font(families: Sequence[str]) -> list[str]:
    """Return a value of ``font.family`` with ``FALLBACK_FONT``. It leads if the first font lacks Latin."""
    has_latin = _has_glyphs(_find_fonts(families)[0], _LATIN)
    return list(dict.fromkeys([*families, FALLBACK_FONT] if has_latin else [FALLBACK_FONT, *families]))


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

    texts = [text for text in figure.findobj(Text) if _has_formula(text) or not text.get_text().isascii()]
    in_plain_texts = "".join(_find_missing(text) for text in texts if not _has_formula(text))
    beside_formulas = "".join(_find_missing(text) for text in texts if _has_formula(text))
    if missing := list(dict.fromkeys(in_plain_texts + beside_formulas + _find_missing_on_axes(figure))):
        # The advised font replaces the present one, so it must also have what only that one has drawn.
        needed = _select_lacking("".join(text.get_text() for text in texts), _find_fonts([FALLBACK_FONT]))
        must_lead = not in_plain_texts and any(character in needed for character in beside_formulas)
        problem = f"the figure shows boxes for {format_name_list(missing, 3)}, which its font lacks"
        warn(Notice("missing-glyphs", f"{problem}. {_advise_font(needed, must_lead)}"))


def _has_formula(text: Text) -> bool:
    from matplotlib.cbook import is_math_text

    return text.get_parse_math() and is_math_text(text.get_text())


def _find_missing(text: Text) -> str:
    """Return the characters of a text that become boxes. Within a formula, STIXGeneral stands in."""
    paths, words = _find_fonts(text.get_fontfamily()), text.get_text()
    if not _has_formula(text):
        return _select_lacking(words, paths)
    within = _select_lacking("".join(_FORMULA.findall(words)), _find_fonts([FALLBACK_FONT, "STIXGeneral"]))
    return _select_lacking_beside_formula(_FORMULA.sub("", words), paths[0]) + within


def _find_missing_on_axes(figure: Figure) -> str:
    """Return the signs that become boxes in the numbers of an axis, which matplotlib writes only later."""
    from matplotlib import rcParams

    lacking = _select_lacking_beside_formula(_AXIS_SIGNS, _find_fonts(rcParams["font.family"])[0])
    if not lacking:
        return ""
    axes = [axis for panel in figure.axes if panel.axison for axis in (panel.xaxis, panel.yaxis)]
    labels = [label.get_text() for axis in axes for label in axis.get_ticklabels(which="both")]
    formulas = "".join(label for label in labels if r"\mathdefault" in label)
    formulas = formulas.replace("-", "−").replace(r"\times", "×")
    return "".join(sign for sign in lacking if sign in formulas)


def _select_lacking_beside_formula(words: str, font_path: str) -> str:
    borrowed = _AXIS_SIGNS if Path(font_path).stem == "cmr10" else ""  # matplotlib's own exception
    return "".join(sign for sign in _select_lacking(words, [font_path]) if sign not in borrowed)


def _select_lacking(words: str, font_paths: Sequence[str]) -> str:
    """Return the printable characters that none of these fonts has."""
    characters = (character for character in dict.fromkeys(words) if character.isprintable())
    return "".join(sign for sign in characters if not any(_has_glyphs(path, sign) for path in font_paths))


def _find_fonts(families: Sequence[str]) -> list[str]:
    """Return the files of those fonts that are installed, or else that of ``FALLBACK_FONT``."""
    from matplotlib.font_manager import FontProperties, findfont

    paths: list[str] = []
    for family in families:
        with contextlib.suppress(ValueError):  # a style may list fonts that are not installed
            paths.append(findfont(FontProperties(family=[family]), fallback_to_default=False))
    return paths or [findfont(FALLBACK_FONT)]


def _has_glyphs(font_path: str, characters: Sequence[str]) -> bool:
    from matplotlib.font_manager import get_font

    font = get_font(font_path)
    return all(font.get_char_index(ord(character)) for character in characters)


def _advise_font(characters: str, must_lead: bool) -> str:
    """Say how to draw with a font that has these characters, or how to get one.

    Args:
        characters: those of the figure that ``FALLBACK_FONT`` lacks.
        must_lead: whether they are missing only beside formulas, so that a second font would not help.
    """
    from matplotlib import get_cachedir
    from matplotlib.font_manager import fontManager

    if not characters:
        return _spell_advice(FALLBACK_FONT, FALLBACK_FONT)
    fonts = sorted((font.name, font.fname) for font in fontManager.ttflist if Path(font.fname).is_file())
    fonts = [(name, path) for name, path in fonts if not name.startswith(_PLACEHOLDER_FONT)]
    fonts = [(name, path) for name, path in fonts if _has_glyphs(path, characters)]
    for name, path in fonts:
        if _has_glyphs(path, _LATIN + _AXIS_SIGNS):
            return _spell_advice(name, f"{name}, {FALLBACK_FONT}")
    if fonts and not must_lead:
        families = f"{FALLBACK_FONT}, {fonts[0][0]}"
        return _spell_advice(families, families)
    return (
        "Install a font that has them and Latin letters, such as one of Noto, and delete matplotlib's list "
        f"of fonts, {Path(get_cachedir(), 'fontlist-*.json')}. This notice will then say how to select it"
    )


def _spell_advice(font: str, families: str) -> str:
    option = choose_spelling(command=f'--font "{font}" to vicinal plot', python=f'font="{font}"')
    return f'Pass {option}, or write "font.family: {families}" into a file matplotlibrc'
