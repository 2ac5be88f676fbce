"""Check the guarantees of a mechanism on a random instance, which has configurations but no scenario.

These functions serve as ``Workload.promises``. They take the configurations, results and per-round records of
the lockstep run. Runs under faults must equal that run bit for bit, so the checks cover them too. A scenario
gets the verdict of ``vicinal run`` instead, in ``_studies.simulate.scenario_verdict``.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import networkx as nx

from vicinal._results.judge.claim_checks import list_mechanism_checks
from vicinal._results.judge.reported_outcomes import can_recompute_outcome
from vicinal._results.judge.result import Result, evaluate_with_mechanism
from vicinal._results.judge.result_defaults import fill_result_defaults
from vicinal.interface import checks, plugins
from vicinal.interface._run_data.component import Component
from vicinal.interface.game import FinishedRun, Game
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol.agent_config import AgentConfig, AgentId
from vicinal.node.protocol.plain_data import to_plain_data
from vicinal.topologies._graphs.diameter import measure_diameter

MeasurementRounds = Sequence[Mapping[AgentId, Mapping[str, float]]]
GuaranteeCheck = Callable[
    [Mapping[AgentId, AgentConfig], Mapping[AgentId, Any], MeasurementRounds], Iterator[str]
]


def find_result_errors(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any], records: MeasurementRounds
) -> Iterator[str]:
    """Check a simulated run's results, and yield a message for each error. The reported number of agents and
    graph diameter must be right, and the mechanism's own checks must pass.
    """
    yield from find_size_errors(configs, results)
    yield from find_failed_checks(configs, results, records)


def find_size_errors(configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any]) -> Iterator[str]:
    """Yield a message if the agents report a wrong number of agents or a wrong diameter."""
    first_result, size = next(iter(results.values())), (len(configs), graph_diameter(configs))
    reported = getattr(first_result, "agents", None), getattr(first_result, "diameter", None)
    if any(value not in (None, actual) for value, actual in zip(reported, size, strict=True)):
        yield f"N = {reported[0]} and D = {reported[1]}, expected {size[0]} and {size[1]}"


def find_failed_checks(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any], records: MeasurementRounds
) -> Iterator[str]:
    """Yield an error message for each of the mechanism's checks that the run fails. Yield nothing if some
    agent did not converge.
    """
    rules = dict(next(iter(configs.values())).rules)
    mechanism, graph = plugins.load_mechanism(rules["mechanism"]), graph_from_configs(configs)
    plain_results = fill_result_defaults(
        mechanism, {i: to_plain_data(results[i]) for i in sorted(results)}, graph, len(records)
    )
    first = next(iter(plain_results.values()))
    if not all(result["satisfied"] for result in plain_results.values()):
        return
    component = Component(tuple(sorted(configs)), (), 0, first["diameter"], len(records), None)
    game = Game(rules, {i: dict(config.private) for i, config in configs.items()}, graph)
    free = any(config.free for config in configs.values())
    environment = plugins.environment(mechanism.environments[0]) if len(mechanism.environments) == 1 else None
    run = FinishedRun(game, (component,), plain_results, free, environment=environment)
    numbers = evaluate_with_mechanism(mechanism, run)
    judged = list_mechanism_checks(mechanism, Result.of_play(mechanism.name, component, first, numbers))
    if (
        can_recompute_outcome(mechanism)
        and is_bundled(mechanism)
        and all(x.verdict != "fail" for x in judged)
    ):
        judged += filter(None, [mechanism._compare_outcome(run, numbers)])
    yield from (describe_failed_check(check) for check in judged if check.verdict == "fail")


def describe_failed_check(check: checks.Check) -> str:
    """Return a failed check in one line. A condition has no limit."""
    limit = "" if check.tolerance is None else f", limit {check.tolerance:.3g}"
    flaw = f"; {check.flaw}" if check.flaw else ""
    return f"{check.name}: {check.text}{limit}{flaw}"


def graph_diameter(configs: Mapping[AgentId, AgentConfig]) -> int:
    """Return the diameter of the communication graph."""
    return measure_diameter(graph_from_configs(configs))


def graph_from_configs(configs: Mapping[AgentId, AgentConfig]) -> nx.DiGraph:
    """Return the communication graph that the agents' configurations describe."""
    graph: nx.DiGraph = nx.DiGraph([(i, j) for i, config in configs.items() for j in config.in_neighbours])
    graph.add_nodes_from(configs)  # an agent may have no neighbours
    return graph


def find_wrong_counts(configs: Mapping[AgentId, AgentConfig], agents: int, diameter: int) -> Iterator[str]:
    """Yield a problem unless these are the graph's number of agents and its diameter."""
    if (agents, diameter) != (len(configs), graph_diameter(configs)):
        yield f"N = {agents} and D = {diameter}, expected {len(configs)} and {graph_diameter(configs)}"
