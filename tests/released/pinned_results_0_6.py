"""Compute the results that users of version 0.6.0 rely on: runs and sweeps of their own code with arrays as
inputs, and simulations with ``intercept``.

``10f8de35/results.json`` holds the output of this script under that release. Never write it again with a
later version.
"""

import contextlib
import json
import runpy
import sys
import tempfile
from pathlib import Path

import numpy as np

import vicinal
from tests.released.pinned_results import write_pinned_results
from tests.released.pinned_results_0_4 import EXPLORATION_COUNTS
from tests.released.pinned_results_0_5 import MODES, as_json_data
from vicinal.agents import Failure, Simulation, explore

RELEASE = Path(__file__).parent / "10f8de35"
GRAPH = [("a", "b"), ("b", "c"), ("b", "d"), ("c", "d")]

# name -> the overrides of a run or sweep with arrays
ARRAY_SETTINGS = {"plain": {}, "exact": {"synchrony.exact": True}}

# name -> the rules of `spread_maximum`, further arguments of `explore`
INTERCEPTIONS = {
    "repeated": ({"repeats": 1000}, {"steps": 20_000}),
    "once": ({"repeats": 3}, {}),
    "once-held": ({"repeats": 3}, {"hold": True, "without": ["loss", "crash", "pause"]}),
}


@contextlib.contextmanager
def open_array_problem():
    """Yield the arguments of a problem with arrays, in a temporary working folder."""
    sys.path.insert(0, str(RELEASE / "pinned"))
    try:
        from mixing_arrays import mix

        starts = {"a": [8, 0], "b": [1, -4], "c": [0, 2], "d": [3, 10]}
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            yield {
                "protocol": mix,
                "private": {
                    agent: {
                        "start": np.array(start, np.float32),
                        "labels": np.array([start, start], np.int16),
                    }
                    for agent, start in starts.items()
                },
                "rules": {"steps": np.array([0.25, 0.125]), "rounds": 150},
                "expected": np.array([3.0, 2.0]),
            }
    finally:
        sys.path.remove(str(RELEASE / "pinned"))


def compute_array_run(setting, mode):
    """Return the values and the hash of a run in one of ``MODES``."""
    with open_array_problem() as problem:
        overrides = ARRAY_SETTINGS[setting]
        result = vicinal.run(GRAPH, overrides=overrides, out="run", plot=False, **problem, **MODES[mode])
        return {
            "passed": result.passed,
            "values": as_json_data(result.values),
            "rounds_to_tolerance": result.numbers["rounds_to_tolerance"],
            "hash": json.loads(Path("run/meta.json").read_text())["hash"],
        }


def compute_array_sweep(setting):
    """Return the default folder, the identity and the rows of a sweep."""
    with open_array_problem() as problem:
        grid = {"mechanism.rules.rounds": [150, 160]}
        table = vicinal.sweep(GRAPH, grid, overrides=ARRAY_SETTINGS[setting], lockstep=True, **problem)
        (folder,) = Path("runs").iterdir()
        plan = json.loads((folder / "sweep.json").read_text())
    return {
        "folder": folder.name,
        "identity": {key: plan[key] for key in ("scenario", "text", "modules", "overrides", "mode")},
        "rows": {key: list(table[key]) for key in ("hash", "rounds", "rounds_to_tolerance")},
    }


def compute_interception(name):
    """Return the digests of three simulations of one of ``INTERCEPTIONS``, and the outcome of its search."""
    rules, search_options = INTERCEPTIONS[name]
    module = runpy.run_path(str(RELEASE / "pinned/udp_maximum.py"))
    agent = module["spread_maximum"]
    options = {"rules": rules, "duration": 6, "intercept": True}
    faults = {"loss": 0.2, "duplicate": 0.1}
    runs = [Simulation(GRAPH, agent, seed=seed, faults=faults, **options).run() for seed in range(3)]
    try:
        found = explore(
            GRAPH, agent, eventually=[module["agree"]], progress=False, **options, **search_options
        )
        outcome = {key: getattr(found, key) for key in EXPLORATION_COUNTS}
    except Failure as failure:
        outcome = {key: getattr(failure, key) for key in ("check", "seed", "faults", "digest")}
    return as_json_data({"digests": [run.digest for run in runs], "search": outcome})


if __name__ == "__main__":
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "array runs": {
                f"{setting} {mode}": compute_array_run(setting, mode)
                for setting in ARRAY_SETTINGS
                for mode in ("lockstep", "virtual", "processes")
            },
            "array sweeps": {setting: compute_array_sweep(setting) for setting in ARRAY_SETTINGS},
            "interceptions": {name: compute_interception(name) for name in INTERCEPTIONS},
        },
    )
