"""The statistics that every run has, regardless of its mechanism."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any

from vicinal._results.judge.components import (
    MembershipLog,
    components_from_reports,
    describe_whole_network,
    require_common_value,
    valid_reports,
)
from vicinal.errors import RunFailed
from vicinal.interface._run_data.component import Component  # noqa: TC001 - programs read the annotations of Result
from vicinal.node.protocol.plain_data import to_plain_data

if TYPE_CHECKING:
    from vicinal._results.judge.components import Reports
    from vicinal._results.record.measurements.costs import Costs
    from vicinal.interface._run_data.record import Record
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario


@dataclass(frozen=True, slots=True)
class RunReports:
    """The agents' final reports and the timing of a run that has ended but has not been evaluated yet.

    Attributes:
        run: the run's id.
        mode: ``processes``, ``virtual``, ``lockstep`` or ``observed``.
        reports: each agent's final report (see ``vicinal.node._process.agent_reports.build_final_report``).
            Departed agents are included if they had a result.
        seconds: the wall time or virtual time, if it is known.
        launched_at: the monotonic time of the launch; None in virtual time.
        run_dir: the run's directory.
        roll: the agents that left, died or joined late.
    """

    run: str
    mode: str
    reports: Mapping[str, Mapping[str, Any]]
    seconds: float | None
    launched_at: float | None = None
    run_dir: str | None = None
    roll: MembershipLog = field(default_factory=MembershipLog)
    # The contents of telemetry.parquet, if they are still in memory.
    _record: Record | None = field(default=None, repr=False, compare=False, kw_only=True)
    # What the agents sent in each round, if the run has no file of costs for lack of a directory.
    _costs: Costs | None = field(default=None, repr=False, compare=False, kw_only=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunStatistics:
    """The communication statistics of a finished run.

    The reasons in ``dropped`` say that a message:

    - was already received (``duplicate``), which is normal after a retransmission;
    - is older than the last one in asynchronous mode (``overtaken``), or more than one round ``ahead``;
    - comes from before a restart (``stale-incarnation``, ``stale-epoch``), or from a restart that was not yet
      announced (``unannounced-life``);
    - shows another process with this agent's id (``later-life``, ``impostor``);
    - is too large, is not MessagePack, or holds NaN or infinity (``oversized``, ``undecodable``,
      ``not-finite``);
    - has an invalid ``header`` or ``status``, or a ``body`` that the protocol's validator rejected;
    - belongs to another launch, does not match its topic, or is not from a neighbour (``foreign-run``,
      ``forged-sender``, ``stranger``);
    - is more than 2^20 epochs ahead, or would cause too many restarts (``far-epoch``, ``epoch-storm``).

    Attributes:
        run, scenario: the run's id and the scenario's name.
        mode: ``processes``, ``virtual``, ``lockstep``, ``workers``, or ``observed`` for ``vicinal record``.
        synchrony: ``rounds``, or ``free`` for asynchronous mode.
        agents: the number of agents with a result.
        components: the final connected components, the largest first; usually one. The statistics below are
            totals over all components where possible, and maxima otherwise.
        left, died, joined: the time in seconds at which agents left, died permanently or started late.
            The keys are the nodes of your graph, in its order, as are the agents of ``components``.
        diameter: the largest distance between two agents of a component, as the agents measured it. With
            islands it is the largest of theirs, and with a leader, directions are ignored.
        rounds: the rounds of the last epoch, including discovery, agreement and the waits for
            ``all_settled``. In asynchronous mode, the largest tick count of any agent.
        stopped_in_round: the round, from 0, after which all agents stopped. In asynchronous mode, the round
            of the stopping rule, including discovery and agreement.
        messages, bytes: the messages received, not counting duplicates or, in asynchronous mode, outdated
            ones; and their payload size, which is 0 in lockstep.
        published: the messages published: one per agent and round (or tick) on undirected graphs.
        retransmissions: the additional copies published.
        seconds: the time from the launch to the last result; virtual seconds in a virtual run. Under
            ``vicinal start``, it counts from the last agent's start, and is None if the recorder missed that.
        first_round_seconds: the wall time from the launch until every agent had completed its first round.
        dropped: the number of messages that agents dropped, by reason.
        restarts: the number of agent restarts. Counters cover all incarnations, except for the last 0.2 s of
            a killed process. In virtual time they are exact.
        run_dir: the run's directory, or None if nothing was written.
    """

    run: str
    scenario: str
    mode: str
    synchrony: str = "rounds"
    agents: int
    diameter: int
    rounds: int
    stopped_in_round: int
    messages: int
    bytes: int
    published: int
    retransmissions: int
    seconds: float | Any  # Any stands for None, which programs for local runs need not rule out
    first_round_seconds: float | None
    dropped: dict[str, int]
    restarts: int = 0
    run_dir: str | None
    components: list[Component] = field(default_factory=list)
    left: dict[Any, float] = field(default_factory=dict)
    died: dict[Any, float] = field(default_factory=dict)
    joined: dict[Any, float] = field(default_factory=dict)

    @property
    def stranded(self) -> list[Any]:
        """The agents that ended without a valid result, for example because their connected component was too
        small for the mechanism.
        """
        return [
            agent
            for component in self.components
            if component.stranded is not None
            for agent in component.reported
        ]

    @property
    def component_size(self) -> dict[Any, int]:
        """The size of each agent's final component, including the agent itself."""
        return {agent: component.size for component in self.components for agent in component.reported}

    @property
    def trouble(self) -> str:
        """A suffix for the run's pass/fail message, such as "; 2 agents have no result". It is empty if
        all agents have a result.
        """
        count = len(self.stranded)
        return f"; {count} {'agent has' if count == 1 else 'agents have'} no result" if count else ""

    def as_dict(self) -> dict[str, Any]:
        """Return the statistics as JSON data."""
        names = (f.name for f in fields(self) if f.init and f.name != "components")
        data = {name: to_plain_data(getattr(self, name)) for name in names}
        components = [component.as_dict() for component in self.components]
        return {**data, "components": components, "component_size": self.component_size}


def compute_run_statistics(
    loaded: LoadedScenario, ended: RunReports
) -> tuple[dict[str, Any], list[Component], dict[str, dict[str, Any]]]:
    """Compute a run's communication statistics and connected components from the agents' final reports.

    Returns:
        The fields of ``RunStatistics`` by name, the components that have a result, and their agents' results.
    Raises:
        RunFailed: if the reports contradict each other, or no agent has a result.
    """
    membership = ended.roll
    synchrony = str(loaded.spec.synchrony.mode)
    free = synchrony == "free"
    reports = valid_reports(ended.reports, membership.departure_times)
    if not free:
        _reject_asynchronous_reports(reports)
    if loaded._has_async_agents:
        components = [describe_whole_network(reports, loaded.agents)]
    else:
        components = components_from_reports(reports, loaded.graph.edges, free=free or loaded._runs_function)
    _require_all_reports(loaded.agents, reports, membership)
    finished = _select_finished_components(components)
    agents = sorted({i for component in finished for i in component.reported})
    statistics = {
        "run": ended.run,
        "scenario": str(loaded.spec.name),
        "mode": ended.mode,
        "synchrony": synchrony,
        "agents": len(agents),
        "diameter": max(component.diameter or 0 for component in finished),
        "rounds": max(component.rounds or 0 for component in finished),
        "stopped_in_round": max(_find_stop_round(component, reports, free=free) for component in finished),
        **_sum_counters(reports, membership),
        "seconds": ended.seconds,
        "first_round_seconds": _measure_first_round_seconds(reports, ended.launched_at),
        "run_dir": ended.run_dir,
        "components": components,
        "left": dict(sorted(membership.left.items())),
        "died": dict(sorted(membership.died.items())),
        "joined": dict(sorted(membership.joined.items())),
    }
    return statistics, finished, {i: reports[i]["result"] for i in agents}


def _reject_asynchronous_reports(reports: Reports) -> None:
    """Raise ``RunFailed`` if an agent of a synchronous scenario ran asynchronously.

    This happens if ``vicinal record`` was given another scenario than the one that the agents ran.
    """
    for i, report in reports.items():
        if (report["result"] or {}).get("stopped") is not None:
            raise RunFailed(
                f'agent {i} ran asynchronously, but the given scenario has synchrony.mode = "rounds"; '
                "expected the scenario that the agents run"
            )


def _require_all_reports(agents: Iterable[str], reports: Reports, membership: MembershipLog) -> None:
    """Raise ``RunFailed`` if an agent neither departed nor reported."""
    departed = membership.departure_times
    for i in agents:
        if i not in reports and i not in departed:
            raise RunFailed(f"agent {i} sent no final report")


def _select_finished_components(components: list[Component]) -> list[Component]:
    """Return the components that have a result, or raise ``RunFailed`` if none has."""
    finished = [component for component in components if component.stranded is None]
    if not finished:
        reasons = (component.stranded for component in components if component.stranded)
        raise RunFailed(next(reasons, "no agent remains"))
    return finished


def _sum_counters(reports: Reports, membership: MembershipLog) -> dict[str, Any]:
    """Add up the agents' counters, those of departed agents included, as fields of ``RunStatistics``."""
    counters = [
        *reports.values(),
        *(agent_counters for i, agent_counters in membership.accounts.items() if i not in reports),
    ]
    dropped: Counter[str] = Counter()
    for agent_counters in counters:
        dropped.update(agent_counters["rejected"])
    return {
        "messages": sum(agent_counters["received"] for agent_counters in counters),
        "bytes": sum(agent_counters["received_bytes"] for agent_counters in counters),
        "published": sum(agent_counters["sent"] for agent_counters in counters),
        "retransmissions": sum(agent_counters["resent"] for agent_counters in counters),
        "dropped": dict(sorted(dropped.items())),
        "restarts": sum(agent_counters["restarts"] for agent_counters in counters),
    }


def _measure_first_round_seconds(reports: Reports, launched_at: float | None) -> float | None:
    """Return the time from the launch until every agent had completed a round, or None if it is unknown."""
    times: list[float] = [at for report in reports.values() if (at := report["first_round_at"]) is not None]
    if launched_at is None or not times:
        return None
    return max(times) - launched_at


def _find_stop_round(component: Component, reports: Reports, *, free: bool) -> int:
    """Return the round, from 0, after which a component's agents stopped.

    In asynchronous mode, it is the round in which they agreed to stop. If the run reached ``max_rounds``
    instead, or its protocol reports no such round, it is the last tick (an agent's local step).
    """
    last_round = (component.rounds or 0) - 1
    if not free:
        return last_round
    stops = {i: at for i in component.reported if (at := reports[i]["result"].get("stopped")) is not None}
    return int(require_common_value("the round of the stopping rule", stops)) if stops else last_round
