"""Measure texts without rendering them, and break them into lines of a given width."""

import importlib
import re
from functools import lru_cache

from vicinal._show.figures.glyphs import hide_glyph_warnings

LINE_SPACING = 1.25  # in font sizes
_HINTING_FACTOR = 1.03  # a text may be this much wider in pixels than its outline
_FORMULA = re.compile(r"(?<!\\)\$(.*?)(?<!\\)\$")
# Where a line may break, from the best place to the worst: after a comma, at a blank that keeps a number with
# its noun and "2 of 4" whole, at any blank outside a formula, after a separator in a name, and anywhere
# in a long word.
_BREAKS = tuple(
    map(
        re.compile,
        (
            r"(?<=[,;:] )|(?<= )(?=\()",
            r"(?<= )(?<!\d )(?<!\d of )(?<!\\times )(?<!× )",
            r"(?<= )(?<!\\times )(?!\\times)",
            r"(?<=[-_./:])(?![^$]*\}\$)",
            r"(?<=\S{6})(?<!\\)(?=\S{6})",
        ),
    )
)


def find_font_size(size: float | None = None) -> float:
    """Return a font size in points, by default that of the current style."""
    return float(size or importlib.import_module("matplotlib").rcParams["font.size"])


def measure_width(text: str, size: float | None = None) -> float:
    """Return about how many inches the longest line of a text takes in the current font."""
    family = tuple(importlib.import_module("matplotlib").rcParams["font.family"])
    plain = _FORMULA.sub(
        lambda formula: re.sub(r"\\[a-z]+|[{}^]", "", formula[1].replace(r"\times", "×")), text
    )
    widths = (sum(_measure_character(character, family) for character in line) for line in plain.split("\n"))
    return _HINTING_FACTOR * max(widths) * find_font_size(size) / 72


def measure_height(text: str, size: float | None = None) -> float:
    """Return about how many inches the lines of a text take."""
    return LINE_SPACING * find_font_size(size) / 72 * (1 + text.count("\n")) if text else 0.0


@lru_cache(maxsize=4096)
def _measure_character(character: str, family: tuple[str, ...]) -> float:
    """Return a character's width in font sizes."""
    from matplotlib.font_manager import FontProperties
    from matplotlib.textpath import text_to_path

    font = FontProperties(family=list(family), size=1)
    with hide_glyph_warnings():  # a missing glyph matters only if the text is drawn
        between, bars = (
            text_to_path.get_text_width_height_descent(text, font, ismath=False)[0]
            for text in (f"|{character}|", "||")
        )
    return float(between - bars)


def wrap_text(text: str, inches: float, size: float | None = None) -> str:
    """Break a text's lines so that none is wider than this. A text that fits stays as it is."""
    return "\n".join(row for line in text.split("\n") for row in _break_line(line, inches, size, 0))


def _break_line(line: str, inches: float, size: float | None, level: int) -> list[str]:
    """Fill rows with the pieces between the ``_BREAKS`` of this level. A wide piece uses the next level."""
    if level == len(_BREAKS) or _FORMULA.fullmatch(line.strip()) or measure_width(line, size) <= inches:
        return [line]
    rows = [""]
    for piece in _BREAKS[level].split(line):
        if rows[-1] and measure_width((rows[-1] + piece).rstrip(), size) > inches:
            rows.append("")
        rows[-1] += piece
    return [part for row in rows for part in _break_line(row.rstrip(), inches, size, level + 1) if part]
