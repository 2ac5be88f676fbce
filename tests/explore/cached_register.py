"""A register on one server, with clients. With the rule ``stale``, a restart brings back an old value."""

import asyncio
import contextlib
import os
import signal

from vicinal.agents import Register, linearizable

consistent = linearizable(Register())


async def register(node):
    await (serve(node) if node.id == "server" else use(node))


async def serve(node):
    value = node.store.get("value")
    async for client, (request, name, *arguments) in node:
        if name == "write":
            value = arguments[0]
            if "value" not in node.store or not node.rules.get("stale"):
                node.store["value"] = value
        elif name == "crash" and "crashed" not in node.store:
            node.store["crashed"] = True
            await die()
        node.send(client, (request, value if name == "read" else None))
        if name == "stop":
            return


async def use(node):
    """Write twice, be killed during a third write, have the server killed, and read."""
    if "restarted" not in node.store:
        await call(node, "write", [1, b"one"])
        await call(node, "write", 2)
        node.store["restarted"] = True
        with node.operation("write", 3):
            node.send("server", (0, "write", 3))
            await die()
    await ask(node, "crash")
    await call(node, "read")
    node.send("server", (0, "stop"))


async def die():
    await asyncio.sleep(0)  # the step ends, so its store is saved and its messages leave
    os.kill(os.getpid(), getattr(signal, "SIGKILL", signal.SIGTERM))


async def call(node, name, *arguments):
    with node.operation(name, *arguments) as op:
        op.result = await ask(node, name, *arguments)


async def ask(node, *body):
    request = node.random.getrandbits(32)
    while True:
        node.send("server", (request, *body))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                while (reply := (await node.receive()).body)[0] != request:
                    pass
            return reply[1]
