"""Ticks for one range of a horizontal axis. Import this module only to draw, because it needs matplotlib."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np
from matplotlib.ticker import FixedLocator

if TYPE_CHECKING:
    from matplotlib.axes import Axes


def plan_ticks(axes: Axes, ticks: Sequence[float]) -> None:
    """Fix the ticks of the horizontal axis until its limits change. Then its earlier ticks return.

    Set the formatter first. If the author replaces it, as ``set_xticklabels`` does, the ticks stay.
    """
    axes.xaxis.set_major_locator(_PlannedTicks(axes, ticks))


class _PlannedTicks(FixedLocator):
    def __init__(self, axes: Axes, ticks: Sequence[float]) -> None:
        super().__init__(ticks)
        self._axes = axes
        self._planned = ticks
        self._limits = axes.get_xlim()
        self._formatter = axes.xaxis.get_major_formatter()
        self._earlier = axes.xaxis.get_major_locator()

    def __call__(self) -> Sequence[float]:
        if self._axes.xaxis.get_major_formatter() is self._formatter:
            # ``set_xticklabels`` pairs its labels with ``locs``, so those must be the ticks last seen.
            is_planned = self._axes.get_xlim() == self._limits
            self.locs = np.asarray(self._planned if is_planned else self._earlier())
        return super().__call__()
