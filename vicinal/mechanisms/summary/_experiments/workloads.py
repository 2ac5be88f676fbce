"""Random problems for simulating the summary mechanism, and the properties that their results must have."""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING

import networkx as nx

from vicinal._results.judge.simulated_run import graph_from_configs
from vicinal.interface.game import Workload
from vicinal.mechanisms.goods._experiments.workloads import (
    Sections,
    find_stopping_problems,
    sample_problem,
)

if TYPE_CHECKING:
    import random

    from vicinal.mechanisms.game.outcome import AllocationResult
    from vicinal.mechanisms.goods._experiments.workloads import Records
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId


def _sample_scenario(graph: nx.DiGraph, rng: random.Random, *, free: bool = False) -> Sections:
    n = len(graph)
    public = rng.random() < 0.3
    variant = "anchored" if public or n > 31 else rng.choice(("anchored", "anchored", "plain"))
    scenario = sample_problem(graph, rng, public=public, may_search=variant == "anchored" and not free)
    scenario["mechanism"] |= {"name": "summary", "variant": variant}
    scenario["stopping"] = {"tolerance": rng.choice((1e-1, 1e-2) if n > 10 else (1e-1, 1e-2, 1e-4))}
    # Cut slow runs short. The "plain" variant needs a thousand rounds with 31 agents, and a ring of 100
    # agents needs two hundred rounds to stop. A few dozen rounds test the message handling just as well.
    if not free and (n > 31 or (variant == "plain" and n > 10)):
        scenario["stopping"]["max_rounds"] = rng.randint(5, 30)
    return scenario


def find_run_problems(
    configs: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], records: Records
) -> Iterator[str]:
    """Describe what is wrong with the size of the spanning tree, or with how the agents have stopped."""
    first, depth = next(iter(results.values())), tree_depth(configs)
    if first.agents != len(configs) or not depth <= first.diameter <= 2 * depth:
        found = f"N = {first.agents} and D = {first.diameter}"
        yield f"{found}, expected {len(configs)} on a tree of depth {depth}"
    yield from find_stopping_problems(configs, results, records, depth)


def tree_depth(configs: Mapping[AgentId, AgentConfig]) -> int:
    """Return the depth of the breadth-first tree rooted at the smallest id."""
    graph = graph_from_configs(configs)
    return int(max(nx.single_source_shortest_path_length(graph, min(configs)).values()))


WORKLOADS: Mapping[str, Workload] = {
    "rounds": Workload(_sample_scenario, find_run_problems, unconverged_checks=("reported-results",)),
    "free": Workload(
        partial(_sample_scenario, free=True), find_run_problems, tick=0.05, hops=tree_depth, extra=2
    ),
}
