"""Measure what vicinal adds to a user's protocol function: ``python -m benchmarks.own_protocol``.

Agents on a ring track a gradient and record their estimates. The baseline steps the same generators in a bare
loop. Each figure is the least CPU time of interleaved runs, with the record and the costs, but no picture.
"""

import argparse
import tempfile
import time
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

import vicinal
from vicinal._base.system.blas_threads import limit_to_one_thread
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

RULES = {"rounds": 600, "step": 0.02}
BASELINE = "bare loop"
MODES: dict[str, dict[str, Any]] = {
    "lockstep": {"lockstep": True},
    "virtual time": {"virtual": True},
}


def track(config: Any) -> Generator[Say, Any, Any]:
    """Fit a straight line by gradient tracking."""
    row = np.array([config.private["t"], 1.0])

    def gradient(x: Any) -> Any:
        return (row @ x - config.private["y"]) * row

    x = np.zeros(2)
    tracker = gradient(x)
    for _ in range(config.rules["rounds"]):
        own = np.array([x, tracker])
        heard = yield Say(own, kind="track", record={"estimate": x})
        mixed = own + sum((theirs - own) / 3 for theirs in heard.broadcasts.values())
        new = mixed[0] - config.rules["step"] * tracker
        tracker = mixed[1] + gradient(new) - gradient(x)
        x = new
    return x


def make_points(graph: nx.Graph) -> dict[int, dict[str, float]]:
    """Return each node's private point."""
    return {node: {"t": float(np.sin(node)), "y": node / 17} for node in graph}


def run_bare_loop(graph: nx.Graph) -> Any:
    """Step the generators without copies, checks or a record, and return their values."""
    points = make_points(graph)
    agents = {node: track(SimpleNamespace(private=points[node], rules=RULES)) for node in graph}
    neighbours = {node: list(graph[node]) for node in graph}
    says = {node: next(agent) for node, agent in agents.items()}
    values: dict[int, Any] = {}
    while not values:
        heard = {node: {other: says[other].body for other in neighbours[node]} for node in graph}
        for node, agent in agents.items():
            try:
                says[node] = agent.send(SimpleNamespace(broadcasts=heard[node]))
            except StopIteration as stop:
                values[node] = stop.value
    return values


def run_vicinal(graph: nx.Graph, options: dict[str, Any]) -> Any:
    """Run, record and judge the protocol, and return the agents' values."""
    with tempfile.TemporaryDirectory() as folder:
        out = Path(folder) / "run"
        return vicinal.run(graph, track, private=make_points(graph), rules=RULES, out=out, **options).values


def main() -> None:
    """Print a Markdown table with one row for each mode."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=50)
    parser.add_argument("--repeats", type=int, default=3)
    arguments = parser.parse_args()
    graph = nx.cycle_graph(arguments.agents)
    jobs: dict[str, Callable[[], Any]] = {BASELINE: partial(run_bare_loop, graph)}
    jobs |= {mode: partial(run_vicinal, graph, options) for mode, options in MODES.items()}
    seconds = dict.fromkeys(jobs, float("inf"))
    values = {}
    with limit_to_one_thread():
        for _ in range(arguments.repeats):
            for name, job in jobs.items():
                began = time.process_time()
                values[name] = job()
                seconds[name] = min(seconds[name], time.process_time() - began)
    print(f"| {arguments.agents} agents | CPU s | ratio |\n|---|---|---|")
    for name in jobs:
        for node in graph:
            np.testing.assert_allclose(values[name][node], values[BASELINE][node], rtol=1e-9)
        print(f"| {name} | {seconds[name]:.2f} | {seconds[name] / seconds[BASELINE]:.1f} |")


if __name__ == "__main__":
    main()
