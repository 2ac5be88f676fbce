"""A logarithmic axis that has a place for 0. Import this module only to draw, because it needs matplotlib."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np
from matplotlib.collections import LineCollection, PolyCollection
from matplotlib.scale import FuncTransform, LogScale
from matplotlib.text import Annotation
from matplotlib.ticker import LogFormatterSciNotation, LogLocator, NullLocator

from vicinal.runner._show.figures.canvas import BESIDE_PANEL, GREY, format_scientific
from vicinal.runner._show.figures.keys import add_to_key
from vicinal.runner._show.figures.wrapping import measure_height

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.axis import Axis
    from matplotlib.transforms import Transform

_ZERO_LABEL = "exactly 0"
_RULE = "_zero"  # the label by which the line at 0 is found among a panel's artists
_RULE_STYLE: dict[str, Any] = {"linewidth": 0.6, "color": GREY}


class _ScaleWithZero(LogScale):
    """A logarithmic scale that shows 0 at the height ``floor``, so that lines keep their data."""

    def __init__(self, axis: Axis, floor: float) -> None:
        super().__init__(axis)
        self._floor = floor

    def get_transform(self) -> Transform:
        return FuncTransform(self._to_exponents, self._from_exponents)

    def _to_exponents(self, values: Any) -> Any:
        return np.log10(np.where(values <= 0, self._floor, values))

    def _from_exponents(self, exponents: Any) -> Any:
        with np.errstate(over="ignore"):
            return 10.0**exponents


class _TicksWithZero(LogLocator):
    """The tick of 0, and those powers of ten whose labels keep clear of it."""

    def __init__(self, axes: Axes, floor: float) -> None:
        super().__init__()
        self._axes = axes
        self._floor = floor

    def __call__(self) -> list[float]:
        bottom, top = np.log10(self._axes.get_ylim())
        inches = self._axes.bbox.height / self._axes.figure.dpi
        decades = max(0.5, 1.3 * measure_height(_ZERO_LABEL) / inches * (top - bottom))
        ticks = [tick for tick in super().__call__() if tick > self._floor * 10**decades]
        if not any(np.log10(tick) <= top for tick in ticks):
            ticks = [10 * self._floor]
        return [self._floor, *ticks]


def place_zero_level(axes: Axes, smallest: float, *, has_zero: bool) -> float:
    """Return the height of 0 on a logarithmic axis, for new curves with this ``smallest`` positive value.

    Panels that share the axis have one such level, a decade below all their values. So the zeros that they
    already show may move down.
    """
    panels = axes.get_shared_y_axes().get_siblings(axes)
    floor = max(min(smallest / 10, *map(_find_highest_floor, panels)), float(np.finfo(float).tiny))
    with_zero = [panel for panel in panels if _find_rule(panel) or (panel is axes and has_zero)]
    for panel in with_zero:
        _draw_rule(panel, floor)
    if with_zero:
        _set_scale_with_zero(axes, floor)
    return floor


def add_zero_to_key(axes: Axes) -> None:
    """Name any line at 0 in the key, for axes whose owner may hide or replace the ticks."""
    if _find_rule(axes):
        add_to_key(axes, _ZERO_LABEL, **_RULE_STYLE)


def _find_rule(axes: Axes) -> LineCollection | None:
    rules = (x for x in axes.collections if isinstance(x, LineCollection) and x.get_label() == _RULE)
    return next(rules, None)


def _read_height(rule: LineCollection) -> float:
    return float(rule.get_segments()[0][0, 1])


def _find_highest_floor(axes: Axes) -> float:
    """Return how high 0 may lie beside what a panel shows so far, or infinity if it is empty."""
    rule = _find_rule(axes)
    return _read_height(rule) if rule else float(axes.dataLim.minposy) / 10


def _draw_rule(axes: Axes, floor: float) -> None:
    """Draw the line at 0. It replaces an earlier one, and takes over the points on it."""
    if earlier := _find_rule(axes):
        _move_points(axes, _read_height(earlier), floor)
        earlier.remove()
    axes.update_datalim([(0, floor)], updatex=False)
    # Programs take the first of ``axes.lines`` for the curve, so this rule is not one of them.
    transform = axes.get_yaxis_transform()
    rule = LineCollection([[(0, floor), (1, floor)]], label=_RULE, transform=transform, **_RULE_STYLE)
    axes.add_collection(rule, autolim=False)


def _move_points(axes: Axes, old: float, new: float) -> None:
    """Move the points of curves, bands and labels from one height to another."""

    def move(heights: Any) -> Any:
        return np.where(np.isclose(heights, old, atol=0), new, heights)

    for line in axes.lines:
        if line.get_transform() is axes.transData:
            line.set_ydata(move(line.get_ydata(orig=False)))
    for band in axes.collections:
        if isinstance(band, PolyCollection):
            for path in band.get_paths():
                corners = np.asarray(path.vertices)
                corners[:, 1] = move(corners[:, 1])
    for label in axes.texts:
        if isinstance(label, Annotation) and label.get_label() == BESIDE_PANEL:
            x, y = label.xy
            label.xy = (x, float(move(y)))


def _set_scale_with_zero(axes: Axes, floor: float) -> None:
    """Let the vertical axis show 0 at the height ``floor``, with a tick of its own."""
    axes.set_yscale(_ScaleWithZero(axes.yaxis, floor))
    axes.autoscale(axes.get_autoscaley_on(), axis="y")  # limits that the caller has set remain
    label_power = LogFormatterSciNotation(labelOnlyBase=True)
    label_power.set_axis(axes.yaxis)
    axes.yaxis.set_major_locator(_TicksWithZero(axes, floor))
    axes.yaxis.set_minor_locator(NullLocator())  # they would give the gap above 0 a scale
    axes.yaxis.set_major_formatter(
        lambda y, _: _ZERO_LABEL if y == floor else label_power(y) or format_scientific(y)
    )
