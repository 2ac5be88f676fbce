"""Reconstruct the network's final connected components from the agents' reports.

A report (``vicinal.node._process.agent_reports.build_final_report``) gives the agent's epoch and the
neighbours that it considers present. A run is settled when neighbours agree on each other's presence and on
the epoch.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal.errors import RunFailed
from vicinal.interface._run_data.component import Component

if TYPE_CHECKING:
    Reports = Mapping[str, Mapping[str, Any]]


@dataclass(slots=True)
class MembershipLog:
    """The agents that left, died or joined late. The launcher or the simulator fills it in.

    Attributes:
        left: the time in seconds at which each agent announced that it leaves permanently.
        died: the time at which each agent died permanently.
        joined: the time at which each late agent started.
        accounts: the message counters of departed agents, summed over their incarnations.
        has_idle_faults: whether fault events were scheduled, but none has struck.
    """

    left: dict[str, float] = field(default_factory=dict)
    died: dict[str, float] = field(default_factory=dict)
    joined: dict[str, float] = field(default_factory=dict)
    accounts: dict[str, dict[str, Any]] = field(default_factory=dict)
    has_idle_faults: bool = False

    @property
    def departure_times(self) -> dict[str, float]:
        """The departure time of each agent that left or died."""
        return {**self.died, **self.left}


def valid_reports(reports: Reports, gone: Collection[str]) -> dict[str, Mapping[str, Any]]:
    """Return the agents' final reports that are still valid. The report of a departed agent is omitted if its
    neighbours have since restarted the computation without it.
    """
    stale = {
        j
        for i, report in reports.items()
        if i not in gone
        for j in (*report["absent"], *report["neighbours"])
        if j in gone and j in reports and (j in report["absent"] or _reports_conflict(reports, i, j))
    }
    return {i: report for i, report in reports.items() if i not in stale} if stale else dict(reports)


def describe_report_conflict(reports: Reports) -> str | None:
    """Describe a disagreement between the agents' final reports about which neighbours are present or which
    epoch (restart of the computation) they ended in. Return None if the reports agree.
    """
    silent: dict[str, tuple[str, int]] = {}
    present = {i: set(report["neighbours"]) for i, report in reports.items()}
    for i, report in reports.items():
        for j in report["neighbours"]:
            if j in reports:
                if i not in present[j]:
                    return f"agent {i} counts {j} present, {j} does not count {i}"
                if report["epoch"] != reports[j]["epoch"]:
                    return f"agent {i} ended in epoch {report['epoch']}, {j} in {reports[j]['epoch']}"
            else:
                k, epoch = silent.setdefault(j, (i, report["epoch"]))
                if epoch != report["epoch"]:
                    return f"agent {i} ended in epoch {report['epoch']} with {j}, {k} in {epoch}"
    return None


def components_from_reports(
    reports: Reports, links: Collection[tuple[str, str]], *, free: bool = False
) -> list[Component]:
    """Return the network's connected components, the largest first.

    Args:
        reports: the final reports that were received.
        links: the edges of the scenario's graph.
        free: whether the agents' rounds may differ, as in asynchronous mode and for a user's function.
    Raises:
        RunFailed: if the reports contradict each other.
    """
    if (conflict := describe_report_conflict(reports)) is not None:
        raise RunFailed(f"the agents' reports contradict each other: {conflict}")
    components: list[Component] = []
    for group in group_members(reports, links):
        first = min(i for i in group if i in reports)
        lacks_members = len(group) < _count_members(reports[first])
        obsolete = _obsolete_component(first, group, reports, links) if lacks_members else None
        components.append(obsolete or _build_component(sorted(group), reports, free=free))
    return sorted(components, key=lambda component: (-component.size, component.agents))


def group_members(reports: Reports, links: Collection[tuple[str, str]]) -> list[set[str]]:
    """Return the groups of agents that computed a result together, including those that did not report it.

    Unlike ``components_from_reports``, this accepts reports that contradict each other.
    """
    present: dict[str, set[str]] = {i: set(report["neighbours"]) for i, report in reports.items()}
    if reports and not _connected([min(reports)], present).issuperset(reports):
        # Edges that only one end has reported may join more agents.
        for i, report in reports.items():
            for j in report["neighbours"]:
                present.setdefault(j, set()).add(i)
    with_departed = None
    groups: list[set[str]] = []
    visited: set[str] = set()
    for start in sorted(reports):
        if start not in visited:
            group = _connected([start], present)
            counted = _count_members(reports[start])
            if len(group) < counted:
                with_departed = with_departed or _add_departed_edges(present, reports, links, reports.keys())
                group = _connected([start], with_departed)
            if len(group) < counted:
                # A departed member may be absent only for the other side of a partition.
                completed = _add_departed_edges(present, reports, links, group & reports.keys())
                if len(wider := _connected([start], completed)) == counted:
                    group = wider
            visited |= group
            groups.append(group)
    return groups


def _count_members(report: Mapping[str, Any]) -> float:
    """Return how many members an agent counted in its component, or 0 if it states no number."""
    counted = (report["result"] or {}).get("agents")
    return counted if isinstance(counted, int | float) else 0


def describe_whole_network(reports: Reports, agents: Collection[str]) -> Component:
    """Return all agents as one component. Async agents agree on no membership, so their runs never split."""
    unheard = tuple(i for i in agents if i not in reports)
    if not reports:
        return Component(tuple(agents), unheard, 0, None, None, "every agent is down at the end of the run")
    diameter = max(report["result"]["diameter"] for report in reports.values())
    return Component(tuple(agents), unheard, 0, diameter, max(r["rounds"] for r in reports.values()), None)


def _connected(starts: Collection[str], present: Mapping[str, set[str]]) -> set[str]:
    group, fringe = set(starts), list(starts)
    while fringe:
        reached = present.get(fringe.pop(), set()) - group
        group |= reached
        fringe.extend(reached)
    return group


def _add_departed_edges(
    present: Mapping[str, set[str]],
    reports: Reports,
    links: Collection[tuple[str, str]],
    witnesses: Collection[str],
) -> dict[str, set[str]]:
    """Complete the graph that the agents reported by adding the edges between departed agents. No remaining
    agent can report those edges, so they come from the scenario. An agent that one of the ``witnesses``
    has given up gets none.

    Both ``present`` and the returned dict map each agent to its set of neighbours.
    """
    known = {*reports, *(j for i in witnesses for j in reports[i]["absent"])}
    completed = {i: set(others) for i, others in present.items()}
    for i, j in links:
        if i not in known and j not in known:
            completed.setdefault(i, set()).add(j)
            completed.setdefault(j, set()).add(i)
    return completed


def _obsolete_component(
    start: str, group: set[str], reports: Reports, links: Collection[tuple[str, str]]
) -> Component | None:
    """Check whether a restart of the computation has made a connected component's result obsolete. If so,
    return the component marked as having no result; otherwise return None.

    A result is obsolete when some agents that computed it have restarted in a later epoch, and the rest could
    not learn of this because the agents between them left permanently.

    Args:
        start: an agent of the component that has a result.
        group: the known members, which are fewer than took part.
    """
    epoch, known = reports[start]["epoch"], set(reports)
    neighbours: dict[str, set[str]] = {}
    for i, j in links:
        neighbours.setdefault(i, set()).add(j)
        neighbours.setdefault(j, set()).add(i)
    silent = _connected(group - known, {i: adjacent - known for i, adjacent in neighbours.items()})
    for i in sorted(known - group):
        parted = neighbours.get(i, set()) & silent & set(reports[i]["absent"])
        if parted and reports[i]["epoch"] > epoch:
            reason = (
                f"its result, of epoch {epoch}, is obsolete: agent {i} has restarted in epoch "
                f"{reports[i]['epoch']}; no agent remained to inform agent {start}"
            )
            return Component(tuple(sorted(group)), tuple(sorted(group - known)), epoch, None, None, reason)
    return None


def _build_component(members: list[str], reports: Reports, *, free: bool) -> Component:
    reported = [i for i in members if i in reports]
    first = reports[reported[0]]
    epoch, stranded = first["epoch"], first["stranded"]
    unheard = tuple(i for i in members if i not in reports)
    if any((reports[i]["result"] is None) != (stranded is not None) for i in reported):
        raise RunFailed(f"of the agents {', '.join(reported[:8])} some have a result and others have none")
    if stranded is not None:
        return Component(tuple(members), unheard, epoch, None, None, stranded)
    counted = require_common_value("agents", {i: reports[i]["result"]["agents"] for i in reported})
    if counted != len(members):
        raise RunFailed(
            f"agent {reported[0]} and its component counted {counted} members, but there are {len(members)}"
        )
    rounds = {i: reports[i]["rounds"] for i in reported}
    return Component(
        tuple(members),
        unheard,
        epoch,
        int(require_common_value("diameter", {i: reports[i]["result"]["diameter"] for i in reported})),
        max(rounds.values()) if free else int(require_common_value("rounds", rounds)),
        None,
    )


def require_common_value[T](what: str, values: Mapping[str, T]) -> T:
    """Return the value that all agents report, or raise ``RunFailed`` unless they agree exactly."""
    first = next(iter(values.values()))
    if any(value != first for value in values.values()):
        raise RunFailed(f"the agents disagree on {what}: {dict(list(values.items())[:8])}")
    return first


def _reports_conflict(reports: Reports, i: str, j: str) -> bool:
    """Return whether two neighbours' final reports conflict: ``i`` says that it computed its result with
    ``j``, but they ended in different attempts at the computation (epochs).
    """
    return reports[i]["epoch"] != reports[j]["epoch"] and j in reports[i]["neighbours"]
