"""Random problems for simulating the summary mechanism, and the properties that their results must have."""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

import networkx as nx

from vicinal._results.judge.simulated_run import graph_from_configs
from vicinal.interface.game import Workload
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods._experiments.workloads import (
    asynchronous_sampler,
    find_accuracy_problems,
    find_early_stops,
    sample_quadratic_utility,
    stopping_threshold_factor,
)

if TYPE_CHECKING:
    import random

    from vicinal.interface.game import PrivateInput, Rules
    from vicinal.mechanisms.game.outcome import AllocationResult
    from vicinal.mechanisms.goods._experiments.workloads import Records
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId


def _sample_problem(graph: nx.DiGraph, rng: random.Random) -> tuple[Rules, dict[str, PrivateInput]]:
    n = len(graph)
    public = rng.random() < 0.3
    variant = "anchored" if public or n > 31 else rng.choice(("anchored", "anchored", "weighted", "plain"))
    goods = rng.choice((1, 1, 2)) if n <= 31 else 1
    shared: Rules = (
        {"features": goods}
        if public
        else {"capacities": [round(rng.uniform(1.0, 2.0 * n), 3) for _ in range(goods)]}
    )
    rules = {
        "mechanism": "summary",
        **shared,
        "eta": 25.0,
        "variant": variant,
        "parameters": rng.choice(("tuned", "tuned", "eta")) if n <= 10 else "tuned",
        **({"cap": 0.45} if variant == "weighted" else {}),
        "learning": "cournot",
        "stopping": {
            "rule": "counters",
            "tolerance": rng.choice((1e-1, 1e-2)) if n > 10 else rng.choice((1e-1, 1e-2, 1e-4)),
            "scale": 1.0 if public else None,
            # Cut slow runs short. The "plain" variant needs a thousand rounds with 31 agents, and a ring of
            # 100 agents needs two hundred rounds to stop. A few dozen rounds test the message handling just
            # as well.
            **({"max_rounds": rng.randint(5, 30)} if n > 31 or (variant == "plain" and n > 10) else {}),
        },
    }
    return rules, {i: sample_quadratic_utility(goods, rng) for i in sorted(graph)}


def check_synchronous_run(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], records: Records
) -> Iterator[str]:
    """Check a simulated run, and yield a message for each problem. The checks are that the agents report
    the spanning tree's size correctly, that the allocation is accurate, and that no agent stops too early.
    """
    rules, first = goods_rules(next(iter(parts.values())).rules), next(iter(results.values()))
    depth = tree_depth(parts)
    if not depth <= first.diameter <= 2 * depth:
        yield f"D = {first.diameter} on a tree of depth {depth}"
    yield from find_accuracy_problems(parts, results)
    if first.agents != len(parts):
        yield f"N = {first.agents}, expected {len(parts)}"
    if first.play_rounds != rules["stopping"].get("max_rounds"):
        yield from find_early_stops(first.play_rounds, depth, records, stopping_threshold_factor(rules))


def check_asynchronous_run(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, AllocationResult], records: Records
) -> Iterator[str]:
    """Check a simulated asynchronous run, and yield a message for each problem. The checks are that the
    agents report the spanning tree's size correctly and that the allocation is accurate.
    """
    first, depth = next(iter(results.values())), tree_depth(parts)
    if first.agents != len(parts) or not depth <= first.diameter <= 2 * depth:
        yield f"N = {first.agents} and D = {first.diameter}, expected {len(parts)} on a tree of depth {depth}"
    yield from find_accuracy_problems(parts, results, free=True)


def tree_depth(parts: Mapping[AgentId, AgentConfig]) -> int:
    """Return the depth of the breadth-first tree rooted at the smallest id."""
    graph = graph_from_configs(parts)
    return int(max(nx.single_source_shortest_path_length(graph, min(parts)).values()))


WORKLOADS: Mapping[str, Workload] = {
    "rounds": Workload(_sample_problem, check_synchronous_run),
    "free": Workload(
        asynchronous_sampler(_sample_problem), check_asynchronous_run, tick=0.05, hops=tree_depth, extra=2
    ),
}
