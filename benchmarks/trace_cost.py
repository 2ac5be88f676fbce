"""Measure the CPU time of runs without and with a trace, and of saving the traced page.

Each run has a process of its own. Its time includes the agents, the broker and the recorder, but not the
caller's imports. The variants run at the same time, so that a machine whose speed varies affects them alike.
Each figure is the least of its repetitions.
"""

from __future__ import annotations

import argparse
import json
import logging
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

import vicinal

if TYPE_CHECKING:
    from vicinal.agents import Node
    from vicinal.mechanisms import AgentConfig, Protocol

AGENTS = 5
ALL_ENTRIES = 10**7  # so that the limit ends no trace early
# The function, the mode and the number of messages.
CASES = [
    ("average_in_rounds", "processes", 10_000),
    ("average_in_rounds", "processes", 100_000),
    ("average_freely", "processes", 10_000),
    ("average_freely", "processes", 100_000),
    ("average_in_rounds", "lockstep", 100_000),
    ("average_freely", "virtual", 100_000),
]


def average_in_rounds(config: AgentConfig) -> Protocol:
    """Broadcast a word, a counter and a number in each round, and compute next to nothing."""
    value = float(config.agent)
    for step in range(config.rules["steps"]):
        heard = yield vicinal.Say(("value", step, value))
        value = (value + sum(body[2] for body in heard.broadcasts.values())) / 3


async def average_freely(node: Node) -> None:
    """Do the same as an async agent, whose state changes with each broadcast."""
    value = float(node.id)
    for step in range(node.rules["steps"]):
        node.state["step"] = step
        node.broadcast(("value", step, value))
        value = (value + (await node.receive()).body[2] + (await node.receive()).body[2]) / 3


def read_cpu_seconds() -> float:
    """Return the CPU time of this process and of those that it has waited for."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def measure_here(function: str, mode: str, messages: int, trace: int) -> dict[str, float]:
    """Run one case in the current folder. With a trace, also read it and save its page."""
    from vicinal.runner.api import run

    logging.disable()
    steps = messages // (2 * AGENTS)
    mechanism = {
        "name": "protocol",
        "function": f"trace_cost:{function}",
        "native": True,
        "rules": {"steps": steps},
    }
    if function == "average_freely":
        mechanism |= {"name": "async", "duration": 300}
    options: dict[str, Any] = {} if mode == "processes" else {mode: True}
    if trace:
        options["trace"] = trace
    ring = [(k, (k + 1) % AGENTS) for k in range(AGENTS)]
    start = read_cpu_seconds()
    result = run(ring, mechanism=mechanism, plot=False, out="run", **options)
    figures = {"run": read_cpu_seconds() - start}
    if trace:
        start = read_cpu_seconds()
        result.save_page("page.html")
        figures |= {"save": read_cpu_seconds() - start, "megabytes": Path("page.html").stat().st_size / 1e6}
        if (rows := len(result.to_frame("pyarrow", of="messages"))) != messages:
            raise RuntimeError(f"the trace has {rows} of {messages} messages")
    return figures


def measure(python: str, case: tuple[str, str, int], trace: int) -> dict[str, float]:
    """Run one case outside the checkout, so that ``python`` imports its own version of vicinal."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(__file__, folder)
        code = f"import json, trace_cost; print(json.dumps(trace_cost.measure_here(*{case}, {trace})))"
        environment = {**os.environ, "PYTHONPATH": folder}
        return dict(json.loads(subprocess.check_output([python, "-c", code], cwd=folder, env=environment)))


def main() -> None:
    """Print a row for each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the numbers of messages")
    parser.add_argument(
        "--before", metavar="PYTHON", help="a Python with another version, to run untraced too"
    )
    arguments = parser.parse_args()
    print("| agents | mode | messages | before | untraced | traced | ratio | saving the page |")
    print("|---|---|--:|--:|--:|--:|--:|--:|")
    for function, mode, usual in CASES:
        messages = round(usual * arguments.scale / (2 * AGENTS)) * 2 * AGENTS
        case = (function, mode, messages)
        before, plain, traced = [], [], []
        for _ in range(arguments.repeats):
            with ThreadPoolExecutor(2) as pool:
                without_trace = pool.submit(measure, sys.executable, case, 0)
                with_trace = pool.submit(measure, sys.executable, case, ALL_ENTRIES)
                if arguments.before:
                    before.append(measure(arguments.before, case, 0)["run"])
            plain.append(without_trace.result()["run"])
            traced.append(with_trace.result())
        best = {name: min(figures[name] for figures in traced) for name in traced[0]}
        cells = [
            "async" if function == "average_freely" else "in rounds",
            mode,
            f"{messages:,}",
            f"{min(before):.2f} s" if before else "",
            f"{min(plain):.2f} s",
            f"{best['run']:.2f} s",
            f"{best['run'] / min(plain):.2f}",
            f"{best['save']:.1f} s, {best['megabytes']:.1f} MB",
        ]
        print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
