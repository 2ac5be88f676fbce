"""Print the tables on whole programs of async agents: ``python -m benchmarks.async_programs [PART ...]``.

``simpy`` runs eight programs in vicinal, with their start, checks and saving, on bare asyncio, and as twins
in SimPy. The sides take turns, every result is checked, and the least CPU time counts. If SimPy is missing,
it is installed into a folder of its own inside the environment. ``sizes`` runs each job in a new process,
after a small one that does the imports. By default both parts run, in about two CPU minutes.
"""

import argparse
import gc
import importlib.util
import logging
import math
import random
import runpy
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import networkx as nx
import numpy as np

import vicinal
from benchmarks import async_program_agents as agents
from benchmarks.async_agents import install_simulators
from benchmarks.peers import with_asyncio

RAFT = Path(__file__).parent.parent / "docs" / "examples" / "agents" / "raft.py"
SWEEP_LOSSES = [0.0, 0.2]
SWEEP_SEEDS = 10
SWEEP_RULES = {"ticks": 40}
SWEEP_SECONDS = 5


@dataclass(frozen=True)
class Program:
    """A program for all sides, each of which returns the messages sent, the return values and the states.

    Attributes:
        inputs, options: the arguments that all sides get, and those that only vicinal gets.
    """

    door: Callable
    graph: nx.Graph
    agent: Callable
    duration: float
    is_right: Callable
    inputs: dict = field(default_factory=dict)
    options: dict = field(default_factory=dict)

    def in_vicinal(self):
        return self.door(self.graph, self.agent, self.duration, **self.inputs, **self.options)

    def in_simpy(self):
        from benchmarks.peers import with_simpy

        twin = getattr(with_simpy, self.agent.__name__)
        return with_simpy.run(self.graph, twin, self.duration, **self.inputs)

    def in_asyncio(self):
        return with_asyncio.run(self.graph, self.agent, self.duration, **self.inputs)


class PushSumSweep:
    """Twenty short runs. Each side returns the messages sent and the largest error of each run."""

    def in_vicinal(self):
        with tempfile.TemporaryDirectory() as folder:
            table = vicinal.sweep(
                draw_small_graph,
                agents.push_sum,
                grid={"faults.loss": SWEEP_LOSSES},
                seeds=SWEEP_SEEDS,
                private=draw_numbers,
                expected=mean_of,
                rules=SWEEP_RULES,
                duration=SWEEP_SECONDS,
                virtual=True,
                library="pyarrow",
                out=f"{folder}/sweep",
            )
        errors = table["distance"].to_numpy() * table["error_scale"].to_numpy()
        return sum(table["messages"].to_pylist()), errors, None

    def in_simpy(self):
        from benchmarks.peers import with_simpy

        return self._run_all(with_simpy.run, with_simpy.push_sum)

    def in_asyncio(self):
        return self._run_all(with_asyncio.run, agents.push_sum)

    def _run_all(self, run, agent):
        messages = 0
        errors = []
        for loss in SWEEP_LOSSES:
            for seed in range(SWEEP_SEEDS):
                graph = draw_small_graph(seed)
                numbers = draw_numbers(graph, seed)
                inputs = numbers, SWEEP_RULES, loss, seed
                sent, values, _ = run(graph, agent, SWEEP_SECONDS, *inputs)
                messages += sent
                errors.append(max(abs(x - mean_of(numbers)) for x in values.values()))
        return messages, errors, None

    def is_right(self, errors, states):
        # The inputs lie up to about 5 from their mean.
        return len(errors) == SWEEP_SEEDS * len(SWEEP_LOSSES) and max(errors) < 0.3


def draw_small_graph(seed):
    return nx.random_regular_graph(4, 12, seed=seed)


def draw_numbers(graph, seed=1):
    generator = random.Random(seed)
    return {node: generator.uniform(0, 10) for node in graph}


def mean_of(numbers):
    return statistics.fmean(numbers.values())


def through_run(graph, agent, duration, loss=0.0, **options):
    faults = {"loss": loss} if loss else None
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            graph, agent, duration=duration, faults=faults, virtual=True, out=f"{folder}/run", **options
        )
    return result.sent_messages, result.values, None


def through_simulation(graph, agent, duration, loss=0.0, **options):
    final = vicinal.Simulation(graph, agent, duration=duration, faults={"loss": loss}, **options).run()
    return round(final.delivered / (1 - loss)), final.results, final.states


def pairwise(graph, seconds):
    numbers = draw_numbers(graph)
    mean = mean_of(numbers)

    def is_right(values, states):
        return abs(mean_of(values) - mean) < 1e-9 and statistics.stdev(values.values()) < 1

    inputs = {"private": numbers, "rules": {"seconds": seconds}}
    return Program(through_run, graph, agents.pairwise, seconds + 1, is_right, inputs, {"expected": mean})


def push_sum():
    graph = nx.random_regular_graph(4, 50, seed=1)
    numbers = draw_numbers(graph)
    mean = mean_of(numbers)

    def is_right(values, states):
        return len(values) == len(graph) and all(abs(x - mean) < 0.01 for x in values.values())

    inputs = {"private": numbers, "rules": {"ticks": 200}, "loss": 0.1}
    return Program(through_run, graph, agents.push_sum, 21, is_right, inputs, {"expected": mean})


def rumour(graph, door=through_run):
    def is_right(values, states):
        return sum(hops is not None for hops in values.values()) > 0.99 * len(graph)

    return Program(door, graph, agents.rumour, 10, is_right)


def heartbeats():
    graph = nx.circulant_graph(30, [1, 2, 3])

    def is_right(values, states):
        return all(list(states[i]["suspected"]) == ([0] if 0 in graph[i] else []) for i in graph)

    options = {"always": [agents.spares_one]}
    return Program(
        through_simulation, graph, agents.heartbeats, 12, is_right, {"rules": {"silent": 6}}, options
    )


def swim():
    def is_right(values, states):
        return len(states) == 16 and not any(state["dead"] for state in states.values())

    return Program(through_simulation, nx.complete_graph(16), agents.swim, 60, is_right, {"loss": 0.05})


def election():
    def is_right(values, states):
        return list(values.values()) == [0] * 40

    inputs = {"rules": {"size": 40, "terms": 8}}
    return Program(through_simulation, nx.cycle_graph(40), agents.election, 100, is_right, inputs)


def vectors():
    graph = nx.random_regular_graph(4, 40, seed=1)
    private = {i: [x + k for k in range(10)] for i, x in draw_numbers(graph).items()}

    def is_right(values, states):
        return len(values) == len(graph) and max(values.values()) - min(values.values()) < 0.1

    return Program(
        through_run, graph, agents.vectors, 19, is_right, {"private": private, "rules": {"ticks": 60}}
    )


def list_programs():
    nearby = nx.random_geometric_graph(200, math.sqrt(2 * math.log(200) / 200), seed=1)
    return {
        "pairwise gossip of 200 agents, recorded | `run`": pairwise(nearby, 8),
        "push-sum of 50 under loss, recorded | `run`": push_sum(),
        "a rumour among 2,000 | `run`": rumour(nx.random_regular_graph(8, 2000, seed=1)),
        "consensus of 40 on ten numbers, recorded | `run`": vectors(),
        "heartbeats of 30, with an invariant | `Simulation`": heartbeats(),
        "SWIM among 16 under loss | `Simulation`": swim(),
        "elections on a ring of 40 | `Simulation`": election(),
        "20 runs of push-sum among 12 | `sweep`": PushSumSweep(),
    }


def measure_microseconds(side, is_right):
    """Return the CPU time of a message."""
    gc.collect()
    began = time.process_time()
    messages, values, states = side()
    seconds = time.process_time() - began
    if not is_right(values, states):
        raise SystemExit(f"{side} gave a wrong result")
    return 1e6 * seconds / messages


def compare_with_simpy(turns):
    if importlib.util.find_spec("simpy") is None:
        install_simulators()
    columns = ["program", "called with", "vicinal, µs", "SimPy, µs", "bare asyncio, µs", "vicinal / SimPy"]
    print("|", " | ".join(columns), "|\n" + "|---" * len(columns) + "|")
    for name, program in list_programs().items():
        sides = (program.in_vicinal, program.in_simpy, program.in_asyncio)
        times = [[measure_microseconds(side, program.is_right) for side in sides] for _ in range(turns)]
        ours, theirs, bare = np.min(times, axis=0)
        print(f"| {name} | {ours:.0f} | {theirs:.0f} | {bare:.0f} | {ours / theirs:.1f} |", flush=True)


def prepare_gossip(size, seconds):
    return pairwise(nx.random_regular_graph(4, size, seed=1), seconds).in_vicinal


def prepare_meters(hours, every):
    return partial(
        through_run, nx.cycle_graph(16), agents.meter, 3600 * hours, overrides={"record.every": every}
    )


def prepare_rumour(size, door):
    return rumour(nx.complete_graph(size), door).in_vicinal


def prepare_steps(count):
    raft = runpy.run_path(str(RAFT))["raft"]

    def step():
        with vicinal.Simulation(nx.complete_graph(3), raft) as simulation:
            for _ in range(count):
                simulation.advance(0.005)

    return step


JOBS = {
    "pairwise gossip of 100 agents for 20 s, recorded": partial(prepare_gossip, 100, 20),
    "the same with 1,000 agents": partial(prepare_gossip, 1000, 20),
    "the same with 100 agents for 200 s": partial(prepare_gossip, 100, 200),
    "a day of 16 meters that report every 15 minutes, with a row for each report": partial(
        prepare_meters, 24, 45_000
    ),
    "ten such days": partial(prepare_meters, 240, 45_000),
    "an hour with the default of a row every 0.02 s": partial(prepare_meters, 1, 1),
    "a rumour on a complete graph of 1,000, in a `Simulation`": partial(
        prepare_rumour, 1000, through_simulation
    ),
    "the same with `run`": partial(prepare_rumour, 1000, through_run),
    "1,000 calls of `advance(0.005)` for Raft": partial(prepare_steps, 1000),
}


def read_mebibytes(name):
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return int(status[name].split()[0]) / 1024


def measure_job(name):
    """Return the CPU seconds of a job, and the MiB by which the peak of the resident memory rises."""
    logging.getLogger("vicinal").setLevel(logging.ERROR)
    prepare_gossip(10, 1)()
    prepare_steps(1)()
    job = JOBS[name]()
    before = read_mebibytes("VmRSS")
    began = time.process_time()
    job()
    return time.process_time() - began, read_mebibytes("VmHWM") - before


def measure_sizes():
    print("| job | CPU seconds | further memory, MiB |\n|---|---|---|")
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        for name in JOBS:
            seconds, memory = pool.submit(measure_job, name).result()
            print(f"| {name} | {seconds:.2f} | {memory:.0f} |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--turns", type=int, default=5, help="at least 2, since the first does the imports")
    arguments = parser.parse_args()
    parts = {"simpy": partial(compare_with_simpy, arguments.turns), "sizes": measure_sizes}
    if unknown := set(arguments.parts) - set(parts):
        parser.error(f"unknown part {min(unknown)!r}; expected {', '.join(parts)}")
    logging.getLogger("vicinal").setLevel(logging.ERROR)  # the short runs do not converge
    for name in arguments.parts or parts:
        parts[name]()
        print()


if __name__ == "__main__":
    main()
