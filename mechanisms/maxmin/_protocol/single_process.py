"""Run the maxmin protocol for all agents in one process, with a vectorised discovery of the graph.

Discovery by each agent takes time quadratic in the number of agents, and most of a large run.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.maxmin._protocol.agent import run_after_discovery
from vicinal.mechanisms.maxmin._protocol.schema import typed_rules
from vicinal.node.consensus._vectorised.size_discovery import discover_size_and_diameter
from vicinal.node.protocol.block import step_protocols_in_turn
from vicinal.node.protocol.segments import IncomingEdges

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block


def fits(part: AgentConfig) -> bool:
    """Return whether ``block``, which runs all agents in one process, supports this agent. The agent must
    have neighbours, and its protocol may use only the size and diameter of the graph.
    """
    return bool(typed_rules(part.rules)["truth"] == "dominant" and part.in_neighbours)


def longest(part: AgentConfig, agents: int) -> None:
    """Return None to declare no bound on the message size. Without a bound, a process that hosts several
    agents does not use the vectorised implementation, and runs each agent's protocol separately.
    """


def block(parts: Mapping[AgentId, AgentConfig]) -> Block:
    """Run all given agents in one process. The rounds and results are the same as if each agent ran the
    protocol ``maxmin`` on its own.
    """
    hears = {i: parts[i].in_neighbours for i in sorted(parts)}
    agents, diameter = yield from discover_size_and_diameter(IncomingEdges(hears))
    protocols = {i: run_after_discovery(part, agents, diameter) for i, part in parts.items()}
    return (yield from step_protocols_in_turn(protocols, hears, validate=True))
