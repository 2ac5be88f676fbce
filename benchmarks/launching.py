"""Measure the start of agents that import libraries, and messages of float32 arrays, beside a baseline that
does not use vicinal: ``python -m benchmarks.launching [libraries] [float32] [--scale N]``.

All times are CPU seconds of the whole process tree. ``--scale 10`` takes ten times as many agents or numbers.
"""

import argparse
import os
import resource
import socket
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

import networkx as nx
import numpy as np

import vicinal
from vicinal.broker.embedded import find_server

AGENTS = 16
NUMBERS = 100_000
RING = 4


async def return_one(node):
    return 1


async def average(node):
    """Average a float32 vector with both neighbours on a ring, in rounds."""
    x = np.full(node.rules["size"], node.id, np.float32)
    early = {}
    for k in range(node.rules["rounds"]):
        node.broadcast((k, x))
        while len(early.get(k, ())) < 2:
            _, (j, y) = await node.receive()
            early.setdefault(j, []).append(np.asarray(y, np.float32))
        x = (x + sum(early.pop(k))) / 3
    return float(x.mean())


def cpu_seconds(job) -> float:
    """Return the CPU time of a call, including that of the processes which it starts and waits for."""

    def used() -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return time.process_time() + children.ru_utime + children.ru_stime

    before = used()
    job()
    return used() - before


def run_baseline(*arguments: object) -> None:
    script = Path(__file__).with_name("peers") / "bare_processes.py"
    subprocess.run([sys.executable, "-P", script, *map(str, arguments)], check=True, timeout=600)


def run_on_ring(agents: int, agent, **options) -> dict[int, float]:
    with tempfile.TemporaryDirectory() as folder:
        return vicinal.run(nx.cycle_graph(agents), agent, duration=300, out=f"{folder}/run", **options).values


def measure_libraries(scale: int) -> None:
    agents = AGENTS * scale

    def ours() -> None:
        assert sum(run_on_ring(agents, return_one).values()) == agents

    seconds = min(cpu_seconds(ours) for _ in range(2))
    floor = min(cpu_seconds(partial(run_baseline, "fork", agents)) for _ in range(2))
    print_row(f"start {agents} agents that import networkx", seconds, floor)


def run_our_ring(size: int, rounds: int) -> None:
    overrides = {"mechanism.max_message_mib": 1 + (9 * size >> 20)}
    means = run_on_ring(RING, average, rules={"size": size, "rounds": rounds}, overrides=overrides)
    assert np.isclose(sum(means.values()), sum(range(RING)), rtol=1e-3)  # averaging keeps the sum


def run_bare_ring(size: int, rounds: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder) / "nats.conf"
        config.write_text(
            f'server_name: bare\nlisten: "127.0.0.1:-1"\nmqtt {{ listen: "127.0.0.1:{port}" }}\n'
            f'jetstream {{ store_dir: "{folder}" }}\nmax_payload: 8MB\n'
        )
        with subprocess.Popen(
            [find_server("nats"), "-c", config], stderr=subprocess.PIPE, text=True
        ) as broker:
            try:
                assert any("Server is ready" in line for line in broker.stderr)
                run_baseline("ring", port, RING, size, rounds)
            finally:
                broker.kill()


def seconds_per_message(run_ring, rounds: int) -> float:
    """Return the CPU time per delivered message. Subtracting a run of one round removes the start-up."""
    longer, shorter = (cpu_seconds(partial(run_ring, count)) for count in (rounds + 1, 1))
    return (longer - shorter) / (2 * RING * rounds)


def measure_float32(scale: int) -> None:
    size = NUMBERS * scale
    floor = seconds_per_message(partial(run_bare_ring, size), max(150 // scale, 1))
    seconds = seconds_per_message(partial(run_our_ring, size), max(150 // scale, 1))
    print_row(f"a message of {size:,} float32", seconds, floor)


def print_row(job: str, seconds: float, floor: float) -> None:
    print(f"| {job} | {1e3 * seconds:,.1f} | {1e3 * floor:,.1f} | {seconds / floor:.1f} |", flush=True)


def main() -> None:
    jobs = {"libraries": measure_libraries, "float32": measure_float32}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"any of {', '.join(jobs)}; by default all")
    parser.add_argument("--scale", type=int, default=1, choices=range(1, 11), metavar="N")
    arguments = parser.parse_args()
    if unknown := set(arguments.jobs) - set(jobs):
        parser.error(f"unknown job {unknown.pop()}; expected {', '.join(jobs)}")
    os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1")  # for the baselines, as in agents
    print("| job | vicinal, CPU ms | baseline, CPU ms | ratio |\n|---|---|---|---|")
    for name in arguments.jobs or jobs:
        jobs[name](arguments.scale)


if __name__ == "__main__":
    # The agents' processes must be able to import the agents, so use this module under its own name.
    from benchmarks import launching

    launching.main()
