"""Run random small programs on Linux's loopback sockets and on simulated ones, and compare what they see."""

import asyncio
import contextlib
import random
import socket
import struct
import sys
import zlib

import pytest

from vicinal import Simulation

from .certificates import create_contexts

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the simulation follows Linux")

TURNS = 10
DATA = {"write": b"0123456789", "long": bytes(range(250)) * 20}
COMMON_ACTIONS = ["write"] * 4 + ["read"] * 4 + ["long", "eof", "close", "reset"]
NO_LINGER = (socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


async def run_ready_callbacks():
    """Linux delivers on loopback during the call that sends, so only the loop has to catch up."""
    for _ in range(10):
        await asyncio.sleep(0)


class Plain:
    actions = (*COMMON_ACTIONS, "peek", "byte")

    async def open(self, sock, *, is_server):
        self.sock = sock
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    async def act(self, action):
        match action:
            case "write" | "long":
                return self.sock.send(DATA[action])
            case "read" | "peek":
                return zlib.crc32(self.sock.recv(100_000, socket.MSG_PEEK if action == "peek" else 0))
            case "byte":
                return self.sock.recv(1)
            case "eof":
                self.sock.shutdown(socket.SHUT_WR)
            case "close":
                self.sock.close()
            case "reset":
                self.sock.setsockopt(*NO_LINGER)
                self.sock.close()


class Streams:
    actions = (*COMMON_ACTIONS, "abort", "pause_reading", "resume_reading", "is_closing")

    async def open(self, sock, *, is_server):
        self.sock = sock
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader, self.writer = await asyncio.open_connection(sock=sock)

    async def act(self, action):
        match action:
            case "write" | "long":
                self.writer.write(DATA[action])
                await self.writer.drain()
            case "read":
                return zlib.crc32(await self.reader.read(100_000))
            case "eof":
                self.writer.write_eof()
            case "reset":
                self.sock.setsockopt(*NO_LINGER)
                self.writer.close()
            case _:
                return getattr(self.writer.transport, action)()


class Tls(Streams):
    contexts = create_contexts()

    async def open(self, sock, *, is_server):
        self.sock = sock
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(self.reader)
        loop = asyncio.get_running_loop()
        server, client = self.contexts
        options = {"sock": sock, "ssl_shutdown_timeout": 1e6}  # simulated turns are 100 s apart
        if is_server:
            transport, _ = await loop.connect_accepted_socket(lambda: protocol, ssl=server, **options)
        else:
            transport, _ = await loop.create_connection(
                lambda: protocol, ssl=client, server_hostname="b", **options
            )
        self.plain_transport = transport._ssl_protocol._transport
        self.writer = asyncio.StreamWriter(transport, protocol, self.reader, loop)

    async def act(self, action):
        try:
            return await super().act(action)
        except AttributeError:  # asyncio's transport of TLS raises it for some calls after `close`
            return "closed"


async def observe(end, action):
    task = asyncio.create_task(end.act(action))
    await run_ready_callbacks()
    task.cancel()
    try:
        return repr(await task)
    except (OSError, RuntimeError, asyncio.CancelledError) as error:
        return f"{type(error).__name__} {getattr(error, 'errno', '')}"


async def connect(end, address):
    sock = socket.socket()
    sock.setblocking(False)
    await asyncio.get_running_loop().sock_connect(sock, address)
    await end.open(sock, is_server=False)


async def accept(end, listener):
    with contextlib.closing(listener):
        listener.setblocking(False)
        sock, _ = await asyncio.get_running_loop().sock_accept(listener)
    await end.open(sock, is_server=True)


async def run_real(style, program):
    ends = {"a": style(), "b": style()}
    listener = socket.create_server(("127.0.0.1", 0))
    await asyncio.gather(connect(ends["a"], listener.getsockname()), accept(ends["b"], listener))
    await run_ready_callbacks()
    seen = [(side, action, await observe(ends[side], action)) for side, action in program]
    if style is Tls:  # an end may still wait for its peer's last record
        for end in ends.values():
            end.plain_transport.abort()
        await run_ready_callbacks()
    return seen


def run_simulated(style, program, seed):
    seen = []

    async def agent(node):
        end = style()
        if node.id == "a":
            await connect(end, ("b", 7000))
        else:
            await accept(end, socket.create_server(("", 7000)))
        for turn, (side, action) in enumerate(program, 1):
            if side == node.id:
                await asyncio.sleep(100 * turn - node.time())
                seen.append((side, action, await observe(end, action)))

    faults = {"loss": 0.2, "duplicate": 0.2}
    Simulation([("a", "b")], agent, intercept=True, seed=seed, faults=faults, duration=2000).run()
    return seen


@pytest.mark.extended(but=["few"])
@pytest.mark.parametrize("seeds", [range(25), range(25, 200)], ids=["few", "many"])
def test_programs_see_the_same_on_real_and_simulated_sockets(seeds):
    for style in (Plain, Streams, Tls):
        for seed in seeds:
            rng = random.Random(seed)
            program = [(rng.choice("ab"), rng.choice(style.actions)) for _ in range(TURNS)]
            program += [("a", "close"), ("b", "close")]
            assert run_simulated(style, program, seed) == asyncio.run(run_real(style, program)), (style, seed)
