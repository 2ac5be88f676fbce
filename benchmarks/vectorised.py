"""Independent NumPy versions of minimum consensus, ratio consensus and flow updating. They count the rounds
to convergence for many random patterns of message loss at once.

They follow the formulas and share no code with ``vicinal.node.consensus``.
``tests/node/consensus/test_rounds.py`` checks that both agree under the same losses. A grid of 1,024 agents
takes seconds here instead of minutes.

Arrays have the axes (loss pattern, agent, slot). Slot k is an agent's link to its k-th neighbour in order of
id. Sums over slots use the same order as the protocols.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from typing import Any

import numpy as np
from numpy.typing import NDArray

Array = NDArray[Any]
# A function that supplies the random numbers that decide which messages are lost. It takes a count and
# returns uniform numbers in [0, 1), with shape (simulated runs, count).
Draw = Callable[[int], Array]


class Wiring:
    """An undirected graph as arrays.

    Args:
        in_neighbours: each agent's neighbours.

    Attributes:
        agents: the sorted ids.
        degree: each agent's degree, shape (n,).
        other: the neighbour's index, or 0 for an unused slot; shape (n, slots).
        there: whether the slot is used; shape (n, slots).
        back: the neighbour's slot for the same link; shape (n, slots).
    """

    def __init__(self, in_neighbours: Mapping[str, Sequence[str]]) -> None:
        self.agents = sorted(in_neighbours)
        index = {agent: i for i, agent in enumerate(self.agents)}
        lists = [sorted(index[j] for j in in_neighbours[agent]) for agent in self.agents]
        slots = max(map(len, lists))
        self.degree = np.array([len(row) for row in lists])
        self.other = np.array([row + [0] * (slots - len(row)) for row in lists])
        self.there = np.arange(slots) < self.degree[:, None]
        back = [[lists[j].index(i) for j in row] + [0] * (slots - len(row)) for i, row in enumerate(lists)]
        self.back = np.array(back)

    def arriving(self, draws: int, loss: float, draw: Draw) -> Array:
        """Sample which messages arrive. The random numbers are used in order of receiver, and then of
        sender.
        """
        arrive = np.broadcast_to(self.there, (draws, *self.there.shape)).copy()
        if loss:
            arrive[:, self.there] = draw(int(self.degree.sum())) >= loss
        return arrive


def _sum(start: Array, terms: Array) -> Array:
    """Add each agent's per-neighbour terms to ``start`` in order of neighbour id, as the real
    protocols do.
    """
    total = start
    for slot in range(terms.shape[2]):
        total = total + terms[:, :, slot]
    return total


class _Rounds:
    """Records the round in which each of several simulated runs, with different message losses, converged."""

    def __init__(self, draws: int) -> None:
        self.found = np.zeros(draws, int)

    def note(self, round_: int, done: Array) -> bool:
        """Record which simulated runs have converged by this round, and return whether all of them have."""
        self.found[(self.found == 0) & done] = round_
        return bool(self.found.all())


def minimum(wiring: Wiring, x: Array, loss: float, draws: int, draw: Draw, limit: int = 60_000) -> Array:
    """Return, for each simulated run, the rounds until all agents know the smallest input."""
    held, rounds = np.tile(x, (draws, 1)), _Rounds(draws)
    for round_ in range(1, limit):
        heard = np.where(wiring.arriving(draws, loss, draw), held[:, wiring.other], np.inf)
        # Take the minimum one neighbour at a time, because NumPy reduces a short last axis slowly.
        held = reduce(np.minimum, np.moveaxis(heard, 2, 0), held)
        if rounds.note(round_, (held == x.min()).all(axis=1)):
            return rounds.found
    raise RuntimeError(f"no minimum within {limit} rounds")


def ratio(
    wiring: Wiring,
    x: Array,
    mean: float,
    loss: float,
    draws: int,
    draw: Draw,
    tolerance: float = 1e-9,
    limit: int = 60_000,
) -> Array:
    """Return the rounds of ratio consensus until every agent's estimate is within ``tolerance`` of
    the mean.
    """
    rounds, shape = _Rounds(draws), (draws, *wiring.there.shape)
    y, z = np.tile(x, (draws, 1)), np.ones((draws, len(x)))
    # In ratio consensus, each agent sends running totals of a value and a weight. All its neighbours get the
    # same totals, so store one pair per agent.
    offered, weights = np.zeros_like(y), np.zeros_like(z)
    # For each agent and neighbour, the last ratio-consensus message received: the neighbour's running totals
    # of value and weight.
    had, had_weights = np.zeros(shape), np.zeros(shape)
    for round_ in range(1, limit):
        a, b = y / (1 + wiring.degree), z / (1 + wiring.degree)
        offered, weights = offered + a, weights + b
        arrives = wiring.arriving(draws, loss, draw)
        s = np.where(arrives, offered[:, wiring.other], had)
        t = np.where(arrives, weights[:, wiring.other], had_weights)
        y, z = _sum(a, s - had), _sum(b, t - had_weights)
        had, had_weights = s, t
        if rounds.note(round_, (np.abs(y / z - mean) <= tolerance).all(axis=1)):
            return rounds.found
    raise RuntimeError(f"not within {tolerance} after {limit} rounds")


def flow(
    wiring: Wiring,
    x: Array,
    mean: float,
    loss: float,
    draws: int,
    draw: Draw,
    tolerance: float = 1e-9,
    limit: int = 60_000,
) -> Array:
    """Return the rounds of flow updating until every agent's estimate (its input minus its flows) is within
    ``tolerance`` of the mean.
    """
    rounds, shape = _Rounds(draws), (draws, *wiring.there.shape)
    flows, estimates = np.zeros(shape), np.zeros(shape)
    known, own = np.zeros(shape, bool), np.tile(x, (draws, 1))
    for round_ in range(1, limit):
        average = _sum(own, np.where(known, estimates, 0.0)) / (1 + known.sum(axis=2))
        flows = np.where(known, flows + average[:, :, None] - estimates, flows)
        estimates = np.where(known, average[:, :, None], estimates)
        arrives = wiring.arriving(draws, loss, draw)
        told = flows[:, wiring.other, wiring.back]
        flows = np.where(arrives & known[:, wiring.other, wiring.back], -told, flows)
        estimates = np.where(arrives, average[:, wiring.other], estimates)
        known = known | arrives
        own = x - _sum(np.zeros((draws, len(x))), flows)
        if rounds.note(round_, (np.abs(own - mean) <= tolerance).all(axis=1)):
            return rounds.found
    raise RuntimeError(f"not within {tolerance} after {limit} rounds")
