"""Protocols that sum one array per agent over the network. All agents get a bit-identical total in the same
round.
"""

from collections.abc import Generator, Iterable
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.protocol import Say
from vicinal.node.protocol.shapes import IDS

if TYPE_CHECKING:
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentId, Heard, Routes
    from vicinal.node.protocol.numbers import Matrix


def sum_pairwise(arrays: Iterable[Matrix]) -> Matrix:
    """Add arrays pairwise in the given order, which keeps the rounding error small."""
    return np.asarray(np.ascontiguousarray(np.stack(list(arrays), axis=-1)).sum(axis=-1))


def sum_by_routes(routes: Routes, contribution: Matrix) -> Generator[Say, Heard, Matrix]:
    """Sum all agents' arrays over a strongly connected graph. The number of rounds equals the graph's
    diameter.

    In round k every agent forwards the arrays of the agents that are k hops away.
    """
    levels: list[list[AgentId]] = [[] for _ in range(routes.diameter + 1)]
    for agent in routes.agents:
        levels[routes.distance[agent]].append(agent)

    def accepts(expected: list[AgentId], body: object, src: AgentId) -> bool:
        needed = {agent for agent in expected if routes.hop[agent] == src}
        if body is None:
            return not needed
        return (
            type(body) is tuple
            and len(body) == 2
            and IDS(body[0])
            and _has_shape(body[1], (len(body[0]), contribution.size))
            and needed.issubset(body[0])
        )

    arrays = {routes.me: contribution.ravel()}
    for hops, expected in enumerate(levels[1:]):
        sent = tuple(levels[hops])
        body = (sent, np.array([arrays[agent] for agent in sent])) if sent else None
        heard = yield Say(body, kind="price-search", accepts=partial(accepts, expected))
        for agent in expected:
            ids, rows = heard.messages[routes.hop[agent]]
            arrays[agent] = rows[ids.index(agent)]
    return sum_pairwise(arrays[agent] for agent in routes.agents).reshape(contribution.shape)


def sum_by_tree(tree: ConvergecastResult, contribution: Matrix) -> Generator[Say, Heard, Matrix]:
    """Sum all agents' arrays towards the root of a spanning tree, and send the total back to every agent. The
    number of rounds is twice the tree's depth.
    """

    def accepts(senders: tuple[AgentId, ...], body: object, src: AgentId) -> bool:
        return _has_shape(body, (contribution.size,)) or (body is None and src not in senders)

    # This agent sends to its parent in round ``up``, and to its children in round ``down``.
    up, down = tree.depth - tree.hops, tree.depth + tree.hops
    parent = () if tree.parent is None else (tree.parent,)
    total = contribution.ravel()
    for round_ in range(2 * tree.depth):
        senders = tree.children if round_ == up - 1 else parent if round_ == down - 1 else ()
        body = total if round_ in (up, down) else None
        heard = yield Say(body, kind="price-search", accepts=partial(accepts, senders))
        if senders:
            received = [heard.messages[sender] for sender in senders]
            total = sum_pairwise([total, *received]) if round_ < up else received[0]
    return total.reshape(contribution.shape)


def _has_shape(body: object, shape: tuple[int, ...]) -> bool:
    return type(body) is np.ndarray and body.shape == shape and body.dtype == np.float64
