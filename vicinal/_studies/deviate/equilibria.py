"""Find the reports at which play settles when every agent may misreport, and the welfare there."""

import logging
import math
import numbers
import random
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack

from vicinal._base.spelling import format_count
from vicinal._studies.deviate.best_replies import BestReplies, Play, PlaySettings
from vicinal._studies.deviate.coverage import list_reply_gaps, list_search_gaps, list_search_notices
from vicinal._studies.deviate.cpu_limit import CutOff
from vicinal._studies.deviate.game_arguments import read_game_arguments
from vicinal._studies.deviate.input_search import find_liars
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal._studies.deviate.profile_table import MAX_PROFILES, ProfileTable, is_finite_game
from vicinal.errors import RunFailed, UserError
from vicinal.interface._false_inputs.input_changes import collect_numbers
from vicinal.interface._judging.comparison import relative_difference
from vicinal.interface.claims import get_claims
from vicinal.interface.direct import DirectMechanism
from vicinal.node._user_code.given_code import keeps_given_code
from vicinal.node.protocol._measuring.evidence import log_unchecked

if TYPE_CHECKING:
    import os

    from vicinal._caller.request.keywords import GameKeywords
    from vicinal._results.judge.result import Result
    from vicinal.topologies import LoadedScenario

# Enough for the search for one reply to end by itself if a report has a few numbers.
DEFAULT_REPLY_RUNS = 200
# The same with the declared domain, where a budget has to be located and each number may be 0 or not.
DEFAULT_DOMAIN_RUNS = 1000
DEFAULT_ITERATIONS = 60
# Near a smooth optimum, a report's error is about the square root of the gain that is left. A one-class
# mechanism usually computes its outcome exactly, so it gets this fraction of the scenario's tolerance.
_DIRECT_TOLERANCE_FRACTION = 0.01
# Two outcomes are the same if allocations and payments differ by at most this fraction of the largest one.
_SAME_OUTCOME = 0.01

_log = logging.getLogger("vicinal")


@dataclass(frozen=True, slots=True)
class Equilibrium:
    """Reports from which the search found no agent to gain by changing its own.

    Attributes:
        reports, allocation, payment: by node if the mechanism was the second argument, and otherwise by id.
            A report has the form of the agent's true input.
        remaining_gain: the largest gain that an agent still found. It is within the tolerance.
        welfare: the sum of the true utilities, minus the cost of the allocation.
        welfare_ratio: the welfare divided by the optimal one, or None unless that is known and positive.
        exact: whether each agent that may misreport has tried every report that the declared type allows.
    """

    reports: dict[Any, Any]
    allocation: dict[Any, list[float]]
    payment: dict[Any, float]
    remaining_gain: float
    welfare: float
    welfare_ratio: float | None
    exact: bool = False

    def as_dict(self) -> dict[str, object]:
        """Return the equilibrium as JSON data."""
        texts = {agent: str(agent) for agent in (*self.allocation, *self.reports)}
        return asdict(_rename_agents(self, texts))


def _rename_agents(equilibrium: Equilibrium, names: Mapping[Any, Hashable]) -> Equilibrium:
    """Return an equilibrium that lists its agents under these names, and in their order."""

    def rename(by_agent: Mapping[Any, Any]) -> dict[Any, Any]:
        return {name: by_agent[agent] for agent, name in names.items() if agent in by_agent}

    return replace(
        equilibrium,
        reports=rename(equilibrium.reports),
        allocation=rename(equilibrium.allocation),
        payment=rename(equilibrium.payment),
    )


class Equilibria(list[Equilibrium]):
    """A list of equilibria, the worst first. It is empty if none was found.

    Attributes:
        plays: the course of play from each start, the truth first. Each has ``ending``, ``reports`` by id,
            ``gains`` and ``runs``.
        not_checked: sentences that say which replies to these equilibria the search did not try.
        optimal_welfare: the largest welfare for the true inputs, or None if it is unknown.
        scenario: the scenario's name.
        names: the agents' names by id, where they differ.
        profiles: the number of profiles that were run because no play settled in a finite game, or 0.
        exact: whether those were all that the declared type allows. The list then has the outcome of every
            pure equilibrium, so an empty one proves that there is none.
    """

    def __init__(
        self,
        equilibria: Iterable[Equilibrium],
        plays: list[Play],
        not_checked: list[str],
        optimal_welfare: float | None,
        loaded: LoadedScenario,
    ) -> None:
        super().__init__(equilibria)
        self.plays = plays
        self.not_checked = not_checked
        self.optimal_welfare = optimal_welfare
        self.scenario = str(loaded.spec.name)
        self.names = dict(loaded.labels)
        self.profiles = 0
        self.exact = False

    def as_dict(self) -> dict[str, Any]:
        """Return the equilibria and the plays as JSON data."""
        return {
            "scenario": self.scenario,
            "equilibria": [equilibrium.as_dict() for equilibrium in self],
            "not_checked": self.not_checked,
            "optimal_welfare": self.optimal_welfare,
            "plays": [asdict(play) for play in self.plays],
            "names": self.names,
            "profiles": self.profiles,
            "exact": self.exact,
        }

    def plot(self, path: str | os.PathLike[str]) -> None:
        """Save a figure of the reports after each iteration. The suffix of ``path`` selects the format."""
        from vicinal._studies.deviate.play_figure import plot_plays

        plot_plays(self.as_dict(), Path(path))


@keeps_given_code
def find_equilibria(
    source: Any,
    mechanism_or_agents: Any = None,
    runs: int | None = None,
    *,
    agents: Sequence[Any] | None = None,
    starts: int = 0,
    iterations: int = DEFAULT_ITERATIONS,
    tolerance: float | None = None,
    any_sign: bool = False,
    progress: bool | None = None,
    **problem: Unpack[GameKeywords],
) -> Equilibria:
    """Let the agents take turns at their best false input until none gains, as ``vicinal deviate
    --equilibrium`` does.

    The results are pure equilibria under complete information, as far as ``search_false_inputs`` can see.
    Play that cycles, runs away or uses up its iterations gives no equilibrium, and logs which it was.
    If no play settles in a finite game with at most 4,096 profiles of reports, all of them are tried.

    The command writes ``equilibria.json``, and ``equilibria.png`` with the reports after each iteration.
    Equilibria count as different if their allocations or payments differ by more than 1 %. Raise
    ``tolerance`` if your protocol only approximates its outcome. A play that does not settle has one of these
    endings:

    - ``cycles``: the same reports came back, as in matching pennies.
    - ``runs away``: a report passed a million times the largest true number, or ten times and was still
      growing when the iterations ended.
    - ``out of iterations``: somebody still gained. Bidders who outbid each other by 0.01 % end like this; let
      them bid whole numbers.
    - ``untested``: no agent had another usable report.
    - ``undefined``: an agent has no utility for its final allocation.

    Args:
        source: a scenario or a graph, as for ``run``, with the true inputs.
        mechanism_or_agents: a mechanism as for ``run``, or else ``agents``.
        agents: the agents that may misreport, in the order of their turns. By default all.
        runs: the largest number of runs in the search for one reply. By default 200, and 1000 where it
            includes the values that the input type of a user's mechanism declares. If given, it also limits
            the number of profiles.
        starts: how often to start from random reports, after starting from the truth. They follow ``seed``.
        iterations: how often each agent may change its report in one play.
        tolerance: the gain for which an agent keeps its report, relative to the size of its utility and
            payment. By default ``stopping.tolerance``, and a hundredth of it for a one-class mechanism.
        any_sign: also allow reports with a sign that no true input has.
        progress: whether to show progress. By default only in a notebook.
        problem: the arguments of ``run`` that describe the problem, with ``overrides`` and ``seed``.
    Returns:
        A list of the equilibria that differ in their outcome, the one with the least welfare first. It also
            has ``plays`` and ``plot(path)``.
    Raises:
        UserError: if the scenario has no payoffs, or the agents' inputs have nothing to change.
        RunFailed: if the run with the true inputs fails.

    Examples:
        Two agents share a good in proportion to their bids, and pay their bids. Both bid far less than
        their values:

        >>> import vicinal
        >>> from vicinal.mechanisms import Allocation, Claims, DirectMechanism, Say
        >>> class Kelly(DirectMechanism[float]):
        ...     claims = Claims()
        ...
        ...     def protocol(self, agent, bid, routes):
        ...         heard = yield Say(bid)
        ...         return Allocation([bid / (bid + sum(heard.broadcasts.values()))], payment=bid)
        ...
        ...     def utility(self, value, allocation):
        ...         return value * allocation[0]
        >>> values = {"ann": 6.0, "ben": 4.0}
        >>> (equilibrium,) = vicinal.find_equilibria([("ann", "ben")], Kelly, private=values)
        >>> {agent: round(bid, 2) for agent, bid in equilibrium.reports.items()}
        {'ann': 1.44, 'ben': 0.96}
    """
    from vicinal._show.python_progress import show_finished_runs

    game = read_game_arguments(find_equilibria, source, mechanism_or_agents, agents, problem)
    options = EquilibriumOptions(game.liars, runs, starts, iterations, tolerance, any_sign)
    options.require_valid("{} = {}")
    with show_finished_runs(None, progress=progress) as advance:
        equilibria = search_equilibria(game.loaded, options, advance)
    for line in describe_unsettled_plays(equilibria.plays):
        _log.warning("%s", line)
    if equilibria.exact:
        _log.warning("%s", describe_all_profiles(equilibria))
    if game.nodes:
        equilibria[:] = [_rename_agents(equilibrium, game.nodes) for equilibrium in equilibria]
    return equilibria


@dataclass(frozen=True, slots=True)
class EquilibriumOptions:
    """The arguments of ``find_equilibria`` that do not describe the problem."""

    agents: Sequence[str] = ()
    runs: int | None = None
    starts: int = 0
    iterations: int = DEFAULT_ITERATIONS
    tolerance: float | None = None
    any_sign: bool = False

    def require_valid(self, spelling: str) -> None:
        """Raise ``UserError`` for a value out of range. ``spelling`` formats an option's name and value."""
        for name, minimum in (("runs", 1), ("starts", 0), ("iterations", 1)):
            value = getattr(self, name)
            if name == "runs" and value is None:
                continue
            if not isinstance(value, numbers.Integral) or value < minimum:
                raise UserError(f"{spelling.format(name, value)}: expected a whole number >= {minimum}")
        if self.tolerance is not None and not 0 < self.tolerance < 1:
            raise UserError(
                f"{spelling.format('tolerance', self.tolerance)}: expected a number between 0 and 1"
            )


def search_equilibria(
    loaded: LoadedScenario, options: EquilibriumOptions, progress: Callable[[str], None]
) -> Equilibria:
    """Search a loaded scenario like ``find_equilibria``. ``progress`` gets a line after each run."""
    trials = InputTrials(loaded)
    settings = _choose_settings(trials, options)
    honest = _run_honestly(trials)
    _warn_of_ignored_cost(loaded)
    optimal_welfare = trials.measure_optimal_welfare()
    equilibria: list[Equilibrium] = []
    plays = []
    settled = []
    for start in range(1 + options.starts):
        replies = BestReplies(trials, honest, settings, progress)
        if start:
            replies.scatter(random.Random(f"{loaded.spec.seed} {start}"))
        plays.append(replies.play())
        if plays[-1].ending != "settled":
            continue
        equilibrium = _describe_settled_play(replies, optimal_welfare)
        if not any(_have_same_outcome(equilibrium, other) for other in equilibria):
            equilibria.append(equilibrium)
            settled.append(replies)
    gaps = _list_gaps(settled, settings)
    for gap in gaps:
        log_unchecked(gap)
    for notice in dict.fromkeys(notice for i in settings.agents for notice in list_search_notices(trials, i)):
        _log.warning("%s", notice)
    found = Equilibria(
        sorted(equilibria, key=lambda equilibrium: equilibrium.welfare), plays, gaps, optimal_welfare, loaded
    )
    kept_moving = any(play.ending not in ("untested", "undefined") for play in plays)
    if not found and kept_moving and is_finite_game(trials, settings):
        _try_all_profiles(found, trials, ProfileTable(trials, settings), options.runs, progress)
    return found


def _choose_settings(trials: InputTrials, options: EquilibriumOptions) -> PlaySettings:
    able, fixed = find_liars(trials, list(dict.fromkeys(options.agents)))
    tolerance = trials.base.spec.stopping.tolerance
    if trials.is_direct:
        tolerance *= _DIRECT_TOLERANCE_FRACTION
    return PlaySettings(
        agents=able or fixed,
        runs=options.runs or DEFAULT_REPLY_RUNS,
        runs_with_domain=options.runs or DEFAULT_DOMAIN_RUNS,
        iterations=options.iterations,
        tolerance=options.tolerance or tolerance,
        any_sign=options.any_sign,
    )


def _run_honestly(trials: InputTrials) -> Result:
    """Return the run with the true inputs. A broken claim does not keep agents from playing."""
    honest = trials.run_honestly()
    if not trials.outcome_counts(honest):
        raise RunFailed(f"with the true inputs: {honest.verdict}; play has no outcome to start from")
    if not honest.passed:
        _log.warning("with the true inputs: %s; the search for equilibria ignores `claims`", honest.verdict)
    return honest


def _warn_of_ignored_cost(loaded: LoadedScenario) -> None:
    mechanism = loaded.family
    has_cost = (
        isinstance(mechanism, DirectMechanism)
        and type(mechanism).allocation_cost is not DirectMechanism.allocation_cost
    )
    if has_cost and get_claims(mechanism) is None:
        _log.warning(
            "the welfare omits allocation_cost(), because the class has no claims; add `claims = Claims()`"
        )


def _try_all_profiles(
    found: Equilibria,
    trials: InputTrials,
    table: ProfileTable,
    runs: int | None,
    progress: Callable[[str], None],
) -> None:
    """Add the equilibria among all profiles to the empty ``found``, or log why the profiles were not run."""
    limit = min(runs or MAX_PROFILES, MAX_PROFILES)
    if table.size > limit:
        remedy = "let fewer agents lie" if table.size > MAX_PROFILES else "allow that many runs"
        _log.warning(
            "the game has %d profiles, and all are tried only up to %d; %s", table.size, limit, remedy
        )
        return
    try:
        table.fill(progress)
    except CutOff:
        _log.warning(
            "not all profiles were tried: one was cut off after %.3g CPU seconds", trials.cut_off_seconds
        )
        return
    found.profiles = table.size
    found.exact = table.is_complete
    candidates = [
        _describe_equilibrium(trials, reports, result, gain, found.optimal_welfare, exact=found.exact)
        for reports, result, gain in table.find_equilibria()
    ]
    for equilibrium in sorted(candidates, key=lambda equilibrium: equilibrium.welfare):
        if not any(_have_same_outcome(equilibrium, other) for other in found):
            found.append(equilibrium)
    if found and not found.exact:
        _log.warning(
            "the result is not exact, since the profiles left out doubtful changes, such as of a role"
        )


def _describe_settled_play(replies: BestReplies, optimal_welfare: float | None) -> Equilibrium:
    searches = replies.domain_searches.values()
    exact = len(searches) == len(replies.last_searches) and all(search.is_exact for search in searches)
    gain = max(search.gain for search in replies.last_searches)
    return _describe_equilibrium(replies.trials, {}, replies.result, gain, optimal_welfare, exact=exact)


def _describe_equilibrium(
    trials: InputTrials,
    changes: dict[str, object],
    result: Result,
    gain: float,
    optimal_welfare: float | None,
    *,
    exact: bool,
) -> Equilibrium:
    """Describe the run ``result``, whose reports are the present ones of ``trials`` with ``changes``."""
    allocation = trials.read_allocation(result)
    welfare = trials.measure_welfare(result)
    return Equilibrium(
        reports={i: trials.entry_of(i) for i in trials.base.agents if trials.has_entry(i)} | changes,
        allocation=allocation,
        payment={i: trials.read_payment(result, i) for i in allocation},
        remaining_gain=gain,
        welfare=welfare,
        welfare_ratio=welfare / optimal_welfare if optimal_welfare and optimal_welfare > 0 else None,
        exact=exact,
    )


def _have_same_outcome(first: Equilibrium, second: Equilibrium) -> bool:
    allocations = [list(collect_numbers(equilibrium.allocation)) for equilibrium in (first, second)]
    payments = [list(equilibrium.payment.values()) for equilibrium in (first, second)]
    # Payments that are all nearly 0 need another scale than their own.
    money = _SAME_OUTCOME * abs(first.welfare)
    return (
        relative_difference(allocations[0], allocations[1]) <= _SAME_OUTCOME
        and relative_difference(payments[0], payments[1], money) <= _SAME_OUTCOME
    )


def _list_gaps(settled: Sequence[BestReplies], settings: PlaySettings) -> list[str]:
    """Return a sentence for each reason why an agent may have a better reply to an equilibrium."""
    gaps = []
    cut_short: dict[str, None] = {}
    limit = settings.runs
    for replies in settled:
        trials = replies.trials
        if replies.has_domain:
            limit = settings.runs_with_domain
        for climb in replies.last_searches:
            name = trials.name_of(climb.agent)
            if climb.runs >= limit:
                cut_short[name] = None
            if climb.usable_runs:
                gaps += list_search_gaps(trials, climb)
            else:
                gaps.append(f"{name} had no other usable report")
            gaps += list_reply_gaps(trials, climb.agent)
        gaps += replies.gaps.values()
    if cut_short:
        gaps.append(
            f"the last search of {', '.join(cut_short)} ended at the limit of {format_count(limit, 'run')}"
        )
    return list(dict.fromkeys(gaps))


def describe_all_profiles(equilibria: Equilibria) -> str:
    """Return what follows from an ``exact`` list."""
    conclusion = "no pure equilibrium has another outcome" if equilibria else "there is no pure equilibrium"
    return f"all {equilibria.profiles} profiles of the agents that may lie were then tried, so {conclusion}"


def describe_unsettled_plays(plays: Sequence[Play]) -> list[str]:
    """Return a line for each play that gave no equilibrium."""
    lines = []
    for start, play in enumerate(plays):
        if play.ending != "settled":
            origin = f"random start {start}" if start else "the truth"
            lines.append(f"no equilibrium from {origin}: {_explain_ending(play)}")
    return lines


def _explain_ending(play: Play) -> str:
    iterations = format_count(len(play.gains), "iteration")
    if play.ending == "cycles":
        return f"play cycles; the reports repeated within {iterations}"
    if play.ending == "runs away":
        largest = max(collect_numbers(play.reports[-1]), key=abs)
        return f"play runs away; a report has reached {largest:.3g} after {iterations}"
    if play.ending == "untested":
        return "nothing was tested, since no agent had another usable report"
    if play.ending == "undefined":
        return "play ends at an allocation for which an agent has no utility"
    gain = math.inf if play.gains[-1] is None else play.gains[-1]
    remedy = "allow more, or raise the tolerance"
    return f"play used up its {iterations}, and an agent still gained {gain:.3g}; {remedy}"
