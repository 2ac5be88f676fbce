"""Run the maxmin protocol for all agents in one process, with a vectorised discovery of the graph.

Discovery by each agent takes time quadratic in the number of agents, and most of a large run.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.maxmin._protocol.agent import run_after_discovery
from vicinal.mechanisms.maxmin._protocol.schema import typed_rules
from vicinal.node.consensus._vectorised.size_discovery import discover_size_and_diameter
from vicinal.node.protocol.block import step_protocols_in_turn
from vicinal.node.protocol.segments import IncomingEdges

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block


def fits(config: AgentConfig) -> bool:
    """Return whether ``block``, which runs all agents in one process, supports this agent. The agent must
    have neighbours, and its protocol may use only the size and diameter of the graph.
    """
    return bool(typed_rules(config.rules)["truth"] == "dominant" and config.in_neighbours)


def longest(config: AgentConfig, agents: int) -> None:
    """Return None to declare no bound on the message size. Without a bound, a process that hosts several
    agents does not use the vectorised implementation, and runs each agent's protocol separately.
    """


def block(configs: Mapping[AgentId, AgentConfig]) -> Block:
    """Run all given agents in one process. The rounds and results are the same as if each agent ran the
    protocol ``maxmin`` on its own.
    """
    in_neighbours = {i: configs[i].in_neighbours for i in sorted(configs)}
    agents, diameter = yield from discover_size_and_diameter(IncomingEdges(in_neighbours))
    protocols = {i: run_after_discovery(config, agents, diameter) for i, config in configs.items()}
    return (yield from step_protocols_in_turn(protocols, in_neighbours, validate=True))
