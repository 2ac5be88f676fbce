"""A reference model of asynchronous play, in which agents respond to each neighbour's newest message.

Delays are whole ticks, sampled per message and link. Lost messages are not retransmitted, and an older
message never replaces a newer one.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from tests.mechanisms.goods.reference import game
from tests.mechanisms.goods.reference.literal_summary import Summary

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.mechanisms.goods.reference.game import Literal
    from tests.mechanisms.goods.reference.model import Array


@dataclass(frozen=True)
class FaultModel:
    """The fault model for messages and agents.

    Attributes:
        acts: the probability that an agent responds and publishes in a tick.
        delay: the largest delay. Delays are uniform on 1..delay.
        loss: the probability that a message does not reach a receiver.
        slow: an agent that acts only in every tenth tick.
        down: (agent, start, end): the agent neither acts nor receives during these ticks.
    """

    acts: float = 1.0
    delay: int = 1
    loss: float = 0.0
    slow: int | None = None
    down: tuple[int, int, int] | None = None


def ticks(
    mechanism: Literal,
    target: tuple[Array, ...],
    tolerance: float,
    weather: FaultModel,
    seed: int,
    limit: int = 3000,
) -> int:
    """Simulate agents that best-respond asynchronously, and return the number of time steps (ticks) until
    they converge.

    They have converged once their messages stay within ``tolerance`` of ``target``, in the relative 2-norm.
    """
    rng = np.random.default_rng([seed, 11])
    n, links, respond = _listening(mechanism)
    listener, speaker = links[:, 0], links[:, 1]
    history = [np.zeros((limit + 1, *part.shape)) for part in mechanism.zero()]
    stamp = np.zeros(len(links), dtype=int)
    arriving: dict[int, list[tuple[Array, int]]] = {}
    size, last_off = game.distance(target, mechanism.zero()), 0
    for t in range(1, limit + 1):
        for which, sent in arriving.pop(t, []):
            stamp[which] = np.maximum(stamp[which], sent)
        acting = rng.random(n) < weather.acts
        if weather.slow is not None:
            acting[weather.slow] = t % 10 == 0
        if weather.down is not None and weather.down[1] <= t < weather.down[2]:
            acting[weather.down[0]] = False
        reply = respond(history, stamp)
        for part, old, new in zip(history, (h[t - 1] for h in history), reply, strict=True):
            part[t] = old
            rows = acting if new.shape[0] == n else acting[_speakers(mechanism)]
            part[t][rows] = new[rows]
        # One neighbour of each agent, given by ``tree.phi``, echoes that agent's demand. Update the echo only
        # when that neighbour acts.
        if isinstance(mechanism, Summary):
            history[2][t] = np.where(acting[mechanism.tree.phi][:, None], reply[2], history[2][t - 1])
        leaves = acting[speaker] & (rng.random(len(links)) >= weather.loss)
        due = t + rng.integers(1, weather.delay + 1, len(links))
        if weather.down is not None:
            agent, start, end = weather.down
            leaves &= ~((listener == agent) & (start <= due) & (due < end))
        for when in np.unique(due[leaves]).tolist():
            arriving.setdefault(when, []).append((np.flatnonzero(leaves & (due == when)), t))
        if game.distance(tuple(part[t] for part in history), target) > tolerance * size:
            last_off = t
        elif t - last_off >= 4 * weather.delay + 40:  # all older messages have arrived by now
            return last_off + 1
    raise AssertionError(f"not within {tolerance:g} after {limit} ticks")


def _speakers(mechanism: Literal) -> Array:
    assert isinstance(mechanism, Summary)
    return mechanism.tree.tail


def _listening(mechanism: Literal) -> tuple[int, Array, Callable[[list[Array], Array], tuple[Array, ...]]]:
    """Prepare a mechanism for the simulation of delayed messages.

    Return the number of agents, the links as (receiver, sender) pairs, and a function. The function computes
    all agents' best responses to the last message received on each link.
    """
    if isinstance(mechanism, Summary):
        tree = mechanism.tree
        own = np.array([tree.at[i, int(tree.phi[i])] for i in range(tree.size)])
        # One neighbour of each agent echoes that agent's demand. Find the link from each agent to that
        # neighbour.
        back = np.array([tree.at[int(tree.phi[j]), j] for j in range(tree.size)])

        def summary(history: list[Array], stamp: Array) -> tuple[Array, ...]:
            y, down, q = history
            B = y[stamp, tree.head].copy()
            np.add.at(B, tree.into, down[stamp[tree.into], tree.out_of])
            A = np.zeros_like(y[0])
            np.add.at(A, tree.tail, B)
            heard = q[stamp[own], np.arange(tree.size)]
            return mechanism.demand(A, heard), B, y[stamp[back], np.arange(tree.size)]

        return tree.size, np.array(tree.edges), summary

    net, n = mechanism.net, mechanism.net.size
    links = np.array([(i, j) for i in range(n) for j in net.near[i]])
    at = {(int(i), int(j)): k for k, (i, j) in enumerate(links)}
    via = np.array([[at[i, int(net.hop[i, r])] for r in range(n)] for i in range(n)])

    def table(history: list[Array], stamp: Array) -> tuple[Array, ...]:
        Y, Q = history
        # Demands are relayed along shortest paths. Entry (i, r) is the latest copy of agent r's demand that
        # has reached agent i.
        proxies = Q[stamp[via], net.hop, np.arange(n)]
        Z = proxies / (mechanism.xi**net.e)[:, :, None]
        Z[np.arange(n), np.arange(n)] = 0.0
        new = mechanism.demand(
            proxies[np.arange(n), np.arange(n)] / (mechanism.xi**net.g)[:, None], Z.sum(axis=1)
        )
        R = mechanism.xi * proxies
        R[links[:, 0], links[:, 1]] = mechanism.xi * Y[stamp, links[:, 1]]
        R[np.arange(n), np.arange(n)] = mechanism.xi * new
        return new, R

    return n, links, table
