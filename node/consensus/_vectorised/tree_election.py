"""A vectorised election of the spanning tree that ``convergecast`` uses. It applies when one vectorised
group of agents (a block) holds the whole network.

The election takes the same rounds and gives the same tree as the per-agent protocol. No message leaves such a
block, so the messages omit the aggregates. ``VectorisedSpanningTree.sum_beyond_edges`` computes them
afterwards, bit for bit.
"""

from collections.abc import Generator
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages, MemberMessages
from vicinal.node.protocol.errors import ProtocolMisaligned
from vicinal.node.protocol.segments import Segments

if TYPE_CHECKING:
    from vicinal.node.protocol.block import ExternalMessages
    from vicinal.node.protocol.numbers import Indices, Vector
    from vicinal.node.protocol.segments import IncomingEdges


class VectorisedSpanningTree(Segments):
    """A spanning tree with agent 0 as its root. Each agent has a list of its tree edges, sorted by neighbour.

    Attributes:
        parent: each agent's parent. The root is its own parent.
        neighbour: the agent at the far end of each edge.
        downward: whether each edge leads to a child.
        depth, diameter: the largest distance from the root, and between any two agents.
    """

    def __init__(self, edges: IncomingEdges, parent: Indices, hops: Indices) -> None:
        downward = parent[edges.speaker] == edges.owner
        in_tree = downward | (parent[edges.owner] == edges.speaker)
        super().__init__(edges.owner[in_tree], edges.count)
        self.parent = parent
        self.neighbour = edges.speaker[in_tree]
        self.downward = downward[in_tree]
        self._deepest_first = np.argsort(-hops)[:-1]
        heights, self.diameter = [0] * edges.count, 0
        for child, above in self._edges_bottom_up():
            self.diameter = max(self.diameter, heights[above] + heights[child] + 1)
            heights[above] = max(heights[above], heights[child] + 1)
        self.depth = heights[0]

    def sum_beyond_edges(self, values: Vector) -> Vector:
        """Return, for each edge, the correctly rounded sum of the values of all agents beyond that edge."""
        # Make the sums exact by writing all values as integers over a common power-of-two denominator. Only
        # the final division rounds, and Python rounds the quotient of two integers correctly.
        ratios = list(map(float.as_integer_ratio, values.tolist()))
        unit = max(denominator for _, denominator in ratios)
        sums = [numerator * (unit // denominator) for numerator, denominator in ratios]
        for child, above in self._edges_bottom_up():
            sums[above] += sums[child]
        inside, outside = np.array([s / unit for s in sums]), np.array([(sums[0] - s) / unit for s in sums])
        return np.where(self.downward, inside[self.neighbour], outside[self.owner])

    def _edges_bottom_up(self) -> zip[tuple[int, int]]:
        """Return all pairs of child and parent, with each agent after all of its children."""
        return zip(self._deepest_first.tolist(), self.parent[self._deepest_first].tolist(), strict=True)


def elect_spanning_tree(
    edges: IncomingEdges,
) -> Generator[BlockMessages, ExternalMessages, VectorisedSpanningTree]:
    """Elect the spanning tree of an undirected graph. ``edges.members`` must list all agents of the graph,
    in ascending order of id.

    Raises:
        ProtocolMisaligned: if the graph is not connected.
    """
    count = edges.count
    receiver = edges.owner
    sender = edges.speaker
    # ``route`` encodes each agent's current root and its distance from that root as root * count + distance.
    parent = np.arange(count)
    route = np.arange(count) * count
    ready = np.zeros(count, bool)

    def messages() -> BlockMessages:
        return BlockMessages(
            "tree", MemberMessages(edges.members, partial(_election_message, route, parent)), _measure=dict
        )

    while not ready[0]:
        yield messages()
        received, best = route[sender], route.copy()
        np.minimum.at(best, receiver, received + 1)
        chosen, offers = np.where(best < route, count, parent), received + 1 == best[receiver]
        np.minimum.at(chosen, receiver[offers], sender[offers])
        other_root = (route // count)[sender] != (best // count)[receiver]
        unready_child = (parent[sender] == receiver) & (chosen[receiver] != sender) & ~ready[sender]
        ready = (ready & (best == route) & (chosen == parent)) | ~edges.any(other_root | unready_child)
        route, parent = best, chosen
    if route.max() >= count:
        raise ProtocolMisaligned("the agents elect different roots; expected a connected graph")
    tree = VectorisedSpanningTree(edges, parent, route)
    for _ in range(tree.depth):  # the totals travel from the root to the leaves
        yield messages()
    return tree


def _election_message(route: Indices, parent: Indices, k: int) -> Say:
    return Say((*divmod(int(route[k]), len(route)), int(parent[k])), kind="tree")
