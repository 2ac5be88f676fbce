"""Async agents whose results do not depend on timing, for runs with and without groups."""

import asyncio
import os
import signal

import numpy as np

ROUNDS = 16
KILL_ROUND = 3  # early enough that no agent of a graph of six has finished


async def chatter(node):
    """Send random messages, spoil each that arrives, and return what every neighbour has sent, in order."""
    for k in range(node.random.randrange(30, 60)):
        body = {"k": k, "x": np.array([node.random.random() for _ in range(k % 4)])}
        if node.random.random() < 0.5:
            node.broadcast(body)
        else:
            node.send(node.random.choice(node.neighbours), body)
        body.clear()
        if node.random.random() < 0.3:
            await asyncio.sleep(0)
    node.broadcast(None)
    heard, talking = {j: [] for j in node.in_neighbours}, set(node.in_neighbours)
    while talking:
        sender, body = await node.receive()
        if body is None:
            talking.remove(sender)
        else:
            heard[sender].append([body.pop("k"), *body.pop("x").tolist()])
    return heard


async def add_up(node):
    """In each round, add the neighbours' numbers to the own. One agent kills its host on the way."""
    own = node.store.setdefault("own", (node.private,))
    heard = dict.fromkeys(node.in_neighbours, ())
    node.broadcast((True, own))  # after a restart, ask for what was lost
    while len(own) <= ROUNDS:
        sender, (asks, theirs) = await node.receive()
        heard[sender] = theirs
        if asks:
            node.send(sender, (False, own))
        while len(own) <= min(ROUNDS, *map(len, heard.values())):
            own += (own[-1] + sum(numbers[len(own) - 1] for numbers in heard.values()),)
            node.store["own"] = own
            node.broadcast((False, own))
        if node.id == node.rules["killer"] and len(own) > KILL_ROUND and "killed" not in node.store:
            node.store["killed"] = True
            await asyncio.sleep(0)  # saves the store
            os.kill(os.getpid(), signal.SIGKILL)
    return own[-1]


async def compare_clock_after_kill(node):
    """Let agent a kill its host once, and return whether its clock is no earlier after that."""
    if node.id == "b":
        return None
    if "killed at" not in node.store:
        await asyncio.sleep(0.2)  # a clock that starts again would then be behind
        node.store["killed at"] = node.time()
        await asyncio.sleep(0)  # saves the store
        os.kill(os.getpid(), signal.SIGKILL)
    return node.time() >= node.store["killed at"]


async def echo_within_turns(node):
    """Return whether each of ten echoes takes only a few turns of the event loop, and so no broker."""
    if node.id == "b":
        for _ in range(11):
            node.send("a", (await node.receive()).body)
        return None
    node.send("b", "are you there?")
    await node.receive()
    in_time = []
    for k in range(10):
        node.send("b", k)
        echo = asyncio.create_task(node.receive())
        for _ in range(4):
            await asyncio.sleep(0)
        in_time.append(echo.done())
        await echo
    return all(in_time)
