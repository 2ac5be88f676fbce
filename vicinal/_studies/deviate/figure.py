"""Plot payoff gains against the size of the deviation."""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._show.figures.canvas import WIDTH, FigureStyle, figure_saved_on_exit
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

    from matplotlib.axes import Axes

    from vicinal._studies.deviate.experiment import DeviationReport

# Line styles in Okabe and Ito's colour-blind-safe palette. The lines also differ in dashes and markers, to
# stay distinct in greyscale.
UNILATERAL_STYLE: dict[str, Any] = {"color": "#0072B2", "linestyle": "-", "marker": "o"}
LEARNING_STYLE: dict[str, Any] = {"color": "#D55E00", "linestyle": "--", "marker": "s"}
NAIVE_STYLE: dict[str, Any] = {"color": "#009E73", "linestyle": "-.", "marker": "^"}
OTHERS_STYLE: dict[str, Any] = {"color": "#444444", "linestyle": ":", "marker": "D"}
# Use a logarithmic y-axis if the plotted payoff changes differ in magnitude by more than this factor. A
# linear axis would hide the small gains.
SYMLOG_RATIO = 30.0


def plot_deviation_gains(report: DeviationReport, path: Path, look: FigureStyle | None = None) -> None:
    """Plot gains against the deviation size. The suffix of ``path`` selects the format.

    The upper panel shows the deviators' gain over honesty with the others fixed at the equilibrium (which
    should peak at the honest size), with the others learning, and under naive price iteration if the
    mechanism has one. The lower panel shows the total gain of the other agents. Runs that did not converge
    have hollow markers, and runs that diverged have none.

    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    sizes = [p.size for p in report.points]
    unilateral = [math.fsum(p.held.values()) for p in report.points]
    learning = [_or_nan(report.total_gain(p.gains)) for p in report.points]
    others = [_or_nan(report.total_gain(p.gains, deviators=False)) for p in report.points]
    converged = [p.learning.rest for p in report.points]
    naive = [math.fsum(p.naive.values()) for p in report.points] if report.naive else []
    look = look or FigureStyle()
    inches = (look.width, 5.6 * look.height_factor)
    with figure_saved_on_exit(path, inches, look.rc_params, look.dpi) as figure:
        above, below = figure.subplots(2, 1, sharex=True, height_ratios=(2.4, 1))
        for axes in (above, below):
            axes.axhline(0.0, color="#777777", linewidth=0.8)
            axes.grid(axis="y", color="#e6e6e6", linewidth=0.6)
            axes.set_axisbelow(True)
            axes.margins(y=0.1)
            if report.honest_size is not None:
                axes.axvline(report.honest_size, color="#777777", linewidth=0.8, linestyle=(0, (4, 3)))
        _draw_gain_line(
            above, sizes, unilateral, [True] * len(sizes), "others fixed at the equilibrium", UNILATERAL_STYLE
        )
        if report.learning_matters:
            _draw_gain_line(above, sizes, learning, converged, "others keep learning", LEARNING_STYLE)
        if naive:
            _draw_gain_line(
                above, sizes, naive, [True] * len(sizes), "no mechanism: naive prices", NAIVE_STYLE
            )
        _draw_gain_line(below, sizes, others, converged, "all others, learning", OTHERS_STYLE)
        _choose_y_scale(above, [*unilateral, *learning, *naive])
        _choose_y_scale(below, others)
        deviators = format_name_list(report.agents, 4)
        if look.headline:
            title = f"{report.scenario}: gain of {deviators} from the strategy {report.strategy}"
            figure.suptitle(title, wrap=True, fontsize=look.size + 1)
        above.set_ylabel(f"gain of {deviators} over honesty")
        below.set_ylabel("gain of all\nothers")
        below.set_xlabel(f"size of the deviation ({report.strategy})")
        if report.honest_size is not None:
            above.annotate(
                "honest",
                (report.honest_size, 0.0),
                xycoords=("data", "axes fraction"),
                xytext=(4, 4),
                textcoords="offset points",
                color="#555555",
            )
        if report.learning_matters or naive:
            above.legend(
                loc="lower left",
                bbox_to_anchor=(0.0, 1.0),
                ncols=3 if look.width >= WIDTH else 1,
                frameon=False,
                borderaxespad=0.1,
                handlelength=3.2,
            )
        if not all(converged):
            below.annotate(
                "hollow: the run did not converge",
                (1.0, 1.0),
                xycoords="axes fraction",
                xytext=(0, 3),
                textcoords="offset points",
                ha="right",
                color="#555555",
            )


def _or_nan(value: float | None) -> float:
    return math.nan if value is None else value


def _draw_gain_line(
    axes: Axes,
    sizes: Sequence[float],
    values: Sequence[float],
    converged: Sequence[bool],
    label: str,
    style: Mapping[str, Any],
) -> None:
    axes.plot(sizes, values, label=label, linewidth=1.8, markersize=6, **style)
    hollow = [(s, v) for s, v, ok in zip(sizes, values, converged, strict=True) if not ok]
    if hollow:
        marks = {"color": style["color"], "marker": style["marker"], "linestyle": "none"}
        axes.plot(*zip(*hollow, strict=True), markersize=6, markerfacecolor="white", zorder=3, **marks)


def _choose_y_scale(axes: Axes, values: Sequence[float]) -> None:
    """Switch to a symmetric log y-axis if the plotted losses are much larger than the gains. The axis stays
    linear over the range of the gains.
    """
    known = [abs(v) for v in values if math.isfinite(v) and v != 0.0]
    gains = [v for v in values if math.isfinite(v) and v > 1e-12 * max(known, default=1.0)]
    inner = max(gains) if gains else min(known, default=0.0)
    if known and inner > 0.0 and max(known) > SYMLOG_RATIO * inner:
        axes.set_yscale("symlog", linthresh=_round_up(inner))


def _round_up(value: float) -> float:
    return float(10.0 ** math.ceil(math.log10(value)))
