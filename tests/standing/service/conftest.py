"""Fixtures that run a three-member standing network on a real broker, and that access it with the same
tools as the agents' owners would.
"""

import asyncio
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import sys
import tomllib

import pytest

import vicinal
from tests.broker.conftest import server as server
from vicinal._cli.entry_point import main
from vicinal._standing.operator.broker_supervisor import serve_network_broker
from vicinal._standing.service.owner_messages import decision_to_json

NETWORK = """\
name = "garage"
broker = {{ url = "{scheme}://127.0.0.1:{port}" }}
environment = {{ capacities = [18.0], floor = 0 }}
mechanism = {{ name = "summary" }}
topology = {{ nodes = ["a", "b", "c"], edges = [["a", "b"], ["b", "c"], ["c", "a"]] }}
fallback = {{ a = 8.0, b = 6.0, c = 4.0 }}
decisions = {{ interval = {interval}, guard = {guard}, grace = {grace}, step = 0.001 }}
"""
# Each member's utility is theta x^2 + sigma x with theta = -0.5, so its demand is sigma - price. If a, b and
# c take part, the price is 2 and their shares are 5, 6 and 7.
SIGMA = {"a": 7, "b": 8, "c": 9, "f": 6}
# Seconds after which a wait is considered a hang.
HANG = 120
needs_clients = pytest.mark.skipif(not shutil.which("mosquitto_sub"), reason="needs the Mosquitto clients")


def confirmed(**expected):
    """Return a predicate that tests whether a decision, given as JSON data, is confirmed and has the
    expected values. The values may differ by 0.001, the precision to which shares are rounded.
    """
    return lambda decision: (
        decision["status"] == "confirmed"
        and ({key: decision[key] for key in expected} == pytest.approx(expected, abs=0.0011))
    )


class Feed:
    """A queue of items, such as messages or log lines, that a test can wait for. Each call to ``until``
    resumes after the item that the previous call returned.
    """

    def __init__(self):
        self.items, self._queue = [], asyncio.Queue()

    def add(self, item):
        self.items.append(item)
        self._queue.put_nowait(item)

    def skip(self):
        """Make the next call to ``until`` ignore the items that have already arrived."""
        self._queue = asyncio.Queue()
        return self

    async def until(self, wanted=lambda item: True):
        """Wait for the next item that matches ``wanted``, which is a predicate or a substring, and return
        it.
        """
        try:
            async with asyncio.timeout(HANG):
                while True:
                    item = await self._queue.get()
                    if wanted(item) if callable(wanted) else wanted in str(item):
                        return item
        except TimeoutError:
            pytest.fail(f"still waiting for {wanted!r}; the last items were {self.items[-4:]}")


async def start_process(stack, *words, parse=str):
    """Start a process that ends with ``stack``. Its ``feed`` attribute collects the lines of stdout, and its
    ``log`` attribute those of stderr.
    """
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*map(str, words), stdout=pipe, stderr=pipe)
    process.feed, process.log = Feed(), Feed()

    async def collect(stream, feed, parse):
        async for line in stream:
            feed.add(parse(line.decode().strip()))

    async def stop():
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await asyncio.gather(process.wait(), process.reading)
        print(*process.log.items, sep="\n")

    process.reading = asyncio.gather(
        collect(process.stdout, process.feed, parse), collect(process.stderr, process.log, str)
    )
    stack.push_async_callback(stop)
    return process


class Garage:
    """A standing network under test: its configuration folder, and the broker, agents and clients that the
    test starts. Closing the exit stack ``stack`` stops them all.
    """

    def __init__(self, root, stack, *, scheme="mqtt", interval=None, options=("--no-keys",)):
        # Each decision must finish within one interval, so use longer intervals on a busy machine.
        self.interval = interval = interval or 0.5 * min(8, 1 + os.getloadavg()[0] // (3 * os.cpu_count()))
        root.mkdir()
        self.root, self.folder, self._stack = root, root / "network", stack
        self.file, self.source = self.folder / "network.toml", root / "garage.toml"
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        timing = {"interval": interval, "guard": 0.9 * interval, "grace": 0.3 * interval}
        self.source.write_text(NETWORK.format(scheme=scheme, port=self.port, **timing))
        assert main(["network", "init", str(self.source), "--out", str(self.folder), *options]) == 0
        for member, sigma in SIGMA.items():
            (root / f"{member}.toml").write_text(f'family = "quadratic"\ntheta = -0.5\nsigma = {sigma}\n')

    async def change(self, action, *words):
        """Run ``vicinal network ACTION`` on the folder, and return its exit code."""
        return await asyncio.to_thread(main, ["network", action, str(self.folder), *map(str, words)])

    async def serve(self, program="nats"):
        """Start the broker from this process."""
        self.broker_log = Feed()
        self._spawn(serve_network_broker(self.folder, program, None, self.broker_log.add))
        await self.broker_log.until("serving")

    def signal_broker(self, number):
        os.kill(int(re.findall(r", process (\d+)", str(self.broker_log.items))[-1]), number)

    async def crash_broker(self):
        """Kill the broker's server, and wait until it has been restarted."""
        self.signal_broker(signal.SIGKILL)
        await self.broker_log.until("serving")

    def arguments(self, member):
        return {
            "credentials": self.folder / "logins" / f"{member}.login",
            "input": self.root / f"{member}.toml",
            "state": self.root / member,
        }

    async def join(self, member, file=None, **options):
        """Start an agent in this process. The returned agent's ``feed`` attribute collects its decisions
        as JSON data.
        """
        joining = vicinal.join(file or self.file, **self.arguments(member) | options)
        agent = await self._stack.enter_async_context(joining)
        agent.feed = Feed()

        async def collect():
            async for decision in agent.decisions():
                agent.feed.add(decision_to_json(decision))

        self._spawn(collect())
        return agent

    async def start(self, *words, parse=str):
        return await start_process(self._stack, *words, parse=parse)

    async def start_agent(self, member, *more, prefix=()):
        options = [f"--{key}={value}" for key, value in self.arguments(member).items()]
        command = sys.executable, "-m", "vicinal", "agent", self.file
        return await self.start(*prefix, *command, *options, *more, parse=json.loads)

    async def publish(self, owner, topic, text, *more):
        """Send a message with mosquitto_pub, and return its exit code."""
        process = await self.start("mosquitto_pub", *self._client(owner, topic), "-m", text, *more)
        return await process.wait()

    async def subscribe(self, owner, topic, parse=json.loads, *, wait=True):
        """Return the feed of a topic's messages, received with mosquitto_sub.

        ``wait`` waits until the owner's agent is seen online, which proves that the subscription is active.
        """
        feed = Feed()

        def receive(line):
            name, _, payload = line.partition(" ")
            if name == f"garage/{topic}":
                feed.add(parse(payload))
            return line

        words = *self._client(owner, topic), "-t", f"garage/{owner}/availability", "-v"
        process = await self.start("mosquitto_sub", *words, parse=receive)
        if wait:
            await process.feed.until("availability online")
        return feed

    def _client(self, owner, topic):
        login = tomllib.loads((self.folder / "logins" / f"{owner}.owner.login").read_text())
        tls = ["--cafile", self.folder / "ca.pem"] if (self.folder / "ca.pem").exists() else []
        user = "-u", login["user"], "-P", login["password"]
        return "-h", "127.0.0.1", "-p", self.port, *tls, *user, "-t", f"garage/{topic}"

    def _spawn(self, work):
        task = asyncio.create_task(work)

        async def stop():
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

        self._stack.push_async_callback(stop)


@pytest.fixture
async def make_garage(tmp_path):
    async with contextlib.AsyncExitStack() as stack:
        yield lambda name="the garage", **options: Garage(tmp_path / name, stack, **options)
