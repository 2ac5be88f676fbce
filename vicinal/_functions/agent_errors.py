"""The table of each agent's error by round, from which all numbers and curves on convergence are read."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.convergence_rate import fit_convergence_rate, fit_growth_rate

if TYPE_CHECKING:
    from numpy.typing import NDArray


# A thinned record keeps rounds that are this fraction of their number apart.
_THINNED_SPACING = 0.02


def fill_forward[Float: (np.float32, np.float64)](values: NDArray[Float]) -> NDArray[Float]:
    """Replace each NaN by the previous value along the first axis. NaN remains before the first value.

    An array without NaN is returned itself.
    """
    is_gap = np.isnan(values)
    if not is_gap.any():
        return values
    positions = np.expand_dims(np.arange(len(values)), tuple(range(1, values.ndim)))
    latest = np.maximum.accumulate(np.where(is_gap, 0, positions), axis=0)
    return np.take_along_axis(values, latest, axis=0)


@dataclass(frozen=True)
class AgentErrors:
    """The errors of the judged agents that have recorded an estimate.

    Attributes:
        rounds: those in which any of these agents has a row, ascending.
        recorded: the largest error of the entries that have a row, or NaN, with shape (rounds, agents).
        held: the same for each entry's latest value. It is NaN before the agent's first row, and once the
            agent has returned.
        begins: for each agent, the round from which all its entries have a value.
        mismatched: the agents that are left out, because their estimate and target differ in length.
        stays_partial: whether some entry was only ever infinite.
        thinned_from: the round from which the record is thinned, if it is.
    """

    rounds: NDArray[np.int64]
    agents: list[str]
    recorded: NDArray[np.float64]
    held: NDArray[np.float64]
    begins: NDArray[np.int64]
    mismatched: list[str]
    stays_partial: bool
    thinned_from: int | None

    @property
    def largest(self) -> NDArray[np.float64]:
        """Each round's error, over the entries that have begun."""
        return _max_over_agents(self.held)

    @property
    def is_partial(self) -> NDArray[np.bool_]:
        """Whether some entry has yet to begin, for each round. Such a round is outside any tolerance."""
        return np.asarray((self.rounds < self.begins.max(initial=-1)) | self.stays_partial)

    def select(self, columns: Sequence[int]) -> AgentErrors:
        """Return the errors of the agents at these positions, in the rounds in which any has a row."""
        recorded = self.recorded[:, columns]
        has_row = ~np.isnan(recorded).all(axis=1)
        return replace(
            self,
            rounds=self.rounds[has_row],
            agents=[self.agents[k] for k in columns],
            recorded=recorded[has_row],
            held=self.held[:, columns][has_row],
            begins=self.begins[list(columns)],
        )

    def count_proven_rounds(self, tolerance: float) -> int | None:
        """Return the number of rounds after which every latest value stays within the tolerance, if any."""
        return self._count_rounds_until_inside(self.largest > tolerance)

    def count_rounds(self, tolerance: float, every: int) -> int | None:
        """Do as ``count_proven_rounds``, but skip the gaps that the function itself left.

        An agent may have converged unseen in such a gap. ``every`` is the run's ``record.every``.
        """
        is_outside = (self.recorded > tolerance) | ((self.held > tolerance) & self._find_dropped_rows(every))
        return self._count_rounds_until_inside(np.asarray(is_outside.any(axis=1)))

    def fit_rate(self, every: int) -> float | None:
        """Fit the rate to recorded errors, since held ones would flatten it. Omit the rounds in which
        ``record.every`` kept the rows of only some agents.
        """
        kept = ~self._find_dropped_rows(every).any(axis=1)
        errors = _max_over_agents(self.recorded)[kept]
        fit = fit_growth_rate if errors.size and errors[-1] > errors[0] else fit_convergence_rate
        rate = fit(self.rounds[kept], errors)
        if rate is None:
            return None
        # The fit may have caught only one swing of an error that oscillates.
        first, *_, last = (np.fmax.reduce(quarter) for quarter in np.array_split(errors, 4))
        return None if (last > first if rate < 1 else last < first) else rate

    def find_settling_rounds(self, tolerance: float) -> dict[str, int] | None:
        """Return the round from which each agent stays within the tolerance, or None unless all have one."""
        is_outside = (self.held > tolerance) | (self.rounds[:, None] < self.begins)
        if self.stays_partial or not self.agents or is_outside[-1].any():
            return None
        is_unsettled = np.logical_or.accumulate(is_outside[::-1])
        return dict(zip(self.agents, self.rounds[is_unsettled.sum(axis=0)].tolist(), strict=True))

    def _count_rounds_until_inside(self, is_outside: NDArray[np.bool_]) -> int | None:
        first_inside = np.flatnonzero(is_outside | self.is_partial).max(initial=-1) + 1
        # A row of round r holds the estimate after r + 1 rounds.
        return int(self.rounds[first_inside]) + 1 if first_inside < self.rounds.size else None

    def _find_dropped_rows(self, every: int) -> NDArray[np.bool_]:
        """Return which gaps ``record.every`` or thinning explains, with shape (rounds, agents).

        Both keep a row in each interval, so their gaps are shorter than two intervals. None is explained if
        the function itself makes the agents record in different rounds.
        """
        is_gap = np.isnan(self.recorded)
        is_dropped = np.zeros_like(is_gap)
        if self._do_schedules_differ(every):
            return is_dropped
        intervals = np.where(self.rounds % every, every, 0.0)  # `record.every` drops none of its multiples
        if self.thinned_from is not None:
            intervals += np.where(self.rounds >= self.thinned_from, self.rounds * _THINNED_SPACING, 0.0)
        for k in np.flatnonzero(is_gap.any(axis=0)):
            is_running = ~np.isnan(self.held[:, k])
            bounds = np.append(self.rounds[~is_gap[:, k]], self.rounds[is_running][-1] + 1)
            gaps = np.flatnonzero(is_gap[:, k] & is_running)
            lengths = np.diff(bounds)[bounds.searchsorted(self.rounds[gaps]) - 1]
            is_dropped[gaps, k] = lengths < 2 * intervals[gaps]
        return is_dropped

    def _do_schedules_differ(self, every: int) -> bool:
        """Return whether a running agent lacks the first row of an interval, which ``record.every`` keeps."""
        is_first = np.diff(self.rounds // every, prepend=-1) > 0
        if self.thinned_from is not None:
            is_first &= self.rounds < self.thinned_from
        return bool((np.isnan(self.recorded) & ~np.isnan(self.held))[is_first].any())


def _max_over_agents(errors: NDArray[np.float64]) -> NDArray[np.float64]:
    return np.asarray(np.fmax.reduce(errors, axis=1, initial=np.nan))
