"""Time EXTRA on quadratic costs in lockstep, beside decent-bench and a bare loop over the same function.

python -m benchmarks.beside_decent_bench [--turns 5]   # needs `pip install decent-bench`

The three take turns in one process, and the table has the least CPU time of each. The exit code is 1 if their
iterates differ.
"""

import argparse
import sys
import time
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np
from decent_array import interoperability
from decent_bench.agents import Agent
from decent_bench.algorithms.p2p import EXTRA
from decent_bench.costs import QuadraticCost
from decent_bench.networks import P2PNetwork

import vicinal
from benchmarks.experiments.with_bare_loop import step_generators

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

STEP = 0.05
DIMENSION = 10
DEGREE = 4
SIZES = ((20, 500), (100, 200))  # agents and rounds
MAX_DIFFERENCE = 1e-12  # the three add the same numbers in other orders
Values = dict[int, Any]


def extra(config: AgentConfig) -> Protocol:
    """Minimise the sum of the costs by EXTRA (Shi, Ling, Wu and Yin, 2015), with Metropolis weights."""
    matrix, offset = config.private
    degree = len(config.neighbours)
    x = np.zeros(DIMENSION)
    last = None
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say((x, degree), record={"estimate": x})
        mixed = x + sum((y - x) / (1 + max(degree, theirs)) for y, theirs in heard.broadcasts.values())
        slope = matrix @ x + offset
        new = mixed - STEP * slope
        if last is not None:
            new += x - (last[0] + last[1]) / 2 + STEP * last[2]
        last = (x, mixed, slope)
        x = new
    return x


def run_decent_bench(graph: nx.Graph, costs: Values, rounds: int) -> Values:
    """Return the last iterates of decent-bench's own EXTRA."""
    agents = {i: Agent(QuadraticCost(*map(interoperability.from_numpy, costs[i]))) for i in graph}
    EXTRA(step_size=STEP).run(P2PNetwork(graph, list(agents.values())), rounds)
    return {i: interoperability.to_numpy(agent.x) for i, agent in agents.items()}


def run_vicinal(graph: nx.Graph, costs: Values, rounds: int) -> Values:
    """Return the last iterates of ``extra`` in lockstep."""
    result = vicinal.run(graph, extra, private=costs, rules={"rounds": rounds}, lockstep=True, out=False)
    return dict(result.values)


def run_bare_loop(graph: nx.Graph, costs: Values, rounds: int) -> Values:
    """Return the last iterates of ``extra`` without any check, copy, count or record."""
    return step_generators(extra, graph, costs, rounds, {})


def measure(agents: int, rounds: int, turns: int) -> float:
    """Print the row of one size, and return the largest difference between two systems' iterates."""
    generator = np.random.default_rng(0)
    graph = nx.random_regular_graph(DEGREE, agents, seed=1)
    roots = generator.normal(size=(agents, DIMENSION, DIMENSION))
    matrices = roots @ roots.transpose(0, 2, 1) / DIMENSION + np.eye(DIMENSION)
    costs = {i: (matrices[i], generator.normal(size=DIMENSION)) for i in graph}
    systems = (run_decent_bench, run_vicinal, run_bare_loop)
    seconds = np.empty((turns, len(systems)))
    iterates = []
    for turn, k in np.ndindex(seconds.shape):
        began = time.process_time()
        values = systems[k](graph, costs, rounds)
        seconds[turn, k] = time.process_time() - began
        iterates.append([values[i] for i in graph])
    theirs, ours, bare = 1000 * seconds.min(axis=0)
    difference = float(np.ptp(iterates, axis=0).max())
    cells = f"{theirs:,.0f} | {ours:,.0f} | {bare:,.0f} | {theirs / ours:.1f} | {difference:.0e}"
    print(f"| {agents} | {rounds} | {cells} |", flush=True)
    return difference


def main() -> int:
    """Print the Markdown table, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=5)
    turns = parser.parse_args().turns
    interoperability.set_backend("numpy")
    times = "decent-bench, ms | vicinal, ms | bare loop, ms | decent-bench / vicinal"
    print(f"| agents | rounds | {times} | iterates apart |\n" + "|---" * 7 + "|")
    differences = [measure(agents, rounds, turns) for agents, rounds in SIZES]
    return int(not np.max(differences) <= MAX_DIFFERENCE)


if __name__ == "__main__":
    sys.exit(main())
