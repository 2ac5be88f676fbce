"""A user's protocol function and async agents."""

import asyncio
from pathlib import Path

from vicinal.mechanisms import Say


def average(config):
    value = config.private["x"]
    for _ in range(20):
        heard = yield Say(value, kind="value", record={"estimate": value})
        value += sum(theirs - value for theirs in heard.messages.values()) / 4
    return value


async def count_starts(node):
    """Agent b is crashed in its first life. Then it tells a how often it has started."""
    if node.id == "a":
        with node.operation("read", "starts") as operation:
            operation.result = (await node.receive()).body
        return operation.result
    node.store["starts"] = node.store.get("starts", 0) + 1
    with node.operation("write", "starts", node.store["starts"]):
        if node.store["starts"] == 1:
            await asyncio.Event().wait()
    node.send("a", node.store["starts"])
    return "sent"


async def spin(node):
    Path(node.rules["folder"], f"{node.id}.spins").touch()
    while True:
        pass
