"""Compute sums and maxima over a spanning tree whose agents all run in one process.

The messages and results are those of ``aggregate_over_tree``, bit for bit. Agents that only wait in a round
cost almost nothing, so the time does not grow with the depth of the tree.
"""

from collections.abc import Generator, Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.node.consensus._tree_aggregation import (
    AGGREGATION_KIND,
    build_root_reply,
    combine_subtotals,
    pack_sums_and_maxima,
    unpack_root_reply,
)
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages

if TYPE_CHECKING:
    from vicinal.node.consensus._tree_aggregation import AggregationReply, Packed, TreeAggregation
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentId


class LocalAggregationTree:
    """A spanning tree, given by the position of every agent in it."""

    def __init__(self, positions: Mapping[AgentId, ConvergecastResult]) -> None:
        self._positions = positions
        self._levels: list[list[AgentId]] = [[] for _ in range(next(iter(positions.values())).depth + 1)]
        for agent, position in positions.items():
            self._levels[position.hops].append(agent)
        self._idle = dict.fromkeys(positions, Say(kind=AGGREGATION_KIND))

    def aggregate(
        self, aggregations: Mapping[AgentId, TreeAggregation], records: Mapping[AgentId, Mapping[str, float]]
    ) -> Generator[BlockMessages, object, AggregationReply]:
        """Yield the messages of each round of one aggregation, and return the root's reply.

        All agents share the arrays of the reply, and must not modify them.

        Args:
            aggregations: each agent's contribution.
            records: the measurements that agents attach to their first message.
        Raises:
            FloatingPointError: after the last round, if any number is not finite.
        """
        (root,) = self._levels[0]
        summed = sum(array.size for array in aggregations[root].sums)
        subtotals: dict[AgentId, Packed] = {}
        for level in reversed(self._levels):
            for agent in level:
                value = pack_sums_and_maxima(aggregations[agent].sums, aggregations[agent].maxima)
                for child in self._positions[agent].children:
                    value = combine_subtotals(value, subtotals[child], summed)
                subtotals[agent] = value
        reply = build_root_reply(aggregations[root], subtotals[root])
        for round_, sent in enumerate(self._list_messages(subtotals, reply)):
            says = self._idle | sent
            if round_ == 0:
                says |= {
                    i: Say(to=says[i].to, kind=AGGREGATION_KIND, record=record)
                    for i, record in records.items()
                }
            yield BlockMessages(AGGREGATION_KIND, says, [agent for agent, say in sent.items() if say.to])
        return unpack_root_reply(aggregations[root], reply)

    def _list_messages(
        self, subtotals: Mapping[AgentId, Packed], reply: Packed
    ) -> Iterator[dict[AgentId, Say]]:
        """Yield the non-empty messages of each round: first up the tree, then down."""
        positions, broadcast = self._positions, Say(reply, kind=AGGREGATION_KIND)
        for level in self._levels[:0:-1]:
            yield {i: Say(to={str(positions[i].parent): subtotals[i]}, kind=AGGREGATION_KIND) for i in level}
        for level in self._levels[:-1]:
            yield {i: broadcast for i in level if positions[i].children}
