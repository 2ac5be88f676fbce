"""Explore unmodified libraries from PyPI, and replay each failure in a new process.

    python -m benchmarks.existing_libraries [LIBRARY ...] [--seeds 3] [--steps 50000]

The libraries are installed into a folder of their own, which only this benchmark imports from.
The exit code is 1 if a search misses a known bug, or a failure is not replayed.
"""

import argparse
import importlib
import json
import logging
import os
import subprocess
import sys
import time
from pathlib import Path

from vicinal.agents import Failure, Simulation, explore

REQUIREMENTS = Path(__file__).parent / "peers" / "libraries.txt"
# The start of each known bug's description, and the file in which it raises.
KNOWN_BUGS = {
    "kademlia": ("ValueError: max()", "network.py"),
    "raftos": ("KeyError: 'request_id'", "state.py"),
    "aiocoap": None,
}


def install_libraries():
    folder = Path(sys.prefix) / "libraries" / "site-packages"  # so that failures name their lines as such
    if not folder.exists():
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", folder]
        subprocess.run([*install, "--requirement", REQUIREMENTS], check=True)
    return folder


def search(case, request):
    began = time.process_time()
    options = {**case.OPTIONS, **request, "sometimes": getattr(case, "SOMETIMES", ())}
    try:
        tried = explore(case.GRAPH, case.agent, hold=True, progress=False, **options)
    except Failure as failure:
        outcome = {name: getattr(failure, name) for name in ("reason", "seed", "faults", "digest")}
    else:
        outcome = {"tried": str(tried)}
    return outcome | {"seconds": time.process_time() - began}


def replay(case, request):
    try:
        Simulation(case.GRAPH, case.agent, **case.OPTIONS, **request).run()
    except Failure as failure:
        return {"digest": failure.digest}
    return {"digest": None}


def work(action, library, request):
    logging.disable()  # the libraries log every timeout
    case = importlib.import_module(f"benchmarks.peers.with_{library}")
    print(json.dumps({"search": search, "replay": replay}[action](case, request)))


def call_worker(folder, *task):
    # raftos iterates over a set of addresses, whose order depends on the hashes of strings.
    environment = {**os.environ, "PYTHONPATH": str(folder), "PYTHONHASHSEED": "0"}
    command = [sys.executable, "-m", __spec__.name, "--work", json.dumps(task)]
    return json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)


def describe_faults(faults):
    rates = [key for key in faults if key not in ("event", "until")]
    return ", ".join(rates + [event["kind"] for event in faults.get("event", ())]) or "no fault"


def try_library(folder, library, seed, steps):
    """Print the outcome of one search, and return whether it is the expected one."""
    outcome = call_worker(folder, "search", library, {"seed": seed, "steps": steps})
    heading = f"{library}, seed {seed}, {outcome['seconds']:.1f} CPU s"
    if "tried" in outcome:
        print(f"{heading}: {outcome['tried']}", flush=True)
        return KNOWN_BUGS[library] is None
    again = call_worker(folder, "replay", library, {"seed": outcome["seed"], "faults": outcome["faults"]})
    is_replayed = again["digest"] == outcome["digest"]
    print(f"{heading}: {outcome['reason']}")
    print(f"  shrunk to {describe_faults(outcome['faults'])}; replayed: {is_replayed}", flush=True)
    return is_replayed and all(text in outcome["reason"] for text in KNOWN_BUGS[library] or ())


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("libraries", nargs="*", metavar="LIBRARY", help=f"of {', '.join(KNOWN_BUGS)}")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--steps", type=int, default=50_000)
    parser.add_argument("--work", type=json.loads, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.work:
        return work(*arguments.work)
    if unknown := set(arguments.libraries) - KNOWN_BUGS.keys():
        parser.error(f"no library {min(unknown)!r}; expected some of {', '.join(KNOWN_BUGS)}")
    folder = install_libraries()
    outcomes = [
        try_library(folder, library, seed, arguments.steps)
        for library in arguments.libraries or KNOWN_BUGS
        for seed in range(arguments.seeds)
    ]
    return int(not all(outcomes))


if __name__ == "__main__":
    sys.exit(main())
