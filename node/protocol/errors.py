"""The errors that stop an agent, classified by cause."""

from __future__ import annotations


class AgentError(Exception):
    """An agent cannot continue. The text names the agent, the round and the cause."""


class ComponentTooSmall(AgentError):
    """The agent's connected component is too small for the protocol, or lacks an essential agent.

    This is not final: if the missing agents return, the computation restarts.
    """


class ProtocolMisaligned(AgentError):
    """Neighbours ran different protocols in the same round. This is a protocol bug, not a network fault."""


class DuplicateAgent(AgentError):
    """Another process is already running this agent in the same run."""


class ContractMismatch(AgentError):
    """A neighbour was configured with different rules, such as the mechanism or its parameters, although all
    agents must share them.
    """


class Diverged(ArithmeticError):
    """The numbers in the agents' messages grow without bound. This cannot happen if the agents' best-response
    map is a contraction.
    """
