"""Measure whether a round costs more in a longer run: ``python -m benchmarks.long_runs``.

Two agents record a number in each round, save snapshots, and send messages of varying length. The costs are
those of all processes, less those of a run of a few rounds. The exit code is 1 if a round of the longer run
costs over 1.2 times as much, or if the record ever has 100 files.
"""

import argparse
import contextlib
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.process_tree import count_cpu_seconds, list_processes

if TYPE_CHECKING:
    from collections.abc import Callable

    Start = Callable[..., subprocess.Popen[bytes]]

FEW_ROUNDS = 100
MAX_RATIO = 1.2
MAX_FILES = 99
POLL_SECONDS = 0.25
TIMEOUT = 1800
BROKERS = ("nats-server", "mosquitto")
AGENTS = """
from vicinal.mechanisms import Say

def count(config, resume=None):
    for k in range(resume or 0, config.rules["rounds"]):
        yield Say("x" * (k % 3), record={"x": k / 7}, snapshot=k)
    return 0
"""
SCENARIO = """
topology.edges = [["a", "b"]]
recovery.durable = "snapshot"
record = {{ every = 1, plot = false }}
mechanism = {{ agent = "counting:count", expected = 0, rules.rounds = {} }}
"""


@dataclass(frozen=True)
class Costs:
    """The costs of a whole run. ``written_bytes`` omits the broker, which writes to its sockets."""

    cpu_seconds: float
    written_bytes: int
    most_chunks: int
    files_left: int


def start_run(start: Start, folder: Path) -> list[subprocess.Popen[bytes]]:
    """Start ``vicinal run``, and return the processes to wait for."""
    return [start("run", "scenario.toml", "--quiet")]


def start_machines(start: Start, folder: Path) -> list[subprocess.Popen[bytes]]:
    """Start a broker, a recorder and the agents with ``vicinal start``, and return all but the broker."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
    start("deploy", "machines", "scenario.toml", "--out", "lab", "--at", f"127.0.0.1:{port}").wait(TIMEOUT)
    start("start", "lab/broker")
    recorder = start("start", "lab/recorder")
    while recorder.poll() is None and "start the agents" not in (folder / "output.txt").read_text():
        time.sleep(POLL_SECONDS)
    return [recorder, start("start", "lab/agent-a"), start("start", "lab/agent-b")]


MODES = {"vicinal run": start_run, "vicinal start": start_machines}


def read_written_bytes(process: int | str) -> int:
    """Return the bytes that a process, and its children that have ended, have passed to ``write``."""
    return int(Path(f"/proc/{process}/io").read_text().split("wchar:")[1].split()[0])


def measure(mode: str, rounds: int) -> Costs:
    """Play one run, and return its costs."""
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        (folder / "counting.py").write_text(AGENTS)
        (folder / "scenario.toml").write_text(SCENARIO.format(rounds))
        output = stack.enter_context((folder / "output.txt").open("ab"))
        started: list[subprocess.Popen[bytes]] = []

        def start(*arguments: str) -> subprocess.Popen[bytes]:
            command = [sys.executable, "-m", "vicinal", *arguments]
            started.append(subprocess.Popen(command, cwd=folder, stdout=output, stderr=output))
            stack.callback(started[-1].wait)
            stack.callback(started[-1].terminate)
            return started[-1]

        cpu_before, written_before = count_cpu_seconds(), read_written_bytes("self")
        awaited = MODES[mode](start, folder)
        broker_bytes = most_chunks = 0
        deadline = time.monotonic() + TIMEOUT
        while None in [process.poll() for process in awaited] and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            for pid in (pid for process in started for pid in list_processes(process.pid)):
                with contextlib.suppress(OSError):  # the process has ended
                    if Path(f"/proc/{pid}/comm").read_text().strip() in BROKERS:
                        broker_bytes = max(broker_bytes, read_written_bytes(pid))
            with contextlib.suppress(FileNotFoundError):  # the chunks have just been merged
                most_chunks = max(most_chunks, len(list(folder.glob("**/runs/*/telemetry/*"))))
        if any(process.returncode != 0 for process in awaited):
            raise SystemExit(f"{mode} failed:\n{(folder / 'output.txt').read_text()}")
        if not broker_bytes:
            raise SystemExit(f"{mode}: the writes of {' or '.join(BROKERS)} could not be read from /proc")
        stack.close()
        written = read_written_bytes("self") - written_before - broker_bytes
        files_left = sum(path.is_file() for path in folder.glob("**/runs/*/**/*"))
        return Costs(count_cpu_seconds() - cpu_before, written, most_chunks, files_left)


def main() -> int:
    """Print the table, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, nargs=2, default=[10_000, 100_000])
    parser.add_argument("--only", choices=MODES)
    chosen = parser.parse_args()
    columns = ["command", "rounds", "CPU per round, µs", "bytes per round", "most chunks", "files left"]
    print("|", " | ".join(columns), "|\n" + "|---" * len(columns) + "|")
    holds = True
    for mode in [chosen.only] if chosen.only else MODES:
        measure(mode, FEW_ROUNDS)  # fill the caches of bytecode
        fixed = measure(mode, FEW_ROUNDS)
        per_round = []
        for rounds in chosen.rounds:
            costs = measure(mode, rounds)
            cpu = 1e6 * (costs.cpu_seconds - fixed.cpu_seconds) / (rounds - FEW_ROUNDS)
            written = (costs.written_bytes - fixed.written_bytes) / (rounds - FEW_ROUNDS)
            per_round.append((cpu, written))
            holds &= costs.most_chunks <= MAX_FILES
            cells = f"{cpu:,.0f} | {written:,.0f} | {costs.most_chunks} | {costs.files_left}"
            print(f"| `{mode}` | {rounds:,} | {cells} |", flush=True)
        holds &= all(longer <= MAX_RATIO * shorter for shorter, longer in zip(*per_round, strict=True))
    print(f"\nThe limits {'hold' if holds else 'are exceeded'}.")
    return int(not holds)


if __name__ == "__main__":
    sys.exit(main())
