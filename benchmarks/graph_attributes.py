"""Measure what a weight on each edge and a position on each node cost in a lockstep run of 20 rounds.

Each run has a process of its own, whose peak memory is read at its end.
"""

import random
import resource
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import networkx as nx

import vicinal
from vicinal.mechanisms import AgentConfig, Protocol, Say


def read_own_part(config: AgentConfig) -> Protocol:
    """Hold all attributes for the whole run, if the rules ask for that."""
    held = [config.in_edges, config.out_edges, config.attributes] if config.rules["reads"] else []
    for _ in range(20):
        yield Say(0.0)
    return len(held)


def measure(agents: int, attributes: str) -> tuple[float, float]:
    """Return the CPU seconds and peak MB of a run on a random graph of degree 4."""
    graph = nx.random_regular_graph(4, agents, seed=0)
    if attributes != "none":
        draw = random.Random(0).random
        nx.set_edge_attributes(graph, {edge: draw() for edge in graph.edges}, "weight")
        nx.set_node_attributes(graph, {node: (draw(), draw()) for node in graph}, "pos")
    start = time.process_time()
    with tempfile.TemporaryDirectory() as folder:
        rules = {"reads": attributes == "read"}
        out = Path(folder) / "run"
        vicinal.run(graph, read_own_part, rules=rules, lockstep=True, out=out)
    return time.process_time() - start, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def main() -> None:
    """Print a row for each size, without attributes, with unread ones, and with read ones."""
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        for agents in (300, 3000):
            for attributes in ("none", "unread", "read"):
                seconds, peak = pool.submit(measure, agents, attributes).result()
                print(f"{agents:5} agents, attributes {attributes:6}: {seconds:.2f} s and {peak:.1f} MB")


if __name__ == "__main__":
    main()
