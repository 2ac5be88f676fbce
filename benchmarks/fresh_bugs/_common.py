"""A request with retries, and short forms of the fault events."""

import asyncio
import contextlib


async def ask(node, peer, *request):
    """Repeat the request every second until it is answered, and return the answer."""
    while True:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                return await node.call(peer, request)


def crash(agent, *, at, down):
    return {"kind": "crash", "agents": [agent], "at": at, "down": down}


def cut(sender, receiver, *, at, lasts):
    return {"kind": "cut", "links": [[sender, receiver]], "at": at, "lasts": lasts}


def isolate(agent, *, at, lasts):
    return {"kind": "partition", "groups": [[agent]], "at": at, "lasts": lasts}


def delay(sender, receiver, word, *, at, lasts):
    return {"kind": "hold", "links": [[sender, receiver]], "word": word, "at": at, "lasts": lasts}


def duplicate(sender, receiver, word, *, at, lasts):
    return {**delay(sender, receiver, word, at=at, lasts=lasts), "duplicate": True}
