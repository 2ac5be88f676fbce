"""The maxmin protocol for a lockstep run, with vectorised discovery.

Discovery by each agent takes time quadratic in the number of agents, and most of a large run.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.maxmin.agent import _play
from vicinal.node.consensus.census import census
from vicinal.node.protocol.block import one_by_one
from vicinal.node.protocol.segments import Edges

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block


def fits(part: AgentConfig) -> bool:
    """Return whether the agent needs only the number of agents and the diameter from discovery."""
    return bool(part.rules["truth"] == "dominant" and part.in_neighbours)


def longest(part: AgentConfig, agents: int) -> None:
    """Give no bound on the size of a message, so that hosts run their agents individually."""


def block(parts: Mapping[AgentId, AgentConfig]) -> Block:
    """Run a group of agents, with the same rounds and results as the per-agent protocol ``maxmin``."""
    hears = {i: parts[i].in_neighbours for i in sorted(parts)}
    agents, diameter = yield from census(Edges(hears))
    protocols = {i: _play(part, agents, diameter) for i, part in parts.items()}
    return (yield from one_by_one(protocols, hears, validate=True))
