"""Measure the summary mechanism over the broker as the network grows: ``python -m benchmarks.scale [N ...]``.

Each run is a separate command, timed from start to end. It uses the embedded broker, and two hosts with one
connection each. Memory is each process's peak resident size (VmHWM). Linux only, because it reads /proc.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

SCENARIO = "summary-tree-1023"
SAMPLE_EVERY = 0.25  # seconds


@dataclass
class Usage:
    """The resource usage of a process and its descendants, sampled while they run.

    Attributes:
        peak: process id -> peak resident memory in KiB.
        name: process id -> command name.
        parent: process id -> parent's process id.
    """

    peak: dict[int, int] = field(default_factory=dict)
    name: dict[int, str] = field(default_factory=dict)
    parent: dict[int, int] = field(default_factory=dict)

    def sample(self, root: int) -> None:
        """Sample the usage of a process and all its descendants."""
        for entry in Path("/proc").iterdir():
            if not entry.name.isdigit():
                continue
            try:
                stat, status = (entry / "stat").read_text(), (entry / "status").read_text()
            except OSError:
                continue  # the process has exited
            pid, rest = int(entry.name), stat[stat.rindex(")") + 2 :].split()
            self.parent[pid], self.name[pid] = int(rest[1]), stat[stat.index("(") + 1 : stat.rindex(")")]
            if pid == root or self._descends(pid, root):
                for line in status.splitlines():
                    if line.startswith("VmHWM:"):
                        self.peak[pid] = int(line.split()[1])

    def _descends(self, pid: int, root: int) -> bool:
        seen = 0
        while (pid := self.parent.get(pid, 0)) and seen < 8:
            if pid == root:
                return True
            seen += 1
        return False


def measured(n: int) -> tuple[dict[str, Any], float, Usage, int]:
    """Run the scenario with ``n`` agents in a subprocess. Return its result, the wall time, the resource
    usage and the process id.
    """
    with tempfile.TemporaryDirectory() as directory:
        command = [
            *(sys.executable, "-m", "vicinal._cli.entry_point", "run", SCENARIO, "--json", "--quiet"),
            *("--out", str(Path(directory) / "run")),
            *("--set", f"topology.agents={n}"),
            *("--set", f"environment.capacities=[{n}.0]"),
            *("--set", "record.plot=false"),
            *("--hosts", "2", "--set", "broker.connections=host"),
        ]
        began = time.monotonic()
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        usage, over = Usage(), threading.Event()

        def watch() -> None:
            while not over.wait(SAMPLE_EVERY):
                usage.sample(process.pid)

        watching = threading.Thread(target=watch)
        watching.start()
        output, _ = process.communicate()
        seconds = time.monotonic() - began
        over.set()
        watching.join()
        if process.returncode:
            raise SystemExit(f"the run of {n} agents ended with code {process.returncode}")
        return json.loads(output), seconds, usage, process.pid


def main() -> None:
    """Print a Markdown table with one row for each number of agents."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", type=int, metavar="N", default=(1000, 10_000))
    sizes = parser.parse_args().sizes
    print("| agents | seconds | rounds | messages | relative error | hosts, MiB | broker, MiB |")
    print("|---|---|---|---|---|---|---|")
    for n in sizes:
        result, seconds, usage, pid = measured(n)
        broker = sum(kib for p, kib in usage.peak.items() if usage.name[p] == "nats-server")
        # The hosts are the runner's grandchildren, because it starts them through a fork server.
        hosts = sum(
            kib
            for p, kib in usage.peak.items()
            if usage.parent.get(usage.parent[p]) == pid and usage.name[p].startswith("python")
        )
        outcome = f"{result['rounds']} | {result['messages']:,} | {result['allocation_error']:.0e}"
        print(f"| {n:,} | {seconds:.1f} | {outcome} | {hosts / 1024:.0f} | {broker / 1024:.0f} |", flush=True)


if __name__ == "__main__":
    main()
