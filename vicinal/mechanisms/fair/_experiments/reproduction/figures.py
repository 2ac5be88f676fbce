"""Plot Figures 16 to 18 of Sinha's thesis from the saved results."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal._show.figures.canvas import (
    BLUE,
    DASHES,
    GREEN,
    GREY,
    ORANGE,
    figure_saved_on_exit,
    white_text_outline,
)
from vicinal.mechanisms.fair._evaluation.inequality import gini_index, sample_standard_deviation
from vicinal.mechanisms.fair._experiments.reproduction.data_points import HIGHS

if TYPE_CHECKING:
    from pathlib import Path

    from matplotlib.axes import Axes
    from matplotlib.typing import ColorType

    from vicinal.mechanisms.fair._experiments.reproduction.data_points import (
        FairnessPoint,
        IncentiveMarginPoint,
    )

_INCHES = (6.8, 3.9)
_COLOURS = (BLUE, ORANGE, GREEN)


def plot_figures_16_to_18(
    points: Sequence[FairnessPoint], rooms: Sequence[IncentiveMarginPoint], directory: Path
) -> list[Path]:
    """Plot Figures 16 to 18 of Sinha's thesis, and return the paths of the image files.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if a file cannot be written.
    """
    paths = [directory / f"figure-{number}.png" for number in (16, 17, 18)]
    with figure_saved_on_exit(paths[0], _INCHES) as figure:
        _plot_figure_16(figure.subplots(), points)
    with figure_saved_on_exit(paths[1], _INCHES) as figure:
        _plot_figure_17(figure.subplots(), rooms)
    with figure_saved_on_exit(paths[2], _INCHES) as figure:
        _plot_figure_18(figure.subplots(), points)
    return paths


def _plot_figure_16(axes: Axes, points: Sequence[FairnessPoint]) -> None:
    for high, colour, dashes in zip(HIGHS, _COLOURS, DASHES, strict=False):
        curve = sorted(
            (p.eps, gini_index(p.share_values())) for p in points if (p.valuation, p.high) == ("linear", high)
        )
        x, y = zip(*curve, strict=True)
        axes.plot(x, y, color=colour, linestyle=dashes, marker="o", markersize=3)
        _label_curve(
            axes, x[0], y[0], f"{high} of 50 of the high type", colour, (8, -13 if high == 39 else 5)
        )
    _label_axes(axes, "Gini index of utilities, 50 agents, linear valuations", "Gini index")


def _plot_figure_17(axes: Axes, margins: Sequence[IncentiveMarginPoint]) -> None:
    x = [r.eps for r in margins]
    curves = (
        ([r.room for r in margins], "A: slack in the incentive constraints", BLUE, "solid", 6, 6),
        ([r.with_supplier for r in margins], "H, with the supplier", GREEN, DASHES[2], 12, -42),
        ([r.alone for r in margins], "H, without the supplier", ORANGE, DASHES[1], 12, 6),
    )
    axes.set_yscale("symlog", linthresh=0.1)
    axes.axhline(0.0, color=GREY, linewidth=0.8)
    for y, text, colour, dashes, label_index, up in curves:
        axes.plot(x, y, color=colour, linestyle=dashes)
        label_index = min(label_index, len(x) - 1)
        _label_curve(axes, x[label_index], y[label_index], text, colour, (6, up))
    _label_axes(axes, "Bayesian incentives and their sufficient condition, 100 households", "money")


def _plot_figure_18(axes: Axes, points: Sequence[FairnessPoint]) -> None:
    grid = sorted((p.eps, p) for p in points if (p.mechanism, p.valuation) == ("fair", "grid"))
    x = [eps for eps, _ in grid]
    index = [100.0 * gini_index(p.share_values()) for _, p in grid]
    axes.plot(x, index, color=BLUE, marker="o", markersize=3)
    axes.set_ylim(0, 80)
    other = axes.twinx()
    other.spines["right"].set_visible(True)
    spread = [sample_standard_deviation(p.share_values()) for _, p in grid]
    other.plot(x, spread, color=ORANGE, linestyle=DASHES[1], marker="s", markersize=3)
    other.set_ylim(0, 8)
    other.set_ylabel("sigma, money", color=ORANGE)
    label_index = len(x) // 3
    _label_curve(axes, x[label_index], index[label_index], "Gini index", BLUE, (6, 6))
    _label_curve(other, x[label_index], spread[label_index], "sigma", ORANGE, (6, 6))
    _label_axes(axes, "Disparity of utilities among 100 households, ten of the high type", "Gini index, %")


def _label_axes(axes: Axes, title: str, y_label: str) -> None:
    axes.set_title(title)
    axes.set_xlabel("eps")
    axes.set_ylabel(y_label)
    axes.set_xlim(left=0)
    axes.grid(axis="y", color="#ebebeb", linewidth=0.6)
    axes.set_axisbelow(True)


def _label_curve(
    axes: Axes, x: float, y: float, text: str, colour: ColorType, shift: tuple[int, int]
) -> None:
    axes.annotate(
        text,
        (x, y),
        xytext=shift,
        textcoords="offset points",
        color=colour,
        path_effects=[white_text_outline()],
    )
