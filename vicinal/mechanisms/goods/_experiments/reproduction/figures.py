"""Figures 12 to 15 of the thesis, drawn from recorded runs."""

import importlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import (
    BLUE,
    GREEN,
    ORANGE,
    SERIF_STYLE,
    figure_saved_on_exit,
    white_text_outline,
)
from vicinal.mechanisms.goods._experiments.reproduction.cases import DYNAMICS, GRAPHS, GoodsCase

if TYPE_CHECKING:
    from pathlib import Path

    from matplotlib.axes import Axes
    from numpy.typing import NDArray

    from vicinal.mechanisms.goods._experiments.reproduction.cases import (
        DynamicsName,
        GraphName,
        MechanismName,
    )
    from vicinal.mechanisms.goods._experiments.reproduction.curve import ConvergenceCurve
    from vicinal.node.protocol.numbers import Vector

_COLOUR: dict[DynamicsName, str] = {"cournot": BLUE, "exponential": ORANGE, "k10": GREEN}
_DASHES: dict[GraphName, Any] = {"tree": "solid", "er": (0, (5, 1.6))}
_WIDTH: dict[GraphName, float] = {"tree": 1.5, "er": 1.3}
_DYNAMIC: dict[DynamicsName, str] = {"cournot": "Cournot", "exponential": "exponential", "k10": "k = 10"}
_GRAPH: dict[GraphName, str] = {"tree": "tree", "er": "random graph"}
_GREY = "#555555"
_STYLE = SERIF_STYLE | {"xtick.direction": "out", "ytick.direction": "out", "ytick.minor.left": False}
_INCHES = (6.8, 4.1)
_DPI = 150
_LABEL_FONT_SIZE = 8.6  # font size of labels


@dataclass(frozen=True, slots=True)
class ThesisFigure:
    """One figure of the thesis.

    Attributes:
        number: its number in the thesis.
        mechanism: the mechanism whose curves it shows.
        series: the attribute of ``ConvergenceCurve`` to plot.
        title: the title, which may contain mathtext.
    """

    number: int
    mechanism: MechanismName
    series: str
    title: str

    @property
    def file(self) -> str:
        """The name of the image file."""
        return f"figure-{self.number}.png"


FIGURES = (
    ThesisFigure(
        12,
        "private-goods",
        "message",
        r"Private goods: distance of the messages from the Nash equilibrium, $\Vert m_n-\tilde m\,\Vert_2$",
    ),
    ThesisFigure(
        13,
        "private-goods",
        "allocation",
        r"Private goods: distance of the allocation from the optimum, $\Vert \hat x(m_n)-x^{\ast}\Vert_2$",
    ),
    ThesisFigure(
        14,
        "private-goods",
        "price",
        r"Private goods: distance of the agents’ prices from the multiplier, "
        r"$\Vert \hat p(m_n)-\lambda^{\ast}\mathbf{1}\Vert_2$",
    ),
    ThesisFigure(
        15,
        "public-goods",
        "message",
        r"Public good: distance of the messages from the Nash equilibrium, $\Vert m_n-\tilde m\,\Vert_2$",
    ),
)


def plot_all_figures(curves: Mapping[GoodsCase, ConvergenceCurve], seed: int, directory: Path) -> list[Path]:
    """Draw every figure for which there are curves of this seed.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if a file cannot be written.
    """
    drawn = []
    for figure in FIGURES:
        figure_curves = [
            curve
            for graph in GRAPHS
            for dynamics in DYNAMICS
            for case, curve in curves.items()
            if (case.mechanism, case.graph, case.dynamics, case.seed, case.parameters)
            == (figure.mechanism, graph, dynamics, seed, "proof")
        ]
        if figure_curves:
            plot_figure(figure, figure_curves, directory / figure.file)
            drawn.append(directory / figure.file)
    return drawn


def plot_figure(figure: ThesisFigure, curves: Sequence[ConvergenceCurve], path: Path) -> None:
    """Draw one figure, labelling each curve with its name and final round.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    with figure_saved_on_exit(path, _INCHES, _STYLE, _DPI) as plot:
        axes = plot.subplots()
        end = max(curve.played for curve in curves)
        for curve in curves:
            x, y = _positive_points(curve, figure.series)
            axes.plot(x, y, color=_COLOUR[curve.case.dynamics], linestyle=_DASHES[curve.case.graph],
                      linewidth=_WIDTH[curve.case.graph], solid_capstyle="round")  # fmt: skip
        tolerance = curves[0].case.tolerance if figure.series == "message" else None
        _format_axes(axes, figure, curves, end, tolerance)
        plot.canvas.draw()  # compute the final layout, because the labels' positions depend on it
        fastest = min(curves, key=lambda curve: curve.played)
        for curve in curves:
            # Label the fastest curve on its left, where there is more room.
            _label_curve(axes, curve, figure.series, below=curve is fastest and len(curves) > 2)


def plot_broker_comparison(broker: ConvergenceCurve, lockstep: ConvergenceCurve, path: Path) -> Path:
    """Draw one curve of Figure 15 twice: the broker run as dots and the lockstep run as a line.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    with figure_saved_on_exit(path, _INCHES, _STYLE, _DPI) as plot:
        axes = plot.subplots()
        colour = _COLOUR[lockstep.case.dynamics]
        x, y = _positive_points(lockstep, "message")
        axes.plot(x, y, color=_GREY, linewidth=1.2)
        x, y = _positive_points(broker, "message")
        stride = max(1, x.size // 60)
        axes.plot(x[::stride], y[::stride], "o", color=colour, markersize=3.6, markerfacecolor="white")
        end = max(broker.played, lockstep.played)
        _format_axes(axes, FIGURES[3], [broker], end, broker.case.tolerance, numbers=False)
        middle = x.size // 2
        xy = (x[middle], y[middle])
        dots = f"○ {broker.case.agents} processes over an MQTT broker,\n    every {_ordinal(stride)} round"
        for text, shift, text_colour in (
            (dots, (26, 18), colour),
            ("— the same agents in lockstep", (26, -4), _GREY),
        ):
            axes.annotate(text, xy, xytext=shift, textcoords="offset points", color=text_colour, va="center")
    return path


def _ordinal(count: int) -> str:
    return "single" if count == 1 else f"{count}th" if count > 3 else ("second", "third")[count - 2]


def _positive_points(curve: ConvergenceCurve, series: str) -> tuple[NDArray[np.int64], Vector]:
    """Return the rounds and values where the series is positive, for a logarithmic axis."""
    values = getattr(curve, series)
    return curve.rounds[values > 0], values[values > 0]


def _format_axes(
    axes: Axes,
    figure: ThesisFigure,
    curves: Sequence[ConvergenceCurve],
    end: int,
    tolerance: float | None,
    *,
    numbers: bool = True,
) -> None:
    axes.set_yscale("log")
    axes.set_xlim(0, end * 1.02)
    low = min(float(_positive_points(curve, figure.series)[1].min()) for curve in curves)
    high = max(float(_positive_points(curve, figure.series)[1].max()) for curve in curves)
    axes.set_ylim(low / 2.5, high * 2.5)
    case = curves[0].case
    axes.set_title(figure.title, pad=17)
    subtitle = (
        f"{case.agents} agents, quadratic utilities, $\\eta = 25$, parameters of the proof; seed {case.seed}."
    )
    if numbers:
        subtitle += f" Numbers: rounds until messages are within {_format_power_of_ten(case.tolerance)}."
    axes.annotate(
        subtitle,
        (0, 1),
        xycoords="axes fraction",
        xytext=(0, 5),
        textcoords="offset points",
        color=_GREY,
        fontsize=_LABEL_FONT_SIZE,
    )
    axes.set_xlabel("round $n$")
    axes.xaxis.set_major_formatter(lambda value, _: f"{value:,.0f}")
    ticker = importlib.import_module("matplotlib.ticker")
    axes.yaxis.set_major_locator(ticker.LogLocator(numticks=9))
    axes.grid(axis="y", color="#ebebeb", linewidth=0.6)
    axes.set_axisbelow(True)
    if tolerance is not None:
        axes.axhline(tolerance, color="black", linewidth=0.8, linestyle=(0, (1, 2)))
        axes.annotate(
            f"{_format_power_of_ten(tolerance)}: tolerance",
            (1, tolerance), xycoords=axes.get_yaxis_transform(), xytext=(0, -3), textcoords="offset points",
            ha="right", va="top", color=_GREY, fontsize=_LABEL_FONT_SIZE,
        )  # fmt: skip


def _format_power_of_ten(value: float) -> str:
    return f"$10^{{{round(np.log10(value))}}}$"


def _label_curve(axes: Axes, curve: ConvergenceCurve, series: str, *, below: bool) -> None:
    """Write a curve's name beside the lower part of the curve. The name goes on the left if ``below`` is
    set, and otherwise on the right.
    """
    x, y = _positive_points(curve, series)
    points = axes.transData.transform(np.column_stack([x, y]))
    bottom, top = axes.transAxes.transform([(0, 0), (0, 1)])[:, 1]
    end = points[-1]
    # Align the label with the lowest third of the curve, which is nearly straight.
    is_low = points[:, 1] <= bottom + 0.40 * (top - bottom)
    third = points[is_low]
    start = third[0] if third.size and third[0, 0] < end[0] else points[0]
    angle = float(np.degrees(np.arctan2(end[1] - start[1], end[0] - start[0])))
    until = f"{curve.reached:,}" if curve.reached is not None else f"beyond {curve.played:,}"
    axes.annotate(
        f"{_GRAPH[curve.case.graph]}, {_DYNAMIC[curve.case.dynamics]}: {until}",
        tuple(axes.transData.inverted().transform(end)),
        xytext=_label_offset(angle, 6.0, -3.2 if below else 3.2),
        textcoords="offset points",
        color=_COLOUR[curve.case.dynamics],
        fontsize=_LABEL_FONT_SIZE,
        rotation=angle,
        rotation_mode="anchor",
        ha="right",
        va="top" if below else "bottom",
        path_effects=[white_text_outline()],
    )


def _label_offset(angle: float, back: float, sideways: float) -> tuple[float, float]:
    """Return the (x, y) offset that places a label beside a sloping line.

    The label moves ``back`` points backwards along the line and ``sideways`` points perpendicular to it,
    upwards.
    """
    along = np.radians(angle)
    return (
        float(-back * np.cos(along) - sideways * np.sin(along)),
        float(-back * np.sin(along) + sideways * np.cos(along)),
    )
