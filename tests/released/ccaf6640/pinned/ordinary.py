"""Ordinary programs: an average with rules, a poll with direct messages, and a client of a TCP server."""

import asyncio
import contextlib

import numpy as np

from vicinal.mechanisms import Say


def average(config):
    x = config.private
    for _ in range(config.rules["rounds"]):
        heard = yield Say(x, record={"estimate": x, "loss": x * x})
        x += config.rules["step"] * sum(other - x for other in heard.messages.values())
    return x


def poll(config):
    """Tell each neighbour an array of its own, and return the sum of all that was heard."""
    total = np.zeros(2)
    for k in range(4):
        direct = {j: np.array([config.private, k + n], float) for n, j in enumerate(sorted(config.heard_by))}
        heard = yield Say(None, to=direct)
        total = total + sum(heard.direct.values())
    return total


async def echo(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while line := await reader.readline():
            writer.write(line)


async def reuse_connection(node):
    """Ask three times over one connection, after looking the server up."""
    if node.id == "server":
        await (await asyncio.start_server(echo, "0.0.0.0", 7000)).serve_forever()
    await asyncio.sleep(0.1)
    await asyncio.get_running_loop().getaddrinfo("server", 7000)
    with contextlib.suppress(OSError):
        reader, writer = await asyncio.open_connection("server", 7000)
        with contextlib.closing(writer):
            for k in range(3):
                writer.write(b"question %d\n" % k)
                node.state["answer"] = (await reader.readline()).decode()
                await asyncio.sleep(0.2)
