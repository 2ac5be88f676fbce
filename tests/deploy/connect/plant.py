"""A broker with logins for a few nodes, programs that use it, and a cable that tests can break."""

import asyncio
import contextlib
import os
import re
import signal
import sys
from dataclasses import replace
from pathlib import Path

import vicinal
from tests.ports import choose_free_port
from vicinal.broker import access, mqtt
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.workload import Workload

ROOT = Path(__file__).parents[3]
WAIT = 60  # seconds; it only catches hangs
USERS = ("a", "b", "c", "d", "e", "other")


async def until(condition):
    async with asyncio.timeout(WAIT):
        while not (result := condition()):  # noqa: ASYNC110 (the conditions have no event)
            await asyncio.sleep(0.005)
    return result


async def exchange(sender, receiver, body):
    """Send a message until it arrives, as an agent must."""
    async with asyncio.timeout(WAIT):
        while True:
            sender.send(receiver.id, body)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.05):
                    while await receiver.receive() != (sender.id, body):
                        pass
                    return


class Plant:
    """The network ``plant``. Its Mosquitto allows one connection for each login."""

    def __init__(self, server, grants=None, message_mib=1):
        grants = grants or [access.Grant(user, access.new_password(), ("#",), ("#",)) for user in USERS]
        self.passwords = {grant.user: grant.password for grant in grants}
        self.broker = EmbeddedBroker(grants, server, choose_free_port(), workload=Workload(message_mib))

    async def __aenter__(self):
        await self.broker.start()
        return self

    async def __aexit__(self, *exception):
        await self.broker.stop()

    def url(self, user, port=None):
        return f"mqtt://{user}:{self.passwords[user]}@127.0.0.1:{port or self.broker.address.port}"

    def join(self, name, neighbours="ab", *, user=None, port=None, **options):
        url = self.url(user or name, port)
        return vicinal.connect(url, network="plant", id=name, neighbours=list(neighbours), **options)

    async def kill_broker(self):
        os.kill(self.broker.pid, signal.SIGKILL)
        await self.broker.wait_ended()

    @contextlib.asynccontextmanager
    async def open_client(self, on_message=lambda topic, payload: None):
        """Yield a plain MQTT client."""
        address = replace(self.broker.address, user="other", password=self.passwords["other"])
        client = mqtt.make_transport("builtin", address, "plain", on_message)
        await client.open(WAIT)
        try:
            yield client
        finally:
            await client.close()


class Program:
    """A process whose output is collected in ``lines``."""

    def __init__(self, process):
        self.process = process
        self.lines = []
        self._reading = asyncio.create_task(self._read())

    async def _read(self):
        async for line in self.process.stdout:
            self.lines.append(line.decode().removesuffix("\n"))

    async def expect(self, pattern, *, is_new=False):
        """Wait for a line that matches, and return the match."""
        start = len(self.lines) if is_new else 0

        def search():
            found = next(filter(None, (re.search(pattern, line) for line in self.lines[start:])), None)
            assert found or not self._reading.done(), f"it ended without {pattern!r}: {self.lines[-30:]}"
            return found

        try:
            return await until(search)
        except TimeoutError:
            raise AssertionError(f"no line matches {pattern!r}: {self.lines[-30:]}") from None

    async def wait(self):
        async with asyncio.timeout(WAIT):
            await asyncio.shield(self._reading)
            return await self.process.wait()

    async def stop(self, number=signal.SIGTERM):
        with contextlib.suppress(ProcessLookupError):
            self.process.send_signal(number)
        return await self.wait()

    async def kill(self):
        await self.stop(signal.SIGKILL)


class Programs:
    """Starts programs in a folder."""

    def __init__(self, folder):
        self.folder = folder
        self._started = []

    async def start(self, *words, **variables):
        environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"} | variables
        process = await asyncio.create_subprocess_exec(
            *map(str, words),
            cwd=self.folder,
            env=environment,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        self._started.append(Program(process))
        return self._started[-1]

    async def python(self, *words, **variables):
        return await self.start(sys.executable, *words, **variables)

    async def vicinal(self, *words):
        return await self.python("-m", "vicinal", *words)

    async def stop(self):
        await asyncio.gather(*(program.stop() for program in self._started))


class Cable:
    """A TCP relay to a port, which listens on ``self.port``."""

    def __init__(self, target, port=0):
        self._target = target
        self.port = port
        self._writers = set()
        self._silenced = set()
        self._relays = set()

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._relay, "127.0.0.1", self.port)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *exception):
        self._server.close()
        self.cut()
        await asyncio.gather(*self._relays)

    def cut(self):
        """Close the present connections."""
        for writer in self._writers:
            writer.transport.abort()

    def silence(self):
        """Leave the present connections open, but pass nothing on."""
        self._silenced |= self._writers

    async def _relay(self, reader, writer):
        self._relays.add(asyncio.current_task())
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target)
        self._writers |= {writer, far_writer}
        await asyncio.gather(self._copy(reader, far_writer), self._copy(far_reader, writer))

    async def _copy(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(1 << 16):
                if writer not in self._silenced:
                    writer.write(data)
