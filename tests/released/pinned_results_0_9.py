"""Compute the results that users of version 0.9.0 rely on: the values, numbers, hashes and counts of ordinary
runs and sweeps in each mode, and the digests of simulations with ``mqtt_broker``.

``fc5f69a4/results.json`` holds the output of this script under that release. Never write it again with a
later version.
"""

import contextlib
import json
import runpy
import sys
import tempfile
from pathlib import Path

import vicinal
from tests.released.pinned_results import write_pinned_results
from tests.released.pinned_results_0_6 import GRAPH
from tests.released.pinned_results_0_8 import RUN_MODES, as_plain_data
from vicinal.agents import Simulation
from vicinal.topologies import load_scenario
from vicinal.topologies.catalog import bundled

RELEASE = Path(__file__).parent / "fc5f69a4"

CRASH = {"kind": "crash", "at": 0.07, "agents": ["b"], "down": 0.1}
# name -> further arguments of `run`
MODES = RUN_MODES | {
    "groups": {"hosts": 2, "overrides": {"broker.connections": "group"}},
    "lossy": {"virtual": True, "overrides": {"faults.loss": 0.2}},
    "crash": {"virtual": True, "overrides": {"faults.event": [CRASH], "recovery.durable": "round"}},
}
REAL_MODES = ("hosts", "shared", "processes", "groups")
RUNS = [f"average {mode}" for mode in MODES] + ["add_inputs virtual", "add_inputs processes"]
SWEEP_MODES = {
    "lockstep": {"lockstep": True, "jobs": 1},
    "virtual": {"curves": True, "jobs": 1},
    "workers": {"lockstep": True, "jobs": 2},
}
# name -> further arguments of `Simulation`
MQTT_SETTINGS = {
    "calm": {"intercept": True},
    "lossy": {"intercept": True, "faults": {"loss": 0.1, "latency": 0.01}},
    "full": {"intercept": "full", "faults": {"short_reads": 0.5}},
}


@contextlib.contextmanager
def open_problem(function):
    """Yield the arguments that run a function of ``resuming.py``, in a temporary working folder."""
    sys.path.insert(0, str(RELEASE / "pinned"))
    try:
        import resuming

        private = {"a": 8.0, "b": 1.0, "c": 0.0, "d": 3.0}
        if function == "average":
            problem = {
                "protocol": resuming.average,
                "private": private,
                "rules": {"rounds": 70},
                "expected": 3.0,
            }
        else:
            mechanism = {"name": "async", "function": f"resuming:{function}", "duration": 60}
            problem = {"mechanism": mechanism, "environment": {"values": private}}
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            yield problem
    finally:
        sys.path.remove(str(RELEASE / "pinned"))


def compute_stored_run(function, mode):
    """Return the values, numbers, counts and hash of a run, and the keys and files that it stores."""
    with open_problem(function) as problem:
        result = vicinal.run(GRAPH, plot=False, out="run", **problem, **MODES[mode])
        stored = json.loads(Path("run/result.json").read_text())
        found = {"keys": sorted(stored), "hash": json.loads(Path("run/meta.json").read_text())["hash"]}
        if mode not in REAL_MODES:
            found["files"] = sorted(path.name for path in Path("run").iterdir())
    found |= {"passed": result.passed, "values": result.values, "numbers": dict(result.numbers)}
    counts = ["rounds", "messages", "bytes", "published", "restarts"]
    if mode in REAL_MODES:
        for timing in ("seconds_to_tolerance", "ended_at"):
            found["numbers"].pop(timing, None)
        counts = ["rounds", "messages"] if function == "average" else ["messages"]
    return as_plain_data(found | {"counts": {key: getattr(result, key) for key in counts}})


def compute_stored_sweep(mode):
    """Return the default folder and the columns of a sweep, without the values of those in seconds."""
    with open_problem("average") as problem:
        grid = {"mechanism.rules.rounds": [60, 70]}
        table = vicinal.sweep(GRAPH, grid, seeds=2, sent=True, **problem, **SWEEP_MODES[mode])
        (folder,) = Path("runs").iterdir()
    columns = {key: None if "seconds" in key else list(table[key]) for key in table}
    return as_plain_data({"folder": folder.name, "columns": columns})


def compute_mqtt_digests(setting):
    door = runpy.run_path(str(RELEASE / "inputs/devices.py"))["door"]
    house = {"mqtt.lab.test": ["sensor", "panel"]}
    options = {"rules": {"retain": True}, "duration": 8, **MQTT_SETTINGS[setting]}
    return [Simulation(house, door, seed=seed, **options).run().digest for seed in range(2)]


if __name__ == "__main__":
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "stored runs": {case: compute_stored_run(*case.split()) for case in RUNS},
            "stored sweeps": {mode: compute_stored_sweep(mode) for mode in SWEEP_MODES},
            "mqtt digests": {setting: compute_mqtt_digests(setting) for setting in MQTT_SETTINGS},
            "hashes": {name: load_scenario(name).hash for name, _, _ in bundled()},
        },
    )
