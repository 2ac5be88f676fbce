"""Measure a run over three machines, each with a broker server, or the same run on one machine.

    python -m benchmarks.workers [--agents N] [--connections host|agent] [--delay S] [--lose [M]] [--alone]

The machines are network namespaces (``benchmarks/machines.py``), so they share processors and their traffic
passes through Python. ``--lose`` kills the server and agents of one machine once all agents are running.
``--alone`` uses a single machine. The scheduler and workers start before timing begins. CPU time covers all
processes, including Dask and the recorder. The outcome is compared bit for bit with lockstep.
"""

from __future__ import annotations

import argparse
import json
import resource
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from benchmarks.machines import BIN, Machines, Pool, missing

SCENARIO, MACHINES = "summary-tree-1023", 3


def main() -> int:
    """Run the benchmark and print its measurements."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--agents", type=int, default=10_000)
    parser.add_argument("--connections", choices=("host", "agent"), default="host")
    parser.add_argument("--delay", type=float, default=0.0, help="seconds from one machine to another")
    parser.add_argument("--lose", type=int, nargs="?", const=MACHINES, choices=range(1, 1 + MACHINES))
    parser.add_argument("--alone", action="store_true")
    options = parser.parse_args()
    if why := missing():
        sys.exit(why)
    # Exit normally on SIGTERM, so that the simulated machines are removed.
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(1))
    settings = [
        f"topology.agents={options.agents}",
        f"environment.capacities=[{options.agents}.0]",
        f"broker.connections={options.connections}",
        f"recovery.restart={str(bool(options.lose)).lower()}",
        "record.plot=false",
    ]
    command = [str(BIN / "vicinal"), "run", SCENARIO, "--json", *(f"--set={setting}" for setting in settings)]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        expected = json.loads(subprocess.check_output([*command, "--lockstep", "--quiet"], cwd=folder))
        print(f"{options.agents:,} agents, one connection per {options.connections}")
        if options.alone:
            before, began = _cpu(), time.monotonic()
            found = json.loads(
                subprocess.check_output([*command, "--hosts", str(MACHINES), "--quiet"], cwd=folder)
            )
            _show("one machine", found, expected, time.monotonic() - began, _cpu() - before, None)
        else:
            before = _cpu()
            with Machines(1 + MACHINES, options.delay) as machines:
                pool = Pool(machines, 1 + MACHINES, folder)
                pool.wait()
                began = time.monotonic()
                found = _played(machines, pool, [*command, "--listen", "workers"], folder, lose=options.lose)
                seconds, crossed = time.monotonic() - began, machines.crossed
            _show(f"{MACHINES} machines", found, expected, seconds, _cpu() - before, crossed)
    return 0


def _played(
    machines: Machines, pool: Pool, command: list[str], folder: Path, *, lose: int | None
) -> dict[str, Any]:
    with (folder / "result").open("w+") as result:
        words = [*command, "--workers", pool.url]
        process = machines.start(0, *words, cwd=folder, stdout=result, stderr=subprocess.PIPE, text=True)
        assert process.stderr is not None
        for line in process.stderr:
            print(f"    {line.rstrip()}", file=sys.stderr)
            if lose and line.startswith("running"):
                machines.kill(lose)
                print(f"    machine {lose} is lost", file=sys.stderr)
                lose = None
        if process.wait():
            sys.exit("the run has failed")
        if lose:
            sys.exit("the run was over before a machine could be lost; expected a longer --delay")
        result.seek(0)
        found: dict[str, Any] = json.load(result)
    return found


def _show(
    where: str,
    found: dict[str, Any],
    expected: dict[str, Any],
    seconds: float,
    cpu: float,
    crossed: int | None,
) -> None:
    same = all(found[key] == expected[key] for key in ("allocation", "prices", "taxes"))
    between = f", {crossed / 1e6:.0f} MB between machines" if crossed is not None else ""
    print(
        f"{where}: {seconds:.0f} s from the command to its result, {found['rounds']} rounds, "
        f"{cpu:.0f} s of CPU, {found['bytes'] / 1e6:.1f} MB of messages{between}; "
        f"{'the same as in lockstep, bit for bit' if same else 'DIFFERENT RESULT'}"
    )


def _cpu() -> float:
    """Return the CPU seconds of all child processes that have exited."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


if __name__ == "__main__":
    began = time.monotonic()
    code = main()
    print(f"{time.monotonic() - began:.0f} s in all")
    sys.exit(code)
