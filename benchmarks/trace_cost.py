"""Measure the CPU time of runs without and with a trace, and of saving the traced page.

Each run has a process of its own. Its time includes the agents, the broker and the recorder, but not the
caller's imports. The variants take turns, and each figure is the median of its repetitions.
"""

import argparse
import json
import logging
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median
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
    mechanism: dict[str, Any] = {"agent": f"trace_cost:{function}", "rules": {"steps": steps}}
    if function == "average_freely":
        mechanism["duration"] = 300
    options: dict[str, Any] = {} if mode == "processes" else {mode: True}
    if trace:
        options["trace"] = trace
    ring = [(k, (k + 1) % AGENTS) for k in range(AGENTS)]
    start = read_cpu_seconds()
    result = run(ring, mechanism, out="run", **options)
    figures = {"run": read_cpu_seconds() - start}
    if trace:
        start = read_cpu_seconds()
        result.save_page("page.html")
        figures |= {"save": read_cpu_seconds() - start, "megabytes": Path("page.html").stat().st_size / 1e6}
        if (rows := len(result.to_frame("pyarrow", of="messages"))) != messages:
            raise RuntimeError(f"the trace has {rows} of {messages} messages")
    return figures


def measure(case: tuple[str, str, int], trace: int) -> dict[str, float]:
    """Run one case in a new process and an empty folder."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(__file__, folder)
        code = f"import json, trace_cost; print(json.dumps(trace_cost.measure_here(*{case}, {trace})))"
        environment = {**os.environ, "PYTHONPATH": folder}
        output = subprocess.check_output([sys.executable, "-c", code], cwd=folder, env=environment)
    return dict(json.loads(output))


def main() -> None:
    """Print a row for each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the numbers of messages")
    arguments = parser.parse_args()
    print("| agents | mode | messages | untraced | traced | ratio | saving the page |")
    print("|---|---|--:|--:|--:|--:|--:|")
    for function, mode, usual in CASES:
        messages = round(usual * arguments.scale / (2 * AGENTS)) * 2 * AGENTS
        case = (function, mode, messages)
        pairs = [(measure(case, 0), measure(case, ALL_ENTRIES)) for _ in range(arguments.repeats)]
        plain_runs, traced_runs = zip(*pairs, strict=True)
        plain_seconds = median(run["run"] for run in plain_runs)
        traced = {name: median(run[name] for run in traced_runs) for name in traced_runs[0]}
        cells = [
            "async" if function == "average_freely" else "in rounds",
            mode,
            f"{messages:,}",
            f"{plain_seconds:.2f} s",
            f"{traced['run']:.2f} s",
            f"{traced['run'] / plain_seconds:.2f}",
            f"{traced['save']:.1f} s, {traced['megabytes']:.1f} MB",
        ]
        print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
