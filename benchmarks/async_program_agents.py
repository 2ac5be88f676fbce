"""The agents of ``benchmarks.async_programs``. Their twins in SimPy are in ``peers/with_simpy.py``."""

import asyncio
import contextlib
import itertools
from dataclasses import dataclass

import numpy as np

import vicinal


async def pairwise(node):
    """Randomised gossip: at the ticks of a Poisson clock, average with one neighbour."""
    x = node.private
    node.record(estimate=x)

    async def answer():
        nonlocal x
        async for message in node:
            shift = (message.body - x) / 2
            x += shift
            node.reply(message, shift)
            node.record(estimate=x)

    server = asyncio.create_task(answer())
    while (wait := node.random.expovariate(1)) + node.time() < node.rules["seconds"]:
        await asyncio.sleep(wait)
        shift = await node.call(node.random.choice(node.neighbours), x)
        x -= shift
        node.record(estimate=x)
    await asyncio.sleep(node.rules["seconds"] + 0.1 - node.time())
    server.cancel()
    return x


async def push_sum(node):
    """Push-sum on timers, with running sums, which survives lost messages."""
    held = [node.private, 1.0]
    sent = dict.fromkeys(node.neighbours, (0.0, 0.0))
    heard = dict(sent)

    async def listen():
        async for sender, (mass, weight) in node:
            if weight > heard[sender][1]:
                held[:] = held[0] + mass - heard[sender][0], held[1] + weight - heard[sender][1]
                heard[sender] = mass, weight

    listener = asyncio.create_task(listen())
    for _ in range(node.rules["ticks"]):
        peer = node.random.choice(node.neighbours)
        held[:] = held[0] / 2, held[1] / 2
        sent[peer] = sent[peer][0] + held[0], sent[peer][1] + held[1]
        node.send(peer, sent[peer])
        node.record(estimate=held[0] / held[1])
        await asyncio.sleep(0.1)
    listener.cancel()
    return held[0] / held[1]


async def rumour(node):
    """Whoever hears the rumour tells twelve random neighbours, one every tenth of a second."""
    hops = 0 if node.id == 0 else (await node.receive()).body + 1
    node.state["hops"] = hops
    for _ in range(12):
        node.send(node.random.choice(node.neighbours), hops)
        await asyncio.sleep(0.1)
    return hops


async def heartbeats(node):
    """Beat five times a second, and suspect whoever is silent for a second. Agent 0 stops beating halfway."""
    node.state["suspected"] = []
    last = dict.fromkeys(node.neighbours, 0.0)

    async def beat():
        while node.id != 0 or node.time() < node.rules["silent"]:
            node.broadcast("beat")
            await asyncio.sleep(0.2)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(beat())
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.5):
                    message = await node.receive()
                last[message.sender] = node.time()
            now = node.time()
            node.state["suspected"] = [peer for peer, seen in last.items() if now - seen > 1]


def spares_one(net):
    return 1 not in net.states[2]["suspected"]


ALIVE, SUSPECT, DEAD = range(3)
PERIOD, DIRECT_WAIT, SUSPICION = 0.5, 0.15, 3.0


async def swim(node):
    """The manual's SWIM, from docs/examples/agents/swim.py."""
    node.store["life"] = node.store.get("life", 0) + 1
    members = dict.fromkeys(node.neighbours, (0, ALIVE)) | {node.id: (node.store["life"], ALIVE)}
    since, acks = {}, {}

    def learn(name, news):
        if news > members[name]:
            if name == node.id:
                node.store["life"] = news[0] + 1
                news = (news[0] + 1, ALIVE)
            members[name], since[name] = news, node.time()

    async def ping(receivers, target, number, wait):
        for receiver in receivers:
            node.send(receiver, ("ping", node.id, target, number, members))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait):
                await acks[number].wait()
        return acks[number].is_set()

    async def probe():
        for number in itertools.count():
            node.state["dead"] = sorted(name for name, (_, status) in members.items() if status == DEAD)
            node.record(dead=len(node.state["dead"]))
            target, *relays = node.random.sample(node.neighbours, min(3, len(node.neighbours)))
            life, end, acks[number] = members[target][0], node.time() + PERIOD, asyncio.Event()
            answered = await ping([target], target, number, DIRECT_WAIT)
            if not answered and not await ping(relays, target, number, PERIOD - DIRECT_WAIT):
                learn(target, (life, SUSPECT))
            del acks[number]
            for name, (life, status) in members.items():
                if status == SUSPECT and node.time() - since[name] > SUSPICION:
                    learn(name, (life, DEAD))
            await asyncio.sleep(end - node.time())

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(probe())
        async for sender, (kind, origin, target, number, gossip) in node:
            for name, news in gossip.items():
                learn(name, news)
            if kind == "ping" and target == node.id:
                node.send(sender, ("ack", origin, target, number, members))
            elif origin != node.id:
                node.send(target if kind == "ping" else origin, (kind, origin, target, number, members))
            elif number in acks:
                acks[number].set()


@vicinal.message
@dataclass
class Elect:
    term: int
    candidate: int


@vicinal.message
@dataclass
class Leader:
    term: int
    leader: int


async def election(node):
    """Chang and Roberts on a ring, term after term, with declared classes and the store."""
    successor = (node.id + 1) % node.rules["size"]
    node.send(successor, Elect(0, node.id))
    async for message in node:
        match message.body:
            case Elect(term, candidate) if candidate == node.id:
                node.send(successor, Leader(term, candidate))
            case Elect(term, candidate) if candidate < node.id:
                node.send(successor, Elect(term, candidate))
            case Leader(term, leader):
                node.store["leader"] = leader
                if leader != node.id:
                    node.send(successor, Leader(term, leader))
                if term == node.rules["terms"]:
                    return node.store["leader"]
                node.send(successor, Elect(term + 1, node.id))


async def vectors(node):
    """Asynchronous consensus on ten numbers: broadcast on a timer, and move towards whatever arrives."""
    x = np.array(node.private)

    async def listen():
        nonlocal x
        async for message in node:
            x = x + 0.2 * (message.body["x"] - x)

    listener = asyncio.create_task(listen())
    for step in range(node.rules["ticks"]):
        node.broadcast({"step": step, "x": x})
        node.record(estimate=x)
        await asyncio.sleep(node.random.uniform(0.1, 0.3))
    listener.cancel()
    return float(x[0])


async def meter(node):
    """Record and broadcast a reading every quarter of an hour."""
    while True:
        reading = node.random.random()
        node.record(reading=reading)
        node.broadcast(reading)
        for _ in node.neighbours:
            await node.receive()
        await asyncio.sleep(900)
