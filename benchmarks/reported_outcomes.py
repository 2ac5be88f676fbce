"""Measure what it costs a run to compare the agents' reported outcomes with the mechanism's rules.

Usage: ``python -m benchmarks.reported_outcomes``. Times are CPU seconds.
"""

import time
from unittest import mock

from vicinal._results.judge import result
from vicinal.runner._modes.unrecorded_run import run_unrecorded
from vicinal.topologies import load_scenario

JOBS = (
    ("summary-tree-1023", {}),
    ("summary-tree-1023", {"topology.agents": 16383}),
    ("trading-links-1000", {}),
    ("fair-bayesian-100", {}),
    ("network-abilene-18", {}),
    ("convex-street-3", {}),
)


def measure(name, overrides):
    """Return the number of agents, the time of a run in lockstep, and the part that the comparison takes."""
    compare = result.compare_reported_outcomes
    durations = []

    def timed_compare(*arguments):
        start = time.process_time()
        mismatch = compare(*arguments)
        durations.append(time.process_time() - start)
        return mismatch

    loaded = load_scenario(name, overrides)
    with mock.patch.object(result, "compare_reported_outcomes", timed_compare):
        start = time.process_time()
        run_unrecorded(loaded, lockstep=True, warn=None)
        total = time.process_time() - start
    (duration,) = durations
    return len(loaded.agents), total, duration


if __name__ == "__main__":
    for name, overrides in JOBS:
        agents, total, duration = measure(name, overrides)
        print(f"| `{name}` | {agents:,} | {total:.2f} | {100 * duration / total:.1f} % |", flush=True)
