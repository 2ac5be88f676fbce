"""Measure what ``config.all_settled`` costs in lockstep, beside the same rounds without it.

Each run has a process of its own, whose peak memory is read at its end.
"""

import resource
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import networkx as nx

import vicinal
from vicinal.mechanisms import AgentConfig, Protocol, Say


def find_largest(config: AgentConfig) -> Protocol:
    """Flood the largest node, for the given number of rounds or else until all have settled."""
    largest = config.agent
    changed = True
    rounds = 0
    while rounds < config.rules["rounds"] if config.rules["rounds"] else not config.all_settled(not changed):
        heard = yield Say(largest)
        changed = max(heard.messages.values()) > largest
        largest = max(largest, *heard.messages.values())
        rounds += 1
    return largest


def measure(agents: int, directed: bool, rounds: int) -> tuple[int, float, float]:
    """Return the rounds, CPU seconds and peak MB of a run on a random graph of degree 4."""
    graph = nx.random_regular_graph(4, agents, seed=0)
    if directed:
        graph = nx.DiGraph(list(nx.eulerian_circuit(graph)))
    start = time.process_time()
    with tempfile.TemporaryDirectory() as folder:
        out = Path(folder) / "run"
        rules = {"rounds": rounds}
        result = vicinal.run(graph, find_largest, rules=rules, lockstep=True, out=out)
    assert set(result.values.values()) == {agents - 1}
    return (
        result.rounds,
        time.process_time() - start,
        resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
    )


def main() -> None:
    """Print a row for each kind and size of graph."""
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        for directed in (False, True):
            for agents in (300, 3000):
                rounds, seconds, peak = pool.submit(measure, agents, directed, 0).result()
                _, plain_seconds, plain_peak = pool.submit(measure, agents, directed, rounds).result()
                print(
                    f"{agents:5} agents, {directed=}, {rounds} rounds: {seconds:.1f} s and {peak:.0f} MB; "
                    f"without the rule {plain_seconds:.1f} s and {plain_peak:.0f} MB"
                )


if __name__ == "__main__":
    main()
