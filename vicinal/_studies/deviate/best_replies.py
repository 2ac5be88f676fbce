"""Let the agents replace their reports in turn by their best replies, until none gains any more.

An *iteration* gives every agent one turn. Most iterations only adjust the numbers of each report. A *wide*
one tries every kind of false input. The first is wide, and so is any that follows one without a change. Only
a wide iteration can show that play has settled.

The declared domain joins in only when play would otherwise end, and then stays. So it changes no equilibrium
that it does not refute, and costs a smooth game few runs.
"""

import itertools
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from vicinal._base.amounts import format_amount
from vicinal._studies.deviate.climb import Climb
from vicinal._studies.deviate.coverage import describe_joint_changes, find_rough_spot
from vicinal._studies.deviate.declared_domain import with_values
from vicinal._studies.deviate.domain_search import DomainSearch
from vicinal.interface._false_inputs.input_changes import collect_numbers

if TYPE_CHECKING:
    import random

    from vicinal._results.judge.result import Result
    from vicinal._studies.deviate.input_trials import InputTrials

Ending = Literal["settled", "cycles", "runs away", "out of iterations", "untested", "undefined"]

# A report near 0 cannot climb back by doubling, so a wide search also tries the truth scaled by these.
_TRUTH_FACTORS = (2.0, 4.0, 16.0, 256.0)
# A step that gains less than this fraction of the tolerance ends a climb, such as that of a bid towards 0.
_NEGLIGIBLE_FRACTION = 0.01
# Best replies can overshoot for ever, as in Kelly's auction between two agents with the values 10 and 1. If
# this many iterations bring no smaller gain, agents move only half as far, down to this fraction of the way.
# Both are arbitrary, and benchmarks/equilibria.py exercises them.
_STALLED_ITERATIONS = 3
_SHORTEST_STEP = 1 / 8
# Play has run away once a report exceeds the largest true number by the first factor. If the iterations end
# while reports still grow steadily, the second is enough. Both are arbitrary.
_RUNAWAY_FACTOR = 1e6
_STEADY_RUNAWAY_FACTOR = 10.0
# A random start changes each report this often, each time by a factor of up to 4. These are arbitrary.
_RANDOM_CHANGES = 3
_MAX_RANDOM_FACTOR = 4.0


@dataclass(frozen=True, slots=True)
class PlaySettings:
    """The arguments of ``find_equilibria`` that govern one play.

    Attributes:
        runs: the limit for the search for one reply.
        runs_with_domain: that limit for a wide search that includes the declared domain.
    """

    agents: Sequence[str]
    runs: int
    runs_with_domain: int
    iterations: int
    tolerance: float
    any_sign: bool


@dataclass(frozen=True, slots=True)
class Play:
    """The course of best replies from one start.

    Attributes:
        ending: ``settled``, ``cycles``, ``runs away``, ``out of iterations``, ``untested`` (no agent had
            another usable report) or ``undefined`` (an agent has no utility for its final allocation).
        reports: the report of each agent that may misreport, at the start and after each iteration with a
            change.
        gains: the largest gain that an agent found in each of those iterations, or None if it had no utility.
        runs: the number of runs of the mechanism.
    """

    ending: Ending
    reports: list[dict[str, Any]]
    gains: list[float | None]
    runs: int


class BestReplies:
    """One play of best replies.

    Attributes:
        trials, result: the trials that start from the present reports, and the run with those reports.
        last_searches: each agent's search in the latest iteration.
        has_domain: whether the input's type or the class's ``misreport`` names further reports.
        domain_searches: by agent, the latest search of the declared domain.
        gaps: by agent, why its latest search may have missed a reply.
    """

    def __init__(
        self, trials: InputTrials, result: Result, settings: PlaySettings, progress: Callable[[str], None]
    ) -> None:
        self.trials = trials
        self.result = result
        self.last_searches: list[Climb] = []
        self.domain_searches: dict[str, DomainSearch] = {}
        self.gaps: dict[str, str] = {}
        self.has_domain = trials.domain is not None or trials.states_its_lies
        self._uses_domain = False
        self._settings = settings
        self._progress = progress
        self._runs = 0
        self._step = 1.0
        self._history: list[dict[str, Any]] = []
        self._gains: list[float] = []
        self._step_changed_at = 0
        self._has_cycled = False
        self._true_size = _measure_size({i: trials.true_entry_of(i) for i in trials.base.agents}) or 1.0

    def scatter(self, rng: random.Random) -> None:
        """Move to random reports, by making changes like those of the search whether or not they help."""
        for agent in list(self._settings.agents) * _RANDOM_CHANGES:
            entry = self.trials.entry_of(agent)
            candidates = self.trials.list_candidates(agent, entry, rng.uniform(1.0, _MAX_RANDOM_FACTOR))
            candidates += self.trials.list_reshaped_candidates(entry)
            members = [member for member in self._list_members(entry) if member not in candidates]
            candidates += members
            rng.shuffle(candidates)
            for candidate in candidates:
                trial = self._start_search(agent)
                trial.uses_domain = candidate in members
                self._spend(trial.try_entries([candidate]), trial)
                if trial.last_usable_result is not None:
                    self._adopt(agent, candidate, trial.last_usable_result)
                    break

    def _list_members(self, entry: object) -> list[object]:
        """Return the entries with another member of a ``Literal``, an enum or a bool, or another subset."""
        domain = self.trials.domain
        if domain is None:
            return []
        changes = [
            with_values(entry, {part.place: value})
            for part in domain.list_parts(entry)
            if part.is_finite and part.bounds == (None, None)
            for value in part.list_other_values()
        ]
        return [changed for changed in changes if not domain.is_doubtful(entry, changed)]

    def play(self) -> Play:
        """Play until the reports settle, or until it is clear that they will not."""
        self._history.append(self._list_reports())
        ending = None
        is_wide = True
        while ending is None:
            has_changed = self._iterate(is_wide)
            if is_wide and not has_changed and self.has_domain and not self._uses_domain:
                has_changed = self._extend_searches()
            if has_changed:
                ending = self._review_iteration()
            elif is_wide:
                ending = self._judge_rest()
            is_wide = not has_changed
            if ending == "cycles" and self._may_leave_cycle():
                self._uses_domain = True
                self._step = 1.0
                self._step_changed_at = len(self._gains)
                ending = None
                is_wide = True
        gains = [gain if math.isfinite(gain) else None for gain in self._gains]
        return Play(ending, self._history, gains, self._runs)

    def _may_leave_cycle(self) -> bool:
        """Return whether the declared domain is still unused, and there are iterations left for it."""
        return self.has_domain and not self._uses_domain and len(self._gains) < self._settings.iterations

    def _list_reports(self) -> dict[str, Any]:
        return {agent: self.trials.entry_of(agent) for agent in self._settings.agents}

    def _iterate(self, is_wide: bool) -> bool:
        """Give every agent a turn. Return whether one changed its report."""
        self.last_searches = []
        self.domain_searches = {}
        self.gaps = {}
        has_changed = False
        for agent in self._settings.agents:
            climb = self._start_search(agent)
            steps = self._search_widely(climb) if is_wide else self._search_nearby(climb)
            self._spend(itertools.islice(steps, self._settings.runs), climb)
            if is_wide and self._uses_domain:
                self._spend_remaining_runs(self._search_domain(climb), climb)
            self.last_searches.append(climb)
            if climb.gain > self._tolerated_gain(agent):
                self._move(climb)
                has_changed = True
        return has_changed

    def _extend_searches(self) -> bool:
        """Continue the searches of an iteration without a change in the declared domain, until an agent
        gains. Return whether one did.
        """
        self._uses_domain = True
        for climb in self.last_searches:
            self._spend_remaining_runs(self._search_domain(climb), climb)
            if climb.gain > self._tolerated_gain(climb.agent):
                self._move(climb)
                return True
        return False

    def _search_nearby(self, climb: Climb) -> Iterator[None]:
        if self._uses_domain and self.trials.domain is not None:
            return DomainSearch(self.trials, climb).adjust_amounts()
        return climb.adjust_numbers()

    def _spend_remaining_runs(self, steps: Iterator[None], climb: Climb) -> None:
        self._spend(itertools.islice(steps, max(self._settings.runs_with_domain - climb.runs, 0)), climb)

    def _search_domain(self, climb: Climb) -> Iterator[None]:
        agent = climb.agent
        was_cut_short = climb.runs >= self._settings.runs
        domain = self.trials.domain
        if domain is None:
            yield from climb.try_entries(self.trials.list_stated_lies(agent))
        else:
            self.domain_searches[agent] = DomainSearch(self.trials, climb)
            yield from self.domain_searches[agent].run()
        if climb.gain > self._tolerated_gain(agent):
            return
        if was_cut_short:
            yield from self._search_widely(climb)
        if domain is not None:
            amounts = domain.list_amounts(climb.start_entry)
            if reason := (yield from find_rough_spot(self.domain_searches[agent], amounts)):
                self.gaps[agent] = describe_joint_changes(self.trials, agent, reason)

    def _start_search(self, agent: str) -> Climb:
        climb = Climb(
            self.trials,
            agent,
            self.result,
            keep_signs=not self._settings.any_sign,
            keep_rankings=True,
            negligible_gain=_NEGLIGIBLE_FRACTION * self._tolerated_gain(agent),
        )
        climb.uses_domain = self._uses_domain
        return climb

    def _search_widely(self, climb: Climb) -> Iterator[None]:
        agent = climb.agent
        true_entry = self.trials.true_entry_of(agent)
        yield from climb.try_entries([true_entry])
        yield from climb.reshape()
        for factor in _TRUTH_FACTORS:
            yield from climb.try_entries(self.trials.list_candidates(agent, true_entry, factor))
        yield from climb.change_numbers()
        yield from climb.scale_lists()

    def _spend(self, steps: Iterable[None], climb: Climb) -> None:
        name = self.trials.base.labels.get(climb.agent, climb.agent)
        stage = f"iteration {len(self._history)}" if self._history else "random start"
        for _ in steps:
            self._runs += 1
            self._progress(f"{stage}: {name} gains {format_amount(climb.gain, 3)}")

    def _tolerated_gain(self, agent: str) -> float:
        return measure_tolerated_gain(self.trials, self.result, self._settings, agent)

    def _move(self, climb: Climb) -> None:
        """Adopt the best reply, or a report on the way to it if steps are shortened and that gains too."""
        agent = climb.agent
        if self._step < 1:
            partway = _interpolate(self.trials.entry_of(agent), climb.best_entry, self._step)
            shorter = self._start_search(agent)
            self._spend(shorter.try_entries([partway]), shorter)
            if shorter.gain > 0:
                climb = shorter
        self._adopt(agent, climb.best_entry, climb.best_result)

    def _adopt(self, agent: str, entry: object, result: Result) -> None:
        self.trials = self.trials.with_entry(agent, entry)
        self.result = result

    def _review_iteration(self) -> Ending | None:
        """Record an iteration that changed a report, and shorten the steps if play makes no headway. Return
        why play must end, or None to go on.
        """
        reports = self._list_reports()
        is_repeated = any(_are_close(reports, earlier) for earlier in self._history[self._step_changed_at :])
        self._history.append(reports)
        self._gains.append(max(climb.gain for climb in self.last_searches))
        self._has_cycled |= is_repeated
        if _measure_size(reports) > _RUNAWAY_FACTOR * self._true_size:
            return "runs away"
        has_floats = any(isinstance(number, float) for number in collect_numbers(reports))
        can_shorten = has_floats and self._step > _SHORTEST_STEP
        if is_repeated and not can_shorten:
            return "cycles"
        if len(self._gains) >= self._settings.iterations:
            return self._judge_unfinished()
        if can_shorten and (is_repeated or self._has_stalled()):
            self._step /= 2
            self._step_changed_at = len(self._gains)
        return None

    def _has_stalled(self) -> bool:
        gains = self._gains[self._step_changed_at :]
        earlier, latest = gains[:-_STALLED_ITERATIONS], gains[-_STALLED_ITERATIONS:]
        return bool(earlier) and min(latest) >= min(earlier)

    def _judge_unfinished(self) -> Ending:
        sizes = [_measure_size(reports) for reports in self._history[len(self._history) // 2 :]]
        keeps_growing = len(sizes) > _STALLED_ITERATIONS and all(a < b for a, b in itertools.pairwise(sizes))
        if keeps_growing and sizes[-1] > _STEADY_RUNAWAY_FACTOR * self._true_size:
            return "runs away"
        return "cycles" if self._has_cycled else "out of iterations"

    def _judge_rest(self) -> Ending:
        """Return what it means that a wide iteration changed no report."""
        if not all(math.isfinite(climb.start_payoff) for climb in self.last_searches):
            return "undefined"
        for domain_search in self.domain_searches.values():
            self._spend_remaining_runs(domain_search.try_doubtful_values(), domain_search.climb)
        return "settled" if any(climb.usable_runs for climb in self.last_searches) else "untested"


def measure_tolerated_gain(trials: InputTrials, result: Result, settings: PlaySettings, agent: str) -> float:
    """Return the gain for which an agent keeps its report. It is relative to the agent's stake, or to the
    mean stake if that is larger, since a loser has none.
    """
    stakes = {i: trials.measure_stake(result, i) for i in settings.agents}
    finite = [stake for stake in stakes.values() if math.isfinite(stake)]
    if not math.isfinite(stakes[agent]):
        return 0.0
    scale = max(stakes[agent], math.fsum(finite) / len(finite))
    return settings.tolerance * (scale + float(result.numbers.get("payment_scale", 0.0)))


def _measure_size(reports: Mapping[str, object]) -> float:
    return max(map(abs, collect_numbers(reports)), default=0.0)


def _interpolate(start: Any, end: Any, fraction: float) -> Any:
    """Return JSON data whose floats lie a fraction of the way from ``start`` to ``end``, and which otherwise
    equals ``end``.
    """
    if isinstance(start, dict) and isinstance(end, dict):
        return {key: _interpolate(start.get(key), item, fraction) for key, item in end.items()}
    if isinstance(start, list) and isinstance(end, list) and len(start) == len(end):
        return [_interpolate(a, b, fraction) for a, b in zip(start, end, strict=True)]
    if isinstance(start, float) and isinstance(end, float):
        return start + fraction * (end - start)
    return end


def _are_close(first: Any, second: Any) -> bool:
    """Return whether two pieces of JSON data are equal up to rounding."""
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(_are_close(first[key], second[key]) for key in first)
    if isinstance(first, list) and isinstance(second, list):
        return len(first) == len(second) and all(map(_are_close, first, second))
    if isinstance(first, float) and isinstance(second, float):
        return math.isclose(first, second, rel_tol=1e-9)
    return bool(first == second)
