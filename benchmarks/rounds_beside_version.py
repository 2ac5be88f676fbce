"""Compare the CPU time of a plain program in rounds in this installation and in another.

Sixteen agents average on a ring. The installations take turns.
"""

import argparse
import subprocess
import sys
import tempfile
import time

import networkx as nx
import numpy as np

import vicinal
from vicinal.mechanisms import AgentConfig, Protocol, Say

CASES = [("lockstep", "number"), ("lockstep", "direct"), ("lockstep", "vector"), ("virtual", "number")]


def average(config: AgentConfig) -> Protocol:
    """Broadcast a number or a vector in each round, or send a number to each neighbour."""
    kind = config.rules["kind"]
    x = np.full(5, config.agent, float) if kind == "vector" else float(config.agent)
    for _ in range(config.rules["rounds"]):
        if kind == "direct":
            theirs = (yield Say(to=dict.fromkeys(config.out_neighbours, x), record={"estimate": x})).direct
        else:
            theirs = (yield Say(x, record={"estimate": x})).messages
        x = (x + sum(theirs.values())) / 3
    return x


def measure(mode: str, kind: str) -> float:
    """Return the CPU seconds of one run."""
    virtual = mode == "virtual"
    rules = {"kind": kind, "rounds": 300 if virtual else 1000}
    with tempfile.TemporaryDirectory() as folder:
        start = time.process_time()
        vicinal.run(
            nx.cycle_graph(16),
            agent=average,
            rules=rules,
            lockstep=not virtual,
            virtual=virtual,
            plot=False,
            out=f"{folder}/run",
        )
        return time.process_time() - start


def main() -> None:
    """Print each case's best times and their ratio, or without an argument just this installation's times."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", nargs="?", help="the Python of the other installation")
    parser.add_argument("--turns", type=int, default=5)
    arguments = parser.parse_args()
    if arguments.other is None:
        print(*(min(measure(*case) for _ in range(3)) for case in CASES))
        return
    turns = [
        [
            subprocess.check_output([python, "-P", __file__]).split()
            for python in (sys.executable, arguments.other)
        ]
        for _ in range(arguments.turns)
    ]
    for (mode, kind), (own, other) in zip(CASES, np.array(turns, float).min(axis=0).T, strict=True):
        print(f"{mode:9} {kind:7} {own:.3f} s against {other:.3f} s, {own / other:.2f} times")


if __name__ == "__main__":
    main()
