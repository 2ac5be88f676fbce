"""What all figures share: palette, line styles, the page and its file, labels at the ends of curves."""

from __future__ import annotations

import contextlib
import importlib
import math
import textwrap
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.errors import listed
from vicinal.interface.nearest import did_you_mean
from vicinal.runner.errors import UserError
from vicinal.runner.record.files import complete

if TYPE_CHECKING:
    import os
    from collections.abc import Iterator, Mapping, Sequence

    from rich.console import Console

# Okabe and Ito's palette: told apart with every common form of colour blindness. Lines that are told apart by
# their colour differ in their dashes as well: grey prints show these.
BLUE, ORANGE, GREEN, PURPLE = "#0072B2", "#D55E00", "#009E73", "#CC79A7"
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
GREY, FAINT = "#666666", "#e6e6e6"
SHADES = "cividis"  # from dark to light evenly: an order of lines that grey keeps
WIDTH = 8.6  # inches of a figure
FONT = 9.5  # points
STYLE: Mapping[str, Any] = {
    "font.size": FONT,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.linewidth": 0.7,
    "axes.titlelocation": "left",
    "axes.titlesize": FONT + 1,
    "xtick.direction": "out",
    "ytick.direction": "out",
    "svg.hashsalt": "vicinal",  # the same figure is the same file
    "pdf.fonttype": 42,  # publishers refuse matplotlib's own choice, letters as programs
}
FORMATS = ("png", "svg", "pdf")
COLUMNS: Mapping[str, float] = {
    "column": 3.5,
    "page": 7.16,
}  # inches; those of the IEEE, others differ little
_WIDTHS = (2.0, 40.0)  # inches
_SIZES = (4.0, 40.0)  # points
_DPI = 160
_NARROW = 4.0  # inches of axes
_SHORT = 16  # letters
_UNDATED: Mapping[str, Any] = {"svg": {"Date": None}, "pdf": {"CreationDate": None}}
# Formulas in letters that go with the text's.
_FORMULAS: Mapping[str, str] = {"serif": "stix", "times": "stix", "times new roman": "stix", "cmr10": "cm"}


class PlotUnavailable(Exception):
    """There is no plot to be had; the text says why and what to do."""


@dataclass(frozen=True, slots=True)
class Label:
    """The name of a curve, to be written beside its end (x, y)."""

    x: float
    y: float
    text: str
    colour: Any


@dataclass(frozen=True, slots=True)
class FigureStyle:
    """How a figure fits the page that it is for.

    Attributes:
        width: in inches.
        font: a family of letters, as matplotlib finds it; None: its usual one.
        size: of the letters, in points.
        headline: whether the figure has a title, which a caption may say better.
    """

    width: float = WIDTH
    font: str | None = None
    size: float = FONT
    headline: bool = True

    @property
    def height(self) -> float:
        """What becomes of an inch of height: narrow figures are lower, but less so than narrower."""
        return math.sqrt(self.width / WIDTH)

    @property
    def dpi(self) -> int:
        """Dots an inch: a narrow figure has as many as a wide one."""
        return round(_DPI * max(1.0, WIDTH / self.width))

    @property
    def style(self) -> dict[str, Any]:
        """Matplotlib's parameters."""
        found = {**STYLE, "font.size": self.size, "axes.titlesize": self.size + 1}
        if self.font is not None:
            found["font.family"] = self.font
            found["mathtext.fontset"] = _FORMULAS.get(self.font.casefold(), "dejavusans")
        return found


def look_of(
    width: float | str | None = None,
    font: str | None = None,
    size: float | None = None,
    *,
    headline: bool = True,
    option: str = "",
) -> FigureStyle:
    """A look from what a user says.

    Args:
        width: inches, or a key of ``COLUMNS``.
        font: a family of letters.
        size: in points.
        headline: whether there is to be one.
        option: what stands before the names of options, for messages.
    Raises:
        UserError: for a width that is none, a font that is not installed, letters that nobody can read.
        PlotUnavailable: if matplotlib is not installed.
    """
    inches = WIDTH if width is None else COLUMNS.get(str(width))
    if inches is None:
        try:
            inches = float(width or 0)
        except ValueError:
            inches = 0.0
    if not _WIDTHS[0] <= inches <= _WIDTHS[1]:
        near = did_you_mean(str(width), COLUMNS)
        expected = f"inches, {_WIDTHS[0]:g} to {_WIDTHS[1]:g}, or {' or '.join(COLUMNS)}{near}"
        raise UserError(f"{option}width {width}: expected {expected}")
    if size is not None and not _SIZES[0] <= size <= _SIZES[1]:
        expected = f"points, {_SIZES[0]:g} to {_SIZES[1]:g}"
        raise UserError(f"{option}font{'-' if option else '_'}size {size:g}: expected {expected}")
    if font is not None:
        matplotlib_or_say()
        fonts = importlib.import_module("matplotlib.font_manager")
        try:
            fonts.findfont(font, fallback_to_default=False)
        except ValueError:
            known = sorted({"serif", "sans-serif", "monospace", *fonts.get_font_names()})
            near = did_you_mean(font, known)
            raise UserError(
                f"{option}font {font}: not installed; expected one of {listed(known)}{near}"
            ) from None
    return FigureStyle(inches, font, FONT if size is None else size, headline)


def drawable(errors: Console) -> bool:
    """Whether matplotlib is installed, which is said before hours of work and not after them."""
    try:
        matplotlib_or_say()
    except PlotUnavailable as error:
        errors.print(f"warning: {error}", markup=False, highlight=False, soft_wrap=True)
        return False
    return True


def matplotlib_or_say() -> Any:
    """The module.

    Raises:
        PlotUnavailable: if it is not installed, with what to do.
    """
    try:
        return importlib.import_module("matplotlib")
    except ImportError as error:
        raise PlotUnavailable("no plot: matplotlib is missing; pip install 'vicinal[plot]'") from error


@contextlib.contextmanager
def page(
    path: str | os.PathLike[str],
    inches: tuple[float, float],
    style: Mapping[str, Any] = STYLE,
    dpi: int = _DPI,
) -> Iterator[Any]:
    """A figure, written to the path when the block is left in good order: complete or not there.

    Args:
        path: its suffix chooses the format.
        inches: width and height.
        style: matplotlib's parameters.
        dpi: of a PNG.
    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    matplotlib = matplotlib_or_say()
    with matplotlib.rc_context(dict(style)):
        figure = blank(inches)
        yield figure
        save(figure, path, dpi)


def blank(inches: tuple[float, float]) -> Any:
    """An empty figure of its own instead of pyplot's: no global state, no window, half the import time."""
    figure = importlib.import_module("matplotlib.figure").Figure(figsize=inches, layout="constrained")
    importlib.import_module("matplotlib.backends.backend_agg").FigureCanvasAgg(figure)
    return figure


def save(figure: Any, path: str | os.PathLike[str], dpi: int = _DPI) -> None:
    """Write a figure: the file is complete or not there, and the same figure is the same file.

    Raises:
        OSError: if it cannot be written.
    """
    kind = Path(path).suffix[1:].lower() or "png"
    with complete(path) as temporary:
        figure.savefig(temporary, format=kind, dpi=dpi, metadata=_UNDATED.get(kind))


def power(value: float) -> str:
    """2.9e-09 as a paper writes it."""
    if value == 0:
        return "0"
    digits, exponent = f"{value:.1e}".split("e")
    factor = "" if digits == "1.0" else rf"{digits} \times "
    return rf"${factor}10^{{{int(exponent)}}}$"


def halo() -> Any:
    """White around letters: they stay legible where a curve is near."""
    effects = importlib.import_module("matplotlib.patheffects")
    return effects.withStroke(linewidth=2.2, foreground="white")


def shades(count: int) -> Any:
    """(count, 4) colours from dark to light; the lightest fifth is left out, it is lost on white."""
    return importlib.import_module("matplotlib").colormaps[SHADES](np.linspace(0.0, 0.78, max(count, 1)))


def narrow(axes: Any) -> bool:
    """Whether there is no room for asides, as in a column of a page."""
    return inches_of(axes)[0] < _NARROW


def inches_of(axes: Any) -> tuple[float, float]:
    """Width and height of axes, as they are before the figure makes room for what stands around them."""
    size = axes.get_window_extent()
    return float(size.width / axes.figure.dpi), float(size.height / axes.figure.dpi)


def _brief(text: str) -> str:
    """The name of a curve on short lines; what follows it stays if it is short, too."""
    name, _, more = text.partition("\n")
    return textwrap.fill(name.rstrip(","), _SHORT) + (f"\n{more}" if 0 < len(more) <= _SHORT else "")


def name_axis(axes: Any, text: str, inches: float) -> None:
    """Write what the vertical axis shows, its unit on a line of its own if there is no room for both."""
    size = importlib.import_module("matplotlib").rcParams["font.size"]
    long = 0.55 * size / 72 * len(text) > inches  # a letter is about half as wide as high
    axes.set_ylabel(text.replace(" (", "\n(") if long else text)


def label_ends(axes: Any, labels: Sequence[Label], inches: float) -> None:
    """Write each curve's name right of its end, apart from one another.

    Args:
        axes: with its limits as they will be.
        labels: in any order.
        inches: height of the axes.
    """
    axes.get_ylim()  # settles limits that follow the data
    if narrow(axes):
        labels = [replace(label, text=_brief(label.text)) for label in labels]
    labels = sorted(labels, key=lambda label: label.y)
    points = axes.transData.transform([(label.x, label.y) for label in labels] or np.empty((0, 2)))
    heights = axes.transAxes.inverted().transform(points)[:, 1]
    line = 1.3 * importlib.import_module("matplotlib").rcParams["font.size"] / 72  # inches
    half = np.array([line / inches / 2 * (1 + label.text.count("\n")) for label in labels])
    for _ in range(200):  # neighbours that overlap push each other away; a handful of sweeps settle it
        heights = np.clip(heights, half - 0.04, 1.04 - half)
        overlap = np.maximum(half[1:] + half[:-1] - np.diff(heights), 0.0) / 2
        heights[1:] += overlap
        heights[:-1] -= overlap
    for height, label in zip(heights, labels, strict=True):
        axes.annotate(
            label.text,
            (label.x, label.y),
            xytext=(1.04, height),
            textcoords="axes fraction",
            color=label.colour,
            va="center",
            linespacing=1.15,
            arrowprops={
                "arrowstyle": "-",
                "color": label.colour,
                "linewidth": 0.7,
                "relpos": (0.0, 0.5),
                "shrinkA": 1,
                "shrinkB": 2,
            },
        )
