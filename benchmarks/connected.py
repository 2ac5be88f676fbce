"""Round trips and memory of ``vicinal.connect``, beside plain aiomqtt: ``python -m benchmarks.connected``.

A caller and an echo, each in its own process, exchange a small dict through a broker on loopback. The
programs take turns, and each figure is the median of the turns. The CPU time is that of both processes,
without the broker. Stores are in a temporary folder, which ``TMPDIR`` can put on another disk.
"""

import argparse
import asyncio
import contextlib
import os
import statistics
import sys
import tempfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from vicinal.broker import access
from vicinal.broker._faults.proxy import FaultInjectingProxy
from vicinal.broker.embedded import EmbeddedBroker, Server

PROGRAMS = {"builtin": "`connect`", "aiomqtt": '`connect`, `client="aiomqtt"`', "plain": "plain aiomqtt"}
ROLES = ("caller", "echo")
GRANTS = {role: access.Grant(role, access.new_password(), ("#",), ("#",)) for role in ROLES}
WIDTH = 50
TIMEOUT = 300


@dataclass
class Pair:
    """A caller and its echo."""

    caller: asyncio.subprocess.Process
    echo: asyncio.subprocess.Process

    async def make_calls(self, count: int, width: int) -> float:
        """Return the seconds that these calls take."""
        assert self.caller.stdin is not None
        assert self.caller.stdout is not None
        self.caller.stdin.write(f"{count} {width}\n".encode())
        return float(await asyncio.wait_for(self.caller.stdout.readline(), TIMEOUT))

    def read_cpu_seconds(self) -> float:
        """Return the CPU time of both processes so far."""
        fields = [
            self._read(pid, "stat").rpartition(")")[2].split() for pid in (self.caller.pid, self.echo.pid)
        ]
        return sum(int(stat[11]) + int(stat[12]) for stat in fields) / os.sysconf("SC_CLK_TCK")

    def describe_memory(self) -> str:
        """Return the resident MiB of both processes, as two cells of a table."""
        pages = [int(self._read(pid, "statm").split()[1]) for pid in (self.caller.pid, self.echo.pid)]
        return " | ".join(f"{count * os.sysconf('SC_PAGE_SIZE') / 2**20:.1f}" for count in pages)

    @staticmethod
    def _read(pid: int, name: str) -> str:
        return Path(f"/proc/{pid}/{name}").read_text()


@contextlib.asynccontextmanager
async def start_pair(program: str, port: int, folder: str = "") -> AsyncIterator[Pair]:
    """Run both processes of a program, and yield them once they have warmed up."""
    processes = []
    try:
        for role in ROLES:
            url = f"mqtt://{role}:{GRANTS[role].password}@127.0.0.1:{port}"
            words = [
                "-m",
                "benchmarks.connected_programs",
                program,
                role,
                url,
                folder if role == "echo" else "",
            ]
            pipe = asyncio.subprocess.PIPE
            processes.append(
                await asyncio.create_subprocess_exec(sys.executable, *words, stdin=pipe, stdout=pipe)
            )
        pair = Pair(*processes)
        await pair.make_calls(2 * WIDTH, WIDTH)
        yield pair
    finally:
        for process in processes:
            process.kill()
            await process.wait()


async def measure_rates(program: str, port: int, calls: int) -> list[float]:
    """Return the round trips a second, their CPU µs, and the rate with stores, each alone and together."""
    rates = []
    cpu_microseconds = []
    async with start_pair(program, port) as pair:
        for width in (1, WIDTH):
            before = pair.read_cpu_seconds()
            rates.append(calls / await pair.make_calls(calls, width))
            cpu_microseconds.append((pair.read_cpu_seconds() - before) / calls * 1e6)
    with tempfile.TemporaryDirectory() as folder:
        async with start_pair(program, port, folder) as pair:
            stored_rates = [4 * WIDTH / await pair.make_calls(4 * WIDTH, width) for width in (1, WIDTH)]
    return [*rates, *cpu_microseconds, *stored_rates]


async def print_rates(port: int, calls: int, turns: int) -> None:
    """Print the table of round trips."""
    rows: dict[str, list[list[float]]] = {program: [] for program in PROGRAMS}
    for _ in range(turns):
        for program, measured in rows.items():
            measured.append(await measure_rates(program, port, calls))
    together = f"with {WIDTH} at once"
    print(f"| program | trips/s | {together} | CPU µs a trip | {together} | trips/s, stored | {together} |")
    print(f"|---|{'--:|' * 6}")
    for program, measured in rows.items():
        medians = (f"{statistics.median(column):,.0f}" for column in zip(*measured, strict=True))
        print(f"| {PROGRAMS[program]} | {' | '.join(medians)} |", flush=True)


async def print_memory(broker: EmbeddedBroker, calls: int, reconnections: int) -> None:
    """Print the memory at the start, after the calls, and after both nodes have lost their connections."""
    print("\n| resident MiB | caller | echo |\n|---|--:|--:|")
    async with start_pair("plain", broker.address.port) as pair:
        print(f"| plain aiomqtt, after {2 * WIDTH} calls | {pair.describe_memory()} |")
    proxy = FaultInjectingProxy(broker.address)
    port = (await proxy.start()).port
    async with start_pair("builtin", port) as pair:
        print(f"| `connect`, after {2 * WIDTH} calls | {pair.describe_memory()} |")
        await pair.make_calls(calls, WIDTH)
        print(f"| after {calls:,} more | {pair.describe_memory()} |", flush=True)
        for _ in range(reconnections):
            await proxy.stop()
            proxy = FaultInjectingProxy(broker.address, port=port)
            await proxy.start()
            await pair.make_calls(1, 1)
        print(f"| after {reconnections:,} reconnections | {pair.describe_memory()} |")
    await proxy.stop()


async def main() -> None:
    """Print the tables that the command line asks for."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["rates", "memory"])
    parser.add_argument("--server", choices=["nats", "mosquitto"], default="nats")
    parser.add_argument("--turns", type=int, default=5)
    parser.add_argument("--scale", type=int, default=1, help="multiplies the calls and reconnections")
    options = parser.parse_args()
    server: Server = options.server
    async with EmbeddedBroker(list(GRANTS.values()), server) as broker:
        if options.only != "memory":
            await print_rates(broker.address.port, 2000 * options.scale, options.turns)
        if options.only != "rates":
            await print_memory(broker, 100_000 * options.scale, 100 * options.scale)


if __name__ == "__main__":
    asyncio.run(main())
