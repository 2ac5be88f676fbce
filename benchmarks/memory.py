"""Compare the memory estimate with measured peaks: ``python -m benchmarks.memory [TEXT]``.

Each case runs in a process of its own, after a small run of the same problem. "Measured" is the growth of the
peak resident size beyond that warm-up. Over processes, the largest sampled sum of the child processes'
proportional set sizes is added. Messages are measured in virtual runs, which encode all of them. Linux only.
"""

import argparse
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import vicinal
from benchmarks.growth import JOBS
from benchmarks.wide import PROBLEMS
from vicinal.broker import codec
from vicinal.topologies._python_api import from_python

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

MIB = 1 << 20
SHORT, ONE_STEP, UNRECORDED = {"stopping.max_rounds": 3}, {"stopping.max_rounds": 1}, {"record.every": 0}
COMPLETE = {"topology.generator": "complete"}


class Case(NamedTuple):
    """The problem, size and execution mode for one measurement of memory use.

    Attributes:
        problem: a problem of ``benchmarks.wide``, or a job of ``benchmarks.growth`` if the width is 0.
        mode: ``lockstep``, ``virtual``, ``processes`` or ``hosts`` (two processes).
    """

    problem: str
    agents: int
    width: int
    mode: str
    overrides: dict[str, Any]

    def __str__(self) -> str:
        recorded = ", unrecorded" if "record.every" in self.overrides else ""
        dense = ", complete graph" if "topology.generator" in self.overrides else ""
        return f"{self.problem}, {self.agents:,} x {self.width or 1:,}, {self.mode}{dense}{recorded}"

    def load(self) -> LoadedScenario:
        """Load the case's scenario."""
        if self.width:
            arguments = PROBLEMS[self.problem](self.agents, self.width)
        else:
            arguments = JOBS[self.problem].arguments(self.agents)
        given = arguments.pop("overrides", {})
        if isinstance(given, dict):
            given = given | self.overrides
        else:
            given = [*given, *(f"{key}={value}" for key, value in self.overrides.items())]
        return from_python.scenario_from_arguments(arguments.pop("source"), overrides=given, **arguments)


CASES = [
    Case("summary", 20_000, 1, "lockstep", SHORT | UNRECORDED),
    Case("summary", 1500, 96, "lockstep", SHORT | UNRECORDED),
    Case("summary", 1500, 96, "lockstep", SHORT),
    Case("summary", 700, 1, "virtual", SHORT | UNRECORDED),
    Case("summary", 60, 200, "virtual", SHORT),
    Case("private-goods", 600, 1, "lockstep", SHORT | UNRECORDED),
    Case("private-goods", 150, 96, "lockstep", SHORT | UNRECORDED),
    Case("public-goods", 100, 96, "virtual", SHORT | UNRECORDED),
    Case("private-goods", 60, 96, "virtual", SHORT | UNRECORDED | COMPLETE),
    Case("private-goods", 20, 96, "processes", SHORT | COMPLETE),
    Case("private-goods", 40, 96, "processes", SHORT),
    Case("private-goods", 100, 96, "hosts", SHORT),
    Case("price-search", 200, 96, "lockstep", SHORT | UNRECORDED),
    Case("consensus", 7000, 1, "lockstep", SHORT | UNRECORDED),
    Case("consensus", 100, 5000, "lockstep", SHORT | UNRECORDED),
    Case("consensus", 400, 1, "lockstep", SHORT | UNRECORDED | COMPLETE),
    Case("consensus", 80, 1, "virtual", SHORT | UNRECORDED | COMPLETE),
    Case("consensus", 30, 5000, "virtual", SHORT),
    Case("consensus", 100, 1, "processes", SHORT),
    Case("consensus", 3, 200_000, "lockstep", SHORT | UNRECORDED),
    Case("consensus-minimum", 100, 5000, "lockstep", UNRECORDED),
    Case("consensus-set", 300, 20, "lockstep", UNRECORDED),
    Case("consensus-set", 100, 100, "virtual", UNRECORDED),
    Case("apex-voting", 5000, 10, "lockstep", UNRECORDED),
    Case("apex-voting", 300, 500, "lockstep", UNRECORDED),
    Case("apex-voting-3000-rounds", 200, 4, "lockstep", UNRECORDED),
    Case("apex-voting-3000-rounds", 3, 250, "virtual", {}),
    Case("apex-voting-3000-rounds", 3, 250, "processes", UNRECORDED),
    Case("apex-allocation", 120, 120, "lockstep", UNRECORDED),
    Case("apex-allocation", 5, 500, "virtual", UNRECORDED),
    Case("apex-allocation", 300, 300, "lockstep", SHORT | UNRECORDED),
    Case("apex-allocation", 40, 600, "lockstep", SHORT | UNRECORDED),
    Case("apex-allocation", 60, 60, "virtual", UNRECORDED),
    Case("apex-allocation-total", 250, 250, "lockstep", UNRECORDED),
    Case("apex-matching", 60, 60, "lockstep", UNRECORDED),
    Case("apex-matching", 5, 300, "lockstep", UNRECORDED),
    Case("fair", 600, 0, "lockstep", UNRECORDED),
    Case("clarke", 400, 0, "lockstep", UNRECORDED),
    Case("peak-price", 800, 0, "lockstep", UNRECORDED),
    Case("fair-bayesian", 400, 0, "lockstep", UNRECORDED),
    Case("unicast", 300, 0, "lockstep", ONE_STEP | UNRECORDED),
    Case("linear", 200, 0, "lockstep", ONE_STEP | UNRECORDED),
    Case("multicast", 160, 0, "lockstep", ONE_STEP | UNRECORDED),
    Case("unicast", 10, 300, "virtual", ONE_STEP),
    Case("trading-post", 3000, 0, "lockstep", SHORT | UNRECORDED),
    Case("trading-post", 60, 200, "virtual", SHORT | UNRECORDED),
    Case("maxmin", 10_000, 0, "lockstep", UNRECORDED),
    Case("proportional", 2000, 0, "lockstep", UNRECORDED),
    Case("proportional-gossip", 3, 300, "lockstep", SHORT | UNRECORDED),
    Case("proportional-network", 10, 96, "lockstep", UNRECORDED),
    Case("dynamic-game", 300, 3, "lockstep", UNRECORDED),
    Case("clearing", 1000, 0, "lockstep", UNRECORDED),
    Case("clearing", 15, 200, "lockstep", UNRECORDED),
    Case("clearing", 4, 400, "processes", {}),
]


def run_case(case: Case) -> None:
    """Run a case and discard its results."""
    modes: dict[str, dict[str, Any]] = {"processes": {}, "hosts": {"hosts": 2}}
    options = modes.get(case.mode, {case.mode: True})
    with tempfile.TemporaryDirectory() as folder:
        vicinal.run(case.load(), plot=False, out=f"{folder}/run", warn=lambda text: None, **options)


def read_memory(pid: int, name: str) -> int:
    """Return a process's ``Rss`` or ``Pss`` in bytes."""
    found = re.search(rf"^{name}: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.MULTILINE)
    return int(found[1]) << 10 if found else 0


def list_descendants(pid: int) -> list[int]:
    """Return the ids of a process's children, their children and so on."""
    files = Path(f"/proc/{pid}/task").glob("*/children")
    children = [int(child) for file in files for child in file.read_text().split()]
    return [*children, *(later for child in children for later in list_descendants(child))]


def measure_here(case: Case) -> dict[str, int]:
    """Measure a case in this process. Return its memory and its largest message, in bytes."""
    small = case._replace(agents=3 if case.width else 10, width=min(case.width, 4))
    run_case(small._replace(mode="virtual" if case.mode == "virtual" else "lockstep"))
    pid, encode, ended = os.getpid(), codec.encode, threading.Event()
    before, message, children = read_memory(pid, "Rss"), 0, 0

    def encode_and_measure(*arguments: Any) -> bytes:
        nonlocal message
        payload = encode(*arguments)
        message = max(message, len(payload))
        return payload

    def sample_children() -> None:
        nonlocal children
        while not ended.wait(0.25):
            with contextlib.suppress(OSError):  # a child has just ended
                sizes = [read_memory(child, "Pss") for child in list_descendants(pid)]
                children = max(children, sum(sizes))

    codec.encode = encode_and_measure  # type: ignore[assignment]
    if case.mode in ("processes", "hosts"):
        threading.Thread(target=sample_children, daemon=True).start()
    run_case(case)
    ended.set()
    # getrusage would report at least the size of the parent, because its peak survives exec.
    peak = int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0]) << 10
    return {"memory": peak - before + children, "message": message if case.mode == "virtual" else 0}


def measure(index: int) -> dict[str, int]:
    """Measure a case in a new process."""
    command = [sys.executable, "-m", "benchmarks.memory", f"--case={index}"]
    output = subprocess.check_output(command, env=os.environ | {"OPENBLAS_NUM_THREADS": "1"})
    return dict(json.loads(output))


def format_row(case: Case, measured: dict[str, int]) -> str:
    """Return the table row that compares a case's measurements with its estimate."""
    from vicinal._caller.request.limits import ExecutionMode, estimate_run_memory
    from vicinal.topologies._loading.sizes import measure_size

    loaded = case.load()
    execution = ExecutionMode("processes", 2) if case.mode == "hosts" else ExecutionMode(case.mode)
    found = estimate_run_memory(loaded.spec, measure_size(loaded.graph, loaded.private), execution)
    memory = measured["memory"]
    cells = [f"{size / MIB:,.0f}" for size in (memory, found.expected, found.least)]
    cells.append(f"{found.expected / memory:.2f}")
    cells += [f"{size:,}" if measured["message"] else "" for size in (measured["message"], found.message)]
    return f"| {case} | {' | '.join(cells)} |"


def main() -> None:
    """Print a Markdown table with one row for each selected case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("text", nargs="?", default="", help="measure the cases whose name contains this text")
    parser.add_argument("--case", type=int, help="measure the case with this index in this process")
    chosen = parser.parse_args()
    if chosen.case is not None:
        print(json.dumps(measure_here(CASES[chosen.case])))
        return
    columns = ["case", "measured MiB", "estimate", "lower estimate", "ratio", "message bytes", "estimate"]
    print(f"| {' | '.join(columns)} |\n|{'---|' * len(columns)}")
    for index, case in enumerate(CASES):
        if chosen.text in str(case):
            print(format_row(case, measure(index)), flush=True)


if __name__ == "__main__":
    main()
