"""Measure how soon agents in processes begin, and what small tests cost: ``python -m benchmarks.start_up``.

``launch`` gives each agent of a ring a process. It counts the seconds from the call of ``vicinal.run`` until
every agent has completed its first round or, if it is async, has begun. A first call includes the runner's
imports, and a later one follows a call with three agents. The CPU time covers all processes and the whole
call.

``pytest`` runs 50 small tests as a fresh CI job does: Python's bytecode is installed, and pytest has no
cache.

Each figure is the median of the turns, which alternate with those of ``--other``.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks.process_tree import count_cpu_seconds

TIMEOUT = 600
LAUNCH = """
import json, os, sys, time
import vicinal

def in_rounds(config):
    yield vicinal.Say(0, record={"x": 0})
    began = time.time()
    yield vicinal.Say(1, record={"x": 1})
    return began

async def as_async(node):
    node.record(x=0)
    return time.time()

def call(agent, size):
    called, cpu = time.time(), sum(os.times()[:4])
    result = vicinal.run([(i, (i + 1) % size) for i in range(size)], agent)
    assert result.passed and len(result.values) == size
    return max(result.values.values()) - called, sum(os.times()[:4]) - cpu

agent, size, is_later = globals()[sys.argv[1]], int(sys.argv[2]), sys.argv[3] == "later"
if is_later:
    call(agent, 3)
print(json.dumps(call(agent, size)))
"""
TESTS = """
import pytest
import vicinal

PATH = [(0, 1), (1, 2)]

def largest(config):
    value = config.private
    for _ in range(2):
        heard = yield vicinal.Say(value)
        value = max(value, *heard.messages.values())
    return value

async def greet(node):
    node.broadcast(node.private)
    return sum([(await node.receive()).body for _ in node.neighbours])

@pytest.mark.parametrize("k", range(25))
def test_rounds(k):
    result = vicinal.run(PATH, largest, private={0: 0, 1: 0, 2: k}, lockstep=True, out=False)
    assert result.values[0] == k

@pytest.mark.parametrize("k", range(25))
def test_async(k):
    assert vicinal.Simulation(PATH, greet, private={0: 1, 1: 0, 2: k}).run().results[1] == k + 1
"""
KINDS = {"in_rounds": "in rounds", "as_async": "async"}
LAUNCHES = [
    ("in_rounds", 3, "first"),
    ("in_rounds", 3, "later"),
    ("in_rounds", 31, "later"),
    ("in_rounds", 200, "later"),
    ("as_async", 3, "later"),
    ("as_async", 31, "later"),
    ("as_async", 200, "later"),
]


def run_python(python: str, folder: Path, *arguments: object, **variables: str) -> str:
    """Return what an interpreter prints."""
    command = [python, *map(str, arguments)]
    environment = os.environ | variables
    return subprocess.check_output(command, cwd=folder, env=environment, text=True, timeout=TIMEOUT)


def format_cells(turns: list[list[float]]) -> str:
    """Format the median of this version's figures and, if each turn has another's too, the comparison."""
    medians = [f"{statistics.median(column):.2f}" for column in zip(*turns, strict=True)]
    if len(medians) == 1:
        return medians[0]
    ratio = statistics.median(ours / theirs for ours, theirs in turns)
    return f"{medians[0]} (other {medians[1]}, paired ratio {ratio:.2f})"


def measure_launches(pythons: list[str], folder: Path, turns: int, sizes: list[int]) -> None:
    """Print the table of launches."""
    (folder / "launch.py").write_text(LAUNCH)
    print("| agents | call | seconds to the first round | CPU seconds |\n|---|---|--:|--:|")
    for kind, size, call in LAUNCHES:
        if size in sizes:
            found = [
                [json.loads(run_python(python, folder, "launch.py", kind, size, call)) for python in pythons]
                for _ in range(turns)
            ]
            seconds, cpu = (format_cells([[run[k] for run in turn] for turn in found]) for k in (0, 1))
            print(f"| {size}, {KINDS[kind]} | {call} | {seconds} | {cpu} |", flush=True)


def measure_tests(pythons: list[str], folder: Path, turns: int) -> None:
    """Print the CPU time of the small tests."""
    (folder / "test_small.py").write_text(TESTS)

    def run_tests(python: str, *options: str, is_cached: bool = False) -> float:
        variables = {
            "PYTHONPYCACHEPREFIX": str(folder / "bytecode"),
            "PYTHONDONTWRITEBYTECODE": "" if is_cached else "1",
        }
        before = count_cpu_seconds()
        run_python(python, folder, "-m", "pytest", "-q", "test_small.py", *options, **variables)
        return count_cpu_seconds() - before

    for python in pythons:
        run_tests(python, "--assert=plain", is_cached=True)  # this writes Python's bytecode, and not pytest's
    found = [[run_tests(python) for python in pythons] for _ in range(turns)]
    print(f"\n50 small tests, CPU seconds: {format_cells(found)}")


def main() -> None:
    """Measure the chosen parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["launch", "pytest"])
    parser.add_argument("--agents", type=int, nargs="+", choices=[3, 31, 200], default=[3, 31, 200])
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--other", metavar="PYTHON", help="the interpreter of another installation")
    chosen = parser.parse_args()
    pythons = [sys.executable, *filter(None, [chosen.other])]
    with tempfile.TemporaryDirectory() as folder:
        if chosen.only != "pytest":
            measure_launches(pythons, Path(folder), chosen.turns, chosen.agents)
        if chosen.only != "launch":
            measure_tests(pythons, Path(folder), chosen.turns)


if __name__ == "__main__":
    main()
