"""Sum the values of the agents that share a link up a spanning tree (a convergecast), then send the totals
back down the tree.

This is the alternative to flooding all quotes. Messages do not grow with the number of agents on a link, and
agents see subtree sums instead of individual quotes. The number of rounds is twice the height of the tree.
"""

from bisect import bisect_right
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network._protocol.agent.quote_flood import is_empty_body
from vicinal.node.consensus.spanning_tree import MAX_INPUT_MAGNITUDE, add_exactly
from vicinal.node.protocol import Accepts, AgentId, Heard, Say
from vicinal.node.protocol.shapes import TEXT, many, real, row

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.agent.quote_flood import LinkChannel

# A sum is stored as a tuple of floats that add up to its exact value, so it has no rounding error.
ExactPartialSums = tuple[tuple[float, ...], ...]
# The maximum number of floats that may represent one exact sum in a message. Any sum of doubles fits into
# 2100 bits, or 40 doubles whose bits do not overlap.
_MAX_PARTIALS = 48


@dataclass(frozen=True, slots=True)
class LinkTreePosition:
    """An agent's position in the spanning tree that connects the agents sharing one link.

    Attributes:
        hops: the distance to the root, which is the channel's first member.
        parent: the next agent towards the root; empty at the root.
        children: the agents whose parent is this agent, sorted.
    """

    hops: int
    parent: AgentId
    children: tuple[AgentId, ...]


def build_link_trees(
    me: AgentId,
    listeners: Sequence[AgentId],
    channels: Mapping[str, LinkChannel],
    towards: Mapping[str, tuple[int, AgentId]],
) -> Generator[Say, Heard, dict[str, LinkTreePosition]]:
    """Build one spanning tree for each shared link. This takes one round, in which every agent tells its
    parent in each tree that it is a child.

    Args:
        me: this agent's id.
        listeners: its out-neighbours.
        channels: the channels in which it is a member or a relay.
        towards: for each channel, the distance to its first member and the next hop towards that member.
    """

    def accepts(body: object, src: AgentId) -> bool:
        return type(body) is tuple and all(
            type(name) is str and name in channels and channels[name].is_carried_by(src) for name in body
        )

    to = {j: names for j in listeners if (names := tuple(n for n, (_, p) in towards.items() if p == j))}
    heard = yield Say(to=to, kind="plant", accepts=is_empty_body, accepts_direct=accepts)
    positions: dict[str, LinkTreePosition] = {}
    for name, channel in channels.items():
        hops, parent = towards.get(name, (0, "")) if me != channel.members[0] else (0, "")
        children = tuple(j for j, names in heard.direct.items() if name in names)
        positions[name] = LinkTreePosition(hops, parent, children)
    return positions


def sum_over_link_trees(
    branches: Mapping[str, LinkTreePosition],
    own: Mapping[str, Sequence[float]],
    width: int,
    height: int,
    kind: str,
) -> Generator[Say, Heard, dict[str, ExactPartialSums]]:
    """Sum the numbers that a link's users contribute, along a spanning tree and without rounding error. Do
    this for each link that this agent uses or forwards messages for.

    An agent at distance ``hops`` from the root sends its subtree's sums in round height - hops + 1, after its
    children have sent theirs. The root's totals then travel down the tree. All agents of a channel get the
    same exact sums, and all return after 2 x ``height`` rounds.

    Args:
        branches: the agent's position in each channel's tree.
        own: the agent's finite terms for each channel, except channels that it only relays.
        width: the number of terms.
        height: the height of the tallest tree, at least 1; the same at every agent.
        kind: the message kind.
    """
    sums: dict[str, ExactPartialSums] = {
        name: tuple((v,) if v else () for v in own[name]) if name in own else ((),) * width
        for name in branches
    }
    totals = {
        name: sums[name]
        for name, position in branches.items()
        if not position.parent and not position.children
    }
    accepts = _make_sums_validator(branches, width)
    # List the rounds that a simulator must not skip as idle. They are the rounds in which this agent may
    # send, the round after the summation ends, and round 2. Round 2 is included because the caller may attach
    # measurements to round 1.
    events = sorted(
        {2, 2 * height + 1, *(height + 1 + s * b.hops for b in branches.values() for s in (-1, 1))}
    )
    round_ = 0
    while round_ < 2 * height:
        round_ += 1
        to: dict[AgentId, tuple[tuple[str, ExactPartialSums], ...]] = {}
        for name, position in branches.items():
            if round_ == height - position.hops + 1 and position.parent:
                to[position.parent] = (*to.get(position.parent, ()), (name, sums[name]))
            elif round_ == height + position.hops + 1:
                for j in position.children:
                    to[j] = (*to.get(j, ()), (name, totals[name]))
        idle = 0 if to else events[bisect_right(events, round_)] - round_ - 1
        heard = yield Say(to=to, kind=kind, accepts=is_empty_body, accepts_direct=accepts, steady=idle)
        round_ += heard.skipped
        for j, body in heard.direct.items():
            for name, partials in body:
                if j == branches[name].parent:
                    totals[name] = partials
                else:
                    sums[name] = tuple(map(add_exactly, sums[name], partials))
        if round_ == height:
            totals |= {name: sums[name] for name, position in branches.items() if not position.parent}
    return totals


def _make_sums_validator(positions: Mapping[str, LinkTreePosition], width: int) -> Accepts:
    partials = many(real(-2.0 * MAX_INPUT_MAGNITUDE, 2.0 * MAX_INPUT_MAGNITUDE), 0, _MAX_PARTIALS)
    shape = many(row(TEXT, many(partials, width, width)))

    def accepts(body: Any, src: AgentId) -> bool:
        return shape(body) and all(
            name in positions and (src == positions[name].parent or src in positions[name].children)
            for name, _ in body
        )

    return accepts
