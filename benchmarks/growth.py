"""Measure how each mechanism's cost grows with the number of agents: ``python -m benchmarks.growth [JOB]``.

Each job runs in lockstep at its usual size and at ten times that size, in a process of its own. The CPU time
covers all of ``vicinal.run`` except the plot: loading, the pre-run check, the rounds, recording, judging and
saving. A small run of the same job comes first, so that imports are not counted. Memory is the peak resident
size of the process. The script also runs against earlier versions of the package.
"""

import argparse
import json
import os
import resource
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

import vicinal
from vicinal.mechanisms import Say

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

Arguments = dict[str, Any]
WARM_UP_AGENTS = 10
# The name of the baseline for ratio consensus: the same iteration as a loop over a SciPy sparse matrix.
SPARSE_LOOP = "sparse-loop"


@dataclass(frozen=True)
class Job:
    """A benchmark problem that can be built for any number of agents.

    Attributes:
        usual: the usual number of agents.
        arguments: returns the arguments of ``vicinal.run`` for a number of agents.
    """

    usual: int
    arguments: Callable[[int], Arguments]


def resize(scenario: str, *overrides: str, key: str = "topology.agents") -> Callable[[int], Arguments]:
    """Return a function that resizes a bundled scenario. In an override, ``{n}`` stands for the size."""
    return lambda n: {"source": scenario, "overrides": [f"{key}={n}", *(o.format(n=n) for o in overrides)]}


def draw_weights(n: int) -> dict[str, float]:
    """Return a reproducible number between 1 and 2 for each of n agents."""
    return {f"a{k:05d}": w for k, w in enumerate(np.random.default_rng(1).uniform(1, 2, n).tolist())}


def build_default(n: int) -> Arguments:
    """Build a scenario in which n agents on a binary tree share one good under the default mechanism."""
    rng = np.random.default_rng(1)
    utilities = {i: {"theta": -rng.uniform(0.3, 2), "sigma": rng.uniform(10, 20)} for i in range(n)}
    environment = {"capacities": [5.0 * n], "floor": "none"}
    return {"source": nx.full_rary_tree(2, n), "utilities": utilities, "environment": environment}


def build_link(mechanism: str, n: int) -> Arguments:
    """Build a scenario in which n flows share one link. Their agents communicate over a binary tree."""
    return {
        "source": nx.full_rary_tree(2, n),
        "utilities": {i: {"family": "log", "w": w} for i, w in enumerate(draw_weights(n).values())},
        "capacities": [float(n)],
        "agent": mechanism,
    }


def build_multicast(n: int) -> Arguments:
    """Build a multicast scenario with three streams and n receivers. The receivers are spread over the
    four leaf nodes of a backbone network.
    """
    leaves = ("w1", "w2", "e1", "e2")
    flows = {f"r{k:05d}": {"from": "studio", "to": leaves[k % 4], "group": f"g{k % 3}"} for k in range(n)}
    overrides = {"environment.flows": flows, "topology.links": "hub"}
    return {"source": "network-multicast-9", "overrides": overrides}


def build_households(scenario: str, n: int) -> Arguments:
    """Build a scenario in which n households share a power line. A tenth of them have the high valuation."""
    overrides: Arguments = {"topology.agents": n, "environment.counts": [n - n // 10, n // 10]}
    if scenario.startswith("fair"):
        overrides["mechanism.eps"] = 0.25 / n
    return {"source": scenario, "overrides": overrides}


def build_market(scenario: str, n: int) -> Arguments:
    """Build a market scenario with n agents, a third of which are suppliers."""
    overrides: Arguments = {"environment.consumers": n - n // 3, "environment.suppliers": n // 3}
    if "gossip" in scenario:
        overrides |= {"topology.agents": n, "mechanism": {"name": "proportional-gossip"}}
    return {"source": scenario, "overrides": overrides}


def build_paths(n: int) -> Arguments:
    """Build a market for paths in a network of four edges. Each edge has two suppliers, and the other
    agents are consumers.
    """
    edges, paths = ("ab", "bd", "ac", "cd"), ("ad", "ab", "cd")
    players: Arguments = {}
    for k, (agent, w) in enumerate(draw_weights(n).items()):
        if k < 2 * len(edges):
            players[agent] = {"edge": edges[k // 2], "cost": {"form": "quadratic", "slope": w}, "capacity": 1}
        else:
            valuation = {"form": "log", "weight": w, "scale": 1.0}
            players[agent] = {"source": paths[k % 3][0], "sink": paths[k % 3][1], "valuation": valuation}
    return {"source": "two-sided-network-15", "overrides": {"environment.players": players}}


def build_bandwidth(scenario: str, n: int) -> Arguments:
    """Build a scenario in which n agents share the bandwidth of 0.3 * n links."""
    return {
        "source": scenario,
        "overrides": {"environment.draw": {"agents": n, "links": max(8, 3 * n // 10)}},
    }


def build_matching(n: int) -> Arguments:
    """Build a scenario that matches one half of the agents with the other in 200 bidding rounds."""
    agents = list(draw_weights(n))
    topology = {"nodes": agents, "edges": [[agents[0], other] for other in agents[1:]]}
    overrides = {"topology": topology, "environment.side": agents[: n // 2], "mechanism.rounds": 200}
    return {"source": "apex-matching-9", "overrides": overrides}


def build_garage(n: int) -> Arguments:
    """Build a scenario in which n electric vehicles share one transformer to charge over three periods."""
    vehicles = {i: {"device": "vehicle", "energy": 5.0 * w, "power": 7.0} for i, w in draw_weights(n).items()}
    agents = list(vehicles)
    overrides = {
        "topology": {"nodes": agents, "edges": [[agents[(k - 1) // 2], agents[k]] for k in range(1, n)]},
        "environment.agents": vehicles,
        "environment.limits.transformer.upper": 3.0 * n,
    }
    return {"source": "convex-street-3", "overrides": overrides}


def average_ten_times(config: Any) -> Generator[Say, Any, float]:
    """Average with the neighbours for ten rounds, as a user's protocol function."""
    x = config.private
    for _ in range(10):
        heard = yield Say(x, record={"estimate": x})
        x = sum(heard.broadcasts.values(), x) / (1 + len(heard.broadcasts))
    return x


def build_own_protocol(n: int) -> Arguments:
    """Build a run of a user's function on a random graph in which each of n agents has four neighbours."""
    graph = nx.random_regular_graph(4, n, seed=1)
    return {"source": graph, "agent": average_ten_times, "private": {i: float(i) for i in graph}}


JOBS = {
    "default": Job(30, build_default),
    "private-goods": Job(30, resize("binary-tree-31", "environment.capacities=[{n}.0]")),
    "public-goods": Job(30, resize("public-tree-31")),
    "summary": Job(1000, resize("summary-tree-31", "environment.capacities=[{n}.0]")),
    "consensus": Job(30, resize("consensus-ratio-tree-31", 'mechanism={{name="consensus"}}')),
    "ratio": Job(30, resize("consensus-ratio-tree-31")),
    "ratio-unrecorded": Job(30, resize("consensus-ratio-tree-31", "record.every=0")),
    SPARSE_LOOP: Job(30, resize("consensus-ratio-tree-31")),
    "unicast": Job(20, partial(build_link, "unicast")),
    "multicast": Job(12, build_multicast),
    "linear": Job(20, partial(build_link, "linear")),
    "fair": Job(100, partial(build_households, "fair-grid-100")),
    "fair-bayesian": Job(100, partial(build_households, "fair-bayesian-100")),
    "clarke": Job(100, partial(build_households, "clarke-grid-100")),
    "peak-price": Job(100, partial(build_households, "peak-price-grid-100")),
    "apex-voting": Job(248, resize("apex-voting-31", "mechanism.rounds=100")),
    "apex-allocation": Job(20, resize("apex-allocation-20", "mechanism.rounds=200")),
    "apex-matching": Job(10, build_matching),
    "proportional": Job(150, partial(build_market, "two-sided-log-15")),
    "proportional-gossip": Job(12, partial(build_market, "two-sided-gossip-12")),
    "proportional-network": Job(15, build_paths),
    "trading-post": Job(100, partial(build_bandwidth, "trading-links-1000")),
    "maxmin": Job(100, partial(build_bandwidth, "maxmin-links-10")),
    "dynamic-game": Job(10, resize("contribution-ring-5")),
    "clearing": Job(20, build_garage),
    "own-protocol": Job(1000, build_own_protocol),
}


def run_job(name: str, agents: int) -> tuple[int, bool]:
    """Run a job once. Return its number of rounds and whether it passed its checks."""
    if name == SPARSE_LOOP:
        return run_sparse_loop(agents)
    arguments = JOBS[name].arguments(agents)
    overrides = arguments.get("overrides", {})
    if "record.every" not in str(overrides):  # thin at any size, so that a job's two sizes are comparable
        keyed = isinstance(overrides, dict)
        arguments["overrides"] = (
            {**overrides, "record.thin": True} if keyed else [*overrides, "record.thin=true"]
        )
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(**arguments, lockstep=True, plot=False, out=f"{folder}/run")
    return result.rounds, result.passed


def run_sparse_loop(agents: int) -> tuple[int, bool]:
    """Run ratio consensus centrally, with the graph, inputs and tolerance of the job ``ratio``."""
    from scipy import sparse

    from vicinal.topologies import load_scenario

    loaded = load_scenario(*JOBS[SPARSE_LOOP].arguments(agents).values())
    links = nx.to_scipy_sparse_array(loaded.graph, dtype=float) + sparse.eye_array(agents)
    shares = sparse.csr_array(links / links.sum(axis=0))
    inputs = np.array([loaded.private[i]["value"][0] for i in loaded.agents])
    numerators, denominators, rounds, tolerance = inputs, np.ones(agents), 0, 1e-9
    while np.ptp(estimates := numerators / denominators) > tolerance:
        numerators, denominators, rounds = shares @ numerators, shares @ denominators, rounds + 1
    return rounds, bool(np.abs(estimates - inputs.mean()).max() <= tolerance)


def measure_here(name: str, agents: int, seconds: int, gibibytes: int) -> dict[str, Any]:
    """Measure one job in this process, after limiting its CPU time and memory."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    resource.setrlimit(resource.RLIMIT_CPU, (seconds, seconds + 1))
    resource.setrlimit(resource.RLIMIT_DATA, (gibibytes << 30, gibibytes << 30))
    run_job(name, WARM_UP_AGENTS)
    began = time.process_time()
    rounds, passed = run_job(name, agents)
    cpu, peak = time.process_time() - began, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    mib = peak >> (20 if sys.platform == "darwin" else 10)
    return {"cpu": cpu, "mib": mib, "rounds": rounds, "passed": passed}


def measure(name: str, agents: int, seconds: int, gibibytes: int) -> list[str]:
    """Measure one job in a new process. Return the table cells for agents, CPU time, memory and rounds."""
    options = [f"--agents={agents}", f"--seconds={seconds}", f"--gib={gibibytes}", "--json"]
    # Use one BLAS thread, because idle BLAS threads busy-wait and would inflate the measured CPU time.
    command, env = (
        [sys.executable, "-P", __file__, name, *options],
        os.environ | {"OPENBLAS_NUM_THREADS": "1"},
    )
    child = subprocess.run(command, capture_output=True, text=True, env=env)
    if child.returncode == -signal.SIGXCPU:
        return [f"{agents:,}", f"over {seconds}", "", ""]
    if child.returncode:
        print(f"{name}, {agents} agents:", *child.stderr.splitlines()[-1:], file=sys.stderr)
        return [f"{agents:,}", "error", "", ""]
    found = json.loads(child.stdout)
    rounds = f"{found['rounds']:,}" + ("" if found["passed"] else ", failed a check")
    return [f"{agents:,}", f"{found['cpu']:.2f}", f"{found['mib']:,}", rounds]


def main() -> None:
    """Print a Markdown table with one row for each selected job."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"by default all of: {', '.join(JOBS)}")
    parser.add_argument("--agents", type=int, help="measure this size only")
    parser.add_argument("--seconds", type=int, default=60, help="the limit on the CPU time of one run")
    parser.add_argument("--gib", type=int, default=8, help="the limit on the memory of one run")
    parser.add_argument("--json", action="store_true", help="measure the first job in this process")
    chosen = parser.parse_args()
    if unknown := [name for name in chosen.jobs if name not in JOBS]:
        parser.error(f"no job {unknown[0]!r}; expected one of {', '.join(JOBS)}")
    names, limits = chosen.jobs or list(JOBS), (chosen.seconds, chosen.gib)
    if chosen.json:
        print(json.dumps(measure_here(names[0], chosen.agents or JOBS[names[0]].usual, *limits)))
        return
    columns = ["job", *["agents", "CPU s", "MiB", "rounds"] * (1 if chosen.agents else 2)]
    print(f"| {' | '.join(columns)} |\n|{'---|' * len(columns)}")
    for name in names:
        sizes = [chosen.agents] if chosen.agents else [JOBS[name].usual, 10 * JOBS[name].usual]
        cells = [cell for agents in sizes for cell in measure(name, agents, *limits)]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
