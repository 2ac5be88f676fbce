"""What an agent tells of itself as plain data: how far it is, what came of it, and what it took."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.node.protocol.plain import plain

if TYPE_CHECKING:
    from vicinal.node.driver.agent import Agent
    from vicinal.node.protocol.part import AgentConfig


def progress(agent: Agent) -> dict[str, Any]:
    """Where an agent stands, for whoever watches."""
    return {
        "state": agent.state,
        "round": agent.round,
        "kind": agent.conversation.kind,
        "free": agent.free,
        "record": agent.telemetry.latest,
        "waiting_for": agent.waiting_for()[:5],
        "stalled_by": agent.conversation.rejections.stall,
        "suspects": agent.suspects(),
        "absent": dict(sorted(agent.neighbours.absent.items())),
        "not_durable": agent.memory.failure,
        "epoch": agent.epoch,
        **counts(agent),
    }


def counts(agent: Agent) -> dict[str, Any]:
    """What an agent has counted in this life."""
    traffic = agent.traffic
    return {
        "incarnation": agent.incarnation,
        "sent": traffic.sent,
        "sent_bytes": traffic.sent_bytes,
        "received": traffic.received,
        "received_bytes": traffic.received_bytes,
        "resent": traffic.resent,
        "heard_from": dict(traffic.heard_from),
        "rejected": dict(agent.rejected),
        "restarted_by": dict(sorted(agent.restarts.by.items())),
        "first_round_at": agent.first_round_at,
    }


def counts_of(part: AgentConfig, rounds: int, private: int) -> dict[str, Any]:
    """What an agent has said and heard that was stepped with others, without a network between them.

    Args:
        part: its part.
        rounds: how many it has played.
        private: in how many of these it told neighbours things of their own: one message a neighbour. Else a
            round is one broadcast, and a pulse for whoever is heard and does not listen.
    """
    peers, listeners = {*part.hears, *part.heard_by}, set(part.heard_by)
    public = bool(listeners) + sum(j not in listeners for j in part.hears)
    return {
        "sent": private * len(peers) + (rounds - private) * public,
        "received": rounds * len(peers),
        "heard_from": dict.fromkeys(sorted(peers), rounds),
    }


def describe(agent: Agent) -> dict[str, Any]:
    """An agent's result, among whom it was found, and what it took, as plain data."""
    return {
        "agent": agent.id,
        **result_of(agent.result),
        "stranded": agent.conversation.stranded,
        "rounds": agent.round + 1,
        "epoch": agent.epoch,
        "neighbours": agent.peers,
        "absent": dict(sorted(agent.neighbours.absent.items())),
        "replayed": agent.conversation.replayed,
        "not_durable": agent.memory.failure,
        **counts(agent),
    }


def result_of(result: Any) -> dict[str, Any]:
    """What a protocol returned, and among how many agents that was found."""
    told = None if result is None else plain(result)
    return {"result": told, "component_size": told.get("agents") if isinstance(told, dict) else None}
