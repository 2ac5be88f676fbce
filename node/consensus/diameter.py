"""Distributed verification of a diameter that the user has specified."""

from collections.abc import Generator

from vicinal._base.spelling import format_count
from vicinal.node._values.node_order import sort_nodes
from vicinal.node.protocol import AgentId, Heard, Say
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.shapes import IDS


class DiameterTooSmall(AgentError):
    """The graph's diameter is larger than the user specified. The error message names two agents that are
    too far apart.
    """


def confirm_diameter(me: AgentId, diameter: int) -> Generator[Say, Heard, int]:
    """Verify that no agent is more than ``diameter`` hops away.

    If D is too small, flooded extrema are wrong and agents stop in different rounds. To detect this, each
    agent forwards newly seen ids for D + 1 rounds. An id first received in round k is k hops away, so a new
    id in round D + 1 disproves the bound.

    Guarantee, on a strongly connected graph: if D is at least the diameter, all agents return after round D +
    1. Otherwise, every agent that is more than D hops from another raises after that round. Each id crosses
    each link once. This takes half the rounds of ``survey``, which needs no bound.

    Args:
        me: this agent's id.
        diameter: D >= 1, the same at every agent.
    Returns:
        The number of agents, as the generator's return value.
    Raises:
        DiameterTooSmall: naming this agent and the smallest id that is too far away.
        ValueError: if D is less than 1.
    """
    if diameter < 1:
        raise ValueError(f"expected a diameter >= 1, got {diameter}")
    known, fresh = {me}, (me,)
    for round_ in range(1, diameter + 2):
        heard = yield Say(fresh, kind="confirm-diameter", accepts=IDS)
        fresh = tuple(sort_nodes({r for ids in heard.messages.values() for r in ids} - known))
        known.update(fresh)
        if fresh and round_ > diameter:
            raise DiameterTooSmall(
                f"agent {me}: the diameter was given as {diameter}, but agent {fresh[0]} is "
                f"{format_count(round_, 'hop')} away; expected the diameter or more"
            )
    return len(known)
