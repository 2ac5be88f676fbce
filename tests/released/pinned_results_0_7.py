"""Compute the results that users of version 0.7.0 rely on: the convergence of agents that record alike, the
verdicts on complete runs, and simulations over TCP.

``7dbc8e6f/results.json`` holds the output of this script under that release. Never write it again with a
later version.
"""

import contextlib
import io
import json
import runpy
import sys
import tempfile
from pathlib import Path

import numpy as np

import vicinal
from tests.released.pinned_results import write_pinned_results
from tests.released.pinned_results_0_4 import EXPLORATION_COUNTS
from tests.released.pinned_results_0_5 import as_json_data
from tests.released.pinned_results_0_6 import GRAPH
from vicinal._cli.entry_point import main
from vicinal.agents import Failure, Simulation, explore
from vicinal.topologies import load_scenario
from vicinal.topologies.catalog import bundled

RELEASE = Path(__file__).parent / "7dbc8e6f"
MAX_JUDGED_AGENTS = 20

# name -> the length of the estimates (0 for a number), further arguments of `run` and `sweep`
RECORDINGS = {
    "number": (0, {"lockstep": True}),
    "vector": (3, {"lockstep": True}),
    "long": (1001, {"lockstep": True, "keep_arrays": True}),
    "thinned": (3, {"lockstep": True, "overrides": {"record.every": 7}}),
    "lossy": (3, {"virtual": True, "overrides": {"faults.loss": 0.2, "faults.latency": 0.01}}),
}

# name -> the rules of `ask_server`, further arguments of `explore`
TCP_SEARCHES = {
    "retrying": ({"attempts": 1000}, {"steps": 5000}),
    "once": ({"attempts": 1}, {}),
    "once-held": ({"attempts": 1}, {"hold": True, "without": ["loss", "crash"], "steps": 5000}),
}


def compute_convergence(name):
    """Return the numbers of a run with one of ``RECORDINGS``, and the curves of its sweep."""
    length, options = RECORDINGS[name]
    sys.path.insert(0, str(RELEASE / "pinned"))
    try:
        from alike_estimates import average, make_estimate

        problem = {
            "protocol": average,
            "private": {"a": 8.0, "b": 1.0, "c": 0.0, "d": 3.0},
            "rules": {"length": length},
            "expected": make_estimate(3.0, length),
            **options,
        }
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            result = vicinal.run(GRAPH, plot=False, **problem)
            problem.pop("virtual", None)
            table = vicinal.sweep(GRAPH, {}, curves=True, jobs=1, **problem)
    finally:
        sys.path.remove(str(RELEASE / "pinned"))
    numbers = {key: value for key, value in result.numbers.items() if key not in ("values", "expected")}
    curves = {key: table[key][0] for key in table if key.startswith(("curve.", "recorded."))}
    return json.loads(json.dumps({"numbers": numbers, "curves": curves}, default=np.ndarray.tolist))


def compute_verdicts(scenario):
    """Return the checks and the keys of the numbers of a bundled scenario, and what ``check`` says of it."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        in_rounds = load_scenario(scenario).spec.synchrony.mode == "rounds"
        mode = "lockstep" if in_rounds else "virtual"
        result = vicinal.run(scenario, **{mode: True}, plot=False, out="run", warn=lambda text: None)
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            code = main(["check", "run", "--json"])
    return {
        "passed": result.passed,
        "numbers": sorted(result.numbers),
        "run": [f"{check['name']}: {check['verdict']}" for check in result.as_dict()["laws"]],
        "check": [f"{line['name']}: {line['verdict']}" for line in json.loads(printed.getvalue())["lines"]],
        "exit code of check": code,
    }


def compute_tcp_search(name):
    """Return the digests of three simulations of one of ``TCP_SEARCHES``, and the outcome of its search."""
    rules, search_options = TCP_SEARCHES[name]
    module = runpy.run_path(str(RELEASE / "pinned/tcp_echo.py"))
    graph = [("client", "server")]
    agent = module["ask_server"]
    options = {"rules": rules, "duration": 12, "intercept": True}
    runs = [Simulation(graph, agent, seed=seed, faults={"loss": 0.2}, **options).run() for seed in range(3)]
    try:
        checks = {"eventually": [module["was_answered"]], "spare": ["client"]}
        found = explore(graph, agent, progress=False, **checks, **options, **search_options)
        outcome = {key: getattr(found, key) for key in EXPLORATION_COUNTS}
    except Failure as failure:
        outcome = {key: getattr(failure, key) for key in ("check", "seed", "faults", "digest")}
    return as_json_data({"digests": [run.digest for run in runs], "search": outcome})


def list_complete_scenarios():
    """Return the names of the small bundled scenarios without faults."""
    scenarios = {name: load_scenario(name) for name, _, _ in bundled()}
    return [
        name
        for name, scenario in scenarios.items()
        if scenario.spec.faults is None and len(scenario.graph) <= MAX_JUDGED_AGENTS
    ]


if __name__ == "__main__":
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "convergence": {name: compute_convergence(name) for name in RECORDINGS},
            "verdicts": {name: compute_verdicts(name) for name in list_complete_scenarios()},
            "tcp searches": {name: compute_tcp_search(name) for name in TCP_SEARCHES},
        },
    )
