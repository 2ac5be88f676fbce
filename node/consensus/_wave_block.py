"""Compute sums and maxima over a spanning tree whose agents all run in one process.

The messages and results are those of ``aggregate``, bit for bit. Agents that only wait in a round cost almost
nothing, so the time does not grow with the depth of the tree.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.node.consensus._waves import _KIND, _combine, _finish, _pack, _read_reply
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Mapping

    from vicinal.node.consensus._waves import Packed, Reply, Wave
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentId


class WholeTree:
    """A spanning tree, given by the position of every agent in it."""

    def __init__(self, positions: Mapping[AgentId, ConvergecastResult]) -> None:
        self._positions = positions
        self._levels: list[list[AgentId]] = [[] for _ in range(next(iter(positions.values())).depth + 1)]
        for agent, position in positions.items():
            self._levels[position.hops].append(agent)
        self._idle = dict.fromkeys(positions, Say(kind=_KIND))

    def aggregate(
        self, waves: Mapping[AgentId, Wave], records: Mapping[AgentId, Mapping[str, float]]
    ) -> Generator[BlockMessages, object, Reply]:
        """Yield the messages of each round of one aggregation, and return the root's reply.

        All agents share the arrays of the reply, and must not modify them.

        Args:
            waves: each agent's contribution.
            records: the measurements that agents attach to their first message.
        Raises:
            FloatingPointError: after the last round, if any number is not finite.
        """
        (root,) = self._levels[0]
        summed = sum(array.size for array in waves[root].sums)
        subtotals: dict[AgentId, Packed] = {}
        for level in reversed(self._levels):
            for agent in level:
                value = _pack(waves[agent].sums, waves[agent].maxima)
                for child in self._positions[agent].children:
                    value = _combine(value, subtotals[child], summed)
                subtotals[agent] = value
        reply = _finish(waves[root], subtotals[root])
        for round_, sent in enumerate(self._list_messages(subtotals, reply)):
            says = self._idle | sent
            if round_ == 0:
                says |= {i: Say(to=says[i].to, kind=_KIND, record=record) for i, record in records.items()}
            yield BlockMessages(_KIND, says, [agent for agent, say in sent.items() if say.to])
        return _read_reply(waves[root], reply)

    def _list_messages(
        self, subtotals: Mapping[AgentId, Packed], reply: Packed
    ) -> Iterator[dict[AgentId, Say]]:
        """Yield the non-empty messages of each round: first up the tree, then down."""
        positions, broadcast = self._positions, Say(reply, kind=_KIND)
        for level in self._levels[:0:-1]:
            yield {i: Say(to={str(positions[i].parent): subtotals[i]}, kind=_KIND) for i in level}
        for level in self._levels[:-1]:
            yield {i: broadcast for i in level if positions[i].children}
