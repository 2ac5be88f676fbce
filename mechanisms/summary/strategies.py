"""The protocol of a deviating agent in the summary mechanism."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.goods.strategies import answering
from vicinal.mechanisms.summary.agent import scalable

if TYPE_CHECKING:
    from vicinal.interface.strategies.strategy import Strategy
    from vicinal.node.protocol import AgentConfig, Protocol


def scaling(part: AgentConfig, resume: tuple[object, ...] | None, strategy: Strategy) -> Protocol:
    """Return the protocol of an agent that follows ``strategy`` in the summary mechanism."""
    return scalable(part, resume, answering(part.agent, strategy))
