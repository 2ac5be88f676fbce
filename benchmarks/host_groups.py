"""Measure whole runs of a user's function in two host groups: ``python -m benchmarks.host_groups [N ...]``.

N agents on a grid that is 100 wide average 33 float64 for ten rounds. Each run has a process of its own, and
is measured from its start to its exit. The result is compared with a central computation.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from typing import TYPE_CHECKING, Any

import numpy as np

import vicinal
from benchmarks.process_tree import count_cpu_seconds, list_processes, read_memory_mib
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from collections.abc import Generator

NUMBERS = 33
ROUNDS = 10
WIDTH = 100
STEP = 0.2  # below 1 / 4, the inverse of the largest degree
# Reading the memory takes longer in a larger run, so it is read less often.
SAMPLE_SECONDS_PER_AGENT = 3e-5
MIN_SAMPLE_SECONDS = 0.25


def average(config: Any) -> Generator[Say, Any, float]:
    """Average with the neighbours, and return the first number."""
    x = np.sin(np.arange(NUMBERS) + config.private)
    for _ in range(ROUNDS):
        heard = yield Say(x)
        x = x + STEP * (sum(heard.broadcasts.values()) - len(heard.broadcasts) * x)
    return float(x[0])


def run_here(agents: int) -> None:
    """Run the agents, check their values, and print the CPU time of this process, which is the runner."""
    edges = [(i - 1, i) for i in range(agents) if i % WIDTH] + [(i - WIDTH, i) for i in range(WIDTH, agents)]
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            edges,
            average,
            private={i: i for i in range(agents)},
            hosts=2,
            overrides={"broker.connections": "group"},
            out=f"{folder}/run",
        )
    x = np.sin(np.arange(agents))
    left, right = np.transpose(edges)
    for _ in range(ROUNDS):
        flow = STEP * (x[right] - x[left])
        x = x + np.bincount(left, flow, agents) - np.bincount(right, flow, agents)
    assert np.allclose([result.values[i] for i in range(agents)], x, atol=1e-12)
    print(time.process_time())


def measure_run(agents: int) -> str:
    """Return the table's row for one run."""
    command = [sys.executable, "-m", "benchmarks.host_groups", "--here", str(agents)]
    environment = os.environ | {"OMP_NUM_THREADS": "1", "VICINAL_LOOP": "asyncio"}
    cpu_before = count_cpu_seconds()
    began = time.monotonic()
    peak_mib = 0.0
    sample_seconds = max(MIN_SAMPLE_SECONDS, SAMPLE_SECONDS_PER_AGENT * agents)
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as process:
        while process.returncode is None:
            peak_mib = max(peak_mib, read_memory_mib(list_processes(process.pid)))
            with contextlib.suppress(subprocess.TimeoutExpired):
                output, _ = process.communicate(timeout=sample_seconds)
    if process.returncode:
        raise SystemExit(f"the run of {agents:,} agents ended with code {process.returncode}")
    seconds = time.monotonic() - began
    cpu_seconds = count_cpu_seconds() - cpu_before
    return f"| {agents:,} | {seconds:.1f} | {cpu_seconds:.1f} | {float(output):.1f} | {peak_mib:,.0f} |"


def main() -> None:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("agents", nargs="*", type=int, metavar="N", default=[10_000, 100_000])
    parser.add_argument("--here", action="store_true", help="run once in this process, as for a profiler")
    chosen = parser.parse_args()
    if chosen.here:
        return run_here(chosen.agents[0])
    print("| agents | seconds | CPU s | of that, the runner | peak MiB |\n|---|---|---|---|---|")
    for agents in chosen.agents:
        print(measure_run(agents), flush=True)


if __name__ == "__main__":
    main()
