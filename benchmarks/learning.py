"""Measure the CPU time of the thesis' experiment under each rule of learning, beside a loop in NumPy.

python -m benchmarks.learning [--agents 31 310] [--rounds 600] [--repeats 3]

The loop computes each round's allocations and taxes, and must end with those of the run. It is given the
parameters xi and delta, and neither discovers the network nor agrees on when to stop.
"""

import argparse
import itertools
import logging
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

import networkx as nx
import numpy as np
from scipy.sparse.csgraph import shortest_path

import vicinal
from vicinal._base.system.blas_threads import limit_to_one_thread

RULES = ("cournot", "exponential", "k-period", "fictitious")
WINDOW = 10


class Beliefs:
    """What the followers of one rule expect of all agents' messages."""

    def __init__(self, rule: str) -> None:
        self._rule = rule
        self._average: Any = 0.0
        self._window: deque[Any] = deque(maxlen=WINDOW)

    def update(self, messages: Any, round_: int) -> Any:
        """Remember a round's messages, and return those that are expected next."""
        match self._rule:
            case "exponential":
                self._average = (messages + self._average) / 2
                return (messages + self._average) / 2
            case "fictitious":
                self._average = self._average + (messages - self._average) / (round_ + 1)
                return self._average
            case "k-period":
                self._window.append(messages)
                return sum(self._window) / len(self._window)
        return messages


class PlainGame:
    """The game of the thesis' chapter 4 on a tree, with quadratic utilities. A row is an agent's message."""

    def __init__(self, tree: nx.Graph, is_public: bool, curves: Any, xi: float, delta: float) -> None:
        self.n, self.is_public, self.xi, self.delta = len(tree), is_public, xi, delta
        self.theta, self.sigma = curves
        self.me = np.arange(self.n)
        distance = shortest_path(nx.to_scipy_sparse_array(tree, range(self.n)), unweighted=True)
        # The neighbour through which each agent hears of each other one. A tie goes to the first id.
        neighbours = [np.array(sorted(tree[i], key=str)) for i in range(self.n)]
        hop = np.array([own[distance[own].argmin(axis=0)] for own in neighbours])
        self.weight = xi ** -np.maximum(1, distance - 1)
        column = np.where(distance == 1, 0, 1 + self.me)  # a neighbour's demand is relayed as it is
        # Places in the flattened messages, since one index is much faster than a pair.
        self.proxy_places = hop * (self.n + 1) + 1 + self.me
        self.target_places = hop * (self.n + 1) + column

    def decode(self, proxies: Any) -> tuple[Any, Any, Any]:
        """Return each agent's view of its own demand, the others' total, and its price."""
        own = proxies[self.me, self.me] / self.xi
        others = (proxies * self.weight).sum(axis=1) - own
        if self.is_public:
            return own, others, self.delta * ((self.n - 1) * own - others)
        return own, others, (own + others) / self.delta

    def settle(self, messages: Any) -> tuple[Any, Any]:
        """Return the allocations and the taxes."""
        demand = messages[:, 0]
        own, others, price = self.decode(messages.take(self.proxy_places))
        errors = messages[:, 1:] - self.xi * messages.take(self.target_places)
        errors[self.me, self.me] = messages[self.me, 1 + self.me] - self.xi * demand
        if self.is_public:
            amount = (demand + others) / self.n
            bill = price * amount + self.delta / 2 * (self.xi * (own - demand)) ** 2
        else:
            amount = demand - others / (self.n - 1) + 1
            bill = price * (amount - 1)
        return amount, bill + (errors**2).sum(axis=1)

    def respond(self, proxies: Any, targets: Any) -> Any:
        """Return the best responses."""
        own, others, price = self.decode(proxies)
        if self.is_public:
            anchor = self.n * self.delta * self.xi**2
            level = (price - anchor * (own + others) - self.sigma) / (2 * self.theta - self.n * anchor)
            demand = self.n * level - others
        else:
            demand = others / (self.n - 1) - 1 + (price - self.sigma) / (2 * self.theta)
        messages = np.column_stack([demand, self.xi * targets])
        messages[self.me, 1 + self.me] = self.xi * demand
        return messages

    def play(self, rules: Sequence[str], rounds: int) -> list[tuple[Any, Any]]:
        """Return the allocations and the taxes of each round."""
        groups = []
        for rule in dict.fromkeys(rules):
            rows = np.flatnonzero(np.equal(rules, rule))
            groups.append((Beliefs(rule), rows, self.proxy_places[rows], self.target_places[rows]))
        proxies, targets = np.empty((2, self.n, self.n))
        messages, outcomes = np.zeros((self.n, self.n + 1)), []
        for round_ in range(rounds):
            outcomes.append(self.settle(messages))
            for beliefs, rows, proxy_places, target_places in groups:
                expected = beliefs.update(messages, round_)
                proxies[rows] = expected.take(proxy_places)
                targets[rows] = expected.take(target_places)
            messages = self.respond(proxies, targets)
        return outcomes


def run_agents(tree: nx.Graph, is_public: bool, curves: Any, rules: Sequence[str], rounds: int) -> Any:
    """Return a whole run in lockstep, with its record and its checks."""
    overrides: dict[str, Any] = {"learning.dynamics": rules[0], "stopping.max_rounds": rounds}
    if len(set(rules)) > 1:
        overrides["learning.agents"] = dict(enumerate(rules))
    if "k-period" in rules:
        overrides["learning.k"] = WINDOW
    return vicinal.run(
        tree,
        "public-goods" if is_public else "private-goods",
        utilities={i: {"theta": theta, "sigma": sigma} for i, (theta, sigma) in enumerate(curves.T.tolist())},
        capacities=None if is_public else [len(tree)],
        environment={"eta": 25} if is_public else {"eta": 25, "floor": "none"},
        overrides=overrides,
        lockstep=True,
        out=False,
    )


def time_call(call: Callable[[], Any]) -> tuple[float, Any]:
    """Return the CPU seconds of a call, and its value."""
    began = time.process_time()
    value = call()
    return time.process_time() - began, value


def measure(agents: int, is_public: bool, rule: str, rounds: int, repeats: int) -> tuple[float, float]:
    """Return the least CPU seconds of the agents and of the loop, which take turns."""
    tree, rng = nx.full_rary_tree(2, agents), np.random.default_rng(0)
    curves = np.array([rng.uniform(-12.5, -0.02, agents), rng.uniform(10, 20, agents)])
    rules = [RULES[i % len(RULES)] if rule == "mixed" else rule for i in range(agents)]

    def loop() -> list[tuple[Any, Any]]:
        game = PlainGame(tree, is_public, curves, result.parameters["xi"], result.parameters["delta"])
        return game.play(rules, result.play_rounds)

    ours = plain = np.inf
    for _ in range(repeats):
        seconds, result = time_call(lambda: run_agents(tree, is_public, curves, rules, rounds))
        ours = min(ours, seconds)
        seconds, outcomes = time_call(loop)
        plain = min(plain, seconds)
    found = [result.allocation[i][0] for i in range(agents)], [result.taxes[i] for i in range(agents)]
    for values, expected in zip(found, outcomes[-1], strict=True):
        np.testing.assert_allclose(values, expected, rtol=0, atol=1e-9 * np.abs(expected).max())
    return ours, plain


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="+", default=[31, 310])
    parser.add_argument("--rounds", type=int, default=600, help="the limit on rounds of play")
    parser.add_argument("--repeats", type=int, default=3)
    chosen = parser.parse_args()
    logging.getLogger("vicinal").setLevel(logging.ERROR)  # most runs end at the limit
    measure(5, False, "mixed", 5, 1)  # the imports
    columns = (*RULES, "mixed")
    print(f"| agents | good | {' | '.join(columns)} |")
    print("|--:|---|" + "--:|" * len(columns))
    for agents, is_public in itertools.product(chosen.agents, (False, True)):
        with limit_to_one_thread():  # waiting threads would count as CPU time
            times = [measure(agents, is_public, rule, chosen.rounds, chosen.repeats) for rule in columns]
        cells = " | ".join(f"{ours:.2f} s, {ours / plain:.1f}" for ours, plain in times)
        print(f"| {agents} | {'public' if is_public else 'private'} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
