"""Measure the agents that are meant for services: ``python -m benchmarks.services [PART ...]``.

- ``settle``: the virtual seconds until all estimates of ``live_average`` are exact.
- ``fleet``: the same among members that nobody has listed, and their traffic.
- ``rounds``: the CPU time of a round of ``run_rounds``, beside that of ``run``, in processes.
- ``raft``: the store and the CPU time of the example Raft with snapshots, when new and when old.
"""

import argparse
import asyncio
import importlib
import math
import pickle
import statistics
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Any

import networkx as nx

import vicinal
from benchmarks.service_agents import average, average_on_node
from vicinal.agents import Node, live_average, run_rounds, with_any_neighbours

EXAMPLES = Path(__file__).parents[1] / "docs/examples/agents"
GRAPHS = {
    "ring": nx.cycle_graph,
    "4 random neighbours": lambda size: nx.random_regular_graph(4, size, seed=0),
}
LOOK_EVERY = 0.25
MAX_SECONDS = 1000
SERVERS = ["s1", "s2", "s3"]
TURNS = 9
TURN_OPERATIONS = 200


def measure_settling(graph: nx.Graph, loss: float, seed: int, *, is_listed: bool = True) -> list[float]:
    """Return the seconds until all are exact after the start, a new reading, and the loss of an agent."""
    readings = {k: float(k * k % 101) for k in graph}

    async def sensor(node: Node) -> None:
        await asyncio.sleep(node.random.random())  # services do not start in step
        node.state["read"] = lambda reading: setattr(node, "private", reading)
        await live_average(node)

    def settle() -> float:
        began, mean = sim.now, statistics.fmean(readings.values())
        while not all(math.isclose(sim.states[k].get("estimate", -1), mean, rel_tol=1e-12) for k in readings):
            if sim.now > began + MAX_SECONDS:
                raise TimeoutError(f"not settled after {MAX_SECONDS} s")
            sim.advance(LOOK_EVERY)
        return sim.now - began

    options: dict[str, Any] = {"faults": {"loss": loss}, "seed": seed, "duration": 4 * MAX_SECONDS}
    agent = sensor if is_listed else with_any_neighbours(sensor)
    with vicinal.Simulation(graph, agent, private=readings, **options) as sim:
        sim.advance(LOOK_EVERY)
        seconds = [LOOK_EVERY + settle()]
        readings[0] = 1000.0
        sim.states[0]["read"](readings[0])
        seconds.append(settle())
        del readings[0]
        sim.kill(0, down="forever")
        return [*seconds, settle()]


def print_settling(options: argparse.Namespace) -> None:
    """Print the table of ``live_average``."""
    print("| graph | agents | loss | from the start | a new reading | an agent goes |")
    print(f"|---|{'--:|' * 5}")
    for name, build in GRAPHS.items():
        for size in options.agents:
            for loss in (0, 0.2):
                runs = [measure_settling(build(size), loss, seed) for seed in range(options.repeats)]
                cells = " | ".join(f"{statistics.median(column):.1f}" for column in zip(*runs, strict=True))
                print(f"| {name} | {size} | {loss:.0%} | {cells} |", flush=True)


async def call_one_round(node: Node) -> None:
    """Run a function of one round."""

    def say_once(config: Any) -> Any:
        yield vicinal.Say(1.0)

    await run_rounds(node, say_once, quantity="x", every=5, patience=1)


def print_fleet(options: argparse.Namespace) -> None:
    """Print the table of unlisted members."""
    print("| members | from the start | a new reading | a member goes | messages of a period | of a call |")
    print(f"|{'--:|' * 6}")
    for size in options.members:
        graph = nx.complete_graph(size)
        runs = [measure_settling(graph, 0, seed, is_listed=False) for seed in range(options.repeats)]
        cells = [f"{statistics.median(column):.1f}" for column in zip(*runs, strict=True)]
        readings = dict.fromkeys(graph, 1.0)
        periods = 5
        for agent, duration, count in [(live_average, periods - 0.5, periods), (call_one_round, 10, 1)]:
            run = vicinal.Simulation(
                graph, with_any_neighbours(agent), private=readings, duration=duration
            ).run()
            cells.append(f"{run.delivered / size / count:,.0f}")
        print(f"| {size} | {' | '.join(cells)} |", flush=True)


def print_rounds(options: argparse.Namespace) -> None:
    """Print the table of ``run_rounds``."""
    print("| agents | `run` | `run_rounds` | ratio |\n|--:|--:|--:|--:|")
    for size in options.agents:
        graph = GRAPHS["4 random neighbours"](size)
        rules = {"rounds": max(50, 4000 // size), "every": options.every}
        inputs: dict[str, Any] = {"private": {k: float(k) for k in graph}, "rules": rules}
        turns = []
        for _ in range(options.repeats):
            with tempfile.TemporaryDirectory() as folder:
                plain = vicinal.run(graph, average, out=f"{folder}/run", **inputs)
                inputs_of_nodes = {"duration": 2 * options.every, "out": f"{folder}/nodes", **inputs}
                on_nodes = vicinal.run(graph, average_on_node, **inputs_of_nodes)
            turns.append([1e6 * statistics.fmean(result.values.values()) for result in (plain, on_nodes)])
        driver, node = (statistics.median(column) for column in zip(*turns, strict=True))
        print(f"| {size} | {driver:.0f} | {node:.0f} | {node / driver:.2f} |", flush=True)


def print_raft(options: argparse.Namespace) -> None:
    """Print the table of the example Raft."""
    sys.path.append(str(EXAMPLES))
    example = importlib.import_module("raft_snapshots")

    async def agent(node: Node) -> None:
        node.state["measure_store"] = lambda: len(pickle.dumps(dict(node.store)))
        await example.raft_with_snapshots(node)

    graph = nx.complete_graph(SERVERS)
    graph.add_edges_from((client, server) for client in ("client_a", "client_b") for server in SERVERS)
    start = partial(vicinal.Simulation, graph, agent, rules={"client_pause": 0.01}, duration=1e6)
    with start() as new, start() as old:
        operate(new, TURN_OPERATIONS)
        operate(old, options.operations)
        turns = [(operate(new, TURN_OPERATIONS), operate(old, TURN_OPERATIONS)) for _ in range(TURNS)]
    print("| after operations | largest store, in bytes | CPU ms an operation |\n|--:|--:|--:|")
    for before, measured in zip((TURN_OPERATIONS, options.operations), zip(*turns, strict=True), strict=True):
        sizes, seconds = zip(*measured, strict=True)
        print(f"| {before:,} | {max(sizes):,} | {1e3 * statistics.median(seconds):.2f} |")


def operate(sim: vicinal.Simulation, count: int) -> tuple[int, float]:
    """Let the clients complete so many operations. Return the largest store, and the CPU seconds of one."""

    def count_operations() -> int:
        return sum(state.get("completed", 0) for state in sim.states.values())

    before, began, largest = count_operations(), time.process_time(), 0
    while (done := count_operations() - before) < count:
        sim.advance(LOOK_EVERY)
        largest = max(largest, *(sim.states[name]["measure_store"]() for name in SERVERS))
    return largest, (time.process_time() - began) / done


PARTS = {"settle": print_settling, "fleet": print_fleet, "rounds": print_rounds, "raft": print_raft}


def main() -> None:
    """Print the chosen tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", choices=PARTS, help="by default all")
    parser.add_argument("--agents", type=int, nargs="+", default=[20, 200])
    parser.add_argument("--members", type=int, nargs="+", default=[20, 100], help="of a fleet")
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--every", type=float, default=70, help="the seconds that the rounds may take")
    parser.add_argument("--operations", type=int, default=50_000)
    options = parser.parse_args()
    for part in options.parts or PARTS:
        PARTS[part](options)
        print()


if __name__ == "__main__":
    main()
