"""Draw groups of runs, each as the median or mean of its curves inside a band that covers all of them."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._show.figures.canvas import GREY, SeriesLook, adapt_colour, choose_look, is_narrow
from vicinal._show.figures.lines import choose_scale, draw_styled_run_line, mark_zero

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.lines import Line2D

    from vicinal._show.figures.plotted_run import RunEnding
    from vicinal.interface._run_data.record import Vector

# The vertical axis ends this factor above the curves' first values if a run that did not pass grows further.
# Otherwise one run that diverges would flatten all others.
_DIVERGENCE_FACTOR = 1e3
# A run without an expected answer passes whatever its loss does, but a recorded count may rightly grow a lot.
_CERTAIN_DIVERGENCE_FACTOR = 1e12
_MAX_MAGNITUDE = 1e100  # the margins and ticks of a longer axis could overflow
# A run ends early if it covers less than this part of its group's longest. Random delays make up the rest.
_EARLY_FRACTION = 0.97
_MAX_POINTS = 2000  # of a median, unless one of its runs has more
_MARKS = {"|": "| ended earlier", "o": "○ not converged", "x": "× failed", "*": "★ diverged"}


@dataclass(frozen=True, slots=True)
class RunLine:
    """The curve of one run.

    Attributes:
        x, y: its finite points, with ``x`` ascending. They are empty if the run recorded nothing.
        ending: how the run ended.
    """

    x: Vector
    y: Vector
    ending: RunEnding = "passed"


@dataclass(frozen=True, slots=True)
class Band:
    """The median, mean, lowest and highest value of several curves at each position ``x``."""

    x: Vector
    median: Vector
    mean: Vector
    low: Vector
    high: Vector


def compute_band(lines: Sequence[RunLine], *, log: bool) -> Band:
    """Return the median, mean and range of curves that each have at least one point.

    The band starts once every run has begun. A run that has ended keeps its last value, so that the median
    does not improve merely because a bad run is over. Between its points, a curve is a straight line on the
    axis, which is logarithmic if ``log`` is set; the values must then be positive.
    """
    x = np.unique(np.concatenate([line.x for line in lines]))
    x = x[x >= max(line.x[0] for line in lines)]
    # Runs in real time share no positions, so their union may be much longer than any of them.
    if x.size > (count := max(_MAX_POINTS, *(line.x.size for line in lines))):
        x = x[np.linspace(0, x.size - 1, count).round().astype(int)]
    if log:
        values = np.exp([np.interp(x, line.x, np.log(line.y)) for line in lines])
    else:
        values = np.array([np.interp(x, line.x, line.y) for line in lines])
    return Band(x, np.median(values, axis=0), values.mean(axis=0), values.min(axis=0), values.max(axis=0))


def describe_group(label: str, endings: Sequence[RunEnding]) -> str:
    """Return a group's entry in the legend, given how each of its runs ended."""
    setbacks = describe_setbacks(endings)
    return f"{label} ({setbacks})" if setbacks else label


def describe_setbacks(endings: Sequence[RunEnding], without_curve: int = 0) -> str:
    """Return a text such as "2 of 5 failed", or "" if all runs have passed and have a curve."""
    notes = [f"{endings.count(x)} of {len(endings)} {x}" for x in sorted(set(endings)) if x != "passed"]
    if without_curve:
        notes.append(f"{without_curve} without a curve")
    return ", ".join(notes)


def draw_bands(
    axes: Axes,
    groups: Sequence[Sequence[RunLine]],
    scale: str = "auto",
    center: str = "median",
    tolerances: Collection[float | None] = (),
) -> None:
    """Draw a band with its median or mean for each group, and a caption. See ``BandPainter``."""
    painter = BandPainter([line for lines in groups for line in lines], scale, center, tolerances)
    painter.draw(axes, groups, [choose_look(k) for k in range(len(groups))])
    painter.write_caption(axes)


class BandPainter:
    """Draws bands on one vertical scale, in one panel or several. It marks the runs that end early, do not
    converge, fail or diverge.

    Args:
        lines: the curves of all panels.
        tolerances: those of the runs if the curves are errors. Below them, a logarithmic axis shows 0.
    """

    def __init__(
        self, lines: Sequence[RunLine], scale: str, center: str, tolerances: Collection[float | None] = ()
    ) -> None:
        drawn = [line for line in lines if line.x.size]
        self._curves = [line.y for line in drawn]
        self._log = choose_scale(self._curves, scale) == "log"
        self._ceiling = _find_ceiling(drawn, log=self._log)
        self._center = center
        self._tolerances = tolerances
        self._marks: set[str] = set()
        self._counts: set[int] = set()

    def draw(
        self, axes: Axes, groups: Sequence[Sequence[RunLine]], looks: Sequence[SeriesLook]
    ) -> list[Line2D]:
        """Draw the groups of one panel, and return the line of each."""
        middle_lines = []
        ceiling = self._ceiling
        if self._log:
            axes.set_yscale("log")
        floor = mark_zero(axes, self._curves, self._tolerances) if self._log else -ceiling
        # Where lines of one colour differ in their dashes, the edges of bands would be taken for lines.
        has_edges = len({look.dashes for look in looks}) == len({look.colour for look in looks}) == len(looks)
        for k, (lines, look) in enumerate(zip(groups, looks, strict=True)):
            self._counts.add(len(lines))
            clipped = [_clip_line(line, floor, ceiling) for line in lines if line.x.size]
            if not clipped:
                middle_lines.append(draw_styled_run_line(axes, k, [], np.empty(0), look))  # for the legend
                continue
            band = compute_band(clipped, log=self._log)
            _draw_band(axes, band, look, has_edges=has_edges)
            middle = band.median if self._center == "median" else _cut_mean(band, ceiling)
            middle_lines.append(draw_styled_run_line(axes, k, band.x, middle, look))
            self._marks |= _mark_endings(axes, look.colour, clipped, ceiling)
        return middle_lines

    def describe_bands(self) -> str:
        """Return what the lines and bands that have been drawn show."""
        counts = sorted(self._counts)
        runs = f"{counts[0]} to {counts[-1]}" if len(counts) > 1 else str(counts[0])
        return "one run each" if counts == [1] else f"{self._center} and range of {runs} runs"

    def list_marks(self) -> list[str]:
        """Return each kind of mark that has been drawn, with its meaning."""
        return [text for mark, text in _MARKS.items() if mark in self._marks]

    def write_caption(self, axes: Axes) -> None:
        """Explain the bands and the marks above the panel's right corner."""
        parts = (self.describe_bands(), "   ".join(self.list_marks()))
        caption = ("\n" if is_narrow(axes) else "   ").join(filter(None, parts))
        axes.set_title(caption, loc="right", fontsize="small", color=GREY)


def _cut_mean(band: Band, ceiling: float) -> Vector:
    """Return the mean, with NaN from where a run has diverged, since that run's values are clipped."""
    return np.where(np.isclose(np.maximum(band.high, -band.low), ceiling, atol=0), np.nan, band.mean)


def remove_captions(all_axes: Sequence[Axes]) -> None:
    """Remove the captions of ``draw_bands``, for a figure that is explained elsewhere."""
    for axes in all_axes:
        axes.set_title("", loc="right")


def find_divergence_limit(values: Iterable[float]) -> float:
    """Return the magnitude above which a value has diverged beside these, whether or not its run passed."""
    smallest = min((abs(float(value)) for value in values if value), default=1.0)
    return min(_MAX_MAGNITUDE, _CERTAIN_DIVERGENCE_FACTOR * max(1.0, smallest))


def _find_ceiling(lines: Sequence[RunLine], *, log: bool) -> float:
    """Return the magnitude from which a curve counts as diverged."""
    starts = [abs(float(line.y[line.y != 0][0])) for line in lines if line.y.any()]
    limit = find_divergence_limit(np.abs(line.y).max() for line in lines if line.y.any())
    bounded = [np.abs(line.y) for line in lines if line.y.any() and not _has_diverged(line, limit)]
    if not bounded:
        return min(limit, _DIVERGENCE_FACTOR * min(starts, default=np.inf))
    ceiling = 2 * max(float(y.max()) for y in bounded)
    # Only a logarithmic axis has room to show some of the growth.
    return max(ceiling, _DIVERGENCE_FACTOR * max(float(y[0]) for y in bounded)) if log else ceiling


def _has_diverged(line: RunLine, limit: float) -> bool:
    peak = float(np.abs(line.y).max())
    return peak > limit or (line.ending != "passed" and 0 < abs(line.y[0]) < peak / _DIVERGENCE_FACTOR)


def _clip_line(line: RunLine, floor: float, ceiling: float) -> RunLine:
    """Return the part of a curve that the axis shows, up to the point at which it diverges.

    Later points may look good again, because values that overflow are not recorded.
    """
    beyond = np.flatnonzero(np.abs(line.y) >= ceiling)
    end = beyond[0] + 1 if beyond.size else None
    return RunLine(line.x[:end], line.y[:end].clip(floor, ceiling), line.ending)


def _draw_band(axes: Axes, band: Band, look: SeriesLook, *, has_edges: bool) -> None:
    if (band.low < band.high).any():
        axes.fill_between(band.x, band.low, band.high, color=look.colour, alpha=0.16, linewidth=0)
        # The edges repeat the middle line's dashes, by which overlapping bands are told apart in greyscale.
        for edge in (band.low, band.high) if has_edges else ():
            axes.plot(band.x, edge, color=look.colour, linewidth=0.45, linestyle=look.dashes)


def _mark_endings(axes: Axes, colour: str, lines: Sequence[RunLine], ceiling: float) -> set[str]:
    """Mark the end of each run that has not passed, or ends before its group. Return the markers used."""
    last = max(line.x[-1] for line in lines)
    used = set()
    for line in lines:
        style: dict[str, Any] = {"color": colour, "markersize": 7, "markeredgewidth": 1.3}
        if abs(line.y[-1]) >= ceiling:
            marker = "*"
        elif line.ending == "failed":
            marker = "x"
        elif line.ending == "not converged":
            marker = "o"
            style |= {"markersize": 4.5, "markeredgewidth": 0.9, "markerfacecolor": adapt_colour("white")}
        elif line.x[-1] < _EARLY_FRACTION * last:
            marker = "|"
        else:
            continue
        axes.plot(line.x[-1], line.y[-1], linestyle="none", marker=marker, clip_on=False, zorder=4, **style)
        used.add(marker)
    return used
