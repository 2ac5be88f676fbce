"""Run the agents of ``benchmarks.explore_speed`` in simloop, each on a host of its own.

Calls are JSON in simloop's datagrams, with vicinal's default delays. The store is a plain dict, and no
condition is checked between the steps.
"""

import asyncio
import itertools
import json
import random
from types import SimpleNamespace
from typing import NamedTuple

import simloop

from vicinal.broker.virtual import DEFAULT_DELAY

PORT = 9000


class Request(NamedTuple):
    sender: int
    body: object
    call: int


class Node(asyncio.DatagramProtocol):
    """The part of ``vicinal.Node`` that those agents use."""

    def __init__(self, number, seed):
        self.id = number
        self.random = random.Random(f"{seed} {number}")
        self.state = {}
        self.store = {}
        self._requests = asyncio.Queue()
        self._waiters = {}
        self._calls = itertools.count()

    def connection_made(self, transport):
        self._transport = transport

    def datagram_received(self, data, address):
        sender, body, call, is_reply = json.loads(data)
        if not is_reply:
            self._requests.put_nowait(Request(sender, body, call))
        elif (waiter := self._waiters.get(call)) is not None and not waiter.done():
            waiter.set_result(body)

    def _send(self, to, body, call, *, is_reply):
        self._transport.sendto(json.dumps([self.id, body, call, is_reply]).encode(), (str(to), PORT))

    async def call(self, to, body):
        call = next(self._calls)
        waiter = self._waiters[call] = asyncio.get_running_loop().create_future()
        self._send(to, body, call, is_reply=False)
        try:
            return await waiter
        finally:
            del self._waiters[call]

    def reply(self, request, body):
        self._send(request.sender, body, request.call, is_reply=True)

    def __aiter__(self):
        return self

    def __anext__(self):
        return self._requests.get()


async def _start(agent, node):
    await asyncio.get_running_loop().create_datagram_endpoint(lambda: node, local_addr=("0.0.0.0", PORT))
    await asyncio.sleep(DEFAULT_DELAY[0])  # until all hosts have opened their ports
    await agent(node)


def run(agent, agents, duration, seed):
    """Return an object with the final ``states``, or raise the exception of an agent."""
    loop = simloop.SimLoop(seed)
    loop.net.set_defaults(latency=DEFAULT_DELAY)
    nodes = [Node(number, seed) for number in range(agents)]

    async def main():
        tasks = [loop.net.host(str(node.id)).create_task(_start(agent, node)) for node in nodes]
        ended, running = await asyncio.wait(tasks, timeout=duration)
        for task in running:
            task.cancel()
        await asyncio.wait(running)
        for task in ended:
            task.result()

    try:
        loop.run_until_complete(main())
    finally:
        loop.close()
    return SimpleNamespace(states={node.id: node.state for node in nodes})
