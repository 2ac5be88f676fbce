"""Split a recorded run by connected component, and merge the results of the components' checks."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal._results.judge.components import components_from_reports
from vicinal.errors import RunFailed
from vicinal.interface._agents.members_share import scale_rules_to_component
from vicinal.topologies._loading.loaded_scenario import LoadedScenario

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._functions.expected_answer import ExpectedAnswer
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.interface._run_data.record import Record
    from vicinal.interface.checks import Check
    from vicinal.interface.mechanism import Mechanism
    from vicinal.node._values.given_graph import GivenGraph

    Reports = Mapping[str, Mapping[str, Any]]

_SEVERITY = ("shown", "does not apply", "pass", "not checked", "fail")


@dataclass(frozen=True)
class _RestrictedScenario(LoadedScenario):
    """A scenario restricted to a subset of its agents."""

    whole: LoadedScenario

    def __post_init__(self) -> None:
        object.__setattr__(self, "hash", self.whole.hash)
        for name, by_agent in (("nodes", self.whole.nodes), ("labels", self.whole.labels)):
            object.__setattr__(self, name, {i: x for i, x in by_agent.items() if i in self.graph})

    @property
    def family(self) -> Mechanism:
        return self.whole.family

    @cached_property
    def _expected(self) -> ExpectedAnswer | None:
        return self.whole._expected

    @property
    def _given_graph(self) -> GivenGraph:
        return self.whole._given_graph

    @property
    def rules(self) -> dict[str, object]:
        """The mechanism's public rules for this subset of agents.

        If the subset is connected, the rules state the resource capacity available to a component of its
        size. Otherwise they are the rules of the whole scenario.
        """
        rules = self.whole.rules
        return (
            scale_rules_to_component(rules, len(self.graph)) if nx.is_weakly_connected(self.graph) else rules
        )


def find_agents_without_result(loaded: LoadedScenario, reports: Reports) -> dict[str, str]:
    """Find the agents that ended without a valid result, and return the reason for each.

    Such an agent either computed no result, or holds one that the other participants have since discarded.
    """
    stranded = {
        i: report.get("stranded") or "no reason given"
        for i, report in reports.items()
        if report["result"] is None
    }
    # Ignore malformed or contradictory results here. The ``accounts`` check, which validates the agents'
    # final reports, names the agent and the field at fault.
    with suppress(RunFailed, LookupError, TypeError, ValueError, OverflowError):
        for component in components_from_reports(
            reports, loaded.graph.edges, free=loaded.spec.synchrony.mode == "free" or loaded._runs_function
        ):
            if component.stranded is not None:
                stranded |= dict.fromkeys(component.reported, component.stranded)
    return dict(sorted(stranded.items()))


def _final_graph(loaded: LoadedScenario, reports: Reports, agents: Collection[str]) -> nx.DiGraph:
    """Return the communication graph among these agents at the end of the run. An edge is omitted if both of
    its agents reported the other as absent.
    """
    graph = nx.DiGraph()
    graph.add_nodes_from(sorted(agents))
    graph.add_edges_from(
        (i, j)
        for i, j in loaded.graph.out_edges(list(graph))
        if j in graph and not (j in reports[i]["absent"] and i in reports[j]["absent"])
    )
    return graph


def restrict_scenario_to_agents(
    whole: LoadedScenario, reports: Reports, agents: Collection[str]
) -> LoadedScenario:
    """Return the scenario that these agents ran at the end: ``whole`` itself if it lost nothing."""
    if len(agents) == len(whole.graph) and not any(reports[i]["absent"] for i in agents):
        return whole
    graph = _final_graph(whole, reports, agents)
    if len(graph) == len(whole.graph) and graph.number_of_edges() == whole.graph.number_of_edges():
        return whole
    private_inputs = {i: whole.private[i] for i in graph}
    return _RestrictedScenario(
        whole.spec, whole.path, whole.text, replace(whole._built, graph=graph), private_inputs, whole
    )


def restrict_run_to_agents(recorded_run: RecordedRun, agents: Collection[str]) -> RecordedRun:
    """Return the recorded run restricted to these agents."""
    (restricted,) = split_run(recorded_run, [agents])
    return restricted


def split_run(recorded_run: RecordedRun, groups: Sequence[Collection[str]]) -> Iterator[RecordedRun]:
    """Yield the recorded run of each group of agents. A member without a report counts as unheard."""
    record = recorded_run.record
    by_agent = np.argsort(record.agent, kind="stable")
    rows_of = dict(zip(record.agents, np.split(by_agent, np.cumsum(np.bincount(record.agent))), strict=False))
    for group in groups:
        reports = {i: recorded_run.accounts[i] for i in sorted(group) if i in recorded_run.accounts}
        loaded = restrict_scenario_to_agents(recorded_run.whole, reports, reports)
        if loaded is recorded_run.whole:
            yield recorded_run
            continue
        yield replace(
            recorded_run,
            loaded=loaded,
            rules=loaded.rules,
            accounts=reports,
            record=_select_rows(record, {i: rows_of[i] for i in reports if i in rows_of}),
            _unheard=tuple(i for i in sorted(group) if i not in reports),
        )


def _select_rows(record: Record, rows_of: Mapping[str, NDArray[np.intp]]) -> Record:
    """Return the record of some agents, given the indices of each one's rows."""
    rows = np.sort(np.concatenate([np.empty(0, np.intp), *rows_of.values()]))
    agents, agent = np.unique(record.agent[rows], return_inverse=True)
    names, name = np.unique(record.name[rows], return_inverse=True)
    return replace(
        record,
        agents=tuple(record.agents[k] for k in agents),
        agent=agent,
        names=tuple(record.names[k] for k in names),
        name=name,
        **{column: getattr(record, column)[rows] for column in ("epoch", "round", "time", "value")},
    )


def check_each_component(
    recorded_run: RecordedRun, run_checks: Callable[[RecordedRun], Iterable[Check]]
) -> Iterator[Check]:
    """Run the checks on each connected component, and yield each check's worst result."""
    by_name: dict[str, list[Check]] = {}
    components = list(recorded_run.components)
    selection = f"; worst of {len(components):,} components" if len(components) > 1 else ""
    for component in components:
        for check in run_checks(component):
            reason = f"{check.reason}{selection} (component of {component.agents[0]})"
            by_name.setdefault(check.name, []).append(replace(check, reason=reason))
    for checks in by_name.values():
        yield max(checks, key=lambda check: (_SEVERITY.index(check.verdict), check.number or 0.0))


def add_checks_of_whole_network(of_components: Iterable[Check], of_whole: Iterable[Check]) -> list[Check]:
    """Merge the components' checks with those of the whole network.

    A check keeps its worse verdict, and in a tie that of the components, which were checked independently. A
    number that is only shown is that of the whole network.
    """
    merged = _group_by_name(of_components)
    for key, checks in _group_by_name(of_whole).items():
        if key not in merged or any(_overrules(check, merged[key]) for check in checks):
            merged[key] = checks
    return [check for checks in merged.values() for check in checks]


def _group_by_name(checks: Iterable[Check]) -> dict[tuple[str, bool], list[Check]]:
    """Group checks by name, and by whether they are only shown. A user's may repeat a name for each agent."""
    groups: dict[tuple[str, bool], list[Check]] = {}
    for check in checks:
        groups.setdefault((check.name, check.verdict == "shown"), []).append(check)
    return groups


def _overrules(of_whole: Check, of_components: Iterable[Check]) -> bool:
    """Return whether a check of the whole network replaces the components' checks of the same name."""
    if of_whole.verdict == "shown":
        return True
    if of_whole.verdict == "not checked" and not of_whole.lacks_result:
        return False  # slow checks are made only on the components
    return _SEVERITY.index(of_whole.verdict) > max(_SEVERITY.index(check.verdict) for check in of_components)
