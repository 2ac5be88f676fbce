"""Measure the network mechanisms in lockstep beside CVXPY: ``python -m benchmarks.network_flows [JOB ...]``.

Each job runs at its usual size and at ten times that size. The two solvers take turns. Each turn has a
process of its own, in which a small problem comes first, so that imports are not counted. The table has the
least CPU time, and the least peak resident size of the process. The exit code is 1 if the allocations differ.
"""

import argparse
import itertools
import math
import multiprocessing
import os
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import networkx as nx
import numpy as np

import vicinal

WARM_UP_AGENTS = 8
# CVXPY needs only milliseconds, so it solves the problem this often in each turn.
CENTRAL_SOLVES = 5
# The allocations may differ by this fraction of the largest amount.
TOLERANCE = 1e-3

Allocation = dict[str, float]


@dataclass(frozen=True)
class Problem:
    """Agents with the utilities w log(1 + x), who load each of their links with their whole amount.

    Attributes:
        links: each link's capacity and users.
        weights: each agent's w.
        groups: the receivers of each multicast stream.
    """

    mechanism: str
    links: dict[str, tuple[float, list[str]]]
    weights: dict[str, float]
    groups: dict[str, list[str]] = field(default_factory=dict)


@dataclass(frozen=True)
class Measurement:
    """The CPU seconds, the peak memory and the answer of one turn."""

    seconds: float
    mib: int
    allocation: Allocation


def draw_numbers(names: list[str], rng: np.random.Generator) -> dict[str, float]:
    """Return a number between 0.1 and 10 for each name."""
    return dict(zip(names, (10 ** rng.uniform(-1, 1, len(names))).tolist(), strict=True))


def draw_links(paths: dict[str, list[int]], rng: np.random.Generator) -> dict[str, tuple[float, list[str]]]:
    """Return a capacity and the users for each edge that some path uses."""
    users: dict[str, list[str]] = {}
    for agent, path in paths.items():
        for edge in itertools.pairwise(path):
            users.setdefault(f"l{min(edge)}-{max(edge)}", []).append(agent)
    return {name: (capacity, users[name]) for name, capacity in draw_numbers(sorted(users), rng).items()}


def route_flows(flows: int) -> Problem:
    """Return flows between random nodes of a grid of 3 by 4 nodes."""
    rng = np.random.default_rng(3)
    grid = nx.convert_node_labels_to_integers(nx.grid_2d_graph(3, 4))
    paths = {
        f"f{i}": nx.shortest_path(grid, *rng.choice(12, 2, replace=False).tolist()) for i in range(flows)
    }
    return Problem("unicast", draw_links(paths, rng), draw_numbers(list(paths), np.random.default_rng(4)))


def route_streams(receivers: int) -> Problem:
    """Return streams from the root of a binary tree, each to four of its eight leaves."""
    rng = np.random.default_rng(1)
    tree = nx.balanced_tree(2, 3)
    paths = {}
    groups = {}
    for k in range(receivers // 4):
        leaves = rng.choice(range(7, 15), 4, replace=False).tolist()
        branches = {f"s{k}r{leaf}": nx.shortest_path(tree, 0, leaf) for leaf in leaves}
        paths.update(branches)
        groups[f"s{k}"] = list(branches)
    return Problem("multicast", draw_links(paths, rng), draw_numbers(list(paths), rng), groups)


def build_feeder(loads: int) -> Problem:
    """Return loads on a radial feeder, which is a binary tree with a limit on each line."""
    tree = nx.bfs_tree(nx.full_rary_tree(2, loads + 1), 0)
    links = {}
    for k in range(1, loads + 1):
        below = [f"n{j}" for j in (k, *sorted(nx.descendants(tree, k)))]
        links[f"line{k}"] = (2.0 * len(below) ** 0.7, below)
    names = [f"n{k}" for k in range(1, loads + 1)]
    return Problem("linear", links, draw_numbers(names, np.random.default_rng(2)))


JOBS = {"unicast": (route_flows, 100), "multicast": (route_streams, 20), "linear": (build_feeder, 30)}


def run_agents(problem: Problem) -> Allocation:
    """Run and save a problem with default settings and utilities that are functions. The run must pass."""
    links = {
        name: {"capacity": capacity, "coefficients": dict.fromkeys(users, 1.0)}
        for name, (capacity, users) in problem.links.items()
    }
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            {"topology": {"links": "hub"}},
            problem.mechanism,
            utilities={i: lambda x, w=w: w * math.log(1 + x) for i, w in problem.weights.items()},
            environment={"links": links, "groups": problem.groups},
            overrides={"notices.ignore": ["mechanism-caveat"]},  # only the amounts are compared, not prices
            lockstep=True,
            plot=False,
            out=f"{folder}/run",
        )
    if not result.passed:
        raise RuntimeError(result.verdict)
    return {i: result.allocation[i][0] for i in problem.weights}


def solve_centrally(problem: Problem) -> Allocation:
    """Build the central problem in CVXPY, and solve it with Clarabel."""
    import cvxpy as cp  # here, so that it does not count towards the agents' memory

    agents = list(problem.weights)
    position = {i: k for k, i in enumerate(agents)}
    shares = np.zeros((len(problem.links), len(agents)))
    for row, (capacity, users) in zip(shares, problem.links.values(), strict=True):
        row[[position[i] for i in users]] = 1.0 / capacity
    x = cp.Variable(len(agents), nonneg=True)
    if problem.groups:
        streams = [[position[i] for i in members] for members in problem.groups.values()]
        load = sum(cp.max(shares[:, stream] @ cp.diag(x[stream]), axis=1) for stream in streams)
    else:
        load = shares @ x
    welfare = np.array(list(problem.weights.values())) @ cp.log1p(x)
    cp.Problem(cp.Maximize(welfare), [load <= 1]).solve(cp.CLARABEL)
    return dict(zip(agents, np.asarray(x.value).tolist(), strict=True))


def measure_here(solve: Callable[[Problem], Allocation], job: str, agents: int, solves: int) -> Measurement:
    """Solve a job's problem in this process, and return the least CPU time of that many solves."""
    build, _ = JOBS[job]
    solve(build(WARM_UP_AGENTS))
    problem = build(agents)
    seconds = math.inf
    for _ in range(solves):
        began = time.process_time()
        allocation = solve(problem)
        seconds = min(seconds, time.process_time() - began)
    peak_kib = int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    return Measurement(seconds, peak_kib // 1024, allocation)


def measure(solve: Callable[[Problem], Allocation], job: str, agents: int, solves: int) -> Measurement:
    """Return ``measure_here`` of a new process."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        return process.submit(measure_here, solve, job, agents, solves).result()


def compare(job: str, agents: int, turns: int) -> bool:
    """Print a row of the table, and return whether both solvers agree."""
    ours, central = [], []
    for _ in range(turns):
        ours.append(measure(run_agents, job, agents, 1))
        central.append(measure(solve_centrally, job, agents, CENTRAL_SOLVES))
    seconds, central_seconds = (min(turn.seconds for turn in side) for side in (ours, central))
    mib, central_mib = (min(turn.mib for turn in side) for side in (ours, central))
    expected = central[0].allocation
    error = max(abs(ours[0].allocation[i] - x) for i, x in expected.items()) / max(expected.values())
    print(
        f"| {job} | {agents:,} | {seconds:.2f} | {mib} | {central_seconds:.4f} | {central_mib} "
        f"| {seconds / central_seconds:,.0f} | {error:.0e} |",
        flush=True,
    )
    return error <= TOLERANCE


def main() -> int:
    """Run the selected jobs, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    parser.add_argument("--repeats", type=int, default=3, help="the number of turns")
    chosen = parser.parse_args()
    if unknown := [job for job in chosen.jobs if job not in JOBS]:
        parser.error(f"no job {unknown[0]!r}; expected one of {', '.join(JOBS)}")
    os.environ["OPENBLAS_NUM_THREADS"] = "1"  # idle BLAS threads busy-wait, which would count as CPU time
    print("| job | agents | CPU s | MiB | CVXPY, CPU s | CVXPY, MiB | the agents' multiple | difference |")
    print("|---" + "|--:" * 7 + "|")
    agreements = [
        compare(job, scale * JOBS[job][1], chosen.repeats) for job in chosen.jobs or JOBS for scale in (1, 10)
    ]
    return int(not all(agreements))


if __name__ == "__main__":
    sys.exit(main())
