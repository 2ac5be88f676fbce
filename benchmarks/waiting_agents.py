"""Measure async agents in processes that wait for their store, or for nothing:
``python -m benchmarks.waiting_agents [--other PYTHON] [--agents N]``.

Raft is the manual's example, with three servers and two clients that never pause. The idle agents record one
number and sleep, and measure the CPU time and the wake-ups of their own processes. ``--other`` names the
Python of another installation, which takes turns with this one.
"""

import argparse
import asyncio
import json
import logging
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

RAFT = Path(__file__).parent.parent / "docs" / "examples" / "agents" / "raft.toml"
RAFT_SECONDS = 4
SETTLING_SECONDS = 2
IDLE_SECONDS = 4


async def idle(node):
    """Return the id of the process, and its CPU seconds and wake-ups in each second."""
    node.record(level=1.0)
    await asyncio.sleep(SETTLING_SECONDS)
    before, began = resource.getrusage(resource.RUSAGE_SELF), time.monotonic()
    await asyncio.sleep(IDLE_SECONDS)
    after, seconds = resource.getrusage(resource.RUSAGE_SELF), time.monotonic() - began
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    await asyncio.sleep(SETTLING_SECONDS)  # the others in this process may still be measuring
    return os.getpid(), cpu / seconds, (after.ru_nvcsw - before.ru_nvcsw) / seconds


def measure_idle(agents: int, hosts: int) -> dict[str, float]:
    import vicinal

    ring = [(k, (k + 1) % agents) for k in range(agents)]
    values = vicinal.run(ring, idle, duration=120, hosts=hosts, out="run").values
    processes = {pid: (cpu, wake_ups) for pid, cpu, wake_ups in values.values()}
    assert len(processes) == hosts
    return {
        "CPU ms a second": 1000 * sum(cpu for cpu, _ in processes.values()),
        "wake-ups of a process a second": statistics.mean(count for _, count in processes.values()),
    }


def measure_raft() -> dict[str, float]:
    import vicinal

    overrides = {"mechanism.duration": RAFT_SECONDS, "mechanism.rules.client_pause": 0}
    result = vicinal.run(RAFT, overrides=overrides, out="run")
    assert result.passed  # the history is linearizable
    completed = sum(result.states[client]["completed"] for client in ("client_a", "client_b"))
    return {"operations a second": completed / RAFT_SECONDS}


def measure_in(python: str, job: list[int]) -> dict[str, float]:
    """Run one job in a new process and folder. An empty job is Raft."""
    with tempfile.TemporaryDirectory() as folder:
        command = [python, "-P", os.path.abspath(__file__), "--job", json.dumps(job)]
        done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, check=True, timeout=900)
    return json.loads(done.stdout)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--other", metavar="PYTHON")
    parser.add_argument("--agents", type=int, default=200)
    parser.add_argument("--job", type=json.loads, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.job is not None:
        logging.disable()
        print(json.dumps(measure_idle(*options.job) if options.job else measure_raft()))
        return
    pythons = {"this": sys.executable} | ({"other": options.other} if options.other else {})
    agents = options.agents
    jobs = [
        ("Raft", [], 3),
        (f"{agents:,} idle agents, a process each", [agents, agents], 1),
        (f"{agents:,} idle agents in two processes", [agents, 2], 1),
        (f"{10 * agents:,} idle agents in two processes", [10 * agents, 2], 1),
    ]
    print(f"| job | figure | {' | '.join(pythons)} |\n|---|---|{'--:|' * len(pythons)}")
    for title, job, repeats in jobs:
        turns = [[measure_in(python, job) for python in pythons.values()] for _ in range(repeats)]
        for figure in turns[0][0]:
            medians = [statistics.median(x[figure] for x in side) for side in zip(*turns, strict=True)]
            print(f"| {title} | {figure} | {' | '.join(f'{x:,.0f}' for x in medians)} |", flush=True)


if __name__ == "__main__":
    main()
