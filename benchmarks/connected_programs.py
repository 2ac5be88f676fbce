"""The processes of ``benchmarks.connected``: a caller and an echo, with ``vicinal.connect`` or plain aiomqtt.

Usage: ``python -m benchmarks.connected_programs PROGRAM ROLE URL [FOLDER]``. An echo with a folder saves each
request durably before it replies. A caller reads lines ``COUNT WIDTH``, makes so many calls with so many at
once, and prints the seconds. Before each such batch, it repeats one call until that is answered.
"""

import asyncio
import contextlib
import itertools
import json
import logging
import os
import socket
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

type Call = Callable[[Any], Awaitable[Any]]


async def follow_orders(call: Call) -> None:
    """Make the calls that standard input asks for."""

    async def make_calls(count: int) -> None:
        for number in range(count):
            request = {"number": number, "celsius": 21.5}
            if await call(request) != request:
                raise AssertionError("the reply differs from the request")

    while line := await asyncio.to_thread(sys.stdin.readline):
        count, width = map(int, line.split())
        while True:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(call("are you there?"), 0.2)
                break
        began = time.perf_counter()
        await asyncio.gather(*(make_calls(count // width) for _ in range(width)))
        print(time.perf_counter() - began, flush=True)


async def with_connect(role: str, url: str, folder: str | None, client: Any) -> None:
    """Play a role with ``vicinal.connect``."""
    import vicinal

    both = ["caller", "echo"]
    async with vicinal.connect(
        url, network="n", id=role, neighbours=both, store=folder, client=client
    ) as node:
        if role == "caller":
            return await follow_orders(lambda body: node.call("echo", body))
        async for message in node:
            if folder:
                node.store["last"] = message.body
            node.reply(message, message.body)


async def with_aiomqtt(role: str, url: str, folder: str | None) -> None:
    """Play a role with aiomqtt and JSON. It neither reconnects nor checks what it receives."""
    import aiomqtt

    waiting: dict[int, asyncio.Future[Any]] = {}
    numbers = itertools.count()

    async def call(body: Any) -> Any:
        number = next(numbers)
        waiting[number] = asyncio.get_running_loop().create_future()
        try:
            await client.publish("n/echo", json.dumps([number, body]))
            return await waiting[number]
        finally:
            del waiting[number]

    async def receive() -> None:
        async for message in client.messages:
            number, body = json.loads(message.payload)
            if role == "echo":
                if folder:
                    save_durably(Path(folder), json.dumps(body))
                await client.publish("n/caller", json.dumps([number, body]))
            elif number in waiting and not waiting[number].done():
                waiting[number].set_result(body)

    parts = urlsplit(url)
    no_delay = (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    login: dict[str, Any] = {"username": parts.username, "password": parts.password, "identifier": role}
    async with aiomqtt.Client("127.0.0.1", parts.port or 0, socket_options=[no_delay], **login) as client:
        client.pending_calls_threshold = 1000  # or it would log a warning for most calls
        await client.subscribe(f"n/{role}")
        receiving = asyncio.create_task(receive())
        await (follow_orders(call) if role == "caller" else receiving)


def save_durably(folder: Path, text: str) -> None:
    """Replace a file so that a power cut leaves the old or the new text, as ``node.store`` does."""
    with (folder / "last.tmp").open("w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    (folder / "last.tmp").replace(folder / "last")
    descriptor = os.open(folder, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


if __name__ == "__main__":
    logging.getLogger("vicinal.connect").setLevel(logging.ERROR)  # the outages are on purpose
    program, role, url, folder = [*sys.argv[1:], ""][:4]
    if program == "plain":
        asyncio.run(with_aiomqtt(role, url, folder or None))
    else:
        asyncio.run(with_connect(role, url, folder or None, program))
