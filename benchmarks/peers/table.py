"""Compare vicinal with other frameworks on the same workload: ``python -m benchmarks --peers``.

On first use, the frameworks are installed into a separate virtual environment inside the current one. Runs
are interleaved and ratios are taken within each repetition, to cancel drift in machine speed.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import statistics
import subprocess
import sys
import venv
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.rounds import measure
from vicinal.broker.access import Grant, new_password
from vicinal.broker.embedded import EmbeddedBroker

if TYPE_CHECKING:
    from collections.abc import Callable

HERE = Path(__file__).parent
PLACE = Path(sys.prefix) / "peers"
ROUNDS = 600
# Limit NumPy to one thread per process, because 31 processes share two cores and the arrays are small.
_ALONE = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}

Figures = dict[str, float]


def environment() -> Path:
    """Return the Python interpreter that has the other frameworks, installing them if needed."""
    python, wanted = PLACE / "bin" / "python", HERE / "requirements.txt"
    there = PLACE / "requirements.txt"
    if not there.exists() or there.read_text() != wanted.read_text():
        print(f"installing {wanted} into {PLACE}", file=sys.stderr)
        venv.create(PLACE, with_pip=True, clear=True)
        install = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*install, "--requirement", wanted], check=True)
        there.write_text(wanted.read_text())
    return python


def peer(name: str, *arguments: object) -> Figures:
    """Run the benchmark of one framework and return its measurements."""
    command = [environment(), "-m", f"benchmarks.peers.with_{name}", str(ROUNDS), *map(str, arguments)]
    done = subprocess.run(
        command,
        cwd=HERE.parent.parent,
        env={**os.environ, **_ALONE},
        stdout=subprocess.PIPE,
        check=True,
    )
    # Skip the lines that osBrain's name server prints.
    found: Figures = json.loads(next(line for line in done.stdout.splitlines() if line.startswith(b"{")))
    return found


def mango() -> Figures:
    """Run the benchmark in the mango-agents framework with two processes, and return its measurements."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        ports = [one.getsockname()[1], other.getsockname()[1]]
    return peer("mango", *ports)


def aiomqtt() -> Figures:
    """Measure bare aiomqtt clients over vicinal's embedded broker."""

    async def play() -> Figures:
        user = Grant("peer", new_password(), ("peers/#",), ("peers/#",))
        async with EmbeddedBroker([user]) as broker:
            place = broker.address
            return await asyncio.to_thread(
                peer, "aiomqtt", place.host, place.port, user.user, user.password, broker.pid
            )

    return asyncio.run(play())


PLAYERS: dict[str, Callable[[], Figures]] = {
    "vicinal, 31 processes": lambda: measure("tree", None, "agent", 1500, []),
    "osBrain, 31 processes": lambda: peer("osbrain"),
    "aiomqtt alone, 31 processes": aiomqtt,
    "vicinal, 2 processes": lambda: measure("tree", 2, "host", 6000, []),
    "mango, 2 processes": mango,
    "vicinal, 2 processes, arrays": lambda: measure("tree", 2, "host", 12000, [], arrays=True),
}
# The vicinal configurations with which each framework is compared.
PAIRS = {
    "osBrain, 31 processes": ["vicinal, 31 processes"],
    "aiomqtt alone, 31 processes": ["vicinal, 31 processes"],
    "mango, 2 processes": ["vicinal, 2 processes", "vicinal, 2 processes, arrays"],
}


def ratio(above: list[Figures], below: list[Figures], column: str) -> str:
    """Compare two lists of runs pairwise on the measurement ``column``. Return the median of the ratios
    ``above / below`` as text.
    """
    return f"{statistics.median(a[column] / b[column] for a, b in zip(above, below, strict=True)):.2f}"


def compare(repeats: int) -> None:
    """Measure all frameworks alternately and print the table."""
    runs: dict[str, list[Figures]] = {name: [] for name in PLAYERS}
    environment()
    for turn in range(repeats):
        for name, play in PLAYERS.items():
            print(f"turn {turn + 1} of {repeats}: {name}", file=sys.stderr)
            runs[name].append(play())
    print("\nneighbour exchange on a tree of 31, 33 float64 per message")
    print("| | rounds/s | CPU, us/message | vicinal is faster by | with less CPU by | each, rounds/s |")
    print("|---|---|---|---|---|---|")
    for name, found in runs.items():
        speed, cpu = ([run[column] for run in found] for column in ("rounds_per_second", "us_per_message"))
        ours = [runs[own] for own in PAIRS.get(name, ())]
        ratios = [
            "; ".join(ratio(own, found, "rounds_per_second") for own in ours),
            "; ".join(ratio(found, own, "us_per_message") for own in ours),
        ]
        each = ", ".join(f"{one:.0f}" for one in speed)
        medians = f"{statistics.median(speed):.0f} | {statistics.median(cpu):.0f}"
        print(f"| {name} | {medians} | {' | '.join(ratios)} | {each} |")
