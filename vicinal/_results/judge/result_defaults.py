"""Fill in the optional fields of agents' results, and check that no field of the outcome is missing."""

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.errors import UserError
from vicinal.interface._run_data.json_values import json_round_trip
from vicinal.interface.plugins import names_async_agents
from vicinal.topologies._graphs.connectivity import is_strongly_connected
from vicinal.topologies._graphs.diameter import measure_diameter

if TYPE_CHECKING:
    from vicinal._results.judge.components import Reports
    from vicinal.interface.game import FinishedRun, Results
    from vicinal.interface.mechanism import Mechanism
    from vicinal.interface.outcome import Column


def fill_result_defaults(mechanism: Mechanism, results: Results, graph: nx.DiGraph, rounds: int) -> Results:
    """Return the agents' results with defaults filled in for the optional fields of ``AgentResult``. The
    agents must form one connected component.
    """
    if all(_is_complete(mechanism, result) for result in results.values()):
        return results
    defaults = {
        "satisfied": True,
        "agents": len(graph),
        "diameter": _measure_diameter(graph),
        "play_rounds": rounds,
    }
    return {
        agent: {**result, **{name: value for name, value in defaults.items() if result.get(name) is None}}
        for agent, result in results.items()
    }


def fill_report_defaults(mechanism: Mechanism, reports: Reports, graph: nx.DiGraph) -> Reports:
    """Return the agents' final reports, with defaults for the optional fields that their results leave unset.
    Defaults such as the number of agents are computed separately for each connected component.
    """
    finished = {agent: report for agent, report in reports.items() if report["result"] is not None}
    for agent, report in finished.items():
        if not isinstance(report["result"], dict):
            raise UserError(
                f"mechanism {mechanism.name}: agent {agent} returned {report['result']!r}; "
                "expected an AgentResult"
            )
    if all(_is_complete(mechanism, report["result"]) for report in finished.values()):
        return reports
    if names_async_agents(mechanism.name):  # these agents count as one component, whoever is missing
        results = fill_result_defaults(mechanism, {i: r["result"] for i, r in finished.items()}, graph, 0)
        return {agent: {**finished[agent], "result": result} for agent, result in results.items()}
    completed = dict(reports)
    for epoch in {report["epoch"] for report in finished.values()}:
        same_epoch = {agent: report for agent, report in finished.items() if report["epoch"] == epoch}
        completed |= _fill_defaults_by_component(mechanism, same_epoch, graph)
    return completed


def _fill_defaults_by_component(mechanism: Mechanism, reports: Reports, graph: nx.DiGraph) -> Reports:
    """Fill in the defaults of one epoch's reports, separately in each component that they describe."""
    completed = {}
    for component in _list_reported_components(reports, graph):
        results = {agent: reports[agent]["result"] for agent in component if agent in reports}
        rounds = max(reports[agent]["rounds"] for agent in results)
        for agent, result in fill_result_defaults(mechanism, results, component, rounds).items():
            completed[agent] = {**reports[agent], "result": result}
    return completed


def _list_reported_components(reports: Reports, graph: nx.DiGraph) -> Iterator[nx.DiGraph]:
    """Yield the connected components of the edges that the reports count as present."""
    lost_nothing = reports.keys() == set(graph) and not any(report["absent"] for report in reports.values())
    if lost_nothing and nx.is_weakly_connected(graph):
        yield graph
        return
    present = nx.Graph({agent: list(report["neighbours"]) for agent, report in reports.items()})
    for members in nx.connected_components(present):
        component = nx.DiGraph()
        component.add_nodes_from(graph.nbunch_iter(members))
        component.add_edges_from(edge for edge in graph.edges(members) if present.has_edge(*edge))
        yield component


class MissingOutcomeField(UserError):
    """An agent's result lacks a field of the declared outcome. In a stored run, this fails the check."""


def require_outcome_fields(mechanism: Mechanism, results: Results) -> None:
    """Raise ``UserError`` if a result lacks a field that the mechanism declares in its outcome."""
    outcome = mechanism.outcome
    for column in outcome.columns if outcome is not None else ():
        for agent, result in results.items():
            if column.name not in result:
                raise MissingOutcomeField(
                    f"mechanism {mechanism.name}: agent {agent}'s result has no field {column.name!r}, only "
                    f"{', '.join(result)}; add the field or change the mechanism's `outcome`"
                )


def _is_complete(mechanism: Mechanism, result: Mapping[str, object]) -> bool:
    counts_rounds = "play_rounds" in result or "play_rounds" in mechanism.agreed
    return not (
        result.get("satisfied") is None
        or result.get("agents") is None
        or result.get("diameter") is None
        or (counts_rounds and result.get("play_rounds") is None)
    )


def _measure_diameter(graph: nx.DiGraph) -> int:
    """Return the diameter, ignoring the edges' directions unless every agent can reach every other."""
    return measure_diameter(graph if is_strongly_connected(graph) else graph.to_undirected(as_view=True))


def collect_outcome_columns(columns: Iterable[Column], run: FinishedRun) -> dict[str, Any]:
    """Collect fields of the outcome, such as allocation and payment, from all agents' results.

    The result maps column key -> agent -> value. A column that some result lacks is left out. The additional
    key ``recorded_names`` lists the measurements recorded during the run.
    """
    numbers: dict[str, Any] = {
        column.key: {agent: json_round_trip(result[column.name]) for agent, result in run.results.items()}
        for column in columns
        if all(column.name in result for result in run.results.values())
    }
    return numbers | {"recorded_names": [] if run.record is None else list(run.record.measurements)}
