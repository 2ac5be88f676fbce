"""Compute the results that users of version 0.8.0 rely on: the numbers, notices and bytes of ordinary runs
and sweeps, the placement of agents on hosts, and simulations with ``intercept``.

``ccaf6640/results.json`` holds the output of this script under that release. Never write it again with a
later version.
"""

import contextlib
import json
import runpy
import sys
import tempfile
from pathlib import Path

import networkx as nx
import numpy as np

import vicinal
from tests.released.pinned_results import write_pinned_results
from tests.released.pinned_results_0_6 import GRAPH
from vicinal.agents import Simulation
from vicinal.runner._launch.hosts.host_processes import assign_agents_to_hosts

RELEASE = Path(__file__).parent / "ccaf6640"

# name -> further arguments of `run`
RUN_MODES = {
    "lockstep": {"lockstep": True},
    "exact": {"lockstep": True, "overrides": {"synchrony.exact": True}},
    "virtual": {"virtual": True},
    "hosts": {"hosts": 2},
    "shared": {"hosts": 2, "overrides": {"broker.connections": "host"}},
    "processes": {},
}
MODES_WITH_PROCESSES = ("hosts", "shared", "processes")
PROGRAMS = ("average", "poll", "star-9", "consensus-ratio-tree-31")
SWEEP_MODES = {"lockstep": {"lockstep": True}, "virtual": {}, "curves": {"curves": True}}

# name -> the faults of a simulation
TCP_FAULTS = {"none": {}, "lossy": {"loss": 0.2, "latency": 0.01}, "short-reads": {"short_reads": 0.5}}

PLACED_GRAPHS = {
    "grid": lambda: nx.grid_2d_graph(5, 6),
    "tree": lambda: nx.balanced_tree(2, 4),
    "wheel": lambda: nx.wheel_graph(11),
    "islands": lambda: nx.disjoint_union(nx.cycle_graph(7), nx.path_graph(6)),
}


@contextlib.contextmanager
def open_problem(program):
    """Yield the scenario and the further arguments of one of ``PROGRAMS``, in a temporary working folder."""
    sys.path.insert(0, str(RELEASE / "pinned"))
    try:
        from ordinary import average, poll

        private = {"a": 8.0, "b": 1.0, "c": 0.0, "d": 3.0}
        problems = {
            "average": {"protocol": average, "rules": {"rounds": 60, "step": 0.25}, "expected": 3.0},
            "poll": {"protocol": poll},
        }
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            yield (GRAPH, {"private": private, **problems[program]}) if program in problems else (program, {})
    finally:
        sys.path.remove(str(RELEASE / "pinned"))


def as_plain_data(value):
    return json.loads(json.dumps(value, default=np.ndarray.tolist))


def compute_ordinary_run(program, mode):
    """Return the numbers, the notices and the counts of one of ``PROGRAMS`` in one of ``RUN_MODES``."""
    notices = []
    with open_problem(program) as (scenario, problem):
        result = vicinal.run(scenario, plot=False, warn=notices.append, **problem, **RUN_MODES[mode])
    found = {"passed": result.passed, "notices": notices, "numbers": dict(result.numbers)}
    if mode in MODES_WITH_PROCESSES:
        found["numbers"].pop("seconds_to_tolerance", None)
    found["counts"] = {key: getattr(result, key) for key in ("rounds", "messages", "bytes", "published")}
    return as_plain_data(found)


def compute_ordinary_sweep(mode):
    """Return the default folder and the columns of a sweep, without the values of those in seconds."""
    with open_problem("average") as (scenario, problem):
        grid = {"mechanism.rules.step": [0.25, 0.3]}
        table = vicinal.sweep(scenario, grid, jobs=1, sent=True, **problem, **SWEEP_MODES[mode])
        (folder,) = Path("runs").iterdir()
    columns = {key: None if "seconds" in key else list(table[key]) for key in table}
    return as_plain_data({"folder": folder.name, "columns": columns})


def compute_placement(name):
    """Return the agents of each host, for two and for three hosts."""
    graph = nx.relabel_nodes(nx.convert_node_labels_to_integers(PLACED_GRAPHS[name]()), str).to_directed()
    return [assign_agents_to_hosts(sorted(graph), count, graph) for count in (2, 3)]


def compute_tcp_digests(faults):
    agent = runpy.run_path(str(RELEASE / "pinned/ordinary.py"))["reuse_connection"]
    options = {"faults": TCP_FAULTS[faults], "duration": 3, "intercept": True}
    return [Simulation([("client", "server")], agent, seed=seed, **options).run().digest for seed in range(3)]


if __name__ == "__main__":
    runs = {
        f"{program} {mode}": compute_ordinary_run(program, mode)
        for program in PROGRAMS
        for mode in RUN_MODES
        if program in ("average", "poll") or mode in ("lockstep", "virtual", "shared")
    }
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "ordinary runs": runs,
            "ordinary sweeps": {mode: compute_ordinary_sweep(mode) for mode in SWEEP_MODES},
            "placements": {name: compute_placement(name) for name in PLACED_GRAPHS},
            "tcp digests": {faults: compute_tcp_digests(faults) for faults in TCP_FAULTS},
        },
    )
