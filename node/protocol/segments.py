"""Lists of different lengths in one array, one list an agent: what it hears, or bids.

Every operation has the bits of the same one on Python's floats, so that a program for many agents can equal
their generators. NumPy's own sums, powers and logarithms do not: their last bit depends on the processor.
"""

from __future__ import annotations

import math
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal.node.protocol.numbers import Flags, Indices, Vector
    from vicinal.node.protocol.part import AgentId


def each(function: Callable[[float], float], values: Vector) -> Vector:
    """A function of ``math`` of every value."""
    return np.fromiter(map(function, values.tolist()), np.float64, len(values))


class Segments:
    """n lists with m items in all. Methods take arrays of shape (m,) and return one of shape (n,).

    Args:
        owner: of every item the number of its list, ascending.
        count: n; lists may be empty.
    """

    def __init__(self, owner: Indices, count: int) -> None:
        self.owner, self.count = owner, count
        self.sizes = np.bincount(owner, minlength=count)

    @cached_property
    def slices(self) -> list[slice]:
        """Where the items of each list are."""
        ends = np.cumsum(self.sizes).tolist()
        return list(map(slice, [0, *ends], ends))

    def where(self, kept: Flags) -> Segments:
        """The same lists with some of their items."""
        return Segments(self.owner[kept], self.count)

    def only(self, kept: Flags) -> tuple[Segments, Flags]:
        """Some of the lists, numbered anew, and which items are theirs."""
        items = kept[self.owner]
        return Segments((np.cumsum(kept) - 1)[self.owner[items]], int(kept.sum())), items

    def sum(self, values: Vector, by: Callable[[list[float]], float] = math.fsum) -> Vector:
        """The sum of each list, rounded once unless another function is to take it."""
        return np.fromiter(map(by, map(values.tolist().__getitem__, self.slices)), np.float64, self.count)

    def added(self, values: Vector, start: Vector) -> Vector:
        """``start`` with the items added one after the other."""
        return self._folded(np.add, values, start)

    def min(self, values: Vector, start: Vector | float = math.inf) -> Vector:
        """The least of ``start`` and the items."""
        return self._folded(np.minimum, values, start)

    def max(self, values: Vector, start: Vector | float = -math.inf) -> Vector:
        """The largest of ``start`` and the items."""
        return self._folded(np.maximum, values, start)

    def any(self, flags: Flags) -> Flags:
        """Whether some item holds."""
        return np.bincount(self.owner[flags], minlength=self.count) > 0

    def _folded(self, operation: np.ufunc, values: Vector, start: Vector | float) -> Vector:
        result = np.full(self.count, start, dtype=np.float64)
        operation.at(result, self.owner, values)
        return result


class Edges(Segments):
    """Whom the members of a block hear: a list a member, ids ascending as in ``Heard``.

    Args:
        hears: member -> whom it listens to, in the order that all arrays have.

    Attributes:
        members: member -> its number.
        outside: the agents that are heard and are no members; they are numbered after these.
        pairs: of every edge, who hears and who is heard.
        speaker: of every edge, the number of the agent that is heard.
    """

    def __init__(self, hears: Mapping[AgentId, Sequence[AgentId]]) -> None:
        self.members = {i: k for k, i in enumerate(hears)}
        self.pairs = [(i, j) for i, near in hears.items() for j in sorted(near)]
        self.outside = tuple(dict.fromkeys(j for _, j in self.pairs if j not in self.members))
        number = {j: k for k, j in enumerate((*hears, *self.outside))}
        self.speaker = np.array([number[j] for _, j in self.pairs], dtype=np.intp)
        super().__init__(np.array([number[i] for i, _ in self.pairs], dtype=np.intp), len(hears))

    def heard(self, own: Vector, outside: Sequence[float]) -> Vector:
        """What comes along every edge if members and agents outside say a number each."""
        return np.append(own, outside)[self.speaker]
