"""The programs of ``benchmarks.async_programs`` in SimPy, written as its documentation teaches.

They neither copy, check, count nor record, and draw all delays from one generator.
"""

import itertools
import random
from types import SimpleNamespace

import numpy as np
import simpy

from benchmarks.async_program_agents import (
    ALIVE,
    DEAD,
    DIRECT_WAIT,
    PERIOD,
    SUSPECT,
    SUSPICION,
    Elect,
    Leader,
)

DELAY = (0.0005, 0.02)  # vicinal's default


class Network:
    """A Store for each agent, and cables as in SimPy's example "Event Latency"."""

    def __init__(self, graph, private, rules, loss, seed):
        self.env = simpy.Environment()
        self.random = random.Random(seed)
        self.loss = loss
        self.rules = rules
        self.messages = 0
        self.stores = {i: simpy.Store(self.env) for i in graph}
        self.nodes = {
            i: SimpleNamespace(
                id=i,
                neighbours=tuple(graph[i]),
                private=private.get(i),
                random=random.Random(seed << 20 | i),
                state={},
            )
            for i in graph
        }

    def latency(self, to, message):
        yield self.env.timeout(self.random.uniform(*DELAY))
        self.stores[to].put(message)

    def send(self, sender, to, body):
        self.messages += 1
        if not self.loss or self.random.random() >= self.loss:
            self.env.process(self.latency(to, (sender, body)))


def run(graph, twin, duration, private=None, rules=None, loss=0.0, seed=0):
    """Return the number of messages sent, the return values and the states."""
    net = Network(graph, private or {}, rules, loss, seed)
    processes = {i: net.env.process(twin(net.env, net, node, net.stores[i])) for i, node in net.nodes.items()}
    net.env.run(until=duration)
    values = {i: process.value for i, process in processes.items() if not process.is_alive}
    return net.messages, values, {i: node.state for i, node in net.nodes.items()}


def pairwise(env, net, node, inbox):
    x, replied = node.private, None

    def answer():
        nonlocal x
        while True:
            sender, (kind, value) = yield inbox.get()
            if kind == "reply":
                replied.succeed(value)
            else:
                shift = (value - x) / 2
                x += shift
                net.send(node.id, sender, ("reply", shift))

    env.process(answer())
    while (wait := node.random.expovariate(1)) + env.now < net.rules["seconds"]:
        yield env.timeout(wait)
        replied = env.event()
        net.send(node.id, node.random.choice(node.neighbours), ("call", x))
        shift = yield replied
        x -= shift
    yield env.timeout(net.rules["seconds"] + 0.1 - env.now)
    return x


def push_sum(env, net, node, inbox):
    held = [node.private, 1.0]
    sent = dict.fromkeys(node.neighbours, (0.0, 0.0))
    heard = dict(sent)

    def listen():
        while True:
            sender, (mass, weight) = yield inbox.get()
            if weight > heard[sender][1]:
                held[:] = held[0] + mass - heard[sender][0], held[1] + weight - heard[sender][1]
                heard[sender] = mass, weight

    env.process(listen())
    for _ in range(net.rules["ticks"]):
        peer = node.random.choice(node.neighbours)
        held[:] = held[0] / 2, held[1] / 2
        sent[peer] = sent[peer][0] + held[0], sent[peer][1] + held[1]
        net.send(node.id, peer, sent[peer])
        yield env.timeout(0.1)
    return held[0] / held[1]


def rumour(env, net, node, inbox):
    hops = 0 if node.id == 0 else (yield inbox.get())[1] + 1
    node.state["hops"] = hops
    for _ in range(12):
        net.send(node.id, node.random.choice(node.neighbours), hops)
        yield env.timeout(0.1)
    return hops


def heartbeats(env, net, node, inbox):
    node.state["suspected"] = []
    last = dict.fromkeys(node.neighbours, 0.0)

    def beat():
        while node.id != 0 or env.now < net.rules["silent"]:
            for peer in node.neighbours:
                net.send(node.id, peer, "beat")
            yield env.timeout(0.2)

    env.process(beat())
    while True:
        with inbox.get() as request:
            if request in (yield request | env.timeout(0.5)):
                last[request.value[0]] = env.now
        now = env.now
        node.state["suspected"] = [peer for peer, seen in last.items() if now - seen > 1]


def swim(env, net, node, inbox):
    members = dict.fromkeys(node.neighbours, (0, ALIVE)) | {node.id: (1, ALIVE)}
    since, acks = {}, {}

    def learn(name, news):
        if news > members[name]:
            members[name], since[name] = (news[0] + 1, ALIVE) if name == node.id else news, env.now

    def ping(receivers, target, number, wait):
        for receiver in receivers:
            net.send(node.id, receiver, ("ping", node.id, target, number, dict(members)))
        yield acks[number] | env.timeout(wait)
        return acks[number].triggered

    def probe():
        for number in itertools.count():
            node.state["dead"] = sorted(name for name, (_, status) in members.items() if status == DEAD)
            target, *relays = node.random.sample(node.neighbours, min(3, len(node.neighbours)))
            life, end, acks[number] = members[target][0], env.now + PERIOD, env.event()
            answered = yield from ping([target], target, number, DIRECT_WAIT)
            if not answered and not (yield from ping(relays, target, number, PERIOD - DIRECT_WAIT)):
                learn(target, (life, SUSPECT))
            del acks[number]
            for name, (life, status) in members.items():
                if status == SUSPECT and env.now - since[name] > SUSPICION:
                    learn(name, (life, DEAD))
            yield env.timeout(max(end - env.now, 0))

    env.process(probe())
    while True:
        sender, (kind, origin, target, number, gossip) = yield inbox.get()
        for name, news in gossip.items():
            learn(name, news)
        if kind == "ping" and target == node.id:
            net.send(node.id, sender, ("ack", origin, target, number, dict(members)))
        elif origin != node.id:
            net.send(
                node.id, target if kind == "ping" else origin, (kind, origin, target, number, dict(members))
            )
        elif number in acks and not acks[number].triggered:
            acks[number].succeed()


def election(env, net, node, inbox):
    successor = (node.id + 1) % net.rules["size"]
    net.send(node.id, successor, Elect(0, node.id))
    while True:
        match (yield inbox.get())[1]:
            case Elect(term, candidate) if candidate == node.id:
                net.send(node.id, successor, Leader(term, candidate))
            case Elect(term, candidate) if candidate < node.id:
                net.send(node.id, successor, Elect(term, candidate))
            case Leader(term, leader):
                if leader != node.id:
                    net.send(node.id, successor, Leader(term, leader))
                if term == net.rules["terms"]:
                    return leader
                net.send(node.id, successor, Elect(term + 1, node.id))


def vectors(env, net, node, inbox):
    x = np.array(node.private)

    def listen():
        nonlocal x
        while True:
            x = x + 0.2 * ((yield inbox.get())[1]["x"] - x)

    env.process(listen())
    for step in range(net.rules["ticks"]):
        for peer in node.neighbours:
            net.send(node.id, peer, {"step": step, "x": x})
        yield env.timeout(node.random.uniform(0.1, 0.3))
    return float(x[0])
