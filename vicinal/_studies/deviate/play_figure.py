"""Plot the agents' reports, and the largest gain, over the iterations of best replies."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._show.figures.canvas import DASHES, FAINT, GREY, PALETTE, FigureStyle, figure_saved_on_exit
from vicinal.interface._false_inputs.input_changes import format_value

if TYPE_CHECKING:
    from pathlib import Path

    from matplotlib.axes import Axes

# More would not be legible on a page.
_MAX_REPORT_PANELS = 4
_MAX_LEGEND_ENTRIES = 14
_MAX_LABELLED_CHOICES = 12
_PANEL_INCHES = 2.2
_HEADLINES = {
    "settled": "the reports settle",
    "cycles": "play cycles",
    "runs away": "play runs away",
    "out of iterations": "the reports have not settled",
    "untested": "no other report was usable",
    "undefined": "an agent has no utility",
}


def plot_plays(equilibria: Mapping[str, Any], path: Path, style: FigureStyle | None = None) -> None:
    """Draw one panel for each part of the reports that changed, and one for each iteration's largest gain.
    Plays from random starts are drawn faintly.

    Args:
        equilibria: the result of ``Equilibria.as_dict``.
        path: the file, whose suffix selects the format.
        style: the size and typography.
    Raises:
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    plays = equilibria["plays"]
    parts = _choose_parts(plays)
    style = style or FigureStyle()
    inches = (style.width, _PANEL_INCHES * (len(parts) + 1) * style.height_factor)
    # Names and reports are the user's text, in which a dollar sign starts no formula.
    settings = style.rc_params | {"text.parse_math": False}
    with figure_saved_on_exit(path, inches, settings, style.dpi) as figure:
        *report_panels, gain_panel = figure.subplots(len(parts) + 1, 1, sharex=True, squeeze=False)[:, 0]
        for axes, part in zip(report_panels, parts, strict=True):
            _draw_reports(axes, plays, part)
        _draw_gains(gain_panel, plays)
        agents = list(plays[0]["reports"][0])
        if report_panels and len(agents) <= _MAX_LEGEND_ENTRIES:
            names = [equilibria["names"].get(agent, agent) for agent in agents]
            figure.legend(
                report_panels[0].lines[: len(agents)], names, loc="outside right center", frameon=False
            )
        if style.headline:
            title = f"{equilibria['scenario']}: from the truth, {_HEADLINES[plays[0]['ending']]}"
            figure.suptitle(title, wrap=True, fontsize=style.size + 1)


def _split_report(report: object, name: str = "report") -> Iterator[tuple[str, float | str]]:
    """Yield the parts of a report by name: each number, and as text whatever is not made of numbers."""
    if isinstance(report, dict):
        for key, item in report.items():
            yield from _split_report(item, key if name == "report" else f"{name}.{key}")
    elif isinstance(report, list) and not any(isinstance(item, str) for item in report):
        for k, item in enumerate(report):
            yield from _split_report(item, name if len(report) == 1 else f"{name}[{k}]")
    else:
        yield name, report if isinstance(report, int | float) else format_value(report)


def _choose_parts(plays: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the names of the parts that some agent changed, or of the first parts if nobody changed any."""
    changed: dict[str, bool] = {}
    for play in plays:
        for reports in play["reports"]:
            for agent, report in reports.items():
                true_parts = dict(_split_report(plays[0]["reports"][0][agent]))
                for name, value in _split_report(report):
                    changed[name] = changed.get(name, False) or value != true_parts.get(name)
    return ([name for name in changed if changed[name]] or list(changed))[:_MAX_REPORT_PANELS]


def _draw_reports(axes: Axes, plays: Sequence[Mapping[str, Any]], part: str) -> None:
    choices: dict[str, int] = {}
    for start, play in enumerate(plays):
        for k, agent in enumerate(play["reports"][0]):
            values = [dict(_split_report(reports[agent])).get(part, math.nan) for reports in play["reports"]]
            heights = [choices.setdefault(x, len(choices)) if isinstance(x, str) else x for x in values]
            dashes = DASHES[(k + k // len(PALETTE)) % len(DASHES)]
            axes.plot(heights, color=PALETTE[k % len(PALETTE)], linestyle=dashes, **_emphasis(start))
    if choices:
        labelled = list(choices)[:_MAX_LABELLED_CHOICES]
        axes.set_yticks(range(len(labelled)), labelled)
    axes.set_ylabel(part)
    axes.grid(axis="y", color=FAINT, linewidth=0.6)


def _draw_gains(axes: Axes, plays: Sequence[Mapping[str, Any]]) -> None:
    from matplotlib.ticker import FuncFormatter, MaxNLocator, NullFormatter

    for start, play in enumerate(plays):
        gains = [math.nan if gain is None else gain for gain in play["gains"]]
        axes.plot(range(1, len(gains) + 1), gains, color=GREY, **_emphasis(start))
    if any(gain for play in plays for gain in play["gains"]):
        axes.set_yscale("log")
        axes.yaxis.set_major_formatter(FuncFormatter(lambda gain, _: f"{gain:g}"))
        axes.yaxis.set_minor_formatter(NullFormatter())
    else:
        axes.set_yticks([])
        axes.text(0.5, 0.5, "no agent gained", transform=axes.transAxes, ha="center", color=GREY)
    axes.xaxis.set_major_locator(MaxNLocator(integer=True, min_n_ticks=1))
    axes.set_xlabel("iteration")
    axes.set_ylabel("largest gain")
    axes.grid(axis="y", color=FAINT, linewidth=0.6)


def _emphasis(start: int) -> dict[str, Any]:
    if start:
        return {"linewidth": 0.8, "alpha": 0.35}
    return {"linewidth": 1.6, "marker": "o", "markersize": 3}
