"""What was measured in a run, by metric: numbers over rounds, a line for each agent or link."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from vicinal.interface.errors import listed
from vicinal.interface.nearest import did_you_mean
from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.interface.legend import Quantity
    from vicinal.runner.show.figures.run import Run

Vector = NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class Series:
    """One quantity over the rounds.

    Attributes:
        title: what it is.
        axis: the same with its unit, for the axis.
        rounds: (R,) ascending.
        values: (R, L), NaN where nothing is known.
        names: (L,) of the lines: agents or links.
        targets: (L,) where they should end; NaN where nothing says so.
        log: whether it is a distance, which shrinks by factors.
        of: what a line is, ``agent`` or ``link``.
        target: what a target is, in words.
    """

    title: str
    axis: str
    rounds: NDArray[np.int64]
    values: Vector
    names: tuple[str, ...]
    targets: Vector
    log: bool = False
    of: str = "agent"
    target: str = "the optimum"

    def only(self, names: Sequence[str], where: str) -> Series:
        """The lines of these agents; links, which are nobody's, stay.

        Raises:
            UserError: for one of whom nothing was recorded.
        """
        if self.of != "agent":
            return self
        for name in names:
            if name not in self.names:
                raise UserError(
                    f"agent {name}: not recorded in {where}; expected one of "
                    f"{listed(self.names)}{did_you_mean(name, self.names)}"
                )
        at = [self.names.index(name) for name in names]
        return replace(self, values=self.values[:, at], names=tuple(names), targets=self.targets[at])


def measured(run: Run, quantity: Quantity) -> list[Series]:
    """A quantity round by round, one series for each of its numbers; none if nothing was recorded of it."""
    if quantity.read is None:
        rounds, values, names = run.record.goods(quantity.name)
    else:
        found = quantity.read(run.record, run.loaded.game(), run.largest)
        if found is None:
            return []
        rounds, lines, names = found
        values = lines[:, :, None]
    if not rounds.size:
        return []
    count = values.shape[2]
    nothing = [math.nan] * count
    targets = np.array([quantity.targets.get(name, nothing) for name in names], float).reshape(-1, count)
    return [
        _known(
            Series(
                f"{quantity.title}, {quantity.each} {k} of {count}" if count > 1 else quantity.title,
                f"{quantity.name.replace('_', ' ')} ({quantity.unit})",
                rounds,
                values[:, :, k],
                names,
                targets[:, k],
                quantity.log,
                quantity.of,
                quantity.target,
            )
        )
        for k in range(count)
    ]


def called(run: Run, key: str) -> list[Series]:
    """The series that ``--what`` calls so; none if the run has no such quantity."""
    return [
        series for quantity in run.quantities if quantity.key == key for series in measured(run, quantity)
    ]


def _known(series: Series) -> Series:
    """Without the lines of which nothing is known."""
    keep = np.flatnonzero(~np.isnan(series.values).all(axis=0))
    names = tuple(series.names[k] for k in keep)
    return replace(series, values=series.values[:, keep], names=names, targets=series.targets[keep])
