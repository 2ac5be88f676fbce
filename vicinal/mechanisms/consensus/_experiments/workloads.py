"""Random consensus instances for ``vicinal simulate``, and the checks of their results."""

import itertools
import math
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._results.judge.simulated_run import find_wrong_counts, graph_diameter
from vicinal.interface.game import Workload
from vicinal.mechanisms.consensus._evaluation.judge import (
    absolute_error_bound,
    build_reference_solution,
    error_bounds_per_coordinate,
)
from vicinal.mechanisms.consensus._protocol.schema import typed_input, typed_rules
from vicinal.node.consensus._primitives.catalogue import (
    ASYNCHRONOUS_ALGORITHMS,
    AVERAGING_ALGORITHMS,
    EXACT_ALGORITHMS,
    FINITE_ALGORITHMS,
    GOSSIP_AVERAGES,
    PRIMITIVES,
)
from vicinal.node.consensus._runs.array_average import needs_array_averaging
from vicinal.node.consensus._runs.relative_tolerance import centre_on_input_range

if TYPE_CHECKING:
    import random

    import networkx as nx

    from vicinal.interface.game import PrivateInput, Rules
    from vicinal.mechanisms.consensus._protocol.schema import ConsensusRules
    from vicinal.mechanisms.goods._experiments.workloads import Records
    from vicinal.node.protocol import AgentConfig, AgentId, Say

# Allowance for the rounding error that estimates accumulate over a few hundred rounds.
ESTIMATE_TOLERANCE = 1e-9
# The tolerance for checking that ratio consensus conserves mass, relative to the size of the summed terms.
MASS_TOLERANCE = 1e-9


def _sample_synchronous(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    names = [name for name in EXACT_ALGORITHMS if PRIMITIVES[name].accepts_directed]
    if all(graph.has_edge(j, i) for i, j in graph.edges):
        names += [name for name in PRIMITIVES if name not in names]
    primitive = rng.choice(names)
    rules: Rules = {"mechanism": "consensus", "primitive": primitive}
    if primitive in AVERAGING_ALGORITHMS:
        rules["stopping"] = {
            "rule": rng.choice(("windows", "counters")),
            "tolerance": rng.choice((1e-3, 1e-6)) if len(graph) <= 10 else 1e-1,
            "max_rounds": 400 if len(graph) <= 10 else 120,
        }
    if primitive in GOSSIP_AVERAGES and GOSSIP_AVERAGES[primitive].accepts_acceleration:
        rules["rho"] = rng.choice((None, 0.9, 0.99))
    if primitive == "trimmed":
        rules["f"] = 1 if min(d for _, d in graph.out_degree) >= 3 else 0
        rules["stopping"]["max_rounds"] = 40
    width = (
        rng.randint(1, 3) if primitive in FINITE_ALGORITHMS and FINITE_ALGORITHMS[primitive].reference else 1
    )
    return rules, {
        i: {"family": "value", "value": [rng.uniform(-1.0, 1.0) for _ in range(width)]} for i in sorted(graph)
    }


def _sample_asynchronous(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    stopping = {
        "rule": rng.choice(("windows", "counters")),
        "tolerance": rng.choice((1e-3, 1e-6)) if len(graph) <= 10 else 1e-2,
    }
    rules = {
        "mechanism": "consensus",
        "primitive": rng.choice(ASYNCHRONOUS_ALGORITHMS),
        "stopping": stopping,
    }
    return rules, {i: {"family": "value", "value": [rng.uniform(-1.0, 1.0)]} for i in sorted(graph)}


def check_synchronous_results(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any], records: Records
) -> Iterator[str]:
    """Yield a violation if an exact result is wrong, or an average is outside the tolerance."""
    rules = typed_rules(next(iter(configs.values())).rules)
    primitive = rules["primitive"]
    columns = list(zip(*(typed_input(configs[i].private)["value"] for i in configs), strict=True))
    values_by_agent = {i: results[i].value for i in configs}
    exact: tuple[float, ...] | None = None
    if primitive == "diameter":
        exact = (float(graph_diameter(configs)),)
    elif primitive in FINITE_ALGORITHMS and (reference := FINITE_ALGORITHMS[primitive].reference):
        exact = tuple(map(reference, columns))
    if exact is not None:
        wrong = [i for i in configs if values_by_agent[i] != exact]
        if wrong:
            yield f"{primitive}: {wrong[0]} has {values_by_agent[wrong[0]]}, expected {exact} at every agent"
        return
    yield from check_converged_estimates(configs, results)


def check_asynchronous_results(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any], records: Records
) -> Iterator[str]:
    """Yield a message for each error in an asynchronous consensus run: wrong values, a wrong graph size or
    diameter, or agents that stopped in different rounds.
    """
    yield from check_synchronous_results(configs, results, records)
    first = next(iter(results.values()))
    bypassed_edges = {frozenset(edge) for edge in getattr(first, "bypassed", ())}
    neighbours = {
        i: tuple(j for j in config.in_neighbours if {i, j} not in bypassed_edges)
        for i, config in configs.items()
    }
    if bypassed_edges:
        configs = {
            i: replace(config, in_neighbours=neighbours[i], out_neighbours=neighbours[i])
            for i, config in configs.items()
        }
    yield from find_wrong_counts(configs, first.agents, first.diameter)
    if len({result.stopped for result in results.values()}) != 1:
        yield f"the agents stopped in rounds {sorted({r.stopped for r in results.values()})} of their rule"


def check_converged_estimates(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any]
) -> Iterator[str]:
    """Yield a violation if agents report convergence but their estimates are outside the tolerance."""
    rules = typed_rules(next(iter(configs.values())).rules)
    primitive = rules["primitive"]
    values = [typed_input(configs[i].private)["value"][0] for i in configs]
    values_by_agent = {i: results[i].value for i in configs}
    if len({results[i].satisfied for i in configs}) != 1:
        yield f"{primitive}: only some agents had converged when they stopped"
    if not all(results[i].satisfied for i in configs):
        return  # The run hit max_rounds before converging, so there is no accuracy to check.
    estimates = [value[0] for value in values_by_agent.values() if value]
    if len(estimates) != len(configs):
        yield f"{primitive}: converged without an estimate"
    elif needs_array_averaging(rules, next(iter(configs.values())).private):
        yield from _find_inaccurate_arrays(rules, configs, values_by_agent)
    elif primitive == "trimmed":
        if min(estimates) < min(values) or max(estimates) > max(values):
            yield f"trimmed: an estimate outside [{min(values)}, {max(values)}]"
    else:
        yield from _find_inaccurate_means(rules, values, estimates)


def _find_inaccurate_arrays(
    rules: ConsensusRules, configs: Mapping[AgentId, AgentConfig], estimates: Mapping[AgentId, Any]
) -> Iterator[str]:
    """Yield a violation for each agent with a coordinate that is too far from the mean."""
    primitive = rules["primitive"]
    problem = build_reference_solution(
        {i: typed_input(config.private) for i, config in configs.items()}, configs
    )
    limits = error_bounds_per_coordinate(rules, problem)
    for i, estimate in estimates.items():
        if any(abs(x - mean) > limit for x, mean, limit in zip(estimate, problem.mean, limits, strict=True)):
            error = problem.max_error(primitive, estimate)
            yield f"{primitive}: converged, but {i} is {error:.3g} off the mean"


def _find_inaccurate_means(
    rules: ConsensusRules, values: list[float], estimates: list[float]
) -> Iterator[str]:
    """Yield a violation if estimates of a mean are too far from it, or from each other."""
    primitive = rules["primitive"]
    mean = math.fsum(values) / len(values)
    limit = absolute_error_bound(rules, min(values), max(values))
    rounding = ESTIMATE_TOLERANCE * 0.5 * (max(values) - min(values))
    # Chebyshev acceleration and flow updating do not converge monotonically. Their estimates may drift apart
    # between passing the convergence test and stopping.
    is_monotonic = GOSSIP_AVERAGES[primitive].is_convex and rules.get("rho") is None
    allowed = (1.0 if is_monotonic else 4.0) * limit + rounding
    error = max(abs(estimate - mean) for estimate in estimates)
    if error > allowed:
        yield f"{primitive}: converged, but {error:.3g} off the mean; tolerance {limit:g}"
    largest_gap = max((abs(a - b) for a, b in itertools.pairwise(sorted(estimates))), default=0.0)
    if largest_gap > allowed:
        yield f"{primitive}: converged, but two estimates are {largest_gap:.3g} apart; tolerance {limit:g}"


def check_mass_conservation(config: AgentConfig, say: Say) -> str | None:
    """Return an error message if an agent in ratio consensus has lost or gained mass, and otherwise None.

    Its numerator y, plus all that it sent, minus all that it received, must equal its input x. The same sum
    for its denominator z must equal 1.
    """
    if typed_rules(config.rules)["primitive"] != "ratio" or say.snapshot is None:
        return None
    y, z, _, _, _, _, links = say.snapshot[0][2]
    (x,) = centre_on_input_range(config, say.snapshot[0][0][2:]).private["value"]
    size = abs(x) + sum(abs(s) + abs(r) for _, s, _, r, _ in links)
    if abs(y + sum(s - r for _, s, _, r, _ in links) - x) > MASS_TOLERANCE * size:
        return f"y and its links do not add up to {x}"
    size = 1.0 + sum(abs(t) + abs(r) for _, _, t, _, r in links)
    if abs(z + sum(t - r for _, _, t, _, r in links) - 1.0) > MASS_TOLERANCE * size:
        return "z and its links do not add up to 1"
    return None


def _unwrap_message(config: AgentConfig, say: Say) -> Say | None:
    """Extract the consensus message from its wrapper. Agents add the wrapper when they are allowed to
    bypass unresponsive edges.

    Return None unless the message belongs to a scalar protocol that runs on the whole graph.
    """
    if needs_array_averaging(config.rules, config.private):
        return None
    if "bypass" not in config.rules:
        return say
    _, (view, _), _, _, body = say.body
    return None if view or body is None else replace(say, body=body)


WORKLOADS: Mapping[str, Workload] = {
    # No agent may leave during trimmed averaging, because a smaller graph may not be robust.
    "rounds": Workload(
        _sample_synchronous,
        check_synchronous_results,
        directed=True,
        may_lose=lambda rules: rules["primitive"] != "trimmed",
    ),
    "free": Workload(
        _sample_asynchronous,
        check_asynchronous_results,
        tick=0.02,
        extra=0,
        windows=lambda rules: rules["primitive"] in GOSSIP_AVERAGES,
        invariant=check_mass_conservation,
        unwrap=_unwrap_message,
    ),
}
