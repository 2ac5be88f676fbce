"""Measure the peak memory of a run at two lengths: ``python -m benchmarks.run_length [JOB ...]``.

Each run is in lockstep, in a process of its own. Memory is the peak resident size, from the start of Python
until the run is judged and saved, without a plot. The script also runs against earlier versions.
"""

import argparse
import resource
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import networkx as nx

import vicinal
from vicinal import Say

if TYPE_CHECKING:
    from collections.abc import Generator


def repeat(config: Any) -> Generator[Say, Any]:
    """Send one number in each round."""
    for _ in range(config.rules["length"]):
        yield Say(1.5)


def control(config: Any) -> Generator[Say, Any]:
    """Send the world's reading to the neighbours, and act, in each step."""
    for _ in range(config.rules["length"]):
        yield Say(config.world.reading)
        yield from config.world.act(0.5)


def plant(config: Any) -> Generator[dict[Any, float], Any]:
    """Give every agent the same reading in each step."""
    while True:
        yield dict.fromkeys(config.agents, 1.0)


def estimate(config: Any) -> Generator[Say, Any, float]:
    """Record an estimate that is within the tolerance of 0 from the middle of the run on."""
    length = config.rules["length"]
    for round_ in range(length):
        yield Say(1.5, record={"estimate": 1e-12 ** (round_ / length)})
    return 0.0


@dataclass(frozen=True)
class Job:
    """The number of agents on a ring, the shorter length in rounds or steps, and the arguments of ``run``."""

    agents: int
    length: int
    arguments: dict[str, Any]


JOBS = {
    "function": Job(2, 300_000, {"agent": repeat}),
    "world": Job(2, 200_000, {"agent": control, "world": plant}),
    "estimates": Job(100, 9_000, {"agent": estimate, "expected": 0.0}),
    "estimates-every-1000": Job(
        100, 9_000, {"agent": estimate, "expected": 0.0, "overrides": {"record.every": 1000}}
    ),
}


def run_job(job: Job, length: int) -> float:
    """Run a job in this process, and return the peak memory in MiB."""
    with tempfile.TemporaryDirectory() as folder:
        options: dict[str, Any] = {"lockstep": True, "plot": False, "warn": lambda notice: None}
        graph = nx.cycle_graph(job.agents)
        result = vicinal.run(graph, rules={"length": length}, out=f"{folder}/run", **options, **job.arguments)
        if not result.passed or result.sent_messages != 2 * graph.number_of_edges() * length:
            raise SystemExit(f"the run has failed, or has lost costs: {result}")
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    parser.add_argument("--length", type=int, help="run one job in this process, and print only its MiB")
    chosen = parser.parse_args()
    if unknown := [name for name in chosen.jobs if name not in JOBS]:
        parser.error(f"no job {unknown[0]!r}; expected one of {', '.join(JOBS)}")
    if chosen.length is not None:
        if len(chosen.jobs) != 1:
            parser.error("--length needs exactly one job")
        print(f"{run_job(JOBS[chosen.jobs[0]], chosen.length):,.0f}")
        return
    print("| job | agents | length | MiB | length | MiB |\n|---|---|---|---|---|---|")
    for name in chosen.jobs or JOBS:
        cells = [name, str(JOBS[name].agents)]
        for length in (JOBS[name].length, 10 * JOBS[name].length):
            command = [sys.executable, "-m", "benchmarks.run_length", name, f"--length={length}"]
            cells += [f"{length:,}", subprocess.check_output(command, text=True).strip()]
        print("|", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    main()
