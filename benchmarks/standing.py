"""Measure a standing network of real processes on this machine: python -m benchmarks.standing

The experiments are ``steady`` (decisions without faults, with new inputs in every interval), ``crashes``
(SIGKILL for agents and the broker) and ``idle`` (three agents with constant inputs). It needs Linux.
``--short`` runs only ``steady``, without and with keys, in about a minute.
"""

import argparse
import asyncio
import contextlib
import json
import os
import random
import re
import signal
import socket
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._cli.exit_handling import await_until_signal
from vicinal._standing.operator.create_folder import create_network_folder
from vicinal._standing.operator.network_folder import NetworkFolder
from vicinal._standing.service.key_file import create_key_if_missing
from vicinal._standing.service.owner_messages import decision_to_json
from vicinal._standing.service.statement import LedgerStatement, open_ledgers
from vicinal._standing.topics import MemberTopics, owner_user
from vicinal.broker.mqtt import make_transport

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

# Each experiment's title and result in words. The fields are filled with its measurements.
ROWS = {
    "steady": (
        "new inputs in every interval",
        (
            "{confirmed:.0%} of {intervals} decisions confirmed, in a median of {median_rounds:.0f} rounds "
            "and {median_seconds:.2f} s; {agent_cpu_ms_per_decision:.0f} ms of CPU per agent and "
            "{broker_cpu_ms_per_decision:.0f} ms in the broker; {agent_mb_at_end:.0f} MB per agent"
        ),
    ),
    "crashes": (
        "SIGKILL during a decision",
        (
            "all decide again within {agent_intervals_to_resume:.1f} intervals of an agent's return, and "
            "{broker_intervals_to_resume:.1f} of the broker's"
        ),
    ),
    "idle": ("three agents with constant inputs", "{percent_of_a_core:.2f}% of a core each"),
}
EXPERIMENTS = tuple(ROWS)
FALLBACK = 4.0
BROKER = "broker"
# Seconds after which a wait counts as a failure.
HANG = 300
# The duration of each measurement of ``--short``.
SHORT_SECONDS = 14.0


class Network:
    """The processes under test: a broker, and one ``vicinal agent`` per member of the network. The graph
    is a binary tree or a ring with chords (degree 4).

    Attributes:
        printed: decision number -> member -> the decision that the agent printed at the time.
    """

    def __init__(self, root: Path, agents: int, interval: float, server: str, graph: str, keys: bool) -> None:
        self.root, self.interval = root, interval
        self.members = names = [f"m{k:02}" for k in range(agents)]
        hops = 1, max(1, int(agents**0.5))
        edges = {tuple(sorted((names[k], names[(k + hop) % agents]))) for k in range(agents) for hop in hops}
        if graph == "tree":
            edges = {(names[(k - 1) // 2], names[k]) for k in range(1, agents)}
        with socket.create_server(("127.0.0.1", 0)) as free:
            url = f"mqtt://127.0.0.1:{free.getsockname()[1]}"
        file = {
            "broker": {"url": url, "server": server},
            "environment": {"capacities": [FALLBACK * agents], "floor": 0},
            "mechanism": {"name": "summary"},
            "topology": {"nodes": names, "edges": sorted(edges)},
            "fallback": dict.fromkeys(names, FALLBACK),
            "decisions": {"interval": interval, "guard": interval / 2, "grace": interval / 4, "step": 0.001},
        }
        if keys:
            file["keys"] = {member: create_key_if_missing(root / member)[0].public for member in names}
        (root / "garage.json").write_text(json.dumps(file))
        create_network_folder(
            root / "garage.json", root / "network", "127.0.0.1", None, None, no_keys=not keys
        )
        self.folder = NetworkFolder.open(root / "network")
        for k, member in enumerate(names):
            (root / f"{member}.toml").write_text(f'family = "quadratic"\ntheta = -0.5\nsigma = {6 + k % 5}\n')
        self.printed: dict[int, dict[str, Any]] = defaultdict(dict)
        self.processes: dict[str, asyncio.subprocess.Process] = {}
        self.server_pid = 0
        self._readers: list[asyncio.Task[None]] = []

    async def start(self, name: str) -> float:
        """Start the broker or an agent, and return the time at which it reported that it is ready."""
        words = ["network", "broker", "network"]
        if name != BROKER:
            words = ["agent", "network/network.toml", f"--credentials=network/logins/{name}.login"]
            words += [f"--input={name}.toml", f"--state={name}", "--trust-operator"]
        self.processes[name] = process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "vicinal", *words),
            cwd=self.root,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        ready = asyncio.get_running_loop().create_future()
        self._readers.append(asyncio.create_task(self._read(name, process, ready)))
        async with asyncio.timeout(HANG):
            return await ready

    async def _read(self, name: str, process: Any, ready: asyncio.Future[float]) -> None:
        line = b""
        async for line in process.stdout:
            if line.startswith(b"{"):
                decision = json.loads(line)
                self.printed[decision["number"]].setdefault(name, {**decision, "received": time.time()})
            elif not ready.done() and (match := re.search(rb"started in|process (\d+)", line)):
                self.server_pid = int(match[1] or self.server_pid)
                ready.set_result(time.time())
        if not ready.done():
            ready.set_exception(RuntimeError(f"{name} did not start: {line.decode()}"))

    async def kill(self, name: str) -> None:
        """Kill an agent or the broker. For the broker, kill both the server and the process that would
        restart it.
        """
        if name == BROKER:
            os.kill(self.server_pid, signal.SIGKILL)
        self.processes[name].kill()
        await self.processes[name].wait()

    async def stop(self) -> None:
        for process in reversed(self.processes.values()):
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
        await asyncio.gather(*self._readers, *(process.wait() for process in self.processes.values()))

    def is_confirmed(self, number: int) -> bool:
        """Return whether all members took part in decision ``number``, and each confirmed it on time."""
        count, entries = len(self.members), self.printed[number].values()
        return count == sum(
            e["status"] == "confirmed" and e["members"] == count and not e["late"] for e in entries
        )

    async def wait_for_decision(self, after: float) -> float:
        """Wait until all members have confirmed the same decision, starting with the decision interval
        that contains the time ``after``. Return the time at which the last confirmation arrived.
        """
        number = int(after // self.interval)
        async with asyncio.timeout(HANG):
            while not self.is_confirmed(number):
                number += 1
                await sleep_until(number * self.interval)
        return max(entry["received"] for entry in self.printed[number].values())

    def usage(self) -> tuple[float, float]:
        """Return the CPU seconds used so far and the resident memory in MB, both averaged over the agents."""
        cpu, memory = zip(*(usage_of(self.processes[member].pid) for member in self.members), strict=True)
        return statistics.mean(cpu), statistics.mean(memory)

    def audit(self) -> dict[str, Any]:
        """Compare the agents' ledgers of decisions with each other and with the entries that they printed."""
        with open_ledgers([self.root / member for member in self.members]) as ledgers:
            statement = LedgerStatement(ledgers)
            stored = {(each.number, member): decision_to_json(each) for member, each in statement.read()}
        lost = 0
        for number, entries in self.printed.items():
            for member, entry in entries.items():
                keys = ("id", "share", "payment", *(["status"] if entry["status"] == "confirmed" else []))
                kept = stored.get((number, member))
                lost += kept is None or (
                    entry["id"] is not None and any(kept[key] != entry[key] for key in keys)
                )
        return {
            "ledger_entries": len(stored),
            "lost": lost,
            "conflicts": len(statement.comparison.conflicts),
            "peak_of_capacity": statement.comparison.peak[0] / (FALLBACK * len(self.members)),
        }


def usage_of(pid: int) -> tuple[float, float]:
    """Return a process's CPU seconds and resident memory in MB."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return seconds, int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / 1e6


async def sleep_until(moment: float) -> None:
    await asyncio.sleep(moment - time.time())


@contextlib.asynccontextmanager
async def running(
    agents: int, interval: float, server: str, graph: str, keys: bool
) -> AsyncIterator[Network]:
    with tempfile.TemporaryDirectory() as folder:
        network = Network(Path(folder), agents, interval, server, graph, keys)
        try:
            await network.start(BROKER)
            await asyncio.gather(*map(network.start, network.members))
            await network.wait_for_decision(time.time())
            yield network
        finally:
            await network.stop()


async def steady(network: Network, seconds: float) -> dict[str, Any]:
    """Send every member a new input in every interval, so that no decision reuses the previous result."""
    rng, interval, folder = random.Random(0), network.interval, network.folder
    async with contextlib.AsyncExitStack() as stack:
        owners = {}
        for member in network.members:
            user = owner_user(member)
            address = replace(folder.address, user=user, password=folder.passwords[user])
            owners[member] = make_transport("builtin", address, user, lambda topic, payload: None)
            await owners[member].open(HANG)
            stack.push_async_callback(owners[member].close)
        first = int(time.time() // interval) + 3
        numbers = range(first, first + max(1, round(seconds / interval)))
        for number in numbers:
            await sleep_until((number - 1.1) * interval)
            if number == first:
                before, broker = network.usage(), usage_of(network.server_pid)
            for member, owner in owners.items():
                owner.publish(MemberTopics("garage", member).set_input, b'{"sigma": %f}' % rng.uniform(3, 12))
            if (number - first) % 30 == 29:
                print(f"interval {number - first + 1} of {len(numbers)}", file=sys.stderr)
        await sleep_until(numbers[-1] * interval)
    after = network.usage()
    entries = [entry for number in numbers for entry in network.printed[number].values()]
    return {
        "intervals": len(numbers),
        "confirmed": sum(map(network.is_confirmed, numbers)) / len(numbers),
        "reasons": sorted({entry["reason"] for entry in entries if entry["reason"]})[:5],
        "median_rounds": statistics.median(entry["rounds"] for entry in entries),
        "median_seconds": statistics.median(entry["seconds"] for entry in entries),
        "longest_seconds": max(entry["seconds"] for entry in entries),
        "agent_cpu_ms_per_decision": 1000 * (after[0] - before[0]) / len(numbers),
        "broker_cpu_ms_per_decision": 1000 * (usage_of(network.server_pid)[0] - broker[0]) / len(numbers),
        "agent_mb_at_start": before[1],
        "agent_mb_at_end": after[1],
    }


async def crashes(network: Network, count: int) -> dict[str, Any]:
    """Kill and restart agents and the broker while decisions are in progress. Measure the most decision
    intervals that pass after a restart until all members confirm a decision again.
    """
    rng, interval, figures = random.Random(0), network.interval, defaultdict(list)
    for name in [*rng.choices(network.members, k=count), *[BROKER] * count]:
        latest = max(filter(network.is_confirmed, list(network.printed)))
        duration = max(entry["seconds"] for entry in network.printed[latest].values())
        await sleep_until((time.time() // interval + 1) * interval + rng.uniform(0, duration))
        await network.kill(name)
        await asyncio.sleep(rng.uniform(2, 3) * interval)
        launched, ready = time.time(), await network.start(name)
        resumed = await network.wait_for_decision(ready)
        kind = "broker" if name == BROKER else "agent"
        figures[f"{kind}_start_seconds"].append(round(ready - launched, 2))
        figures[f"{kind}_intervals_to_resume"].append(round((resumed - ready) / interval, 2))
    return {name: max(values) for name, values in figures.items()}


async def idle(network: Network) -> dict[str, Any]:
    """Measure the agents' CPU and memory use over two whole decision intervals with constant inputs."""
    before, seconds = network.usage(), 2 * network.interval
    await asyncio.sleep(seconds)
    after = network.usage()
    return {"percent_of_a_core": 100 * (after[0] - before[0]) / seconds, "agent_mb": after[1]}


async def measure(options: argparse.Namespace) -> None:
    print("| experiment | result | lost entries | conflicts | peak / capacity |\n|---|---|---|---|---|")
    runs = [(name, options.keys) for name in options.only]
    for name, keys in [("steady", False), ("steady", True)] if options.short else runs:
        agents, interval = (
            (3, options.idle_interval) if name == "idle" else (options.agents, options.interval)
        )
        async with running(agents, interval, options.server, options.graph, keys) as network:
            if name == "steady":
                figures = await steady(network, SHORT_SECONDS if options.short else options.seconds)
            else:
                figures = await (crashes(network, options.crashes) if name == "crashes" else idle(network))
            await network.stop()
            figures |= network.audit()
            print(json.dumps({"experiment": name, "keys": keys, **figures}), file=sys.stderr)
            title, result = ROWS[name]
            title += ", encrypted links" if keys else ""
            audit = "{lost} | {conflicts} | {peak_of_capacity:.6f}"
            print(f"| {title} | {result} | {audit} |".format(**figures), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=EXPERIMENTS, default=EXPERIMENTS)
    parser.add_argument("--keys", action="store_true", help="encrypt the links")
    parser.add_argument("--short", action="store_true", help="only steady, briefly, without and with keys")
    parser.add_argument("--agents", type=int, default=31)
    parser.add_argument("--interval", type=float, default=2.0)
    parser.add_argument("--seconds", type=float, default=600.0, help="the duration of the experiment steady")
    parser.add_argument("--crashes", type=int, default=5, help="kills of an agent, and as many of the broker")
    parser.add_argument("--idle-interval", type=float, default=30.0)
    parser.add_argument("--server", choices=("nats", "mosquitto"), default="nats")
    parser.add_argument("--graph", choices=("chords", "tree"), default="chords")
    asyncio.run(await_until_signal(measure(parser.parse_args())))


if __name__ == "__main__":
    main()
