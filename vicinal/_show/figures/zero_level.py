"""A logarithmic axis that has a place for 0. Import this module only to draw, because it needs matplotlib."""

import math
from typing import TYPE_CHECKING, Any, override

import numpy as np
from matplotlib.collections import LineCollection, PolyCollection
from matplotlib.scale import FuncTransform, LogScale
from matplotlib.ticker import LogFormatterSciNotation, LogLocator, NullLocator

from vicinal._show.figures.canvas import GREY, format_scientific
from vicinal._show.figures.keys import add_to_key, rename_in_key
from vicinal._show.figures.wrapping import measure_height

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.axis import Axis
    from matplotlib.transforms import Transform

_ZERO_LABEL = "exactly 0"
_RULE_STYLE: dict[str, Any] = {"linewidth": 0.6, "color": GREY}


class _ZeroRule(LineCollection):
    """The line on which a panel shows 0. Programs take ``axes.lines[0]`` for the curve, so it is no line.

    Attributes:
        floor: the value that stands for 0 in the curves of errors.
        level: the line's height. If it is above ``floor``, the values in between lie on the line too.
    """

    def __init__(self, axes: Axes, floor: float, level: float) -> None:
        super().__init__([[(0, level), (1, level)]], transform=axes.get_yaxis_transform(), **_RULE_STYLE)
        self.floor = floor
        self.level = level

    def describe(self) -> str:
        """Return the line's entry in the key, which is true on any scale."""
        if self.level == self.floor:
            return f"{_ZERO_LABEL}, drawn at {format_scientific(self.level)}"
        last_digit = 10.0 ** (math.floor(math.log10(self.level)) - 1)
        return f"≤ {format_scientific(math.ceil(round(self.level / last_digit, 6)) * last_digit)}"


class _ScaleWithZero(LogScale):
    """A logarithmic scale that puts 0 and negligible values on the rule, so that lines keep their data."""

    def __init__(self, axis: Axis, rule: _ZeroRule) -> None:
        super().__init__(axis)
        self._floor = rule.floor
        self._level_exponent = np.log10(rule.level)
        self._hidden_decades = self._level_exponent - np.log10(rule.floor)

    @override
    def get_transform(self) -> Transform:
        return FuncTransform(self._to_exponents, self._from_exponents)

    def _to_exponents(self, values: Any) -> Any:
        exponents = np.log10(np.where(values <= 0, self._floor, values))
        return exponents + np.clip(self._level_exponent - exponents, 0, self._hidden_decades)

    def _from_exponents(self, exponents: Any) -> Any:
        with np.errstate(over="ignore"):
            return 10.0 ** (exponents - self._hidden_decades * (exponents < self._level_exponent))


class _TicksWithZero(LogLocator):
    """The tick of 0, and those powers of ten whose labels keep clear of it."""

    def __init__(self, axes: Axes, rule: _ZeroRule) -> None:
        super().__init__()
        self._axes = axes
        self._rule = rule
        self._label_power = LogFormatterSciNotation(labelOnlyBase=True)
        self._label_power.set_axis(axes.yaxis)

    def __call__(self) -> list[float]:
        floor, level = self._rule.floor, self._rule.level
        bottom, top = np.sort(self._axes.yaxis.get_transform().transform(np.array(self._axes.get_ylim())))
        inches = self._axes.bbox.height / self._axes.figure.dpi
        gap = 10 ** max(0.5, 1.3 * measure_height(_ZERO_LABEL) / inches * (top - bottom))
        powers = [tick for tick in super().__call__() if tick > 0]  # one below float64's range has become 0
        ticks = [tick for tick in powers if not floor / gap <= tick <= level * gap]
        if not any(bottom <= np.log10(tick) <= top for tick in ticks):
            ticks = [10 * level]
        return sorted([level, *ticks])

    def label(self, y: float, _: object) -> str:
        """Return a tick's text. The level of 0 has its plain value if some curve goes below it."""
        rule = self._rule
        if y == rule.level > rule.floor:
            return rule.describe().replace(r" \times ", r"{\times}")  # without gaps, it spares the panel
        lowest = min(x.dataLim.minposy for x in self._axes.get_shared_y_axes().get_siblings(self._axes))
        if y == rule.level and math.isclose(lowest, rule.level):
            return _ZERO_LABEL
        return format_scientific(y) if y == rule.level else self._label_power(y) or format_scientific(y)


def place_zero_level(axes: Axes, smallest: float, *, has_zero: bool, negligible: float) -> float:
    """Return the value that stands for 0 on a logarithmic axis: a decade below the ``smallest`` new value.

    Values up to ``negligible`` are shown on the same level. Panels that share the axis have one such level,
    which suits them all. So the zeros that they already show may move down.
    """
    panels = axes.get_shared_y_axes().get_siblings(axes)
    floors, levels = zip(*map(_find_highest_zero, panels), strict=True)
    floor: float = max(min(smallest / 10, *floors), float(np.finfo(float).tiny))
    highest = negligible if smallest <= negligible else smallest / 10
    level = max(floor, min(highest, *levels))
    for panel in panels:
        if _find_rule(panel) or (panel is axes and (has_zero or smallest <= level)):
            _draw_rule(panel, floor, level)
    restore_zero_level(axes)
    if level > floor:
        axes.callbacks.connect("ylim_changed", _unfold_level_in_view)
        _unfold_level_in_view(axes)
    return floor


def _unfold_level_in_view(axes: Axes) -> None:
    """Give negligible values their own heights again, if the author's limits show nothing above them."""
    rule = _find_rule(axes)
    if rule is None or rule.level == rule.floor or axes.get_autoscaley_on():
        return
    if isinstance(axes.yaxis.get_major_locator(), _TicksWithZero) and max(axes.get_ylim()) <= rule.level:
        for panel in filter(_find_rule, axes.get_shared_y_axes().get_siblings(axes)):
            _draw_rule(panel, rule.floor, rule.floor)
        restore_zero_level(axes)


def restore_zero_level(axes: Axes) -> None:
    """Give the vertical axis a scale and a tick for the line at 0, if a panel on this axis has one."""
    panels = axes.get_shared_y_axes().get_siblings(axes)
    if rule := next(filter(None, map(_find_rule, panels)), None):
        axes.set_yscale(_ScaleWithZero(axes.yaxis, rule))
        axes.autoscale(axes.get_autoscaley_on(), axis="y")  # limits that the caller has set remain
        ticks = _TicksWithZero(axes, rule)
        axes.yaxis.set_major_locator(ticks)
        axes.yaxis.set_minor_locator(NullLocator())  # they would give the gap above 0 a scale
        axes.yaxis.set_major_formatter(ticks.label)


def _find_rule(axes: Axes) -> _ZeroRule | None:
    return next((x for x in axes.collections if isinstance(x, _ZeroRule)), None)


def _find_highest_zero(axes: Axes) -> tuple[float, float]:
    """Return the highest floor and level that suit what a panel shows so far; infinite if it is empty."""
    if rule := _find_rule(axes):
        return rule.floor, rule.level
    floor = float(axes.dataLim.minposy) / 10
    return floor, floor


def _draw_rule(axes: Axes, floor: float, level: float) -> None:
    """Draw the line at 0, and name it in the key. It replaces an earlier one, and takes over its points."""
    rule = _ZeroRule(axes, floor, level)
    if earlier := _find_rule(axes):
        _move_points(axes, earlier.floor, floor)
        rename_in_key(axes, earlier.describe(), rule.describe())
        earlier.remove()
    else:
        add_to_key(axes, rule.describe(), **_RULE_STYLE)
    axes.update_datalim([(0, floor)], updatex=False)
    axes.add_collection(rule, autolim=False)


def _move_points(axes: Axes, old: float, new: float) -> None:
    """Move the points of curves and bands from one height to another."""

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
