"""Compute the results that users of version 0.10.0 rely on: the values, hashes and counts of runs with a
world and of async agents in hosts, and the digests of simulations with ``run_program``.

``322b1395/results.json`` holds the output of this script under that release. Never write it again with a
later version.
"""

import contextlib
import json
import runpy
import shutil
import sys
import tempfile
from pathlib import Path

import vicinal
from tests.released.pinned_results import write_pinned_results
from tests.released.pinned_results_0_6 import GRAPH
from tests.released.pinned_results_0_8 import as_plain_data
from tests.released.pinned_results_0_9 import MODES, REAL_MODES
from vicinal.agents import Simulation

RELEASE = Path(__file__).parent / "322b1395"

PROBLEMS = {
    "world": {"mechanism": {"name": "protocol", "function": "exchanges:heater", "world": "exchanges:rooms"}},
    "async": {
        "mechanism": {"name": "async", "function": "exchanges:average", "duration": 60},
        "environment": {"values": {"a": 8.0, "b": 1.0, "c": 0.0, "d": 3.0}},
    },
}
RUNS = [f"world {mode}" for mode in ("lockstep", "virtual", "lossy", "hosts", "groups", "processes")]
RUNS += [f"async {mode}" for mode in ("virtual", "hosts", "shared", "groups")]
# name -> the faults of a simulation
PROGRAM_FAULTS = {
    "calm": {},
    "lossy": {"loss": 0.1, "latency": 0.01},
    "crash": {"event": [{"kind": "crash", "at": 3.0, "agents": ["fan"], "down": 1.0}]},
}


def compute_exchange(problem, mode):
    """Return the values, numbers, counts and hash of a run, and the keys that it stores."""
    sys.path.insert(0, str(RELEASE / "pinned"))
    try:
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            result = vicinal.run(GRAPH, plot=False, out="run", **PROBLEMS[problem], **MODES[mode])
            stored = json.loads(Path("run/result.json").read_text())
            found = {"keys": sorted(stored), "hash": json.loads(Path("run/meta.json").read_text())["hash"]}
    finally:
        sys.path.remove(str(RELEASE / "pinned"))
    found |= {"passed": result.passed, "values": result.values, "numbers": dict(result.numbers)}
    found["numbers"].pop("notices", None)  # their presence is not promised
    counts = ["rounds", "messages", "bytes", "published"]
    if mode in REAL_MODES:
        for timing in ("seconds_to_tolerance", "ended_at"):
            found["numbers"].pop(timing, None)
        counts = ["rounds", "messages"] if problem == "world" else ["messages"]
    return as_plain_data(found | {"counts": {key: getattr(result, key) for key in counts}})


def compute_program_digests(faults):
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        shutil.copy(RELEASE / "inputs/fan.py", folder)
        house = runpy.run_path(shutil.copy(RELEASE / "inputs/devices.py", folder))["house"]
        options = {"rules": {"args": ["--again"]}, "duration": 30, "intercept": True}
        return [
            Simulation({"broker": ["fan"]}, house, seed=seed, faults=PROGRAM_FAULTS[faults], **options)
            .run()
            .digest
            for seed in range(2)
        ]


if __name__ == "__main__":
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "exchanges": {case: compute_exchange(*case.split()) for case in RUNS},
            "program digests": {faults: compute_program_digests(faults) for faults in PROGRAM_FAULTS},
        },
    )
