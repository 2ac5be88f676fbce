"""Search for the false input that gains an agent most, by running the whole mechanism for each candidate."""

import logging
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Unpack

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import choose_spelling, format_count
from vicinal._studies.deviate.climb import FIRST_FACTOR, Climb
from vicinal._studies.deviate.coverage import has_only_labels, list_search_gaps, list_search_notices
from vicinal._studies.deviate.domain_search import DomainSearch
from vicinal._studies.deviate.game_arguments import read_game_arguments
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal.errors import RunFailed, UserError
from vicinal.interface._false_inputs.input_changes import collect_numbers, format_values, vary_numbers
from vicinal.node._user_code.given_code import keeps_given_code
from vicinal.node.protocol._measuring.evidence import Evidence, describe_gap, log_unchecked

if TYPE_CHECKING:
    from vicinal._caller.request.keywords import GameKeywords
    from vicinal._results.judge.result import Result
    from vicinal.topologies import LoadedScenario

DEFAULT_RUNS = 40
# Reshaped entries come next, and by default get this many further runs. That covers every tail of
# a list of seven bids, and every move of one item to either end of a ranking of seven.
RESHAPING_RUNS = 12
# After one run for each value that the input's type declares, moving amounts gets this many by default.
DOMAIN_RUNS = 100
# If nothing has gained, a grid gets at most this many of the runs that remain of a stated limit.
GRID_RUNS = 400
DEFAULT_AGENTS = 3
# With a one-class mechanism, this many further agents get a few runs each. In an auction, the best misreport
# is often that of a loser, or of the winner who barely wins.
_PROBED_AGENTS = 9
_PROBE_RUNS = 8


@dataclass(frozen=True, slots=True)
class FalseInput:
    """The best false input that the search found for one agent.

    Attributes:
        agent: the agent's node if the mechanism was the second argument, and otherwise its id.
        gain: its true payoff with that input, minus its payoff with the true one. It is 0 if nothing gained.
        relative_gain: the gain as a fraction of the honest payoff's size, or None if that payoff is 0.
        input: the changed values, by their keys in the agent's entry.
        bound: a proved upper bound on the gain from any false input, or None if there is none.
        runs: the number of runs.
        skipped: how many of them failed, or gave an allocation that the agent cannot use.
        noise: the gain that the inaccuracy of the runs can explain.
        sign_keeping_gain, sign_keeping_input: if ``input`` has a sign that no true input has, the best that
            was found without such a sign. Otherwise None.
        doubtful_gain, doubtful_input: a larger gain from a change that may be no possible misreport, such as
            that of a role in a record. Otherwise None.
        exact: whether every input that the declared type allows was tried, so that no larger gain exists.
        not_checked: sentences that say why this finding may have missed a gain.
        notices: sentences about parts of the input that were not varied.
    """

    agent: Any
    gain: float
    relative_gain: float | None
    input: dict[str, object]
    bound: float | None
    runs: int
    skipped: int
    noise: float
    sign_keeping_gain: float | None = None
    sign_keeping_input: dict[str, object] | None = None
    doubtful_gain: float | None = None
    doubtful_input: dict[str, object] | None = None
    exact: bool = False
    not_checked: list[str] = field(default_factory=list)
    notices: list[str] = field(default_factory=list)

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
        return asdict(replace(self, agent=str(self.agent)))


@keeps_given_code
def search_false_inputs(
    source: Any,
    mechanism_or_agents: Any = None,
    runs: int | None = None,
    *,
    agents: Sequence[Any] | None = None,
    **problem: Unpack[GameKeywords],
) -> list[FalseInput]:
    """Search for each agent's most profitable false input, as ``vicinal deviate --search`` does.

    By default three agents lie: those whose market tax differs most from their VCG tax, or else those with
    the largest utility and payment, or without money the first three. With a one-class mechanism, up to nine
    more get a short try, and the three most successful continue.

    Numbers are halved, doubled and then changed in steps down to 0.1 %. A fixed load is never changed, and a
    vehicle may draw less than it is billed for. For a ``DirectMechanism[T]``, the search also tries what
    ``T`` declares, at any depth:

    - every member of a ``Literal``, an enum or ``bool``, and ``None`` in a union;
    - 0, and the bounds of ``Annotated[float, Field(ge=..., le=...)]``;
    - every value of an ``int`` with both bounds, or of a bounded number with ``multiple_of``, if there are at
      most 256;
    - every subset of a ``set`` of up to eight members;
    - for a ``list`` of declared words, other members in each place, and one item less or more.

    Some changes fit the type but may be no possible lie: another word, truth value or form in a record, which
    may be a public role, a repeated item in a list, or another length. A gain from one is reported as
    ``doubtful_gain``, and is not part of ``gain``. Override ``misreport`` to state the possible lies. An
    environment of your own can choose them with ``vary_entry``, and value a partly used allocation with
    ``value_after_misreport``.

    A finding is ``exact`` only if the type has finitely many values, which a list has only with a declared
    length. The command's ``--json`` prints the fields of the best finding, all findings under ``agents``, and
    the total of ``usable_runs``.

    A run is not usable if it fails, if its allocation breaks the agent's true constraints, or if it takes 100
    times the CPU time of the honest run, and at least 10 seconds.

    Args:
        source: a scenario or a graph, as for ``run``, with the true inputs.
        mechanism_or_agents: a mechanism as for ``run``, or else ``agents``.
        agents: the agents that misreport, one at a time. By default those with most at stake.
        runs: the largest number of runs for each agent. By default 40. A user's mechanism gets one more for
            each value that its input type declares, and up to 112 for lists and rankings. If you state a
            number and nothing gains, up to 400 of the remaining runs try a grid.
        problem: the arguments of ``run`` that describe the problem, with ``overrides`` and ``seed``.
    Returns:
        One finding for each agent that was tried, the largest gain first.
    Raises:
        UserError: if the scenario has no payoffs, or the agents' inputs have nothing to change.
        RunFailed: if the run with the true inputs fails.

    Examples:
        >>> import vicinal
        >>> (finding,) = vicinal.search_false_inputs("network-corn-5", ["a3"], runs=4)
        >>> finding.agent, finding.pays
        ('a3', True)
    """
    game = read_game_arguments(search_false_inputs, source, mechanism_or_agents, agents, problem)
    if runs is not None and (isinstance(runs, Sequence) or runs < 1):
        raise UserError(f"runs = {runs}: expected a whole number >= 1")
    findings = search_scenario(game.loaded, game.liars, runs)
    report_evidence(findings)
    if notice := describe_foreign_sign(findings[0], game.loaded):
        logging.getLogger("vicinal").warning("%s", notice)
    return [replace(finding, agent=game.nodes.get(finding.agent, finding.agent)) for finding in findings]


def report_evidence(findings: Sequence[FalseInput]) -> None:
    """Log what the search has left out, and that nothing was checked if no run was usable."""
    evidence = Evidence()
    evidence.count("no false input was usable", sum(finding.usable_runs for finding in findings))
    evidence.report()
    for line in list_caveats(findings):
        logging.getLogger("vicinal").warning("%s", line)


def list_caveats(findings: Sequence[FalseInput]) -> list[str]:
    """Return the gaps and then the notices of all findings, each once."""
    gaps = [describe_gap(gap) for finding in findings for gap in finding.not_checked]
    return list(dict.fromkeys([*gaps, *(notice for finding in findings for notice in finding.notices)]))


def describe_foreign_sign(finding: FalseInput, loaded: LoadedScenario) -> str | None:
    """Return a notice if a profitable false input has a sign that no true input has."""
    if finding.sign_keeping_gain is None or finding.sign_keeping_input is None:
        return None
    name = loaded.labels.get(finding.agent, finding.agent)
    without = "nothing"
    if finding.sign_keeping_gain > finding.noise:
        without = (
            f"{format_amount(finding.sign_keeping_gain, 3)} with {format_values(finding.sign_keeping_input)}"
        )
    return f"no true input has the sign of {format_values(finding.input)}; without it, {name} gains {without}"


def search_scenario(
    loaded: LoadedScenario,
    agents: Sequence[str] = (),
    runs: int | None = None,
    progress: Callable[[str], None] = lambda text: None,
    stopped: Callable[[], bool] = lambda: False,
) -> list[FalseInput]:
    """Search a loaded scenario like ``search_false_inputs``. ``progress`` gets a line after each run."""
    trials = InputTrials(loaded, stopped)
    able, fixed = find_liars(trials, agents)
    honest = _run_honestly(trials)
    margins = trials.compare_with_vcg()
    bounds = margins if loaded.environment.vcg_tax_bounds_gain else {}
    chosen, probed = (
        (agents, []) if agents else _choose_default_agents(trials, honest, able or fixed, margins)
    )
    climbs = {i: _start_climb(trials, i, honest) for i in (*chosen, *probed)}
    _change_numbers(climbs, chosen, probed, runs or DEFAULT_RUNS, progress)
    _reshape_entries(trials, climbs, runs, progress)
    searches = {i: DomainSearch(trials, climb) for i, climb in climbs.items() if trials.domain is not None}
    for agent, climb in climbs.items():
        is_thorough = agent in chosen or climb.pays
        for _ in search_domain(trials, climb, searches.get(agent), runs, is_thorough=is_thorough):
            progress(f"{agent} gains {format_amount(climb.gain, 3)}")
    if able and not any(climb.runs for climb in climbs.values()):
        raise UserError(f"{loaded.path}: no other private input is valid; {_advise_strategies()}")
    if runs is not None and not any(climb.pays for climb in climbs.values()):
        _scan_grids([climbs[i] for i in dict.fromkeys(chosen)], runs, progress)
    findings = [
        _add_coverage(_describe_climb(trials, climb, bounds.get(i)), trials, climb, searches.get(i))
        for i, climb in climbs.items()
    ]
    return sorted(findings, key=lambda finding: (not finding.pays, not finding.usable_runs, -finding.gain))


def _advise_strategies() -> str:
    return choose_spelling(
        command="use --strategy instead of --search", python="try the strategies of `vicinal deviate`"
    )


def find_liars(trials: InputTrials, agents: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return those of ``agents``, or of all, that have false inputs to try, and those that have numbers of
    which no change is usable, such as a fixed load.
    """
    candidates = agents or trials.base.agents
    able = [i for i in candidates if trials.can_lie(i)]
    fixed = [i for i in candidates if i not in able and any(vary_numbers(trials.entry_of(i), FIRST_FACTOR))]
    if (without_numbers := set(agents) - {*able, *fixed}) or not (able or fixed):
        subject = f"agent {min(without_numbers)} has no" if agents else "no agent has a"
        remedy = _advise_strategies()
        if has_only_labels(trials, min(without_numbers or candidates)):
            remedy = "other words are not checked unless the input's type lists them, with Literal or an enum"
        raise UserError(f"{trials.base.path}: {subject} private number to change; {remedy}")
    return able, fixed


def _run_honestly(trials: InputTrials) -> Result:
    """Return the run with the true inputs. Raise ``RunFailed`` unless it passes."""
    honest = trials.run_honestly()
    if not honest.passed:
        advice = "there is nothing to compare with"
        if trials.outcome_counts(honest):
            advice = "to search anyway, remove what does not hold from the class's `claims`"
        raise RunFailed(f"with the true inputs: {honest.verdict}; {advice}")
    return honest


def _choose_default_agents(
    trials: InputTrials, honest: Result, deviators: Sequence[str], margins: dict[str, float]
) -> tuple[list[str], list[str]]:
    """Return the agents that get all their runs, and those that get a few. Agents with numbers and agents
    without, such as those with only a ranking, do not compete for these places. Nor do those that have
    only the choices of their declared type.
    """
    without_numbers = [i for i in deviators if trials.can_lie(i) and not trials.can_change_numbers(i)]
    with_numbers = [i for i in deviators if i not in without_numbers]
    reshapable = [i for i in without_numbers if trials.list_reshaped_candidates(trials.entry_of(i))]
    with_choices = [i for i in without_numbers if i not in reshapable]
    chosen: list[str] = []
    probed: list[str] = []
    for group in (with_numbers, reshapable, with_choices):
        first, further = _choose_agents(trials, honest, group, margins)
        chosen += first
        probed += further
    return chosen, probed


def _choose_agents(
    trials: InputTrials, honest: Result, able: Sequence[str], margins: dict[str, float]
) -> tuple[Sequence[str], list[str]]:
    """Return the agents with most at stake, and the further ones that are worth a few runs.

    Agents are ranked by their market tax minus their VCG tax if that is known, and otherwise by their stake.
    Among losers, who have none, larger inputs come first.
    """
    stakes = {i: abs(margins[i]) if i in margins else trials.measure_stake(honest, i) for i in able}
    ranked = sorted(able, key=lambda i: (-stakes[i], -sum(map(abs, collect_numbers(trials.entry_of(i))))))
    if not margins and not trials.is_direct and all(stakes[i] == abs(trials.payoff(honest, i)) for i in able):
        ranked = list(able)  # without money, those with most at stake already get what they want
    chosen = ranked[:DEFAULT_AGENTS]
    rest = ranked[DEFAULT_AGENTS:] if trials.is_direct else []
    marginal = sorted((i for i in rest if stakes[i]), key=lambda i: abs(trials.payoff(honest, i)))
    losers = [i for i in rest if not stakes[i]]
    return chosen, list(dict.fromkeys([*marginal[:4], *losers[:2], *rest]))[:_PROBED_AGENTS]


def _start_climb(trials: InputTrials, agent: str, honest: Result) -> Climb:
    climb = Climb(trials, agent, honest)
    if not math.isfinite(climb.start_payoff):
        raise UserError(f"{trials.base.path}: the utility of agent {agent} is not defined for its allocation")
    return climb


def _change_numbers(
    climbs: dict[str, Climb],
    chosen: Sequence[str],
    probed: Sequence[str],
    runs: int,
    progress: Callable[[str], None],
) -> None:
    """Give each probed agent a few runs. Then give the chosen ones, and the best probed ones, the rest."""
    steps = {agent: climb.change_numbers() for agent, climb in climbs.items()}

    def advance(agent: str, until: int) -> None:
        for _ in islice(steps[agent], until - climbs[agent].runs):
            progress(f"{agent} gains {format_amount(climbs[agent].gain, 3)}")

    for agent in probed:
        advance(agent, min(_PROBE_RUNS, runs))
    promising = [agent for agent in probed if climbs[agent].pays]
    promising.sort(key=lambda agent: -climbs[agent].gain)
    for agent in (*chosen, *promising[:DEFAULT_AGENTS]):
        advance(agent, runs)


def _reshape_entries(
    trials: InputTrials, climbs: dict[str, Climb], runs: int | None, progress: Callable[[str], None]
) -> None:
    """Spend the runs that each agent has left on reshaped entries."""
    limit = runs or DEFAULT_RUNS + RESHAPING_RUNS
    untried = [
        i
        for i, climb in climbs.items()
        if climb.runs >= limit and trials.list_reshaped_candidates(trials.entry_of(i))
    ]
    for agent, climb in climbs.items():
        for _ in islice(climb.reshape(), limit - climb.runs):
            progress(f"{agent} gains {format_amount(climb.gain, 3)}")
    if untried and not any(climb.pays for climb in climbs.values()):
        name = trials.base.labels.get(untried[0], untried[0])
        log_unchecked(
            f"the limit of {format_count(limit, 'run')} left none for {name} to reorder a list or reduce "
            "its tail; raise the limit, or leave it out"
        )


def _scan_grids(climbs: Sequence[Climb], runs: int, progress: Callable[[str], None]) -> None:
    """Spend the runs that each agent has left on a grid, unless it has had no valid false input so far."""
    for climb in climbs:
        if 0 < climb.runs < runs:
            for _ in islice(climb.scan_grid(), min(runs - climb.runs, GRID_RUNS)):
                progress(f"{climb.agent} gains {format_amount(climb.gain, 3)}")


def search_domain(
    trials: InputTrials, climb: Climb, search: DomainSearch | None, runs: int | None, *, is_thorough: bool
) -> Iterator[None]:
    """Continue a climb in the declared domain, or with the class's own misreports. Yield after each run.

    Args:
        trials, climb: the search so far.
        search: its continuation, or None if there is no declared domain.
        runs: the limit on all runs of the climb, or None for the default.
        is_thorough: whether to move amounts too, and not only to try the declared values.
    """

    def limited(steps: Iterator[None], default: int | None) -> Iterator[None]:
        return islice(steps, default if runs is None else max(runs - climb.runs, 0))

    if search is None:
        yield from limited(climb.try_entries(trials.list_stated_lies(climb.agent)), None)
        return
    allowance = search.count_declared_values() + DOMAIN_RUNS
    yield from limited(search.run() if is_thorough else search.try_declared_values(), allowance)
    yield from limited(search.try_doubtful_values(), allowance)


def _add_coverage(
    finding: FalseInput, trials: InputTrials, climb: Climb, search: DomainSearch | None
) -> FalseInput:
    """Return the finding with what the search has covered and left out."""
    gaps = list_search_gaps(trials, climb)
    notices = list_search_notices(trials, climb.agent)
    if search is not None and not (search.has_tried_declared_values or climb.pays or climb.has_only_failed):
        untried = "the limit of runs left too few for {}; raise the limit, or leave it out"
        if trials.domain is not None and trials.domain.has_choices(climb.start_entry):
            gaps.append(untried.format("the values that the input's type declares"))
        else:
            notices.append(untried.format("reports of 0"))
    if climb.doubtful_gain:
        false_values = trials.list_false_values(climb.agent, climb.doubtful_entry)
        finding = replace(finding, doubtful_gain=climb.doubtful_gain, doubtful_input=false_values)
    return replace(finding, exact=search is not None and search.is_exact, not_checked=gaps, notices=notices)


def _describe_climb(trials: InputTrials, climb: Climb, bound: float | None) -> FalseInput:
    honest_size = abs(climb.start_payoff)
    # A gain above the bound shows that its condition fails: the false input drove a price above the cap.
    bound_holds = bound is not None and climb.gain <= bound + climb.noise
    finding = FalseInput(
        agent=climb.agent,
        gain=climb.gain,
        relative_gain=climb.gain / honest_size if honest_size > climb.start_noise else None,
        input=trials.list_false_values(climb.agent, climb.best_entry),
        bound=max(bound or 0.0, 0.0) if bound_holds else None,
        runs=climb.runs,
        skipped=climb.skipped,
        noise=climb.noise,
    )
    if not (climb.pays and trials.has_foreign_sign(climb.best_entry)):
        return finding
    return replace(
        finding,
        sign_keeping_gain=climb.sign_keeping_payoff - climb.start_payoff,
        sign_keeping_input=trials.list_false_values(climb.agent, climb.sign_keeping_entry),
    )
