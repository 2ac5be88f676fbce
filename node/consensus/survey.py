"""Graph discovery. By exchanging messages with its neighbours, each agent learns the ids of all agents,
its distance to each, and the next hop towards each.

This is a distance-vector protocol in which each agent sends each id exactly once. It terminates exactly,
without a bound on the diameter.
"""

from collections.abc import Generator

from vicinal.node._values.node_order import sort_nodes
from vicinal.node.protocol import AgentId, Heard, Routes, Say
from vicinal.node.protocol._stepping.changed_diameter import note_measured_diameter
from vicinal.node.protocol.shapes import IDS, integer, row

# The maximum number of agents that discovery accepts, so that a neighbour cannot fill the memory with
# invented ids. A real network of this size would need a million processes, or tens of gigabytes of memory in
# a single process.
MAX_AGENTS = 1 << 20
# A discovery message holds the agent ids that its sender has just learnt, and the largest eccentricity that
# the sender knows of.
_MESSAGE_SHAPE = row(IDS, integer(0, 2**64))


def survey(me: AgentId) -> Generator[Say, Heard, Routes]:
    """Find all agents, the distances and next hops to them, and the diameter.

    In round k (from 1), each agent sends the ids that it first received in round k - 1, which are k - 1 hops
    away. Breadth-first levels have no gaps, so the first round without a new id completes the list and gives
    the agent's eccentricity. The largest known eccentricity M is flooded too. An agent that knows its own
    returns after round 2M + 2.

    Guarantee, on a strongly connected graph: the result is exact, and all agents return after round 2D + 2.
    Proof: suppose that agent i holds M < D, with M at least its own eccentricity. Eccentricity grows by at
    most one from a sender to a receiver, so some agent r on a path from i to an agent of eccentricity D has
    eccentricity M + 1. Agent r knows this after round M + 2, and i learns it d(i,r) <= M rounds later, before
    it would return.

    Raises:
        ValueError: if more than MAX_AGENTS are reported, naming the neighbour that sent most in that round.
    """
    distance, hop = {me: 0}, {me: me}
    echo = 0
    fresh: tuple[AgentId, ...] = (me,)
    complete, largest = False, 0
    round_ = 0
    while not (complete and round_ >= 2 * largest + 2):
        round_ += 1
        heard = yield Say((fresh, largest), kind="survey", accepts=_MESSAGE_SHAPE)
        new_hops: dict[AgentId, AgentId] = {}
        # Neighbours are sorted by id, so the smallest id becomes the next hop among equally short routes.
        for j, (ids, eccentricity) in heard.messages.items():
            if not echo and me in ids:
                hop[me], echo = j, round_ - 1
            for r in ids:
                if r not in distance and r not in new_hops:
                    new_hops[r] = j
            largest = max(largest, eccentricity)
        if len(distance) + len(new_hops) > MAX_AGENTS:
            top_sender = max(heard.messages, key=lambda j: len(heard.messages[j][0]))
            raise ValueError(
                f"neighbour {top_sender} reports {len(heard.messages[top_sender][0])} more agents in round "
                f"{round_}: that would be more than {MAX_AGENTS} in all"
            )
        distance.update(dict.fromkeys(new_hops, round_))
        hop.update(new_hops)
        if not new_hops and not complete:
            complete, largest = True, max(largest, round_ - 1)
        fresh = tuple(new_hops)
    note_measured_diameter(largest)
    return Routes(me, tuple(sort_nodes(distance)), distance, hop, echo, largest)
