"""Ragged arrays with one list per agent, such as the agent's received messages or bids.

Every operation is bit-identical to the same operation on Python floats, so vectorised code can match the
per-agent protocols. NumPy's own sums, powers and logarithms cannot: their last bit depends on the CPU.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Flags, Indices, Vector


def apply_elementwise(function: Callable[[float], float], values: Vector) -> Vector:
    """Apply a scalar function, such as ``math.log``, to every element."""
    return np.fromiter(map(function, values.tolist()), np.float64, len(values))


class Segments:
    """A partition of a flat array of m items into n lists, such as one list per agent. Methods such as
    ``sum`` return one value per list.

    Args:
        owner: the list index of each item, ascending.
        count: n; lists may be empty.
    """

    def __init__(self, owner: Indices, count: int) -> None:
        self.owner, self.count = owner, count
        self.sizes = np.bincount(owner, minlength=count)

    @cached_property
    def slices(self) -> list[slice]:
        """The slice of the item array that belongs to each list."""
        ends = np.cumsum(self.sizes).tolist()
        return list(map(slice, [0, *ends], ends))

    def filter_items(self, kept: Flags) -> Segments:
        """Filter every list of this ragged array, keeping the items whose flag in ``kept`` is true."""
        return Segments(self.owner[kept], self.count)

    def select_lists(self, kept: Flags) -> tuple[Segments, Flags]:
        """Select whole lists of this ragged array, using one flag per list in ``kept``. Return the selected
        lists, renumbered from 0, and a mask that picks their items from the flat array.
        """
        items = kept[self.owner]
        return Segments((np.cumsum(kept) - 1)[self.owner[items]], int(kept.sum())), items

    def sum(self, values: Vector, by: Callable[[list[float]], float] = math.fsum) -> Vector:
        """Return the sum of each list. The default, ``math.fsum``, rounds only once."""
        return np.fromiter(map(by, map(values.tolist().__getitem__, self.slices)), np.float64, self.count)

    def sum_left_to_right(self, values: Vector, start: Vector) -> Vector:
        """Return the sum of each list of the ragged array ``values``. The sum of list k begins at
        ``start[k]`` and adds the items from left to right.
        """
        return self._reduce_each_list(np.add, values, start)

    def min(self, values: Vector, start: Vector | float = math.inf) -> Vector:
        """Return the minimum of each list of the ragged array ``values``, with ``start`` as the initial
        value.
        """
        return self._reduce_each_list(np.minimum, values, start)

    def max(self, values: Vector, start: Vector | float = -math.inf) -> Vector:
        """Return the maximum of each list of the ragged array ``values``, with ``start`` as the initial
        value.
        """
        return self._reduce_each_list(np.maximum, values, start)

    def any(self, flags: Flags) -> Flags:
        """Return, for each list of the ragged boolean array ``flags``, whether any of its items is true."""
        return np.bincount(self.owner[flags], minlength=self.count) > 0

    def _reduce_each_list(self, operation: np.ufunc, values: Vector, start: Vector | float) -> Vector:
        result = np.full(self.count, start, dtype=np.float64)
        operation.at(result, self.owner, values)
        return result


class IncomingEdges(Segments):
    """The incoming edges of a group of agents. Each agent has one list of edges, sorted by the sender's id.

    Args:
        in_neighbours: member -> its in-neighbours. All arrays use this order of members.
    Attributes:
        members: member -> its index.
        outside: the senders that are not members. Their indices follow those of the members.
        pairs: (receiver, sender) for each edge.
        speaker: the sender's index for each edge.
    """

    def __init__(self, in_neighbours: Mapping[AgentId, Sequence[AgentId]]) -> None:
        self.members = {i: k for k, i in enumerate(in_neighbours)}
        self.pairs = [(i, j) for i, senders in in_neighbours.items() for j in sorted(senders)]
        self.outside = tuple(dict.fromkeys(j for _, j in self.pairs if j not in self.members))
        number = {j: k for k, j in enumerate((*in_neighbours, *self.outside))}
        self.speaker = np.array([number[j] for _, j in self.pairs], dtype=np.intp)
        super().__init__(np.array([number[i] for i, _ in self.pairs], dtype=np.intp), len(in_neighbours))

    def gather_sender_values(self, own: Vector, outside: Sequence[float]) -> Vector:
        """Return, for each edge, the value that its sender broadcast. ``own`` holds the values of the group's
        agents, and ``outside`` those of the senders outside the group.
        """
        return (np.append(own, outside) if len(outside) else np.asarray(own, np.float64)).take(self.speaker)
