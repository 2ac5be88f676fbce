"""Measure the manual's programs in lockstep beside plain networkx loops: ``python -m benchmarks.textbook``.

Each row has a fresh process, in which a small run does the imports first. vicinal and the plain loop then
take turns, and must give the same values.
"""

import argparse
import contextlib
import math
import random
import resource
import statistics
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Any

import networkx as nx

import vicinal
from benchmarks import textbook_programs as programs
from vicinal._base.system.blas_threads import limit_to_one_thread

if TYPE_CHECKING:
    from collections.abc import Callable

PROGRAMS = ("Bellman-Ford", "echo wave", "`average`, `plot=True`", "`average`")
COLUMNS = ("program", "agents", "rounds", "plain loop, ms", "lockstep, ms", "ratio", "MiB before", "peak MiB")
DEGREE = 6
TURN_SECONDS = 0.1  # shorter jobs are repeated within a turn


def prepare_jobs(program: str, agents: int) -> tuple[Callable[[], Any], Callable[[], programs.Values]]:
    """Return a function that runs vicinal, and one that runs the plain loop."""
    graph = nx.random_regular_graph(DEGREE, agents, seed=1)
    draw = random.Random(1)
    run: Callable[..., Any] = partial(vicinal.run, graph, lockstep=True)
    if program == "Bellman-Ford":
        nx.set_edge_attributes(graph, {edge: draw.uniform(1, 10) for edge in graph.edges}, "weight")
        return partial(run, programs.shortest), partial(programs.plain_shortest, graph)
    if program == "echo wave":
        return partial(run, programs.echo, rules={"root": 0}), partial(programs.plain_echo, graph)
    numbers = {i: draw.uniform(0, 10) for i in graph}
    mean = statistics.fmean(numbers.values())
    return (
        partial(run, programs.average, private=numbers, expected=mean, plot="plot" in program),
        partial(programs.plain_average, graph, numbers, mean),
    )


def take_turn(job: Callable[[], Any], times: list[float]) -> Any:
    """Return a job's result, and append its CPU seconds to ``times``."""
    began = time.process_time()
    calls = 0
    while True:
        result = job()
        calls += 1
        elapsed = time.process_time() - began
        if elapsed >= TURN_SECONDS:
            times.append(elapsed / calls)
            return result


def read_peak_mib() -> float:
    """Return the most memory that this process has had."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def measure_row(program: str, agents: int, seconds: float) -> list[float]:
    """Return the figures of a row, after vicinal has run for at least ``seconds``."""
    warm_up, _ = prepare_jobs(program, DEGREE + 1)
    run, plain = prepare_jobs(program, agents)
    run_times: list[float] = []
    plain_times: list[float] = []
    peaks = []
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), limit_to_one_thread():
        warm_up()
        answer = take_turn(plain, plain_times)
        mib_before = read_peak_mib()
        while sum(run_times) <= seconds:
            result = take_turn(run, run_times)
            peaks.append(read_peak_mib())
            take_turn(plain, plain_times)
        values = result.values
        assert all(math.isclose(values[i], answer[i]) for i in answer), f"{program}: the values differ"
    run_ms = 1000 * statistics.fmean(run_times)
    plain_ms = 1000 * statistics.fmean(plain_times)
    return [agents, result.rounds, plain_ms, run_ms, run_ms / plain_ms, mib_before, peaks[0]]


def main() -> None:
    """Print a Markdown table with one row for each program and size."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="+", default=[200, 2000])
    parser.add_argument("--seconds", type=float, default=2.0, help="the least CPU time of vicinal in a row")
    chosen = parser.parse_args()
    print("|", " | ".join(COLUMNS), "|\n" + "|---" * len(COLUMNS) + "|")
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        for program in PROGRAMS:
            for agents in chosen.agents:
                figures = pool.submit(measure_row, program, agents, chosen.seconds).result()
                cells = [f"{x:.2g}" if x < 10 else f"{x:,.0f}" for x in figures]
                print("|", " | ".join([program, *cells]), "|", flush=True)


if __name__ == "__main__":
    main()
