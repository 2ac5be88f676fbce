"""A logarithmic axis that has a place for 0. Import this module only to draw, because it needs matplotlib."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np
from matplotlib.collections import LineCollection
from matplotlib.scale import FuncTransform, LogScale
from matplotlib.ticker import LogFormatterSciNotation, LogLocator, NullLocator

from vicinal.runner._show.figures.canvas import GREY, format_scientific
from vicinal.runner._show.figures.wrapping import measure_height

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.axis import Axis
    from matplotlib.transforms import Transform

_ZERO_LABEL = "exactly 0"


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


def add_zero_level(axes: Axes, floor: float) -> None:
    """Let the logarithmic vertical axis show 0 at the height ``floor``, on a labelled line."""
    axes.set_yscale(_ScaleWithZero(axes.yaxis, floor))
    axes.update_datalim([(0, floor)], updatex=False)
    # Programs take the first of ``axes.lines`` for the curve, so this rule is not one of them.
    transform = axes.get_yaxis_transform()
    rule = LineCollection([[(0, floor), (1, floor)]], linewidth=0.6, color=GREY, transform=transform)
    axes.add_collection(rule, autolim=False)
    axes.autoscale(axis="y")
    label_power = LogFormatterSciNotation(labelOnlyBase=True)
    label_power.set_axis(axes.yaxis)
    axes.yaxis.set_major_locator(_TicksWithZero(axes, floor))
    axes.yaxis.set_minor_locator(NullLocator())  # they would give the gap above 0 a scale
    axes.yaxis.set_major_formatter(
        lambda y, _: _ZERO_LABEL if y == floor else label_power(y) or format_scientific(y)
    )
