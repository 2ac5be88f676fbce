"""Handle agents that have left permanently: remove them from their links, and continue with the remaining
agents.

A link's capacity must be allocated among all its users. A member is therefore removed only if an agent in
this component knows that it announced its departure and released its share. Silence is not enough, because a
crashed or disconnected agent keeps using its share.

The reduced problem is the one that a scenario without the departed agents would give. It may be invalid, for
example if a link has one user or its members are disconnected. In that case no agent gets a result.
"""

from collections.abc import Collection, Generator
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._protocol.agent.local_problem import build_local_problem
from vicinal.mechanisms.network._protocol.agent.quote_exchange import (
    ExchangePlan,
    LinkMemberAbsent,
    LinkUsersUnreachable,
    measure_exchange_rounds,
)
from vicinal.node.consensus.flooding import set_flooding
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.node.protocol.shapes import IDS, text

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.agent.local_problem import LocalProblem
    from vicinal.node.protocol import AgentConfig, AgentId, Heard, Routes, Say

# Maximum length of an error text sent in a message. It must fit agent ids of up to 64 characters.
MAX_ERROR_TEXT_LENGTH = 400


def plan_exchange_after_departures(
    config: AgentConfig, own: LocalProblem, routes: Routes, way: str
) -> Generator[Say, Heard, tuple[LocalProblem, ExchangePlan]]:
    """Remove departed agents from the links, and plan how the others will share their demands and prices.

    During the first measurement, all agents learn in the same round whether a member is missing. If so, they
    flood the ids of the departed agents (D rounds, where D is the diameter), and then whether the reduced
    problem is valid (D more rounds).

    Args:
        config: the agent's configuration; ``config.absent`` lists the neighbours that have left.
        own: its local problem with all agents present.
        routes: the result of discovery among the agents that are present.
        way: "flood", "convergecast" or "auto"; see ``measure_exchange_rounds``.
    Returns:
        The possibly reduced local problem, and the exchange plan.
    Raises:
        ComponentTooSmall: if the reduced problem is invalid. All agents of the component raise it in the same
            round with the same text, which names an agent and its link.
        LinkUsersUnreachable, LinkParametersDiffer: as in ``measure_exchange_rounds``, if no agent is missing.
    """
    try:
        plan = yield from measure_exchange_rounds(config, own, routes, way)
    except LinkMemberAbsent:
        pass
    else:
        return own, plan
    # If the run waits for unresponsive agents (on_down = "wait"), a neighbour can be absent only because it
    # has left. With other settings it may merely be unresponsive, so do not report it as having left.
    departed_neighbours = config.absent if config.on_down == "wait" else ()
    departed_by_agent = yield from set_flooding(
        config.agent, departed_neighbours, config.in_neighbours, routes.diameter, accepts=IDS
    )
    left = {j for absent in departed_by_agent.values() for j in absent}
    reason = ""
    try:
        own = rebuild_after_departures(config, own, routes.agents, left)
    except ValueError as error:
        reason = str(error)
    yield from _check_all_can_continue(config, routes, reason)
    try:
        plan = yield from measure_exchange_rounds(config, own, routes, way)
    except LinkUsersUnreachable as error:  # all agents raise this in the same round
        yield from _check_all_can_continue(config, routes, str(error) if error.link else "")
        raise AssertionError("no agent reported the unreachable link") from error
    return own, plan


def rebuild_after_departures(
    config: AgentConfig, own: LocalProblem, present: Collection[AgentId], left: Collection[AgentId]
) -> LocalProblem:
    """Rebuild this agent's part of the problem after other agents have left. This updates its allocation and
    tax rule and its communication partners.

    Args:
        config, own: the agent's configuration and its unrestricted local problem.
        present: the agents that are present.
        left: the agents known to have left permanently.
    Raises:
        ValueError: naming the link, if a missing member is not in ``left`` or the reduced problem is invalid.
    """
    for name, channel in own.channels.items():
        unknown = [j for j in channel.members if j not in present and j not in left]
        if unknown and config.agent in channel.members:
            raise ValueError(
                f"link {name}: {', '.join(unknown[:3])} cannot be reached and is not known to have "
                "left; a link is allocated only if all its users are reachable"
            )
    return build_local_problem(config, present)


def _check_all_can_continue(config: AgentConfig, routes: Routes, reason: str) -> Generator[Say, Heard]:
    """Check that all agents can continue. Each agent floods an error text, or an empty text if it has no
    error.

    Raises:
        ComponentTooSmall: at every agent if any reason is given, with the reason of the lowest agent id.
    """
    error_text = f"agent {config.agent}: {reason}"[:MAX_ERROR_TEXT_LENGTH] if reason else ""
    error_texts = yield from set_flooding(
        config.agent,
        error_text,
        config.in_neighbours,
        routes.diameter,
        accepts=text(0, MAX_ERROR_TEXT_LENGTH),
    )
    for received_text in error_texts.values():
        if received_text:
            raise ComponentTooSmall(f"the remaining agents cannot run the mechanism: {received_text}")
