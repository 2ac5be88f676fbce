"""Measure the simulation of async agents: ``python -m benchmarks.async_agents [PART ...]``.

The parts are ``peers``, ``growth``, ``memory`` and ``shrinking``; by default all run, in about two minutes.
``peers`` installs SimPy and mango into a folder of their own inside the environment.
"""

import argparse
import asyncio
import gc
import runpy
import statistics
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import networkx as nx

from vicinal import Failure, Simulation, search

HERE = Path(__file__).parent
HOPS, SECONDS, REPEATS = 300, 30, 5
UNREST = {
    "loss": 0.1,
    "duplicate": 0.05,
    "delay": [0, 0.08],
    "storm": {"between": [0, 4], "crash": 20, "partition": 3, "pause": 3, "lasts": [0.01, 0.2]},
}


async def tokens(node):
    """Start a token, and pass every token to a random neighbour until it has made ``HOPS`` hops."""
    node.send(node.random.choice(node.neighbours), HOPS - 1)
    async for message in node:
        if message.body:
            node.send(node.random.choice(node.neighbours), message.body - 1)


async def gossip(node):
    """Send the largest known number to a random neighbour, ten times a second."""

    async def talk():
        while True:
            node.send(node.random.choice(node.neighbours), node.state["largest"])
            await asyncio.sleep(0.1)

    node.state["largest"] = node.random.random()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(talk())
        async for message in node:
            node.state["largest"] = max(node.state["largest"], message.body)


def graph_of_degree_four(agents):
    return nx.circulant_graph(agents, [1, 10])


def simulate(graph, agent):
    return Simulation(graph, agent, duration=SECONDS).run().delivered


def compare_rates(cases, repeats):
    """Run the cases in turn. Return name -> the messages per CPU second of each repetition."""
    rates = {name: [] for name in cases}
    for _ in range(repeats):
        for name, case in cases.items():
            gc.collect()
            began = time.process_time()
            delivered = case()
            rates[name].append(delivered / (time.process_time() - began))
    return rates


def median_ratio(first, second):
    return statistics.median(a / b for a, b in zip(first, second, strict=True))


def install_simulators():
    """Make SimPy, mango and simloop importable."""
    place = Path(sys.prefix) / "simulators"
    wanted = HERE / "peers" / "simulators.txt"
    installed = place / wanted.name
    if not installed.exists() or installed.read_text() != wanted.read_text():
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--upgrade", "--target", place]
        subprocess.run([*install, "--requirement", wanted], check=True)
        wanted.copy(installed)
    sys.path.append(str(place))


def peers():
    install_simulators()
    from benchmarks.peers import simulators

    graph = graph_of_degree_four(100)
    for agent, size in ((tokens, HOPS), (gossip, SECONDS)):
        cases = {"vicinal": partial(simulate, graph, agent)}
        for peer in ("simpy", "mango"):
            cases[peer] = partial(getattr(simulators, f"{peer}_{agent.__name__}"), graph, size)
        rates = compare_rates(cases, REPEATS)
        for name, found in rates.items():
            print(
                f"{agent.__name__:7}{name:8}{statistics.median(found):9,.0f} messages per CPU second; "
                f"vicinal does {median_ratio(rates['vicinal'], found):.2f} times as many"
            )


def growth():
    for agent in (tokens, gossip):
        rates = compare_rates({n: partial(simulate, graph_of_degree_four(n), agent) for n in (100, 1000)}, 3)
        ratio = 10 * median_ratio(rates[100], rates[1000])
        print(f"{agent.__name__}: 1,000 agents take {ratio:.1f} times the CPU of 100")


def memory():
    """Print the resident memory of a new process during a million messages."""
    subprocess.run([sys.executable, "-c", f"from {__spec__.name} import _memory; _memory()"], check=True)


def _memory():
    with Simulation(graph_of_degree_four(100), gossip, duration=1000.1) as sim:
        for _ in range(10):
            sim.advance(100)
            status = dict(line.split(":") for line in Path("/proc/self/status").read_text().splitlines())
            print(f"after {sim.now:5.0f} s: {int(status['VmRSS'].split()[0]) / 1024:.1f} MiB")
        print(f"{sim.run().delivered:,} messages")


def shrinking():
    example = runpy.run_path(str(HERE.parent / "docs" / "examples" / "agents" / "election.py"))
    options = {"faults": UNREST, "duration": 4, "always": [example["one_leader_per_term"]]}
    network = nx.complete_graph(3), example["election"]
    began, failing = time.process_time(), []
    for seed in range(1000):
        try:
            Simulation(*network, seed=seed, **options).run()
        except Failure:
            failing.append(seed)
    print(f"{len(failing)} of 1,000 seeds fail, in {time.process_time() - began:.1f} CPU seconds")
    print(f"{search(*network, seeds=range(1000), rules={'store_vote': True}, **options)} pass after the fix")
    for seed in failing[:10]:
        began = time.process_time()
        try:
            search(*network, seeds=[seed], **options)
        except Failure as shrunk:
            events, rates = shrunk.faults.get("event", []), sorted(shrunk.faults.keys() - {"event"})
            print(f"seed {seed}: {len(events)} events, rates {rates}, {time.process_time() - began:.1f} s")


def main():
    parts = {part.__name__: part for part in (peers, growth, memory, shrinking)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART")
    chosen = parser.parse_args().parts or list(parts)
    if unknown := set(chosen) - set(parts):
        parser.error(f"unknown part {min(unknown)!r}; expected {', '.join(parts)}")
    for name in chosen:
        parts[name]()


if __name__ == "__main__":
    main()
