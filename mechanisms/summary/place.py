"""An agent's place on the spanning tree, as the messages of the summary mechanism need it, and the exchange
after which every agent can read its neighbours' messages."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol.shapes import IDS

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from vicinal.node.consensus.spanning_tree import ConvergecastResult


@dataclass(frozen=True, slots=True)
class Layout:
    """Which rows an agent's message has: y, then one n per neighbour, then one q per carried agent.

    Attributes:
        neighbours: N(j), its neighbours on the tree, ascending.
        carried: I_j, those of them whose echo it carries: it repeats their demands; ascending.
    """

    neighbours: tuple[AgentId, ...]
    carried: tuple[AgentId, ...]

    @property
    def rows(self) -> int:
        """1 + |N(j)| + |I_j|."""
        return 1 + len(self.neighbours) + len(self.carried)

    def q(self, k: AgentId) -> int:
        """The row of q_j^k, k in I_j."""
        return 1 + len(self.neighbours) + self.carried.index(k)


class RowSelection(NamedTuple):
    """Which rows of the neighbours' messages an agent reads.

    Attributes:
        added: neighbour by neighbour, what B_i^j adds up: its demand, and those behind it.
        segments: where in ``added`` each neighbour's rows begin.
        repeated: the demands that this agent repeats, in the order of its own rows q.
        echo: the row in which its own demand comes back.
    """

    added: list[int]
    segments: list[int]
    repeated: list[int]
    echo: int


@dataclass(frozen=True, slots=True)
class TreePosition:
    """One agent on the tree.

    Attributes:
        me: its id.
        echo: phi(i), the neighbour that repeats this agent's demand: the parent; for the root its smallest
            child.
        own: layout of its own messages.
        layouts: neighbour in the graph -> layout of that one's messages, ids ascending. Neighbours that
            are none on the tree are there, too: their messages are heard and not used.
    """

    me: AgentId
    echo: AgentId
    own: Layout
    layouts: Mapping[AgentId, Layout]

    def reads(self, start: Mapping[AgentId, int]) -> RowSelection:
        """The rows to read of an array that holds the neighbours' messages.

        Args:
            start: neighbour on the tree -> the first row of its message.
        """
        added: list[int] = []
        segments = []
        for j in self.own.neighbours:
            first, theirs = start[j], self.layouts[j].neighbours
            mine = first + 1 + theirs.index(self.me)
            segments.append(len(added))
            added.extend(range(first, mine))
            added.extend(range(mine + 1, first + 1 + len(theirs)))
        echo = start[self.echo] + self.layouts[self.echo].q(self.me)
        return RowSelection(added, segments, [start[j] for j in self.own.carried], echo)

    def pack(self) -> tuple[Any, ...]:
        """As plain values; ``unpack`` is the inverse."""
        theirs = tuple((j, one.neighbours, one.carried) for j, one in self.layouts.items())
        return (self.me, self.echo, self.own.neighbours, self.own.carried, theirs)

    @classmethod
    def unpack(cls, values: tuple[Any, ...]) -> TreePosition:
        """Inverse of ``pack``."""
        me, echo, neighbours, carried, theirs = values
        return cls(me, echo, Layout(neighbours, carried), {j: Layout(n, i) for j, n, i in theirs})


def echo_of(tree: ConvergecastResult) -> AgentId:
    """phi(i): the parent; for the root its smallest child."""
    return tree.parent if tree.parent is not None else tree.first


def layout_of(me: AgentId, tree: ConvergecastResult) -> Layout:
    """Layout of an agent's own messages: it carries its children's echoes, and the root's if it is the
    root's smallest child."""
    carried = tree.children
    if me == tree.first:
        carried = tuple(sorted((*carried, tree.root)))
    return Layout(tuple(tree.behind), carried)


def roles(me: AgentId, tree: ConvergecastResult) -> Generator[Say, Heard, TreePosition]:
    """Say who the own neighbours on the tree are and whose echo is carried; hear the same of all neighbours.

    One round. What is said is (N(i), I_i), both ascending. A body that contradicts what the tree's wave has
    told is not accepted: a neighbour on the tree must have this agent among its own, and nobody else may;
    the neighbour that is to carry this agent's echo must say so, and nobody else may.

    Args:
        me: the own id.
        tree: of the convergecast.
    """
    own, echo = layout_of(me, tree), echo_of(tree)

    def accepts(body: Any, src: AgentId) -> bool:
        if type(body) is not tuple or len(body) != 2 or not all(map(_ascending, body)):
            return False
        neighbours, carried = body
        return (
            len(neighbours) > 0
            and set(carried) <= set(neighbours)
            and (me in neighbours) == (src in own.neighbours)
            and (me in carried) == (src == echo)
        )

    heard = yield Say((own.neighbours, own.carried), kind="roles", accepts=accepts)
    return TreePosition(me, echo, own, {j: Layout(*body) for j, body in heard.messages.items()})


def _ascending(ids: Any) -> bool:
    return IDS(ids) and all(a < b for a, b in pairwise(ids))
