"""The protocol of a deviating agent in the summary mechanism."""

from typing import TYPE_CHECKING

from vicinal.mechanisms.goods._protocol.strategies import StrategyAdapter
from vicinal.mechanisms.summary._protocol.agent import run_summary_agent

if TYPE_CHECKING:
    from vicinal.interface.strategies.strategy import Strategy
    from vicinal.node.protocol import AgentConfig, Protocol


def deviating_protocol(
    config: AgentConfig, resume: tuple[object, ...] | None, strategy: Strategy
) -> Protocol:
    """Return the protocol of an agent that follows ``strategy`` in the summary mechanism."""
    return run_summary_agent(config, resume, StrategyAdapter(config.agent, strategy))
