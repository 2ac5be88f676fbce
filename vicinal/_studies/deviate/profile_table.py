"""Find all pure equilibria of a small finite game, by running every profile of reports once."""

import itertools
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal._studies.deviate.best_replies import measure_tolerated_gain

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._studies.deviate.best_replies import PlaySettings
    from vicinal._studies.deviate.input_trials import InputTrials

# The most profiles that are run: two agents with 64 reports each, or six with four. The number is arbitrary.
MAX_PROFILES = 4096

# For each agent that may misreport, the index of its report.
Profile = tuple[int, ...]


@dataclass(frozen=True, slots=True)
class _UsableRun:
    result: Result
    payoffs: list[float]


def is_finite_game(trials: InputTrials, settings: PlaySettings) -> bool:
    """Return whether the declared type lists every report of each agent that may misreport."""
    if trials.domain is None or not trials.is_direct:
        return False
    return all(trials.domain.is_enumerable(trials.true_entry_of(agent)) for agent in settings.agents)


class ProfileTable:
    """The payoffs at every profile of a game for which ``is_finite_game`` holds.

    As in play, a profile whose run raises is impossible, and nobody makes a doubtful change.

    Attributes:
        size: the number of profiles.
        is_complete: whether no report was left out as doubtful.
    """

    def __init__(self, trials: InputTrials, settings: PlaySettings) -> None:
        assert trials.domain is not None
        self._trials = trials
        self._settings = settings
        self._reports: dict[str, list[object]] = {}
        self._runs: dict[Profile, _UsableRun] = {}
        self.is_complete = True
        for agent in settings.agents:
            truth = trials.true_entry_of(agent)
            declared = trials.domain.list_combinations(truth) or []
            self._reports[agent] = [
                entry for entry in declared if not trials.domain.is_doubtful(truth, entry)
            ]
            self.is_complete &= len(self._reports[agent]) == len(declared)
        self.size = math.prod(map(len, self._reports.values()))

    def fill(self, progress: Callable[[str], None]) -> None:
        """Run every profile. Raise ``CutOff`` if a run takes too long."""
        profiles = itertools.product(*(range(len(reports)) for reports in self._reports.values()))
        for count, profile in enumerate(profiles, 1):
            loaded = self._trials.load_with_entries(self._list_reports(profile))
            result = None if loaded is None else self._trials.try_scenario(loaded)
            if result is not None:
                payoffs = [self._trials.payoff(result, agent) for agent in self._reports]
                self._runs[profile] = _UsableRun(result, payoffs)
            progress(f"profile {count} of {self.size}")

    def find_equilibria(self) -> Iterator[tuple[dict[str, object], Result, float]]:
        """Yield the reports, the run and the largest remaining gain of each equilibrium."""
        for profile, run in self._runs.items():
            if not all(map(math.isfinite, run.payoffs)):
                continue
            gains = {agent: self._measure_gain(profile, k) for k, agent in enumerate(self._reports)}
            if all(
                gain <= measure_tolerated_gain(self._trials, run.result, self._settings, agent)
                for agent, gain in gains.items()
            ):
                yield self._list_reports(profile), run.result, max(gains.values())

    def _list_reports(self, profile: Profile) -> dict[str, object]:
        return {agent: self._reports[agent][k] for agent, k in zip(self._reports, profile, strict=True)}

    def _measure_gain(self, profile: Profile, position: int) -> float:
        """Return what the agent at a position gains by its best reply."""
        count = len(self._reports[self._settings.agents[position]])
        deviations = ((*profile[:position], k, *profile[position + 1 :]) for k in range(count))
        best = max(self._runs[other].payoffs[position] for other in deviations if other in self._runs)
        return best - self._runs[profile].payoffs[position]
