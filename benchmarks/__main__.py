"""Measure the timings of this folder's pages, and print the tables: ``python -m benchmarks [PART ...]``.

Run it on an idle Linux machine. Tables go to standard output, and progress to standard error. If a part
fails, the others still run, and the exit code is 1.
"""

import argparse
import subprocess
import sys
import time

# The module and arguments of each part. Each gets a process of its own, so that none inherits warm caches.
PARTS = {
    "exchange": "peers.table",
    "start": "peers.whole_jobs",
    "start-up": "start_up",
    "runs": "whole_runs",
    "launchers": "launchers",
    "long": "long_runs",
    "textbook": "textbook",
    "experiments": "experiments",
    "churn": "churn",
    "own": "own_protocol",
    "trace": "trace_cost",
    "world": "worlds",
    "data": "real_data",
    "scale": "scale",
    "groups": "host_groups",
    "gossip": "random_peers",
    "central": "beside_central",
    "flows": "network_flows",
    "dispatch": "dispatch",
    "depot": "depot",
    "utilities": "utility_functions",
    "goods": "several_goods",
    "learning": "learning",
    "meters": "meter_files",
    "decisions": "decisions",
    "attributes": "graph_attributes",
    "growth": "growth",
    "large": "growth summary --agents 100000",
    "length": "run_length",
    "standing": "standing --only steady crashes --seconds 30 --crashes 1",
    "faults": "chaos --what all --repeats 1 --seconds 5",
    "lost": "large_messages",
    "connect": "connected",
    "services": "services",
    "search": "explore_speed",
}


def main() -> int:
    """Run the selected parts, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"by default all of: {', '.join(PARTS)}")
    parser.add_argument("--peers", action="store_true", help="the same as the part exchange")
    parser.add_argument("--repeats", type=int, default=3, help="for the parts exchange, runs and central")
    chosen, failed = parser.parse_args(), False
    if unknown := [name for name in chosen.parts if name not in PARTS]:
        parser.error(f"no part {unknown[0]!r}; expected one of {', '.join(PARTS)}")
    for name in chosen.parts or (["exchange"] if chosen.peers else PARTS):
        command = f"benchmarks.{PARTS[name]}".split()
        if name in ("exchange", "runs", "central"):
            command.append(f"--repeats={chosen.repeats}")
        print(f"\n`python -m {' '.join(command)}`\n", flush=True)
        began, code = time.monotonic(), subprocess.call([sys.executable, "-m", *command])
        print(f"{name}: exit code {code} after {time.monotonic() - began:.0f} s", file=sys.stderr)
        failed |= code != 0
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
