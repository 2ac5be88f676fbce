"""The floor of ``benchmarks.async_programs``: its own agents on asyncio's loop, with a virtual clock and a
queue for each agent.

Nothing is copied, checked or recorded, and all delays come from one generator.
"""

import asyncio
import random
import selectors
from typing import NamedTuple

DELAY = (0.0005, 0.02)  # vicinal's default


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """A loop whose clock jumps to the next timer instead of waiting for it."""

    def __init__(self):
        self.clock = JumpingSelector()
        super().__init__(self.clock)

    def time(self):
        return self.clock.now


class JumpingSelector(selectors.SelectSelector):
    now = 0.0

    def select(self, timeout=None):
        self.now += timeout
        return []


class Message(NamedTuple):
    sender: int
    body: object


class Call(Message):
    """A message whose sender waits for the future in its attribute ``answer``."""


class Network:
    def __init__(self, loop, loss, seed):
        self.loop = loop
        self.loss = loss
        self.random = random.Random(seed)
        self.messages = 0
        self.inboxes = {}

    def carry(self, deliver, payload):
        self.messages += 1
        if not self.loss or self.random.random() >= self.loss:
            self.loop.call_later(self.random.uniform(*DELAY), deliver, payload)


class Node:
    """As much of vicinal's ``Node`` as the programs use."""

    def __init__(self, net, me, neighbours, private, rules, seed):
        self.net = net
        self.id = me
        self.neighbours = neighbours
        self.private = private
        self.rules = rules
        self.random = random.Random(seed << 20 | me)
        self.state = {}
        self.store = {}
        self.time = net.loop.time
        net.inboxes[me] = inbox = asyncio.Queue()
        self.receive = inbox.get

    def __aiter__(self):
        return self

    def __anext__(self):
        return self.receive()

    def send(self, to, body):
        self.net.carry(self.net.inboxes[to].put_nowait, Message(self.id, body))

    def broadcast(self, body):
        for to in self.neighbours:
            self.send(to, body)

    def call(self, to, body):
        call = Call(self.id, body)
        call.answer = self.net.loop.create_future()
        self.net.carry(self.net.inboxes[to].put_nowait, call)
        return call.answer

    def reply(self, call, body):
        self.net.carry(call.answer.set_result, body)

    def record(self, **measurements):
        pass


def run(graph, agent, duration, private=None, rules=None, loss=0.0, seed=0):
    """Return the number of messages sent, the return values and the states."""

    async def play():
        net = Network(asyncio.get_running_loop(), loss, seed)
        nodes = {i: Node(net, i, tuple(graph[i]), (private or {}).get(i), rules, seed) for i in graph}
        tasks = {i: asyncio.create_task(agent(node)) for i, node in nodes.items()}
        await asyncio.wait(tasks.values(), timeout=duration)
        values = {i: task.result() for i, task in tasks.items() if task.done()}
        outcomes.append((net.messages, values, {i: node.state for i, node in nodes.items()}))

    outcomes = []  # asyncio.run would format the main task's result
    asyncio.run(play(), loop_factory=VirtualTimeLoop)
    return outcomes[0]
