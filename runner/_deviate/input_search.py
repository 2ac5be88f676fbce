"""Search for the false input that gains an agent most, by running the whole mechanism for each candidate."""

from __future__ import annotations

import json
import math
from dataclasses import asdict, dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any

from vicinal.interface._input_changes import collect_numbers, list_changes, vary_numbers
from vicinal.interface.suggestions import did_you_mean
from vicinal.runner import _limits
from vicinal.runner._deviate.input_trials import InputTrials
from vicinal.runner.errors import RunFailed, UserError
from vicinal.topologies import LoadedScenario
from vicinal.topologies._python_api.from_python import DATA_ARGUMENTS, scenario_from_arguments

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from vicinal.runner._judge.result import Result

DEFAULT_RUNS, DEFAULT_AGENTS = 40, 3
# With a one-class mechanism, this many further agents get a few runs each. In an auction, the best lie is
# often that of a loser, or of the winner who barely wins.
_PROBED_AGENTS, _PROBE_RUNS = 9, 8
# The search starts by halving and doubling numbers, and ends when the factor has fallen this close to 1.
_FIRST_FACTOR, _LAST_FACTOR = 2.0, 1.001
# After a climb of this many runs, distant entries get every other run, since a climb towards 0 leaves none.
_NEARBY_RUNS = 20


@dataclass(frozen=True, slots=True)
class FalseInput:
    """The best false input that the search found for one agent.

    Attributes:
        agent: the agent's id.
        gain: its true payoff with that input, minus its payoff with the true one. It is 0 if nothing gained.
        relative_gain: the gain as a fraction of the honest payoff's size, or None if that payoff is 0.
        input: the changed values, by their keys in the agent's entry.
        bound: a proved upper bound on the gain from any false input, or None if there is none.
        runs: the number of runs.
        skipped: how many of them failed, or gave an allocation that the agent cannot use.
        noise: the gain that the inaccuracy of the runs can explain.
    """

    agent: str
    gain: float
    relative_gain: float | None
    input: dict[str, object]
    bound: float | None
    runs: int
    skipped: int
    noise: float

    @property
    def pays(self) -> bool:
        """Whether the gain is more than noise."""
        return self.gain > self.noise

    @property
    def usable_runs(self) -> int:
        """The number of false inputs that were tested. If it is 0, a gain of 0 means nothing."""
        return self.runs - self.skipped

    def as_dict(self) -> dict[str, object]:
        """Return the finding as JSON data."""
        return asdict(self)


def search_false_inputs(
    source: Any, agents: Sequence[Any] = (), runs: int = DEFAULT_RUNS, **problem: Any
) -> list[FalseInput]:
    """Search for each agent's most profitable false input, as ``vicinal deviate --search`` does.

    Args:
        source: a scenario or a graph, as for ``run``, with the true inputs.
        agents: the agents that lie, one at a time. By default those with most at stake.
        runs: the largest number of runs for each agent.
        problem: the arguments of ``run`` that describe the problem, with ``overrides`` and ``seed``.
    Returns:
        One finding for each agent that was tried, the largest gain first.
    Raises:
        UserError: if the scenario has no payoffs, or the agents' inputs have no numbers.
        RunFailed: if the run with the true inputs fails.
    """
    known = (*DATA_ARGUMENTS, "private", "rules", "overrides", "seed")
    if unknown := [name for name in problem if name not in known]:
        raise TypeError(
            f"search_false_inputs() has no argument {unknown[0]!r}{did_you_mean(unknown[0], known)}"
        )
    is_ready = isinstance(source, LoadedScenario) and not problem
    loaded = source if is_ready else scenario_from_arguments(source, **problem)
    ids = {name: i for i in loaded.agents for name in (loaded.labels.get(i, i), i)}
    names = [agents] if isinstance(agents, str) else list(map(str, agents))
    if strangers := [name for name in names if name not in ids]:
        raise UserError(
            f"agents: {strangers[0]} is no agent of the scenario{did_you_mean(strangers[0], ids)}"
        )
    if runs < 1:
        raise UserError(f"runs = {runs}: expected a whole number >= 1")
    return search_scenario(loaded, [ids[name] for name in names], runs)


def search_scenario(
    loaded: LoadedScenario,
    agents: Sequence[str] = (),
    runs: int = DEFAULT_RUNS,
    progress: Callable[[str], None] = lambda text: None,
    stopped: Callable[[], bool] = lambda: False,
) -> list[FalseInput]:
    """Search a loaded scenario like ``search_false_inputs``. ``progress`` gets a line after each run."""
    trials = InputTrials(loaded, stopped)
    every = agents or loaded.agents
    able = [i for i in every if trials.can_lie(i)]
    # An agent may have numbers of which no change is usable, such as a fixed load.
    fixed = [i for i in every if i not in able and any(vary_numbers(trials.entry_of(i), _FIRST_FACTOR))]
    if (mute := set(agents) - {*able, *fixed}) or not (able or fixed):
        who = f"agent {min(mute)} has no" if agents else "no agent has a"
        raise UserError(f"{loaded.path}: {who} private number to change; use --strategy instead of --search")
    _limits.require_within_limits(trials.base, _limits.ExecutionMode("lockstep", recorded=False))
    honest = trials.run_scenario(trials.base)
    if not honest.has_passed():
        advice = "there is nothing to compare with"
        if trials.is_direct and not (honest.stopped_unsatisfied or honest.explain_stall()):
            advice = "to search anyway, remove what does not hold from the class's `claims`"
        raise RunFailed(f"with the true inputs: {honest.verdict}; {advice}")
    margins = trials.compare_with_vcg()
    bounds = margins if loaded.environment.vcg_tax_bounds_gain else {}
    chosen, probed = (agents, []) if agents else _choose_agents(trials, honest, able or fixed, margins)
    climbs = {i: _climb(trials, honest, i, bounds.get(i)) for i in (*chosen, *probed)}
    found = {i: next(climb) for i, climb in climbs.items()}

    def advance(agent: str, until: int) -> None:
        for finding in islice(climbs[agent], min(until, runs) - found[agent].runs):
            found[agent] = finding
            progress(f"{agent} gains {finding.gain:.3g}")

    for agent in probed:
        advance(agent, _PROBE_RUNS)
    promising = sorted((i for i in probed if found[i].pays), key=lambda i: -found[i].gain)
    for agent in (*chosen, *promising[:DEFAULT_AGENTS]):
        advance(agent, runs)
    if able and not any(one.runs for one in found.values()):
        raise UserError(f"{loaded.path}: no other private input is valid; use --strategy instead of --search")
    return sorted(found.values(), key=lambda one: (not one.pays, not one.usable_runs, -one.gain))


def _choose_agents(
    trials: InputTrials, honest: Result, able: Sequence[str], margins: dict[str, float]
) -> tuple[Sequence[str], list[str]]:
    """Return the agents that get all their runs, and those that get a few.

    Agents are ranked by their market tax minus their VCG tax if that is known, and otherwise by their stake.
    Among losers, who have none, larger inputs come first.
    """
    stakes = {i: abs(margins[i]) if i in margins else trials.measure_stake(honest, i) for i in able}
    ranked = sorted(able, key=lambda i: (-stakes[i], -sum(map(abs, collect_numbers(trials.entry_of(i))))))
    if not margins and not trials.is_direct and all(stakes[i] == abs(trials.payoff(honest, i)) for i in able):
        ranked = list(able)  # without money, those with most at stake already get what they want
    chosen, rest = ranked[:DEFAULT_AGENTS], ranked[DEFAULT_AGENTS:] if trials.is_direct else []
    marginal = sorted((i for i in rest if stakes[i]), key=lambda i: abs(trials.payoff(honest, i)))
    losers = [i for i in rest if not stakes[i]]
    return chosen, list(dict.fromkeys([*marginal[:4], *losers[:2], *rest]))[:_PROBED_AGENTS]


def _climb(trials: InputTrials, honest: Result, agent: str, bound: float | None) -> Iterator[FalseInput]:
    """Try the entries next to the rivals', and then climb from the best: keep each change that helps, and try
    smaller ones when none does. Spend the runs that are left on distant entries. Yield the best finding
    before the first run, and after every run.
    """
    true = best = trials.entry_of(agent)
    plain = highest = trials.payoff(honest, agent)
    if not math.isfinite(plain):
        raise UserError(f"{trials.base.path}: the utility of agent {agent} is not defined for its allocation")
    noise = least_noise = trials.estimate_error(honest, agent)
    seen, runs, skipped = {json.dumps(true, sort_keys=True)}, 0, 0

    def describe() -> FalseInput:
        gain = highest - plain
        # A gain above the bound shows that its condition fails: the false input drove a price above the cap.
        holds = bound is not None and gain <= bound + noise
        return FalseInput(
            agent=agent,
            gain=gain,
            relative_gain=gain / abs(plain) if abs(plain) > least_noise else None,
            input=list_changes(true, best, "" if isinstance(true, dict) else trials.entry_name),
            bound=max(bound or 0.0, 0.0) if holds else None,
            runs=runs,
            skipped=skipped,
            noise=noise,
        )

    def attempt(entry: object) -> Generator[FalseInput, None, bool]:
        nonlocal best, highest, noise, runs, skipped
        key = json.dumps(entry, sort_keys=True)
        scenario = None if key in seen else trials.load_with_entry(agent, entry)
        seen.add(key)
        if scenario is None:
            return False
        result = trials.try_scenario(scenario)
        payoff = -math.inf if result is None else trials.payoff(result, agent)
        runs, skipped = runs + 1, skipped + (not math.isfinite(payoff))
        # Rounding must not count as progress, or the search would wander along directions without effect.
        helps = payoff > highest + 1e-6 * least_noise
        if helps and result is not None:
            best, highest, noise = entry, payoff, least_noise + trials.estimate_error(result, agent)
        yield describe()
        return helps

    yield describe()
    for entry in trials.list_rival_candidates(agent):
        yield from attempt(entry)
    factor, position, failures = _FIRST_FACTOR, 0, 0
    candidates = trials.list_candidates(agent, best, factor)
    distant, due = trials.list_distant_candidates(agent), _NEARBY_RUNS
    while (is_climbing := factor > _LAST_FACTOR and bool(candidates)) or distant:
        if distant and (not is_climbing or runs >= due):
            due = runs + 2
            if (yield from attempt(distant.pop(0))):
                factor, failures, due = _FIRST_FACTOR, 0, runs + _NEARBY_RUNS
        elif (yield from attempt(candidates[position % len(candidates)])):
            failures = 0
        else:
            position, failures = position + 1, failures + 1
            if failures < len(candidates):
                continue
            factor, failures = math.sqrt(factor), 0
        candidates = trials.list_candidates(agent, best, factor)
