"""Shared plotting helpers: palette, line styles, figure files and labels at the ends of curves."""

import colorsys
import contextlib
import importlib
import math
import re
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.system.atomic_files import replace_atomically
from vicinal._base.system.installation import install_extra_command
from vicinal._show.figures.glyphs import add_fallback_font, hide_glyph_warnings, warn_of_missing_glyphs
from vicinal._show.figures.wrapping import find_font_size, wrap_text
from vicinal.errors import UserError, VicinalError
from vicinal.interface.errors import format_name_list
from vicinal.interface.suggestions import did_you_mean

if TYPE_CHECKING:
    import os

    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D
    from matplotlib.patheffects import AbstractPathEffect
    from numpy.typing import NDArray
    from rich.console import Console

# The Okabe-Ito palette is distinguishable under all common forms of colour blindness. Lines also differ in
# dash pattern, so that figures work in greyscale.
SCALES = ("auto", "linear", "log")
BLUE = "#0072B2"
ORANGE = "#D55E00"
GREEN = "#009E73"
PURPLE = "#CC79A7"
PALETTE = (BLUE, ORANGE, GREEN, "#000000", PURPLE, "#56B4E9", "#E69F00")
DASHES: tuple[Any, ...] = (
    "solid",
    (0, (5, 2)),
    (0, (1.2, 1.4)),
    (0, (6, 1.6, 1.2, 1.6)),
    (0, (9, 2)),
    (0, (3, 1.2, 1.2, 1.2, 1.2, 1.2)),
    (0, (2.5, 2.5)),
)
MARKERS = "os^Dv>P"
_HATCHES = ("", "....", "----", "xxxx")
MAX_LOOKS = len(PALETTE) * len(_HATCHES)
GREY, FAINT = "#666666", "#e6e6e6"
_MEDIUM_LIGHTNESS = (0.3, 0.7)  # such a colour can be seen on white and on black
_LEAST_CONTRAST = 0.1  # in lightness, between a text that can be read and its ground; arbitrary
# This colour map gets evenly lighter, so the order of the lines is still visible in greyscale.
SHADE_COLOUR_MAP = "cividis"
WIDTH = 8.6  # default figure width in inches
FONT_SIZE = 9.5  # points
STYLE: Mapping[str, Any] = {
    "font.size": FONT_SIZE,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.linewidth": 0.7,
    "axes.formatter.limits": (-5, 15),  # as in format_amount
    "axes.formatter.useoffset": False,
    "axes.titlelocation": "left",
    "axes.titlesize": FONT_SIZE + 1,
    "xtick.direction": "out",
    "ytick.direction": "out",
    "svg.hashsalt": "vicinal",  # makes SVG output reproducible
    "pdf.fonttype": 42,  # TrueType; publishers reject matplotlib's default Type 3 fonts
}
NAMED_WIDTHS: Mapping[str, float] = {
    "column": 3.5,
    "page": 7.16,
}  # Column and page widths of IEEE papers, in inches. Other publishers use similar ones.
_WIDTH_RANGE = (2.0, 40.0)  # the allowed range of figure widths, in inches
_FONT_SIZE_RANGE = (4.0, 40.0)  # the allowed range of font sizes, in points
_FULL_FONT_INCHES = 3.0  # in a narrower figure, the default font would leave the panels no room
_DPI = 160
_NARROW_INCHES = 4.0  # Plots narrower than this, in inches, get shorter labels.
_SHORT_REMARK_CHARS = 16  # on narrow axes, a label loses a longer remark
_SIDE_FRACTION = 0.38  # of a panel's width before the layout, for the labels or the legend beside it
# The labels of artists that lie outside their panel, by which ``fit_texts`` finds them.
BESIDE_PANEL = "_beside"
AROUND_PANEL = "_around"
UNNAMED_RUN = "_run "  # with its number, the label of a run's line or bars until the legend names them
_UNDATED: Mapping[str, Any] = {"svg": {"Date": None}, "pdf": {"CreationDate": None}}
# The mathtext font that matches each text font.
_MATH_FONTS: Mapping[str, str] = {"serif": "stix", "times": "stix", "times new roman": "stix", "cmr10": "cm"}
# The style of the figures that reproduce those of a paper.
SERIF_STYLE = {
    "font.family": "serif",
    "font.serif": ["STIX Two Text", "STIXGeneral", "Times New Roman", "DejaVu Serif"],
    "mathtext.fontset": "stix",
    "font.size": 10,
    "axes.titlesize": 10.5,
    "axes.titlelocation": "left",
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.linewidth": 0.7,
}
# All threads share matplotlib's settings, its fonts and its parser of formulas, and Python's warning filters.
_DRAWING_LOCK = threading.RLock()


class PlotUnavailable(VicinalError):
    """Raised when a plot cannot be drawn. The message gives the cause and the remedy."""


@dataclass(frozen=True, slots=True)
class CurveLabel:
    """A curve's label, placed next to its end point (x, y), or where a narrower view cuts its ``line``."""

    x: float
    y: float
    text: str
    colour: Any
    line: Line2D | None = None


@dataclass(frozen=True, slots=True)
class SeriesLook:
    """The look by which a line or bar is told from the others of its panel."""

    colour: str
    dashes: Any
    marker: str
    hatch: str


def choose_look(k: int) -> SeriesLook:
    """Return the look of the k-th line or bar. Whenever the colours begin again, all else shifts.

    The first ``MAX_LOOKS`` differ with colours and without.
    """
    turn, colour = divmod(k % MAX_LOOKS, len(PALETTE))
    dashes = DASHES[(colour + turn) % len(DASHES)]
    marker = MARKERS[(colour + 2 * turn) % len(MARKERS)]
    return SeriesLook(adapt_colour(PALETTE[colour]), dashes, marker, _HATCHES[turn])


def adapt_colour(colour: str) -> str:
    """Return a colour for the current style. Under a dark one, dark and pale colours swap their lightness."""
    if not _is_style_dark():
        return colour
    from matplotlib.colors import to_hex, to_rgb

    hue, lightness, saturation = colorsys.rgb_to_hls(*to_rgb(colour))
    if _MEDIUM_LIGHTNESS[0] <= lightness <= _MEDIUM_LIGHTNESS[1]:
        return colour
    return to_hex(colorsys.hls_to_rgb(hue, 1 - lightness, saturation))


def _is_style_dark() -> bool:
    """Return whether the current style has a dark ground.

    A ground that is transparent, or would hide the texts, will give way to a page that suits the texts.
    """
    from matplotlib.colors import to_rgba

    style = require_matplotlib().rcParams
    text = np.mean(to_rgba(style["text.color"])[:3])
    for key in () if style["savefig.transparent"] else ("axes.facecolor", "figure.facecolor"):
        *ground, opacity = to_rgba(style[key])
        if opacity > 0.5 and abs(np.mean(ground) - text) > _LEAST_CONTRAST:
            return bool(np.mean(ground) < 0.5)
    return bool(text > _MEDIUM_LIGHTNESS[1])


@dataclass(frozen=True, slots=True)
class FigureStyle:
    """The size and typography of a figure.

    Attributes:
        width: figure width in inches.
        font: font family, or None for matplotlib's default.
        size: font size in points.
        headline: whether to draw a title above the figure.
        scale: the scale of the curves' vertical axes, one of ``SCALES``.
        footnote: a text below the panels, which stays without the title too.
    """

    width: float = WIDTH
    font: str | None = None
    size: float = FONT_SIZE
    headline: bool = True
    scale: str = "auto"
    footnote: str = ""

    @property
    def height_factor(self) -> float:
        """The factor by which panel heights are scaled. It grows with the square root of the figure's width,
        so narrow figures get shorter panels.
        """
        return math.sqrt(self.width / WIDTH)

    @property
    def dpi(self) -> int:
        """The resolution in dots per inch. Narrow figures get a higher resolution, so that they are as
        many pixels wide as a default figure.
        """
        return round(_DPI * max(1.0, WIDTH / self.width))

    @property
    def rc_params(self) -> dict[str, object]:
        """The matplotlib rcParams for this style."""
        params = {**STYLE, "font.size": self.size, "axes.titlesize": self.size + 1}
        if self.font is not None:
            params["font.family"] = self.font
            params["mathtext.fontset"] = _MATH_FONTS.get(self.font.casefold(), "dejavusans")
        return params


def make_figure_style(
    width: float | str | None = None,
    font: str | None = None,
    size: float | None = None,
    *,
    headline: bool = True,
    option: str = "",
    scale: str = "auto",
) -> FigureStyle:
    """Validate the user's options and return a figure style.

    Args:
        width: width in inches, or a key of ``NAMED_WIDTHS``.
        font: font family.
        size: font size in points.
        headline: whether to draw a title.
        option: prefix for option names in error messages, such as ``--``.
        scale: one of ``SCALES``.

    Raises:
        UserError: if the width, font size or scale is invalid, or the font is not installed.
        PlotUnavailable: if matplotlib is not installed.
    """
    require_scale(scale, option)
    inches = WIDTH if width is None else NAMED_WIDTHS.get(str(width))
    if inches is None:
        try:
            inches = float(width or 0)
        except ValueError:
            inches = 0.0
    if not _WIDTH_RANGE[0] <= inches <= _WIDTH_RANGE[1]:
        hint = did_you_mean(str(width), NAMED_WIDTHS)
        expected = f"inches, {_WIDTH_RANGE[0]:g} to {_WIDTH_RANGE[1]:g}, or {' or '.join(NAMED_WIDTHS)}{hint}"
        raise UserError(f"{option}width {width}: expected {expected}")
    if size is not None and not _FONT_SIZE_RANGE[0] <= size <= _FONT_SIZE_RANGE[1]:
        expected = f"points, {_FONT_SIZE_RANGE[0]:g} to {_FONT_SIZE_RANGE[1]:g}"
        raise UserError(f"{option}font{'-' if option else '_'}size {size:g}: expected {expected}")
    if font is not None:
        _require_font(font, option)
    default_size = FONT_SIZE * min(1.0, inches / _FULL_FONT_INCHES)
    return FigureStyle(inches, font, default_size if size is None else size, headline, scale)


def _require_font(font: str, option: str) -> None:
    """Raise ``UserError`` unless a font, or each of a list with commas, is installed."""
    require_matplotlib()
    fonts = importlib.import_module("matplotlib.font_manager")
    known = sorted({"serif", "sans-serif", "monospace", *fonts.get_font_names()})
    if {name.strip().casefold() for name in font.split(",")} <= set(map(str.casefold, known)):
        return  # ``findfont`` would take what follows a hyphen for a size
    try:
        fonts.findfont(font, fallback_to_default=False)
    except ValueError:
        expected = f"one of {format_name_list(known)}{did_you_mean(font, known)}"
        raise UserError(f"{option}font {font}: not installed; expected {expected}") from None


def require_scale(scale: str, option: str = "") -> None:
    """Raise ``UserError`` unless ``scale`` is one of ``SCALES``. ``option`` prefixes its name."""
    if scale not in SCALES:
        raise UserError(
            f"{option}scale {scale}: expected {', '.join(SCALES)}{did_you_mean(str(scale), SCALES)}"
        )


def warn_unless_matplotlib(errors: Console) -> bool:
    """Return whether matplotlib is installed, and warn if not. Call this before starting long work."""
    try:
        require_matplotlib()
    except PlotUnavailable as error:
        errors.print(f"warning: {error}", markup=False, highlight=False, soft_wrap=True)
        return False
    return True


def require_matplotlib() -> ModuleType:
    """Import and return matplotlib.

    Raises:
        PlotUnavailable: with installation instructions, if matplotlib is missing.
    """
    try:
        return importlib.import_module("matplotlib")
    except ImportError as error:
        raise PlotUnavailable(f"no plot: matplotlib is missing; {install_extra_command('plot')}") from error


@contextlib.contextmanager
def use_style(style: Mapping[str, object]) -> Iterator[None]:
    """Let this thread alone draw, with these rcParams and a font for the signs that the chosen ones lack.

    All drawing belongs in such a block. Unlike ``rc_context``, it restores only the settings that it has
    changed, so it does not undo what the caller's other threads set meanwhile.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
    """
    with _DRAWING_LOCK:
        settings = require_matplotlib().rcParams
        before = {key: settings[key] for key in (*style, "font.family")}
        try:
            settings.update(style)
            if not settings["text.usetex"]:  # given several fonts, LaTeX would use none of them
                settings["font.family"] = add_fallback_font(settings["font.family"])
            with hide_glyph_warnings():
                yield
        finally:
            settings.update(before)


@contextlib.contextmanager
def figure_saved_on_exit(
    path: str | os.PathLike[str],
    inches: tuple[float, float],
    style: Mapping[str, object] = STYLE,
    dpi: int = _DPI,
) -> Iterator[Figure]:
    """Yield a new figure, and save it atomically if the ``with`` block exits without an exception.

    Args:
        path: output file; the suffix selects the format.
        inches: width and height.
        style: matplotlib rcParams.
        dpi: resolution for PNG output.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    with use_style(style):
        figure = create_empty_figure(inches)
        yield figure
        warn_of_missing_glyphs(figure)
        save_figure(figure, path, dpi)


def create_empty_figure(inches: tuple[float, float]) -> Figure:
    """Create an empty figure without pyplot, which has global state and doubles the import time."""
    figure: Figure = importlib.import_module("matplotlib.figure").Figure(figsize=inches, layout="constrained")
    importlib.import_module("matplotlib.backends.backend_agg").FigureCanvasAgg(figure)
    return figure


@use_style({})
def save_figure(figure: Figure, path: str | os.PathLike[str], dpi: int = _DPI) -> None:
    """Save a figure atomically, without a timestamp so that the file is reproducible.

    Raises:
        OSError: if it cannot be written.
    """
    file_format = Path(path).suffix[1:].lower() or "png"
    for text in figure.findobj(importlib.import_module("matplotlib.text").Text):
        # A label's own ``set_text`` is for the author's edits, and would take a name with "$" for a formula.
        type(text).set_text(text, blank_control_characters(text.get_text()))
    layout = _fix_layout(figure, dpi) if file_format == "png" else contextlib.nullcontext()
    with replace_atomically(path) as temporary, layout:
        figure.savefig(temporary, format=file_format, dpi=dpi, metadata=_UNDATED.get(file_format))


@contextlib.contextmanager
def _fix_layout(figure: Figure, dpi: int) -> Iterator[None]:
    """Lay a figure out for a resolution, and detach its engine. With one, ``savefig`` draws it twice."""
    engine = figure.get_layout_engine()
    screen_dpi = figure.dpi
    try:
        figure.set_dpi(dpi)
        if engine is not None and figure.axes:
            engine.execute(figure)
        with use_style({"figure.autolayout": False, "figure.constrained_layout.use": False}):
            figure.set_layout_engine(None)
        yield
    finally:
        figure.set_dpi(screen_dpi)
        figure.set_layout_engine(engine)


def blank_control_characters(text: str) -> str:
    """Replace control characters other than newlines with blanks. Fonts lack them, and SVG forbids them."""
    return re.sub(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]", " ", text)


def format_scientific(value: float) -> str:
    """Format a number in scientific notation as mathtext."""
    if value == 0:
        return "0"
    digits, exponent = f"{value:.1e}".split("e")
    factor = "" if digits == "1.0" else rf"{digits} \times "
    return rf"${factor}10^{{{int(exponent)}}}$"


def white_text_outline() -> AbstractPathEffect:
    """Return a white outline effect that keeps text legible over curves."""
    effects = importlib.import_module("matplotlib.patheffects")
    outline: AbstractPathEffect = effects.withStroke(linewidth=2.2, foreground="white")
    return outline


def dark_to_light_colours(count: int) -> NDArray[np.float64]:
    """Return ``count`` RGBA colours from dark to light, omitting those too near the ground's."""
    colour_map = importlib.import_module("matplotlib").colormaps[SHADE_COLOUR_MAP]
    darkest, lightest = (0.3, 1.0) if _is_style_dark() else (0.0, 0.78)
    return np.asarray(colour_map(np.linspace(darkest, lightest, max(count, 1))))


def is_narrow(axes: Axes) -> bool:
    """Return whether the axes are too narrow for annotations, as in a single-column figure."""
    return axes_size_inches(axes)[0] < _NARROW_INCHES


def axes_size_inches(axes: Axes) -> tuple[float, float]:
    """Return the width and height of the axes in inches, before the layout is adjusted for labels."""
    size = axes.get_window_extent()
    return float(size.width / axes.figure.dpi), float(size.height / axes.figure.dpi)


def room_beside_panel(axes: Axes) -> float:
    """Return the inches that labels or a legend may take to the right of a panel."""
    return _SIDE_FRACTION * axes_size_inches(axes)[0]


def _drop_long_remark(text: str) -> str:
    """Shorten a label for a narrow plot. Keep the text after its first line only if that is short."""
    name, _, remark = text.partition("\n")
    return name.rstrip(",") + (f"\n{remark}" if 0 < len(remark) <= _SHORT_REMARK_CHARS else "")


def label_y_axis(axes: Axes, text: str, inches: float) -> None:
    """Label the y axis of a panel that is this high, in as many lines as it takes."""
    axes.set_ylabel(wrap_text(text.removesuffix(" (as recorded)"), inches), parse_math=False)


def label_curve_ends(axes: Axes, labels: Sequence[CurveLabel], inches: float) -> None:
    """Place each label to the right of its curve, avoiding overlaps.

    Args:
        labels: the labels, in any order.
        inches: height of the axes.
    """
    from vicinal._show.figures.end_labels import LabelColumn

    if is_narrow(axes):
        labels = [replace(label, text=_drop_long_remark(label.text)) for label in labels]
    labels = [replace(label, text=wrap_text(label.text, room_beside_panel(axes))) for label in labels]
    labels.sort(key=lambda label: label.y)
    line_count = sum(1 + label.text.count("\n") for label in labels)
    # Use a smaller font if the labels would not fit beside the axes.
    size = min(find_font_size(), 72 * inches / 1.3 / max(1, line_count))
    if labels:
        LabelColumn(axes, labels, size, 1.3 * size / 72 / inches)
