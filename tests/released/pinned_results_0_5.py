"""Compute the results that users of version 0.5.0 rely on: their own protocols in each mode, explorations
that hold messages back, and the searches for lies and equilibria.

``d58e437a/results.json`` holds the output of this script under that release. Never write it again with a
later version.
"""

import contextlib
import json
import runpy
import sys
import tempfile
from pathlib import Path

import vicinal
from benchmarks.equilibrium_games import AverageCost, Kelly, Tullock
from benchmarks.planted_bugs import PROTOCOLS as PLANTED_BUGS
from tests.released.pinned_results import write_pinned_results
from tests.released.pinned_results_0_4 import EXPLORATION_COUNTS
from vicinal.agents import Failure, explore

RELEASE = Path(__file__).parent / "d58e437a"

MODES = {"lockstep": {"lockstep": True}, "virtual": {"virtual": True}, "hosts": {"hosts": 1}, "processes": {}}

# name -> a protocol of the benchmark or "versions", its rules, further arguments of `explore`
HOLDS = {
    "versions": ("versions", {}, {"without": ["loss", "duplicate", "delay", "crash", "pause"]}),
    "compared-versions": ("versions", {"compare": True}, {"steps": 2000}),
    "paxos": ("paxos", {}, {"steps": 3000}),
    "paxos-own-value": ("paxos", {"bug": "own-value"}, {}),
}

# name -> the mechanism, the true inputs
GAMES = {
    "kelly": (Kelly, {"a": 12.0, "b": 4.0}),
    "tullock": (Tullock, {"a": 9.0, "b": 4.0}),
    "average-cost": (AverageCost, {"a": 5.0, "b": 6.0}),
}


def as_json_data(value):
    return json.loads(json.dumps(value))


def compute_own_protocol(mode):
    """Return the values and counts of the stored scenario ``habits.toml`` in one of ``MODES``."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        result = vicinal.run(
            RELEASE / "habits/habits.toml", plot=False, warn=lambda text: None, **MODES[mode]
        )
    found = {"passed": result.passed, "values": result.values, "rounds": result.rounds}
    if mode in ("lockstep", "virtual"):  # real processes may retransmit
        found |= {"messages": result.messages, "bytes": result.bytes}
    return as_json_data(found)


def compute_hold(name):
    """Return the counts of one of ``HOLDS``, or its shrunk failure."""
    protocol, rules, options = HOLDS[name]
    if protocol == "versions":
        module = runpy.run_path(str(RELEASE / "inputs/versions.py"))
        graph = [("writer", "reader")]
        agent = module["copy_versions"]
        conditions = {"duration": 2, "always": [module["never_goes_back"]]}
    else:
        graph, agent, conditions = PLANTED_BUGS[protocol]
    try:
        exploration = explore(graph, agent, rules=rules, hold=True, progress=False, **conditions, **options)
    except Failure as failure:
        return as_json_data({key: getattr(failure, key) for key in ("check", "seed", "faults", "digest")})
    return as_json_data({key: getattr(exploration, key) for key in EXPLORATION_COUNTS})


def compute_gains(name):
    """Return each agent's largest gain from a lie in one of ``GAMES``, or in a bundled scenario."""
    if name in GAMES:
        mechanism, private = GAMES[name]
        found = vicinal.search_false_inputs([("a", "b")], ["a", "b"], mechanism=mechanism, private=private)
    else:
        found = vicinal.search_false_inputs(name, ["a3"], runs=10)
    return {finding.agent: finding.gain for finding in found}


def compute_equilibria(name):
    """Return the reports at each equilibrium of one of ``GAMES``."""
    mechanism, private = GAMES[name]
    found = vicinal.find_equilibria([("a", "b")], mechanism=mechanism, private=private)
    return [equilibrium.as_dict()["reports"] for equilibrium in found]


if __name__ == "__main__":
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "own protocols": {mode: compute_own_protocol(mode) for mode in MODES},
            "holds": {name: compute_hold(name) for name in HOLDS},
            "gains": {name: compute_gains(name) for name in [*GAMES, "network-corn-5"]},
            "equilibria": {name: compute_equilibria(name) for name in GAMES},
        },
    )
