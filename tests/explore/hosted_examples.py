"""Agents and conditions for the tests that run async agents in processes and scenarios."""

import asyncio
import os
import signal
import sys
from pathlib import Path


async def greet(node):
    node.broadcast((node.id, node.private))
    node.record(neighbours=len(node.neighbours))
    node.state["heard"] = sorted([(await node.receive()).body[0] for _ in node.in_neighbours])
    return node.private


async def die_after_sending(node):
    """Agent a stores a number and sends it in one step, and is killed as soon as b confirms it."""
    if node.id == "b":
        node.send("a", (await node.receive()).body)
        return (await node.receive()).body
    if "sent" in node.store:
        node.send("b", (node.store["sent"], node.time() > node.store["at"]))
        return "restarted"
    node.send("b", 7)
    node.store.update(sent=7, at=node.time())
    await node.receive()
    os.kill(os.getpid(), signal.SIGKILL)


async def kill_after_return(node):
    """Agent a returns at once. Agent b then kills a's process, and gives it time to start again."""
    calls = Path(node.rules["file"])
    if node.id == "a":
        with calls.open("a") as file:  # noqa: ASYNC230
            file.write("called\n")
        node.send("b", os.getpid())
        return "done"
    os.kill((await node.receive()).body, signal.SIGKILL)
    await asyncio.sleep(1.0)


async def chat(node):
    """Count the messages from each neighbour, and name those that have been silent for half a second."""
    last = dict.fromkeys(node.in_neighbours, 0.0)

    async def listen():
        async for sender, _ in node:
            last[sender] = node.time()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(listen())
        while True:
            node.broadcast("here")
            node.state["silent"] = [name for name, at in last.items() if node.time() - at > 0.5]
            node.record(silent=len(node.state["silent"]))
            await asyncio.sleep(0.05)


def nobody_is_silent(net):
    return not any(state["silent"] for state in net.states.values())


def misspelt(net):
    return net.states["nobody"]


async def _raise_key_error():
    raise KeyError("lost")


async def misbehave(node):
    node.record(before=1.0)
    node.broadcast("hello")
    await asyncio.sleep(0.05)
    held = []
    match node.rules["how"] if node.id == "a" else None:
        case "raise":
            raise OSError("broken")
        case "exit":
            sys.exit(3)
        case "dropped task":
            asyncio.create_task(_raise_key_error())  # noqa: RUF006
        case "held task":
            held.append(asyncio.create_task(_raise_key_error()))
        case "callback":
            asyncio.get_running_loop().call_soon(lambda: 1 / 0)
        case "sleep(0)":
            while True:  # noqa: ASYNC110
                await asyncio.sleep(0)
        case "busy":
            while True:
                pass
        case "endless flood":
            while True:
                node.send("b", 0)
        case "flood":
            for _ in range(10):
                node.send("b", bytes(1_000_000))
    await asyncio.sleep(2 if node.rules["how"] == "flood" else 0.3)
    return len(held)


async def send_in_set_order(node):
    for word in {f"word {k}" for k in range(20)}:
        node.broadcast(word)
    await asyncio.sleep(1)
