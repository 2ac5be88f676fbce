"""Count the rounds that accelerated gossip averaging needs for an error of 1e-9. Compare agents that estimate
the second eigenvalue of the weight matrix with agents that are given it.
"""

from __future__ import annotations

from typing import Any

import networkx as nx

from vicinal.interface.registry import block_of
from vicinal.mechanisms.consensus._scenario.mixing import second_eigenvalue
from vicinal.node.protocol import lockstep
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def count_rounds(graph: nx.Graph, **keys: Any) -> int:
    """Return the rounds of a whole run, including discovery and stopping."""
    mechanism = {"name": "consensus", "primitive": "metropolis", **keys}
    stopping = {"stopping.tolerance": 1e-9, "stopping.rule": "windows"}
    configs = scenario_from_arguments(graph, mechanism=mechanism, overrides=stopping, seed=0).parts(
        "benchmark"
    )
    ended = lockstep.run_block(block_of(configs), lambda round_, messages: None)
    mean = sum(config.private["value"][0] for config in configs.values()) / len(configs)
    assert all(abs(result.value[0] - mean) <= 1e-9 for result in ended.results.values())
    return ended.rounds


if __name__ == "__main__":
    for name, graph in {
        "binary tree of 300": nx.full_rary_tree(2, 300),
        "ring of 100": nx.cycle_graph(100),
        "two cliques of 10, joined by an edge": nx.barbell_graph(10, 0),
        "star of 31": nx.star_graph(30),
    }.items():
        rho = second_eigenvalue({"primitive": "metropolis"}, nx.DiGraph(graph))
        print(f"| {name} | {count_rounds(graph, accelerate=True)} | {count_rounds(graph, rho=rho)} |")
