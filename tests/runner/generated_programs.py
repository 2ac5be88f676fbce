"""Seeded programs with loops of several shapes, and an interpreter that runs them without vicinal."""

import copy
import math
import random
import zlib
from collections import namedtuple
from types import SimpleNamespace

import networkx as nx
import numpy as np

from vicinal import Say

# One call of all_settled. ``entry`` counts how often the agent has entered any loop.
Call = namedtuple("Call", "entry round condition answer")


def spell(value):
    """Return a text with the types and the order of a value."""
    if isinstance(value, set | frozenset):
        return f"{type(value).__name__}{sorted(map(spell, value))}"
    if isinstance(value, tuple | list | dict):
        parts = value.items() if isinstance(value, dict) else value
        return f"{type(value).__name__}{[*map(spell, parts)]}"
    return repr(value)


class Agent:
    """Floods a minimum in each loop, and keeps a digest of all that it hears."""

    def __init__(self, config):
        self.config = config
        self.calls = []
        self.digest = self.round = self.entries = 0

    def enter(self):
        self.least = self.config.random.choice([math.inf, *range(9)])
        self.is_still = False
        self.entries += 1
        return self.entries

    def step(self):
        me, rng = self.config.agent, self.config.random
        array = np.array([self.least, self.round], rng.choice(["f4", "f8"]))
        extras = [0, "", (), None, {me, "x"}, {me: -math.inf}, {"a": {frozenset([me])}}, -(3**90), (array,)]
        to = {j: rng.choice(extras) for j in self.config.out_neighbours if rng.random() < 0.3}
        heard = yield Say(None if self.is_still else (self.least, rng.choice(extras)), to=to)
        array += 1  # no receiver may see this
        text = spell((heard.broadcasts, dict(heard.direct), heard.gone))
        self.digest = zlib.crc32(text.encode(), self.digest)
        for _, extra in heard.broadcasts.values():
            if isinstance(extra, set | dict):
                extra.clear()  # nor may another receiver see this
        least = min([self.least, *(theirs for theirs, _ in heard.broadcasts.values())])
        self.is_still = least == self.least
        self.least = least
        self.round += 1

    def ask(self, entry, condition, phase=None):
        answer = self.config.all_settled(condition, phase=phase)
        self.calls.append((entry, self.round, condition, answer))
        return answer

    def fixed(self, size):
        self.enter()
        for _ in range(size):
            yield from self.step()

    def plain(self, size, phase=None):
        entry = self.enter()
        while not self.ask(entry, self.is_still, phase):
            for _ in range(1 + size % 3):
                yield from self.step()

    def nested(self, size):
        """The outer and the inner loop share a phase, and some rounds lie outside the inner one."""
        entry = self.enter()
        left = self.config.random.randrange(3)
        while not self.ask(entry, left <= 0, "shared"):
            yield from self.plain(size, "shared")
            yield from self.fixed(2)
            left -= 1

    def roles(self, size):
        if self.config.random.random() < 0.5:
            yield from self.plain(size)
        else:
            yield from self.plain(size + 3)

    def limited(self, limit, has_phases=True):
        for _ in range(3):
            entry = self.enter()
            for _ in range(limit):
                yield from self.step()
                if self.ask(entry, self.is_still, entry if has_phases else None):
                    break

    def limited_without_phases(self, limit):
        yield from self.limited(limit, has_phases=False)


def program(config):
    agent = Agent(config)
    for shape, size in config.rules["loops"]:
        yield from getattr(agent, shape)(size)
    yield from agent.fixed(config.random.randrange(5))  # then each returns alone
    return agent.digest, agent.round, agent.calls


def draw_graph(rng):
    """Return a small graph, which may have one-way edges or islands."""
    size = rng.randint(3, 7)
    graph = nx.gnp_random_graph(size, 0.2, rng, directed=rng.random() < 0.3)
    graph.add_edge(0, 1)
    if graph.is_directed():
        nx.add_cycle(graph, range(size))
    elif rng.random() < 0.6:
        nx.add_path(graph, range(size))
    return nx.relabel_nodes(graph, dict(enumerate(rng.sample(range(-2, 14), size))))


def interpret(graph, rules, seed, calls):
    """Return the values, the rounds and the number of messages that the manual promises.

    The manual leaves the delay of ``all_settled`` open, so this repeats the answers of a run's ``calls``.
    """
    graph = graph.to_directed()
    running = {i: program(_configure(graph, i, rules, seed, iter(calls[i]))) for i in graph}
    heard = {}
    values = {}
    rounds = sent = 0
    while True:
        says = {}
        for i in [i for i in graph if i not in values]:
            try:
                says[i] = copy.deepcopy(running[i].send(heard.get(i)))
            except StopIteration as stop:
                values[i] = stop.value
        if not says:
            return values, rounds, sent
        rounds += 1
        for i in graph:
            broadcasts = {j: say.body for j, say in says.items() if i in graph[j] and say.body is not None}
            direct = {j: say.to[i] for j, say in says.items() if say.to.get(i) is not None}
            gone = tuple(j for j in graph if j in values and (j in graph[i] or i in graph[j]))
            heard[i] = copy.deepcopy(SimpleNamespace(broadcasts=broadcasts, direct=direct, gone=gone))
            sent += len(broadcasts) + len(direct)


def _configure(graph, node, rules, seed, calls):
    return SimpleNamespace(
        agent=node,
        rules=rules,
        out_neighbours=[j for j in graph if j in graph[node]],
        random=random.Random(f"agent {seed} {node!r}"),  # the only line that is not from the manual
        all_settled=lambda condition, phase: next(calls).answer,
    )
