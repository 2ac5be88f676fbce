"""An agent's position in the spanning tree, and the exchange of message layouts between neighbours."""

from collections.abc import Generator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple

from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol.shapes import IDS

if TYPE_CHECKING:
    from vicinal.node.consensus.spanning_tree import ConvergecastResult

type _Ids = tuple[AgentId, ...]
# A ``TreePosition`` in a snapshot: the agent, its echo, its layout, and each neighbour with its layout.
type PackedPosition = tuple[AgentId, AgentId, _Ids, _Ids, tuple[tuple[AgentId, _Ids, _Ids], ...]]


@dataclass(frozen=True, slots=True)
class MessageLayout:
    """The order of the rows in the matrix that an agent sends as its message.

    Agent j's own demand (y) comes first. Next is the total demand in each tree neighbour's subtree (n). Last
    are the copies of neighbours' demands that it echoes back (q).

    Attributes:
        neighbours: N(j), its tree neighbours in ascending order.
        carried: I_j, the neighbours whose demands it echoes, in ascending order.
    """

    neighbours: tuple[AgentId, ...]
    carried: tuple[AgentId, ...]

    @property
    def rows(self) -> int:
        """The number of message rows: one for the demand, one per tree neighbour, and one per
        copied demand.
        """
        return 1 + len(self.neighbours) + len(self.carried)

    def q(self, k: AgentId) -> int:
        """Return the index of the message row that holds the copy of neighbour k's demand."""
        return 1 + len(self.neighbours) + self.carried.index(k)


class RowSelection(NamedTuple):
    """The rows that an agent reads from its neighbours' messages, once these are stacked into one matrix.
    Each row holds a demand or a sum of demands.

    Attributes:
        added: for each neighbour j, the rows that add up to B_i^j: j's demand and the sums behind j.
        segments: the position in ``added`` where each neighbour's rows begin.
        repeated: the demands that this agent echoes, in the order of its rows q.
        echo: the row that echoes this agent's demand.
    """

    added: list[int]
    segments: list[int]
    repeated: list[int]
    echo: int


@dataclass(frozen=True, slots=True)
class TreePosition:
    """One agent's position in the spanning tree.

    Attributes:
        me: the agent's id.
        echo: phi(i), the neighbour that echoes its demand; see ``echoing_neighbour``.
        own: the layout of its messages.
        layouts: graph neighbour -> that neighbour's layout, in ascending order. Neighbours outside the tree
            are included; their messages are received but not used.
    """

    me: AgentId
    echo: AgentId
    own: MessageLayout
    layouts: Mapping[AgentId, MessageLayout]

    def reads(self, start: Mapping[AgentId, int]) -> RowSelection:
        """Locate the demands and sums of demands that this agent reads. Return their row indices in the
        matrix that stacks its neighbours' messages.

        Args:
            start: neighbour on the tree -> the first row of its message.
        """
        added: list[int] = []
        segments = []
        for j in self.own.neighbours:
            first, their_neighbours = start[j], self.layouts[j].neighbours
            own_row = first + 1 + their_neighbours.index(self.me)
            segments.append(len(added))
            added.extend(range(first, own_row))
            added.extend(range(own_row + 1, first + 1 + len(their_neighbours)))
        echo = start[self.echo] + self.layouts[self.echo].q(self.me)
        return RowSelection(added, segments, [start[j] for j in self.own.carried], echo)

    def pack(self) -> PackedPosition:
        """Convert the tree position to plain values for a crash-recovery snapshot."""
        neighbour_layouts = tuple(
            (j, layout.neighbours, layout.carried) for j, layout in self.layouts.items()
        )
        return (self.me, self.echo, self.own.neighbours, self.own.carried, neighbour_layouts)

    @classmethod
    def unpack(cls, values: PackedPosition) -> TreePosition:
        """Restore an instance from the output of ``pack``."""
        me, echo, neighbours, carried, neighbour_layouts = values
        return cls(
            me,
            echo,
            MessageLayout(neighbours, carried),
            {j: MessageLayout(n, i) for j, n, i in neighbour_layouts},
        )


def echoing_neighbour(tree: ConvergecastResult) -> AgentId:
    """Return the neighbour that sends this agent's demand back to it. That is the agent's parent in the tree;
    the root uses its child with the smallest id.
    """
    return str(tree.parent if tree.parent is not None else tree.first)


def message_layout(me: AgentId, tree: ConvergecastResult) -> MessageLayout:
    """Return the layout of an agent's messages. Every agent sends copies of its children's demands. The
    root's child with the smallest id also sends a copy of the root's demand.
    """
    carried = tree.children
    if me == tree.first:
        carried = tuple(sorted((*carried, tree.root)))
    return MessageLayout(tuple(tree.behind), carried)


def exchange_layouts(me: AgentId, tree: ConvergecastResult) -> Generator[Say, Heard, TreePosition]:
    """Exchange message layouts with all neighbours in one round, and return this agent's tree position. A
    layout lists an agent's tree neighbours and those whose demands it copies.

    A layout that contradicts the spanning tree is rejected. Exactly the tree neighbours must list this agent
    as a neighbour, and only the neighbour chosen by ``echoing_neighbour`` must list it as echoed.

    Args:
        me: this agent's id.
        tree: the result of the convergecast.
    """
    layout, echo = message_layout(me, tree), echoing_neighbour(tree)

    def accepts(body: object, src: AgentId) -> bool:
        if type(body) is not tuple or len(body) != 2 or not all(map(_are_ascending_ids, body)):
            return False
        neighbours, carried = body
        return (
            len(neighbours) > 0
            and set(carried) <= set(neighbours)
            and (me in neighbours) == (src in layout.neighbours)
            and (me in carried) == (src == echo)
        )

    heard = yield Say((layout.neighbours, layout.carried), kind="roles", accepts=accepts)
    return TreePosition(me, echo, layout, {j: MessageLayout(*body) for j, body in heard.messages.items()})


def _are_ascending_ids(ids: Any) -> bool:
    return IDS(ids) and all(a < b for a, b in pairwise(ids))
