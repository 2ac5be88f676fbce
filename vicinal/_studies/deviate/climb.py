"""Search for one agent's best report, with the reports of all others fixed.

Candidates are tried in this order:

- Numbers next to those of the nearest rivals; one number or list halved or doubled, and then changed in
  smaller steps; numbers far outside the rivals', or of the other sign. These get 40 runs by default.
- A list with its tail set to 0 or halved, a ranking in another order, and another agent's word. These get 12
  runs.
- The declared values of each part, and up to 256 combinations of them, with one run each.
- An amount moved from one number to another, a number moved up to the nearest value that the protocol
  refuses, and a new search from another start. These get 100 runs.

Only the halving, doubling and smaller steps apply to every bundled mechanism. A class that overrides
``misreport`` gets its own lies in place of the last two groups.
"""

import json
import logging
import math
from collections.abc import Generator, Iterable, Iterator
from typing import TYPE_CHECKING

from vicinal._studies.deviate.cpu_limit import CutOff
from vicinal.interface._false_inputs.input_changes import collect_numbers, format_values, list_changes

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._studies.deviate.input_trials import InputTrials
    from vicinal.topologies import LoadedScenario

# A climb starts by halving and doubling numbers, and ends when the factor has fallen this close to 1.
FIRST_FACTOR = 2.0
_LAST_FACTOR = 1.001
# After a climb of this many runs, distant entries get every other run, since a climb towards 0 leaves none.
_NEARBY_RUNS = 20
# A sum that includes a report is off by some units in the report's last place. This count is arbitrary.
_ROUNDING_ULPS = 16
# The finest grid has 2**9 steps, the first with more points than a search may run.
_GRID_HALVINGS = 9


class Climb:
    """One agent's search for a better entry. Its generators yield after each run, so that the caller decides
    how many runs to spend.

    Args:
        trials: runs and scores the entries.
        agent: the agent that changes its entry.
        start: the run with the agent's present entry.
        keep_signs: skip entries with a sign that no true input has.
        keep_rankings: skip entries in which a ranking of whole numbers is no ranking any more.
        negligible_gain: an improvement that is not worth a step.

    Attributes:
        best_entry, best_result, best_payoff: the best entry so far, its run, and the agent's true payoff.
        sign_keeping_entry, sign_keeping_payoff: the same among the entries without a foreign sign.
        last_usable_result: the latest usable run, whether or not it helped.
        noise: the gain that the inaccuracy of the runs can explain.
        runs, skipped, cut_off: the number of runs, how many were unusable, and how many of those too long.
            A doubtful entry counts only if it is usable.
        stake: the size of the agent's utility and payment at the start.
        uses_domain: whether a sign counts as possible if the declared domain admits it.
        is_in_doubt: whether the entries now tried may be impossible misreports. They never become the best
            entry.
        doubtful_entry, doubtful_payoff: the best of those.
    """

    def __init__(
        self,
        trials: InputTrials,
        agent: str,
        start: Result,
        *,
        keep_signs: bool = False,
        keep_rankings: bool = False,
        negligible_gain: float = 0.0,
    ) -> None:
        self._trials = trials
        self._keep_signs = keep_signs
        self._keep_rankings = keep_rankings
        self.agent = agent
        self.start_payoff = trials.payoff(start, agent)
        self.start_noise = trials.estimate_error(start, agent) if math.isfinite(self.start_payoff) else 0.0
        # Rounding must not count as progress, or the search would wander along directions without effect.
        self.negligible_gain = max(negligible_gain, 1e-6 * self.start_noise)
        self.stake = trials.measure_stake(start, agent)
        self.start_entry = trials.entry_of(agent)
        self.best_entry = self.start_entry
        self.best_result = start
        self.best_payoff = self.start_payoff
        self.sign_keeping_entry = self.best_entry
        self.sign_keeping_payoff = self.start_payoff
        self.last_usable_result: Result | None = None
        self.noise = self.start_noise
        self.runs = 0
        self.skipped = 0
        self.cut_off = 0
        self.uses_domain = False
        self.is_in_doubt = False
        self.doubtful_entry = self.start_entry
        self.doubtful_payoff = -math.inf
        self._payoffs = {json.dumps(self.start_entry, sort_keys=True): self.start_payoff}

    @property
    def gain(self) -> float:
        """The best payoff minus that of the start."""
        return self.best_payoff - self.start_payoff if self.best_payoff > self.start_payoff else 0.0

    @property
    def pays(self) -> bool:
        """Whether the gain is more than noise."""
        return self.gain > self.noise

    @property
    def usable_runs(self) -> int:
        """The number of other entries that were tested."""
        return self.runs - self.skipped

    @property
    def has_only_failed(self) -> bool:
        """Whether other entries were run, and none was usable."""
        return self.runs > 0 and not self.usable_runs

    @property
    def doubtful_gain(self) -> float:
        """The gain from the best doubtful entry, or 0 unless that beats the best entry by more than noise."""
        is_better = self.doubtful_payoff > self.best_payoff + self.noise
        return self.doubtful_payoff - self.start_payoff if is_better else 0.0

    def try_entries(self, entries: Iterable[object]) -> Iterator[None]:
        """Try the given entries in turn."""
        for entry in entries:
            yield from self._attempt(entry)

    def change_numbers(self) -> Iterator[None]:
        """Try the entries next to the rivals', and then climb from the best, with distant ones in between."""
        yield from self.try_entries(self._trials.list_rival_candidates(self.agent))
        yield from self._climb(self._trials.list_distant_candidates(self.agent))

    def adjust_numbers(self) -> Iterator[None]:
        """Climb from the best entry, without looking further afield."""
        return self._climb([])

    def reshape(self) -> Iterator[None]:
        """Try the reshaped copies of the true entry, and those of the best while they help. Climb from one
        that has helped.
        """
        first = self.best_entry
        yield from self.try_entries(
            self._trials.list_reshaped_candidates(self._trials.true_entry_of(self.agent))
        )
        reshaped = None
        while reshaped is not self.best_entry:
            reshaped = self.best_entry
            yield from self.try_entries(self._trials.list_reshaped_candidates(reshaped))
        if self.best_entry is not first:
            yield from self.adjust_numbers()

    def scale_lists(self) -> Iterator[None]:
        """Scale the best entry's lists of whole numbers by each factor that a climb uses."""
        factor = FIRST_FACTOR
        while factor > _LAST_FACTOR:
            yield from self.try_entries(self._trials.list_scaled_candidates(self.best_entry, factor))
            factor = math.sqrt(factor)

    def scan_grid(self) -> Iterator[None]:
        """Move each number alone over ever finer grids, and climb from the first entry that pays. Give up if
        a run is cut off, since hundreds of them would take hours.
        """
        self.is_in_doubt = False
        cut_off_before = self.cut_off
        fractions = (k / 2**n for n in range(1, _GRID_HALVINGS + 1) for k in range(1, 2**n, 2))
        for fraction in fractions:
            for _ in self.try_entries(self._trials.list_grid_candidates(self.agent, fraction)):
                yield
                if self.cut_off > cut_off_before:
                    return
            if self.pays:
                yield from self.adjust_numbers()
                return

    def _climb(self, distant: list[object]) -> Iterator[None]:
        """Keep each change that helps, and try smaller ones when none does. Spend the runs that are left on
        the ``distant`` entries, and climb again from one that helps.
        """
        factor = FIRST_FACTOR
        position = 0
        failures = 0
        distant_is_due = _NEARBY_RUNS
        nearby = self._list_nearby(factor)
        while nearby or distant:
            if distant and (not nearby or self.runs >= distant_is_due):
                distant_is_due = self.runs + 2
                if (yield from self._attempt(distant.pop(0))):
                    factor = FIRST_FACTOR
                    failures = 0
                    distant_is_due = self.runs + _NEARBY_RUNS
            elif (yield from self._attempt(nearby[position % len(nearby)])):
                failures = 0
            else:
                position += 1
                failures += 1
                if failures < len(nearby):
                    continue
                factor = math.sqrt(factor)
                failures = 0
            nearby = self._list_nearby(factor)

    def _list_nearby(self, factor: float) -> list[object]:
        if factor <= _LAST_FACTOR:
            return []
        return self._trials.list_candidates(self.agent, self.best_entry, factor)

    def _attempt(self, entry: object) -> Generator[None, None, bool]:
        """Measure an entry, unless it breaks a ranking. Return whether it has become the best."""
        if self._keep_rankings and self._trials.breaks_ranking(entry):
            return False
        payoff_before = self.best_payoff
        yield from self.measure(entry)
        return self.best_payoff > payoff_before

    def measure(self, entry: object) -> Generator[None, None, float]:
        """Return the payoff of an entry, or minus infinity if it is invalid or unusable. Run it unless it was
        tried before, and keep it if it is the best so far.
        """
        key = json.dumps(entry, sort_keys=True)
        if key in self._payoffs:
            return self._payoffs[key]
        if self._keep_signs and self._has_impossible_sign(entry):
            return -math.inf
        loaded = self._trials.load_with_entry(self.agent, entry)
        if loaded is None:
            self._payoffs[key] = -math.inf
            return -math.inf
        result = self._run(loaded, entry)
        self._note_utility_error(entry)
        payoff = -math.inf if result is None else self._trials.payoff(result, self.agent)
        self._payoffs[key] = payoff
        if result is not None and math.isfinite(payoff):
            self.runs += 1
            self._record(entry, result, payoff)
        elif not self.is_in_doubt:  # a doubtful entry that fails was no possible misreport
            self.runs += 1
            self.skipped += 1
        yield
        return payoff

    def _note_utility_error(self, entry: object) -> None:
        """Remember a declared value if the latest run, which had it, failed in ``utility``."""
        trials = self._trials
        if trials.last_utility_error is None or trials.domain is None:
            return
        if entry in trials.domain.list_single_changes(self.start_entry):
            changes = list_changes(self.start_entry, entry, "" if isinstance(entry, dict) else "value")
            shown = ", ".join(f"{key} = {value!r}" for key, value in changes.items())
            trials.utility_failures[shown] = trials.last_utility_error

    def has_dealt_with(self, entry: object) -> bool:
        """Return whether an entry was run, or is known to be invalid."""
        is_excluded = self._keep_signs and self._has_impossible_sign(entry)
        return is_excluded or json.dumps(entry, sort_keys=True) in self._payoffs

    def _has_impossible_sign(self, entry: object) -> bool:
        domain = self._trials.domain
        if not self._trials.has_foreign_sign(entry):
            return False
        return not self.uses_domain or domain is None or domain.has_undeclared_sign(entry)

    def _record(self, entry: object, result: Result, payoff: float) -> None:
        self.last_usable_result = result
        rounding = self._estimate_rounding(entry)
        negligible = max(self.negligible_gain, rounding)
        if self.is_in_doubt:
            if payoff > self.doubtful_payoff + negligible and payoff > self.best_payoff + rounding:
                self.doubtful_entry = entry
                self.doubtful_payoff = payoff
            return
        keeps_signs = not self._trials.has_foreign_sign(entry)
        if keeps_signs and payoff > self.sign_keeping_payoff + negligible:
            self.sign_keeping_entry = entry
            self.sign_keeping_payoff = payoff
        if payoff > self.best_payoff + negligible:
            self.best_entry = entry
            self.best_result = result
            self.best_payoff = payoff
            self.noise = self.start_noise + self._trials.estimate_error(result, self.agent)

    def _estimate_rounding(self, entry: object) -> float:
        """Return the gain that rounding can explain. A declared bound may be far larger than any payoff."""
        if not self.uses_domain:
            return 0.0
        changed_numbers = collect_numbers(list_changes(self.start_entry, entry))
        return _ROUNDING_ULPS * math.ulp(max(map(abs, changed_numbers), default=0.0))

    def _run(self, loaded: LoadedScenario, entry: object) -> Result | None:
        try:
            return self._trials.try_scenario(loaded)
        except CutOff:
            self.cut_off += 1
            if self._trials.has_foreign_sign(entry):
                self._keep_signs = True  # the next entry with that sign would be cut off too
            logging.getLogger("vicinal").warning(
                "a run in which %s reports %s was cut off after %.3g CPU seconds, and is not usable; "
                "raise ValueError in the protocol for an impossible report",
                self._trials.base.labels.get(self.agent, self.agent),
                format_values(self._trials.list_false_values(self.agent, entry)),
                self._trials.cut_off_seconds,
            )
            return None
